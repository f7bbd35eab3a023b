#!/bin/bash
# Kills and freezes the node that appends to a replicated write-ahead log, at random moments.
#
#   scripts/wal-kills.sh [KILLS] [FREEZES]
#
# There are 50 kills and 5 freezes unless told. The three nodes are those of examples/wal. Their engines append records
# and wait until each is durable on two nodes. A file is sealed every 300 records, and one of the readers is slow. At
# the end every node has the same files, with every acknowledged record once and in order.
set -euo pipefail
cd "$(dirname "$0")/.."
cargo run --quiet --profile test --features sim --example wal -- "${1:-50}" "${2:-5}"
