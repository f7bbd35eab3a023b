#!/bin/bash
# Runs the campaign of simulated clusters on all cores (docs/internals/proof.md). Prints the table of pairs, and each
# failing seed with the command that replays it. With --histories, nodes lose disks, logs and parts of logs instead.
#
#   scripts/simulate.sh [--seeds 1000] [--first 1] [--histories]
set -euo pipefail
seeds=1000 first=1 tests=(nodes::campaign::verdict::long_every_pair)
while [ $# -gt 0 ]; do
    case $1 in
        --seeds) seeds=${2:?--seeds needs a number}; shift ;;
        --first) first=${2:?--first needs a number}; shift ;;
        --churn) ;; # The campaign draws changes of members by itself.
        --histories) tests=(nodes::history::) ;;
        *) echo "$1 is unknown; usage: $0 [--seeds N] [--first N] [--histories]" >&2; exit 2 ;;
    esac
    shift
done
if ! [[ $seeds =~ ^[1-9][0-9]*$ && $first =~ ^(0|[1-9][0-9]*)$ ]]; then
    echo "--seeds takes a number from 1 on and --first from 0 on, not $seeds and $first" >&2
    exit 2
fi
cd "$(dirname "$0")/.."
FIRST_SEED=$first SEEDS=$((first + seeds - 1)) RUST_BACKTRACE=0 \
    exec cargo optimised --quiet --test sim -- "${tests[@]}" --include-ignored --nocapture
