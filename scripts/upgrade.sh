#!/bin/bash
# Upgrades a released cluster to this build, during registrations.
#
#   scripts/upgrade.sh [--from f0f0598d] [--rounds 1] [--seed N] [--dir DIR]
#
# The script builds the older commit from git, or takes the binary that RELEASED names. Each round has three nodes. A
# node that does not stop within 10 seconds is killed. At the end every acknowledged file must exist on every node with
# the same content, and the older build must refuse the nodes' roots.
#
# From the last release, each build first pulls a directory from the other one's `serve`. The nodes are then replaced
# one by one, in a random order. The first of them goes back to the older build once. One node is killed at a random
# moment after its start. The level cannot be raised while a node of the older build runs, and is raised afterwards. No
# registration may take longer than 2 seconds to commit.
#
# From an earlier release, the first replaced node must wait and leave its root unchanged. All nodes are then stopped,
# and two of them are lifted. They must refuse the third one until it has this build, too.
set -euo pipefail
from=f0f0598d rounds=1 seed=$$ base=$(mktemp -d) nodes=3 most_millis=2000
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
load=''
end() {
    [ -z "$load" ] || kill "$load" 2>/dev/null || true
    finish
}
trap end EXIT

millis() { echo $((${EPOCHREALTIME/[.,]/} / 1000)); }
# load BINARY PREFIX: registers one file after another. If a node does not take a registration, the next node gets it.
load() {
    local client=$1 round=0 node begun took name
    while true; do
        round=$((round + 1)) name=load/$2-$round begun=$(millis) node=$((RANDOM % nodes + 1))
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
begin_load() {
    load "$@" &
    load=$!
    pause 1
}
end_load() {
    kill "$load"; wait "$load" 2>/dev/null || true; load=''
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

roll() {
    local node longest
    begin_load "$ringway" rolling
    replace "${order[0]}" "$ringway"
    replace "${order[0]}" "$released"
    replace "${order[0]}" "$ringway"
    if raise_level >/dev/null 2>"$dir/held"; then fail "the level was raised while an older build runs"; fi
    for node in "${order[@]:1}"; do
        grep -q "node $node: its build has level" "$dir/held" || fail "node $node is not named: $(cat "$dir/held")"
    done
    for node in "${order[@]:1}"; do replace "$node" "$ringway"; done
    raise_level
    pause 1
    end_load
    longest=$(sort -n "$dir/waits" | tail -1)
    echo "the longest wait was $longest ms"
    [ "$longest" -le $most_millis ] || fail "a registration waited $longest ms"
}

# has_logged WORDS NODE…: succeeds if one of the nodes has logged the words.
has_logged() {
    local node
    for node in "${@:2}"; do ! grep -qF "$1" "$dir/node-$node.log" || return 0; done
    return 1
}
# digests NODE: prints the digest of each file that Ringway keeps in the node's root.
digests() {
    find "$root/node-$1" -type f ! -name 'node.toml*' -print0 | sort -z | xargs -0 sha256sum
}

lift() {
    local first=${order[0]} second=${order[1]} late=${order[2]} node
    # The earlier releases refuse the tokens of this build's commands.
    begin_load "$released" old
    sleep 1
    end_load
    stop "$first"
    digests "$first" >"$dir/before"
    start "$first" "$ringway"
    wait_for has_logged "runs an older version" "$first"
    stop "$first"
    digests "$first" | diff "$dir/before" - || fail "node $first has changed its root while it waited"
    start "$first" "$released"
    wait_for all_ready

    # An earlier release acknowledges a file with one copy, so the node that stays away registers none before it stops.
    stop "$late"
    begin_load "$released" unequal
    sleep 1
    end_load
    for node in "$first" "$second"; do stop "$node"; : >"$dir/node-$node.log"; done
    for node in "$first" "$second"; do start "$node" "$ringway"; done
    for node in "$first" "$second"; do wait_for ready "$node"; done
    has_logged "the cluster is lifted" "$first" "$second" || fail "the nodes are ready without a lift"

    begin_load "$ringway" lifted
    start "$late" "$released"
    wait_for has_logged "runs an older version" "$first" "$second"
    if ready "$late"; then fail "the older build is ready in a lifted cluster"; fi
    victim=$late
    replace "$late" "$ringway"
    end_load
}

if [[ $("$released" --version) == *" 0.1.19"* ]]; then
    upgrade=roll
    "$ringway" secret new "$base/secret" >/dev/null
    pull_from "$ringway" "$released"
    pull_from "$released" "$ringway"
    echo "the older pull works with this serve, and the other way round"
else
    upgrade=lift
fi

for round in $(seq "$rounds"); do
    dir=$base/$round root=$dir/root victim=$((RANDOM % nodes + 1))
    mkdir -p "$dir"
    : >"$dir/acknowledged"; : >"$dir/made"; : >"$dir/waits"
    this=$ringway ringway=$released
    found_cluster
    ringway=$this
    for node in $(seq "$nodes"); do start "$node" "$released"; done
    wait_for all_ready
    # `up` may end before the new cluster has the level of its release. The first release has no such command.
    if "$released" members raise-level --help >/dev/null 2>&1; then
        wait_for "$released" members raise-level --endpoint "${admin[1]}" --secret-file "$root/secret" >/dev/null
    fi
    mapfile -t order < <(seq "$nodes" | shuf --random-source=<(yes "$seed-$round"))
    "$upgrade"
    stop_all_and_check >/dev/null
    if "$released" node -q --config "$root/node-1/node.toml" 2>"$dir/refused"; then fail "the older build starts"; fi
    grep -q "this program reads" "$dir/refused" || fail "the older build does not say why: $(cat "$dir/refused")"
    echo "round $round: $(wc -l <"$dir/acknowledged") acknowledged files are on all nodes"
    rm -rf "$dir"
done
rm -rf "$base"
