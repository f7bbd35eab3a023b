"""The cell `bucket`: rates, memory, a list and a restart of Ringway with many objects in one bucket."""

import random
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from statistics import median

from bench import FILLED_SECONDS_MAX, Bench, Cluster
from cells import BUCKET, KIB, MIB, line, number
from processes import Failure, proc_number
from stores import NODES, ringway_admin

PREFIX = "many"
# The stores take turns after so many puts, so that a change in the machine's speed meets all of them.
BATCH_KEYS = 20_000
RESTART_SECONDS_MAX = 900
# Estimate of the space for one copy of an object: its block, its inode and its records.
COPY_BYTES = 6 * KIB

LEGEND = """\
# {keys:,} objects of 4 KiB in one folder, put once by 64 clients; last /s: the last {batch:,} of them
# get /s: of random objects, by 64 clients; list s: all pages, from one node
# restart s: from the start of all nodes after a stop, with a warm page cache, until each is ready and serves a get"""
COLUMNS = ["put /s", "last /s", "get /s", "list s", "restart s"]


@dataclass
class Trial:
    """Measurements of one store."""

    cluster: Cluster
    keys: int
    put_seconds: float = 0
    last_put_rate: float = 0
    get_rates: list[float] = field(default_factory=list)
    list_seconds: list[float] = field(default_factory=list)
    restart_seconds: list[float] = field(default_factory=list)
    # Resident bytes of each node, by the moment.
    memory: dict[str, list[int]] = field(default_factory=dict)

    def put(self, first: int) -> None:
        count = min(BATCH_KEYS, self.keys - first)
        figures = self._load("put", first=first, requests=count, clients=BUCKET.clients, seconds=600)
        if figures["done"] < count:
            raise Failure(f"{count} puts take more than 600 s")
        self.put_seconds += figures["seconds"]
        self.last_put_rate = figures["rate"]

    def get(self, seconds: float) -> None:
        figures = self._load("get", seed=random.getrandbits(64), clients=BUCKET.clients, seconds=seconds)
        self.get_rates.append(figures["rate"])

    def list_all(self) -> None:
        self.list_seconds.append(self._load("list", requests=1)["seconds"])

    def restart(self) -> None:
        processes = self.cluster.processes
        processes.stop_servers()
        began = time.monotonic()
        processes.serve_again()
        for node in NODES:
            processes.until(partial(ringway_admin, processes, node, "/readyz"), RESTART_SECONDS_MAX)
        processes.until(partial(self._load, "get", requests=len(NODES)))
        self.restart_seconds.append(time.monotonic() - began)

    def note_memory(self, moment: str) -> None:
        pids = [self.cluster.store.pids(self.cluster.processes, node)[0] for node in NODES]
        self.memory[moment] = [proc_number(pid, "status", "VmRSS") * 1024 for pid in pids]

    def columns(self) -> list[str]:
        medians = map(median, (self.get_rates, self.list_seconds, self.restart_seconds))
        return [number(figure) for figure in (self.keys / self.put_seconds, self.last_put_rate, *medians)]

    def memory_lines(self, name: str) -> list[str]:
        lines = []
        for moment, sizes in self.memory.items():
            text = f"# {name}, {moment}: the nodes have {' / '.join(number(size / MIB) for size in sizes)} MiB resident"
            if moment != "empty":
                grown = [size - empty for size, empty in zip(sizes, self.memory["empty"], strict=True)]
                text += f", or {' / '.join(f'{size / self.keys:,.0f}' for size in grown)} bytes more for each object"
            lines.append(text)
        return lines

    def _load(self, operation: str, **options: object) -> dict[str, float]:
        return self.cluster.load(operation, prefix=PREFIX, bytes=BUCKET.size, objects=self.keys, **options)


def run(bench: Bench, rounds: int) -> bool:
    """Starts the stores anew, and prints their figures. Returns whether nothing has failed."""
    bench.start([BUCKET])
    trials = {name: Trial(cluster, bench.keys) for name, cluster in bench.clusters.items()}

    def in_turn(step: Callable[[Trial], None]) -> None:
        for trial in trials.values():
            trial.cluster.attempt(PREFIX, partial(step, trial))
            bench.settle(FILLED_SECONDS_MAX)

    in_turn(partial(Trial.note_memory, moment="empty"))
    for first in range(0, bench.keys, BATCH_KEYS):
        in_turn(partial(Trial.put, first=first))
    in_turn(partial(Trial.note_memory, moment="after the puts"))
    for step in partial(Trial.get, seconds=bench.seconds), Trial.list_all, Trial.restart:
        for _ in range(rounds):
            in_turn(step)
    in_turn(partial(Trial.note_memory, moment="after a restart"))

    print(LEGEND.format(keys=bench.keys, batch=(bench.keys - 1) % BATCH_KEYS + 1))
    print(line("cell", "store", COLUMNS))
    for name, trial in trials.items():
        if failure := "; ".join(trial.cluster.failures.values()):
            print(f"{line(BUCKET.name, name, [])}failed: {failure}")
        else:
            print(line(BUCKET.name, name, trial.columns()))
    for name, trial in trials.items():
        for text in trial.memory_lines(name):
            print(text)
    return not any(cluster.failures for cluster in bench.clusters.values())
