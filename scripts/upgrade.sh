#!/bin/bash
# Replaces the nodes of a released cluster one by one with nodes of this build, during registrations.
#
#   scripts/upgrade.sh [--from a1a352f] [--rounds 1] [--seed N] [--dir DIR]
#
# First each build pulls a directory from the other one's `serve`.
#
# The script builds the older commit from git, or takes the binary that RELEASED names. In each round, three nodes of
# the older build are replaced in a random order. The first of them goes back to the older build once. One node is
# killed at a random moment after its start. A node that does not stop within 10 seconds is killed, too.
#
# While a node of the older build runs, the level of the cluster cannot be raised. Later it is raised, and the older
# build refuses the nodes' roots. At the end every acknowledged file must exist on every node with the same content, and
# no registration may have taken longer than 2 seconds to commit.
set -euo pipefail
from=a1a352f rounds=1 seed=$$ base=$(mktemp -d) nodes=3 most_millis=2000
while [ $# -gt 0 ]; do
    case $1 in
        --from) from=$2 ;; --rounds) rounds=$2 ;; --seed) seed=$2 ;; --dir) base=$2/upgrade.$$; mkdir -p "$base" ;;
        *) echo "usage: $0 [--from COMMIT] [--rounds N] [--seed N] [--dir DIR]" >&2; exit 2 ;;
    esac
    shift 2
done
dir=$base
. "$(dirname "$0")/nodes.sh"
RANDOM=$seed
released=${RELEASED:-$(pwd)/target/released-$from/release/ringway}
if [ ! -x "$released" ]; then
    sources=$(mktemp -d)
    git archive "$from" | tar -x -C "$sources"
    (cd "$sources" && CARGO_TARGET_DIR=${released%/release/ringway} cargo build --release --quiet)
    rm -rf "$sources"
fi
# This build's commands send tokens that end, and the first releases refuse these.
client=$ringway
"$released" token --help >/dev/null 2>&1 || client=$released
load=''
end() {
    [ -z "$load" ] || kill "$load" 2>/dev/null || true
    finish
}
trap end EXIT

millis() { echo $((${EPOCHREALTIME/[.,]/} / 1000)); }
# Registers one file after another. If a node does not take a registration, the next node gets it.
load() {
    local round=0 node begun took name
    while true; do
        round=$((round + 1)) name=load/$round begun=$(millis) node=$((RANDOM % nodes + 1))
        make_file "$node" "$name"
        # Only a node that has the file can register it, so the file is copied to that node.
        until "$client" register --durability committed --timeout 1 --endpoint "${admin[$node]}" \
            --secret-file "$root/secret" "$name" >/dev/null 2>>"$dir/load.log"; do
            local other=$((node % nodes + 1))
            mkdir -p "$root/node-$other/shard-0000/segments/load"
            cp "$root/node-$node/shard-0000/segments/$name" "$dir/copy" 2>/dev/null &&
                mv -n "$dir/copy" "$root/node-$other/shard-0000/segments/$name"
            node=$other
        done
        took=$(($(millis) - begun))
        echo "$name" >>"$dir/acknowledged"
        echo "$took" >>"$dir/waits"
    done
}
# stop NODE: stops a node as a service manager does.
stop() {
    local until=$((SECONDS + 10))
    kill -TERM "${pid[$1]}"
    while [ -e "/proc/${pid[$1]}" ]; do
        [ $SECONDS -lt $until ] || kill -9 "${pid[$1]}" 2>/dev/null || true
        sleep 0.01
    done
    unset "pid[$1]"
}
# replace NODE BINARY: restarts a node with another binary. If the node is this round's victim, it is also killed at a
# random moment.
replace() {
    stop "$1"
    start "$1" "$2"
    if [ "$1" -eq "$victim" ]; then
        victim=0
        pause 1
        kill -9 "${pid[$1]}"
        gone "$1"
        start "$1" "$2"
    fi
    wait_for ready "$1"
    pause 0.5
}

# raise_level: sends the command to the first node that got this build.
raise_level() {
    "$ringway" members raise-level --endpoint "${admin[${order[0]}]}" --secret-file "$root/secret"
}

# pull_from SERVER CLIENT: one build serves a directory, and the other one pulls it.
pull_from() {
    local served=$base/served address='' server
    rm -rf "$served" "$base/pulled" "$base/cache"
    mkdir -p "$served/folder"
    head -c 3000000 /dev/urandom >"$served/folder/large"
    seq 1000 >"$served/small"
    : >"$base/listening"
    "$1" serve "$served" --listen 127.0.0.1:0 --secret-file "$base/secret" --cache "$base/cache" >"$base/listening" &
    server=$!
    until [ -n "$address" ]; do address=$(sed -n 's/listening on //p' "$base/listening"); sleep 0.05; done
    "$2" pull -q "$address" "$base/pulled" --secret-file "$base/secret" >/dev/null || fail "$2 cannot pull from $1"
    kill "$server"; wait "$server" 2>/dev/null || true
    diff -r --exclude=.ringway "$served" "$base/pulled" || fail "$2 pulled something else from $1"
}
"$ringway" secret new "$base/secret" >/dev/null
pull_from "$ringway" "$released"
pull_from "$released" "$ringway"
echo "the older pull works with this serve, and the other way round"

for round in $(seq "$rounds"); do
    dir=$base/$round root=$dir/root victim=$((RANDOM % nodes + 1))
    mkdir -p "$dir"
    : >"$dir/acknowledged"; : >"$dir/made"; : >"$dir/waits"
    this=$ringway ringway=$released
    found_cluster
    ringway=$this
    for node in $(seq "$nodes"); do start "$node" "$released"; done
    wait_for all_ready
    load &
    load=$!
    pause 1
    order=($(seq "$nodes" | shuf --random-source=<(yes "$seed-$round")))
    replace "${order[0]}" "$ringway"
    replace "${order[0]}" "$released"
    replace "${order[0]}" "$ringway"
    if raise_level >/dev/null 2>"$dir/held"; then fail "the level was raised while an older build runs"; fi
    for old in "${order[@]:1}"; do
        grep -q "node $old: its build has level" "$dir/held" || fail "node $old is not named: $(cat "$dir/held")"
    done
    for node in "${order[@]:1}"; do replace "$node" "$ringway"; done
    raise_level
    pause 1
    kill "$load"; wait "$load" 2>/dev/null || true; load=''
    stop_all_and_check >/dev/null
    if "$released" node -q --config "$root/node-1/node.toml" 2>"$dir/refused"; then fail "the older build starts"; fi
    grep -q "this program reads" "$dir/refused" || fail "the older build does not say why: $(cat "$dir/refused")"
    longest=$(sort -n "$dir/waits" | tail -1)
    echo "round $round: $(wc -l <"$dir/acknowledged") acknowledged files are on all nodes; the longest wait was $longest ms"
    [ "$longest" -le $most_millis ] || fail "a registration waited $longest ms"
    rm -rf "$dir"
done
rm -rf "$base"
