"""Trial of the commands in docs/from-minio.md. scripts/s3-clients.sh runs it, and explains the arguments."""

import argparse
import gzip
import io
import os
import secrets
import sys
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import boto3
from checks import MIB, ODD_NAME, expect, refusal
from endpoints import REGION, isolate, passes
from processes import Failure, Port, call, until
from recipes import answers, blocks
from tools import running

MINIO_KEY, MINIO_SECRET = "trial", secrets.token_hex(16)
HEADERS = {"ContentType": "text/csv", "CacheControl": "no-cache", "ContentDisposition": "inline"}
REFUSED_KEY = ".ringway-note"


@contextmanager
def minio(work):
    """Yields a client of a new MinIO."""
    address = Port()
    variables = os.environ | {"MINIO_ROOT_USER": MINIO_KEY, "MINIO_ROOT_PASSWORD": MINIO_SECRET, "HOME": str(work)}
    variables |= {"MINIO_BROWSER": "off", "MINIO_CALLHOME_ENABLE": "off"}
    command = "minio", "server", "--quiet", "--address", str(address), work / "minio"
    with (work / "minio.log").open("w") as log, running(*command, log=log, env=variables):
        until("MinIO", lambda: answers(f"http://{address}/minio/health/cluster"), 0.5)
        yield boto3.Session(MINIO_KEY, MINIO_SECRET).client("s3", REGION, endpoint_url=f"http://{address}")


def fill(s3, bucket):
    s3.create_bucket(Bucket=bucket)
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    described = HEADERS | {"Metadata": {"file_name": "kept"}}
    put = partial(s3.put_object, Bucket=bucket, **described)
    for key in f"notes/{ODD_NAME}", "changed", "deleted", "hidden", "empty", "/leading":
        put(Key=key, Body=b"first")
    s3.delete_object(Bucket=bucket, Key="hidden")
    put(Key="empty")
    put(Key="tagged", Body=b"tagged", Tagging="team=sales")
    put(Key="packed", Body=gzip.compress(b"packed"), ContentEncoding="gzip")
    s3.put_object(Bucket=bucket, Key="folder/")
    s3.upload_fileobj(io.BytesIO(os.urandom(17 * MIB)), bucket, "large", described)


def objects(s3, bucket):
    def describe(key):
        found = s3.get_object(Bucket=bucket, Key=key)
        headers = [found.get(name) for name in (*HEADERS, "ContentEncoding")]
        metadata = {name.lower(): value for name, value in found["Metadata"].items()}
        return found["Body"].read(), metadata.get("file_name"), *headers

    return {one["Key"]: describe(one["Key"]) for one in s3.list_objects_v2(Bucket=bucket).get("Contents", [])}


def expect_moved(old, new, bucket, left_out):
    wanted, found = objects(old, bucket), objects(new, bucket)
    expect(f"keys of {bucket} that only one store has", wanted.keys() ^ found.keys(), left_out)
    for key in found:
        expect(f"{bucket}/{key}", found[key], wanted[key])


def migrate(cluster):
    new = cluster.connect(2)
    variables = os.environ | {"HOME": str(cluster.work), "SSL_CERT_FILE": str(cluster.authority)}
    variables |= {"MINIO_KEY": MINIO_KEY, "MINIO_SECRET": MINIO_SECRET}
    variables |= {"RINGWAY_KEY": cluster.key, "RINGWAY_SECRET": cluster.key_secret}

    def follow(block):
        call("bash", "-euc", block, env=variables, cwd=cluster.work)

    with minio(cluster.work) as old:
        urls = {"http://minio.example.com:9000": old.meta.endpoint_url, "https://s3.example.com": new.meta.endpoint_url}
        configure, copy, switch, with_mc = blocks("from-minio.md", "sh", urls)
        fill(old, "shop")
        follow(configure)
        follow(copy)
        expect_moved(old, new, "shop", {"folder/"})
        former = old.head_object(Bucket="shop", Key="changed")["LastModified"].timestamp()
        expect("former time", float(new.head_object(Bucket="shop", Key="changed")["Metadata"]["mtime"]) // 1, former)

        for key in "changed", "added", REFUSED_KEY:
            old.put_object(Bucket="shop", Key=key, Body=b"later", **HEADERS)
        expect("rclone names the refused key", REFUSED_KEY in str(refusal(Failure, follow, copy)), True)
        for key in "deleted", REFUSED_KEY:
            old.delete_object(Bucket="shop", Key=key)
        follow(switch)
        expect_moved(old, new, "shop", {"folder/"})
        print("rclone: ok: the bucket has moved with its last changes, and a refused key is reported")

        fill(old, "logs")
        expect("mc names the tags", "x-amz-tagging" in str(refusal(Failure, follow, with_mc)), True)
        old.delete_object_tagging(Bucket="logs", Key="tagged")
        follow(with_mc)
        expect_moved(old, new, "logs", set())
        print("mc: ok: the bucket has moved, once no object has tags")


def main():
    parser = argparse.ArgumentParser(prog="scripts/s3-clients.sh")
    parser.add_argument("--binary", type=Path, required=True)
    binary = parser.parse_args().binary
    isolate()
    sys.exit(0 if passes(binary, True, migrate) else 1)


if __name__ == "__main__":
    main()
