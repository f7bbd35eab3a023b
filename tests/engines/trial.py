"""Trial of real engines on three nodes. scripts/engines.sh runs it, and explains the arguments."""

import argparse
import json
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path

from client import ENGINES
from events import Journal
from nodes import NODES, Cluster
from processes import Failure, until


class Trial:
    def __init__(self, asked, cluster):
        self.asked, self.cluster, self.journal = asked, cluster, Journal(cluster.work)
        self.flags = ["--light"] * asked.lag
        self.readers, self.results = [], []

    def whole(self):
        self.start()
        self.write()
        old = self.kill()
        self.cluster.start_node(old)
        self.until(f"the return of node {old}", lambda: self.cluster.is_ready([old]), 0.3)
        self.hand_over(old)
        self.finish()

    def lag(self):
        self.start()
        time.sleep(self.asked.seconds)
        self.advance()
        self.report_lag()

    def plain(self):
        self.start_nodes({1: ["[register.0]", "quiet_seconds = 1", f"exclude = {json.dumps(self.cluster.exclude)}"]})
        # A watcher refuses a known engine at the top of its directory, and the readers would then check nothing.
        self.cluster.folder = "engine"
        folder = self.cluster.directory(1) / self.cluster.folder
        folder.mkdir()
        if user := ENGINES[self.cluster.engine].user:
            shutil.chown(folder, user, user)
        self.cluster.start_client("write", 1, [])
        self.start_readers()
        time.sleep(self.asked.seconds)
        self.until("a commit", lambda: self.journal.find("commit"))
        has_advanced = len({read.state for read in self.journal.find("read")}) > 1
        if has_advanced and not any(self.journal.bad_reads().values()):
            raise Failure("the checks have found nothing without `engine`")
        self.results.append(f"without `engine` the readers {'get faults' if has_advanced else 'do not advance'}")

    def start_nodes(self, sections):
        user = ENGINES[self.cluster.engine].user
        common = ["[owner]", f'0 = "{user}:{user}"'] if user else []
        if self.asked.patient:
            common += ["[transfer]", "delete_grace_millis = 3000"]
            common += ["[raft]", "election_min_millis = 750", "election_max_millis = 1500"]
        for node in reversed(NODES):
            self.cluster.configure(node, common + sections.get(node, []))
            self.cluster.start_node(node, *["--bootstrap"] * (node == 1))
        self.until("ready nodes", self.cluster.is_ready, 0.3)

    def start(self):
        self.start_nodes({node: ["[register.0]", f'engine = "{self.cluster.engine}"'] for node in NODES})
        if self.asked.patient:
            self.cluster.ask(1, "cluster", "lease", "writer", "--mode", "automatic", "--silence", "6000")
        for node in NODES:
            self.cluster.start_runner(node, self.flags)
        self.start_readers()
        self.advance()

    def start_readers(self):
        self.until("the first writer", lambda: self.journal.find("start"))
        self.readers = [node for node in NODES if node != self.writer().node][: 1 if self.asked.lag else 2]
        for node in self.readers:
            self.cluster.start_client("read", node, self.flags)

    def write(self):
        """Lets the engine write for the given time, and at least until its vacuum has reached a replica."""
        end, seen = time.monotonic() + self.asked.seconds, set()

        def deleted():
            paths = self.cluster.paths(self.readers[0])
            seen.update(paths)
            return len(seen - paths)

        while time.monotonic() < end:
            deleted()
            self.advance()
            time.sleep(0.5)
        count = self.until("a deletion on a replica", deleted, 0.5)
        self.report_lag()
        self.results.append(f"{count} paths vacuumed")

    def kill(self):
        confirmed, old = self.next_commit(), self.writer()
        self.cluster.ask(old.node, "cuts", "wait", "--timeout", "100")
        # The engine goes on beside the frozen node. So the node returns with commits that no other node has.
        self.cluster.processes["node", old.node].send_signal(signal.SIGSTOP)
        time.sleep(0.5)
        self.cluster.stop("node", old.node, signal.SIGKILL)
        self.until("the end of the killed node's engine", lambda: not Path(f"/proc/{old.pid}").exists())
        self.until("a writer on another node", lambda: self.journal.find("open")[-1].node != old.node)
        if confirmed.state not in self.journal.history():
            raise Failure(f"the kill has lost {confirmed.state}, which `cuts wait` had confirmed")
        self.results.append(f"the kill lost {self.lost(old)} unconfirmed commits")
        self.advance()
        return old.node

    def hand_over(self, node):
        old = self.writer()
        # The leader withdraws a hand-over to a node whose return it has not seen yet.
        self.until("the leader's contact with all nodes", lambda: self.cluster.are_all_heard(old.node))
        self.cluster.ask(old.node, "cluster", "hand-over", "writer", "--to", str(node))
        self.until(f"a writer on node {node}", lambda: self.journal.find("open")[-1].node == node)
        if self.lost(old):
            raise Failure(f"the hand-over has lost {self.lost(old)} commits")
        self.results.append("the hand-over none")
        self.advance()

    def finish(self):
        # The writer's command ends last, because a waiting one would take over.
        for node in sorted(NODES, key=lambda node: node == self.writer().node):
            if code := self.cluster.stop("run", node):
                raise Failure(f"`ringway run` on node {node} has exited with {code}")
        self.until_read(self.journal.find("commit")[-1])
        try:
            self.until("equal directories", lambda: not self.cluster.difference(), 0.5)
        except Failure as failure:
            raise Failure(f"{failure}: {self.cluster.difference()}") from None
        self.results.append(f"{len(self.cluster.paths(1))} equal paths on 3 nodes")

    def advance(self):
        """Waits for a new commit, and until the readers have it."""
        self.until_read(self.next_commit())

    def next_commit(self):
        count = len(self.journal.find("commit"))
        return self.until("a commit", lambda: self.journal.find("commit")[count:], 0.02)[-1]

    def until_read(self, commit):
        def is_read():
            replicas = [node for node in self.readers if not self.journal.find("start", node=node)]
            history = self.journal.history()
            if not replicas or commit.state not in history:
                raise Failure("the lease has moved by itself; try --patient if the machine is busy")
            positions = self.journal.positions()
            return all(positions.get(node, -1) >= history[commit.state] for node in replicas)

        self.until(f"reads of {commit.state}", is_read, 0.1)

    def until(self, subject, condition, pause=0.05):
        def checked():
            for crash in self.journal.find("crash"):
                raise Failure(f"the writer on node {crash.node} has failed: {crash.error}")
            self.cluster.check_processes()
            return condition()

        return until(subject, checked, pause)

    def report_lag(self):
        lags, read = self.journal.lags() or [0], statistics.median(read.seconds for read in self.journal.find("read"))
        median, most, read = (f"{seconds * 1000:.0f} ms" for seconds in (statistics.median(lags), max(lags), read))
        self.results.append(f"median lag {median} (at most {most}, one read {read})")

    def writer(self):
        return self.journal.find("start")[-1]

    def lost(self, writer):
        history = self.journal.history()
        return sum(commit.state not in history for commit in self.journal.find("commit", tenure=writer.tenure))

    def judge_reads(self):
        commits, reads, bad = self.journal.find("commit"), self.journal.find("read"), self.journal.bad_reads()
        self.results[:0] = [
            f"{len(commits)} commits in {len(self.journal.find('start'))} tenures",
            f"{len(reads)} reads of {len({read.state for read in reads})} states, "
            + ", ".join(f"{len(found)} {kind}" for kind, found in bad.items()),
        ]
        if any(bad.values()) and not self.asked.plain:
            raise Failure("\n  ".join(f"{kind}: {one}" for kind, found in bad.items() for one in found[:3]))


def passes(asked, engine):
    work, failures = Path(tempfile.mkdtemp(prefix=f"ringway-{engine}-")), []
    # PostgreSQL has a user of its own.
    work.chmod(0o755)
    with closing(Cluster(asked.binary.resolve(), work, engine)) as cluster:
        trial = Trial(asked, cluster)
        for step in trial.plain if asked.plain else trial.lag if asked.lag else trial.whole, trial.judge_reads:
            try:
                step()
            except (Failure, subprocess.TimeoutExpired) as failure:
                failures.append(failure)
        if failures:
            cluster.save_status()
    if failures:
        failures.append(f"the directories, the logs and the journal stay in {work}")
        for log in sorted(work.glob("*.log")):
            print(f"--- {log.name}", *log.read_text(errors="replace").splitlines()[-30:], sep="\n", file=sys.stderr)
    else:
        shutil.rmtree(work)
    print(f"{engine}: {'FAILED' if failures else 'ok'}: {'; '.join(trial.results)}", *failures, sep="\n  ")
    return not failures


def main():
    parser = argparse.ArgumentParser(prog="scripts/engines.sh")
    parser.add_argument("--binary", type=Path, required=True)
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--patient", action="store_true")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--lag", action="store_true")
    mode.add_argument("--plain", action="store_true")
    parser.add_argument("engines", nargs="+", choices=ENGINES)
    asked = parser.parse_args()
    # The exception ends the nodes too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    results = [passes(asked, engine) for engine in asked.engines]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
