#!/bin/bash
# Measures the processor time that a node takes for a watched directory in which nothing changes.
#
#   scripts/idle-directory.sh [FILES]
#
# The script fills a directory with small files (200,000 unless told), 200 to a folder, and waits until one node has
# registered them. It prints the processor time of the watching thread and of the whole node, in per cent of one core.
# A node without a watched directory runs beside it, for comparison.
# Then the script writes a file, and prints the time until that is registered.
#
# RINGWAY names another program than the one of the release build, and SECONDS_IDLE another length than 1,800 s. A
# shorter one may miss the rare walks of an idle directory. With MARKERS=1, the directory is replicated as cuts.
set -euo pipefail
cd "$(dirname "$0")/.."
files=${1:-200000} length=${SECONDS_IDLE:-1800}
if ! [[ $files =~ ^[1-9][0-9]*$ && $length =~ ^[1-9][0-9]*$ ]]; then
    echo "FILES and SECONDS_IDLE take a number from 1 on, not $files and $length" >&2
    exit 2
fi
if [ -z "${RINGWAY:-}" ]; then
    cargo build --release
    RINGWAY=target/release/ringway
fi
RINGWAY=$(realpath "$RINGWAY")
root=$(mktemp -d) node='' bare=
trap 'kill $node $bare 2> /dev/null || true; wait; rm -rf "$root"' EXIT

# Prints the processor time of a process or thread below /proc, in hundredths of a second.
used() {
    awk '{ print $14 + $15 }' "$1/stat"
}

section="quiet_seconds = 1" name=ringway-watch
[ -z "${MARKERS:-}" ] || section='markers = ["last", "new"]' name=ringway-cuts
is_registered() {
    if [ -n "${MARKERS:-}" ]; then
        "$RINGWAY" cuts wait --endpoint 127.0.0.1:29431 --secret-file "$root/node/secret"
    else
        "$RINGWAY" segments --after g --endpoint 127.0.0.1:29431 --secret-file "$root/node/secret" | grep -q "$1"
    fi
}

# registered PATH PAUSE: waits until a file is registered whose path comes after those of the folders.
registered() {
    until is_registered "$1" > /dev/null 2>&1; do
        kill -0 "$node" || { tail "$root/log" >&2; exit 1; }
        sleep "$2"
    done
}

mkdir "$root/watched"
for ((number = 0; number < files; number++)); do
    folder=$root/watched/folder-$((number / 200))
    ((number % 200)) || mkdir "$folder"
    echo "$number" > "$folder/file-$number"
done
# The node registers files in the order of their paths.
echo > "$root/watched/last"
"$RINGWAY" config init "$root/node" --shards 1 --root "$root/data" --member 127.0.0.1:29430 > "$root/made"
printf '\n[segments]\n0 = "%s"\n[register.0]\n%s\n' "$root/watched" "$section" >> "$root/node/node-1.toml"
sleep 2
SECONDS=0
"$RINGWAY" node --config "$root/node/node-1.toml" --bootstrap-node 1 > "$root/out" 2> "$root/log" &
node=$!
registered last 1
echo "$files files: registered after $SECONDS s"
"$RINGWAY" config init "$root/bare" --shards 1 --root "$root/none" --member 127.0.0.1:29440 > "$root/made"
"$RINGWAY" node --config "$root/bare/node-1.toml" --bootstrap-node 1 > "$root/bare.log" 2>&1 &
bare=$!
sleep 30

thread=$(dirname "$(grep -lx "$name" /proc/$node/task/*/comm)")
before=("$(used "$thread")" "$(used /proc/$node)" "$(used /proc/$bare)")
sleep "$length"
share() {
    awk "BEGIN { printf \"%.2f\", ($(used "$1") - $2) / $length }"
}
echo "$files files, idle for $length s: the watching thread takes $(share "$thread" "${before[0]}") % of a core," \
    "and the whole node $(share /proc/$node "${before[1]}") %"
echo "a node without a watched directory takes $(share /proc/$bare "${before[2]}") %"

began=$(date +%s%3N)
echo > "$root/watched/new"
registered new 0.05
echo "$files files: a new file is registered after $(($(date +%s%3N) - began)) ms, with $section"
