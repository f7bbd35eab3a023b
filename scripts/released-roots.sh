#!/usr/bin/env bash
# Writes tests/system/released/roots/LEVEL/: data of a released commit, made by that commit's own code, for later builds to
# open.
#
#   scripts/released-roots.sh COMMIT LEVEL
#
# Builds the commit, and tests/system/released/make*.rs with it. Needs git, cargo, and 127.0.0.0/8 on loopback. The
# files of a release are written once and never change. So run this script for a new release only.
# RELEASED_ONLY=SCENE writes one scene. scripts/released-cluster.py writes the scenes that need only the program.
set -euo pipefail
[ $# -eq 2 ] || { echo "usage: $0 COMMIT LEVEL" >&2; exit 2; }
cd "$(dirname "$0")/.."
out=$PWD/tests/system/released/roots/$2
# A folder of its own, so that the target folder keeps the binary of this checkout.
target=$(realpath -m "${CARGO_TARGET_DIR:-target}/released")
sources=$(mktemp -d)
trap 'rm -rf "$sources"' EXIT
git archive "$1" | tar -x -C "$sources"
mkdir -p "$out" "$sources/tests/make_roots/released"
cp tests/system/released/{archive,make,make_buckets,make_store,make_teams}.rs "$sources/tests/make_roots/released/"
# Older commits lack this feature.
sed -i '/cfg(feature = "all-tests")/d' "$sources/tests/make_roots/released/make.rs"
printf '%s\n' '//! Makes the data of a release.' '#[allow(deprecated)]' 'mod released { mod archive; mod make; mod make_buckets; mod make_store; mod make_teams; }' > "$sources/tests/make_roots/main.rs"
cd "$sources"
RELEASED_OUT=$out CARGO_TARGET_DIR=$target \
    cargo test --profile dev --package ringway --test make_roots -- --ignored --exact --nocapture released::make::make_all
