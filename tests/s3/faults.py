"""Trial of racing writers under faults. scripts/s3-clients.sh runs it, and explains the arguments."""

import argparse
import itertools
import json
import signal
import sys
import time
from collections import Counter
from functools import partial
from pathlib import Path

from balancer import Balancer
from endpoints import isolate, passes
from nodes import NODES
from processes import Failure, succeeds
from tables import BATCH_ROWS, BUCKET, TABLES

WRITER = Path(__file__).resolve().with_name("tables.py")
WRITERS = range(8)
FAULTS = ("killed", "frozen", "wiped")
# A fault outlasts an election.
FAULT_SECONDS = 3


class Trial:
    def __init__(self, engine, cluster):
        self.engine, self.cluster, self.journal = engine, cluster, cluster.work / "journal"
        self.faults = Counter()

    def start_writers(self):
        self.cluster.connect(1).create_bucket(Bucket=BUCKET)
        self.table(1).create()
        self.journal.touch()
        # Six writers repeat a request at their own node. The other two repeat it at the next node.
        addresses = [*self.cluster.s3.values(), Balancer(self.cluster).address]
        for writer in WRITERS:
            command = [sys.executable, WRITER, self.engine, str(writer), self.journal]
            self.cluster.start("write", writer, command, **self.cluster.variables(addresses[writer % len(addresses)]))
        self.await_commits("the start", len(WRITERS))

    def inject(self, fault, hits_leader):
        cluster, leader = self.cluster, self.cluster.leader()
        node = leader if hits_leader else leader % len(NODES) + 1
        # When the first writer of a round has committed, the others are in the middle of their commits.
        self.await_commits("the last fault", 1, pause=0.01)
        if fault == "frozen":
            cluster.processes["node", node].send_signal(signal.SIGSTOP)
        else:
            cluster.stop("node", node, signal.SIGKILL)
        end = time.monotonic() + FAULT_SECONDS
        try:
            self.await_commits(f"node {node} was {fault}", 2)
            time.sleep(max(0, end - time.monotonic()))
        finally:
            if fault == "frozen":
                cluster.processes["node", node].send_signal(signal.SIGCONT)
        if fault == "wiped":
            cluster.wipe(node)
        if fault != "frozen":
            cluster.start_node(node)
        cluster.until(f"the return of node {node}, which was {fault}", self.is_whole)
        # Both writers of this node have to commit through it again.
        self.await_commits(f"the return of node {node}", 2, among=WRITERS[NODES.index(node) :: len(NODES) + 1])
        self.faults[fault] += 1

    def stop_writers(self):
        for writer in WRITERS:
            self.cluster.processes["write", writer].terminate()
        for writer in WRITERS:
            # Signal 0 is none. A second SIGTERM would kill a writer that is about to exit.
            if code := self.cluster.stop("write", writer, 0):
                raise Failure(f"writer {writer} has exited with {code}")

    def judge(self):
        appends = self.appends()
        commits = [append for append in appends if append["version"] is not None]
        history = self.table(1).history(self.cluster.connect(1))
        rows = self.read_rows()
        batches = Counter(batch for batch, _ in rows)
        winners = Counter(commit["version"] for commit in commits)
        stored = Counter(itertools.chain(*history.values()))
        bad = {
            "lost commits": [one for one in commits if history.get(one["version"]) != [one["batch"]]],
            "batches with lost rows": [batch for batch in stored if batches[batch] != BATCH_ROWS],
            "versions with several winners": [version for version, count in winners.items() if count > 1],
            "foreign batches": sorted(batches.keys() - {append["batch"] for append in appends}),
        }
        races = sum(" status=412 " in line for node in NODES for line in self.cluster.requests(node))
        counts = {
            "acknowledged commits": len(commits),
            "failed appends": len(appends) - len(commits),
            "versions": len(history),
            "answers 412": races,
            "rows": rows.total(),
            "doubled rows": rows.total() - len(rows),
            "batches in several versions": sum(count > 1 for count in stored.values()),
        } | {kind: len(found) for kind, found in bad.items()}
        faults = ", ".join(f"{count} {fault}" for fault, count in self.faults.items())
        print(f"{self.engine}: nodes: {faults}", *(f"{kind}: {count}" for kind, count in counts.items()), sep="\n  ")
        if any(bad.values()):
            raise Failure("; ".join(f"{kind}: {found[:3]}" for kind, found in bad.items() if found))
        if not races:
            raise Failure("the writers have never raced for a version")

    def read_rows(self):
        """Returns how often the table has each row. All nodes have to agree."""
        tables = [self.table(node).read().to_pydict() for node in NODES]
        first, *others = (Counter(zip(table["batch"], table["row"], strict=True)) for table in tables)
        if any(other != first for other in others):
            raise Failure("the nodes serve different rows")
        return first

    def await_commits(self, event, writer_count, among=WRITERS, pause=0.2):
        """Waits until so many writers have begun and committed an append."""
        now = time.monotonic()

        def have_committed():
            writers = {one["writer"] for one in self.appends() if one["began"] > now and one["version"] is not None}
            return len(writers.intersection(among)) >= writer_count

        self.cluster.until(f"commits of {writer_count} writers after {event}", have_committed, pause)

    def appends(self):
        # The last piece is empty, or a line that is still being written.
        return [json.loads(line) for line in self.journal.read_text().split("\n")[:-1]]

    def is_whole(self):
        """Returns whether each node is ready, and knows all nodes as healthy voters."""
        seen = []
        answers = self.cluster.is_ready() and succeeds(lambda: seen.extend(map(self.cluster.members, NODES)))
        return answers and all((one["role"], one["state"]) == ("voter", "healthy") for one in itertools.chain(*seen))

    def table(self, node):
        return TABLES[self.engine](self.cluster.variables(self.cluster.s3[node]))


def run(engine, seconds, cluster):
    trial = Trial(engine, cluster)
    trial.start_writers()
    end = time.monotonic() + seconds
    # Each fault hits the shard's leader first, and a follower in the next turn.
    for hits_leader, fault in itertools.cycle(itertools.product((True, False), FAULTS)):
        trial.inject(fault, hits_leader)
        if time.monotonic() > end and len(trial.faults) == len(FAULTS):
            break
    trial.stop_writers()
    trial.judge()
    print(f"{engine}: ok")


def main():
    parser = argparse.ArgumentParser(prog="scripts/s3-clients.sh")
    parser.add_argument("--binary", type=Path, required=True)
    parser.add_argument("--seconds", type=float, default=50)
    parser.add_argument("engines", nargs="+", choices=TABLES)
    asked = parser.parse_args()
    isolate()
    results = [passes(asked.binary, False, partial(run, engine, asked.seconds)) for engine in asked.engines]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
