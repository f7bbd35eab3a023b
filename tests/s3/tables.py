"""Tables of Delta and Lance, and the process that appends to one: `tables.py ENGINE WRITER JOURNAL`.

Each append has one batch of rows, whose number no other append has.
"""

import itertools
import json
import signal
import sys
import threading
import time

BUCKET = "tables"
BATCH_ROWS = 10
BATCHES_PER_WRITER = 1_000_000
# All writers begin their appends at the multiples of this time, so they race although they mostly sleep.
ROUND_SECONDS = 2


def rows(batch):
    import pyarrow

    return pyarrow.table({"batch": [batch] * BATCH_ROWS, "row": range(BATCH_ROWS)})


class Delta:
    url = f"s3://{BUCKET}/delta"

    def __init__(self, options=None):
        import deltalake

        self.package, self.options = deltalake, options

    def create(self):
        self.package.DeltaTable.create(self.url, rows(0).schema, storage_options=self.options)

    def open(self):
        return self.package.DeltaTable(self.url, storage_options=self.options)

    def append(self, batch):
        """Returns the version that the engine acknowledges."""
        table = self.open()
        self.package.write_deltalake(table, rows(batch), mode="append")
        return table.version()

    def read(self):
        return self.open().to_pyarrow_table()

    def history(self, s3):
        """Returns the batches that each version after the first one has added."""

        def added(version):
            commit = s3.get_object(Bucket=BUCKET, Key=f"delta/_delta_log/{version:020}.json")["Body"]
            files = [action["add"] for action in map(json.loads, commit.iter_lines()) if "add" in action]
            return [json.loads(file["stats"])["minValues"]["batch"] for file in files]

        return {version: added(version) for version in range(1, self.open().version() + 1)}


class Lance:
    url = f"s3://{BUCKET}/lance"

    def __init__(self, options=None):
        import lance

        self.package, self.options = lance, options

    def create(self):
        self.package.write_dataset(rows(0).slice(0, 0), self.url, storage_options=self.options)

    def open(self):
        return self.package.dataset(self.url, storage_options=self.options)

    def append(self, batch):
        return self.package.write_dataset(rows(batch), self.url, mode="append").version

    def read(self):
        return self.open().to_table()

    def history(self, _s3):
        table, history, known = self.open(), {}, set()
        for version in range(2, table.version + 1):
            new = [one for one in table.checkout_version(version).get_fragments() if one.fragment_id not in known]
            known.update(one.fragment_id for one in new)
            history[version] = [one.head(1)["batch"][0].as_py() for one in new]
        return history


TABLES = {"deltalake": Delta, "pylance": Lance}


def write(table, writer, journal):
    """Appends until SIGTERM, and notes the outcome of each append."""
    stopped = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopped.set())
    for batch in itertools.count(writer * BATCHES_PER_WRITER):
        time.sleep(ROUND_SECONDS - time.time() % ROUND_SECONDS)
        if stopped.is_set():
            return
        outcome = {"writer": writer, "batch": batch, "began": time.monotonic(), "version": None}
        try:
            outcome["version"] = table.append(batch)
        except Exception as error:  # noqa: BLE001 (the engines have no common class of errors)
            print(f"batch {batch} has failed: {error}")
        journal.write(f"{json.dumps(outcome)}\n".encode())


if __name__ == "__main__":
    with open(sys.argv[3], "ab", buffering=0) as file:
        write(TABLES[sys.argv[1]](), int(sys.argv[2]), file)
