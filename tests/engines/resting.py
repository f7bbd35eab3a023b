"""States in which replicas rest, with a grace time of ten minutes. scripts/engines.sh runs this for `--resting`.

Each case is a generator that changes the writer's directory, and yields after each step. The writer's node is frozen
meanwhile, so one cut has the whole step. Node 2 lands every cut, and node 3 every third one.
"""

import argparse
import json
import shutil
import signal
import sys
import tempfile
from contextlib import closing
from pathlib import Path

from libraries import table
from nodes import NODES, Cluster
from processes import Failure, succeeds, until


def append(path, *rows):
    from deltalake import write_deltalake

    for row in rows:
        write_deltalake(str(path), table([row]), mode="append")


def read_tables(directory):
    from deltalake import DeltaTable

    tables = sorted({commit.parent.parent for commit in directory.glob("*/_delta_log/*.json")})
    return {path.name: sorted(DeltaTable(str(path)).to_pyarrow_table()["id"].to_pylist()) for path in tables}


def several_tables(directory):
    for number in range(3):
        append(directory / "users", number)
        append(directory / f"day-{number}", 1, 2)
        yield
        (directory / f"day-{number}").rename(directory / f"done-{number}")
        yield
        shutil.rmtree(directory / f"done-{number}")
        append(directory / "users", 10 + number)
        yield


def table_made_again(directory):
    append(directory / "users", 0)
    for number, commits in enumerate([3, 1, 4, 2, 1, 3, 2]):
        shutil.rmtree(directory / "orders", ignore_errors=True)
        append(directory / "orders", *range(100 * number, 100 * number + commits))
        yield


def checkpoints(directory):
    from deltalake import DeltaTable

    for number in range(7):
        append(directory / "events", 2 * number, 2 * number + 1)
        DeltaTable(str(directory / "events")).create_checkpoint()
        yield


def read_checkpoints(directory):
    for checkpoint in directory.glob("events/_delta_log/*.checkpoint.parquet"):
        commit = checkpoint.with_name(checkpoint.name.split(".")[0] + ".json")
        if checkpoint.stat().st_ctime_ns < commit.stat().st_ctime_ns:
            raise Failure(f"{checkpoint} has landed before its commit")
    return read_tables(directory)


FAMILIES = ("debit", "credit")


def connect(directory, **more):
    import rocksdict

    options = rocksdict.Options()
    options.create_missing_column_families(True)
    families = {name: rocksdict.Options() for name in FAMILIES}
    return rocksdict.Rdict(str(directory), options, column_families=families, **more)


def column_families(directory):
    import rocksdict

    database = connect(directory)
    for step in range(10):
        # With three flushes, a log comes and goes between two cuts.
        for flush in range(step % 4 + 1):
            batch = rocksdict.WriteBatch()
            for name in FAMILIES:
                batch.put(f"{step}-{flush}", 1, database.get_column_family_handle(name))
            database.write(batch)
            database.get_column_family(FAMILIES[(step + flush) % 2]).flush()
        yield


def read_families(directory):
    import rocksdict

    database = connect(directory, access_type=rocksdict.AccessType.read_only())
    return [sorted(database.get_column_family(name).keys()) for name in FAMILIES]


def flushes_and_compactions(directory):
    import rocksdict

    database = rocksdict.Rdict(str(directory))
    for step in range(12):
        for flush in range(step % 3 + 1):
            database.put(f"{step}-{flush}", step)
            database.flush()
        database.delete(f"{step - 2}-0")
        if step % 4 == 3:
            database.compact_range(None, None)
        # The last key is in the log only.
        database.put(f"{step}-last", step)
        yield


SECONDARIES = {}


def read_secondary(directory):
    """Reads a replica by one secondary instance, which holds its `MANIFEST` open. Reads the writer's directory anew."""
    import rocksdict

    if directory.parent.name.endswith("1"):
        return dict(rocksdict.Rdict(str(directory), access_type=rocksdict.AccessType.read_only()).items())
    if directory not in SECONDARIES:
        access = rocksdict.AccessType.secondary(str(directory.parent / "secondary"))
        SECONDARIES[directory] = rocksdict.Rdict(str(directory), access_type=access)
    SECONDARIES[directory].try_catch_up_with_primary()
    return dict(SECONDARIES[directory].items())


def marker_names_log(directory):
    for number in range(8, 18):
        log = directory / f"{number // 2}.wal"
        with log.open("a") as file:
            file.write(f"{number} ")
        (directory / "HEAD.tmp").write_text(f"{log.name} {log.stat().st_size}")
        (directory / "HEAD.tmp").rename(directory / "HEAD")
        (directory / f"{number // 2 - 1}.wal").unlink(missing_ok=True)
        yield


def read_named_log(directory):
    name, size = (directory / "HEAD").read_text().split()
    return (directory / name).read_text(), size


DELTA = ['engine = "delta"']
CASES = {
    "several tables": (DELTA, several_tables, read_tables),
    "a table that is made again": (DELTA, table_made_again, read_tables),
    "a checkpoint beside its commit": (DELTA, checkpoints, read_checkpoints),
    "column families": (['engine = "rocksdb"'], column_families, read_families),
    "a secondary instance": (['engine = "rocksdb"'], flushes_and_compactions, read_secondary),
    "a marker that names a log": (['markers = ["HEAD"]', 'appended = ["*.wal"]'], marker_names_log, read_named_log),
}


def cuts(cluster, node):
    return json.loads(cluster.read(node, "status", "-o", "json"))["cuts"][0]


def compare(cluster, nodes, read):
    until("a cut", lambda: succeeds(lambda: cluster.ask(1, "cuts", "wait")))
    expected, last = read(cluster.directory(1)), cuts(cluster, 1)["last"]
    for node in nodes:
        until(f"the cut on node {node}", lambda node=node: (cuts(cluster, node)["landed"] or 0) >= last)
        if (found := read(cluster.directory(node))) != expected:
            raise Failure(f"node {node} rests at {found}, and the writer has {expected}")
    return len(nodes)


def play(cluster, section, write, read):
    for node in NODES:
        cluster.configure(node, ["[transfer]", "delete_grace_millis = 600000", "[register.0]", *section])
    steps = write(cluster.directory(1))
    next(steps)
    for node in reversed(NODES):
        cluster.start_node(node, *["--bootstrap"] * (node == 1))
    until("ready nodes", cluster.is_ready, 0.3)
    states, number, is_going = compare(cluster, [2, 3], read), 0, True
    cluster.ask(1, "cluster", "lease", "writer", "--mode", "manual")
    while is_going:
        number += 1
        if number % 3 == 1:
            cluster.stop("node", 3)
        cluster.processes["node", 1].send_signal(signal.SIGSTOP)
        is_going = next(steps, False) is None
        cluster.processes["node", 1].send_signal(signal.SIGCONT)
        states += compare(cluster, [2], read)
        if number % 3 == 0:
            cluster.start_node(3)
            until("node 3", lambda: cluster.is_ready([3]), 0.3)
            states += compare(cluster, [3], read)
    return states


def main():
    parser = argparse.ArgumentParser(prog="scripts/engines.sh --resting")
    parser.add_argument("--binary", type=Path, required=True)
    binary, is_right = parser.parse_known_args()[0].binary.resolve(), True
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    for name, case in CASES.items():
        work = Path(tempfile.mkdtemp(prefix="ringway-resting-"))
        try:
            with closing(Cluster(binary, work, "delta")) as cluster:
                states = play(cluster, *case)
            print(f"{name}: ok: {states} states of replicas are the writer's")
            shutil.rmtree(work)
        except Exception as error:  # noqa: BLE001 (each engine has errors of its own)
            print(f"{name}: FAILED: {error}\n  the directories and the logs stay in {work}")
            is_right = False
    sys.exit(0 if is_right else 1)


if __name__ == "__main__":
    main()
