#!/usr/bin/env bash
# Checks that the documented part of the Rust API is small and complete, and that examples and manuals use no other.
#
#   scripts/public-api.sh
set -euo pipefail
[ $# -eq 0 ] || { echo "usage: $0" >&2; exit 2; }
cd "$(dirname "$0")/.."

RUSTDOC=$PWD/tests/tidy/public_api/rustdoc.sh cargo rustdoc --quiet --locked --package ringway --lib \
    --features testing,tokio-uring,glommio -- -Z unstable-options --output-format json --document-hidden-items
RINGWAY_API=$(realpath "${CARGO_TARGET_DIR:-target}/doc/ringway.json") \
    cargo optimised --test tidy -- --ignored public_api::
