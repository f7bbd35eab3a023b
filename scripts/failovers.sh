#!/bin/bash
# Makes the primary writer fail again and again under a writing load: killed, frozen and cut off from the others.
#
#   scripts/failovers.sh [COUNT]
#
# Each kind happens COUNT times, 50 unless told. Another node has to accept a write within three seconds every time, no
# file that a quorum has may be lost, and no call of an earlier primary may be accepted. The tests print how long each failover
# took. The machine must not be busy.
set -euo pipefail
cd "$(dirname "$0")/.."
RINGWAY_FAILOVERS=${1:-50} cargo optimised --test system -- --include-ignored --nocapture --test-threads 1 \
    cluster::failover::slow_ cluster::shard_leases:: cluster::two_of_five::
