"""Trial of uploads in parts through HAProxy while a node is killed. scripts/s3-clients.sh runs it.

An upload once lived on the node that had begun it, and ended with that node. These clients cannot begin again, because
they read a pipe. The trial feeds that pipe, so the kill always falls into the upload. The node stays down to the end.
"""

import argparse
import os
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path

from checks import MIB, expect
from endpoints import SHARD_GROUP, isolate, passes
from nodes import NODES
from processes import HANG_SECONDS, call, succeeds
from recipes import proxy

BUCKET, KEY = "uploads", "dump"
# ClickHouse gathers a million rows, and 32 MiB, before it sends a part.
BYTES_BEFORE, BYTES_AFTER = 80 * MIB, 40 * MIB + 8000


def aws2(_cluster):
    # The program has its own interpreter, and the trial's packages include version 1.
    # docs/reference/s3-clients.md has the reason for the attempts.
    return ["env", "PYTHONPATH=", "AWS_MAX_ATTEMPTS=12", "aws", "s3", "cp", "-", f"s3://{BUCKET}/{KEY}"]


def clickhouse(cluster):
    trust = f"<openSSL><client><caConfig>{cluster.authority}</caConfig></client></openSSL>"
    (cluster.work / "config.xml").write_text(f"<clickhouse>{trust}</clickhouse>")
    target = f"'{os.environ['AWS_ENDPOINT_URL']}/{BUCKET}/{KEY}', '{cluster.key}', '{cluster.key_secret}', RowBinary"
    query = f"INSERT INTO FUNCTION s3({target}) SELECT * FROM file(stdin, RowBinary, 'n UInt64')"
    program = "import sys; from chdb.session import Session; Session(sys.argv[1]).query(sys.argv[2])"
    return [sys.executable, "-c", program, f"{cluster.work}/clickhouse?config-file=config.xml", query]


CLIENTS = {"aws2": aws2, "clickhouse": clickhouse}


def answered(cluster, operation):
    """Returns a node for each request with this operation in the logs."""
    return [node for node in NODES for line in cluster.requests(node) if operation in line]


def feed(pipe, content):
    # The exit code tells why a client has left.
    with suppress(BrokenPipeError):
        pipe.write(content)


def lead(cluster, node):
    flags = ["--group", SHARD_GROUP, "--to", node, "--secret-file", cluster.secret, "--endpoint"]

    def leads():
        if (leader := cluster.leader()) != node:
            succeeds(lambda: call(cluster.binary, "transfer-leader", *flags, cluster.admin[leader]))
        return leader == node

    cluster.until(f"node {node} as the leader", leads)


def upload(name, cluster, content):
    """Kills the node that has begun the upload, as the leader and among parts in flight. Returns that node."""
    with (cluster.work / f"{name}.log").open("w") as log, ThreadPoolExecutor(1) as feeder:
        streams = {"stdin": subprocess.PIPE, "stdout": log, "stderr": log, "bufsize": 0}
        client = subprocess.Popen(CLIENTS[name](cluster), cwd=cluster.work, **streams)

        def parts():
            expect(f"exit code of {name} before the kill", client.poll(), None)
            return len(answered(cluster, "UploadPart"))

        try:
            feeder.submit(feed, client.stdin, content[:BYTES_BEFORE])
            cluster.until("an acknowledged part", parts)
            (node,) = answered(cluster, "CreateMultipartUpload")
            lead(cluster, node)
            before = parts()
            feeder.submit(feed, client.stdin, content[BYTES_BEFORE:])
            cluster.until("a further part", lambda: parts() > before, 0.02)
            cluster.stop("node", node, signal.SIGKILL)
            feeder.submit(client.stdin.close)
            expect(f"exit code of {name}", client.wait(HANG_SECONDS), 0)
        finally:
            client.kill()
            client.wait()
    return node


def run_client(name, cluster):
    content = os.urandom(BYTES_BEFORE + BYTES_AFTER)
    cluster.connect(1).create_bucket(Bucket=BUCKET)
    with proxy("haproxy", cluster) as address:
        os.environ.update(cluster.variables(address))
        node = upload(name, cluster, content)
    expect("nodes that have begun an upload", answered(cluster, "CreateMultipartUpload"), [node])
    cluster.start_node(node)
    cluster.until("ready nodes", cluster.is_ready)
    # The AWS CLI may exit with 0 after it has given an upload up.
    for s3 in map(cluster.connect, NODES):
        expect("content", s3.get_object(Bucket=BUCKET, Key=KEY)["Body"].read(), content)
        expect("open uploads", s3.list_multipart_uploads(Bucket=BUCKET).get("Uploads", []), [])
    print(f"{name}: ok: the upload outlives node {node}, which had begun it and led the shard")


def main():
    parser = argparse.ArgumentParser(prog="scripts/s3-clients.sh")
    parser.add_argument("--binary", type=Path, required=True)
    parser.add_argument("programs", nargs="+", choices=[*CLIENTS, "haproxy"])
    asked = parser.parse_args()
    isolate()
    results = [passes(asked.binary, True, partial(run_client, name)) for name in asked.programs if name in CLIENTS]
    sys.exit(0 if results and all(results) else 1)


if __name__ == "__main__":
    main()
