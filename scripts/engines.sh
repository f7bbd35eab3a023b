#!/usr/bin/env bash
# Tests unchanged storage engines on three nodes (docs/engines.md), and prints one line for each engine.
#
#   scripts/engines.sh [--seconds 60] [--binary PATH] [--patient] [--together] [--lag | --plain] [ENGINE...]
#   scripts/engines.sh [--binary PATH] --resting
#
# The engines are delta, lance, tantivy, rocksdb, prometheus, postgres-archive, git and restic, all unless told.
# 1. The engine writes, compacts and vacuums under `ringway run`. Readers open both replicas again and again. They must
#    never fail, see only states that the writer had, never go back, and advance. One reader stays until the end.
# 2. The writer's node is killed. The engine has to go on elsewhere, with everything that `ringway cuts wait` confirmed.
# 3. The node returns, and gets the engine back by a hand-over, which must lose nothing.
# 4. The three directories have to become equal in names, content, modes, owners and times of files.
#
#   --binary    program to test, instead of a release build
#   --patient   for a busy machine: elections wait longer, a lease lasts 6 s, and deleted markers stay for 3 s
#   --together  tests the engines at the same time
#   --lag       only measures the time from a small commit to the end of the first read that has it
#   --plain     control: step 1 with a section without `engine`, which passes if the checks fail
#   --resting   compares resting replicas with the writer: several tables, a table that is made again, a checkpoint
#               beside its commit, column families, a secondary instance, and a marker that names a log
#
# The script needs Python 3.11. It installs its packages, unless PYTHON names an interpreter that has them. As root on
# Debian it also installs Prometheus, PostgreSQL, git and restic, and starts no service.
set -euo pipefail

usage() {
    sed -n 's/^#   \(scripts.*\)/usage: \1/p' "$0" >&2
    exit 2
}

binary='' together='' program=trial flags=() engines=() pypi=() debian=()
while [ $# -gt 0 ]; do
    case $1 in
        --binary) binary=$(realpath -e "${2:?--binary needs a path}"); shift ;;
        --seconds) flags+=("$1" "${2:?--seconds needs a number}"); shift ;;
        --together) together=1 ;;
        --resting) program=resting engines=(delta rocksdb) ;;
        --patient | --lag | --plain) flags+=("$1") ;;
        *) engines+=("$1") ;;
    esac
    shift
done
[ ${#engines[@]} -gt 0 ] || engines=(delta lance tantivy rocksdb prometheus postgres-archive git restic)
for engine in "${engines[@]}"; do
    case $engine in
        delta) pypi+=(deltalake==1.8.0 pyarrow==27.0.0) ;;
        lance) pypi+=(pylance==15.0.0 pyarrow==27.0.0) ;;
        tantivy) pypi+=(tantivy==0.27.0) ;;
        rocksdb) pypi+=(rocksdict==0.3.29) ;;
        prometheus | git | restic) command -v "$engine" >/dev/null || debian+=("$engine") ;;
        postgres-archive) compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || debian+=(postgresql) ;;
        *) usage ;;
    esac
done

cd "$(dirname "$0")/.."
# shellcheck source=scripts/steps.sh
. scripts/steps.sh

[ ${#debian[@]} -eq 0 ] || (
    # Debian's packages ask this program whether their services may start. A host's own policy stays in force.
    policy=/usr/sbin/policy-rc.d
    if [ -w /usr/sbin ] && [ ! -e $policy ]; then
        trap 'rm -f $policy' EXIT
        printf '#!/bin/sh\nexit 101\n' >$policy
        chmod +x $policy
    fi
    install_debian "${debian[@]}"
)
[ -n "${PYTHON-}" ] || [ ${#pypi[@]} -eq 0 ] || install_python "${pypi[@]}"
if [ -z "$binary" ]; then
    cargo build --release --bin ringway
    binary=${CARGO_TARGET_DIR:-target}/release/ringway
fi

# The object stores of Delta and Lance must not look for a cloud.
export AWS_EC2_METADATA_DISABLED=true PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1
trial=("${PYTHON:-python3}" "tests/engines/$program.py" --binary "$binary" "${flags[@]}")
[ -z "$together" ] || exec xargs -P 0 -n 1 "${trial[@]}" <<<"${engines[*]}"
exec "${trial[@]}" "${engines[@]}"
