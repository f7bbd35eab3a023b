"""Record of everything that writers and readers have done, and the checks of it.

| kind | event |
|---|---|
| start | a writer begins its tenure |
| open | the writer has found a state in its directory |
| intend | the writer begins to commit a state |
| commit | the engine has confirmed that state |
| read | a reader has seen a state |
| failure, crash | a reader, or a writer, has got an error |
"""

import hashlib
import json
import time
from types import SimpleNamespace

from processes import Failure

# A row is the number of its batch, then three digits of the tenure, then one digit. So no two writers make equal rows.
BATCH = 10_000


def next_batch(rows, tenure):
    first = (max(rows, default=0) // BATCH + 1) * BATCH + tenure * 10
    return list(range(first, first + 10))


def state(rows):
    digest = hashlib.sha256(repr(sorted(rows)).encode()).hexdigest()[:12]
    return f"{len(rows)} rows up to batch {max(rows, default=0) // BATCH} ({digest})"


class Journal:
    def __init__(self, work):
        self.path, self.events, self.offset = work / "journal", [], 0
        self.path.touch()

    def note(self, kind, **fields):
        with self.path.open("ab", buffering=0) as file:
            file.write(json.dumps({"kind": kind, "time": time.monotonic(), **fields}).encode() + b"\n")

    def find(self, *kinds, **fields):
        with self.path.open("rb") as file:
            file.seek(self.offset)
            for line in file.read().split(b"\n")[:-1]:
                self.offset += len(line) + 1
                self.events.append(SimpleNamespace(**json.loads(line)))
        return [event for event in self.events if event.kind in kinds and fields.items() <= vars(event).items()]

    def history(self):
        """Returns the position of each state that has led to the last one. States that a failover lost have none."""
        states, tenure = [state([])], None
        for event in self.find("open", "intend"):
            if event.kind == "open":
                if event.state not in states:
                    raise Failure(f"the writer on node {event.node} found {event.state}, which is not in the history")
                states, tenure = states[: states.index(event.state) + 1], event.tenure
            elif event.tenure == tenure:
                states.append(event.state)
        return {name: position for position, name in enumerate(states)}

    def positions(self):
        """Returns the position of the last read on each node that has always been a replica."""
        reads, history, writers = self.find("read"), self.history(), {start.node for start in self.find("start")}
        return {read.node: history.get(read.state, -1) for read in reads if read.node not in writers}

    def bad_reads(self):
        """Returns descriptions of the reads that failed, had a wrong state, or went back."""
        reads, history, last = self.find("read"), self.history(), {}
        failed = [f"node {event.node}: {event.error}" for event in self.find("failure")]
        bad = {"failed": failed, "wrong": [], "went back": []}
        for read in reads:
            if read.state not in history:
                bad["wrong"].append(f"node {read.node}: {read.state}")
                continue
            if history[read.state] < history[last.get(read.node, read.state)]:
                bad["went back"].append(f"node {read.node}: {read.state} after {last[read.node]}")
            last[read.node] = read.state
        return bad

    def lags(self):
        """Returns the seconds from each commit to the end of each running reader's first read that has it."""
        lags, waiting, history = [], {}, self.history()
        for event in self.find("commit", "read"):
            if event.state not in history:
                continue
            if event.kind == "commit":
                for commits in waiting.values():
                    commits.append(event)
                continue
            commits = waiting.setdefault(event.node, [])
            while commits and history[commits[0].state] <= history[event.state]:
                lags.append(event.time - commits.pop(0).time)
        return lags
