"""Three nodes on loopback, their writers and readers, and their directories."""

import hashlib
import json
import os
import re
import secrets
import signal
import stat
import subprocess
import sys
import tomllib
from pathlib import Path

from processes import Failure, Port, call, succeeds

HERE = Path(__file__).resolve().parent
PRESETS = tomllib.loads((HERE / "../../src/daemon/presets.toml").read_text())
NODES = (1, 2, 3)


class Cluster:
    shards = 1
    # Folder of the shard's directory in which `start_client` lets the engine work.
    folder = ""

    def __init__(self, binary, work, engine):
        self.binary, self.work, self.engine = binary, work, engine
        self.exclude = PRESETS[engine]["exclude"] + PRESETS[engine].get("rewritten", [])
        self.id, self.secret = secrets.token_hex(16), work / "secret"
        self.listen, self.admin = ({node: Port() for node in NODES} for _ in range(2))
        # Running processes by their role and node.
        self.processes = {}
        call(binary, "secret", "new", self.secret)

    def configure(self, node, more):
        self.directory(node).mkdir(parents=True)
        lines = [f'cluster = "{self.id}"', f"node = {node}", f'root = "{self.work}/root-{node}"']
        lines += [f"shards = {self.shards}"]
        lines += [f'listen = "{self.listen[node]}"', f'admin = "{self.admin[node]}"', f'secret_file = "{self.secret}"']
        lines += ["[members]", *(f'{member} = "{port}"' for member, port in self.listen.items())]
        lines += ["[segments]", f'0 = "{self.directory(node)}"', *more, ""]
        (self.work / f"{node}.toml").write_text("\n".join(lines))

    def start_node(self, node, *flags):
        self.start("node", node, [self.binary, "node", "--config", self.work / f"{node}.toml", *flags])

    def start_client(self, role, node, flags):
        self.start(role, node, self.client(role, node, flags), RINGWAY_DIRECTORY=self.directory(node) / self.folder)

    def start_runner(self, node, flags):
        self.start("run", node, [*self.command(node, "run"), "--", *self.client("write", node, flags)])

    def start(self, role, node, command, **variables):
        with (self.work / f"{role}-{node}.log").open("a") as log:
            self.processes[role, node] = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=os.environ | variables
            )

    def stop(self, role, node, how=signal.SIGTERM):
        """Ends a process, and returns its exit code."""
        process = self.processes.pop((role, node))
        process.send_signal(how)
        try:
            return process.wait(60)
        except subprocess.TimeoutExpired:
            process.kill()
            return process.wait()

    def close(self):
        for role, node in sorted(self.processes):
            self.stop(role, node, signal.SIGKILL if role == "node" else signal.SIGTERM)

    def ask(self, node, *words):
        return call(*self.command(node, *words))

    def read(self, node, *words):
        """Runs a command that is about no shard."""
        return call(self.binary, *words, "--endpoint", self.admin[node], "--secret-file", self.secret)

    def command(self, node, *words):
        return [self.binary, *words, "--shard", "0", "--endpoint", str(self.admin[node]), "--secret-file", self.secret]

    def client(self, role, node, flags):
        return [sys.executable, HERE / "client.py", role, self.engine, self.work, str(node), *flags]

    def check_processes(self):
        for (role, node), process in self.processes.items():
            # A reader leaves when its node becomes the writer.
            if process.poll() is not None and (role, process.returncode) != ("read", 0):
                raise Failure(f"the process of {role}-{node}.log has exited with {process.returncode}")

    def is_ready(self, nodes=NODES):
        return succeeds(lambda: [call(self.binary, "status", "--check", "--endpoint", self.admin[n]) for n in nodes])

    def are_all_heard(self, node):
        report = self.read(node, "cluster", "-o", "json")
        return all(member["state"] == "healthy" for member in json.loads(report)["members"])

    def save_status(self):
        with (self.work / "status.log").open("w") as log:
            for port in self.admin.values():
                status = [self.binary, "status", "--endpoint", str(port), "--secret-file", self.secret]
                subprocess.run(status, stdout=log, stderr=log, check=False)

    def directory(self, node):
        return self.work / f"host-{node}" / "data"

    def paths(self, node):
        """Returns the relative paths of the replicated files and folders."""
        top, paths, patterns = self.directory(node), set(), ["/.ringway-cuts", *self.exclude]
        for folder, folders, files in os.walk(top):
            relative = Path(folder).relative_to(top)
            for names in folders, files:
                names[:] = [name for name in names if not any(matches(one, relative / name) for one in patterns)]
                paths.update(relative / name for name in names)
        return paths

    def difference(self):
        """Describes the first path that differs between the directories, if there is one."""
        for path in sorted(set().union(*map(self.paths, NODES))):
            seen = [describe(self.directory(node) / path) for node in NODES]
            if len(set(seen)) > 1:
                return f"nodes 1 to 3 have {path} as {seen}"
        return None


def matches(pattern, path):
    """Returns whether a pattern of a preset matches a relative path."""
    parts = {"**/": "(.*/)?", "*": "[^/]*", ".": r"\."}
    text = re.sub(r"\*\*/|[*.]", lambda part: parts[part[0]], pattern if "/" in pattern else f"/**/{pattern}")
    return re.fullmatch(text, f"/{path}")


def describe(path):
    try:
        status = path.lstat()
        text = f"{stat.filemode(status.st_mode)} {status.st_uid}"
        if stat.S_ISREG(status.st_mode):
            text += f" {status.st_mtime_ns} {status.st_size} {hashlib.sha256(path.read_bytes()).hexdigest()[:12]}"
    except FileNotFoundError:
        return "missing"
    return text
