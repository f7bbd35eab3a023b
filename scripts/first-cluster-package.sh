#!/bin/bash
# Runs the commands of docs/start.md in their order in a new Debian that has only the package of scripts/package.sh.
# It checks their exit codes; tests/system/guides also compares what they print.
#
#   scripts/first-cluster-package.sh [SUITE]
#
# Needs root and debootstrap. The nodes use the ports of the page, in their own network namespace.
set -euo pipefail
cd "$(dirname "$0")/.."
suite=${1:-bookworm}
. scripts/debian-root.sh
awk '/^```$/ {on = 0} on && !/^#/; /^```sh$/ {on = last !~ /not run/} {last = $0}' docs/start.md |
    sed -E 's/  # .*exits with ([0-9]+).*/|| [ $? = \1 ]/' >"$root/tmp/commands"
count=$(wc -l <"$root/tmp/commands")
[ "$count" -ge 10 ] && [ "$count" -le 40 ] || { echo "$0: the page has $count commands" >&2; exit 1; }
# Every command is shown before it runs, and has to succeed.
{
    echo "cd /tmp; set -evm; trap 'kill \$(jobs -p) 2>/dev/null || true; wait' EXIT"
    echo "dpkg --install ringway_*.deb"
    cat "$root/tmp/commands"
} >"$root/tmp/all.sh"
alone /tmp/all.sh
echo "$0: $count commands have succeeded"
