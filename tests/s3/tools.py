"""Work of the tools for files that only the long tier installs. Each function returns its client's version."""

import json
import os
import re
import shutil
import subprocess
import sys
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from checks import MIB, ODD_NAME, authority, endpoint, expect, fetch
from processes import call, until
from programs import expect_tree, version, write_tree


def aws2(*words, **options):
    # The program has its own interpreter, and the trial's packages include version 1.
    return call("aws", *words, env=os.environ | {"PYTHONPATH": ""}, **options)


def javascript(*words):
    return call("node", Path(__file__).with_name("sdk.cjs"), *words).strip()


def set_alias_of_mc():
    key = os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"]
    call("mc", "alias", "set", "trial", endpoint(), *key)


def host():
    return endpoint().partition("://")[2]


@contextmanager
def running(*command, log=sys.stderr, **options):
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, **options) as process:
        try:
            yield process
        finally:
            process.terminate()


def use_aws2(bucket):
    s3 = partial(aws2, "s3")
    # Copies below and above 8 MiB send different requests.
    tree, top = write_tree(9 * MIB), f"s3://{bucket}"
    s3("mb", top)
    s3("sync", "source", f"{top}/first", "--metadata", "file_name=kept")
    s3("sync", f"{top}/first", f"{top}/second")
    s3("mv", "--recursive", f"{top}/second", f"{top}/tree")
    s3("cp", f"{top}/tree/notes/plain", f"{top}/tree/copied")
    text = os.urandom(5 * MIB).hex()
    s3("cp", "-", f"{top}/tree/piped", input=text)
    s3("sync", f"{top}/tree", "copy")
    expect_tree("copy", tree | {"copied": b"plain", "piped": text.encode()})
    head = json.loads(aws2("s3api", "head-object", "--bucket", bucket, "--key", "tree/large"))
    expect("metadata after two copies", head["Metadata"], {"file_name": "kept"})
    expect("count of keys", len(s3("ls", "--recursive", top).splitlines()), 2 * len(tree) + 2)
    expect("presigned GET", fetch(s3("presign", f"{top}/tree/notes/{ODD_NAME}").strip()), (200, b"odd"))
    s3("rb", "--force", top)
    return version(aws2("--version"))


def use_mc(bucket):
    mc = partial(call, "mc")
    # mc's parts have 16 MiB.
    tree, top = write_tree(17 * MIB), f"trial/{bucket}"
    Path("source/notes/plain").chmod(0o640)
    set_alias_of_mc()
    mc("mb", top)
    # A mirror exits with 0 even if its list is refused, so only the comparison shows a failure.
    mc("mirror", "--preserve", "source", f"{top}/first")
    mc("mirror", "--preserve", f"{top}/first", f"{top}/tree")
    mc("mirror", "--preserve", f"{top}/tree", "copy")
    expect_tree("copy", tree)
    expect("preserved mode", Path("copy/notes/plain").stat().st_mode & 0o777, 0o640)

    mc("cp", "--preserve", f"{top}/tree/large", f"{top}/tree/copied")
    mc("mv", f"{top}/tree/copied", f"{top}/tree/renamed")
    mc("rm", f"{top}/tree/large")
    mc("pipe", f"{top}/tree/piped", input="piped")
    tree |= {"renamed": tree.pop("large"), "piped": b"piped"}
    with running("mc", "mirror", "--watch", "source/notes", f"{top}/tree/watched"):
        until("the first files of the watched folder", lambda: "watched/plain" in mc("find", top), 1)
        Path("source/notes/later").write_bytes(b"later")
        until("all files of the watched folder", lambda: mc("find", top).count("watched/") == 3, 1)
    tree |= {f"watched/{path.name}": path.read_bytes() for path in Path("source/notes").iterdir()}
    mc("mirror", f"{top}/tree", "last")
    expect_tree("last", tree)
    mc("rb", "--force", top)
    return re.search(r"version (\S+)", mc("--version"))[1]


def use_s3cmd(bucket):
    lines = ["[default]", f"host_base = {host()}", f"host_bucket = {host()}", f"use_https = {bool(authority())}"]
    # By default, only objects above 1 GiB are copied in parts. The parts of an upload have 15 MiB.
    Path(".s3cfg").write_text("\n".join([*lines, "multipart_copy_chunk_size_mb = 15", ""]))
    s3cmd = partial(call, "s3cmd")
    tree, top = write_tree(16 * MIB), f"s3://{bucket}"
    s3cmd("mb", top)
    s3cmd("sync", "source/", f"{top}/first/")
    s3cmd("cp", "--recursive", f"{top}/first/", f"{top}/tree/")
    s3cmd("mv", f"{top}/tree/large", f"{top}/tree/renamed")
    tree["renamed"] = tree.pop("large")
    expect("size in the information", f"File size: {16 * MIB}" in s3cmd("info", f"{top}/tree/renamed"), True)
    expect("ACL in the information", "FULL_CONTROL" in s3cmd("info", top), True)
    s3cmd("sync", f"{top}/tree/", "copy/")
    expect_tree("copy", tree)
    s3cmd("rb", "--recursive", top)
    return version(s3cmd("--version"))


@contextmanager
def mounted(bucket):
    with running("s3fs", bucket, "mount", "-f", "-o", f"url={endpoint()},use_path_request_style") as process:
        until("the mount", lambda: os.path.ismount("mount") or process.poll() is not None)
        expect("exit code of s3fs", process.poll(), None)
        yield


def use_s3fs(bucket):
    # s3fs copies in parts from 25 MiB on.
    tree = write_tree(27 * MIB)
    Path("source/notes/plain").chmod(0o640)
    Path("mount").mkdir()
    with mounted(bucket):
        call("cp", "-a", "source", "mount/first")
        for path in "large", "notes/plain":
            with Path("mount/first", path).open("ab") as file:
                file.write(b" and more")
            tree[path] += b" and more"
        os.utime("mount/first/large", (1e9, 1e9))
        call("mv", "mount/first", "mount/tree")
    # A new mount has no cache.
    with mounted(bucket):
        expect("folders", os.listdir("mount"), ["tree"])
        expect_tree("mount/tree", tree)
        expect("time of the touched file", Path("mount/tree/large").stat().st_mtime, 1e9)
        expect("preserved mode", Path("mount/tree/notes/plain").stat().st_mode & 0o777, 0o640)
        shutil.rmtree("mount/tree")
        expect("folders after the deletion", os.listdir("mount"), [])
    return re.search(r"V(\d+\.\d+)", call("s3fs", "--version"))[1]
