//! Tests the commits that notifications and patterns do not show: a cut has them, or no wait confirms them.

use std::fs::{self, File};
use std::path::Path;

use memmap2::MmapMut;

use super::cuts::{SECTION, commit, cut, pinned, replace_marker, steer, with_sections};
use super::fleet::Fleet;
use super::mass_deletion::problems_of;
use crate::disk::Disk;
use crate::processes::{Place, has_segment};
use support::binary::{errors, run, utf8, write};

const BYTES: usize = 100_000;

/// Maps a file for writing, and closes its descriptor.
#[expect(unsafe_code, reason = "the tests are about mappings")]
fn map(path: &Path) -> MmapMut {
    let file = File::options().read(true).write(true).open(path).expect("it exists");
    // SAFETY: nothing else changes the file.
    unsafe { MmapMut::map_mut(&file) }.expect("mapped")
}

/// Checks that a majority has a file with this byte at the moment of a confirmation.
#[track_caller]
fn is_confirmed_with(fleet: &Fleet, path: &str, byte: u8) {
    cut(fleet, 1);
    let last = |node, field| fleet.status(node).and_then(|status| status["cuts"][0][field].as_u64());
    let confirmed = last(1, "last");
    fleet.wait("the cut has landed", |_| last(2, "landed") >= confirmed);
    assert!(has_segment(&fleet.root, 2, path, &[byte; BYTES]), "the cut has other bytes of {path}");
}

/// Writes through a mapping, an outside name, and a mapping from before the node's start.
fn unreported_writes_are_confirmed(root: &Path, outside: &Path) {
    let mut fleet = pinned(with_sections(root, SECTION));
    let ours = fleet.segments(1);
    ["mapped", "linked"].iter().for_each(|name| write(&ours, name, &[0; BYTES]));
    commit(&fleet, 1, "empty");
    let mut mapping = map(&ours.join("mapped"));
    for byte in 1..4 {
        // Without a disk, a page that was read first takes the write without a fault.
        assert!(mapping.iter().all(|before| *before == byte - 1));
        mapping.fill(byte);
        is_confirmed_with(&fleet, "mapped", byte);
    }
    fs::hard_link(ours.join("linked"), outside)
        .and_then(|()| fs::write(outside, [7; BYTES]))
        .expect("written");
    is_confirmed_with(&fleet, "linked", 7);

    fleet.kill(1);
    fleet.start(1);
    cut(&fleet, 1);
    mapping.fill(4);
    replace_marker(&fleet, 1, "without a wait");
    fleet.wait("the marker has landed", |_| has_segment(root, 2, "HEAD", b"without a wait"));
    assert!(has_segment(root, 2, "mapped", &[4; BYTES]), "the marker has come before its data");
    mapping.fill(5);
    drop(mapping);
    is_confirmed_with(&fleet, "mapped", 5);
}

/// A wait trusted the notifications, and confirmed a marker whose data the other nodes had as zeros.
#[test]
fn a_cut_has_the_writes_through_mappings_and_outside_names() {
    let Place { root, dir, .. } = &Place::new();
    unreported_writes_are_confirmed(root, &dir.path().join("outside"));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_cut_has_the_mapped_writes_that_change_no_time() {
    let Place { dir, .. } = &Place::new();
    let memory = dir.path().join("memory");
    let Some(_disk) = Disk::in_memory(&memory, 1 << 20, 10_000) else { return };
    unreported_writes_are_confirmed(&memory.join("root"), &memory.join("outside"));
}

/// Only blocks were replicated, so a planned hand-over lost the samples of up to three hours.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_last_cut_of_prometheus_has_its_log_with_or_without_a_block() {
    let Place { root, .. } = &Place::new();
    let mut fleet = with_sections(root, "engine = 'prometheus'\nexclude = ['HEAD']\n");
    let hand_over = |fleet: &Fleet, to: u64| {
        fleet.retry_line(3, &format!("cluster hand-over writer --shard 0 --to {to}"));
        fleet.wait("the node makes the cuts", |fleet| {
            fleet.status(to).is_some_and(|status| status["cuts"][0]["is_writer"] == true)
        });
    };
    fleet.retry_line(1, "cluster lease writer --shard 0 --mode manual");
    hand_over(&fleet, 1);
    write(&fleet.segments(1), "wal/00000000", b"first");
    hand_over(&fleet, 2);
    assert!(has_segment(root, 2, "wal/00000000", b"first"));

    let theirs = fleet.segments(2);
    write(&theirs, "block.tmp/meta.json", b"{}");
    fs::rename(theirs.join("block.tmp"), theirs.join("0".repeat(26))).expect("renamed");
    fs::remove_file(theirs.join("wal/00000000")).expect("removed");
    ["wal/00000001", "chunks_head/000001"].iter().for_each(|path| write(&theirs, path, b"second"));
    cut(&fleet, 2);
    hand_over(&fleet, 1);
    assert!(["wal/00000001", "chunks_head/000001"].iter().all(|path| has_segment(root, 1, path, b"second")));
    assert!(!fleet.segments(1).join("wal/00000000").exists(), "the engine would replay a former log");

    write(&fleet.segments(1), "wal/00000002", b"third");
    fleet.stop(1);
    fleet.wait("a stop leaves the log too", |_| has_segment(root, 3, "wal/00000002", b"third"));
}

/// A wait confirmed commits whose log was outside of the directory.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_no_wait_confirms_a_rocksdb_whose_logs_are_elsewhere_or_recycled() {
    let Place { root, dir, .. } = &Place::new();
    let fleet = pinned(with_sections(root, "engine = 'rocksdb'\nmarkers = ['HEAD']\n"));
    let ours = fleet.segments(1);
    write(&ours, "CURRENT", b"MANIFEST-1\n");
    let options = |number: u32, line: &str| {
        write(&ours, &format!("OPTIONS-{number}"), format!("[DBOptions]\n  {line}\n").as_bytes());
    };
    let elsewhere = format!("wal_dir={}", utf8(dir.path()));
    for (number, line, name) in [(9, &*elsewhere, "wal_dir"), (10, "recycle_log_file_num=2", "recycle_log")] {
        options(number, line);
        let done = fleet.run(1, &["cuts", "wait"]);
        assert!(!done.status.success() && errors(&done).contains(name), "{}", errors(&done));
        fleet.wait("a problem names the option", |_| {
            problems_of(root, 1, "not_registered").iter().any(|one| one.to_string().contains(name))
        });
    }
    options(11, &format!("wal_dir={}", utf8(&ours)));
    steer(&fleet, 1, &["cuts", "wait"]);
    write(&ours, "000012.log", b"");
    options(13, "wal_dir=/as/a/container/names/it");
    steer(&fleet, 1, &["cuts", "wait"]);
}

/// A pull took each file from another cut, and the copy did not open.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_directory_with_cuts_is_not_served() {
    let Place { root, dir, .. } = &Place::new();
    let fleet = with_sections(root, SECTION);
    write(&fleet.segments(1), "table/data", b"rows");
    commit(&fleet, 1, "1");
    fleet.wait("the cut has landed", |_| has_segment(root, 2, "HEAD", b"1"));
    let secret = dir.path().join("serve-secret");
    assert!(run(&["secret", "new", utf8(&secret)]).status.success());
    for served in [fleet.segments(1), fleet.segments(2), fleet.segments(2).join("table")] {
        let done = run(&["serve", utf8(&served), "--listen", "127.0.0.1:0", "--secret-file", utf8(&secret)]);
        assert!(!done.status.success() && errors(&done).contains("as cuts"), "{}", errors(&done));
    }
}
