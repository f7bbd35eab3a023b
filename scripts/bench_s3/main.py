"""Command line and output of scripts/bench-s3.sh."""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from dataclasses import replace
from fnmatch import fnmatch
from functools import partial
from importlib.util import find_spec
from itertools import groupby
from pathlib import Path

import bucket
import plot
import threads
from bench import Bench, room_needed, taking_part
from cells import (
    BUCKET,
    CELLS,
    HEADS,
    LARGE_PUT,
    LEGEND,
    LEGENDS,
    READ_SETS,
    UPLOAD,
    Cell,
    Row,
    line,
    size_text,
    table_line,
)
from machine import FILE_SYSTEMS, Disk, own_file_system, processors
from processes import Failure, Processes
from stores import STORES, Store, start_ringway, version

SIGNALS = signal.SIGINT, signal.SIGTERM, signal.SIGHUP
# Space beside the stores' data, for their logs and reserves.
SPARE_GB = 5


def words(text: str) -> list[str]:
    return text.replace(",", " ").split()


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser("scripts/bench-s3.sh", epilog="cells: " + " ".join(cell.name for cell in CELLS))
    add = parser.add_argument
    add("--stores", type=words, default=list(STORES), help=f"some of: {' '.join(STORES)}")
    add("--cells", type=words, default=["*"], help="names or patterns, such as 'put-4k-* list'")
    add("--seconds", type=float, default=5, help="time in which a measurement begins requests (5)")
    add("--rounds", type=int, default=3, help="measurements of each store in each cell (3)")
    add("--baseline", metavar="BINARY", help="second binary of Ringway, which runs as one more store")
    add("--cores", type=int, help="`cores.count` of each node of Ringway and of the baseline (their default)")
    add("--threads", action="store_true", help="prints the CPU time of Ringway's threads below each cell of rates")
    add("--keys", type=int, default=10_000, help="objects of the cells `list` and `bucket` (10000)")
    add("--dir", type=Path, default=Path(tempfile.gettempdir()), help="folder on the disk to measure")
    add("--file-system", choices=FILE_SYSTEMS, help="makes one on a loop device in --dir, as root, and measures that")
    add("--space-gb", type=float, default=18, help="limit of the stores' data, at which all start again empty (18)")
    add("--plot", type=Path, metavar="FILE.svg", help="file for a picture of the rates")
    options = parser.parse_args()

    patterns = options.cells
    options.cells = [cell for cell in CELLS if any(fnmatch(cell.name, pattern) for pattern in patterns)]
    unknown = [name for name in options.stores if name not in STORES]
    unknown += [pattern for pattern in patterns if not any(fnmatch(cell.name, pattern) for cell in CELLS)]
    if unknown or not patterns:
        parser.error(f"no such store or cell: {' '.join(unknown)}; --help names them")
    if not 0.01 <= options.seconds <= 600 or options.rounds < 1 or options.keys < 1:
        parser.error("--seconds must be 0.01 to 600, and --rounds and --keys at least 1")
    if options.cores is not None and options.cores < 1:
        parser.error("--cores must be at least 1")
    for folder in options.dir, *([options.plot.parent] if options.plot else []):
        if not folder.is_dir():
            parser.error(f"no such folder: {folder}")
    if UPLOAD in options.cells and not find_spec("boto3"):
        if UPLOAD.name in patterns or options.cells == [UPLOAD]:
            parser.error("the cell `upload` needs boto3; install it, or let PYTHON name an interpreter that has it")
        print("# not installed: boto3, which the cell `upload` needs")
        options.cells.remove(UPLOAD)
    return options


def installed(program: str) -> str:
    """Returns the absolute path of a program, or nothing."""
    path = shutil.which(program)
    return os.path.abspath(path) if path else ""


def choose(options: argparse.Namespace) -> dict[str, Store]:
    """Returns the chosen stores that are installed, and names the others."""
    chosen = {name: store for name, store in STORES.items() if name in options.stores}
    ringway = replace(STORES["ringway"], start=partial(start_ringway, cores=options.cores))
    if "ringway" in chosen:
        chosen["ringway"] = replace(ringway, program=os.environ["RINGWAY"])
    if options.baseline:
        chosen["baseline"] = replace(ringway, title="baseline", program=options.baseline)
    stores = {}
    for name, store in chosen.items():
        if path := installed(store.program):
            stores[name] = replace(store, program=path)
        elif store.is_ringway:
            raise Failure(f"no such program: {store.program}")
        else:
            print(f"# not installed: {store.title}, as {store.program} is not on PATH")
    if not stores:
        raise Failure("none of the stores is installed")
    os.environ["S3_LOAD"] = installed(os.environ["S3_LOAD"])
    if not os.environ["S3_LOAD"]:
        raise Failure("S3_LOAD names no program")
    return stores


def check_space(options: argparse.Namespace, stores: dict[str, Store]) -> None:
    copies = sum(store.copies for store in stores.values())
    needed = max(room_needed(cell, copies) for cell in options.cells) * copies / 1e9
    if BUCKET in options.cells:
        bucket_copies = sum(store.copies for store in taking_part(stores, BUCKET).values())
        needed = max(needed, options.keys * bucket.COPY_BYTES * bucket_copies / 1e9)
    if options.space_gb < needed:
        raise Failure(f"these stores need --space-gb {needed + 0.05:.1f} or more")
    if shutil.disk_usage(options.dir).free / 1e9 < (free := options.space_gb + SPARE_GB):
        raise Failure(f"{options.dir} has less than {free:g} GB free; lower --space-gb, or use --dir")


def describe(options: argparse.Namespace, stores: dict[str, Store], disk: Disk) -> list[str]:
    """Prints the head of the output, and returns those of its lines that belong into the plot."""
    processes = Processes(disk.folder / "versions")
    facts: list[str] = []
    limits: list[str] = []
    for store in stores.values():
        fact = f"{store.title} {version(store, processes)}: {store.durability}"
        (limits if store.is_web_server else facts).append(fact)
    if options.cores:
        facts.append(f"each node of Ringway has cores.count = {options.cores}")
    kernel = os.uname().release.partition("-")[0]
    facts.append(f"{processors()}, Linux {kernel}, {disk.file_system()}")
    rounds = f"medians of {options.rounds} rounds of {options.seconds:g} s"
    facts.append(f"HTTP on loopback, unsigned payloads, requests to the nodes in turn; {rounds}")
    print(*(f"# {fact}" for fact in limits + facts), sep="\n")
    print(f"# {disk.cache()}; load average at the start: {os.getloadavg()[0]:.1f}")
    sets = ", ".join(f"{count} of {size_text(size)}" for size, count in READ_SETS.items())
    print(f"# GETs read objects that were read before: {sets}; the list has {options.keys} empty objects")
    print(LEGEND)
    return facts


def print_rows(cell: Cell, rows: dict[str, Row]) -> None:
    print(*(table_line(cell, name, row) for name, row in rows.items()), sep="\n")
    if cell == LARGE_PUT:
        limit = rows["disk"].median("whole_seconds")
        stores = {name: row for name, row in rows.items() if name != "disk" and not row.failure}
        times = ", ".join(f"{name} {row.median('whole_seconds') / limit:.2f}" for name, row in stores.items())
        print(f"# disk: three flushed copies of an object by direct writes, without a store, take {limit:.3f} s")
        print(f"# multiples of that time, until the store is quiet: {times}")
    if cell == UPLOAD:
        print(f"# boto3's upload_file of {size_text(cell.size)} with its defaults, at one node, once in each round")
        stores = {name: row for name, row in rows.items() if not row.failure}
        times = ", ".join(f"{name} {row.median('complete_seconds'):.2f}" for name, row in stores.items())
        print(f"# seconds of its CompleteMultipartUpload: {times}")


def run_group(cells: list[Cell], options: argparse.Namespace, bench: Bench) -> dict[Cell, dict[str, Row]]:
    """Starts the stores anew, and prints the table of these cells."""
    began = time.monotonic()
    group = cells[0].group
    bench.start(cells)
    print(f"# {time.monotonic() - began:.0f} s for the start and the objects for reads")
    if group in LEGENDS:
        print(LEGENDS[group])
    print(line("cell", "store", HEADS[group]))
    results = {}
    for cell in cells:
        results[cell] = bench.measure(cell, options.rounds)
        print_rows(cell, results[cell])
        for name, row in results[cell].items():
            if options.threads and not row.failure and row.samples[0].thread_millis:
                print(threads.table(name, row))
    return results


def run(options: argparse.Namespace, bench: Bench) -> bool:
    """Measures all cells, and returns whether nothing has failed."""
    began = time.monotonic()
    facts = describe(options, bench.stores, bench.disk)
    results: dict[Cell, dict[str, Row]] = {}
    for _, cells in groupby((cell for cell in options.cells if cell != BUCKET), lambda cell: cell.group):
        results |= run_group(list(cells), options, bench)
    if options.plot:
        # The bars of a web server would dwarf those of the stores.
        titles = {name: store.title for name, store in bench.stores.items() if not store.is_web_server}
        options.plot.write_text(plot.svg(results, titles, options.keys, facts), encoding="utf-8")
    is_bucket_right = BUCKET not in options.cells or bucket.run(bench, options.rounds)
    print(f"# {time.monotonic() - began:.0f} s in all")
    return is_bucket_right and not any(row.failure for rows in results.values() for row in rows.values())


def main() -> int:
    options = parse()
    stores = choose(options)
    options.cells = [cell for cell in options.cells if taking_part(stores, cell)]
    if not options.cells:
        raise Failure("none of these stores takes part in these cells; the head of scripts/bench-s3.sh says which do")
    check_space(options, stores)
    for one in SIGNALS:
        signal.signal(one, signal.default_int_handler)
    if not options.file_system:
        return run_in(options.dir, options, stores)
    with own_file_system(options.file_system, options.dir, int((options.space_gb + SPARE_GB) * 1e9) & -4096) as mounted:
        return run_in(mounted, options, stores)


def run_in(parent: Path, options: argparse.Namespace, stores: dict[str, Store]) -> int:
    folder = Path(tempfile.mkdtemp(prefix="bench-s3.", dir=parent)).resolve()
    bench = Bench(stores, Disk(folder), options.seconds, options.keys, options.space_gb * 1e9)
    try:
        return 0 if run(options, bench) else 1
    finally:
        for one in SIGNALS:
            signal.signal(one, signal.SIG_IGN)
        bench.end()
        bench.disk.remove_folder()


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (Failure, FileNotFoundError, subprocess.CalledProcessError) as failure:
        sys.exit(f"bench-s3: {failure}")
    except KeyboardInterrupt:
        sys.exit(130)
