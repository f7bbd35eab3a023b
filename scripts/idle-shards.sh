#!/bin/bash
# Measures the processor time of three idle nodes.
#
#   scripts/idle-shards.sh [SHARDS...]
#
# For each number of shards (8, 128 and 1024 unless told), the script founds a cluster on loopback, waits until it is
# idle, and prints the processor time that each node takes in a minute, in per cent of one core. Then it kills the
# founder, and prints the time until the others take changes. 1,024 shards take 49 GiB of disk.
#
# RINGWAY names another program than the one of the release build, and SECONDS_IDLE another length than 60 s.
set -euo pipefail
cd "$(dirname "$0")/.."
if [ -z "${RINGWAY:-}" ]; then
    cargo build --release
    RINGWAY=target/release/ringway
fi
RINGWAY=$(realpath "$RINGWAY")
length=${SECONDS_IDLE:-60}
root=$(mktemp -d)
nodes=()
trap 'kill "${nodes[@]}" 2> /dev/null || true; wait; rm -rf "$root"' EXIT

# Prints the processor time of a process in hundredths of a second.
used() {
    awk '{ print $14 + $15 }' "/proc/$1/stat"
}

# ready PORT EVENT: waits until every shard of a node is ready, and prints the time.
ready() {
    until "$RINGWAY" status --check --endpoint "127.0.0.1:$1" > "$dir/status" 2>&1; do
        [ "$SECONDS" -lt 600 ] || { tail "$dir/status" >&2; exit 1; }
        sleep 1
    done
    echo "$count shards: ready $SECONDS s after $2"
}

counts=("$@")
[ $# -gt 0 ] || counts=(8 128 1024)
for count in "${counts[@]}"; do
    dir=$root/$count
    "$RINGWAY" config init "$dir" --shards "$count" --root "$dir/data" \
        --member 127.0.0.1:29400 --member 127.0.0.1:29410 --member 127.0.0.1:29420 > "$root/made"
    nodes=() SECONDS=0
    for node in 1 2 3; do
        "$RINGWAY" node --config "$dir/node-$node.toml" --bootstrap-node 1 \
            > "$dir/$node.out" 2> "$dir/$node.log" &
        nodes+=($!)
    done
    ready 29401 "the start"
    # The groups of an idle cluster sleep after a few seconds.
    sleep 30
    before=()
    for node in "${nodes[@]}"; do before+=("$(used "$node")"); done
    sleep "$length"
    for at in 0 1 2; do
        spent=$(($(used "${nodes[$at]}") - before[at]))
        memory=$(awk '/VmRSS/ { print int($2 / 1024) }' "/proc/${nodes[$at]}/status")
        echo "$count shards, node $((at + 1)): $(awk "BEGIN { printf \"%.1f\", $spent / $length }") % of a core," \
            "$memory MiB"
    done
    kill -9 "${nodes[0]}"
    wait "${nodes[0]}" 2> /dev/null || true
    nodes=("${nodes[@]:1}") SECONDS=0
    for shard in 0 $((count / 2)) $((count - 1)); do
        until "$RINGWAY" delete --yes absent --shard "$shard" --endpoint 127.0.0.1:29411 --secret-file "$dir/secret" \
            > /dev/null; do
            [ "$SECONDS" -lt 60 ] || exit 1
            sleep 1
        done
    done
    echo "$count shards: three shards have taken a change $SECONDS s after the founder was killed"
    kill "${nodes[@]}"
    wait "${nodes[@]}" || true
    rm -rf "$dir"
done
