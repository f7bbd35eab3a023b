#!/bin/bash
# Measures how a follower that is far behind catches up, with real processes: once by the manifest's snapshot, once by
# the log.
#
#   scripts/far-behind.sh [--entries 20000] [--again 2000] [--writers 4] [--dir DIR]
#
# Three nodes share one shard with files of a few bytes. The script measures these cases:
# 1. Node 3 is killed when it is ready. Node 1 registers --entries files, in so many log entries that the leader's log
#    no longer reaches back to node 3's last entry. Node 3 starts, and the time runs until it has installed all files.
# 2. Node 3 is killed again. --again more files are registered in few entries, and node 3 catches up by the log.
# 3. Node 3 is stopped and starts with nothing missing, then again with one file missing.
# 4. Node 3 is suspended (SIGSTOP) while one file is registered.
#
# At the end, the script compares the files of node 3 with those of node 1. For each case it prints:
# - the way in which the leader expects to bring node 3 up to date: snapshot or log
# - the time until node 3 answers, and until it has all files
# - the peak memory of node 3 and its CPU seconds
set -euo pipefail
entries=20000 again=2000 writers=4 dir=$(mktemp -d)
while [ $# -gt 0 ]; do
    case $1 in
        --entries) entries=$2 ;; --again) again=$2 ;; --writers) writers=$2 ;;
        --dir) dir=$2/far-behind.$$; mkdir -p "$dir" ;;
        *) echo "usage: $0 [--entries N] [--again N] [--writers N] [--dir DIR]" >&2; exit 2 ;;
    esac
    shift 2
done
nodes=3
command -v openssl >/dev/null || { echo "skipped: far-behind, as the machine lacks openssl"; exit 0; }
. "$(dirname "$0")/nodes.sh"
# Number of log entries that are kept before a snapshot: src/base/limits/raft.rs.
kept=$(sed -n 's/^pub const LOG_ENTRIES_KEPT: u64 = \([0-9]*\);/\1/p' src/base/limits/raft.rs)
batch=$((entries / (kept + kept / 2) + 1))
echo "far-behind: $entries files by $batch an entry, $("$ringway" --version), Linux $(uname -r), $(nproc) processors, in $dir"
mkdir "$dir/nothing"
found_cluster --import "$dir/nothing"
for node in 1 2 3; do
    # With this setting the leader has a snapshot beyond node 3's last entry, but does not write snapshots all the time.
    sed -i 's/^\[raft\]$/&\nsnapshot_entries = 1000/' "$root/node-$node/node.toml"
    grep -q '^snapshot_entries' "$root/node-$node/node.toml" || fail "the configuration has no [raft]"
done
status() { "$ringway" status --endpoint "${admin[$1]}" --secret-file "$root/secret" -o json; }
leads() { status 1 2>/dev/null | grep -q '"group":1,"role":"leader"'; }
# make NAME COUNT: creates COUNT different files at node 1, a thousand per folder.
make() {
    local folder
    for folder in $(seq 0 $((($2 - 1) / 1000))); do
        mkdir -p "$root/node-1/shard-0000/segments/$1/$folder"
        seq -f "$1 %.0f" $((folder * 1000)) $((folder * 1000 + 999 < $2 ? folder * 1000 + 999 : $2 - 1)) |
            split -l 1 -a 3 -d - "$root/node-1/shard-0000/segments/$1/$folder/"
    done
    sync -f "$root"
}
# write_some WRITER NAME COUNT BATCH: registers this writer's share of the batches.
write_some() {
    local at number paths
    for ((at = $1 * $4; at < $3; at += writers * $4)); do
        paths=''
        for ((number = at; number < at + $4 && number < $3; number++)); do
            printf -v paths '%s,"%s/%d/%03d"' "$paths" "$2" $((number / 1000)) $((number % 1000))
        done
        until request "${admin[1]}" POST /v1/change '{"shard":0,"kind":"register","paths":['"${paths#,}"'],"reason":"",
            "durability":"committed","timeout_millis":30000}'; do
            [ $SECONDS -lt 3600 ] || exit 1
            sleep 0.1
        done
    done
}
# register NAME COUNT BATCH: registers COUNT files, BATCH of them per log entry, and prints the rate.
register() {
    local writer tasks=() task began=${EPOCHREALTIME/[.,]/}
    for ((writer = 0; writer < writers; writer++)); do write_some $writer "$1" "$2" "$3" & tasks+=($!); done
    for task in "${tasks[@]}"; do wait "$task" || fail "files were not registered"; done
    took=$((${EPOCHREALTIME/[.,]/} - began))
    echo "$2 registered at node 1, $3 an entry: $((took / 1000)) ms, $(($2 * 1000000 / took)) a second"
}
# Prints how the leader expects to bring node 3 up to date: snapshot or log.
way() { status 1 | grep -o '"node":3,"address".*' | grep -o '"group":1,"voter":[a-z]*,"installed":[0-9a-z]*,"way":"[a-z]*"' | head -1 | sed 's/.*"way":"\(.*\)"/\1/'; }
sync_node() { "$ringway" sync --endpoint "${admin[$1]}" --secret-file "$root/secret" --within 3000 --attempts 1 -q -o json; }
# come WHAT [WAY]: starts node 3 and waits until it has all files.
come() {
    local seen began synced memory cpu
    seen=$(way)
    [ -z "${2:-}" ] || [ "$seen" = "$2" ] || fail "the leader would bring node 3 by $seen, not by $2"
    began=${EPOCHREALTIME/[.,]/}
    start 3
    wait_for request "${admin[3]}" GET /livez
    answered=$((${EPOCHREALTIME/[.,]/} - began))
    synced=$(sync_node 3)
    took=$((${EPOCHREALTIME/[.,]/} - began))
    wait_for ready 3
    memory=$(awk '/VmHWM/ {print int($2 / 1024)}' "/proc/${pid[3]}/status")
    cpu=$(awk -v hertz="$(getconf CLK_TCK)" '{printf "%.1f", ($14 + $15) / hertz}' "/proc/${pid[3]}/stat")
    echo "$1: by $seen; answers after $((answered / 1000)) ms, has all after $((took / 1000)) ms; peak $memory MiB, $cpu CPU s; $synced"
}

for node in 1 2 3; do start "$node"; done
wait_for all_ready
leads || "$ringway" transfer-leader --endpoint "${admin[1]}" --secret-file "$root/secret" --group 1 --to 1
wait_for leads
kill -9 "${pid[3]}"; gone 3
make first "$entries"
register first "$entries" "$batch"
come "far behind" snapshot
kill -9 "${pid[3]}"; gone 3
make again "$again"
register again "$again" $((again / 100 + 1))
come "a little behind" log
kill -15 "${pid[3]}"; gone 3
come "nothing missing, restarted"
kill -15 "${pid[3]}"; gone 3
make one 1
register one 1 1
come "one missing, restarted" log
kill -STOP "${pid[3]}"
make other 1
register other 1 1
began=${EPOCHREALTIME/[.,]/}
kill -CONT "${pid[3]}"
until cmp -s "$root/node-1/shard-0000/segments/other/0/000" "$root/node-3/shard-0000/segments/other/0/000"; do
    [ $SECONDS -lt 7200 ] || fail "node 3 does not get the file"
    sleep 0.001
done
took=$((${EPOCHREALTIME/[.,]/} - began))
began=${EPOCHREALTIME/[.,]/}
synced=$(sync_node 3)
echo "one missing, stood still: stands there after $((took / 1000)) ms; a sync, which looks through the whole manifest, takes $(((${EPOCHREALTIME/[.,]/} - began) / 1000)) ms; $synced"
diff -rq --exclude=.ringway "$root/node-1/shard-0000/segments" "$root/node-3/shard-0000/segments" >"$dir/differs" ||
    fail "node 3 has other files: $(head -1 "$dir/differs")"
echo "node 3 has the same $((entries + again + 2)) files as node 1"
finish
pid=()
rm -rf "$dir"
