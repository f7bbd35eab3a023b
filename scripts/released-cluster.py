#!/usr/bin/env python3
"""Lets a released program write a cluster of five nodes, kills it, and packs it for tests/system/released/killed.rs.

    scripts/released-cluster.py BINARY FILE [--raised-by BINARY --promised one|all | --holding]

The cluster has two shards and snapshots. It also has three copies, leases and a backup, if the release has these. One
holder misses the later changes, and the writer's log ends with an entry that no other node has. `expected.json` has the
release's own reports from just before the kill.

--raised-by names a later release that takes over halfway, at the old level. Its raise of the level is interrupted: the
writer's root has the promise, or all roots have it, but no log has the entry.

--holding writes another scene, for level 13: the second shard is an engine's directory, with a held mass deletion.

The nodes listen in 127.82.(100 + level).0/24. tests/system/released/archive.rs describes the format of FILE.
"""

import argparse
import json
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

NODES = range(1, 6)
SHARDS = range(2)
SECRET = "0123456789abcdef" * 4
PATIENCE_SECONDS = 60
# The first size travels in the log, and the second one does not.
SIZES = (100, 20_000)
BLOCK_BYTES = 4096
REPEAT_BYTES_MIN = 8
FOLDER, FILE, LINK = b"\1", b"\2", b"\3"


def until(what: str, is_done: Callable[[], bool]) -> None:
    end = time.monotonic() + PATIENCE_SECONDS
    while not is_done():
        if time.monotonic() > end:
            raise TimeoutError(what)
        time.sleep(0.1)


def content(name: str, size: int) -> bytes:
    """Returns the same bytes as `content` in tests/system/released/make.rs."""
    line = f"{name}: this line is repeated\n".encode()
    if len(line).bit_count() == 1:
        line += b"\n"
    return (line * (size // len(line) + 1))[:size]


def level_of(binary: Path) -> int:
    """Returns the level of a release. The two releases that call themselves 0.1.0 differ in their commands."""
    version = re.search(r"0\.1\.(\d+)", subprocess.check_output([binary, "--version"], text=True))
    assert version, f"{binary} tells no version"
    is_first = subprocess.run([binary, "cluster", "--help"], capture_output=True, check=False).returncode != 0
    return int(version[1]) or (1 if is_first else 8)


class Cluster:
    """Processes of the nodes. The working directory has their roots."""

    def __init__(self, binary: Path) -> None:
        self.binary = binary
        self.level = level_of(binary)
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        Path("secret").write_text(SECRET)
        Path("secret").chmod(0o600)
        members = "".join(f"{node} = '{self.host(node)}:7400'\n" for node in NODES)
        for node in NODES:
            Path(f"node-{node}").mkdir()
            Path(f"node-{node}/node.toml").write_text(
                f"cluster = '{'52' * 16}'\nnode = {node}\nroot = 'root'\nlisten = '{self.host(node)}:7400'\n"
                f"admin = '{self.host(node)}:7401'\nsecret_file = '../secret'\nshards = {len(SHARDS)}\n"
                f"[members]\n{members}[cores]\nslab_buffers = 16\n[raft]\nsnapshot_entries = 16\n"
            )

    def host(self, node: int) -> str:
        return f"127.82.{100 + self.level}.{node}"

    def start(self, founds: bool = False) -> None:
        for node in reversed(NODES):
            words = ["node", "-q", "--config", f"node-{node}/node.toml"]
            words += ["--bootstrap"] if founds and node == 1 else []
            self.processes[node] = subprocess.Popen([self.binary, *words], stdout=subprocess.DEVNULL)
        until("all nodes are ready", lambda: all(map(self.is_ready, NODES)))

    def kill(self, nodes: Iterable[int]) -> None:
        killed = [self.processes.pop(node) for node in list(nodes)]
        for process in killed:
            process.kill()
        for process in killed:
            process.wait()

    def run(self, node: int, line: str) -> subprocess.CompletedProcess[str]:
        words = [*line.split(), "-o", "json", "--endpoint", f"{self.host(node)}:7401"]
        # The first release takes no secret for a question.
        if self.level > 1 or words[0] not in ("status", "segments"):
            words += ["--secret-file", "secret"]
        return subprocess.run([self.binary, *words], capture_output=True, text=True, check=False)

    def ask(self, node: int, line: str) -> Any:
        """Repeats a command until it succeeds, and returns its report."""
        end = time.monotonic() + PATIENCE_SECONDS
        while (done := self.run(node, line)).returncode != 0:
            if time.monotonic() > end:
                raise TimeoutError(f"{line}: {done.stderr}")
            time.sleep(0.2)
        return json.loads(done.stdout or "null")

    def is_ready(self, node: int) -> bool:
        return bool(json.loads(self.run(node, "status").stdout or "{}").get("ready"))

    def holders(self) -> list[list[int]]:
        if self.level == 1:
            return [list(NODES) for _ in SHARDS]
        shards = self.ask(1, "cluster shards")["shards"]
        return [sorted(copy["node"] for copy in shard["replicas"]) for shard in shards]

    def write(self, node: int, shard: int, path: str, version: int, size: int) -> None:
        new = Path("new")
        new.write_bytes(content(f"{path} {version}", size))
        new.rename(f"node-{node}/root/shard-{shard:04}/segments/{path}")

    def register(self, node: int, prefix: str, count: int) -> None:
        for shard in SHARDS:
            for index in range(count if shard == 0 else 2):
                self.write(node, shard, f"{prefix}-{index}", 1, SIZES[index % 2])
                self.ask(node, f"register --shard {shard} --durability quorum {prefix}-{index}")

    def sync(self, nodes: Iterable[int]) -> None:
        for node in nodes:
            self.ask(node, "sync")


def place_and_lease(cluster: Cluster) -> tuple[int, int]:
    """Returns the writer, which holds both shards, and another holder of the first shard."""
    if cluster.level == 1:
        return 1, 5
    cluster.ask(1, "members raise-level")
    cluster.ask(1, "cluster replicas 3 --yes")
    until("each shard has three copies", lambda: all(len(nodes) == 3 for nodes in cluster.holders()))
    first, second = cluster.holders()
    writer = min(set(first) & set(second))
    other = max(set(first) - {writer})
    cluster.ask(1, "cluster lease writer --mode manual --silence 2500")
    cluster.ask(1, f"cluster hand-over writer --to {writer}")
    cluster.ask(1, "cluster lease compactor --mode manual --cool-down 30000")
    cluster.ask(1, f"cluster plan --node {writer} --priority 150")
    return writer, other


def leave_tail(cluster: Cluster, writer: int) -> None:
    """Kills all nodes. The writer leads the first shard, and logs one more change before its own end."""

    def group() -> Any:
        return next(group for group in cluster.ask(writer, "status")["groups"] if group["group"] == 1)

    def leads() -> bool:
        leader = group()["leader"]
        if leader and leader != writer:
            cluster.run(leader, f"transfer-leader --group 1 --to {writer}")
        return bool(leader == writer)

    until("the writer leads", leads)
    cluster.write(writer, 0, "uncommitted", 1, SIZES[0])
    cluster.kill(set(cluster.processes) - {writer})
    assert cluster.run(writer, "register --durability committed --timeout 1 uncommitted").returncode != 0
    cluster.kill([writer])
    logs = Path(f"node-{writer}/root/shard-0000/raft").glob("log-*")
    assert any(b"uncommitted" in log.read_bytes() for log in logs), "the log lacks the entry; run the script again"


def play(cluster: Cluster, successor: Path | None) -> int:
    """Writes the scene, and returns the writer."""
    cluster.start(founds=True)
    writer, lagging = place_and_lease(cluster)
    cluster.register(writer, "early", 6)
    cluster.sync(NODES)
    if successor:
        cluster.kill(NODES)
        cluster.binary = successor
        cluster.start()
    cluster.kill([lagging])
    cluster.register(writer, "late", 14)
    cluster.write(writer, 0, "early-1", 2, SIZES[1])
    cluster.ask(writer, "register --durability quorum --update early-1")
    cluster.ask(writer, "delete early-2 early-3")
    cluster.sync(cluster.processes)
    expected = {"writer": writer, "lagging": lagging, "holders": cluster.holders()}
    expected["segments"] = [cluster.ask(writer, f"segments --shard {shard}")["segments"] for shard in SHARDS]
    if cluster.level > 1:
        report = cluster.ask(writer, "cluster")
        assert report["level"] == cluster.level, report
        expected["leases"] = report["leases"]
        expected["priorities"] = [member["priority"] for member in report["members"]]
        cluster.ask(writer, "backup create backups")
    Path("expected.json").write_text(json.dumps(expected))
    leave_tail(cluster, writer)
    return writer


def hold_deletion(cluster: Cluster) -> int:
    """Writes the scene of `--holding`, and returns the writer."""
    with Path("node-1/node.toml").open("a") as config:
        config.write("[register.1]\nmarkers = ['MARKER']\n")
    cluster.start(founds=True)
    data = Path("node-1/root/shard-0001/segments/data")
    data.mkdir()
    for path, size in [("data/small", 500), ("data/large", 1_200_000), ("MARKER", 10)]:
        cluster.write(1, 1, path, 1, size)
    cluster.ask(1, "cuts wait --shard 1")
    cluster.sync(NODES)
    data.rename("away")
    cluster.ask(1, "cuts wait --shard 1")
    cluster.sync(NODES)
    assert Path("node-5/root/shard-0001/segments/data/large").exists(), "the deletion is not held"
    Path("expected.json").write_text(json.dumps({"writer": 1, "lagging": 5}))
    cluster.kill(NODES)
    return 1


def number(value: int) -> bytes:
    return bytes([value]) if value < 0x80 else bytes([value & 0x7F | 0x80]) + number(value >> 7)


def counted(data: bytes) -> bytes:
    return number(len(data)) + data


def file_entry(path: Path) -> bytes:
    data = path.read_bytes()
    facts = path.stat()
    blocks = enumerate(data[at : at + BLOCK_BYTES] for at in range(0, len(data), BLOCK_BYTES))
    written = [number(place) + block for place, block in blocks if block != bytes(len(block))]
    head = b"".join(map(number, (facts.st_ino, facts.st_mtime_ns, len(data), len(written))))
    return FILE + counted(bytes(path)) + head + b"".join(written)


def entries() -> dict[Path, bytes]:
    """Returns the entries of the archive for everything in the working directory."""
    found: dict[Path, bytes] = {}
    first_names: dict[int, Path] = {}
    for path in sorted(Path().rglob("*")):
        if path.suffix == ".disk":
            continue  # This note names a folder of the machine that runs the script.
        first = first_names.setdefault(path.stat().st_ino, path)
        if path.is_dir():
            found[path] = FOLDER + counted(bytes(path))
        elif first != path:
            found[path] = LINK + counted(bytes(path)) + counted(bytes(first))
        else:
            found[path] = file_entry(path)
    return found


def squeeze(plain: bytes) -> bytes:
    out = bytearray()
    seen: dict[bytes, int] = {}
    at = fresh = 0
    while len(start := plain[at : at + REPEAT_BYTES_MIN]) == REPEAT_BYTES_MIN:
        before = seen.get(start)
        seen[start] = at
        if before is None:
            at += 1
            continue
        same = REPEAT_BYTES_MIN
        while at + same < len(plain) and plain[at + same] == plain[before + same]:
            same += 1
        out += counted(plain[fresh:at]) + number(same) + number(at - before)
        at = fresh = at + same
    return bytes(out + counted(plain[fresh:]))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=lambda text: Path(text).resolve())
    parser.add_argument("file", type=lambda text: Path(text).resolve())
    parser.add_argument("--raised-by", type=lambda text: Path(text).resolve())
    parser.add_argument("--promised", choices=["one", "all"], default="one")
    parser.add_argument("--holding", action="store_true")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        cluster = Cluster(options.binary)
        try:
            writer = hold_deletion(cluster) if options.holding else play(cluster, options.raised_by)
            stored = entries()
            if options.raised_by:
                # A promise changes only this file. So the roots from before the raise get those from after it.
                cluster.start()
                cluster.ask(writer, "members raise-level")
                for node in NODES if options.promised == "all" else [writer]:
                    identity = Path(f"node-{node}/root/identity")
                    stored[identity] = file_entry(identity)
        finally:
            cluster.kill(cluster.processes)
    size = options.file.write_bytes(b"RWYROOTS" + squeeze(b"".join(stored.values())))
    print(f"{options.file.name} of level {cluster.level}: {size} bytes")


if __name__ == "__main__":
    main()
