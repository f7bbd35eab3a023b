#!/bin/bash
# Compares `ringway pull` with other programs that copy files, alternating in one run: the same files, all durable.
#
#   scripts/bench-peers.sh [--shape A|B|C|D|E|S] [--mib N] [--rounds 5] [--source memory|cold] [--movers "NAME …"]
#                          [--dir DIR] [--congestion cubic|bbr|keep] [--delay MS [--loss PERCENT]] [--install]
#                          [--plot FILE.svg] [--tree DIR]
#
# Shapes: A has files of 512 MiB, B of 16 MiB, C of 64 KiB, E of 4 KiB, S of 64 MiB, and D has one file. --mib is
# their total size (2048). --tree takes the regular files of a directory instead. The time ends when every file exists
# under its final name, is checked as the class demands, and data and folders are durable:
# - limit: cp (a local `cp -r` and one syncfs)
# - L1 (a weak checksum): rsync (flushes each file), rsync-4 (four of them at once), rsync-syncfs (one syncfs at the
#   end), rclone (a local copy with MD5, and one syncfs)
# - L2 (SHA-256 of every byte): ringway, ringway-1 (pulls with one core), ringway-cold (hashes the source within the
#   measured time), rsync-verify (openssl afterwards), aria2 (from nginx), curl (from nginx; tee to openssl, dd with
#   O_DIRECT)
# - L1+ (a weak checksum, encrypted): rsync-ssh
# - L2+ (SHA-256 or better, encrypted): ringway-tls, sendme (BLAKE3, QUIC), syncthing
# - none: tcp (one file after the other by HTTP, without a digest and without a flush)
#
# --delay puts a round trip of so many milliseconds between the two sides, and --loss loses packets (needs root).
#
# The source's digests are made before the time starts, for all programs except ringway-cold. All use the same
# congestion control; the script restores the former one at the end.
#
# The output has these medians:
# - CPU seconds of the whole machine per GB (busy ticks of /proc/stat)
# - memory of the largest process on the receiving side
# - bytes written to the disk per byte of the files
#
# RINGWAY names a binary to measure instead of a new release build.
#
# A program that fails gets a row with its error. The output also names the programs that are not installed. --install
# installs those that Debian has with apt-get (needs root).
set -euo pipefail
shape=S mib=2048 rounds=5 source=memory dir='' congestion=cubic delay='' loss=0 install='' plot='' tree=''
words=("$@")
movers='ringway ringway-1 ringway-cold cp rclone rsync rsync-syncfs rsync-4 rsync-verify aria2 curl sendme'
usage() { sed -n '4,6s/^# *//p' "$0" >&2; exit 2; }
while [ $# -gt 0 ]; do
    case $1 in
        --install) install=1; shift; continue ;;
        --shape|--mib|--rounds|--source|--movers|--dir|--congestion|--delay|--loss|--plot|--tree) [ $# -gt 1 ] || usage ;;
        *) usage ;;
    esac
    case $1 in
        --shape) shape=$2 ;; --mib) mib=$2 ;; --rounds) rounds=$2 ;; --source) source=$2 ;; --movers) movers=$2 ;;
        --dir) dir=$2/bench-peers.$$ ;; --congestion) congestion=$2 ;; --delay) delay=$2 ;;
        --loss) loss=$2 ;; --plot) plot=$(realpath -m "$2") ;; --tree) tree=$(realpath "$2") ;;
    esac
    shift 2
done
case $shape in
    A) kib=$((512 * 1024)) ;; B) kib=$((16 * 1024)) ;; C) kib=64 ;; D) kib=$((mib * 1024)) ;; S) kib=$((64 * 1024)) ;;
    E) kib=4 ;;
    *) usage ;;
esac
files=$((mib * 1024 / kib))
[ "$files" -gt 0 ] || { echo "bench-peers: shape $shape needs at least $((kib / 1024)) MiB" >&2; exit 2; }
case $source in memory|cold) ;; *) usage ;; esac

before_congestion=''
restore() { [ -z "$before_congestion" ] || sysctl -qw net.ipv4.tcp_congestion_control="$before_congestion"; }
trap restore EXIT
if [ "$congestion" != keep ] && [ -z "${IS_DISTANT-}" ]; then
    before_congestion=$(sysctl -n net.ipv4.tcp_congestion_control)
    sysctl -qw net.ipv4.tcp_congestion_control="$congestion" ||
        { echo "bench-peers: no $congestion here; --congestion keep" >&2; exit 1; }
fi
if [ -n "$delay" ] && [ -z "${IS_DISTANT-}" ]; then
    # A new network has the congestion control of the first one.
    IS_DISTANT=1 unshare -n "$0" "${words[@]}"
    exit
fi

if [ -n "$install" ]; then
    apt-get install -y -q --no-install-recommends rsync nginx-light aria2 curl openssl time \
        openssh-server syncthing rclone >/dev/null
fi
cd "$(dirname "$0")/.."
for tool in openssl time; do
    [ -n "$(type -P $tool)" ] || { echo "bench-peers: $tool is not installed (--install)" >&2; exit 1; }
done
[ -n "${RINGWAY-}" ] || cargo build --release --quiet
RINGWAY=$(realpath "${RINGWAY:-target/release/ringway}")
[ -n "$dir" ] || dir=$(mktemp -d)
mkdir -p "$dir/source"
started=()
finish() {
    [ ${#started[@]} -eq 0 ] || kill "${started[@]}" 2>/dev/null || true
    restore
    rm -rf "$dir"
}
trap finish EXIT

# Servers listen at $NEAR, and the other side connects to $FAR.
# Loopback needs no permission for plain links, and older programs refuse the flag.
export NEAR=127.0.0.1 FAR=127.0.0.1 PLAIN=''
if [ -n "$delay" ]; then
    NEAR=10.9.0.1 FAR=10.9.0.2 PLAIN=--plain
    scripts/distant.py $NEAR $FAR "$delay" "$loss" >"$dir/distant" & started+=($!)
    until [ -s "$dir/distant" ]; do kill -0 "${started[-1]}" && sleep 0.1; done
fi

# The variables and functions of the movers are exported: each mover runs in its own bash, so that `time` covers all of
# its processes.
export RINGWAY DIR=$dir SOURCE=$dir/source TARGET=$dir/target-0
export RSYNC_PORT=18730 NGINX_PORT=18731 SSH_PORT=18732
# openssl ends with a signal when head has read enough.
random() { { openssl enc -aes-128-ctr -pass "pass:$1" -nosalt -pbkdf2 -in /dev/zero 2>/dev/null || true; } | head -c "$2"; }
if [ -n "$tree" ]; then
    (cd "$tree" && find . -type f -print0 | xargs -0 cp --parents -t "$SOURCE")
elif [ "$kib" -le 64 ]; then
    random all "$((mib * 1024 * 1024))" | split -b "${kib}K" -a 7 -d - "$SOURCE/segment-"
else
    for i in $(seq "$files"); do random "$i" "$((kib * 1024))" >"$SOURCE/segment-$i"; done
fi
sync
bytes=$((files * kib * 1024))
if [ -n "$tree" ]; then
    read -r files bytes < <(find "$SOURCE" -type f -printf '%s\n' | awk '{sum += $1} END {printf "%d %.0f\n", NR, sum}')
    shape=$(basename "$tree") kib=$((bytes / files / 1024))
fi
# Each openssl gets so few files that it writes its lines to the pipe in one piece.
digests() { (cd "$1" && find . -type f -printf '%P\0' | xargs -0 -P2 -n32 openssl dgst -sha256 -r) | sort -k2; }
export -f digests
digests "$SOURCE" >"$dir/manifest"
ls "$SOURCE" >"$dir/names"

missing=()
has() { [ -n "$(type -P "$1")" ] || { missing+=("$2"); return 1; }; }
serve_up() {
    "$RINGWAY" secret new "$DIR/secret"
    "$RINGWAY" serve "$SOURCE" --listen $NEAR:0 --secret-file "$DIR/secret" --cache "$DIR/cache" $PLAIN -o json -q >"$DIR/serve" &
    server=$!
    started+=("$server")
    ADDRESS=$(listening "$DIR/serve")
    export ADDRESS
}
# Returns the address at which `ringway serve` is reached, once it has written its report.
listening() {
    until [ -s "$1" ]; do kill -0 $! || return; sleep 0.01; done
    sed "s/.*\"listening\":\"[^\"]*:\([0-9]*\)\".*/$FAR:\1/" "$1"
}
tls_up() {
    "$RINGWAY" certs "$DIR/certs" --peer source --peer target >/dev/null
    "$RINGWAY" serve "$SOURCE" --listen "$NEAR:0" --secret-file "$DIR/secret" --cache "$DIR/cache" -o json -q \
        --authority-file "$DIR/certs/authority.pem" --certificate-file "$DIR/certs/source.pem" >"$DIR/serve-tls" &
    started+=($!)
    TLS_ADDRESS=$(listening "$DIR/serve-tls")
    export TLS_ADDRESS
}
ssh_up() {
    mkdir -p "$DIR/ssh" /run/sshd
    ssh-keygen -q -t ed25519 -N '' -f "$DIR/ssh/key"
    cat >"$DIR/ssh/config" <<END
ListenAddress $NEAR:$SSH_PORT
HostKey $DIR/ssh/key
AuthorizedKeysFile $DIR/ssh/key.pub
StrictModes no
UsePAM no
PidFile none
END
    "$(type -P sshd)" -D -f "$DIR/ssh/config" 2>"$DIR/ssh/log" & started+=($!)
}
rsync_up() {
    cat >"$DIR/rsyncd.conf" <<END
port = $RSYNC_PORT
address = $NEAR
use chroot = no
$([ "$(id -u)" != 0 ] || printf "uid = root\ngid = root\n")
reverse lookup = no
[source]
path = $SOURCE
read only = yes
END
    rsync --daemon --no-detach --config="$DIR/rsyncd.conf" & started+=($!)
    split -n r/4 "$DIR/names" "$DIR/part-"
}
nginx_up() {
    mkdir -p "$DIR/nginx"
    cat >"$DIR/nginx/nginx.conf" <<END
$([ "$(id -u)" != 0 ] || echo "user root;")
worker_processes 1; daemon off; pid $DIR/nginx/pid; error_log $DIR/nginx/error.log;
events { worker_connections 512; }
http {
    sendfile on; sendfile_max_chunk 2m; tcp_nopush on; access_log off;
    open_file_cache max=100000; keepalive_requests 1000000;
    client_body_temp_path $DIR/nginx; proxy_temp_path $DIR/nginx; fastcgi_temp_path $DIR/nginx;
    uwsgi_temp_path $DIR/nginx; scgi_temp_path $DIR/nginx;
    server { listen $NEAR:$NGINX_PORT; root $SOURCE; }
}
END
    nginx -p "$DIR/nginx" -c "$DIR/nginx/nginx.conf" 2>"$DIR/nginx/start" & started+=($!)
    awk -v at="$FAR:$NGINX_PORT" '{sub(/^\*/, "", $2); print "http://" at "/" $2 "\n  out=" $2 "\n  checksum=sha-256=" $1}' \
        "$DIR/manifest" >"$DIR/urls"
}

# The movers. Each fills $TARGET and returns when the files are checked and durable.
durable() { find "$TARGET" -type f -print0 | xargs -0 -P4 -n64 sync -d && sync -f "$TARGET"; }
checked() { digests "$TARGET" | cmp - "$DIR/manifest"; }
rsync_one() { rsync -r -t -W --fsync --checksum-choice=xxh128 "$@" "rsync://$FAR:$RSYNC_PORT/source/" "$TARGET/"; }
mover_ringway() { "$RINGWAY" pull "$ADDRESS" "$TARGET" --secret-file "$DIR/secret" $PLAIN -q; }
mover_ringway-1() { "$RINGWAY" pull "$ADDRESS" "$TARGET" --secret-file "$DIR/secret" $PLAIN -q --cores 1; }
mover_ringway-cold() {
    rm -rf "$DIR/cold" "$DIR/cold-serve"
    "$RINGWAY" serve "$SOURCE" --listen $NEAR:0 --secret-file "$DIR/secret" --cache "$DIR/cold" $PLAIN -o json -q >"$DIR/cold-serve" &
    local server=$! status=0
    "$RINGWAY" pull "$(listening "$DIR/cold-serve")" "$TARGET" --secret-file "$DIR/secret" $PLAIN -q ||
        status=$?
    kill $server
    return $status
}
mover_ringway-tls() {
    "$RINGWAY" pull "$TLS_ADDRESS" "$TARGET" --secret-file "$DIR/secret" -q \
        --authority-file "$DIR/certs/authority.pem" --certificate-file "$DIR/certs/target.pem"
}
mover_rsync() { rsync_one; }
mover_rsync-syncfs() {
    rsync -r -t -W --checksum-choice=xxh128 "rsync://$FAR:$RSYNC_PORT/source/" "$TARGET/" && sync -f "$TARGET"
}
mover_rclone() { rclone copy --config '' --no-check-dest --transfers 8 "$SOURCE" "$TARGET" && sync -f "$TARGET"; }
mover_cp() { cp -r --reflink=never "$SOURCE" "$TARGET" && sync -f "$TARGET"; }
mover_rsync-ssh() {
    rsync -r -t -W --fsync --checksum-choice=xxh128 "$FAR:$SOURCE/" "$TARGET/" \
        -e "ssh -p $SSH_PORT -i $DIR/ssh/key -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o LogLevel=ERROR"
}
mover_tcp() {
    mkdir -p "$TARGET"
    sed "s|.*|url=\"http://$FAR:$NGINX_PORT/&\"\noutput=\"$TARGET/&\"|" "$DIR/names" | curl -sf -K -
}
mover_rsync-4() {
    local part pids=() status=0
    mkdir -p "$TARGET"
    for part in "$DIR"/part-*; do rsync_one --files-from="$part" & pids+=($!); done
    for part in "${pids[@]}"; do wait "$part" || status=$?; done
    return $status
}
mover_rsync-verify() { rsync_one && checked; }
mover_aria2() {
    aria2c --no-conf -q -i "$DIR/urls" -d "$TARGET" -j4 -x1 -s1 --file-allocation=falloc --disk-cache=64M \
        --check-integrity=true --allow-overwrite=true && durable
}
curl_one() {
    set -o pipefail
    curl -sf "http://$FAR:$NGINX_PORT/$1" | tee >(openssl dgst -sha256 -r >"$DIR/sums/$1") |
        dd of="$TARGET/$1" bs=1M iflag=fullblock oflag=direct conv=fdatasync status=none
}
mover_curl() {
    rm -rf "$DIR/sums"
    mkdir -p "$TARGET" "$DIR/sums"
    xargs -P2 -I{} bash -c 'curl_one {}' <"$DIR/names" && sync -f "$TARGET"
    # The sums are written by processes for which the shell does not wait.
    local tries=0
    until [ "$(find "$DIR/sums" -type f -size +0 | wc -l)" = "$(wc -l <"$DIR/names")" ]; do
        sleep 0.01
        tries=$((tries + 1))
        [ $tries -lt 500 ] || { echo "sums are missing" >&2; return 1; }
    done
    (cd "$DIR/sums" && for name in *; do sed "s|\*stdin|*$name|" "$name"; done) | sort -k2 | cmp - "$DIR/manifest"
}
mover_sendme() {
    mkdir -p "$DIR/sendme" && cd "$DIR/sendme" && rm -rf "$TARGET" ./.sendme* source
    sendme receive "$TICKET" --relay disabled --no-progress && mv source "$TARGET" && durable
}
sendme_up() {
    mkdir -p "$DIR/sendme-source"
    (cd "$DIR/sendme-source" && exec sendme send "$SOURCE" --relay disabled --ticket-type addresses --no-progress \
        --magic-ipv4-addr "$FAR:11204" >"$DIR/ticket" 2>&1) & started+=($!)
    until grep -q blob "$DIR/ticket"; do kill -0 "${started[-1]}" && sleep 0.1; done
    TICKET=$(grep -o 'blob[a-z0-9]*' "$DIR/ticket" | head -1)
    export TICKET
}
# Syncthing copies a folder when it finds the other side, so its time begins with the start of the target's program.
syncthing_home() {
    syncthing generate --home "$DIR/$1" --no-default-folder >/dev/null
    syncthing --home "$DIR/$1" --device-id
}
syncthing_config() {
    cat >"$DIR/$1/config.xml" <<END
<configuration version="36">
  <folder id="segments" path="$2" type="$3" rescanIntervalS="0" fsWatcherEnabled="false">
    <device id="$SYNC_SOURCE"/><device id="$SYNC_TARGET"/>
  </folder>
  <device id="$SYNC_SOURCE"><address>$4</address></device>
  <device id="$SYNC_TARGET"><address>dynamic</address></device>
  <gui enabled="true"><address>127.0.0.1:$5</address><apikey>bench</apikey></gui>
  <options>
    <listenAddress>$6</listenAddress>
    <globalAnnounceEnabled>false</globalAnnounceEnabled><localAnnounceEnabled>false</localAnnounceEnabled>
    <relaysEnabled>false</relaysEnabled><natEnabled>false</natEnabled><urAccepted>-1</urAccepted>
    <crashReportingEnabled>false</crashReportingEnabled><autoUpgradeIntervalH>0</autoUpgradeIntervalH>
    <startBrowser>false</startBrowser><reconnectionIntervalS>1</reconnectionIntervalS>
  </options>
</configuration>
END
}
syncthing_up() {
    SYNC_SOURCE=$(syncthing_home sync-source) SYNC_TARGET=$(syncthing_home sync-target)
    export SYNC_SOURCE SYNC_TARGET
    mkdir -p "$SOURCE/.stfolder"
    syncthing_config sync-source "$SOURCE" sendonly dynamic 18733 "tcp://$NEAR:18734"
    syncthing serve --home "$DIR/sync-source" --no-browser --no-restart >"$DIR/sync-source/log" & started+=($!)
    syncthing_waits 18733
}
# Waits until the program at this port has the whole folder.
syncthing_waits() {
    local answer tries=0
    until answer=$(curl -sf -H 'X-API-Key: bench' "http://127.0.0.1:$1/rest/db/status?folder=segments") &&
        grep -q '"state": "idle"' <<<"$answer" && grep -q '"needBytes": 0' <<<"$answer" &&
        ! grep -q '"globalBytes": 0,' <<<"$answer"; do
        sleep 0.05
        tries=$((tries + 1))
        [ $tries -lt 12000 ] || { echo "syncthing does not end" >&2; return 1; }
    done
}
mover_syncthing() {
    mkdir -p "$TARGET/.stfolder"
    rm -rf "$DIR"/sync-target/index-*
    syncthing_config sync-target "$TARGET" receiveonly "tcp://$FAR:18734" 18735 tcp://127.0.0.1:18736
    syncthing serve --home "$DIR/sync-target" --no-browser --no-restart >"$DIR/sync-target/log" &
    local program=$! status=0
    syncthing_waits 18735 && durable || status=$?
    kill $program && wait $program
    rm -rf "$TARGET/.stfolder"
    return $status
}
export -f durable checked listening rsync_one curl_one syncthing_config syncthing_waits mover_ringway mover_ringway-1 \
    mover_ringway-cold mover_ringway-tls mover_rsync mover_rsync-4 mover_rsync-verify mover_rsync-ssh mover_tcp \
    mover_aria2 mover_curl mover_sendme mover_syncthing mover_rsync-syncfs mover_rclone mover_cp

wants() { case " $movers " in *" $1"*) return 0 ;; *) return 1 ;; esac; }
serve_up
chosen=()
if wants rsync && has rsync rsync; then rsync_up; fi
if wants ringway-tls; then tls_up; fi
if wants rsync-ssh && has sshd openssh-server; then ssh_up; fi
if wants syncthing && has syncthing syncthing; then syncthing_up; fi
if { wants aria2 || wants curl || wants tcp; } && has nginx nginx; then nginx_up; fi
if wants sendme && has sendme "sendme (cargo install sendme --locked)"; then sendme_up; fi
for name in $movers; do
    case $name in
        ringway|ringway-1|ringway-cold|ringway-tls|cp) ;;
        rclone) has rclone rclone || continue ;;
        rsync-ssh) { [ -n "$(type -P rsync)" ] && [ -n "$(type -P sshd)" ]; } || continue ;;
        syncthing) [ -n "$(type -P syncthing)" ] || continue ;;
        rsync|rsync-4|rsync-verify|rsync-syncfs) [ -n "$(type -P rsync)" ] || continue ;;
        aria2) { has aria2c aria2 && [ -n "$(type -P nginx)" ]; } || continue ;;
        curl|tcp) { has curl curl && [ -n "$(type -P nginx)" ]; } || continue ;;
        sendme) [ -n "$(type -P sendme)" ] || continue ;;
        *) echo "bench-peers: no mover $name" >&2; exit 2 ;;
    esac
    chosen+=("$name")
done
sleep 0.5

hertz=$(getconf CLK_TCK)
device=$(stat -c '%Hd:%Ld' "$dir")
busy() { awk '/^cpu /{print $2+$3+$4+$7+$8+$9}' /proc/stat; }
written() { awk -v d="$device" '$1":"$2 == d {printf "%d\n", $10 / 2; found = 1} END {if (!found) print 0}' /proc/diskstats; }
# measure MOVER: appends "mover seconds cpu_seconds peak_kib written_bytes" to the samples, or the mover to the
# failures.
measure() {
    local name=$1 cpu start end disk
    # ext4 does not reuse the inode of a removed file for minutes, and searches longer and longer for others. So with
    # many small files, all targets stay until the end.
    [ "$files" -gt 1000 ] || rm -rf "$TARGET"
    turn=$((turn + 1))
    export TARGET=$DIR/target-$turn
    sync
    if [ "$source" = memory ]; then
        find "$SOURCE" -type f -print0 | xargs -0 cat >/dev/null
    else
        find "$SOURCE" -type f -exec dd if={} iflag=nocache count=0 status=none \;
    fi
    cpu=$(busy) disk=$(written) start=$(date +%s.%N)
    if ! "$(type -P time)" -q -f %M -o "$dir/peak" bash -c "mover_$name" >/dev/null 2>"$dir/error"; then
        echo "$name $(tail -1 "$dir/error")" >>"$dir/failures"
        return
    fi
    end=$(date +%s.%N)
    awk -v n="$name" -v s="$start" -v e="$end" -v b="$cpu" -v a="$(busy)" -v h="$hertz" -v p="$(tail -1 "$dir/peak")" \
        -v w="$(($(written) - disk))" 'BEGIN{print n, e-s, (a-b)/h, p, w * 1024}' >>"$dir/samples"
    # This check is not part of the measured time: every mover has to deliver every byte.
    [ "$name" = rsync-verify ] || diff -rq --exclude=.ringway --exclude=.stfolder "$SOURCE" "$TARGET" >"$dir/error" ||
        echo "$name copied wrongly: $(head -1 "$dir/error")" >>"$dir/failures"
}
: >"$dir/samples"
: >"$dir/failures"
turn=0
for _ in $(seq "$rounds"); do
    for name in "${chosen[@]}"; do measure "$name"; done
done

class() { case $1 in tcp|cp) echo - ;; rsync|rsync-4|rsync-syncfs|rclone) echo L1 ;; rsync-ssh) echo L1+ ;; sendme|syncthing|ringway-tls) echo L2+ ;; *) echo L2 ;; esac; }
median() { grep "^$1 " "$dir/samples" | awk -v c="$2" '{print $c}' | sort -n | awk '{v[NR]=$1} END{print v[int((NR+1)/2)]}'; }
table() {
    for name in "${chosen[@]}"; do
        if grep -q "^$name " "$dir/failures"; then
            printf '%-13s %-3s failed: %s\n' "$name" "$(class "$name")" "$(grep "^$name " "$dir/failures" | head -1 | cut -d' ' -f2-)"
            continue
        fi
        awk -v n="$name" -v k="$(class "$name")" -v s="$(median "$name" 2)" -v c="$(median "$name" 3)" -v p="$(median "$name" 4)" \
            -v w="$(median "$name" 5)" -v b="$bytes" 'BEGIN {
                printf "%-13s %-3s %9.3f %8.3f %10.3f %9.1f %9.2f\n", n, k, s, b/1e9/s, c/(b/1e9), p/1024, w/b }'
    done
}
echo "# shape $shape: $files files of $kib KiB, source in $source, $(stat -f -c %T "$dir"), $rounds rounds, medians"
echo "# $(uname -sr), $(nproc) cores, $(sed -n 's/^model name.*: //p' /proc/cpuinfo | head -1), congestion control $(sysctl -n net.ipv4.tcp_congestion_control)"
[ -z "$delay" ] || echo "# round trip of $delay ms, $loss % of the packets lost"
for tool in "rsync --version" "rclone --version" "nginx -v" "aria2c --version" "curl --version" "openssl version" "sendme --version" "syncthing --version" "ssh -V"; do
    [ -z "$(type -P "${tool%% *}")" ] || echo "# $($tool 2>&1 | head -1 | cut -c1-60)"
done
[ ${#missing[@]} -eq 0 ] || printf '# not installed here: %s\n' "${missing[@]}"
printf '%-13s %-3s %9s %8s %10s %9s %9s\n' mover '' seconds GB/s 'CPU s/GB' 'peak MiB' 'written/B'
table | tee "$dir/table"
echo "# peak MiB of ringway serve: $(awk '/VmHWM/{printf "%.1f", $2 / 1024}' "/proc/$server/status")"

# Draws two panels of bars; those of Ringway have another colour.
if [ -n "$plot" ]; then
    grep -v failed "$dir/table" | awk -v many="$((files > 1000 ? files : 0))" -v bytes="$bytes" -v title="$files files of $kib KiB, source in $source, $(nproc) cores" '
        many { $4 = many / $3 / 1000; $5 *= bytes / 1e9 }
        { name[NR] = $1 ($2 == "-" ? "" : " (" $2 ")"); rate[NR] = $4; cpu[NR] = $5; if ($4 > top) top = $4; if ($5 > most) most = $5 }
        function panel(x, label, values, scale,   i, y, w) {
            printf "<text x=\"%d\" y=\"44\" font-weight=\"bold\">%s</text>\n", x, label
            for (i = 1; i <= NR; i++) {
                y = 56 + (i - 1) * 26; w = 220 * values[i] / scale
                printf "<rect x=\"%d\" y=\"%d\" width=\"%.1f\" height=\"18\" fill=\"%s\"/>\n", x, y, w, (name[i] ~ /^ringway/ ? "#1f6f8b" : "#b0b7bd")
                printf "<text x=\"%.1f\" y=\"%d\">%.2f</text>\n", x + w + 5, y + 13, values[i]
            }
        }
        END {
            printf "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"720\" height=\"%d\" font-family=\"sans-serif\" font-size=\"12\">\n", 70 + NR * 26
            print "<rect width=\"100%\" height=\"100%\" fill=\"white\"/>"
            printf "<text x=\"10\" y=\"20\" font-size=\"14\">%s</text>\n", title
            for (i = 1; i <= NR; i++) printf "<text x=\"10\" y=\"%d\">%s</text>\n", 69 + (i - 1) * 26, name[i]
            panel(140, many ? "thousands of files a second" : "GB/s", rate, top)
            panel(430, "CPU seconds" (many ? "" : " per GB") ", whole machine", cpu, most)
            print "</svg>"
        }' >"$plot"
    echo "# plot: $plot"
fi
