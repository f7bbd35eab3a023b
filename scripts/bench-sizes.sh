#!/usr/bin/env bash
# Measures how a directory gets onto three nodes, into a backup and out of it. Two binaries can take turns.
#
#   scripts/bench-sizes.sh [--works "cp import cut pull backup"] [--rounds 3] [--baseline BINARY] [--dir DIR]
#                          KIB COUNT | DIRECTORY
#
# The files are COUNT random ones of KIB each, or the regular files of a directory.
# - cp: three copies by `cp -r --reflink=never`, and one syncfs
# - import: `up --import` onto three nodes with two shards, with their start and stop
# - cut: `up --watch` onto three nodes, in the same way
# - pull: one copy by `pull`
# - backup: `backup create` from one node, `backup restore --to`, and a restore into a new node
#
# Each row has medians: seconds, CPU seconds of the whole machine, and flushes of the disk for 100 files.
# RINGWAY names a binary to measure instead of a new release build.
set -euo pipefail
works='cp import pull backup' rounds=3 baseline='' dir=${TMPDIR:-/tmp} server=''
usage() { sed -n '4,5s/^# *//p' "$0" >&2; exit 2; }
while [[ ${1-} == --* ]]; do
    [ $# -gt 1 ] || usage
    case $1 in
        --works) works=$2 ;; --rounds) rounds=$2 ;; --baseline) baseline=$(realpath "$2") ;; --dir) dir=$2 ;;
        *) usage ;;
    esac
    shift 2
done
[ $# = 2 ] || { [ $# = 1 ] && [ -d "$1" ]; } || usage
if [ -z "${RINGWAY-}" ]; then
    RINGWAY=$(cd "$(dirname "$0")/.." && cargo build --release --quiet --bin ringway &&
        realpath "${CARGO_TARGET_DIR:-target}/release/ringway")
fi
RINGWAY=$(realpath "$RINGWAY")
work=$(realpath "$(mktemp -d "$dir/bench-sizes.XXXXXX")")
trap 'stop; cd /; rm -rf "$work"' EXIT

stop() {
    [ -z "$server" ] || { kill "$server" && wait "$server"; } || true
    server=''
}

# start TEXT COMMAND...: runs a server until `stop`, and waits until it has printed the text.
start() {
    "${@:2}" >server.log 2>&1 </dev/null &
    server=$!
    until grep -qs "$1" server.log; do
        kill -0 "$server" 2>/dev/null || { cat server.log >&2; exit 1; }
        sleep 0.1
    done
}

# Prints the time, the busy ticks of all processors, and the flushes of the disk.
counters() {
    local stat
    stat=/sys/dev/block/$(stat -c %Hd:%Ld .)/stat
    echo "$EPOCHREALTIME $(awk '/^cpu / { print $2 + $3 + $4 + $7 + $8 }' /proc/stat)" \
        "$(awk '{ print $16 }' "$stat" 2>/dev/null || echo 0)"
}

# measure WORK COMMAND...
measure() {
    local before
    sync -f .
    before=$(counters)
    "${@:2}" >out 2>&1 </dev/null || { cat out >&2; exit 1; }
    echo "$1 $name $before $(counters)" >>"$work/rows"
}

# On XFS a plain `cp` shares the extents, and writes no content.
copy() { cp -r --reflink=never ../files "$1"; }
three_copies() { copy 1 && copy 2 && copy 3 && sync -f .; }

run() {
    local one_node=("$ringway" up --nodes 1 --shards 2)
    case $1 in
        cp) [ "$name" = baseline ] || measure cp three_copies ;;
        import) measure import "$ringway" up --shards 2 --root root --import ../files --exit-when-synced ;;
        cut)
            mkdir engine && cp -r ../files engine/db && echo '{}' >engine/db/meta.json
            measure cut "$ringway" up --root root --watch engine/db --engine tantivy --exit-when-synced ;;
        pull)
            "$ringway" secret new secret >/dev/null
            start '127\.0\.0\.1:' "$ringway" serve ../files --listen 127.0.0.1:0 --secret-file secret --cache ../"$name"
            measure pull "$ringway" pull "$(grep -om1 '127\.0\.0\.1:[0-9]*' server.log)" copy --secret-file secret
            stop ;;
        backup)
            start 'until Ctrl' "${one_node[@]}" --root old --import ../files
            measure backup "$ringway" backup create backups --secret-file old/secret \
                --endpoint "$(sed -n 's/^admin = "\(.*\)"/\1/p' old/node-1/node.toml)"
            stop
            measure restore-to "$ringway" backup restore backups --to plain
            mkdir empty
            start 'until Ctrl' "${one_node[@]}" --root new --import empty
            measure restore "$ringway" backup restore backups --config new/node-1/node.toml
            stop ;;
        *) usage ;;
    esac
}

if [ $# = 1 ]; then
    cp -r "$1/." "$work/files" && find "$work/files" ! -type f ! -type d -delete
else
    for ((first = 0; first < $2; first += 1000)); do
        mkdir -p "$work/files/$first"
        head -c $((($2 - first < 1000 ? $2 - first : 1000) * $1))K /dev/urandom | split -b "$1"K - "$work/files/$first/"
    done
fi
count=$(find "$work/files" -type f | wc -l)
echo "$count files, $(du -sm --apparent-size "$work/files" | cut -f1) MiB; medians of $rounds rounds"
for ((round = 0; round < rounds; round++)); do
    for one in $works; do
        for name in ringway ${baseline:+baseline}; do
            if [ "$name" = ringway ]; then ringway=$RINGWAY; else ringway=$baseline; fi
            cd "$(mktemp -d "$work/run.XXXXXX")"
            run "$one"
            # ext4 without a journal creates files slowly after many removals, so these are only emptied.
            find . -type f -size +32k -exec truncate -s 0 {} +
        done
    done
done
python3 - "$work/rows" "$count" "$(getconf CLK_TCK)" <<'PYTHON'
import sys
from statistics import median

rows = {}
for work, name, *numbers in map(str.split, open(sys.argv[1])):
    rows.setdefault((work, name), []).append([float(b) - float(a) for a, b in zip(numbers, numbers[3:])])
print(f"{'work':11}{'binary':9}{'s':>8}{'CPU s':>8}{'flushes':>9}")
for (work, name), runs in sorted(rows.items()):
    seconds, ticks, flushes = map(median, zip(*runs))
    cpu, name = ticks / int(sys.argv[3]), "-" if work == "cp" else name
    print(f"{work:11}{name:9}{seconds:8.2f}{cpu:8.2f}{100 * flushes / int(sys.argv[2]):9.1f}")
PYTHON
