"""Processes of one store, and the client that loads it."""

import json
import os
import random
import re
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")

# Dummy keys, in the form that Garage demands.
KEY_ID = "GK" + "0" * 24
SECRET = "0123456789abcdef" * 4
REGION = "us-east-1"
START_SECONDS_MAX = 90
COMMAND_SECONDS_MAX = 700

# These ports are below those of `ringway up` and of outgoing connections.
_ports = iter(range(random.randrange(10_000, 15_000), 20_000))


class Failure(Exception):
    """A store did not start, or did not answer as it should."""


def free_ports(count: int) -> list[int]:
    """Returns free ports of 127.0.0.1. No port is returned twice."""
    found: list[int] = []
    for port in _ports:
        with socket.socket() as probe, suppress(OSError):
            probe.bind(("127.0.0.1", port))
            found.append(port)
        if len(found) == count:
            return found
    raise Failure("too few ports below 20000 are free")


def last_line(text: str) -> str:
    return text.strip().rpartition("\n")[2][:300]


def process_seconds(pid: int) -> float:
    """Returns the processor time of a process, with that of its ended threads."""
    # This is the clock of clock_getcpuclockid(3). /proc counts only in steps of 10 ms.
    return time.clock_gettime(~pid << 3 | 2)


def proc_number(pid: int, file: str, name: str) -> int:
    """Returns the number in the line `NAME: NUMBER` of a process's file in /proc, or 0 if there is no such line."""
    found = re.search(rf"(?m)^{name}:\s*(\d+)", Path(f"/proc/{pid}/{file}").read_text())
    return int(found[1]) if found else 0


def freeze(pids: list[int], seconds: float) -> None:
    """Stops these processes, and lets them continue after some time."""
    try:
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        time.sleep(seconds)
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


class Processes:
    """Starts programs in one folder, and ends exactly those.

    Each program leads a session of its own. So Ctrl-C reaches only the script, and the session identifies the children.
    """

    def __init__(self, folder: Path) -> None:
        folder.mkdir()
        self.folder = folder
        # No program sees the user's keys, proxies or configuration.
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(folder),
            "AWS_ACCESS_KEY_ID": KEY_ID,
            "AWS_SECRET_ACCESS_KEY": SECRET,
            "AWS_REGION": REGION,
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        # Files outside of the folder that the servers leave behind.
        self.leftovers: list[Path] = []
        self._servers: dict[str, subprocess.Popen[str]] = {}
        # Command and variables of each server.
        self._commands: dict[str, tuple[list[str], dict[str, str]]] = {}
        self._started: list[subprocess.Popen[str]] = []
        self._members: list[int] = []
        self._lock = threading.Lock()
        self._is_ended = False

    def serve(self, name: str, command: list[str], **variables: str) -> None:
        """Starts a server, whose output goes to NAME.log."""
        with (self.folder / f"{name}.log").open("w") as log:
            self._servers[name] = self._spawn(command, log.fileno(), variables)
        self._commands[name] = command, variables

    def converse(self, name: str, command: list[str], **variables: str) -> None:
        """Starts a server that takes commands on its standard input. Its errors go to NAME.log."""
        with (self.folder / f"{name}.log").open("w") as log:
            self._servers[name] = self._spawn(command, log.fileno(), variables, converses=True)

    def ask(self, name: str, command: str) -> list[str]:
        """Gives such a server a command, and returns its answer."""
        print(command, file=self._servers[name].stdin, flush=True)
        return self.answer(name)

    def answer(self, name: str) -> list[str]:
        """Returns the lines that such a server prints before the line `done`. One that takes too long is killed."""
        server = self._servers[name]
        limit = threading.Timer(COMMAND_SECONDS_MAX, server.kill)
        limit.start()
        lines: list[str] = []
        try:
            for line in server.stdout or []:
                if line == "done\n":
                    return lines
                lines.append(line.strip())
            server.wait()
        finally:
            limit.cancel()
        self.check_servers()
        raise Failure(f"{name} has not answered")

    def stop_servers(self) -> None:
        """Asks the servers to stop, and waits for them. Fails unless they stop cleanly."""
        for server in self._servers.values():
            server.terminate()
        for name, server in self._servers.items():
            try:
                if server.wait(COMMAND_SECONDS_MAX) != 0:
                    self.check_servers()
            except subprocess.TimeoutExpired as error:
                raise Failure(f"{name} did not stop within {COMMAND_SECONDS_MAX} s") from error

    def serve_again(self) -> None:
        """Starts the stopped servers as before."""
        self._members = []
        for name, (command, variables) in list(self._commands.items()):
            self.serve(name, command, **variables)

    def run(self, *command: str, with_errors: bool = False, variables: dict[str, str] | None = None) -> str:
        """Runs a command, and returns its output. `with_errors` appends its standard error."""
        process = self._spawn(list(command), subprocess.PIPE, variables or {})
        try:
            output, errors = process.communicate(timeout=COMMAND_SECONDS_MAX)
        except subprocess.TimeoutExpired as error:
            process.kill()
            raise Failure(str(error)) from error
        if process.returncode != 0:
            raise Failure(last_line(errors) or f"{command[0]} has ended with {process.returncode}")
        return output + errors if with_errors else output

    def load(self, operation: str, endpoints: list[str], **options: object) -> dict[str, float]:
        """Runs the client, and returns its figures. Fails if any request fails."""
        flags = [word for name, value in options.items() for word in (f"--{name}", str(value))]
        output = self.run(os.environ["S3_LOAD"], operation, "--endpoints", ",".join(endpoints), *flags)
        figures: dict[str, float] = json.loads(output)
        return figures

    def write_files(self, prefix: str, size: int, count: int) -> None:
        """Lets the client write its objects as files in the folder."""
        self.run(os.environ["S3_LOAD"], "files", "--prefix", prefix, "--bytes", str(size), "--objects", str(count))

    def upload(self, action: str, endpoint: str, key: str, size: int) -> str:
        """Runs upload.py with the packages of this interpreter, and returns its output."""
        python = ["env", f"PYTHONPATH={os.pathsep.join(sys.path)}", sys.executable]
        return self.run(*python, str(Path(__file__).with_name("upload.py")), action, endpoint, key, str(size))

    def until(self, attempt: Callable[[], T], seconds_max: float = START_SECONDS_MAX) -> T:
        """Repeats a step of the start until it succeeds."""
        deadline = time.monotonic() + seconds_max
        while True:
            try:
                return attempt()
            except (Failure, OSError) as error:
                self.check_servers()
                if self._is_ended or time.monotonic() > deadline:
                    raise Failure(f"not ready within {seconds_max} s: {error}") from error
            time.sleep(0.1)

    def until_listening(self, port: int) -> None:
        self.until(lambda: socket.create_connection(("127.0.0.1", port), timeout=5).close())

    def check_servers(self) -> None:
        for name, server in self._servers.items():
            if server.poll() is not None:
                log = (self.folder / f"{name}.log").read_text(errors="replace")
                raise Failure(f"{name} has ended with {server.returncode}: {last_line(log)}")

    def cpu_seconds(self) -> float:
        """Returns the processor time of the servers."""
        seconds = 0.0
        for pid in self.members():
            with suppress(OSError):
                seconds += process_seconds(pid)
        return seconds

    def io_count(self, name: str) -> int:
        """Returns the sum of a counter of proc_pid_io(5) over the servers."""
        count = 0
        for pid in self.members():
            with suppress(OSError):
                count += proc_number(pid, "io", name)
        return count

    def servers(self) -> dict[str, int]:
        return {name: server.pid for name, server in self._servers.items()}

    def members(self) -> list[int]:
        """Returns the servers, with the children that they had at the first call."""
        self._members = self._members or _in_sessions(list(self._servers.values()))
        return self._members

    def end(self) -> None:
        """Kills all processes, and refuses further ones. The data is not needed any more."""
        with self._lock:
            self._is_ended = True
        running = [process for process in self._started if process.returncode is None]
        deadline = time.monotonic() + 30
        while (pids := _in_sessions(running)) and time.monotonic() < deadline:
            for pid in pids:
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            time.sleep(0.02)
        for process in running:
            process.wait()
        for path in self.leftovers:
            path.unlink(missing_ok=True)

    def _spawn(
        self, command: list[str], output: int, variables: dict[str, str], converses: bool = False
    ) -> subprocess.Popen[str]:
        with self._lock:
            if self._is_ended:
                raise Failure("the store was stopped")
            process = subprocess.Popen(
                command,
                cwd=self.folder,
                env=self.environment | variables,
                stdin=subprocess.PIPE if converses else subprocess.DEVNULL,
                stdout=subprocess.PIPE if converses else output,
                stderr=output,
                text=True,
                start_new_session=True,
            )
            self._started.append(process)
        return process


def _in_sessions(leaders: list[subprocess.Popen[str]]) -> list[int]:
    """Returns the living processes in the sessions of these leaders."""
    sessions, found = {leader.pid for leader in leaders}, []
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            state, _, _, session = stat.read_bytes().rpartition(b")")[2].split()[:4]
            if int(session) in sessions and state != b"Z":
                found.append(int(stat.parent.name))
    return found
