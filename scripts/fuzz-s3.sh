#!/usr/bin/env bash
# Runs libFuzzer on the parsers of the endpoint for S3 (tests/fuzz). Needs a C++ compiler, and no nightly Rust.
#
#   scripts/fuzz-s3.sh [SECONDS]    300 unless told
#
# The corpus stays in the target folder, so a further run goes on from it. An input that fails is stored there too.
set -euo pipefail
cd "$(dirname "$0")/.."
target=${CARGO_TARGET_DIR:-target}
# These are the flags of cargo-fuzz. Only the parsers and the generic code that they use are instrumented.
cargo rustc --quiet --package ringway-fuzz --bin s3 -- -C opt-level=2 -C debug-assertions -C passes=sancov-module \
    -C llvm-args=-sanitizer-coverage-level=4 -C llvm-args=-sanitizer-coverage-inline-8bit-counters \
    -C llvm-args=-sanitizer-coverage-pc-table -C llvm-args=-sanitizer-coverage-trace-compares
mkdir -p "$target/fuzz/corpus"
exec "$target/debug/s3" -max_total_time="${1:-300}" -max_len=8192 -timeout=10 -artifact_prefix="$target/fuzz/" \
    "$target/fuzz/corpus" tests/fuzz/seeds
