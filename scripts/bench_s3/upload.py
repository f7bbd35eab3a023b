"""Client for uploads in parts: boto3's `upload_file` with its defaults, which are ten threads and parts of 8 MiB.

    upload.py send|check ENDPOINT KEY BYTES

`send` prints the figures of benches/s3-load, and the time of the completion. `check` compares every byte.
"""

import hashlib
import json
import os
import sys
import time
from collections.abc import Iterator
from importlib import import_module
from typing import Any

BUCKET = "load"
PIECE_BYTES = 256 << 10


def pieces(key: str, size: int) -> Iterator[bytes]:
    """Returns the content of a key. No piece repeats, because stores keep equal blocks only once."""
    noise = hashlib.shake_128(key.encode()).digest(PIECE_BYTES - 8)
    return (number.to_bytes(8) + noise for number in range(size // PIECE_BYTES))


def send(s3: Any, key: str, size: int) -> None:
    completions: list[float] = []
    s3.meta.events.register("before-call.s3.CompleteMultipartUpload", lambda **_: completions.append(time.monotonic()))
    # The file is in memory, so that the disk counts only the store's bytes.
    with open(os.memfd_create("upload"), "wb") as file:
        file.writelines(pieces(key, size))
        file.flush()
        began, cpu = time.monotonic(), time.process_time()
        s3.upload_file(f"/proc/self/fd/{file.fileno()}", BUCKET, key)
        ended, cpu = time.monotonic(), time.process_time() - cpu
    seconds = ended - began
    figures = {"done": 1, "seconds": seconds, "rate": 1 / seconds, "cpu_seconds": cpu}
    figures |= {"p50_millis": seconds * 1e3, "p99_millis": seconds * 1e3, "complete_seconds": ended - completions[0]}
    print(json.dumps(figures))


def check(s3: Any, key: str, size: int) -> None:
    body = s3.get_object(Bucket=BUCKET, Key=key)["Body"]
    if any(body.read(PIECE_BYTES) != piece for piece in pieces(key, size)) or body.read(1):
        sys.exit(f"{key} has wrong bytes")


def main() -> None:
    action, endpoint, key, size = sys.argv[1:]
    url = "http://" + endpoint.removeprefix("http://")
    # `check` compares the bytes itself. boto3 would take Garage's checksum of the parts for one of the object.
    os.environ["AWS_RESPONSE_CHECKSUM_VALIDATION"] = "when_required"
    # boto3 has no types, and is missing where the scripts are only checked.
    s3 = import_module("boto3").client("s3", endpoint_url=url, region_name=os.environ["AWS_REGION"])
    {"send": send, "check": check}[action](s3, key, int(size))


if __name__ == "__main__":
    main()
