"""Keeps the files of one store in the page cache, or out of it. No other file of the machine is affected."""

import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

# At 1 GB/s, a store reads a twentieth of the data for ranges in this time.
DROP_SECONDS = 0.05
# Smaller files are left alone. They are many, and opening them all would take the processors from the store.
FILE_BYTES_MIN = 4097


def load(folder: Path) -> None:
    """Reads the files into the page cache."""
    with open(os.devnull, "wb") as sink:
        for path in _files(folder):
            with suppress(FileNotFoundError), path.open("rb") as file:
                while os.sendfile(sink.fileno(), file.fileno(), None, 1 << 30):
                    pass


@contextmanager
def kept_cold(folder: Path) -> Iterator[None]:
    """Drops the files' pages, and does so again and again. After a single drop, a store warms them within seconds."""
    paths = _files(folder)
    is_over = threading.Event()

    def keep_dropping() -> None:
        while not is_over.wait(DROP_SECONDS):
            _drop(paths)

    _drop(paths)
    thread = threading.Thread(target=keep_dropping)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()


def _drop(paths: list[Path]) -> None:
    for path in paths:
        with suppress(FileNotFoundError), path.open("rb", buffering=0) as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def _files(folder: Path) -> list[Path]:
    found = []
    for parent, _, names in os.walk(folder):
        for path in (Path(parent, name) for name in names):
            with suppress(FileNotFoundError):
                if path.stat().st_size >= FILE_BYTES_MIN:
                    found.append(path)
    return found
