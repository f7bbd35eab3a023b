"""Commands, ports and waits."""

import socket
import subprocess
import time

# The limit only detects a hang.
HANG_SECONDS = 120


class Failure(Exception):
    pass


def call(*command, **options):
    """Returns the output of a command that has to succeed."""
    words = list(map(str, command))
    ended = subprocess.run(words, capture_output=True, text=True, timeout=HANG_SECONDS, check=False, **options)
    if ended.returncode != 0:
        raise Failure(f"`{' '.join(words)}` exits with {ended.returncode}: {(ended.stderr or ended.stdout).strip()}")
    return ended.stdout


def succeeds(action):
    try:
        action()
    except (Failure, OSError):
        return False
    return True


def until(subject, condition, pause=0.05):
    """Returns the first true value of a condition."""
    limit = time.monotonic() + HANG_SECONDS
    while not (value := condition()):
        if time.monotonic() > limit:
            raise Failure(f"waited {HANG_SECONDS} s for {subject}")
        time.sleep(pause)
    return value


class Port:
    """Port on loopback. The bound socket keeps the kernel from giving it away while its server is down."""

    def __init__(self):
        self.socket = socket.socket()
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.socket.bind(("127.0.0.1", 0))

    def __str__(self):
        return f"127.0.0.1:{self.socket.getsockname()[1]}"
