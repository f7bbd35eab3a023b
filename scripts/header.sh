#!/bin/bash
# Writes include/ringway.h from the C interface. With --check, only compares it.
#
#   scripts/header.sh [--check]
#
# Needs cbindgen: `cargo install cbindgen`.
set -euo pipefail
cd "$(dirname "$0")/.."
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
# cbindgen gets the interface alone, because it cannot read the types of the whole crate.
for part in mod version open tls change read object events; do
    grep -v '^#!\[\|^//!' "src/api/capi/$part.rs"
done >"$dir/capi.rs"
cbindgen --config cbindgen.toml --output "$dir/ringway.h" "$dir/capi.rs"
if [ "${1:-}" = --check ]; then
    diff include/ringway.h "$dir/ringway.h"
else
    mkdir -p include
    cp "$dir/ringway.h" include/ringway.h
fi
