//! Tests files that change or disappear while they are hashed, served, pulled or registered.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use crate::bad_input::tools::cluster;
use crate::processes::{Place, finish, run_at};
use crate::pull::rig::Rig;
use support::binary::{both_outputs, content, errors, refused, reported, run, succeeded, write};
use support::wait::{SetOnDrop, until};

const BYTES: usize = 24 << 20;

/// Returns the offset and the bytes of a write of `while_written`, which counts its writes from 1.
fn patch(round: u64) -> (usize, Vec<u8>) {
    (round.wrapping_mul(0x9e37_79b9) as usize % (BYTES - 4096), content(round, 4096))
}

/// Overwrites parts of the file in place while `work` runs. Returns its result and the number of writes.
fn while_written<T>(path: &Path, work: impl FnOnce() -> T) -> (T, u64) {
    let (stop, rounds) = (AtomicBool::new(false), AtomicU64::new(0));
    let done = thread::scope(|scope| {
        let _ends = SetOnDrop(&stop);
        scope.spawn(|| {
            let file = File::options().write(true).open(path).expect("there");
            while !stop.load(Ordering::Relaxed) {
                let (at, bytes) = patch(rounds.load(Ordering::Relaxed) + 1);
                file.write_all_at(&bytes, at as u64).expect("written");
                rounds.fetch_add(1, Ordering::Relaxed);
                thread::sleep(Duration::from_micros(200));
            }
        });
        until("the writer has begun", || rounds.load(Ordering::Relaxed) > 0);
        work()
    });
    (done, rounds.into_inner())
}

/// Whether the file had this content between two of its writes. A busy machine may hold the writer up for a whole pull.
fn was_once(found: &[u8], rounds: u64) -> bool {
    let mut state = content(1, BYTES);
    state == found
        || (1..=rounds).map(patch).any(|(at, bytes)| {
            state[at..at + bytes.len()].copy_from_slice(&bytes);
            state == found
        })
}

#[test]
fn a_file_that_changed_or_went_away_since_it_was_digested_arrives_as_it_is_now() {
    let rig = Rig::new();
    for name in ["changed", "gone", "kept", "shorter"] {
        write(&rig.source, name, &content(1, 3_000_000));
        write(&rig.source, &format!("{name}-2"), &content(name.len() as u64, 5000));
    }
    let (_server, address) = rig.serve();
    write(&rig.source, "changed", &content(2, 3_000_000));
    write(&rig.source, "shorter", &content(2, 10));
    fs::remove_file(rig.source.join("gone")).expect("removed");
    succeeded(&finish(&mut rig.command(address, &[])));
    support::binary::same(&rig.source, &rig.dest);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_that_is_written_to_while_it_is_pulled_never_arrives_as_a_mixture() {
    let rig = Rig::new();
    write(&rig.source, "large", &content(1, BYTES));
    let (_server, address) = rig.serve();
    let asked = || finish(&mut rig.command(address, &[]));
    let (output, rounds) = while_written(&rig.source.join("large"), asked);
    match fs::read(rig.dest.join("large")) {
        Ok(bytes) => assert!(was_once(&bytes, rounds), "it is a mixture"),
        Err(_) => {
            let said = both_outputs(&output);
            assert!(said.contains("large"), "a file that is missing is named: {said}");
        }
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_that_is_written_to_while_it_is_registered_is_refused_and_one_that_is_not_there_is_named() {
    let Place { source, root, .. } = &Place::new();
    write(source, "first", b"of them");
    let mut cluster = cluster(root, source, &["--nodes", "2"]);
    cluster.running.first_line();
    let segments = root.join("node-1/shard-0000/segments");
    write(&segments, "busy", &content(5, BYTES));
    let register = |path: &str| run_at(root, 1, &["register", "--durability", "all", "-o", "json", path]);
    refused(&register("not/there"), 1, "not/there");
    refused(&register("../identity"), 1, "../identity");
    refused(&register("/etc/passwd"), 1, "/etc/passwd");
    let (busy, _) = while_written(&segments.join("busy"), || register("busy"));
    refused(&busy, 1, "chang");

    // Without further writes the file is registered with its present content. When it changes later, its replica keeps
    // the registered content.
    assert_eq!(reported(&register("busy"))["landed"], 2);
    let agreed = fs::read(segments.join("busy")).expect("there");
    let mut file = File::options().write(true).open(segments.join("busy")).expect("there");
    file.write_all(b"something else").expect("written");
    let copy = root.join("node-2/shard-0000/segments/busy");
    assert!(fs::read(&copy).expect("there") == agreed);
    cluster.stop();
    let damaged = run(&["verify", "--root", root.to_str().expect("utf-8")]);
    assert_eq!(damaged.status.code(), Some(1), "the origin's own file is what changed: {}", errors(&damaged));
    until("the replica has it", || fs::read(&copy).is_ok_and(|bytes| bytes == agreed));
}
