#!/usr/bin/env bash
# Shows that breaking any surface that users depend on fails a test. The script makes the breaks one by one in a scratch
# clone of HEAD. After each it runs the test that has to notice it. It prints a table, and exits with status 1 if a test
# did not notice its break.
#
#   scripts/break-surfaces.sh [SURFACE...]
#
# Needs git and cargo. The script builds in its own target folder. With a shared one, cargo would mistake the clone for
# this checkout, and run tests of this checkout against the broken code.
# shellcheck disable=SC2016 # Backquotes are the marks of code in the table.
set -euo pipefail
cd "$(dirname "$0")/.."
export CARGO_TARGET_DIR=$PWD/target/break-surfaces
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
git clone --quiet --shared . "$scratch/ringway"
cd "$scratch/ringway"
asked=("$@")
unnoticed=0
# First check that the tests pass without a break.
if ! { scripts/public-api.sh && cargo optimised --bin ringway --test sim --test system --test tidy -- \
    reference format:: levels every_code names:: --include-ignored; } >"$scratch/log" 2>&1; then
    tail -40 "$scratch/log" >&2
    exit 2
fi
printf '| surface | break | test that failed |\n|---|---|---|\n'

# attempt SURFACE BREAK FILE EDIT TEST ARGUMENTS...: makes one break. EDIT is a sed script, ARGUMENTS choose the test's
# target. Without them, the test is that of scripts/public-api.sh.
attempt() {
    local surface=$1 what=$2 file=$3 edit=$4 test=$5 result=nothing
    shift 5
    [ ${#asked[@]} -eq 0 ] || [[ " ${asked[*]} " == *" $surface "* ]] || return 0
    sed -i -E "$edit" "$file"
    if git diff --quiet; then
        echo "$surface: $file has nothing to break by $edit" >&2
        exit 2
    fi
    if [ $# -eq 0 ]; then scripts/public-api.sh; else cargo optimised "$@" -- --include-ignored --exact "$test"; fi >"$scratch/log" 2>&1 || true
    # A build that fails proves nothing about the test.
    if grep -qF "test $test ... FAILED" "$scratch/log"; then
        result="\`$test\`"
    else
        unnoticed=1
        tail -20 "$scratch/log" >&2
    fi
    printf '| %s | %s | %s |\n' "$surface" "$what" "$result"
    git checkout --quiet .
}

attempt API '`Shard::drain` has another name' src/handles/registrar.rs 's/pub fn drain\(/pub fn drain_all(/' \
    public_api::a_program_of_the_last_release_still_compiles
attempt engine '`engine` gets the name `Shape`' src/api/engine/mod.rs '$a pub use crate::host::outline::Shape;' \
    public_api::the_module_engine_gets_no_new_name
attempt flags '`up --root` is `up --data`' src/bin/ringway/cli/up/args.rs \
    's/long, default_value = "ringway-data"/long = "data", default_value = "ringway-data"/' \
    cli::reference_tests::the_page_has_every_command_with_every_argument --bin ringway
attempt exit-codes '5 and 7 are exchanged' src/bin/ringway/cli/process/exit.rs \
    's/DiskFull = 5/DiskFull = 7/; s/Damaged = 7/Damaged = 5/' \
    cli::process::exit::tests::every_code_keeps_its_meaning --bin ringway
attempt TOML '`secret_file` is `secret`' src/bin/ringway/daemon/config/file.rs \
    '/struct NodeFile/,/^}/ s/pub\(crate\) secret_file/#[serde(rename = "secret")] &/' \
    daemon::reference_tests::the_page_has_every_configuration_key --bin ringway
attempt JSON '`not_ready` of a status is `reasons`' src/shard/types/status.rs \
    's/pub not_ready:/#[cfg_attr(feature = "daemon", serde(rename = "reasons"))] &/' \
    daemon::reference_tests::the_page_has_every_field_of_a_status --bin ringway
attempt routes '`/livez` is `/alive`' src/bin/ringway/daemon/admin/routes.rs 's|"/livez"|"/alive"|' \
    daemon::reference_tests::the_page_has_every_route --bin ringway
attempt metrics '`ringway_node_ready` is `ringway_ready`' src/bin/ringway/daemon/metrics/node.rs \
    's/"ringway_node_ready"/"ringway_ready"/' \
    daemon::reference_tests::the_page_has_every_metric_with_its_labels --bin ringway
attempt labels '`direction` is `way`' src/bin/ringway/daemon/metrics/node.rs 's/"direction"/"way"/' \
    daemon::reference_tests::the_page_has_every_metric_with_its_labels --bin ringway
attempt page 'the page and the program lose `/livez` together' docs/reference/http.md 's|/livez|/alive|' \
    public_api::names::every_released_name_is_still_there --test tidy
attempt C 'the header loses `ringway_stop`' include/ringway.h '/ ringway_stop\(/d' \
    public_api::names::every_released_name_is_still_there --test tidy
attempt frames 'another mark at the start' src/base/wire/header.rs 's/RWF\\xf1/RWG\\xf1/' \
    format::every_frame_is_written_as_its_vector --test sim
attempt log 'another mark at the start of a file' src/raft/log/record.rs 's/RINGLOG/RAFTLOG/' \
    released::levels::slow_a_node_with_snapshots_pins_and_events_opens_whole --test system
attempt snapshot 'another version, and the former one is not read' src/state/manifest/format.rs \
    's/SNAPSHOT_VERSION: u16 = 1/SNAPSHOT_VERSION: u16 = 2/' \
    released::levels::slow_a_node_with_snapshots_pins_and_events_opens_whole --test system
attempt root 'another mark in the file `identity`' src/node/root/identity.rs 's/RWYIDENT/RWYROOTS/' \
    released::levels::slow_a_node_with_snapshots_pins_and_events_opens_whole --test system
attempt .ringway 'the folder has another name' src/store/segment/path.rs 's/"\.ringway"/".ringways"/' \
    released::levels::slow_a_pulled_directory_is_not_fetched_again_and_an_interrupted_one_is_completed --test system
exit "$unnoticed"
