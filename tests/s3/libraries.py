"""Work of the libraries that only the long tier installs. Each function returns its client's version.

A function imports its own package, because a run installs only the chosen ones.
"""

import hashlib
import os
import sys
from datetime import UTC, datetime
from importlib.metadata import version
from pathlib import Path

from checks import MIB, ODD_NAME, authority, endpoint, expect, refusal
from packages import MANY_ROWS, expect_rows, rows
from tools import javascript


def keys(bucket):
    import boto3

    return [one.key for one in boto3.resource("s3").Bucket(bucket).objects.all()]


def use_javascript(bucket):
    return javascript("work", bucket, ODD_NAME)


def use_old_botocore(bucket):
    """Without `100 Continue` for an empty put, this version takes that put's status for the next one's."""
    sys.path.insert(0, os.environ["OLD_BOTOCORE"])
    import botocore.session

    s3 = botocore.session.get_session().create_client("s3")
    for key, content in ("_SUCCESS", b""), ("next", b"first"), ("_SUCCESS", b""):
        tag = s3.put_object(Bucket=bucket, Key=key, Body=content).get("ETag")
        expect(f"ETag of {key}", tag, f'"{hashlib.md5(content).hexdigest()}"')
    error = refusal(s3.exceptions.ClientError, s3.put_object, Bucket=bucket, Key="next", Body=b"late", IfNoneMatch="*")
    expect("error of a stale put", error.response["Error"]["Code"], "PreconditionFailed")
    expect("content", s3.get_object(Bucket=bucket, Key="next")["Body"].read(), b"first")
    return botocore.__version__


def use_mountpoint(bucket):
    from s3torchconnectorclient._mountpoint_s3_client import MountpointS3Client

    s3 = MountpointS3Client(os.environ["AWS_REGION"], endpoint=endpoint(), force_path_style=True)
    objects = {"empty": b"", "large": os.urandom(9 * MIB), f"notes/{ODD_NAME}": b"odd"}
    for key, content in objects.items():
        stream = s3.put_object(bucket, key)
        stream.write(content)
        stream.close()
    s3.copy_object(bucket, "large", bucket, "renamed")
    s3.delete_object(bucket, "large")
    objects["renamed"] = objects.pop("large")
    listed = [(one.key, one.size) for page in s3.list_objects(bucket, max_keys=2) for one in page.object_info]
    expect("list", listed, [(key, len(content)) for key, content in objects.items()])
    for key, content in objects.items():
        expect(f"size of {key}", s3.head_object(bucket, key).size, len(content))
        expect(f"content of {key}", b"".join(s3.get_object(bucket, key)), content)
    return version("s3torchconnectorclient")


def use_tensorstore(bucket):
    import numpy
    import tensorstore

    store = {"driver": "s3", "bucket": bucket, "endpoint": endpoint(), "aws_region": os.environ["AWS_REGION"]}
    values = numpy.arange(200 * 200).reshape(200, 200)
    layout = {"dtype": values.dtype, "shape": values.shape}
    layout["chunk_layout"] = tensorstore.ChunkLayout(chunk_shape=[100, 100])
    for place in store | {"path": "plain/"}, {"driver": "ocdbt", "base": store | {"path": "tree/"}}:
        spec = {"driver": "zarr3", "kvstore": place}
        array = tensorstore.open(spec, create=True, **layout).result()
        array.write(values).result()
        # This write reads and replaces each of the four chunks.
        values[50:150, 50:150] += 1
        array[50:150, 50:150].write(values[50:150, 50:150]).result()
        error = refusal(ValueError, tensorstore.open(spec, create=True, **layout).result)
        expect("error of a second creation", str(error).partition(":")[0], "ALREADY_EXISTS")
        expect("values", tensorstore.open(spec).result().read().result().tolist(), values.tolist())
    tensorstore.KvStore.open(store).result().delete_range(tensorstore.KvStore.KeyRange()).result()
    expect("keys after the deletion", keys(bucket), [])
    return version("tensorstore")


def use_clickhouse(bucket):
    from chdb.session import Session

    trust = f"<openSSL><client><caConfig>{authority()}</caConfig></client></openSSL>" if authority() else ""
    Path("config.xml").write_text(f"<clickhouse>{trust}</clickhouse>")
    session = Session(f"{Path('data').resolve()}?config-file=config.xml")
    top, key, secret = f"{endpoint()}/{bucket}", os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"]

    def ask(query):
        return str(session.query(query, "TSV")).strip()

    def place(path):
        return f"('{top}/{path}', '{key}', '{secret}')"

    def numbers(start, count):
        return f"SELECT number AS n, sipHash64(number) AS noise FROM numbers({start}, {count})"

    def expect_numbers(table, count):
        sums = "SELECT count(), sum(cityHash64(n, noise)) FROM"
        expect(f"sums of {table}", ask(f"{sums} {table}"), ask(f"{sums} ({numbers(0, count)})"))

    # The file has 34 MiB, and ClickHouse uploads in parts from 32 MiB on.
    ask(f"INSERT INTO FUNCTION s3{place('files/1.native')} {numbers(0, 2_200_000)}")
    ask(f"INSERT INTO FUNCTION s3{place('files/2.native')} {numbers(2_200_000, 10)}")
    expect_numbers(f"s3{place('files/*.native')}", 2_200_010)
    ask("CREATE DATABASE trial")
    for kind in "s3", "s3_plain_rewritable":
        table = f"trial.{kind}"
        disk = f"disk(type={kind}, endpoint='{top}/{kind}/', access_key_id='{key}', secret_access_key='{secret}')"
        ask(f"CREATE TABLE {table} (n UInt64, noise UInt64) ENGINE MergeTree ORDER BY n SETTINGS disk = {disk}")
        for start in 0, 1000:
            ask(f"INSERT INTO {table} {numbers(start, 1000)}")
        ask(f"OPTIMIZE TABLE {table} FINAL")
        expect_numbers(table, 2000)
    ask(f"BACKUP TABLE trial.s3 TO S3{place('backup')}")
    ask("DROP DATABASE trial SYNC")
    ask("CREATE DATABASE trial")
    ask(f"RESTORE TABLE trial.s3 FROM S3{place('backup')}")
    expect_numbers("trial.s3", 2000)
    return ask("SELECT version()")


def use_pyiceberg(bucket):
    from pyiceberg.catalog.sql import SqlCatalog

    catalog = SqlCatalog("trial", uri="sqlite:///catalog.db", warehouse=f"s3://{bucket}", **{"s3.endpoint": endpoint()})
    catalog.create_namespace("trial")
    table = catalog.create_table("trial.rows", rows(0, 1).schema)
    table.append(rows(0, 30))
    table.append(rows(30, MANY_ROWS))
    # The deletion rewrites the first file.
    table.delete("number < 10")
    table.maintenance.expire_snapshots().older_than(datetime.now(UTC)).commit()
    table = catalog.load_table("trial.rows")
    expect("count of snapshots", len(table.snapshots()), 1)
    expect_rows(table.scan().to_arrow(), 10, MANY_ROWS)
    files = {task.file.file_path.removeprefix(f"s3://{bucket}/") for task in table.scan().plan_files()}
    expect("count of data files", len(files & set(keys(bucket))), 2)
    catalog.purge_table("trial.rows")
    expect("data files after the purge", files & set(keys(bucket)), set())
    return version("pyiceberg")
