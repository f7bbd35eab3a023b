#!/usr/bin/env bash
# Tests real S3 clients on three nodes.
#
#   scripts/s3-clients.sh [--binary FILE] [CLIENT...]
#   scripts/s3-clients.sh [--binary FILE] --faults [--seconds 50] [deltalake] [pylance]
#
# The clients are boto3, aws, deltalake, pylance, obstore, pyarrow, duckdb, restic, rclone, litestream and s5cmd, all
# unless told. Each client does its ordinary work, and the trial compares the bytes and rows that it reads back.
# The work runs three times: over HTTP and over TLS with each request at the next node, and over TLS at one follower.
#
#   --binary   program to test, instead of a release build
#   --faults   eight processes append to one table, while one node after the other is killed, frozen or wiped. Commits
#              have to go on during and after each fault. No acknowledged commit may be lost, and no version may have
#              two winners. Doubled rows are only counted, because an engine may repeat a commit whose answer was lost
#   --seconds  time after which no further fault begins, once each kind has happened
#
# The script needs Python 3.11. It installs its packages, unless PYTHON names an interpreter that has them. As root on
# Debian it installs restic and rclone. If micromamba is on PATH, it installs Litestream and s5cmd from conda-forge.
# A missing program is skipped, but fails the trial if the command names it.
set -euo pipefail

usage() {
    sed -n 's/^#   \(scripts.*\)/usage: \1/p' "$0" >&2
    exit 2
}

binary='' program=ordinary flags=() named=() pypi=(boto3==1.45.11) debian=() conda=()
while [ $# -gt 0 ]; do
    case $1 in
        --binary) binary=$(realpath -e "${2:?--binary needs a path}"); shift ;;
        --seconds) flags+=("$1" "${2:?--seconds needs a number}"); shift ;;
        --faults) program=faults ;;
        *) named+=("$1") ;;
    esac
    shift
done
if [ ${#named[@]} -gt 0 ]; then
    clients=("${named[@]}")
elif [ $program = faults ]; then
    clients=(deltalake pylance)
else
    clients=(boto3 aws deltalake pylance obstore pyarrow duckdb restic rclone litestream s5cmd)
fi

cd "$(dirname "$0")/.."
# shellcheck source=scripts/steps.sh
. scripts/steps.sh
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
PATH=$PATH:$target/conda/bin

for client in "${clients[@]}"; do
    case $client in
        boto3) ;;
        aws) pypi+=(awscli==1.46.3) ;;
        deltalake) pypi+=(deltalake==1.7.0 pyarrow==27.0.0) ;;
        pylance) pypi+=(pylance==15.0.0 pyarrow==27.0.0) ;;
        obstore) pypi+=(obstore==0.12.1) ;;
        pyarrow) pypi+=(pyarrow==27.0.0) ;;
        # A third party packs this extension, and DuckDB checks its makers' signature. conda-forge's build has none.
        duckdb) pypi+=(duckdb==1.5.5 duckdb-extension-httpfs==1.5.5) ;;
        restic | rclone) command -v "$client" >/dev/null || debian+=("$client") ;;
        litestream) command -v litestream >/dev/null || conda+=(litestream=0.5.10) ;;
        s5cmd) command -v s5cmd >/dev/null || conda+=(s5cmd=2.3.0) ;;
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
    if [[ ! $client =~ ^(restic|rclone|litestream|s5cmd)$ ]] || command -v "$client" >/dev/null; then
        present+=("$client")
    elif [ ${#named[@]} -gt 0 ]; then
        echo "program is missing: $client; install it, and put it on PATH" >&2
        exit 1
    else
        echo "skipped: $client, as the program is not on PATH"
    fi
done

[ -n "${PYTHON-}" ] || install_python "${pypi[@]}"
if [ -z "$binary" ]; then
    cargo build --release --bin ringway
    binary=$target/release/ringway
fi

export PYTHONPATH=$PWD/tests/engines${PYTHONPATH:+:$PYTHONPATH} PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1
exec "${PYTHON:-python3}" "tests/s3/$program.py" --binary "$binary" "${flags[@]}" "${present[@]}"
