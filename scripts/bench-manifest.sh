#!/bin/bash
# Compares durable registrations and puts of Ringway with durable puts of etcd, alternating in one run on one disk.
#
#   scripts/bench-manifest.sh [--seconds 3] [--rounds 3] [--nodes "1 3"] [--in-flight "1 256"] [--connections 4]
#                             [--ways "etcd register queue delete put"] [--dir DIR] [--programs DIR] [--install]
#
# All nodes of a cluster are on this machine and on the disk of DIR. Each measurement has its own nodes and files. One
# client sends requests to the leader: --in-flight of them at a time, for --seconds, after a warm-up of half a second.
# - etcd: puts of 288 bytes by gRPC, each durable in the log of a majority (benches/etcd.rs). With more than one in
#   flight, they use as many connections as --connections says, because Go's server reads each with one goroutine.
# - register: registrations of a sealed, synced file of 4 KiB each, by the engine's API in one process
#   (benches/commits.rs). The file is hashed and pinned, and its entry is durable in the log of a majority.
# - delete: deletions of a path without a file. The log gets the same entry, but no file is involved.
# - queue: the same files as for register, through the registrar. The latency is the time until a change is durable on
#   this node. The rate counts until the last change is registered.
# - put: at most 10,000 puts of 4 KiB from memory, without a warm-up (benches/landed.rs). The rate counts until every
#   node has every file on its disk.
#
# Both systems flush a log once for all waiting entries. The output has the medians of the rounds. CPU time is that of
# the whole machine, including the clients; flushes are those of the disk. --install installs Debian's etcd with apt-get
# (needs root). --programs names a folder with the built benchmarks `commits`, `etcd` and `landed`.
set -euo pipefail
seconds=3 rounds=3 nodes='1 3' in_flight='1 256' connections=4 dir='' install=''
ways='etcd register queue delete put' programs=''
usage() { sed -n '4,5s/^# *//p' "$0" >&2; exit 2; }
while [ $# -gt 0 ]; do
    case $1 in
        --install) install=1; shift; continue ;;
        --seconds|--rounds|--nodes|--in-flight|--connections|--dir|--ways|--programs) [ $# -gt 1 ] || usage ;;
        *) usage ;;
    esac
    case $1 in
        --seconds) seconds=$2 ;; --rounds) rounds=$2 ;; --nodes) nodes=$2 ;; --in-flight) in_flight=$2 ;;
        --connections) connections=$2 ;; --dir) dir=$2/bench-manifest.$$ ;; --ways) ways=$2 ;;
        --programs) programs=$(realpath "$2") ;;
    esac
    shift 2
done
missing=''
if [ -n "$install" ]; then
    apt-get install -y -q --no-install-recommends etcd-server etcd-client >/dev/null ||
        echo "bench-manifest: apt-get has no etcd" >&2
fi
for tool in etcd etcdctl; do [ -n "$(type -P $tool)" ] || missing="$missing $tool"; done
cd "$(dirname "$0")/.."
# built NAME: prints the path of a benchmark's program.
built() {
    [ -z "$programs" ] || { echo "$programs/$1"; return; }
    cargo bench -p ringway-benches --quiet --no-run --bench "$1" --message-format=json |
        sed -n 's/.*"name":"'"$1"'".*"executable":"\([^"]*\)".*/\1/p' | tail -1
}
commits=$(built commits) rival=$(built etcd) landed=$(built landed)
[ -n "$dir" ] || dir=$(mktemp -d)
mkdir -p "$dir"
started=()
stop() {
    [ ${#started[@]} -eq 0 ] || { kill "${started[@]}" && wait "${started[@]}"; } 2>/dev/null || true
    started=()
}
finish() { stop; rm -rf "$dir"; }
trap finish EXIT

# etcd_up N: starts N nodes of etcd and sets `leader` to the address of their leader.
etcd_up() {
    local node members='' endpoints='' tries=0
    for node in $(seq "$1"); do
        members=$members${members:+,}n$node=http://127.0.0.1:$((18750 + node))
        endpoints=$endpoints${endpoints:+,}127.0.0.1:$((18740 + node))
    done
    for node in $(seq "$1"); do
        etcd --name "n$node" --data-dir "$dir/etcd-$node" --listen-client-urls "http://127.0.0.1:$((18740 + node))" \
            --advertise-client-urls "http://127.0.0.1:$((18740 + node))" --initial-cluster "$members" --log-level error \
            --listen-peer-urls "http://127.0.0.1:$((18750 + node))" \
            --initial-advertise-peer-urls "http://127.0.0.1:$((18750 + node))" >"$dir/etcd-$node.log" 2>&1 &
        started+=($!)
    done
    leader=''
    until [ -n "$leader" ]; do
        leader=$(ETCDCTL_API=3 etcdctl --endpoints "$endpoints" endpoint status 2>/dev/null |
            awk -F', ' '$5 == "true" {print $1}') || true
        tries=$((tries + 1))
        [ $tries -lt 100 ] || { echo "no leader within 10 s" >"$dir/error"; return 1; }
        [ -n "$leader" ] || sleep 0.1
    done
}
run_etcd() {
    local status=0 lanes=$connections
    [ "$2" -ge "$lanes" ] || lanes=$2
    etcd_up "$1" &&
        "$rival" "$leader" --dir "$dir" --seconds "$seconds" --in-flight "$2" --connections "$lanes" \
            >"$dir/out" 2>"$dir/error" || status=$?
    stop
    rm -rf "$dir"/etcd-*
    return $status
}
# All files stay until the end: ext4 does not reuse the inode of a removed file for minutes, and searches longer and
# longer for others.
run_ringway() {
    local program=("$commits" --case "$3")
    [ "$3" != put ] || program=("$landed" --put --files 10000)
    turn=$((turn + 1))
    mkdir "$dir/ringway-$turn"
    "${program[@]}" --dir "$dir/ringway-$turn" --seconds "$seconds" --nodes "$1" --in-flight "$2" \
        >"$dir/out" 2>"$dir/error"
}
# measure WAY NODES IN_FLIGHT: appends one sample, or an entry to the failures.
measure() {
    sync -f "$dir"
    if [ "$1" = etcd ]; then set -- "$@" run_etcd; else set -- "$@" run_ringway; fi
    if ! "$4" "$2" "$3" "$1"; then
        echo "$1 $2 $3 $(tail -1 "$dir/error")" >>"$dir/failures"
        return
    fi
    sed -n "s/^figures /$1 $2 $3 /p" "$dir/out" >>"$dir/samples"
}
: >"$dir/samples"
: >"$dir/failures"
turn=0
[ -z "$missing" ] || ways=${ways/etcd/}
for _ in $(seq "$rounds"); do
    for count in $nodes; do
        for flight in $in_flight; do
            for way in $ways; do measure "$way" "$count" "$flight"; done
        done
    done
done

median() {
    awk -v of="$1 $2 $3" -v c="$4" '$1 " " $2 " " $3 == of {print $c}' "$dir/samples" | sort -n |
        awk '{v[NR] = $1} END {print v[int((NR + 1) / 2)]}'
}
echo "# $rounds rounds of $seconds s, medians, $(stat -f -c %T "$dir"), $connections connections to etcd"
echo "# $(uname -sr), $(nproc) cores, $(sed -n 's/^model name.*: //p' /proc/cpuinfo | head -1)"
[ -z "$(type -P etcd)" ] || echo "# $(etcd --version | head -1)"
[ -z "$missing" ] || echo "# not installed here:$missing (--install)"
printf '%5s %9s %-9s %9s %9s %9s %12s %12s %8s\n' nodes 'in flight' '' 'a second' 'p50 ms' 'p99 ms' 'CPU s/10,000' 'flushes/100' 'of etcd'
for count in $nodes; do
    for flight in $in_flight; do
        for way in $ways; do
            if grep -q "^$way $count $flight " "$dir/failures"; then
                printf '%5s %9s %-9s failed: %s\n' "$count" "$flight" "$way" \
                    "$(grep "^$way $count $flight " "$dir/failures" | head -1 | cut -d' ' -f4-)"
                continue
            fi
            rate=$(median "$way" "$count" "$flight" 5)
            [ "$way" != etcd ] || base=$rate
            printf '%5s %9s %-9s %9s %9.2f %9.2f %12.2f %12.1f %8s\n' "$count" "$flight" "$way" "$rate" \
                "$(median "$way" "$count" "$flight" 6)" "$(median "$way" "$count" "$flight" 7)" \
                "$(median "$way" "$count" "$flight" 8)" "$(median "$way" "$count" "$flight" 9)" \
                "$(awk -v r="$rate" -v b="${base:-0}" 'BEGIN{if (b > 0) printf "%.2f", r / b; else print "-"}')"
        done
    done
done
