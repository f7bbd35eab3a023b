#!/usr/bin/env bash
# Compares SlateDB on three nodes of Ringway with SlateDB on three nodes of MinIO, on loopback.
#
#   scripts/bench-slatedb.sh [--rounds 5] [--puts 500] [--load-mib 128] [--reads 2000] [--dir DIR]
#
# Each round has durable puts, a bulk load with its flush, and cold reads. The stores take turns in each of these steps.
# The output has the medians of the rounds, and says how many copies each store keeps.
#
# The script needs Python 3.11 and curl 7.75, and takes minio from PATH. conda-forge has that as minio-server.
# SLATEDB_EXAMPLE names a binary of examples/slatedb, instead of a release build.
# PYTHON names another interpreter than python3.
#
# The exit code is 1 if a step has failed or a store did not start.
set -euo pipefail
root=$(realpath "$(dirname "$0")/..")
target=$(cd "$root" && realpath -m "${CARGO_TARGET_DIR:-target}")

if [[ " $* " != *' --help '* && -z ${SLATEDB_EXAMPLE-} ]]; then
    (cd "$root" && cargo build --release --quiet --package ringway-slatedb-example)
fi
export SLATEDB_EXAMPLE=${SLATEDB_EXAMPLE:-$target/release/ringway-slatedb-example}
export PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1
exec "${PYTHON:-python3}" "$root/scripts/bench_s3/slatedb.py" "$@"
