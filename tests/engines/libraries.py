"""Engines that are libraries. Each one stores a set of numbers, its rows.

Each engine deletes unneeded files at once, which is harder on a replica than the default retention.
The imports are in the methods, so a run needs only the packages of its engines.
"""

import fcntl
import os
from datetime import timedelta


class Engine:
    """A subclass has `read()` for readers, and `open()`, `add(rows)` and `remove(row)` for the writer."""

    # Pattern of the files that tell a reader that the engine has created its directory.
    marker: str
    # Pattern of the files that a commit changes. Without one, the light reader polls the engine.
    commits = None
    # Number of batches from one `maintain` to the next.
    period = 5
    # Longest pause between two batches, in seconds.
    pause = 0.3
    can_remove = True
    # Whether `maintain` is left out while a reader lags, because the reader needs every file of the log.
    spares_readers = False
    # Owner of the files, if that is not the user of the nodes.
    user = None

    def __init__(self, directory, scratch):
        self.directory, self.path, self.scratch = directory, str(directory), scratch

    def exists(self):
        return any(self.directory.glob(self.marker))

    def open(self):
        """Opens or creates the directory for writing, and returns its rows."""
        return self.read() if self.exists() else []

    def maintain(self):
        """Compacts and vacuums. The rows stay the same."""

    def close(self):
        """Ends the engine's threads and processes."""


def table(rows):
    import pyarrow

    return pyarrow.table({"id": rows})


class Delta(Engine):
    marker = commits = "_delta_log/*.json"

    def table(self):
        from deltalake import DeltaTable

        return DeltaTable(self.path)

    def read(self):
        return self.table().to_pyarrow_table()["id"].to_pylist()

    def add(self, rows):
        from deltalake import write_deltalake

        retention = {"delta.logRetentionDuration": "interval 1 second", "delta.enableExpiredLogCleanup": "false"}
        write_deltalake(self.path, table(rows), mode="append", configuration=retention)

    def remove(self, row):
        self.table().delete(f"id = {row}")

    def maintain(self):
        delta = self.table()
        # The log goes up to the previous checkpoint.
        delta.cleanup_metadata()
        delta.optimize.compact()
        delta.vacuum(retention_hours=0, enforce_retention_duration=False, dry_run=False)
        delta.create_checkpoint()


class Lance(Engine):
    marker = "_versions/*.manifest"
    commits = "_versions/*"

    def dataset(self):
        import lance

        return lance.dataset(self.path)

    def read(self):
        return self.dataset().to_table()["id"].to_pylist()

    def add(self, rows):
        import lance

        lance.write_dataset(table(rows), self.path, mode="append" if self.exists() else "create")

    def remove(self, row):
        self.dataset().delete(f"id = {row}")

    def maintain(self):
        self.dataset().optimize.compact_files()
        self.dataset().cleanup_old_versions(older_than=timedelta(0), delete_unverified=True)


class Tantivy(Engine):
    marker = commits = "meta.json"
    writer = None

    def read(self):
        import tantivy

        searcher = tantivy.Index.open(self.path).searcher()
        hits = searcher.search(tantivy.Query.all_query(), searcher.num_docs + 1).hits
        return [searcher.doc(address)["id"][0] for _, address in hits]

    def open(self):
        import tantivy

        schema = tantivy.SchemaBuilder().add_integer_field("id", stored=True, indexed=True).build()
        self.writer = tantivy.Index(schema, self.path).writer(15_000_000, 1)
        return self.read()

    def add(self, rows):
        import tantivy

        for row in rows:
            self.writer.add_document(tantivy.Document(id=row))
        self.writer.commit()

    def remove(self, row):
        self.writer.delete_documents_by_term("id", row)
        self.writer.commit()

    def maintain(self):
        # The writer merges in the background, whenever it has eight segments.
        self.writer.garbage_collect_files()

    def close(self):
        if self.writer:
            self.writer.wait_merging_threads()


class RocksDb(Engine):
    marker = "CURRENT"
    commits = "*.log"
    period = 3
    database = None
    flushes = 0

    def connect(self, access):
        import rocksdict

        options = rocksdict.Options()
        # A small limit makes RocksDB replace `MANIFEST` and `CURRENT` during the run.
        options.set_max_manifest_file_size(1000)
        # Each opening truncates and rewrites rocksdict's configuration. Another opening that reads it meanwhile fails,
        # also without Ringway. So the reader and the writer of one host take turns.
        host = os.open(self.directory.parent, os.O_RDONLY)
        try:
            fcntl.flock(host, fcntl.LOCK_EX)
            return rocksdict.Rdict(self.path, options, access_type=getattr(rocksdict.AccessType, access)())
        finally:
            os.close(host)

    def read(self):
        return list(map(int, self.connect("read_only").values()))

    def open(self):
        self.database = self.connect("read_write")
        return list(map(int, self.database.values()))

    def add(self, rows):
        import rocksdict

        batch = rocksdict.WriteBatch()
        for row in rows:
            batch.put(row, row)
        self.database.write(batch)

    def remove(self, row):
        self.database.delete(row)

    def maintain(self):
        self.database.flush()
        self.flushes += 1
        if self.flushes % 2 == 0:
            self.database.compact_range(None, None)

    def close(self):
        if self.database is not None:
            self.database.close()
