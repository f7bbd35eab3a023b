#!/bin/bash
# Runs the containers of scripts/package/kubernetes.yaml in Linux namespaces, and lets Prometheus scrape them.
#
#   scripts/test-pods.sh PROGRAM
#
# tests/package/pods.py has the checks. Needs root, iproute2, Prometheus and PyYAML.
set -euo pipefail
program=$(realpath "${1:?usage: $0 PROGRAM}")
cd "$(dirname "$0")/.."
command -v prometheus >/dev/null || { echo "skipped: $0, as prometheus is missing"; exit 0; }
dir=$(mktemp -d)
trap 'rm -rf --one-file-system "$dir"' EXIT
unshare --net --mount --pid --fork --kill-child --mount-proc python3 tests/package/pods.py "$program" "$dir"
echo "$0: all checks passed"
