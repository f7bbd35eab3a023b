"""Three nodes that serve S3, and the environment of their clients."""

import json
import os
import secrets
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import closing
from pathlib import Path

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from nodes import NODES, Cluster
from processes import Failure, Port, call, until

REGION = "us-east-1"
# The first shard has this group. Group 0 is the cluster's own.
SHARD_GROUP = 1
AUTHORITY_VARIABLES = "SSL_CERT_FILE", "AWS_CA_BUNDLE", "CURL_CA_BUNDLE", "NODE_EXTRA_CA_CERTS", "TENSORSTORE_CA_BUNDLE"


class S3Cluster(Cluster):
    def __init__(self, binary, work, has_tls):
        # No engine writes to the directories, so the preset has no effect.
        super().__init__(binary, work, "delta")
        self.s3 = {node: Port() for node in NODES}
        self.key, self.key_secret = f"TRIAL{secrets.token_hex(8).upper()}", secrets.token_hex(20)
        self.keys_file = work / "s3-keys.toml"
        self.keys_file.touch(0o600)
        self.keys_file.write_text(f'[[key]]\nid = "{self.key}"\nsecret = "{self.key_secret}"\n')
        self.authority = work / "certs" / "authority.pem" if has_tls else None
        if has_tls:
            call(binary, "certs", self.authority.parent, *(f"--node={node}=127.0.0.1" for node in NODES))

    def found(self):
        for node in reversed(NODES):
            self.prepare(node)
            self.start_node(node, *["--bootstrap"] * (node == 1))
        self.until("ready nodes", self.is_ready)

    def prepare(self, node):
        # The clients keep a small machine busy, which must not look like the loss of a leader.
        lines = ["[raft]", "election_min_millis = 750", "election_max_millis = 1500"]
        lines += ["[s3]", f'listen = "{self.s3[node]}"', f'keys_file = "{self.keys_file}"', "log_requests = true"]
        self.configure(node, lines + ["tls = true"] * bool(self.authority))
        if self.authority:
            file = self.work / f"{node}.toml"
            lines = ['tls = "require"', f'authority_file = "{self.authority}"']
            file.write_text("\n".join([*lines, f'certificate_file = "{self.certificate(node)}"', file.read_text()]))

    def start_node(self, node, *flags):
        super().start_node(node, "--verbose", *flags)

    def wipe(self, node):
        """Removes all data of a node that does not run."""
        shutil.rmtree(self.work / f"root-{node}")
        shutil.rmtree(self.directory(node))
        self.prepare(node)

    def until(self, subject, condition, pause=0.3):
        def checked():
            self.check_processes()
            return condition()

        return until(subject, checked, pause)

    def members(self, node=1):
        return json.loads(self.read(node, "cluster", "-o", "json"))["members"]

    def leader(self):
        """Returns the node that leads the shard."""
        leaders = self.until("a leader", lambda: [one for one in self.members() if SHARD_GROUP in one["leads"]])
        return leaders[0]["node"]

    def certificate(self, node):
        return self.authority.with_name(f"node-{node}.pem")

    def url(self, address):
        return f"{'https' if self.authority else 'http'}://{address}"

    def connect(self, node):
        return self.connect_to(self.s3[node])

    def connect_to(self, address, **settings):
        """Returns a client of boto3 for the trial's own requests."""
        keys = {"aws_access_key_id": self.key, "aws_secret_access_key": self.key_secret}
        verify = self.authority and str(self.authority)
        # Threads cannot share the default session.
        session = boto3.Session(region_name=REGION, **keys)
        return session.client("s3", endpoint_url=self.url(address), verify=verify, config=Config(**settings))

    def variables(self, address):
        """Returns the variables that lead a client to an address."""
        variables = {"AWS_ACCESS_KEY_ID": self.key, "AWS_SECRET_ACCESS_KEY": self.key_secret}
        variables |= {"AWS_ENDPOINT_URL": self.url(address), "AWS_REGION": REGION, "AWS_DEFAULT_REGION": REGION}
        if self.authority:
            return variables | dict.fromkeys(AUTHORITY_VARIABLES, str(self.authority))
        return variables | {"AWS_ALLOW_HTTP": "true"}

    def requests(self, node):
        """Returns the lines of a node's log of requests."""
        lines = (self.work / f"node-{node}.log").read_text(errors="replace").splitlines()
        return [line for line in lines if " operation=" in line]


def isolate():
    """Keeps the user's keys, profiles and proxies from the clients, and ends the nodes on SIGTERM."""
    prefixes = "AWS_", "RCLONE_", "RESTIC_", "LITESTREAM_", "S3_", "S3CMD_", "MC_", "MINIO_", "PYICEBERG_", "XDG_"
    for name in list(os.environ):
        if name.startswith(prefixes) or name.lower().endswith("_proxy"):
            del os.environ[name]
    os.environ.update(AWS_CONFIG_FILE=os.devnull, AWS_SHARED_CREDENTIALS_FILE=os.devnull)
    os.environ.update(AWS_EC2_METADATA_DISABLED="true", MC_UPDATE="off", MINIO_UPDATE="off")
    signal.signal(signal.SIGTERM, signal.default_int_handler)


def passes(binary, has_tls, trial, kind=S3Cluster):
    """Returns whether `trial` passes on a new cluster. The files of a failed trial stay."""
    work = Path(tempfile.mkdtemp(prefix="ringway-s3-"))
    with closing(kind(binary.resolve(), work, has_tls)) as cluster:
        try:
            cluster.found()
            trial(cluster)
        except (Failure, subprocess.TimeoutExpired, BotoCoreError, ClientError) as failure:
            cluster.save_status()
            for log in sorted(work.glob("*.log")):
                lines = log.read_text(errors="replace").splitlines()
                print(f"--- {log.name}", *lines[-15:], sep="\n", file=sys.stderr)
            print(f"FAILED: {failure}\n  the data and the logs stay in {work}")
            return False
    shutil.rmtree(work)
    return True
