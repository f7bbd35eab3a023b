#!/bin/bash
# Compares appends to Ringway's Log and Tail with a bare relay over TCP and with PostgreSQL's streaming replication.
#
#   scripts/bench-tail.sh [--seconds 3] [--rounds 5] [--bytes 128] [--cases 'CASE...'] [--dir DIR] [--install]
#
# Each system has a writer and two replicas on this machine, on the disk of DIR. One client appends records of --bytes
# bytes, for --seconds. The systems alternate, and the output has the medians of the rounds. For `postgres`, a record is a
# commit of one insert into a table without an index (pgbench). `pg-wal` commits only a message to the WAL, which is the
# least that PostgreSQL can do.
# - visible: the latency ends when a replica shows the record (PostgreSQL: synchronous_commit = remote_apply)
# - written: it ends when a replica has received and written the record (remote_write; only PostgreSQL)
# - durable: it ends when the writer and one replica have flushed the record (on, with ANY 1 standby)
# - durable64: the same with 64 clients, each of which waits for its record. Log's clients are 64 threads.
# - stream: the client waits for nothing (off). The relay's and Ringway's latencies are those until a replica has the
#   record, and their rates count until all are there. PostgreSQL's are those of the commit on the writer.
#
# CPU time is that of the whole machine, including the client; flushes are those of the disk. --install installs Debian's
# PostgreSQL with apt-get (needs root). BENCH names a benchmark program that is built already.
set -euo pipefail
seconds=3 rounds=5 bytes=128 cases='visible written durable durable64 stream' dir='' install=''
usage() { sed -n '4s/^# *//p' "$0" >&2; exit 2; }
while [ $# -gt 0 ]; do
    case $1 in
        --install) install=1; shift; continue ;;
        --seconds|--rounds|--bytes|--cases|--dir) [ $# -gt 1 ] || usage ;;
        *) usage ;;
    esac
    case $1 in
        --seconds) seconds=$2 ;; --rounds) rounds=$2 ;; --bytes) bytes=$2 ;; --cases) cases=$2 ;;
        --dir) dir=$2/bench-tail.$$ ;;
    esac
    shift 2
done
[ -z "$install" ] || apt-get install -y -q --no-install-recommends postgresql >/dev/null
cd "$(dirname "$0")/.."
# Debian keeps the server's programs outside of PATH.
for folder in /usr/lib/postgresql/*/bin; do PATH=$PATH:$folder; done
missing=''
for tool in initdb pg_ctl pg_basebackup pgbench psql; do [ -n "$(type -P $tool)" ] || missing="$missing $tool"; done
bench=${BENCH:-$(cargo bench -p ringway-benches --quiet --no-run --bench tail --message-format=json |
    sed -n 's/.*"name":"tail".*"executable":"\([^"]*\)".*/\1/p' | tail -1)}
[ -n "$dir" ] || dir=$(mktemp -d)
mkdir -p "$dir"
chmod 755 "$dir"

# PostgreSQL does not run as root.
server() {
    if [ "$(id -u)" = 0 ]; then (cd "$dir/pg" && setpriv --reuid postgres --regid postgres --clear-groups "$@"); else "$@"; fi
}
clients() { PGHOST=$dir/pg PGPORT=$port PGUSER=postgres PGDATABASE=postgres "$@"; }
finish() {
    for node in 3 2 1; do
        [ ! -e "$dir/pg/$node/postmaster.pid" ] || server pg_ctl -D "$dir/pg/$node" -m immediate stop >/dev/null || true
    done
    rm -rf "$dir"
}
trap finish EXIT
port=18760
postgres_up() {
    mkdir "$dir/pg"
    [ "$(id -u)" != 0 ] || chown postgres "$dir/pg"
    server initdb -D "$dir/pg/1" -U postgres -A trust --no-sync
    server tee -a "$dir/pg/1/postgresql.conf" >/dev/null <<END
listen_addresses = '127.0.0.1'
unix_socket_directories = '$dir/pg'
shared_buffers = 256MB
max_wal_size = 8GB
checkpoint_timeout = 1h
autovacuum = off
END
    server pg_ctl -D "$dir/pg/1" -o "-p $port" -l "$dir/pg/log-1" -w start
    for node in 2 3; do
        server pg_basebackup -D "$dir/pg/$node" -R --no-sync -c fast \
            -d "host=127.0.0.1 port=$port user=postgres application_name=s$node"
        server pg_ctl -D "$dir/pg/$node" -o "-p $((port + node))" -l "$dir/pg/log-$node" -w start
    done
    clients psql -q -c 'CREATE TABLE log (number bigserial, value text)' \
        -c "ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (s2, s3)'" -c 'SELECT pg_reload_conf()'
    # PostgreSQL would compress a long record of equal bytes.
    clients psql -q -c 'ALTER TABLE log ALTER value SET STORAGE EXTERNAL'
    echo "INSERT INTO log (value) VALUES (repeat('x', $bytes));" >"$dir/postgres.sql"
    echo "SELECT pg_logical_emit_message(true, '', repeat('x', $bytes));" >"$dir/pg-wal.sql"
    until [ "$(clients psql -Atc 'SELECT count(*) FROM pg_stat_replication')" = 2 ]; do sleep 0.1; done
}
if [ -z "$missing" ] && ! postgres_up >"$dir/up.log" 2>&1; then
    tail -3 "$dir/up.log" >&2
    missing=' a running PostgreSQL'
fi

hertz=$(getconf CLK_TCK)
device=$(stat -c '%Hd:%Ld' "$dir")
busy() { awk '/^cpu /{print $2+$3+$4+$7+$8+$9}' /proc/stat; }
flushes() { awk '{print $16 + 0}' "/sys/dev/block/$device/stat" 2>/dev/null || echo 0; }
# run_postgres CASE SYSTEM CLIENTS. The rate leaves out the time in which the clients connect.
run_postgres() {
    local level cpu disk
    case $1 in visible) level=remote_apply ;; written) level=remote_write ;; durable) level=on ;; stream) level=off ;; esac
    rm -f "$dir"/times.*
    cpu=$(busy) disk=$(flushes)
    PGOPTIONS="-c synchronous_commit=$level" clients pgbench -n -M prepared -f "$dir/$2.sql" -T "$seconds" -c "$3" \
        -j "$(nproc)" -l --log-prefix "$dir/times" >"$dir/pgbench" || return 1
    cpu=$(($(busy) - cpu)) disk=$(($(flushes) - disk))
    cat "$dir"/times.* | awk '{print $3}' | sort -n |
        awk -v r="$(awk '/^tps = /{print $3}' "$dir/pgbench")" -v c="$cpu" -v h="$hertz" -v f="$disk" '{v[NR] = $1 / 1000}
            function at(share) { return v[int((NR - 1) * share + 0.5) + 1] }
            END {printf "figures %d %d %.3f %.3f %.2f %.1f\n", NR, r, at(0.5), at(0.99), c/h/NR*1e4, f/NR*100}'
}
# measure CASE SYSTEM: appends one sample, or an entry to the failures.
measure() {
    local case=$1 system=$2 writers=1
    [ "$case" != durable64 ] || writers=64
    sync -f "$dir"
    case $system in
        postgres|pg-wal) set -- run_postgres "${case%64}" "$system" "$writers" ;;
        *) set -- "$bench" --way "$system" --case "${case%64}" --writers "$writers" --dir "$dir" --seconds "$seconds" \
            --bytes "$bytes" ;;
    esac
    if "$@" >"$dir/out" 2>"$dir/error"; then sed -n "s/^figures /$case $system /p" "$dir/out" >>"$dir/samples"; else
        echo "$case $system $(tail -1 "$dir/error")" >>"$dir/failures"
    fi
}
: >"$dir/samples"
: >"$dir/failures"
systems='relay tail log postgres pg-wal'
[ -z "$missing" ] || systems='relay tail log'
# Only PostgreSQL tells apart what a replica has written and what it shows. Every append of a Log is durable.
has() {
    case $2 in
        relay|tail) [ "$1" != written ] && [ "$1" != durable64 ] ;;
        log|pg-wal) [ "${1%64}" = durable ] ;;
    esac
}
for _ in $(seq "$rounds"); do
    for case in $cases; do
        for system in $systems; do ! has "$case" "$system" || measure "$case" "$system"; done
    done
done

median() {
    awk -v of="$1 $2" -v c="$3" '$1 " " $2 == of {print $c}' "$dir/samples" | sort -n |
        awk '{v[NR] = $1} END {print v[int((NR + 1) / 2)]}'
}
echo "# $rounds rounds of $seconds s, medians, records of $bytes bytes, $(stat -f -c %T "$dir")"
echo "# $(uname -sr), $(nproc) cores, $(sed -n 's/^model name.*: //p' /proc/cpuinfo | head -1)"
[ -n "$missing" ] || echo "# $(postgres --version)"
[ -z "$missing" ] || echo "# not here:$missing (--install)"
printf '%-9s %-8s %9s %8s %8s %12s %11s %9s\n' '' '' 'a second' 'p50 ms' 'p99 ms' 'CPU s/10,000' 'flushes/100' 'of relay'
for case in $cases; do
    base=0
    for system in $systems; do
        has "$case" "$system" || continue
        if grep -q "^$case $system " "$dir/failures"; then
            printf '%-9s %-8s failed: %s\n' "$case" "$system" "$(grep "^$case $system " "$dir/failures" | head -1 | cut -d' ' -f3-)"
            continue
        fi
        p50=$(median "$case" "$system" 5)
        [ "$system" != relay ] || base=$p50
        printf '%-9s %-8s %9s %8.3f %8.3f %12.2f %11.1f %9s\n' "$case" "$system" "$(median "$case" "$system" 4)" "$p50" \
            "$(median "$case" "$system" 6)" "$(median "$case" "$system" 7)" "$(median "$case" "$system" 8)" \
            "$(awk -v p="$p50" -v b="$base" 'BEGIN{if (b > 0) printf "%.2f", p / b; else print "-"}')"
    done
done
