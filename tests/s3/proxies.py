"""Trial of the recipes in docs/proxies.md. scripts/s3-clients.sh runs it, and explains the arguments."""

import argparse
import gzip
import os
import signal
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from checks import MIB, ODD_NAME, expect, fetch, refusal
from endpoints import isolate, passes
from lost_answers import check_lost_answers
from nodes import NODES
from processes import call
from recipes import PROXIES, proxy

BUCKET = "proxied"
LONG_KEY = "/".join(["ü" * 100] * 5)
ODD_KEYS = ODD_NAME, "a%2Fb", "what?#&;", "back\\slash", "folder/", "(*)'~!$,:@[]", " spaces ", LONG_KEY


def read(s3, key):
    return s3.get_object(Bucket=BUCKET, Key=key)["Body"].read()


def check_bodies(cluster, s3):
    content, file = os.urandom(16 * MIB), cluster.work / "large"
    file.write_bytes(content)
    # Over TLS, boto3 streams a body in chunks, with the checksum in a trailer. The presigned put has a length.
    with file.open("rb") as stream:
        s3.put_object(Bucket=BUCKET, Key="streamed", Body=stream)
    url = s3.generate_presigned_url("put_object", {"Bucket": BUCKET, "Key": "large"})
    expect("large presigned PUT", fetch(url, content), (200, b""))
    error = refusal(s3.exceptions.ClientError, s3.put_object, Bucket=BUCKET, Key="large", Body=content, IfNoneMatch="*")
    expect("error of a large stale put", error.response["Error"]["Code"], "PreconditionFailed")

    upload, parts, nodes = {"Bucket": BUCKET, "Key": "parted"}, [], set()
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    for number, start in enumerate(range(0, len(content), 5 * MIB), 1):
        answer = s3.upload_part(**upload, PartNumber=number, Body=content[start : start + 5 * MIB])
        parts.append({"PartNumber": number, "ETag": answer["ETag"]})
        nodes |= nodes_of(cluster, [answer])
    expect("parts have reached several nodes", len(nodes) > 1, True)
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    for key in "streamed", "large", "parted":
        expect(f"content of {key}", read(s3, key), content)
    expect("range", s3.get_object(Bucket=BUCKET, Key="parted", Range="bytes=-9")["Body"].read(), content[-9:])


def check_refusals(s3):
    """A node closes the connection of a put that it refuses before the body. HAProxy did not tell the client."""
    for _ in range(10):
        error = refusal(s3.exceptions.ClientError, s3.put_object, Bucket="No_Such", Key="a", Body=b"a" * 1000)
        expect("error of a put to a wrong name", error.response["Error"]["Code"], "InvalidBucketName")


def check_heads(name, cluster, s3):
    metadata = {"file_name": "a  b", "with.dot": "c", "long": "d" * 1900}
    # Go's server changes the case of every header, as the guide warns.
    returned = {word.capitalize() if name == "caddy" else word: value for word, value in metadata.items()}
    for key in ODD_KEYS:
        target = {"Bucket": BUCKET, "Key": f"odd/{key}"}
        s3.put_object(**target, Metadata=metadata)
        expect(f"metadata of {key}", s3.head_object(**target)["Metadata"], returned)
        expect(f"presigned PUT of {key}", fetch(s3.generate_presigned_url("put_object", target), b"odd"), (200, b""))
        expect(f"presigned GET of {key}", fetch(s3.generate_presigned_url("get_object", target)), (200, b"odd"))
    listed = s3.list_objects_v2(Bucket=BUCKET, Prefix="odd/")["Contents"]
    expect("keys", [one["Key"].removeprefix("odd/") for one in listed], sorted(ODD_KEYS))

    page, text, file = {"Bucket": BUCKET, "Key": "page"}, b"<p>text" * 1000, cluster.work / "page"
    url = s3.generate_presigned_url("get_object", page)
    for content, stored, accepted in (text, {}, "gzip"), (gzip.compress(text), {"ContentEncoding": "gzip"}, ""):
        s3.put_object(**page, Body=content, ContentType="text/html", **stored)
        call("curl", "--silent", "--header", f"Accept-Encoding:{accepted}", "--output", file, url)
        expect(f"page with {stored}", file.read_bytes(), content)


def nodes_of(cluster, answers):
    """Returns the nodes whose logs have these requests."""
    ids = [answer["ResponseMetadata"]["RequestId"] for answer in answers]
    return {node for node in NODES for line in cluster.requests(node) if any(one in line for one in ids)}


def check_failover(cluster, s3):
    def work():
        """Writes and reads at each node that the proxy uses, and returns these nodes."""
        contents = {f"failover/{number}": os.urandom(100_000) for number in range(2 * len(NODES))}
        for key, content in contents.items():
            s3.put_object(Bucket=BUCKET, Key=key, Body=content)
        answers = [s3.get_object(Bucket=BUCKET, Key=key) for key in contents]
        expect("contents", [answer["Body"].read() for answer in answers], list(contents.values()))
        return nodes_of(cluster, answers)

    def work_at(nodes):
        cluster.until(f"requests at the nodes {nodes}", lambda: work() == nodes)

    node, everyone = cluster.leader(), set(NODES)
    work_at(everyone)
    with ThreadPoolExecutor() as threads:
        stop = threads.submit(cluster.stop, "node", node)
        while not stop.done():
            work()
    expect("exit code of the stopped node", stop.result(), 0)
    work_at(everyone - {node})
    cluster.start_node(node)
    work_at(everyone)

    drain = partial(call, cluster.binary, "drain", "--endpoint", cluster.admin[node], "--secret-file", cluster.secret)
    drain()
    work_at(everyone - {node})
    drain("--undo")
    work_at(everyone)

    # The death of a leader may fail a put, whatever the proxy does.
    node = cluster.leader() % len(NODES) + 1
    cluster.stop("node", node, signal.SIGKILL)
    work_at(everyone - {node})


def run_proxy(name, cluster):
    check_lost_answers(name, cluster)
    print(f"{name}: ok: no write is repeated, and an abandoned one is closed")
    with proxy(name, cluster) as address:
        os.environ.update(cluster.variables(address))
        # A second attempt would hide a failure.
        s3 = cluster.connect_to(address, signature_version="s3v4", retries={"total_max_attempts": 1})
        s3.create_bucket(Bucket=BUCKET)
        check_bodies(cluster, s3)
        check_refusals(s3)
        check_heads(name, cluster, s3)
        print(f"{name}: ok: large, streamed and refused puts, parts, metadata, odd keys and presigned URLs")
        check_failover(cluster, s3)
        print(f"{name}: ok: no request fails after a stop, a drain or a kill")


def main():
    parser = argparse.ArgumentParser(prog="scripts/s3-clients.sh")
    parser.add_argument("--binary", type=Path, required=True)
    parser.add_argument("proxies", nargs="+", choices=PROXIES)
    asked = parser.parse_args()
    isolate()
    results = [passes(asked.binary, True, partial(run_proxy, name)) for name in asked.proxies]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
