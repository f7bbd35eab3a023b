#!/bin/bash
# Kills and freezes the writer of a replicated log at random moments, while disks are wiped and its shard moves.
#
#   scripts/wal-kills.sh [KILLS] [FREEZES]
#
# There are 50 kills and 5 freezes unless told. Four processes hold three copies (tests/system/log/kills). Of three
# kills, one comes during a move and one with a wiped disk. A file is sealed every 20 kB, and one of the readers is
# slow. At the end every holder has the same files, with every acknowledged record once and in order.
set -euo pipefail
cd "$(dirname "$0")/.."
KILLS=${1:-50} FREEZES=${2:-5} cargo optimised --quiet --test system -- --ignored --nocapture log::kills::long_
