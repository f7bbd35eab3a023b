"""Runs the stores side by side, and measures one at a time.

The other stores keep running, because a frozen cluster would hold elections when it wakes. A measurement begins when
all stores are quiet, and is repeated once if the others do not stay so.
"""

import json
import random
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from dataclasses import dataclass, field
from functools import partial
from statistics import median
from typing import NamedTuple

import page_cache
from cells import (
    BUCKET,
    KIB,
    LARGE_PUT,
    MIB,
    RANGE_OBJECT_BYTES,
    RANGE_OBJECTS,
    READ_SETS,
    UPLOAD,
    Cell,
    Row,
    Sample,
)
from machine import Disk
from processes import Failure, Processes, freeze
from stores import NODES, Store
from threads import ThreadClock, shard_thread

# A store is quiet below this share of a core, and the disk below this share of the time. Heartbeats alone take up to
# half of that share on a slow machine.
QUIET_CORES, QUIET_DISK = 0.15, 0.3
# The idle stores together disturb a measurement above this share of a core.
DISTURBING_CORES = 0.3
LOOK_SECONDS = 0.1
# Longest waits for quiet: after a measurement, and after the objects for reads were put.
AFTER_SECONDS_MAX, FILLED_SECONDS_MAX = 8, 60
# The stores start again if one measurement could not put so many bytes any more.
PUT_BYTES_MIN = 384 * MIB
# Estimate of the space that a copy takes beside its content.
OVERHEAD_BYTES = 8 * KIB
# The clients run so long before a freeze, and after it. A node that wakes may cause a pause too.
BEFORE_FREEZE_SECONDS = 0.5
AFTER_FREEZE_SECONDS = 2
# With the client's 10 ms between two attempts, a request fails after a minute.
RETRIES_MAX = 6000


def room_needed(cell: Cell, copies: float) -> float:
    """Returns the bytes that each store needs for a round, if all stores together keep so many copies."""
    if cell.group == "range":
        return RANGE_OBJECTS * RANGE_OBJECT_BYTES
    # One store at a time may have three copies of the parts beside the object.
    return cell.size * (1 + 3 / copies) if cell == UPLOAD else PUT_BYTES_MIN


def taking_part(stores: dict[str, Store], *cells: Cell) -> dict[str, Store]:
    """Returns the stores that can run any of these cells."""

    def can_run(store: Store, cell: Cell) -> bool:
        if cell == BUCKET:
            return store.is_ringway
        return (cell.operation == "get" and cell.group != "freeze") or not store.is_web_server

    return {name: store for name, store in stores.items() if any(can_run(store, cell) for cell in cells)}


class Objects(NamedTuple):
    """Set of objects that is put once, and then read or listed."""

    prefix: str
    size: int
    objects: int


@dataclass
class Cluster:
    store: Store
    processes: Processes
    endpoints: list[str] = field(default_factory=list)
    # Reason why the store did not start, or lacks the objects with a prefix.
    failures: dict[str, str] = field(default_factory=dict)

    def load(self, operation: str, **options: object) -> dict[str, float]:
        return self.processes.load(operation, self.endpoints, **options)

    def start(self) -> None:
        """Starts the nodes, and waits until each takes writes and shows those of the others."""
        self.endpoints = self.store.start(self.processes, self.store.program)
        if not self.store.is_web_server:
            self.processes.until(partial(self.load, "bucket"))
            # SeaweedFS takes no data until its masters have had a leader for 15 seconds.
            self.processes.until(partial(self.load, "put", prefix="first", requests=3, seconds=600))
        warm = Objects("warm", 4 * KIB, 32)
        self.processes.until(partial(self.fill, warm))
        self.processes.until(partial(self.read_all, warm))

    def fill(self, objects: Objects) -> None:
        prefix, size, count = objects
        if self.store.is_web_server:
            self.processes.write_files(prefix, size, count)
        else:
            self.load("put", prefix=prefix, bytes=size, requests=count, clients=min(count, 32), seconds=600)

    def read_all(self, objects: Objects) -> None:
        """Reads each object at each node, so that no round pays for cold caches."""
        prefix, size, count = objects
        self.load("get", prefix=prefix, bytes=size, objects=count, requests=3 * count, clients=6, seconds=600)

    def attempt(self, step: str, work: Callable[[], None]) -> None:
        """Does a step of the preparation, and notes its failure for the cells that need it."""
        try:
            if not {"start", step} & self.failures.keys():
                work()
        except Failure as failure:
            self.failures[step] = str(failure)
            if step == "start":
                self.processes.end()


class Bench:
    def __init__(self, stores: dict[str, Store], disk: Disk, seconds: float, keys: int, space_bytes: float) -> None:
        self.stores, self.disk, self.seconds, self.keys, self.space_bytes = stores, disk, seconds, keys, space_bytes
        self.clusters: dict[str, Cluster] = {}
        self._pool = ThreadPoolExecutor(len(stores))
        self._used_bytes = 0.0
        self._starts = self._puts = 0

    def start(self, cells: list[Cell]) -> None:
        """Starts the stores of these cells side by side, in the place of those that run, with the objects to read."""
        for cluster in self.clusters.values():
            cluster.processes.end()
        self._starts += 1
        self.disk.free_space()
        self.clusters = {}
        for name, store in taking_part(self.stores, *cells).items():
            self.clusters[name] = Cluster(store, Processes(self.disk.folder / f"{name}-{self._starts}"))
        sets = sorted({self._read_set(cell) for cell in cells if not cell.writes})
        self._used_bytes = sum(one.objects * (one.size + OVERHEAD_BYTES) for one in sets) * self._copies()

        def fill(cluster: Cluster) -> None:
            cluster.attempt("start", cluster.start)
            # A web server lists nothing, so it needs no empty objects.
            for one in filter(lambda one: one.size or not cluster.store.is_web_server, sets):
                cluster.attempt(one.prefix, partial(cluster.fill, one))

        def read(cluster: Cluster) -> None:
            for one in filter(lambda one: one.size, sets):
                cluster.attempt(one.prefix, partial(cluster.read_all, one))

        for work in fill, read:
            list(self._pool.map(work, self.clusters.values()))
            self.settle(FILLED_SECONDS_MAX)

    def end(self) -> None:
        for cluster in self.clusters.values():
            cluster.processes.end()
        self._pool.shutdown()

    def measure(self, cell: Cell, rounds: int) -> dict[str, Row]:
        """Runs all rounds of a cell. Each round begins with another store."""
        names = list(taking_part(self.stores, cell))
        rows = {name: Row() for name in names + ["disk"] * (cell == LARGE_PUT)}
        for turn in range(rounds):
            if cell.writes and self._room() < room_needed(cell, self._copies()):
                self.start([cell])
            # All stores of a round get the same limit. A repeated measurement shares it with the first one.
            requests = 1 if cell == UPLOAD else int(self._room() // (cell.size + OVERHEAD_BYTES))
            for name in names[turn % len(names) :] + names[: turn % len(names)]:
                try:
                    if not rows[name].failure:
                        self._add_round(name, cell, rows[name], requests)
                except Failure as failure:
                    rows[name].failure = str(failure)
                    self._used_bytes += self._room() * self.stores[name].copies * cell.writes
                    self.settle(AFTER_SECONDS_MAX)
            if cell == LARGE_PUT:
                rows["disk"].samples.append(self._sample_disk(cell))
        return rows

    def settle(self, seconds_max: float) -> None:
        """Waits until all stores and the disk are quiet."""
        self.disk.flush()
        if self._until_quiet(list(self.clusters), seconds_max, looks=2) >= seconds_max:
            print(f"# the stores or the disk did not get quiet within {seconds_max} s")

    def _add_round(self, name: str, cell: Cell, row: Row, requests: int) -> None:
        cluster = self.clusters[name]
        for step in "start", "" if cell.writes else self._read_set(cell).prefix:
            if step in cluster.failures:
                raise Failure(f"{step}: {cluster.failures[step]}")
        if cell.group == "freeze":
            row.samples.append(self._sample_freezes(cluster, cell, row))
            return
        sample, done = self._sample(name, cell, row, requests)
        if sample.others_cores > DISTURBING_CORES and (not cell.writes or 2 * done <= requests):
            sample, _ = self._sample(name, cell, row, requests - done)
        if sample.others_cores > DISTURBING_CORES:
            row.notes.add("(disturbed)")
        row.samples.append(sample)

    def _sample(self, name: str, cell: Cell, row: Row, requests: int) -> tuple[Sample, int]:
        """Measures once, and leaves the stores quiet. Returns the number of requests too."""
        cluster = self.clusters[name]
        self._puts += cell.writes
        prefix = f"put-{self._puts}" if cell.writes else self._read_set(cell).prefix
        if cell.group == "range" and not cell.is_cold:
            page_cache.load(cluster.processes.folder)
        with page_cache.kept_cold(cluster.processes.folder) if cell.is_cold else nullcontext():
            counts = self._counts(cluster)
            clock = ThreadClock(cluster.processes) if cluster.store.is_ringway else None
            before, flushes, began = self._cpu_seconds(), self.disk.flushes(), time.monotonic()
            figures = self._load(cluster, cell, prefix, requests)
        others = sum(now - before[other] for other, now in self._cpu_seconds().items() if other != name)
        others /= time.monotonic() - began
        after = self._until_quiet([name], AFTER_SECONDS_MAX, looks=2 if cell.writes else 1)
        cluster.processes.check_servers()
        cpu, flushes = self._cpu_seconds()[name] - before[name], self.disk.flushes() - flushes
        done = int(figures["done"])
        thread_millis = clock.millis_each(done) if clock else []
        if after >= AFTER_SECONDS_MAX:
            row.notes.add("(did not get quiet)")
        if cell.writes:
            self._used_bytes += done * (cell.size + OVERHEAD_BYTES) * cluster.store.copies
            if done == requests and cell != UPLOAD:
                row.notes.add("(ended early for --space-gb)")
        # The next store must not pay for bytes that this one has left in the page cache.
        self.disk.flush()
        counts = {count: (now - counts[count]) / done for count, now in self._counts(cluster).items()}
        if cell == UPLOAD:
            cluster.processes.upload("check", cluster.endpoints[1], prefix, cell.size)
        if others > DISTURBING_CORES or after >= AFTER_SECONDS_MAX:
            self.settle(AFTER_SECONDS_MAX)
        sample = Sample(
            rate=figures["rate"],
            p50_millis=figures["p50_millis"],
            p99_millis=figures["p99_millis"],
            cpu_millis=cpu / done * 1e3,
            flushes=flushes / done,
            after_seconds=after,
            whole_seconds=(figures["seconds"] + after) / done,
            client_cpu_millis=figures["cpu_seconds"] / done * 1e3,
            others_cores=others,
            complete_seconds=figures.get("complete_seconds", 0),
            entries=counts["entries"],
            read_bytes=counts["read_bytes"],
            written_bytes=counts["written_bytes"],
            own_disk_bytes=counts["own_disk_bytes"],
            call_bytes=counts["call_bytes"],
            thread_millis=thread_millis,
            shard_thread=shard_thread(cluster.processes) if clock else "",
        )
        return sample, done

    def _sample_freezes(self, cluster: Cluster, cell: Cell, row: Row) -> Sample:
        """Freezes each node once. A leader stays until its own turn, so it is among them."""
        runs = [self._load_beside_freeze(cluster, cell, node) for node in NODES]
        pauses = tuple(figures["max_millis"] for figures in runs)
        if max(pauses) >= 0.95 * self.seconds * 1e3:
            row.notes.add("(as long as the freeze; raise --seconds)")
        usual = {name: median(figures[name] for figures in runs) for name in ("rate", "p50_millis", "p99_millis")}
        retries = sum(figures["retried"] for figures in runs)
        return Sample(usual["rate"], usual["p50_millis"], usual["p99_millis"], pauses_millis=pauses, retries=retries)

    def _load_beside_freeze(self, cluster: Cluster, cell: Cell, node: int) -> dict[str, float]:
        """Loads the other nodes while this one freezes and wakes, and waits until the store has recovered."""
        self._puts += 1
        seconds = BEFORE_FREEZE_SECONDS + self.seconds + AFTER_FREEZE_SECONDS
        options: dict[str, object] = {"bytes": cell.size, "clients": cell.clients, "seconds": seconds}
        if cell.writes:
            options |= {"prefix": f"put-{self._puts}"}
        else:
            options |= {"prefix": self._read_set(cell).prefix, "objects": self._read_set(cell).objects}
        pids = cluster.store.pids(cluster.processes, node)
        others = [cluster.endpoints[other] for other in NODES if other != node]
        client = self._pool.submit(cluster.processes.load, cell.operation, others, retries=RETRIES_MAX, **options)
        time.sleep(BEFORE_FREEZE_SECONDS)
        freeze(pids, self.seconds)
        figures = client.result()
        self._used_bytes += figures["done"] * (cell.size + OVERHEAD_BYTES) * cluster.store.copies * cell.writes
        # The next freeze must not meet a node that still lags, because no majority would be left.
        cluster.processes.until(partial(cluster.load, "put", prefix=f"woken-{self._puts}", requests=3, seconds=600))
        self.settle(FILLED_SECONDS_MAX)
        cluster.processes.check_servers()
        return figures

    def _load(self, cluster: Cluster, cell: Cell, prefix: str, requests: int) -> dict[str, float]:
        if cell == UPLOAD:
            return dict(json.loads(cluster.processes.upload("send", cluster.endpoints[0], prefix, cell.size)))
        options = {"prefix": prefix, "bytes": cell.size, "clients": cell.clients, "seconds": self.seconds}
        options |= {"requests": requests} if cell.writes else {"objects": self._read_set(cell).objects}
        if cell.group == "range":
            # With one seed, a store would find the ranges of the last round in its cache.
            options |= {"bytes": RANGE_OBJECT_BYTES, "range": cell.size, "seed": random.getrandbits(64)}
        return cluster.load(cell.operation, **options)

    def _counts(self, cluster: Cluster) -> dict[str, float]:
        return {
            "entries": cluster.store.entries(cluster.processes),
            "read_bytes": self.disk.read_bytes(),
            "written_bytes": self.disk.written_bytes(),
            "own_disk_bytes": cluster.processes.io_count("read_bytes"),
            "call_bytes": cluster.processes.io_count("rchar"),
        }

    def _sample_disk(self, cell: Cell) -> Sample:
        seconds = self.disk.write_copies(cell.clients, 3, cell.size)
        self.settle(AFTER_SECONDS_MAX)
        each = max(seconds) / cell.clients
        return Sample(1 / each, median(seconds) * 1e3, max(seconds) * 1e3, whole_seconds=each)

    def _until_quiet(self, names: list[str], seconds_max: float, looks: int) -> float:
        """Waits until these stores and the disk are quiet for some looks in a row. Returns the seconds before those."""
        began = busy_until = time.monotonic()
        quiet_looks = 0
        while quiet_looks < looks and busy_until - began < seconds_max:
            cpu, disk, since = self._cpu_seconds(), self.disk.busy_seconds(), time.monotonic()
            time.sleep(LOOK_SECONDS)
            used, now = self._cpu_seconds(), time.monotonic()
            cores = max(used[name] - cpu[name] for name in names) / (now - since)
            if cores < QUIET_CORES and (self.disk.busy_seconds() - disk) / (now - since) < QUIET_DISK:
                quiet_looks += 1
            else:
                quiet_looks, busy_until = 0, now
        return busy_until - began

    def _cpu_seconds(self) -> dict[str, float]:
        return {name: cluster.processes.cpu_seconds() for name, cluster in self.clusters.items()}

    def _read_set(self, cell: Cell) -> Objects:
        if cell.operation == "list":
            return Objects("list", 0, self.keys)
        if cell.group == "range":
            return Objects("ranges", RANGE_OBJECT_BYTES, RANGE_OBJECTS)
        return Objects(f"read-{cell.size}", cell.size, READ_SETS[cell.size])

    def _copies(self) -> float:
        return sum(cluster.store.copies for cluster in self.clusters.values())

    def _room(self) -> float:
        """Returns the bytes that each store may still be sent."""
        return (self.space_bytes - self._used_bytes) / self._copies()
