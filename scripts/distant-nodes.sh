#!/bin/bash
# Measures three nodes that are far from each other: the time from a registration until all of them have the file.
#
#   scripts/distant-nodes.sh [ROUND_TRIP_MS [LOSS_PERCENT]]
#
# The defaults are 50 ms and 0.1 %. The nodes run in a network namespace of their own, which needs root. RINGWAY names
# another program than the one of the release build.
set -euo pipefail
cd "$(dirname "$0")/.."
if [ -z "${IS_DISTANT:-}" ]; then
    [ -n "${RINGWAY:-}" ] || cargo build --release
    IS_DISTANT=1 exec unshare -n scripts/distant-nodes.sh "$@"
fi
ringway=$(realpath "${RINGWAY:-target/release/ringway}")
dir=$(mktemp -d) started=()
trap 'kill "${started[@]}"; wait; rm -rf "$dir"' EXIT
ip link set lo up
scripts/distant.py 10.9.0.1 10.9.0.2 "${1:-50}" "${2:-0.1}" >"$dir/distant" &
started+=($!)
cd "$dir"
timeout 10 sh -c 'until [ -s distant ]; do sleep 0.1; done'
"$ringway" secret new secret >/dev/null
for node in 1 2 3; do
    cat >"$node.toml" <<END
cluster = "5d2fc2f1b0e44a3c9a5e6b7081c2d3e4"
node = $node
root = "$dir/$node"
listen = "10.9.0.1:740$node"
admin = "127.0.0.1:750$node"
secret_file = "secret"
plain_beyond_loopback = true
shards = 1
members = { 1 = "10.9.0.2:7401", 2 = "10.9.0.2:7402", 3 = "10.9.0.2:7403" }
END
    "$ringway" node --config "$node.toml" --bootstrap-node 1 >"$node.log" 2>&1 &
    started+=($!)
done
for _ in $(seq 60); do
    sleep 1
    "$ringway" status --check --endpoint 127.0.0.1:7501 >/dev/null 2>&1 && break
done
for kib in 4 32768; do
    for round in 1 2 3 4 5; do
        file=shard-0000/segments/$kib-$round
        head -c "${kib}K" /dev/urandom >"1/$file"
        sync "1/$file"
        begun=$(date +%s%N)
        "$ringway" register --endpoint 127.0.0.1:7501 --secret-file secret --durability all "$kib-$round" >/dev/null
        echo $((($(date +%s%N) - begun) / 1000000)) >>"times-$kib"
        cmp "1/$file" "2/$file"
        cmp "1/$file" "3/$file"
    done
    echo "$kib KiB on all three nodes after: $(sort -n "times-$kib" | xargs) ms"
done
