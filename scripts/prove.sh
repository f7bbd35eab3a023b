#!/usr/bin/env bash
# Checks Ringway's safety on real processes, under kills, pauses, partitions and power cuts (docs/internals/proof.md).
# Needs root.
#
#   scripts/prove.sh [--calls 100000] [--faults 200] [--power-cuts 50] [--pulls 3] [--seed N]
#                    [--older BINARY] [--broken flushes|barrier] [--only library|s3] [--dir DIR]
#
# --older names the program of the last release, with which the cluster begins.
# --broken switches a fault on in the product; the run then succeeds only if the history or the files show that fault.
# --only runs one of the two parts: the nodes that embed the library, or the program `ringway` under clients of S3.
# Relative paths begin at the project's root. On Debian, the script installs the tools that are missing.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/steps.sh
. scripts/steps.sh

if ! hash mkfs.ext4 mkfs.xfs ip 2>/dev/null; then
    install_debian e2fsprogs xfsprogs iproute2
fi
exec cargo optimised --quiet --test proof -- "$@"
