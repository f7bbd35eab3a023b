"""Trial of uploads and copies that take long. scripts/s3-clients.sh runs it, and explains the arguments."""

import argparse
import json
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from functools import partial
from pathlib import Path

import long_calls
from checks import MIB
from endpoints import S3Cluster, isolate, passes
from nodes import NODES
from ordinary import run_workload
from processes import Failure
from recipes import PROXIES, proxy

# At the lowest rate that a node accepts, so many bytes need 40 s.
OBJECT_BYTES = 40 * MIB
# Each client has a cluster of its own, because clients would share the rate. The clusters mostly wait.
CLUSTERS_MAX = 3


class SlowCluster(S3Cluster):
    shards = 2

    def configure(self, node, more):
        super().configure(node, [*more, "[transfer]", 'receive_bytes_per_second = "1MiB"'])
        file = self.work / f"{node}.toml"
        file.write_text(f"copies = 2\n{file.read_text()}")

    def holders(self):
        """Returns the nodes by their shards, once these are spread."""

        def shards_of(node):
            status = json.loads(self.read(node, "status", "-o", "json"))
            return tuple(sorted(one["shard"] for one in status["shards"]))

        nodes = {shards_of(node): node for node in NODES}
        return nodes if nodes.keys() == {(0,), (1,), (0, 1)} else None


def run_client(name, cluster):
    client, route = ("pyarrow", name) if name in PROXIES else (name, "direct")
    holders = cluster.until("two nodes for each shard", cluster.holders, 1)
    for bucket in long_calls.SOURCE, long_calls.TARGET:
        cluster.connect(1).create_bucket(Bucket=bucket)
    home = cluster.work / client
    home.mkdir()
    (home / long_calls.KEY).write_bytes(os.urandom(OBJECT_BYTES))

    def write(job, bucket, node):
        # Parts that arrive at several holders would use the rates of all.
        behind_proxy = dict.fromkeys(NODES, cluster.s3[node])
        with proxy(name, cluster, behind_proxy) if name in PROXIES else nullcontext(cluster.s3[node]) as address:
            variables = os.environ | cluster.variables(address) | {"HOME": str(home)}
            try:
                seconds = run_workload([sys.executable, long_calls.__file__, client, bucket], home, variables)
            except Failure as failure:
                raise Failure(f"{client}, {route}, {job}: {failure}") from None
        print(f"{client}, {route}, {job}: ok: {seconds}")

    # This node lacks the bucket's shard, so it passes the parts and the completion on.
    write("upload", long_calls.SOURCE, holders[1,])
    # obstore copies only within a bucket.
    if client != "obstore":
        # A node fetches no content that it has in another shard. So the copy is slow only from the node with both.
        write("copy", long_calls.TARGET, holders[0, 1])


def main():
    parser = argparse.ArgumentParser(prog="scripts/s3-clients.sh")
    parser.add_argument("--binary", type=Path, required=True)
    parser.add_argument("names", nargs="+", choices=[*PROXIES, *long_calls.CLIENTS])
    asked = parser.parse_args()
    isolate()
    trials = [partial(run_client, name) for name in asked.names]
    with ThreadPoolExecutor(CLUSTERS_MAX) as threads:
        results = list(threads.map(partial(passes, asked.binary, True, kind=SlowCluster), trials))
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
