"""Process that uploads the file `large` or copies it: `long_calls.py CLIENT BUCKET`. Its last line is the time.

Each function returns the calls of a client, by the buckets that they write to.
"""

import sys
import time
from pathlib import Path

import boto3
from checks import authority, endpoint, expect
from processes import call
from tools import aws2, javascript, set_alias_of_mc

# Of two shards, these names choose 0 and 1.
SOURCE, TARGET = "uploads", "archive"
KEY = "large"
FIRST, SECOND = f"{SOURCE}/{KEY}", f"{TARGET}/{KEY}"
# pyarrow gives up after 29 s of silence.
SECONDS_MIN = 30


def calls_of_pyarrow():
    from pyarrow import fs

    settings = {"endpoint_override": endpoint(), "tls_ca_file_path": authority()}
    files = fs.S3FileSystem(**settings)
    # The status of a part says that a majority has it, so no spaces can precede it (docs/reference/limits.md#s3).
    patient = fs.S3FileSystem(**settings, request_timeout=120)

    def upload():
        with patient.open_output_stream(FIRST) as stream:
            stream.write(Path(KEY).read_bytes())

    return {SOURCE: upload, TARGET: lambda: files.copy_file(FIRST, SECOND)}


def calls_of_boto3():
    s3 = boto3.client("s3")

    def copy():
        tag = s3.copy_object(Bucket=TARGET, Key=KEY, CopySource=FIRST)["CopyObjectResult"]["ETag"]
        expect("ETag of the copy", tag, s3.head_object(Bucket=TARGET, Key=KEY)["ETag"])

    return {SOURCE: lambda: s3.upload_file(KEY, SOURCE, KEY), TARGET: copy}


def calls_of_aws2():
    return {
        SOURCE: lambda: aws2("s3", "cp", KEY, f"s3://{FIRST}"),
        TARGET: lambda: aws2("s3", "cp", f"s3://{FIRST}", f"s3://{SECOND}"),
    }


def calls_of_obstore():
    from obstore.store import S3Store

    # Polars and Lance replace the name of the library too.
    store = S3Store(SOURCE, client_options={"user_agent": "an engine"})
    return {SOURCE: lambda: expect("ETag of the upload", store.put(KEY, Path(KEY))["e_tag"], store.head(KEY)["e_tag"])}


def calls_of_mc():
    set_alias_of_mc()
    return {
        SOURCE: lambda: call("mc", "cp", KEY, f"trial/{FIRST}"),
        TARGET: lambda: call("mc", "cp", f"trial/{FIRST}", f"trial/{SECOND}"),
    }


def calls_of_javascript():
    return {
        SOURCE: lambda: javascript("upload", KEY, SOURCE, KEY),
        TARGET: lambda: javascript("copy", FIRST, TARGET, KEY),
    }


CLIENTS = {
    "pyarrow": calls_of_pyarrow,
    "boto3": calls_of_boto3,
    "aws2": calls_of_aws2,
    "obstore": calls_of_obstore,
    "mc": calls_of_mc,
    "javascript": calls_of_javascript,
}


def main():
    client, bucket = sys.argv[1:]
    write = CLIENTS[client]()[bucket]
    began = time.monotonic()
    write()
    seconds = time.monotonic() - began
    expect(f"{seconds:.0f} s are long enough for the trial", seconds > SECONDS_MIN, True)
    expect("content", boto3.client("s3").get_object(Bucket=bucket, Key=KEY)["Body"].read(), Path(KEY).read_bytes())
    print(f"{seconds:.0f} s")


if __name__ == "__main__":
    main()
