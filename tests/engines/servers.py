"""Engines that are servers. A commit counts when it is in the replicated directory: in a block, or in archived WAL."""

import http.client
import json
import os
import re
import shutil
import signal
import struct
import subprocess
from contextlib import closing, suppress
from pathlib import Path

from events import BATCH
from libraries import Engine
from processes import Failure, Port, call, succeeds, until

HOUR_MILLIS = 3_600_000


class Server(Engine):
    pause = 1.5
    process = None

    def until(self, subject, condition, pause=0.05):
        until(subject, lambda: self.process.poll() is not None or condition(), pause)
        if self.process.returncode is not None:
            raise Failure(f"the server has exited with {self.process.returncode} before {subject}")

    def close(self):
        if self.process:
            self.process.send_signal(signal.SIGINT)
            self.process.wait()


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number, content):
    return varint(number << 3 | 2) + varint(len(content)) + content


def remote_write(name, samples):
    """Returns a `WriteRequest` of one series, as one literal of Snappy."""
    series = field(1, field(1, b"__name__") + field(2, name))
    for millis, value in samples:
        series += field(2, struct.pack("<BdB", 0x09, value, 0x10) + varint(millis))
    request = field(1, series)
    return varint(len(request)) + struct.pack("<BH", 61 << 2, len(request) - 1) + request


class Prometheus(Server):
    """Each batch is two hours after the last one. So the server writes a block for each, and compacts every three."""

    marker = commits = "?" * 26 + "/meta.json"
    can_remove = False

    def read(self):
        lines = call("promtool", "tsdb", "dump", self.path).splitlines()
        end = until("the end of the blocks", self.end_of_blocks, 0.01)
        samples = [line.split()[1:] for line in lines if '"row"' in line]
        # The last cut of a tenure has the head too, whose batch may be unfinished.
        return [int(float(row)) for row, millis in samples if int(millis) < end]

    def open(self):
        # The head of an earlier tenure may have a batch that the failover has lost.
        for path in [*self.directory.glob("wal/*"), *self.directory.glob("chunks_head/*")]:
            shutil.rmtree(path) if path.is_dir() else path.unlink()
        rows, self.port, self.has_head = super().open(), Port(), False
        flags = ["--config.file=/dev/null", f"--web.listen-address={self.port}", "--web.enable-remote-write-receiver"]
        flags += [f"--storage.tsdb.path={self.path}", "--storage.tsdb.retention.time=10y"]
        self.process = subprocess.Popen(["prometheus", *flags])
        self.until("the start of Prometheus", lambda: succeeds(lambda: self.request("GET", "/-/ready")))
        return rows

    def add(self, rows):
        start = rows[0] // BATCH * 2 * HOUR_MILLIS
        if not self.has_head:
            self.send(b"clock", [(start, 0)])
            self.has_head = True
        self.send(b"row", enumerate(rows, start + HOUR_MILLIS))
        # A head of more than three hours gives its first two to a block. It then begins an hour before its last
        # sample, so each excess is larger than the one before.
        self.send(b"clock", [(start + 3 * HOUR_MILLIS + rows[0] // BATCH, 0)])
        self.until("the next block", lambda: (self.end_of_blocks() or 0) > start, 0.01)

    def end_of_blocks(self):
        """Returns the time after the last block, or nothing if that is not known."""
        # A compaction may remove a block after the listing.
        with suppress(FileNotFoundError):
            ends = [json.loads(meta.read_text())["maxTime"] for meta in self.directory.glob(self.marker)]
            return max(ends, default=None)

    def send(self, name, samples):
        self.request("POST", "/api/v1/write", remote_write(name, samples))

    def request(self, method, path, body=None):
        with closing(http.client.HTTPConnection(str(self.port))) as connection:
            connection.request(method, path, body)
            response = connection.getresponse()
            if response.status >= 300:
                raise Failure(f"Prometheus answers {path} with {response.status}: {response.read()}")


class PostgresArchive(Server):
    """The directory has `base/NUMBER/` and `wal/`. Each server has its data directory elsewhere."""

    marker = "base/*/backup_manifest"
    period = 15
    spares_readers = True
    user = "postgres" if os.geteuid() == 0 else None
    verified = None

    def __init__(self, directory, scratch):
        super().__init__(directory, scratch)
        self.data, self.wal = scratch / "data", directory / "wal"
        programs = max(Path("/usr/lib/postgresql").glob("*/bin"), default="/usr/bin")
        environment = {"PATH": f"{programs}:{os.environ['PATH']}", "PGHOST": str(scratch), "PGDATABASE": "postgres"}
        self.options = {"cwd": scratch, "env": environment}
        if self.user:
            self.options |= {"user": self.user, "group": self.user, "extra_groups": []}
            shutil.chown(scratch, self.user)

    def read(self):
        newest = self.backups()[-1]
        if newest != self.verified:
            self.verified = newest
            self.call("pg_verifybackup", "--wal-directory", self.wal, newest)
        if not self.process:
            self.restore(newest, "standby.signal")
            self.start(wal_retrieve_retry_interval="50ms", max_standby_archive_delay=-1)
        return self.rows()

    def open(self):
        is_new = not self.exists()
        if is_new:
            self.call("find", self.directory, "-path", f"{self.wal}/*", "-delete")
            self.call("mkdir", "-p", self.wal, self.directory / "base")
            self.call("initdb", "--no-sync", "--wal-segsize=1", "--auth=peer", self.data)
        else:
            self.restore(self.backups()[-1], "recovery.signal")
        name = f"{self.wal}/%f"
        archive = f"cmp -s %p {name} || {{ test ! -e {name} && cp %p {name}.tmp && mv {name}.tmp {name}; }}"
        self.start(archive_mode="on", archive_command=archive, hot_standby="off")
        if is_new:
            self.sql("create table numbers (id bigint)")
            self.maintain()
        return self.rows()

    def add(self, rows):
        self.commit(f"insert into numbers select unnest(array{rows})")

    def remove(self, row):
        self.commit(f"delete from numbers where id = {row}")

    def maintain(self):
        self.sql("vacuum numbers")
        base = self.directory / "base"
        number = max((int(folder.name) for folder in base.iterdir()), default=0) + 1
        self.call("pg_basebackup", "--checkpoint=fast", "--wal-method=none", "--no-sync", "-D", base / f"{number:04}")
        kept = self.backups()[-2:]
        for folder in set(base.iterdir()) - set(kept):
            (folder / "backup_manifest").unlink(missing_ok=True)
            shutil.rmtree(folder)
        first = re.search(r"\(file (\w+)\)", (kept[0] / "backup_label").read_text())[1]
        self.call("pg_archivecleanup", self.wal, first)

    def commit(self, statement):
        name = self.sql(statement, "select pg_walfile_name(pg_switch_wal())").strip()
        self.until(f"the archiving of {name}", (self.wal / name).exists, 0.005)

    def restore(self, backup, signal_file):
        self.call("cp", "-a", backup, self.data)
        self.call("touch", self.data / signal_file)

    def start(self, **settings):
        settings |= {"listen_addresses": "", "unix_socket_directories": self.scratch, "fsync": "off"}
        # A killed server leaves nothing in /dev/shm with `mmap`.
        settings |= {"shared_buffers": "8MB", "dynamic_shared_memory_type": "mmap"}
        settings |= {"restore_command": f"test -e {self.wal}/%f && cp {self.wal}/%f %p"}
        flags = [f"--{name}={value}" for name, value in settings.items()]
        self.process = subprocess.Popen(["postgres", "-D", self.data, *flags], **self.options)
        self.until("the start of PostgreSQL", lambda: succeeds(lambda: self.call("pg_isready")), 0.2)

    def backups(self):
        return sorted(manifest.parent for manifest in self.directory.glob(self.marker))

    def rows(self):
        return list(map(int, self.sql("select id from numbers").split()))

    def sql(self, *statements):
        return self.call("psql", "-XAtq", "-vON_ERROR_STOP=1", *(f"--command={one}" for one in statements))

    def call(self, *command):
        return call(*command, **self.options)
