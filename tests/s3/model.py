"""Compares the endpoint with botocore's model of S3, so that no operation, header or parameter lacks a decision."""

import argparse
import http.client
import re
import sys
from contextlib import closing
from pathlib import Path

import botocore.session
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.parsers import create_parser
from checks import expect
from endpoints import REGION, isolate, passes
from processes import Failure

# Other hosts than the store's serve these.
ELSEWHERE = {"ListDirectoryBuckets", "WriteGetObjectResponse"}
# A success with such a header would be a false promise, for most of its values.
PROMISES = re.compile(
    "x-amz-(.*encryption|.*object-lock|.*expected-bucket-owner|(object-)?if-|grant-|acl|tagging$|storage-class|website"
    "|write-offset|checksum-(md5|sha512|xxhash))"
)


def members(operation, location):
    """Returns the names of the headers or the parameters, each with whether it is required."""
    shape = operation.input_shape
    found = [(name, one.serialization) for name, one in shape.members.items()]
    return {how["name"]: name in shape.required_members for name, how in found if how.get("location") == location}


def send(cluster, operation, header=None, parameter=None):
    """Sends the least request of an operation, and one more member. Returns the answer as botocore reads it."""
    key = "other" if operation.name in ("CopyObject", "DeleteObject") else "key"
    path, _, query = operation.http["requestUri"].replace("{Bucket}", "model").replace("{Key+}", key).partition("?")
    names = [name for name, is_needed in members(operation, "querystring").items() if is_needed or name == parameter]
    target = f"{path}?{'&'.join(filter(None, [query, *(f'{name}=1' for name in names)]))}"
    names = [name for name, is_needed in members(operation, "header").items() if is_needed or name == header]
    headers = {name: "CRC32" if name.endswith("checksum-algorithm") else "model/key" for name in names}
    request = AWSRequest(operation.http["method"], cluster.url(cluster.s3[1]) + target, headers)
    S3SigV4Auth(Credentials(cluster.key, cluster.key_secret), "s3", REGION).add_auth(request)
    with closing(http.client.HTTPConnection(str(cluster.s3[1]), timeout=60)) as connection:
        connection.request(request.method, target, headers=dict(request.headers))
        answer = connection.getresponse()
        raw = {"status_code": answer.status, "headers": answer.headers, "body": answer.read()}
    return create_parser("rest-xml").parse(raw, operation.output_shape)["ResponseMetadata"]


def is_refused(answer):
    return answer["HTTPStatusCode"] == 501


def check(cluster, operation):
    """Returns the number of headers and parameters that were tried."""
    plain = send(cluster, operation)
    lines = cluster.until("the log", lambda: [one for one in cluster.requests(1) if plain["RequestId"] in one], 0.02)
    expect("operation in the log", re.search(r" operation=(\w+)", lines[0])[1], operation.name)
    if is_refused(plain):
        return 0
    parameters = members(operation, "querystring")
    for name in parameters:
        expect(f"refusal of {name} in {operation.name}", is_refused(send(cluster, operation, parameter=name)), False)
    headers = [name for name in members(operation, "header") if name != "Content-Length"]
    for name in headers:
        answer = send(cluster, operation, header=name)
        # An operation reads a checksum only when it has found its upload.
        if "checksum" not in name or answer["HTTPStatusCode"] != 404:
            expect(f"refusal of {name} in {operation.name}", is_refused(answer), bool(PROMISES.match(name)))
    return len(parameters) + len(headers)


def trial(cluster):
    client = cluster.connect(1)
    client.create_bucket(Bucket="model")
    client.put_object(Bucket="model", Key="key", Body=b"a")
    model = botocore.session.get_session().get_service_model("s3")
    names = set(model.operation_names) - ELSEWHERE
    # Some operations have a former name too.
    names = sorted(name for name in names if f"{name}Configuration" not in names)
    count = sum(check(cluster, model.operation_model(name)) for name in names)
    if unknown := re.findall("S3 ignores .*", (cluster.work / "node-1.log").read_text()):
        raise Failure(f"the model has members without a decision: {unknown}")
    print(f"botocore {botocore.__version__}: {len(names)} operations and {count} of their members have a decision")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=Path, required=True)
    isolate()
    sys.exit(0 if passes(parser.parse_args().binary, False, trial) else 1)
