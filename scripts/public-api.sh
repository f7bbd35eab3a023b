#!/usr/bin/env bash
# Compares the public API with that of the last release, and checks its documented part. With --write, lists the API
# for a new release.
#
#   scripts/public-api.sh [--write]
#
# rustdoc describes the API as JSON, and tests/tidy/public_api reads that.
set -euo pipefail
cd "$(dirname "$0")/.."
case "$*" in
    "") tests=(public_api:: --skip write_listing) ;;
    --write) tests=(public_api::write_listing) ;;
    *) echo "usage: $0 [--write]" >&2; exit 2 ;;
esac
RUSTDOC=$PWD/tests/tidy/public_api/rustdoc.sh cargo rustdoc --quiet --package ringway --lib --features testing -- \
    -Z unstable-options --output-format json --document-hidden-items
RINGWAY_API=$(realpath "${CARGO_TARGET_DIR:-target}/doc/ringway.json") \
    cargo test --test tidy -- --ignored "${tests[@]}"
