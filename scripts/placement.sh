#!/bin/bash
# Lets a cluster of three nodes grow to seven under a writing load, and then lose a zone.
#
#   scripts/placement.sh [SHARDS [SEGMENTS]]
#
# The cluster has 64 shards and 10,000 segments unless told, with three copies of each. A sampler counts the durable
# copies all the time: three during the planned moves, at least two after the loss, and three again afterwards. Each copy
# is transferred once, and no write is refused for longer than an election. The machine must not be busy.
set -euo pipefail
cd "$(dirname "$0")/.."
RINGWAY_SHARDS=${1:-64} RINGWAY_SEGMENTS=${2:-10000} \
    cargo optimised --test system three_nodes_become_seven -- --ignored --nocapture
