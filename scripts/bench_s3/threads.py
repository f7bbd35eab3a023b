"""Processor time of each thread of Ringway's nodes."""

import re
import tomllib
from collections import defaultdict
from contextlib import suppress
from pathlib import Path

from cells import Row, number
from processes import Processes, process_seconds
from stores import NODES, ringway_admin, ringway_config, ringway_pids

ENDED = "(ended threads)"
SMALL = "(other threads)"
# Threads below this share of all nodes' time are printed as one line.
SHARE_MIN = 0.005


class ThreadClock:
    """Measures from its creation on."""

    def __init__(self, processes: Processes) -> None:
        self._pids = [ringway_pids(processes, node)[0] for node in NODES]
        self._threads = [_threads(pid) for pid in self._pids]
        self._totals = [process_seconds(pid) for pid in self._pids]

    def millis_each(self, requests: int) -> list[dict[str, float]]:
        """Returns for each node the milliseconds of one request, by the threads' names."""
        nodes = []
        for pid, before, total in zip(self._pids, self._threads, self._totals, strict=True):
            used: dict[str, float] = defaultdict(float)
            for (thread, name), seconds in _threads(pid).items():
                used[name] += seconds - before.get((thread, name), 0)
            used[ENDED] = max(0, process_seconds(pid) - total - sum(used.values()))
            nodes.append({name: seconds / requests * 1e3 for name, seconds in used.items()})
        return nodes


def shard_thread(processes: Processes) -> str:
    """Returns the name of the thread that runs the bucket's shard, which is the shard with the most segments."""
    shards = re.findall(r'(?m)^ringway_shard_segments\{shard="(\d+)"\} (\d+)', ringway_admin(processes, 0, "/metrics"))
    shard = int(max(shards, key=lambda found: int(found[1]))[0])
    cores = tomllib.loads(ringway_config(processes, 0).read_text())["cores"].get("count", 1)
    # This is `Config::core_of`. Shard N is group N + 1.
    return f"ringway-{(shard + 1) % cores}"


def table(store: str, row: Row) -> str:
    """Returns the means of a row's rounds, with the busiest threads first."""
    millis: dict[str, list[float]] = defaultdict(lambda: [0.0 for _ in NODES])
    for sample in row.samples:
        for node, threads in enumerate(sample.thread_millis):
            for name, used in threads.items():
                millis[name][node] += used / len(row.samples)
    totals = [sum(used[node] for used in millis.values()) for node in NODES]
    shard = row.samples[-1].shard_thread
    small = [name for name, used in millis.items() if sum(used) < SHARE_MIN * sum(totals) and name != shard]
    shown = sorted(millis.keys() - small, key=lambda name: -sum(millis[name]))
    millis[SMALL] = [sum(millis[name][node] for name in small) for node in NODES]

    lines = [_line(f"{store}: CPU ms of a request", [*(f"node {node + 1}" for node in NODES), "all", "share"])]
    for name in *shown, SMALL:
        used_by_all = sum(millis[name])
        lines.append(_line(name, [*map(number, [*millis[name], used_by_all]), f"{used_by_all / sum(totals):.0%}"]))
    shares = [millis[shard][node] / totals[node] for node in NODES] + [sum(millis[shard]) / sum(totals)]
    lines.append(_line(f"share of the shard's {shard}", [f"{share:.0%}" for share in shares]))
    return "\n".join(lines)


def _line(title: str, columns: list[str]) -> str:
    return f"#   {title:<32}" + "".join(f"{column:>10}" for column in columns)


def _threads(pid: int) -> dict[tuple[str, str], float]:
    """Returns the seconds of each living thread, by its id and name."""
    found = {}
    for task in Path(f"/proc/{pid}/task").iterdir():
        with suppress(OSError):
            # The kernel's workers for io_uring have the id of their ring's thread in their names.
            name = re.sub(r"^iou-wrk-\d+", "iou-wrk", (task / "comm").read_text().strip())
            # The first field has nanoseconds. `stat` counts only in steps of 10 ms.
            found[task.name, name] = int((task / "schedstat").read_text().split()[0]) / 1e9
    return found
