#!/usr/bin/env bash
# Adds the public names of a commit to the lists of released names in tests/tidy/public_api: the Rust API, commands,
# flags, configuration keys, JSON fields, routes, metrics, log targets and the C interface.
#
#   scripts/released-names.sh [COMMIT]    HEAD unless told
#
# Run it after the commit that adds a name, and commit the lists. It removes no line, so a name that has vanished still
# fails the tests.
set -euo pipefail
[ $# -le 1 ] || { echo "usage: $0 [COMMIT]" >&2; exit 2; }
cd "$(dirname "$0")/.."
# shellcheck source=scripts/steps.sh
. scripts/steps.sh

commit=$(git rev-parse --verify --end-of-options "${1:-HEAD}^{commit}")
if [ $# -eq 0 ] && ! git diff --quiet HEAD -- src include docs/reference; then
    echo "src, include or docs/reference has changes that HEAD lacks; commit them first" >&2
    exit 2
fi
# With a shared target folder, cargo would mistake the commit's description of the API for that of this checkout.
target=$(realpath -m "${CARGO_TARGET_DIR:-target}/released")
sources=$(mktemp -d)
trap 'rm -rf "$sources"' EXIT
git archive "$commit" | tar -x -C "$sources"
(cd "$sources" && CARGO_TARGET_DIR=$target describe_api)
RINGWAY_API=$target/doc/ringway.json RELEASED_SOURCES=$sources \
    cargo optimised --quiet --test tidy -- --ignored --exact public_api::write_lists
git diff --stat -- tests/tidy/public_api
