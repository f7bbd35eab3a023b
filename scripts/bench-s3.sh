#!/usr/bin/env bash
# Compares Ringway's endpoint for S3 with MinIO, SeaweedFS and Garage, each on three nodes on loopback.
# nginx serves the same objects from plain files, as the limit. It takes part only in cells that read objects.
#
#   scripts/bench-s3.sh [--stores "ringway minio seaweedfs garage nginx"] [--cells "PATTERN ..."] [--seconds 5]
#                       [--rounds 3] [--baseline BINARY] [--keys 10000] [--dir DIR] [--space-gb 18] [--plot FILE.svg]
#                       [--file-system xfs|ext4|ext4-no-journal] [--cores N] [--threads]
#
# A cell is an operation, a size and a number of clients, such as put-4k-64. --help names the cells and explains the
# options. The stores take turns in each round of each cell, and the output explains its columns.
# Flushes and bytes are those of a whole disk, so they need a quiet machine or --file-system.
#
# The stores start anew for each of these groups of cells:
#   range-*   random ranges of 4 and 64 KiB in 1 GiB, with the store's files in the page cache or kept out of it
#   freeze-*  the longest pause of gets or puts at two nodes, while the third is frozen for --seconds; without nginx
#   bucket    rates, memory, a full list and a restart with --keys objects in one bucket; only Ringway and the baseline
#
# SeaweedFS keeps a core busy for minutes after a freeze, which disturbs the others. So give it freeze-* alone.
#
# The script needs Python 3.11, and takes minio, weed, garage and nginx from PATH. conda-forge has them as minio-server,
# seaweedfs, garage and nginx.
# RINGWAY and S3_LOAD name binaries of Ringway and of benches/s3-load, instead of release builds.
# The cell `upload`, an upload in parts, needs boto3. PYTHON names another interpreter than python3.
#
# The exit code is 1 if a request has failed or a store did not start.
set -euo pipefail
root=$(realpath "$(dirname "$0")/..")
target=$(cd "$root" && realpath -m "${CARGO_TARGET_DIR:-target}")

if [[ " $* " != *' --help '* ]]; then
    [ -n "${RINGWAY-}" ] || (cd "$root" && cargo build --release --quiet --bin ringway)
    [ -n "${S3_LOAD-}" ] || (cd "$root" && cargo build --release --quiet --package ringway-s3-load)
fi
export RINGWAY=${RINGWAY:-$target/release/ringway} S3_LOAD=${S3_LOAD:-$target/release/s3-load}
export PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1
exec "${PYTHON:-python3}" "$root/scripts/bench_s3/main.py" "$@"
