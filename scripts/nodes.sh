# Functions that run nodes as processes, for the scripts that kill them. Such a script sets `dir` and `nodes` and then
# sources this file. RINGWAY names another binary than the release build.
script=$(basename "$0" .sh)
cd "$(dirname "$0")/.."
ringway=${RINGWAY:-$(pwd)/target/release/ringway}
[ -n "${RINGWAY:-}" ] || cargo build --release --quiet
root=$dir/root
declare -A pid admin
finish() { for node in "${!pid[@]}"; do kill -9 "${pid[$node]}" 2>/dev/null || true; done; }
trap finish EXIT
fail() { echo "$script: $*; the nodes are in $root" >&2; exit 1; }

# found_cluster [ARGUMENT…]: creates the nodes' roots with one shard each, and sets the variables that `request` needs.
found_cluster() {
    local node secret
    "$ringway" up --root "$root" --nodes "$nodes" --shards 1 "$@" --exit-when-synced -q >/dev/null
    for node in $(seq "$nodes"); do admin[$node]=$(sed -n 's/^admin = "\(.*\)"/\1/p' "$root/node-$node/node.toml"); done
    # The key is the whole file, including the newline at its end.
    secret=$(cat "$root/secret"; echo .)
    ! command -v openssl >/dev/null ||
        token=$(printf 'ringway admin v1' | openssl dgst -sha256 -hmac "${secret%.}" | sed 's/.* //')
}
# start NODE [BINARY]: starts a node in the background.
start() {
    "${2:-$ringway}" node --config "$root/node-$1/node.toml" -v >/dev/null 2>>"$dir/node-$1.log" &
    pid[$1]=$!
    # bash must not report that the process was killed
    disown "${pid[$1]}"
}
gone() { while [ -e "/proc/${pid[$1]}" ]; do sleep 0.01; done; unset "pid[$1]"; }
# request ADDRESS METHOD PATH [BODY]: succeeds if the answer is 200. The shell itself sends the request, because
# starting a process takes longer than an answer.
request() {
    local socket status='' body=${4:-}
    { exec {socket}<>"/dev/tcp/${1%:*}/${1##*:}"; } 2>/dev/null || return 1
    printf '%s %s HTTP/1.1\r\nHost: %s\r\nAuthorization: Bearer %s\r\nContent-Length: %s\r\n\r\n%s' \
        "$2" "$3" "$1" "$token" "${#body}" "$body" >&"$socket" 2>/dev/null || true
    IFS= read -r -t 60 status <&"$socket" || true
    exec {socket}>&-
    [[ $status == *' 200 '* ]]
}
ready() { request "${admin[$1]}" GET /readyz; }
all_ready() {
    local node
    for node in $(seq "$nodes"); do ready "$node" || return 1; done
}
# wait_for COMMAND…: repeats a command until it succeeds, for at most two minutes.
wait_for() {
    local until=$((SECONDS + 120))
    until "$@"; do
        [ $SECONDS -lt $until ] || fail "not within two minutes: $*"
        sleep 0.01
    done
}
# pause SECONDS: sleeps for a random time of at most SECONDS.
pause() { sleep "$(awk -v r=$RANDOM -v most="$1" 'BEGIN{printf "%.3f", r / 32768 * most}')"; }
# make_file NODE NAME: writes a file of random content to the node's shard, and its digest to `made`.
make_file() {
    local path=$root/node-$1/shard-0000/segments/$2
    mkdir -p "$(dirname "$path")"
    head -c $((RANDOM * 40 + RANDOM)) /dev/urandom >"$dir/new"
    sha256sum <"$dir/new" | sed "s|-|$2|" >>"$dir/made"
    mv "$dir/new" "$path"
}
# at_rest: succeeds if every node is ready and has installed all entries that any node knows to be committed. A node
# learns of the latest commit only after the leader has acknowledged it.
at_rest() {
    local all='' node status
    for node in $(seq "$nodes"); do
        status=$("$ringway" status --endpoint "${admin[$node]}" --secret-file "$root/secret" -o json 2>/dev/null) || return 1
        [[ $status == *'"ready":true'* ]] || return 1
        # Only shards have these three figures in a row.
        all+=$(grep -o '"committed":[0-9]*,"applied":[0-9]*,"installed":[0-9]*' <<<"$status" | grep -o '[0-9]*')$'\n'
    done
    [ "$(sort -u <<<"${all%$'\n'}" | wc -l)" -eq 1 ]
}
# stop_all_and_check: stops all nodes. Then every file in `acknowledged` must exist unchanged on every node, and
# `verify` must find no damage.
stop_all_and_check() {
    local node name expected found lost=0
    wait_for at_rest
    for node in $(seq "$nodes"); do kill -TERM "${pid[$node]}"; done
    for node in $(seq "$nodes"); do gone "$node"; done
    while read -r name; do
        expected=$(awk -v n="$name" '$2 == n {print $1}' "$dir/made")
        for node in $(seq "$nodes"); do
            found=$(sha256sum <"$root/node-$node/shard-0000/segments/$name" 2>/dev/null | cut -d' ' -f1) || true
            [ "$found" = "$expected" ] || { echo "$script: node $node lacks what was acknowledged: $name" >&2; lost=1; }
        done
    done <"$dir/acknowledged"
    [ $lost -eq 0 ] || exit 1
    "$ringway" verify --root "$root"
}
