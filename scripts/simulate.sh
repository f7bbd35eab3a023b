#!/bin/bash
# Simulates clusters of three and five whole nodes, one for each seed. Prints each failing seed and how to replay it.
# With --churn, members join and leave during the run. With --histories, nodes lose disks, logs and parts of logs.
#
#   scripts/simulate.sh --seeds 5000 [--first 1] [--churn|--histories]
set -euo pipefail
seeds=1000 first=1 tests=(nodes::campaign::clusters)
while [ $# -gt 0 ]; do
    case $1 in
        --seeds) seeds=${2:?--seeds needs a number}; shift ;;
        --first) first=${2:?--first needs a number}; shift ;;
        --churn) tests=(nodes::churn::r2 r2_members_come_and_go) ;;
        --histories) tests=(nodes::history::r1) ;;
        *) echo "usage: $0 --seeds N [--first N] [--churn|--histories]" >&2; exit 2 ;;
    esac
    shift
done
cd "$(dirname "$0")/.."
cargo test --test sim --no-run
out=$(mktemp)
trap 'rm -f "$out"' EXIT
status=0
FIRST_SEED=$first SEEDS=$((first + seeds - 1)) RUST_BACKTRACE=0 \
    cargo test --quiet --test sim -- "${tests[@]}" --include-ignored --nocapture >"$out" 2>&1 || status=$?
grep -aoE '(seed [0-9]+ fails|replay): .*' "$out" || true
{ grep -aoE '([0-9]+ seeds|of these: .*)$' "$out" || tail -20 "$out"; }
exit $status
