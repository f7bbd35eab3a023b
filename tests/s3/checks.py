"""Checks that the workloads share."""

import os
import reprlib
import ssl
import urllib.error
import urllib.request

from processes import HANG_SECONDS, Failure

MIB = 1 << 20
# Clients have to encode these characters, and the endpoint has to decode them exactly once.
ODD_NAME = "größe 100%25+x=y.txt"


def endpoint():
    return os.environ["AWS_ENDPOINT_URL"]


def authority():
    """Returns the file that certifies the endpoint, or None without TLS."""
    return os.environ["SSL_CERT_FILE"] if endpoint().startswith("https:") else None


def expect(subject, found, wanted):
    if found != wanted:
        raise Failure(f"{subject}: found {reprlib.repr(found)} instead of {reprlib.repr(wanted)}")


def refusal(kind, action, *arguments, **options):
    """Returns the error of an action that has to fail."""
    try:
        action(*arguments, **options)
    except kind as error:
        return error
    raise Failure(f"{action.__name__} with {reprlib.repr(options)} has succeeded")


def fetch(url, upload=None):
    """Returns the status and the body of a GET without a key, or of a PUT if there is an upload."""
    expect("start of the presigned URL", url[: len(endpoint()) + 1], f"{endpoint()}/")
    # urllib would add a Content-Type, which a signature of version 2 covers.
    headers = {} if upload is None else {"Content-Type": ""}
    request = urllib.request.Request(url, upload, headers, method="GET" if upload is None else "PUT")
    tls = authority() and ssl.create_default_context(cafile=authority())
    try:
        with urllib.request.urlopen(request, timeout=HANG_SECONDS, context=tls) as answer:
            return answer.status, answer.read()
    except urllib.error.HTTPError as error:
        return error.code, error.read()
