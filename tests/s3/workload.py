"""Process that does the work of one client: `workload.py CLIENT BUCKET`. Its last line is the client's version.

The process starts in an empty directory. Its environment has the endpoint, the key and the authority.
"""

import os
import sys

import libraries
import packages
import programs
import tools

CLIENTS = {
    "boto3": packages.use_boto3,
    "aws": programs.use_aws,
    "deltalake": packages.use_deltalake,
    "pylance": packages.use_pylance,
    "obstore": packages.use_obstore,
    "pyarrow": packages.use_pyarrow,
    "duckdb": packages.use_duckdb,
    "restic": programs.use_restic,
    "rclone": programs.use_rclone,
    "litestream": programs.use_litestream,
    "s5cmd": programs.use_s5cmd,
    "aws2": tools.use_aws2,
    "mc": tools.use_mc,
    "s3cmd": tools.use_s3cmd,
    "s3fs": tools.use_s3fs,
    "mountpoint": libraries.use_mountpoint,
    "tensorstore": libraries.use_tensorstore,
    "clickhouse": libraries.use_clickhouse,
    "pyiceberg": libraries.use_pyiceberg,
    "javascript": libraries.use_javascript,
    "old-botocore": libraries.use_old_botocore,
}
MAKERS_OF_BUCKETS = {"boto3", "aws", "restic", "rclone", "s5cmd", "aws2", "mc", "s3cmd"}

if __name__ == "__main__":
    print(CLIENTS[sys.argv[1]](sys.argv[2]), flush=True)
    # After a read of deltalake, a thread of pyarrow sometimes aborts the shutdown of the interpreter.
    os._exit(0)
