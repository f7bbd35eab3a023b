"""Facts and counters of the machine and of the disk that has the stores' data."""

import errno
import mmap
import os
import re
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

PIECE_BYTES = 4 << 20
# The kernel counts in this unit, whatever the disk's sectors are.
SECTOR_BYTES = 512
# ext4 would otherwise write its tables in the background, during the measurements.
MAKE_EXT4 = ["mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0"]
FILE_SYSTEMS = {"xfs": ["mkfs.xfs", "-q"], "ext4": MAKE_EXT4, "ext4-no-journal": [*MAKE_EXT4, "-O", "^has_journal"]}


def processors() -> str:
    info = Path("/proc/cpuinfo").read_text()
    model = re.search(r"model name\s*: (.*)", info)
    sha = "with" if re.search(r"\b(sha_ni|sha2)\b", info) else "without"
    return f"{len(os.sched_getaffinity(0))} cores of {model[1] if model else os.uname().machine} {sha} SHA instructions"


@contextmanager
def own_file_system(kind: str, parent: Path, size: int) -> Iterator[Path]:
    """Mounts a new file system on a loop device with direct I/O. Its counters show no other program's work."""
    with tempfile.TemporaryDirectory(prefix="bench-s3.", dir=parent) as folder:
        with tempfile.NamedTemporaryFile(dir=parent) as image:
            image.truncate(size)
            attach = ["losetup", "--find", "--show", "--direct-io=on", image.name]
            device = subprocess.check_output(attach, text=True).strip()
        try:
            subprocess.run([*FILE_SYSTEMS[kind], device], check=True)
            subprocess.run(["mount", device, folder], check=True)
        finally:
            # A mounted device and its file last until the unmount.
            subprocess.run(["losetup", "--detach", device], check=True)
        try:
            yield Path(folder)
        finally:
            # The kernel closes the files of a killed node's rings a little later.
            subprocess.run(["umount", "--lazy", folder], check=True)


class Disk:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        number = folder.stat().st_dev
        self._own = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve()
        # Linux counts flushes only for whole disks.
        self._whole = self._own.parent if (self._own / "partition").exists() else self._own

    def file_system(self) -> str:
        command = ["findmnt", "--noheadings", "--output", "FSTYPE", "--target", str(self.folder)]
        name = subprocess.check_output(command, text=True).split()[-1]
        journal = Path("/sys/fs/ext4") / self._own.name / "journal_task"
        if journal.exists():
            name += " without a journal" if "none" in journal.read_text() else " with a journal"
        return name + " on a loop device" * (self._own / "loop").exists()

    def cache(self) -> str:
        mode = self._whole / "queue/write_cache"
        return f"disk cache: {mode.read_text().strip()}" if mode.exists() else "no disk that counts flushes"

    def flushes(self) -> int:
        return self._counter(16)

    def read_bytes(self) -> int:
        return self._counter(3) * SECTOR_BYTES

    def written_bytes(self) -> int:
        return self._counter(7) * SECTOR_BYTES

    def busy_seconds(self) -> float:
        return self._counter(10) / 1000

    def flush(self) -> None:
        subprocess.run(["sync", "--file-system", str(self.folder)], check=True)

    def write_copies(self, writers: int, copies: int, size: int) -> list[float]:
        """Lets each writer store so many flushed copies of one object. Returns the seconds of each writer."""
        paths = [[self.folder / f"copy-{writer}-{copy}" for copy in range(copies)] for writer in range(writers)]
        # Direct writes need memory at the start of a page.
        with mmap.mmap(-1, PIECE_BYTES) as piece, ThreadPoolExecutor(writers) as pool:
            piece.write(os.urandom(PIECE_BYTES))
            began = time.monotonic()

            def write(own: list[Path]) -> float:
                for path in own:
                    _write_flushed(path, piece, size)
                return time.monotonic() - began

            seconds = list(pool.map(write, paths))
        for path in self.folder.glob("copy-*"):
            path.unlink()
        return seconds

    def free_space(self) -> None:
        """Empties the large files. After many deletions, ext4 without a journal creates files slowly for minutes."""
        self._for_each(["-type", "f", "-size", "+63k"], ["truncate", "--size=0"])

    def remove_folder(self) -> None:
        self._for_each(["-type", "f"], ["rm", "--force"])
        self._for_each(["-mindepth", "1", "-type", "d", "-empty"], ["rmdir"])
        shutil.rmtree(self.folder)

    def _for_each(self, tests: list[str], command: list[str]) -> None:
        """Runs a command on many paths at once. With the mount option `discard`, each one may wait for the disk."""
        paths = subprocess.check_output(["find", str(self.folder), *tests, "-print0"])
        subprocess.run(["xargs", "-0", "-r", "-P", "32", "-n", "200", *command], input=paths, check=True)

    def _counter(self, field: int) -> int:
        """Returns a field of the kernel's Documentation/block/stat.rst, counted from 1, or 0 if there is none."""
        stat = self._whole / "stat"
        fields = stat.read_text().split() if stat.exists() else []
        return int(fields[field - 1]) if field <= len(fields) else 0


def _write_flushed(path: Path, piece: mmap.mmap, size: int) -> None:
    flags = os.O_WRONLY | os.O_CREAT
    try:
        file = os.open(path, flags | os.O_DIRECT, 0o600)
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
        file = os.open(path, flags, 0o600)
    try:
        os.posix_fallocate(file, 0, size)
        written = 0
        while written < size:
            written += os.write(file, piece)
        os.fdatasync(file)
    finally:
        os.close(file)
