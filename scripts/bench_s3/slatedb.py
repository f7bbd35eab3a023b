"""Compares SlateDB on Ringway with SlateDB on MinIO. scripts/bench-slatedb.sh runs this."""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, nullcontext
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from statistics import median

import page_cache
from machine import Disk, processors
from main import SIGNALS, installed
from processes import KEY_ID, REGION, SECRET, Failure, Processes, free_ports
from stores import NODES, STORES, addresses, version

BUCKET = "slatedb"
# Time in which a store ends the work of a step, such as its last copy. Its processor time counts for the step.
SETTLE_SECONDS = 1.5
# The log and the tables each have all rows. Ringway keeps three copies of them, and MinIO one and a half.
DISK_BYTES_A_BYTE = 2 * 4.5 * 1.2


@dataclass(frozen=True)
class Step:
    title: str
    command: str
    # Unit of the figure, and the factor from seconds to it.
    unit: str
    factor: float
    is_cold: bool = False


@dataclass(frozen=True)
class Side:
    """A store with the process that runs SlateDB on it."""

    name: str
    processes: Processes
    # Name of that process.
    client: str

    def measure(self, step: Step, number: int) -> tuple[float, float]:
        """Returns the figure of a step in a round, and the processor seconds of all processes."""
        before = self.processes.cpu_seconds()
        with page_cache.kept_cold(self.processes.folder) if step.is_cold else nullcontext():
            [seconds] = self.processes.ask(self.client, f"compare {step.command.format(number)}")
        time.sleep(SETTLE_SECONDS)
        return float(seconds) * step.factor, self.processes.cpu_seconds() - before


def start_ringway(processes: Processes, example: str) -> Side:
    nodes = addresses(free_ports(3))
    for node in NODES:
        command = [example, "node", str(node + 1), str(processes.folder / str(node)), *nodes]
        processes.converse(f"node-{node}", command, SECRET=SECRET)
    for node in NODES:
        processes.answer(f"node-{node}")
    return Side("Ringway", processes, "node-0")


def start_minio(processes: Processes, example: str, program: str) -> Side:
    endpoint = f"http://{STORES['minio'].start(processes, program)[0]}"
    curl = ["curl", "--silent", "--show-error", "--fail", "--max-time", "30", "--user", f"{KEY_ID}:{SECRET}"]
    curl += ["--aws-sigv4", f"aws:amz:{REGION}:s3", "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    put = partial(processes.run, *curl, "--request", "PUT", "--data", "")
    processes.until(partial(put, f"{endpoint}/{BUCKET}"))
    processes.until(partial(put, f"{endpoint}/{BUCKET}/first"))
    processes.converse("client", [example, "s3", endpoint, BUCKET])
    processes.answer("client")
    return Side("MinIO", processes, "client")


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/bench-slatedb.sh")
    add = parser.add_argument
    add("--rounds", type=int, default=5, help="rounds, of which the output has the medians (5)")
    add("--puts", type=int, default=500, help="durable puts of 100 bytes in a round (500)")
    add("--load-mib", type=int, default=128, help="size of a round's bulk load, in rows of 1 KiB (128)")
    add("--reads", type=int, default=2000, help="cold gets of a round (2000)")
    add("--dir", type=Path, default=Path(tempfile.gettempdir()), help="folder on the disk to measure")
    options = parser.parse_args()
    if min(options.rounds, options.puts, options.load_mib, options.reads) < 1:
        parser.error("each number must be at least 1")
    if not options.dir.is_dir():
        parser.error(f"no such folder: {options.dir}")
    return options


def compare(options: argparse.Namespace, sides: list[Side]) -> None:
    mib = options.load_mib
    steps = [
        Step(f"{options.puts} durable puts", f"puts puts-{{}} {options.puts}", "ms a put", 1e3),
        Step(f"load and flush of {mib} MiB", f"load rows-{{}} {mib}", "s in all", 1),
        Step(f"{options.reads} cold gets", f"reads rows-{{}} {mib} {options.reads}", "ms a get", 1e3, is_cold=True),
    ]
    samples: dict[tuple[Step, str], list[tuple[float, float]]] = {}
    for number in range(options.rounds):
        for step in steps:
            for side in sides[:: -1 if number % 2 else 1]:
                samples.setdefault((step, side.name), []).append(side.measure(step, number))
    print(f"{'step':28}{'store':9}{'median':>9} {'unit':9}{'least':>9}{'most':>9}{'CPU s':>8}")
    for (step, name), found in samples.items():
        figures = [figure for figure, _ in found]
        spread = f"{min(figures):9.3f}{max(figures):9.3f}"
        cpu = median(seconds for _, seconds in found)
        print(f"{step.title:28}{name:9}{median(figures):9.3f} {step.unit:9}{spread}{cpu:8.2f}")


def main() -> None:
    options = parse()
    example = installed(os.environ["SLATEDB_EXAMPLE"])
    minio = replace(STORES["minio"], program=installed("minio"))
    if not example:
        raise Failure(f"no such program: {os.environ['SLATEDB_EXAMPLE']}")
    if not minio.program:
        raise Failure("minio is not on PATH; conda-forge has it as minio-server")
    needed = options.rounds * options.load_mib * 2**20 * DISK_BYTES_A_BYTE + 2e9
    if shutil.disk_usage(options.dir).free < needed:
        raise Failure(f"{options.dir} has less than {needed / 1e9:.1f} GB free; lower --load-mib, or use --dir")
    for one in SIGNALS:
        signal.signal(one, signal.default_int_handler)

    with ExitStack() as stack:
        disk = Disk(Path(tempfile.mkdtemp(prefix="bench-slatedb.", dir=options.dir)).resolve())
        stack.callback(disk.remove_folder)
        of_ringway = Processes(disk.folder / "ringway")
        of_minio = Processes(disk.folder / "minio")
        stack.callback(of_ringway.end)
        stack.callback(of_minio.end)
        print(f"# Ringway, with SlateDB in the process of one node: {STORES['ringway'].durability}")
        print(f"# MinIO {version(minio, of_minio)}, by HTTP with unsigned payloads at one node: {minio.durability}")
        print(f"# {processors()}, Linux {os.uname().release.partition('-')[0]}, {disk.file_system()}")
        print(f"# {disk.cache()}; load average at the start: {os.getloadavg()[0]:.1f}")
        print(f"# medians of {options.rounds} alternating rounds; one client; no compaction")
        print("# cold: SlateDB begins with empty caches, and the store's files are kept out of the page cache")
        print(f"# CPU s: SlateDB and all three nodes, from the database's opening to {SETTLE_SECONDS} s after its end")
        compare(options, [start_ringway(of_ringway, example), start_minio(of_minio, example, minio.program)])


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError, subprocess.CalledProcessError) as failure:
        sys.exit(f"bench-slatedb: {failure}")
    except KeyboardInterrupt:
        sys.exit(130)
