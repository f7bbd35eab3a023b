#!/usr/bin/env bash
# Compares the Rust API with the released one, and checks its documented part. scripts/released-names.sh lists the
# released one.
#
#   scripts/public-api.sh
set -euo pipefail
[ $# -eq 0 ] || { echo "usage: $0" >&2; exit 2; }
cd "$(dirname "$0")/.."
# shellcheck source=scripts/steps.sh
. scripts/steps.sh

describe_api
RINGWAY_API=$(realpath "${CARGO_TARGET_DIR:-target}/doc/ringway.json") \
    cargo optimised --test tidy -- --ignored public_api:: --skip write_lists
