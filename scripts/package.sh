#!/bin/bash
# Builds a Debian package, a static program and its container file into target/package.
#
#   scripts/package.sh [--no-build] [OPTION OF CARGO-DEB...]
#
# With --no-build, the package gets the existing target/release/ringway, and the static program is left out.
# The package needs the glibc of the machine that builds it, or a newer one. The static program needs none; its memory
# allocator is slower. The package needs cargo-deb. The static program is left out without musl-gcc and the Rust target
# x86_64-unknown-linux-musl.
set -euo pipefail
cd "$(dirname "$0")/.."
script=$(basename "$0")
command -v cargo-deb >/dev/null || { echo "$script: cargo-deb is missing" >&2; exit 1; }
out=target/package static=x86_64-unknown-linux-musl
rm -rf "$out"
mkdir -p "$out"/{man,completions}
build=true
if [ "${1-}" = --no-build ]; then
    build=false
    shift
else
    cargo build --release
fi
target/release/ringway man "$out/man"
target/release/ringway completions bash > "$out/completions/ringway.bash"
target/release/ringway completions zsh > "$out/completions/_ringway"
target/release/ringway completions fish > "$out/completions/ringway.fish"
cargo deb --no-build --strip --output "$out/" "$@"
if ! $build; then
    echo "skipped: the static program, because of --no-build"
elif command -v musl-gcc >/dev/null && [ -d "$(rustc --print target-libdir --target "$static")" ]; then
    cargo build --release --target "$static"
    cp "target/$static/release/ringway" scripts/package/{Containerfile,seccomp.json} "$out/"
    strip "$out/ringway"
else
    echo "skipped: the static program, as musl-gcc or the Rust target $static is missing"
fi
ls -l "$out"
