#!/usr/bin/env bash
# Runs the long tier: every test with all of its seeds, in parts that take up to half an hour on two cores.
#
#   scripts/long-tests.sh [PART...]    all parts unless told
#   scripts/long-tests.sh --resume     the parts that have failed, or have not run to their end
#   scripts/long-tests.sh --list       the parts, each with the outcome and the commit of its last run
#
# A part that fails does not stop the others. The outcomes are kept in target/long-tests, and a run of all parts
# forgets the earlier ones. FIRST_SEED and SEEDS choose fresh seeds. For the part `upgrade`, RELEASED names a binary of
# the last release, and RELEASED_EARLIER one of an earlier release; otherwise they are built. As root on Debian, the
# script installs the tools, the engines and the clients for the parts that need them. Run one part at a time, because
# they share these packages.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/steps.sh
. scripts/steps.sh
export RINGWAY_TIER=long

parts='pairs             the campaign of simulated clusters, until each pair of features, faults and commands has met
campaigns         its first seeds, its injected faults, and the campaign of lost logs
scenes            the other simulated clusters
layers            simulated disks, connections, transfers and consensus; formats; fuzzing; counts of instructions
real              unit tests, the kernel, the public API, and the quick and slow tests of real processes
hosts             the library inside tokio-uring and glommio
large             large clusters of real processes, and the status page in a browser
proof             the history of clients on real processes, under kills, pauses, partitions and power cuts; needs root
proof-of-s3       the same for clients of S3
rehearsal         five nodes with eight cores and slow links serve S3 through maintenance and failures; needs root
without-io-uring  the API, copies and clusters again, under a seccomp filter that refuses io_uring
engines           fjall, RocksDB, and Parquet with DuckDB
features          the lints of the library with each of its features alone
object-store      the crate ringway-object-store: lints, conformance, 1,000 races, and a program that gets it by a git URL
slatedb           SlateDB on three processes: 50 writers killed and 50 fenced; the lints of that example
cuts              eight unchanged engines: readers on replicas, a kill and a hand-over; resting states; the lag; a control
s3                twenty clients of S3 over HTTP and TLS; writers of Delta and Lance under kills, pauses and wipes; a fuzzer
proxies           the recipes for nginx, HAProxy and Caddy; uploads and copies of more than 30 s; the move from MinIO
upgrade           the last release is upgraded under registrations, power cuts and S3; an earlier one is lifted; needs root
package           the Debian package in a new Debian and under systemd; the pods of the manifest; needs root
aarch64           the digests on aarch64, in qemu'
outcomes=${CARGO_TARGET_DIR:-target}/long-tests

campaigns=(nodes::campaign:: nodes::history:: nodes::compacted::)

# each COMMAND...: runs a command, and notes its failure.
each() {
    "$@" || failed+=("$step_name: $*")
}

run_part() {
    case $1 in
        pairs) each cargo optimised --test sim -- --ignored --nocapture nodes::campaign::verdict::long_ ;;
        campaigns) each cargo optimised --test sim -- --include-ignored "${campaigns[@]}" --skip verdict::long_ ;;
        scenes) each cargo optimised --test sim -- --include-ignored nodes:: "${campaigns[@]/#/--skip=}" ;;
        layers)
            each install_debian valgrind
            each cargo optimised --test sim -- --include-ignored --skip nodes::
            ;;
        real)
            each cargo test --no-fail-fast --lib --bins --test allocations --test kernel --test tidy
            each cargo optimised-examples
            each cargo optimised --test system
            each cargo optimised --test kernel --test system -- --ignored --test-threads $(($(nproc) * 2)) ::slow_
            each cargo test --doc
            each scripts/public-api.sh
            ;;
        hosts) each cargo test --features tokio-uring,glommio --test kernel executors:: ;;
        large)
            each install_debian chromium
            each cargo optimised-examples
            each cargo optimised --test kernel --test system -- --ignored ::long_ --skip without_io_uring --skip parquet::
            each cargo test --features all-tests --lib --bin ringway -- --ignored ::long_
            ;;
        proof)
            each scripts/prove.sh --only library
            each scripts/prove.sh --broken flushes --pulls 0
            each scripts/prove.sh --broken barrier --pulls 0 --calls 5000 --faults 5 --power-cuts 1
            ;;
        proof-of-s3) each scripts/prove.sh --only s3 ;;
        rehearsal) each scripts/rehearse.sh --long ;;
        without-io-uring)
            each cargo optimised-examples
            each cargo optimised --test system -- --ignored --nocapture without_io_uring::long_
            ;;
        engines)
            each install_debian librocksdb-dev rocksdb-tools
            each install_python duckdb
            each cargo optimised --test system -- --include-ignored --nocapture parquet::
            # The tests of fjall run the program.
            each cargo build
            if [ -e /usr/include/rocksdb/db.h ]; then
                # One command builds the library once for both.
                each cargo test --package ringway-fjall-example --package ringway-rocksdb-example
            else
                echo "skipped: the example with RocksDB, as librocksdb-dev is missing"
                each cargo test --package ringway-fjall-example
            fi
            ;;
        features)
            local feature
            for feature in "" backup capi pull server testing; do
                each cargo clippy --package ringway --lib --no-default-features --features "$feature" -- -D warnings
            done
            ;;
        object-store)
            each cargo clippy --package ringway-object-store --all-targets -- -D warnings
            each env RUSTDOCFLAGS="-D warnings" cargo doc --no-deps --package ringway-object-store
            each cargo optimised --test store -- --include-ignored
            each cargo test --package ringway-object-store --doc
            each scripts/test-git-dependency.sh
            ;;
        slatedb)
            each cargo clippy --package ringway-slatedb-example --all-targets -- -D warnings
            each cargo test --profile optimised --package ringway-slatedb-example -- --include-ignored
            ;;
        cuts)
            each scripts/engines.sh
            each scripts/engines.sh --resting
            each scripts/engines.sh --lag --seconds 10
            each scripts/engines.sh --plain --seconds 10 tantivy rocksdb
            ;;
        s3)
            each scripts/s3-clients.sh
            each scripts/s3-clients.sh --faults
            each scripts/s3-clients.sh --model
            each cargo test --package ringway-s3-load
            each cargo clippy --package ringway-fuzz -- -D warnings
            each scripts/fuzz-s3.sh 120
            ;;
        proxies)
            each scripts/s3-clients.sh --proxies
            each scripts/s3-clients.sh --uploads
            each scripts/s3-clients.sh --long-answers
            each scripts/s3-clients.sh --migration
            ;;
        upgrade)
            # The first script builds the older binary.
            local older=${RELEASED:-target/released-f0f0598d/release/ringway}
            each scripts/upgrade.sh --from f0f0598d --rounds 3
            each scripts/prove.sh --older "$older" --pulls 0 --calls 20000 --faults 40 --power-cuts 10
            each scripts/rehearse.sh --older "$older"
            each env RELEASED="${RELEASED_EARLIER-}" scripts/upgrade.sh --from 5f2e76a0
            ;;
        package)
            each install_debian debootstrap prometheus python3-yaml
            command -v cargo-deb >/dev/null || each cargo install --locked cargo-deb
            each scripts/package.sh
            each scripts/test-package.sh
            each scripts/first-cluster-package.sh
            each scripts/test-systemd.sh
            each scripts/test-pods.sh target/release/ringway
            ;;
        aarch64)
            each install_debian gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user
            each scripts/test-aarch64.sh
            ;;
    esac
}

# outcome PART: prints how the last run of a part has ended.
outcome() {
    cat "$outcomes/$1" 2>/dev/null || echo "not run"
}

mapfile -t names < <(cut -d' ' -f1 <<<"$parts")
chosen=()
case ${1-} in
    --list)
        while read -r part purpose; do
            printf '%-17s %s\n%17s %s\n' "$part" "$purpose" '' "$(outcome "$part")"
        done <<<"$parts"
        exit
        ;;
    --resume)
        for part in "${names[@]}"; do
            [[ $(outcome "$part") == passed* ]] || chosen+=("$part")
        done
        [ ${#chosen[@]} -gt 0 ] || echo "all parts have passed"
        ;;
    '')
        rm -rf "$outcomes"
        chosen=("${names[@]}")
        ;;
    *) chosen=("$@") ;;
esac
for part in "${chosen[@]}"; do
    if ! printf '%s\n' "${names[@]}" | grep -xF -- "$part" >/dev/null; then
        printf 'no part is named %s; these are:\n%s\n' "$part" "$parts" >&2
        exit 2
    fi
done

mkdir -p "$outcomes"
failed=()
for part in "${chosen[@]}"; do
    step "$part"
    commit=$(git describe --always --dirty --exclude '*')
    # An earlier pass must not stand for a run that is interrupted.
    echo "begun at $commit" >"$outcomes/$part"
    failures_before=${#failed[@]}
    run_part "$part"
    verdict=passed
    [ ${#failed[@]} -eq "$failures_before" ] || verdict=failed
    echo "$verdict at $commit after $((SECONDS - step_began)) s" >"$outcomes/$part"
done
[ ${#failed[@]} -eq 0 ] || { printf 'failed in %s\n' "${failed[@]}" >&2; exit 1; }
