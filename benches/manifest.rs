//! Measures a large manifest: apply, page, difference, snapshot, install, and memory per entry.
//!
//! `cargo bench -p ringway-benches --features sim --bench manifest` uses 100,000 entries, and with
//! `RINGWAY_BENCH_MILLION=1` a million too. The entries look like Arc's: a path of about 70 bytes, three labels, a flat
//! digest. The first line of the output describes the machine.
//!
//! With `RINGWAY_BENCH_FULL=1`, a manifest is only filled up to its limit, which takes some 6 GiB of memory. The run
//! fails unless the manifest refuses one more entry.

use std::hint::black_box;
use std::time::{Duration, Instant};

use criterion::{BatchSize, BenchmarkId, Criterion, Throughput};
use ringway::limits::ENTRIES_MAX;
use ringway::manifest::{Batch, Command, Installer, Operation, Outcome, Reason, Refusal, State, difference};
use ringway::status::{SessionId, UnixNanos};
use ringway::{Digest, LogIndex, SegmentId};

use segments::registration;

mod machine;
mod segments;

const SESSION: SessionId = SessionId([7; 16]);
const BATCH: u64 = 1000;

fn batch(number: u64, operations: Vec<Operation>) -> Vec<u8> {
    let batch =
        Batch { session: SESSION, number, low_water: number, proposed_at: UnixNanos(number), operations };
    Command::Batch(batch).encode().to_vec()
}

/// Returns a manifest of `count` entries, and the time that applying their batches took.
fn filled(count: u64) -> (State, Duration) {
    let mut state = State::new();
    state.apply(LogIndex(1), &Command::OpenSession { session: SESSION }.encode());
    let mut spent = Duration::ZERO;
    for number in 0..count / BATCH {
        let operations =
            (0..BATCH).map(|at| Operation::Register(registration(number * BATCH + at))).collect();
        let bytes = batch(number, operations);
        let start = Instant::now();
        black_box(state.apply(LogIndex(2 + number), &bytes));
        spent += start.elapsed();
    }
    assert_eq!(state.len() as u64, count);
    (state, spent)
}

fn parts(state: &mut State) -> Vec<Vec<u8>> {
    let mut writer = state.freeze();
    std::iter::from_fn(|| writer.next_part(state).expect("the same state"))
        .map(|part| part.to_vec())
        .collect()
}

fn resident_bytes() -> u64 {
    let text = std::fs::read_to_string("/proc/self/statm").expect("Linux");
    let pages = text.split_whitespace().nth(1).expect("a second field");
    pages.parse::<u64>().expect("a number") * 4096
}

fn figures(count: u64) -> State {
    let before = resident_bytes();
    let (state, spent) = filled(count);
    let bytes = (resident_bytes() - before) / count;
    let nanos = spent.as_nanos() / u128::from(count);
    println!("{count} entries: {bytes} resident bytes an entry, filled at {nanos} ns an entry");
    state
}

fn worst_steps(count: u64, state: &mut State) {
    let mut writer = state.freeze();
    let mut longest = Duration::ZERO;
    let (mut start, mut bytes) = (Instant::now(), 0);
    let mut written = vec![];
    while let Some(part) = writer.next_part(state).expect("the same state") {
        longest = longest.max(start.elapsed());
        bytes += part.len();
        written.push(part);
        start = Instant::now();
    }
    println!(
        "{count} entries: snapshot of {bytes} bytes in {} parts, longest slice {longest:?}",
        written.len()
    );
    let mut installer = Installer::new();
    let mut longest = Duration::ZERO;
    for part in &written {
        let start = Instant::now();
        installer = installer.push(part).expect("our own");
        longest = longest.max(start.elapsed());
    }
    let start = Instant::now();
    let installed = installer.finish().expect("our own");
    println!("{count} entries: install: longest slice {longest:?}, the last step {:?}", start.elapsed());
    drop(installed);
}

fn measure(criterion: &mut Criterion, count: u64) {
    let mut state = figures(count);
    worst_steps(count, &mut state);
    let mut group = criterion.benchmark_group("manifest");
    group.sample_size(10);
    let mut index = state.applied().0;
    let mut number = count;
    group.throughput(Throughput::Elements(1));
    group.bench_function(BenchmarkId::new("apply: register one and delete it", count), |bench| {
        bench.iter_batched(
            || {
                number += 1;
                let said = registration(number);
                let delete = Operation::Delete { path: said.path.clone(), reason: String::new() };
                [batch(2 * number, vec![Operation::Register(said)]), batch(2 * number + 1, vec![delete])]
            },
            |commands| {
                for bytes in commands {
                    index += 1;
                    black_box(state.apply(LogIndex(index), &bytes));
                }
            },
            BatchSize::SmallInput,
        );
    });
    group.bench_function(BenchmarkId::new("page of 1000 from the middle", count), |bench| {
        bench.iter(|| black_box(state.page(Some("metrics/cpu_25"), 1000)));
    });
    group.bench_function(BenchmarkId::new("page of 1000 by label", count), |bench| {
        bench.iter(|| black_box(state.by_label("measurement", "cpu_25", None, 1000)));
    });
    group.throughput(Throughput::Elements(count));
    let inventory: Vec<(SegmentId, Digest)> =
        state.entries(None).map(|entry| (entry.id, entry.root)).collect();
    group.bench_function(BenchmarkId::new("difference to the same", count), |bench| {
        bench.iter(|| assert_eq!(difference(&state, None, inventory.iter().copied()).count(), 0));
    });
    group.bench_function(BenchmarkId::new("snapshot", count), |bench| {
        bench.iter(|| {
            let mut writer = state.freeze();
            while let Some(part) = writer.next_part(&state).expect("the same state") {
                black_box(part);
            }
        });
    });
    let written = parts(&mut state);
    group.bench_function(BenchmarkId::new("install (restart)", count), |bench| {
        bench.iter_with_large_drop(|| State::install(written.iter().map(Vec::as_slice)).expect("our own"));
    });
    group.finish();
}

/// Checks that a full manifest refuses a batch with a new path as a whole, and still takes all other changes.
fn at_the_limit() {
    let full = ENTRIES_MAX as u64;
    let mut state = figures(full);
    let mut apply = |operations| {
        let index = state.applied().0 + 1;
        let outcome = state.apply(LogIndex(index), &batch(index - 2, operations)).outcome;
        assert_eq!(state.len(), ENTRIES_MAX);
        outcome
    };
    let register = |number| Operation::Register(registration(number));
    let delete = || Operation::Delete { path: registration(0).path, reason: String::new() };
    let refusal = Refusal::Operation { ordinal: 2, reason: Reason::ManifestFull };
    assert_eq!(apply(vec![delete(), register(full), register(full + 1)]), Outcome::Refused(refusal));
    println!("{full} entries: one more is refused: {refusal}");
    let mut update = registration(1);
    update.root = Digest([1; 32]);
    let outcome = apply(vec![register(2), Operation::Update(update), delete(), register(full)]);
    assert!(matches!(outcome, Outcome::Applied { changed: 3, unchanged: 1, .. }), "{outcome:?}");
    println!("{full} entries: a repetition, an update, and a new entry after a deletion are applied");
}

fn main() {
    machine::print();
    if std::env::var_os("RINGWAY_BENCH_FULL").is_some() {
        return at_the_limit();
    }
    let mut criterion = Criterion::default().configure_from_args();
    measure(&mut criterion, 100_000);
    if std::env::var_os("RINGWAY_BENCH_MILLION").is_some() {
        measure(&mut criterion, 1_000_000);
    }
    criterion.final_summary();
}
