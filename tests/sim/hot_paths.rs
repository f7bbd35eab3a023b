//! Guards the hot paths against slow growth: each may take a tenth more instructions of the product's code than were
//! recorded here. Unlike times, instructions are the same on a busy machine. valgrind counts them.
//!
//! After a change that is worth its price, `RINGWAY_HOT_PATHS=print cargo optimised --test sim hot_paths -- --ignored
//! --nocapture` prints the new numbers for `RECORDED`.

use std::process::Command;

use ringway::LogIndex;
use ringway::digest::{Kernel, TreeHasher};
use ringway::manifest::{Batch, Command as ManifestCommand, Operation, State};
use ringway::status::{SessionId, UnixNanos};
use ringway::uring::FirstName;

use crate::raft::log_entries;
use crate::transfer::Rig;
use segments::registration;

#[path = "../../benches/segments/mod.rs"]
mod segments;

/// Compiler with which the numbers were recorded. Another one makes other code.
const COMPILER: &str = "1.100";
/// Paths, and the instructions of the product's code in thousands. A loop of the standard library counts only where it
/// is inlined, which differs between builds. So `apply` has the higher of its two counts; the other is 32,956.
const RECORDED: [(&str, u64); 7] = [
    ("digest", 31_430),
    ("apply", 36_946),
    ("log_append", 28_305),
    ("chunks_received", 2_850),
    ("small_files_received", 13_749),
    ("small_files_pulled", 11_966),
    ("small_files_registered", 29_449),
];

#[test]
fn digest() {
    let bytes: Vec<u8> = (0..4_000_000_u32).map(|at| (at % 251) as u8).collect();
    let mut hasher = TreeHasher::new(Kernel::Avx2);
    hasher.update(&bytes);
    let mut plain = TreeHasher::new(Kernel::Ring);
    plain.update(&bytes[..100_000]);
    assert_ne!(hasher.finish().root, plain.finish().root);
}

#[test]
fn apply() {
    let session = SessionId([7; 16]);
    let mut state = State::new();
    state.apply(LogIndex(1), &ManifestCommand::OpenSession { session }.encode());
    for number in 1..=20 {
        let new = |at| Operation::Register(registration(number * 200 + at));
        let operations = (0..200).map(new).collect();
        let proposed_at = UnixNanos(number);
        let batch = Batch { session, number, low_water: number, proposed_at, operations };
        let effect = state.apply(LogIndex(2 + number), &ManifestCommand::Batch(batch).encode());
        assert_eq!(effect.changes.of_operations.len(), 200, "{:?}", effect.outcome);
    }
    assert_eq!(state.len(), 4000);
}

#[test]
fn log_append() {
    assert!(log_entries(1000) >= 1000);
}

#[test]
fn chunks_received() {
    let mut rig = Rig::lossless(3, &[6 << 20, 6 << 20]);
    let target = rig.start_target();
    rig.finish(&target);
    assert_eq!(target.stats.bytes_fetched.get(), 12 << 20);
}

#[test]
fn small_files_received() {
    receive_small_files(None);
}

#[test]
fn small_files_pulled() {
    receive_small_files(Some(FirstName::Final));
}

fn receive_small_files(whole_files: Option<FirstName>) {
    let mut rig = Rig::lossless(3, &[4096; 200]);
    rig.whole_files = whole_files;
    let target = rig.start_target();
    rig.finish(&target);
    assert_eq!(target.stats.bytes_fetched.get(), 200 * 4096);
}

#[test]
fn small_files_registered() {
    assert!(crate::nodes::bursts::burst(1).is_ok());
}

/// Runs a test of this program under valgrind. Returns the instructions of the product's own functions in thousands.
fn instructions(path: &str) -> u64 {
    let dir = tempfile::tempdir().expect("a directory");
    let out = dir.path().join("out");
    let done = Command::new("valgrind")
        .args(["--tool=callgrind", "--compress-strings=no", "--compress-pos=no", "-q"])
        .arg(format!("--callgrind-out-file={}", out.display()))
        .arg(std::env::current_exe().expect("this program"))
        .args(["--exact", &format!("hot_paths::{path}"), "--test-threads=1"])
        .output()
        .expect("valgrind runs");
    assert!(done.status.success(), "{path}: {}", String::from_utf8_lossy(&done.stderr));
    let profile = std::fs::read_to_string(&out).expect("a profile");
    own_cost(&profile) / 1000
}

/// Adds up what the functions of the product cost without those that they call.
fn own_cost(profile: &str) -> u64 {
    let (mut is_ours, mut is_call, mut sum) = (false, false, 0);
    for line in profile.lines() {
        if let Some(name) = line.strip_prefix("fn=") {
            is_ours = name.trim_start_matches('<').starts_with("ringway::");
        } else if line.starts_with("calls=") {
            is_call = true; // the next line has the cost of the called function
        } else if line.starts_with(|first: char| first.is_ascii_digit()) {
            let cost = line.split(' ').nth(1).and_then(|cost| cost.parse::<u64>().ok()).unwrap_or(0);
            sum += if is_ours && !std::mem::take(&mut is_call) { cost } else { 0 };
            is_call = false;
        }
    }
    sum
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_hot_paths_take_at_most_a_tenth_more_instructions_than_were_recorded() {
    let version = |program: &str| Command::new(program).arg("--version").output();
    if version("valgrind").is_err() {
        return support::skip("this machine lacks valgrind");
    }
    let compiler = version("rustc").map(|done| String::from_utf8_lossy(&done.stdout).into_owned());
    if !compiler.is_ok_and(|compiler| compiler.contains(&format!("rustc {COMPILER}."))) {
        return support::skip(format!("the instructions were recorded with Rust {COMPILER}"));
    }
    let prints = std::env::var_os("RINGWAY_HOT_PATHS").is_some();
    for (path, recorded) in RECORDED {
        let found = instructions(path);
        if prints {
            eprintln!("(\"{path}\", {found})");
            continue;
        }
        assert!(found > recorded / 2, "{path} took {found} thousand instructions: it did not do its work");
        assert!(
            found <= recorded + recorded / 10,
            "{path} took {found} thousand instructions; {recorded} were recorded"
        );
    }
}

#[test]
fn the_cost_of_a_called_function_is_not_counted_for_its_caller() {
    let own = "fn=ringway::a\n1 10\ncfn=std::b\ncalls=1 5\n1 700\n2 5\nfn=<ringway::T as X>::c\n3 1\n";
    assert_eq!(own_cost(&format!("{own}fn=std::b\n5 700\n")), 16);
}
