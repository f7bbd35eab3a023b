#!/bin/bash
# Serves and pulls one sparse file of each size, and prints the processor time and the memory of both sides.
#
#   scripts/sparse-segment.sh [GIB...]
#
# The sizes are 10, 100 and 1024 GiB unless told.
# RINGWAY names another program than the one of the release build.
set -euo pipefail
cd "$(dirname "$0")/.."
[ -n "${RINGWAY:-}" ] || cargo build --release
ringway=$(realpath "${RINGWAY:-target/release/ringway}")
dir=$(mktemp -d) server=''
trap '[ -z "$server" ] || kill "$server"; rm -rf "$dir"' EXIT
cd "$dir"
"$ringway" secret new secret >/dev/null
[ $# -gt 0 ] || set -- 10 100 1024
for gib in "$@"; do
    mkdir "source-$gib"
    file=source-$gib/sparse
    echo first >"$file"
    truncate -s $(((gib << 30) - 5)) "$file"
    echo last >>"$file"
    "$ringway" serve "source-$gib" --listen 127.0.0.1:0 --secret-file secret --cache cache -o json -q >"report-$gib" &
    server=$!
    until [ -s "report-$gib" ]; do
        kill -0 "$server"
        sleep 0.5
    done
    address=$(sed 's/.*"listening":"\([^"]*\)".*/\1/' "report-$gib")
    command time -f '%U %S %M' -o used "$ringway" pull "$address" "target-$gib" --secret-file secret -q
    cmp <(tail -c 4096 "$file") <(tail -c 4096 "target-$gib/sparse")
    echo "$gib GiB: source $(awk '{ printf "%.2f", ($14 + $15) / 100 }' "/proc/$server/stat") CPU s," \
        "$(awk '/VmHWM/ { print int($2 / 1024) }' "/proc/$server/status") MiB;" \
        "target $(awk '{ printf "%.2f CPU s, %d MiB", $1 + $2, $3 / 1024 }' used)," \
        "$(du -k "target-$gib/sparse" | cut -f1) KiB on its disk"
    kill "$server"
    wait "$server" || true
    server=''
done
