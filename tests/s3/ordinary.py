"""Trial of the ordinary work of real clients. scripts/s3-clients.sh runs it, and explains the arguments."""

import argparse
import os
import shutil
import signal
import subprocess
import sys
from contextlib import suppress
from functools import partial
from pathlib import Path

from balancer import Balancer
from endpoints import isolate, passes
from nodes import NODES
from processes import HANG_SECONDS, Failure
from workload import CLIENTS, MAKERS_OF_BUCKETS

WORKLOAD = Path(__file__).resolve().with_name("workload.py")


def run_workload(command, home, variables):
    """Returns the last line of a workload's output. No child of the workload outlives it."""
    log = home / "output.txt"
    with log.open("w") as file:
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, cwd=home, env=variables, process_group=0
        )
    try:
        outcome = f"exit code {process.wait(2 * HANG_SECONDS)}"
    except subprocess.TimeoutExpired:
        outcome = f"no end after {2 * HANG_SECONDS} s"
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
    lines = log.read_text(errors="replace").splitlines()
    if process.wait() != 0:
        raise Failure("\n  ".join([outcome, *lines[-20:]]))
    return lines[-1]


def run_client(cluster, client, route, address):
    """Returns the client's version, and the number of requests that each node has got."""
    bucket = f"{client}-{route}"
    if client not in MAKERS_OF_BUCKETS:
        cluster.connect(1).create_bucket(Bucket=bucket)
    home = cluster.work / bucket
    home.mkdir()
    variables = os.environ | cluster.variables(address) | {"HOME": str(home), "XDG_CACHE_HOME": str(home)}
    before = [len(cluster.requests(node)) for node in NODES]
    version = run_workload([sys.executable, WORKLOAD, client, bucket], home, variables)
    counts = [len(cluster.requests(node)) - earlier for node, earlier in zip(NODES, before, strict=True)]
    if route == "balanced" and not all(counts):
        raise Failure(f"a node has got no request: {counts}")
    shutil.rmtree(home)
    return version, counts


def run_clients(clients, cluster):
    routes = {"balanced": Balancer(cluster).address}
    if cluster.authority:
        # The balancer has a TLS library of its own, so each client also has to meet that of a node.
        routes["direct"] = cluster.s3[cluster.leader() % len(NODES) + 1]
    failed = []
    for client in clients:
        for route, address in routes.items():
            name = f"{client}, {'TLS' if cluster.authority else 'HTTP'}, {route}"
            try:
                version, counts = run_client(cluster, client, route, address)
                print(f"{name}: ok: version {version}; requests at the nodes: {counts}")
            except Failure as failure:
                print(f"{name}: FAILED: {failure}")
                failed.append(name)
            cluster.check_processes()
    if failed:
        raise Failure("; ".join(failed))


def main():
    parser = argparse.ArgumentParser(prog="scripts/s3-clients.sh")
    parser.add_argument("--binary", type=Path, required=True)
    parser.add_argument("clients", nargs="+", choices=CLIENTS)
    asked = parser.parse_args()
    isolate()
    results = [passes(asked.binary, has_tls, partial(run_clients, asked.clients)) for has_tls in (False, True)]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
