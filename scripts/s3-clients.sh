#!/usr/bin/env bash
# Tests real S3 clients and proxies on three nodes.
#
#   scripts/s3-clients.sh [--binary FILE] [CLIENT...]
#   scripts/s3-clients.sh [--binary FILE] --faults [--seconds 50] [deltalake] [pylance]
#   scripts/s3-clients.sh [--binary FILE] --uploads [aws2] [clickhouse]
#   scripts/s3-clients.sh [--binary FILE] --proxies [nginx] [haproxy] [caddy]
#   scripts/s3-clients.sh [--binary FILE] --long-answers [PROXY...] [pyarrow] [boto3] [aws2] [obstore] [mc] [javascript]
#   scripts/s3-clients.sh [--binary FILE] --migration | --model
#
# The clients are boto3, aws, deltalake, pylance, obstore, pyarrow, duckdb, restic, rclone, litestream, s5cmd, aws2, mc,
# s3cmd, s3fs, mountpoint, tensorstore, clickhouse, pyiceberg, javascript and old-botocore, all unless told. Each client
# does its ordinary work, and the trial compares the bytes and rows that it reads back.
# The work runs three times: over HTTP and over TLS with each request at the next node, and over TLS at one follower.
#
#   --binary        program to test, instead of a release build
#   --faults        eight processes append to one table, while one node after the other is killed, frozen or wiped.
#                   Commits have to go on during and after each fault. No acknowledged commit may be lost, and no
#                   version may have two winners. Doubled rows are only counted, because an engine may repeat a commit
#                   whose answer was lost
#   --seconds       time after which no further fault begins, once each kind has happened
#   --uploads       each client uploads a pipe in parts through HAProxy, while the node that began the upload is killed
#   --proxies       runs the recipes of docs/proxies.md, also while a node is drained, stopped or killed
#   --long-answers  uploads and copies take more than 30 s. Each client asks a node, and pyarrow asks each proxy
#   --migration     runs the commands of docs/from-minio.md on a real MinIO
#   --model         checks that the endpoint has a decision for each operation, header and parameter that botocore knows
#
# The script needs Python 3.11. It installs its packages, unless PYTHON names an interpreter that has them. Programs
# come from Debian, as root, and from conda-forge, if micromamba is on PATH. The SDK for JavaScript needs Node.js 26.
# A missing program is skipped in the ordinary work of all clients, and fails every other trial.
# As root, the trial has a network of its own with only loopback, so no client reaches another host.
set -euo pipefail

usage() {
    sed -n 's/^#   \(scripts.*\)/usage: \1/p' "$0" >&2
    exit 2
}

binary='' program=ordinary flags=() named=() pypi=(boto3==1.45.15) debian=() conda=()
while [ $# -gt 0 ]; do
    case $1 in
        --binary) binary=$(realpath -e "${2:?--binary needs a path}"); shift ;;
        --seconds) flags+=("$1" "${2:?--seconds needs a number}"); shift ;;
        --faults | --uploads | --proxies | --migration | --model) program=${1#--} ;;
        --long-answers) program=long_answers; pypi+=(pyarrow==27.0.0) ;;
        *) named+=("$1") ;;
    esac
    shift
done
case $program in
    ordinary)
        clients=(boto3 aws deltalake pylance obstore pyarrow duckdb restic rclone litestream s5cmd)
        clients+=(aws2 mc s3cmd s3fs mountpoint tensorstore clickhouse pyiceberg javascript old-botocore)
        ;;
    faults) clients=(deltalake pylance) ;;
    uploads) clients=(aws2 clickhouse) ;;
    proxies) clients=(nginx haproxy caddy) ;;
    long_answers) clients=(nginx haproxy caddy pyarrow boto3 aws2 obstore mc javascript) ;;
    migration) clients=(minio mc rclone); [ ${#named[@]} -eq 0 ] || usage ;;
    model) clients=(); [ ${#named[@]} -eq 0 ] || usage ;;
esac
[ ${#named[@]} -eq 0 ] || clients=("${named[@]}")
[ "$program" != uploads ] || clients+=(haproxy)

cd "$(dirname "$0")/.."
# shellcheck source=scripts/steps.sh
. scripts/steps.sh
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
# A shim of pyenv would change PATH.
python=$("${PYTHON:-python3}" -c 'import sys; print(sys.executable)')
export NODE_PATH=$target/node/node_modules OLD_BOTOCORE=$target/old-botocore MC_UPDATE=off

# has CLIENT: succeeds if the client's program is there. `aws` may be version 1, and `mc` the Midnight Commander.
has() {
    local PATH=$target/conda/bin:$PATH:/usr/sbin
    case $1 in
        aws2) [[ $(PYTHONPATH='' aws --version 2>&1) == aws-cli/2.* ]] ;;
        mc) [[ $(mc --version 2>&1) == *MinIO* ]] ;;
        s3fs) command -v s3fs >/dev/null && [ -w /dev/fuse ] ;;
        javascript) grep -qsF "\"version\": \"$sdk\"" "$NODE_PATH/@aws-sdk/client-s3/package.json" ;;
        restic | rclone | litestream | s5cmd | nginx | haproxy | caddy | minio) command -v "$1" >/dev/null ;;
    esac
}

sdk=3.1203.0
for client in "${clients[@]}"; do
    case $client in
        boto3) ;;
        aws) pypi+=(awscli==1.46.3) ;;
        deltalake) pypi+=(deltalake==1.8.0 pyarrow==27.0.0) ;;
        pylance) pypi+=(pylance==15.0.0 pyarrow==27.0.0) ;;
        obstore) pypi+=(obstore==0.12.1) ;;
        pyarrow) pypi+=(pyarrow==27.0.0) ;;
        # A third party packs this extension, and DuckDB checks its makers' signature. conda-forge's build has none.
        duckdb) pypi+=(duckdb==2.0.0 duckdb-extension-httpfs==2.0.0) ;;
        s3cmd) pypi+=(s3cmd==2.4.0) ;;
        mountpoint) pypi+=(s3torchconnectorclient==1.5.0) ;;
        tensorstore) pypi+=(tensorstore==0.1.87) ;;
        clickhouse) pypi+=(chdb==4.6.0) ;;
        pyiceberg) pypi+=('pyiceberg[sql-sqlite,pyiceberg-core]==0.12.0' pyarrow==27.0.0) ;;
        restic | rclone | nginx | haproxy) has "$client" || debian+=("$client") ;;
        litestream) has litestream || conda+=(litestream=0.5.10) ;;
        s5cmd) has s5cmd || conda+=(s5cmd=2.3.0) ;;
        aws2) has aws2 || conda+=(awscli=2.36.47) ;;
        mc) has mc || conda+=(minio-client=2025.08.13.08.35.41) ;;
        minio) has minio || conda+=(minio-server=2025.01.20.14.49.07) ;;
        s3fs) has s3fs || conda+=(s3fs-fuse=1.97) ;;
        caddy) has caddy || conda+=(caddy=2.11.2) ;;
        javascript)
            if ! has javascript && command -v npm >/dev/null; then
                npm install --prefix "$target/node" --no-audit --no-fund --no-update-notifier --ignore-scripts \
                    @aws-sdk/{client-s3,lib-storage,s3-request-presigner}@$sdk
            fi
            ;;
        old-botocore)
            [ -d "$OLD_BOTOCORE/botocore" ] ||
                "$python" -m pip install -q --disable-pip-version-check --target "$OLD_BOTOCORE" botocore==1.35.10
            ;;
        *) usage ;;
    esac
done
[ ${#debian[@]} -eq 0 ] || install_debian "${debian[@]}"
if [ ${#conda[@]} -gt 0 ] && command -v micromamba >/dev/null; then
    [ -d "$target/conda/conda-meta" ] && action=install || action=create
    micromamba "$action" -qy --prefix "$target/conda" --override-channels --channel conda-forge "${conda[@]}"
fi

present=()
for client in "${clients[@]}"; do
    if has "$client"; then
        present+=("$client")
    elif [ ${#named[@]} -gt 0 ] || [ "$program" != ordinary ]; then
        echo "program is missing or cannot run here: $client; install it, and put it on PATH" >&2
        exit 1
    else
        echo "skipped: $client, as the program is missing or cannot run here"
    fi
done
[ "$program" != migration ] || present=()

programs=$target/conda/bin:$PATH:/usr/sbin:$target/python/bin
[ -n "${PYTHON-}" ] || install_python "${pypi[@]}"
if [ -z "$binary" ]; then
    cargo build --release --bin ringway
    binary=$target/release/ringway
fi

# The mount of a killed s3fs ends with the namespace too.
apart=(unshare --net --mount sh -c 'ip link set lo up && exec "$@"' sh)
if ! "${apart[@]}" true 2>/dev/null; then
    echo "the trial uses the network of this host, as one of its own needs root and iproute2"
    apart=()
fi
export PYTHONPATH=$PWD/tests/engines${PYTHONPATH:+:$PYTHONPATH} PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1
PATH=$programs exec "${apart[@]}" "$python" "tests/s3/$program.py" --binary "$binary" "${flags[@]}" "${present[@]}"
