#!/usr/bin/env bash
# Rehearses what users do: real nodes with default settings serve clients of S3, while they are drained, stopped,
# killed, frozen and wiped (docs/internals/proof.md).
#
#   scripts/rehearse.sh [--long] [--restarts 18] [--minutes N] [--seed N]
#                       [--steps kill-all,kill-twice,kill,freeze,stop,drain,wipe]
#                       [--binary PATH] [--older PATH] [--dir DIR]
#
# --long lasts 20 minutes, with five nodes, eight cores and slow links. Only this form needs root.
# --restarts and --minutes say how long the steps go on at least. --steps names those of each round.
# --binary rehearses another program than this build. --older names that of the last release, which runs first.
# Relative paths begin at the project's root.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/steps.sh
. scripts/steps.sh

if [[ " $* " == *" --long "* ]] && ! hash ip tc 2>/dev/null; then
    install_debian iproute2
fi
exec cargo optimised --quiet --test proof -- rehearse "$@"
