"""Work of the clients that are Python packages. Each function returns its client's version.

A function imports its own package, because a run installs only the chosen ones.
"""

import hashlib
import os
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path

from checks import MIB, ODD_NAME, authority, endpoint, expect, fetch, refusal

# A table of so many rows has 14 MiB, which every engine uploads in parts.
MANY_ROWS = 14_000
CITIES = ("São Paulo", "a/b=c", "50%")


def use_boto3(bucket):
    import boto3
    from botocore.config import Config

    s3 = boto3.client("s3")
    s3.create_bucket(Bucket=bucket)
    expect("bucket is listed", bucket in [one["Name"] for one in s3.list_buckets()["Buckets"]], True)
    small = {"Bucket": bucket, "Key": f"notes/{ODD_NAME}"}
    tag = s3.put_object(**small, Body=b"draft", IfNoneMatch="*")["ETag"]
    expect("ETag", tag, f'"{hashlib.md5(b"draft").hexdigest()}"')
    s3.put_object(**small, Body=b"final", IfMatch=tag, Metadata={"author": "trial"})
    for condition in {"IfMatch": tag}, {"IfNoneMatch": "*"}:
        error = refusal(s3.exceptions.ClientError, s3.put_object, **small, Body=b"late", **condition)
        expect("error of a stale put", error.response["Error"]["Code"], "PreconditionFailed")
    s3.copy_object(Bucket=bucket, Key="small-copy", CopySource=small)
    copy = s3.get_object(Bucket=bucket, Key="small-copy")
    expect("small copy", (copy["Body"].read(), copy["Metadata"]), (b"final", {"author": "trial"}))

    Path("large").write_bytes(content := os.urandom(9 * MIB))
    s3.upload_file("large", bucket, "large")
    s3.copy({"Bucket": bucket, "Key": "large"}, bucket, "large-copy")
    s3.download_file(bucket, "large-copy", "large-copy")
    expect("large copy", Path("large-copy").read_bytes(), content)
    s3.put_object(Bucket=bucket, Key="empty")

    sizes = [("empty", 0), ("large", len(content)), ("large-copy", len(content)), (small["Key"], 5), ("small-copy", 5)]
    for call in "list_objects", "list_objects_v2":
        pages = s3.get_paginator(call).paginate(Bucket=bucket, PaginationConfig={"PageSize": 2})
        expect(call, [(one["Key"], one["Size"]) for one in pages.search("Contents")], sizes)
    expect("folders", s3.list_objects_v2(Bucket=bucket, Delimiter="/")["CommonPrefixes"], [{"Prefix": "notes/"}])

    use_presigned_urls(s3, small, "AWSAccessKeyId=")
    use_presigned_urls(boto3.client("s3", config=Config(signature_version="s3v4")), small, "X-Amz-Signature=")
    boto3.resource("s3").Bucket(bucket).objects.delete()
    s3.delete_bucket(Bucket=bucket)
    refusal(s3.exceptions.NoSuchBucket, s3.list_objects_v2, Bucket=bucket)
    return boto3.__version__


def use_presigned_urls(s3, target, mark):
    calls, content = ("put_object", "get_object"), os.urandom(3000)
    put, get = (s3.generate_presigned_url(call, target) for call in calls)
    old_put, old_get = (s3.generate_presigned_url(call, target, ExpiresIn=1) for call in calls)
    expect(f"URL has {mark}", mark in get, True)
    expect("presigned PUT", fetch(put, content), (200, b""))
    # The times of a signature are whole seconds.
    time.sleep(2.1)
    for status, body in fetch(old_put, b"late"), fetch(old_get):
        expect("answer to an expired URL", (status, b"<Code>AccessDenied<" in body), (403, True))
    expect("presigned GET", fetch(get), (200, content))


def use_obstore(bucket):
    import obstore
    from obstore.exceptions import AlreadyExistsError, PreconditionError

    store = obstore.store.S3Store(bucket)
    first = {"e_tag": store.put("head", b"first", mode="create")["e_tag"]}
    refusal(AlreadyExistsError, store.put, "head", b"late", mode="create")
    store.put("head", b"second", mode=first)
    refusal(PreconditionError, store.put, "head", b"late", mode=first)
    store.rename("head", "tail")
    expect("renamed object", bytes(store.get("tail").bytes()), b"second")

    store.put("blobs/1", content := os.urandom(11 * MIB))
    store.copy("blobs/1", "blobs/2")
    expect("size", store.head("blobs/2")["size"], len(content))
    expect("copy", bytes(store.get("blobs/2").bytes()), content)
    expect("suffix", bytes(store.get("blobs/1", options={"range": {"suffix": 100}}).bytes()), content[-100:])
    expect("later keys", [one["path"] for one in store.list(offset="blobs/1").collect()], ["blobs/2", "tail"])
    expect("folders", store.list_with_delimiter()["common_prefixes"], ["blobs"])
    store.delete(["blobs/1", "blobs/2", "tail"])
    expect("keys after the deletion", store.list().collect(), [])
    return obstore.__version__


def rows(start, end):
    """Returns a table whose content depends only on the numbers of its rows, and does not compress."""
    import pyarrow

    numbers = range(start, end)
    noise = [hashlib.shake_128(b"%d" % number).digest(1024) for number in numbers]
    return pyarrow.table({"number": numbers, "noise": noise, "city": [CITIES[number % 3] for number in numbers]})


def expect_rows(table, start, end):
    expect("count of rows", table.num_rows, end - start)
    expect("rows", table.sort_by("number").to_pydict(), rows(start, end).to_pydict())


def append_at_once(append, start):
    """Lets four threads append ten rows each, and returns the number of the next row."""
    with ThreadPoolExecutor(4) as threads:
        list(threads.map(append, [rows(first, first + 10) for first in range(start, start + 40, 10)]))
    return start + 40


def use_deltalake(bucket):
    import deltalake

    large, parted = f"s3://{bucket}/large", f"s3://{bucket}/parted"
    deltalake.write_deltalake(large, rows(0, MANY_ROWS))
    expect_rows(deltalake.DeltaTable(large).to_pyarrow_table(), 0, MANY_ROWS)
    deltalake.write_deltalake(parted, rows(0, 30), partition_by="city")
    end = append_at_once(lambda more: deltalake.write_deltalake(parted, more, mode="append"), 30)
    table = deltalake.DeltaTable(parted)
    expect("version after four appends", table.version(), 4)
    table.optimize.compact()
    table.create_checkpoint()
    removed = table.vacuum(retention_hours=0, enforce_retention_duration=False, dry_run=False)
    expect("files that the vacuum removes", len(removed), 5 * len(CITIES))
    expect_rows(deltalake.DeltaTable(parted).to_pyarrow_table(), 0, end)
    return deltalake.__version__


def use_pylance(bucket):
    import lance

    url = f"s3://{bucket}/table"
    lance.write_dataset(rows(0, MANY_ROWS), url)
    end = append_at_once(lambda more: lance.write_dataset(more, url, mode="append"), MANY_ROWS)
    table = lance.dataset(url)
    expect("version after four appends", table.version, 5)
    table.delete("number < 10")
    table.optimize.compact_files()
    table.create_scalar_index("number", "BTREE")
    table.tags.create("indexed", table.version)
    table.cleanup_old_versions(older_than=timedelta())
    table = lance.dataset(url, version="indexed")
    expect_rows(table.to_table(filter="number = 7000"), 7000, 7001)
    expect_rows(table.to_table(), 10, end)
    return lance.__version__


def use_pyarrow(bucket):
    import pyarrow
    from pyarrow import dataset, fs, parquet

    files = fs.S3FileSystem(endpoint_override=endpoint(), tls_ca_file_path=authority())
    parquet.write_table(rows(0, MANY_ROWS), f"{bucket}/new.parquet", filesystem=files)
    files.move(f"{bucket}/new.parquet", f"{bucket}/tables/large.parquet")
    expect_rows(parquet.read_table(f"{bucket}/tables/large.parquet", filesystem=files), 0, MANY_ROWS)
    parted, layout = f"{bucket}/tables/parted", {"filesystem": files, "format": "parquet"}
    dataset.write_dataset(rows(0, 90), parted, partitioning=["city"], partitioning_flavor="hive", **layout)
    expect_rows(dataset.dataset(parted, partitioning="hive", **layout).to_table(), 0, 90)
    files.delete_dir(f"{bucket}/tables")
    expect("files after the deletion", files.get_file_info(fs.FileSelector(bucket, recursive=True)), [])
    return pyarrow.__version__


def use_duckdb(bucket):
    import duckdb
    import duckdb_extension_httpfs

    session = duckdb.connect(config={"autoinstall_known_extensions": False})
    # DuckDB loads the file only if it has the signature of DuckDB's makers.
    session.load_extension(str(next(Path(duckdb_extension_httpfs.__file__).parent.rglob("*.duckdb_extension"))))
    if authority():
        session.execute("SET ca_cert_file = ?", [authority()])
    key = [os.environ[name] for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_REGION")]
    session.execute(
        "CREATE SECRET (TYPE s3, URL_STYLE path, KEY_ID ?, SECRET ?, REGION ?, ENDPOINT ?, USE_SSL ?)",
        [*key, endpoint().partition("://")[2], bool(authority())],
    )

    def copy(count, target, options, files):
        source = f"(SELECT n, n % 4 AS part, hash(n) AS noise FROM range({count}) AS numbers(n))"
        session.execute(f"COPY {source} TO 's3://{bucket}/{target}' (FORMAT parquet, {options})")
        sums = "SELECT count(*), sum(n), sum(part), bit_xor(noise) FROM"
        found = session.execute(f"{sums} 's3://{bucket}/{target}{files}'").fetchall()
        expect(f"sums of {target}", found, session.execute(f"{sums} {source}").fetchall())

    copy(2000, "parted", "PARTITION_BY part", "/*/*.parquet")
    # Three rows leave one partition empty, so its old file has to be deleted.
    copy(3, "parted", "PARTITION_BY part, OVERWRITE", "/*/*.parquet")
    # The file has 84 MiB, and DuckDB's parts have 76.5 MiB.
    copy(5_500_000, "large.parquet", "COMPRESSION uncompressed", "")
    return duckdb.__version__
