"""Work of the clients that are programs. Each function returns its client's version."""

import json
import os
import re
import sqlite3
import subprocess
import sys
from contextlib import closing
from functools import partial
from pathlib import Path

from checks import MIB, ODD_NAME, endpoint, expect, fetch
from processes import HANG_SECONDS, call, succeeds, until


def version(text):
    return re.search(r"\d+\.\d+\.\d+", text)[0]


def forget_aws_bundle():
    """Leaves the authority to SSL_CERT_FILE. Amazon's SDK for Go cannot add a bundle to a program's own HTTP client."""
    os.environ.pop("AWS_CA_BUNDLE", None)


def write_tree(large_bytes):
    """Fills the folder `source`, and returns the content of its files by their paths."""
    tree = {"empty": b"", "large": os.urandom(large_bytes), f"notes/{ODD_NAME}": b"odd", "notes/plain": b"plain"}
    Path("source/notes").mkdir(parents=True)
    for path, content in tree.items():
        Path("source", path).write_bytes(content)
    return tree


def expect_tree(folder, tree):
    files = [path for path in Path(folder).rglob("*") if path.is_file()]
    expect(f"files in {folder}", {str(path.relative_to(folder)): path.read_bytes() for path in files}, tree)


def use_aws(bucket):
    aws = partial(call, sys.executable, "-m", "awscli", "--endpoint-url", endpoint())
    tree, top = write_tree(9 * MIB), f"s3://{bucket}"
    aws("s3", "mb", top)
    aws("s3", "sync", "source", f"{top}/tree")
    aws("s3", "mv", f"{top}/tree/large", f"{top}/tree/renamed")
    tree["renamed"] = tree.pop("large")
    expect("count of keys", len(aws("s3", "ls", "--recursive", top).splitlines()), len(tree))
    aws("s3", "sync", f"{top}/tree", "copy")
    expect_tree("copy", tree)
    expect("presigned GET", fetch(aws("s3", "presign", f"{top}/tree/notes/{ODD_NAME}").strip()), (200, b"odd"))
    aws("s3", "rb", "--force", top)
    return version(aws("--version"))


def use_s5cmd(bucket):
    s5cmd = partial(call, "s5cmd", "--endpoint-url", endpoint())
    # s5cmd's parts have 50 MiB.
    tree, top = write_tree(51 * MIB), f"s3://{bucket}"
    s5cmd("mb", top)
    s5cmd("sync", "source/", f"{top}/tree/")
    s5cmd("mv", f"{top}/tree/large", f"{top}/tree/renamed")
    tree["renamed"] = tree.pop("large")
    expect("count of keys", len(s5cmd("ls", f"{top}/*").splitlines()), len(tree))
    s5cmd("cp", f"{top}/tree/*", "copy/")
    expect_tree("copy", tree)
    s5cmd("rm", f"{top}/*")
    s5cmd("rb", top)
    return version(s5cmd("version"))


def use_rclone(bucket):
    forget_aws_bundle()
    Path("rclone.conf").write_text(f"[trial]\ntype = s3\nprovider = Other\nenv_auth = true\nendpoint = {endpoint()}\n")
    # A second attempt would hide a failure. By default, only files above 200 MiB are uploaded in parts.
    rclone = partial(call, "rclone", "--config", "rclone.conf", "--retries", 1, "--s3-upload-cutoff", "6M")
    tree, top = write_tree(11 * MIB), f"trial:{bucket}"
    rclone("mkdir", top)
    rclone("sync", "source", f"{top}/tree")
    # rclone stores a new time by copying the object onto itself.
    os.utime("source/notes/plain", (1e9, 1e9))
    rclone("sync", "source", f"{top}/tree")
    rclone("check", "source", f"{top}/tree")
    rclone("moveto", f"{top}/tree/large", f"{top}/tree/renamed")
    tree["renamed"] = tree.pop("large")
    rclone("copy", f"{top}/tree", "copy")
    expect_tree("copy", tree)
    expect("time of the touched file", Path("copy/notes/plain").stat().st_mtime, 1e9)
    rclone("cleanup", top)
    rclone("purge", top)
    expect("bucket is listed", f"{bucket}/" in rclone("lsf", "trial:").split(), False)
    return version(rclone("version"))


def use_restic(bucket):
    os.environ["RESTIC_PASSWORD"] = "trial"
    restic = partial(call, "restic", "--repo", f"s3:{endpoint()}/{bucket}/backups")
    tree = write_tree(18 * MIB)
    restic("init")
    restic("backup", "source")
    restic("restore", "latest", "--target", "first")
    expect_tree("first/source", tree)
    tree["large"] = tree["large"][: 3 * MIB]
    Path("source/large").write_bytes(tree["large"])
    restic("backup", "source")
    restic("forget", "--prune", "--keep-last", 1)
    restic("check", "--read-data")
    restic("restore", "latest", "--target", "second")
    expect_tree("second/source", tree)
    return version(restic("version"))


def use_litestream(bucket):
    forget_aws_bundle()
    database, copy = Path("live.db").resolve(), Path("copy.db")
    replica = {"type": "s3", "endpoint": endpoint(), "bucket": bucket, "path": "live", "force-path-style": True}
    replica["region"] = os.environ["AWS_REGION"]
    # Short times make Litestream compact and delete files during the trial. JSON is valid YAML.
    times = {"levels": [{"interval": "1s"}], "l0-retention": "1s", "l0-retention-check-interval": "1s"}
    Path("litestream.yml").write_text(json.dumps({"dbs": [{"path": str(database), "replica": replica}], **times}))
    config, blobs = ("-config", "litestream.yml"), []

    def is_restored():
        copy.unlink(missing_ok=True)
        if not succeeds(lambda: call("litestream", "restore", *config, "-o", copy, database)):
            return False
        with closing(sqlite3.connect(copy)) as restored:
            return [blob for (blob,) in restored.execute("SELECT content FROM blobs ORDER BY rowid")] == blobs

    live = sqlite3.connect(database, timeout=HANG_SECONDS, isolation_level=None)
    live.executescript("PRAGMA journal_mode = WAL; CREATE TABLE blobs (content)")
    with subprocess.Popen(["litestream", "replicate", *config], stdout=sys.stderr) as replicator:
        try:
            for size in 7 * MIB, 100, 100, 100, 100:
                blobs.append(os.urandom(size))
                live.execute("INSERT INTO blobs VALUES (?)", blobs[-1:])
                until(f"a restored database with {len(blobs)} rows", is_restored, 1)
        finally:
            replicator.terminate()
    expect("exit code of the replication", replicator.returncode, 0)
    expect("last restore is complete", is_restored(), True)
    return version(call("litestream", "version"))
