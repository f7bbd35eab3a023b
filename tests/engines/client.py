"""Writer or reader of the directory in RINGWAY_DIRECTORY, until SIGTERM. Neither one knows anything else of Ringway.

    client.py write|read ENGINE WORK NODE [--light]
"""

import os
import random
import signal
import sys
import tempfile
import time
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

from events import BATCH, Journal, next_batch, state
from libraries import Delta, Lance, RocksDb, Tantivy
from servers import PostgresArchive, Prometheus
from tools import Git, Restic

ENGINES = {
    "delta": Delta,
    "lance": Lance,
    "tantivy": Tantivy,
    "rocksdb": RocksDb,
    "prometheus": Prometheus,
    "postgres-archive": PostgresArchive,
    "git": Git,
    "restic": Restic,
}
signals = []


def write(engine, journal, node, is_light):
    tenure = len(journal.find("start"))
    note = partial(journal.note, node=node, tenure=tenure)

    def commit(change, argument):
        note("intend", state=state(rows))
        change(argument)
        note("commit", state=state(rows))

    note("start", pid=os.getpid())
    try:
        rows = sorted(engine.open())
        note("open", state=state(rows))
        while not signals:
            batch = next_batch(rows, tenure)
            number = batch[0] // BATCH
            rows += batch
            commit(engine.add, batch)
            if not is_light and engine.can_remove and number % 4 == 0:
                commit(engine.remove, rows.pop(-15))
            if not is_light and number % engine.period == 0 and not (engine.spares_readers and has_backlog(journal)):
                engine.maintain()
            # Uneven pauses keep the commits out of step with the cuts.
            time.sleep(random.uniform(0.3, 0.7) if is_light else random.uniform(0, engine.pause))
    except Exception as error:
        # A server gets the signal too, and ends in the middle of a commit.
        if not signals:
            note("crash", error=repr(error))
            raise


def has_backlog(journal):
    history, positions = journal.history(), journal.positions()
    return min(positions.values(), default=0) < len(history) - 5


def fingerprint(engine):
    with suppress(FileNotFoundError):
        return {(path, path.stat().st_ino, path.stat().st_size) for path in engine.directory.glob(engine.commits)}


def read(engine, journal, node, is_light):
    while not signals and not engine.exists():
        time.sleep(0.01)
    seen = None
    while not signals:
        if is_light and engine.commits:
            before, seen = seen, fingerprint(engine)
            if seen == before:
                time.sleep(0.005)
                continue
        began = time.monotonic()
        try:
            kind, result = "read", {"state": state(engine.read())}
        except Exception as error:  # noqa: BLE001 (each engine has errors of its own)
            kind, result = "failure", {"error": f"{error!r} after {time.monotonic() - began:.2f} s"}
        # The directory is no replica once a writer has it.
        if journal.find("start", node=node):
            return
        journal.note(kind, node=node, seconds=time.monotonic() - began, **result)
        time.sleep(0.02)


def main(role, name, work, node, *flags):
    # The preset of PostgreSQL stops its engine with SIGINT.
    for stop in signal.SIGTERM, signal.SIGINT:
        signal.signal(stop, lambda number, _: signals.append(number))
    scratch = Path(tempfile.mkdtemp(prefix=f"{role}-{node}-", dir=work))
    with closing(ENGINES[name](Path(os.environ["RINGWAY_DIRECTORY"]), scratch)) as engine:
        {"write": write, "read": read}[role](engine, Journal(Path(work)), int(node), "--light" in flags)


if __name__ == "__main__":
    main(*sys.argv[1:])
