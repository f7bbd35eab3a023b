//! Tests that space is counted truly on ext4, XFS and btrfs. btrfs shows writes and removals only after a commit.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use super::store::Store;
use crate::cluster::fleet::{Fleet, loopback};
use crate::disk::Disk;
use crate::processes::Place;
use support::binary::{content, flip_bit, succeeds, write};
use support::http::exchange;

const MIB: u64 = 1 << 20;
const DISK_MIB: u64 = 2048;

/// Runs a test on each file system, with one node that has the default trash and the bucket `data`.
fn on_each(test: impl Fn(&Store, &Path, &str)) {
    for kind in ["ext4", "xfs", "btrfs"] {
        let place = Place::new();
        let root = place.root.join("node-1");
        let Some(_disk) = Disk::of_kind(kind, &root, DISK_MIB) else { continue };
        let mut store = Store::prepare(Fleet::new(&place.root, &loopback(1)), "1");
        store.fleet.use_default_trash(1);
        store.fleet.found();
        store.insist(1, "PUT /data", &[], b"").succeeded();
        test(&store, &root, kind);
        store.fleet.kill(1);
    }
}

/// Returns the size and the free bytes of a file system, after a commit.
fn space(root: &Path) -> (u64, u64) {
    rustix::fs::syncfs(File::open(root).expect("it is mounted")).expect("it commits");
    let facts = rustix::fs::statvfs(root).expect("it is mounted");
    (facts.f_blocks * facts.f_frsize, facts.f_bavail * facts.f_frsize)
}

/// Lets another program take all but so many bytes. btrfs needs further space for its metadata, so that takes steps.
fn leave_free(root: &Path, bytes: u64) {
    for rest in [bytes + 200 * MIB, bytes + 20 * MIB, bytes] {
        let length = space(root).1.saturating_sub(rest).max(1).to_string();
        let filler = root.join(format!("filler-{rest}"));
        assert!(succeeds(Command::new("fallocate").args(["-l", &length]).arg(filler)), "fallocate {length}");
    }
    let free = space(root).1;
    assert!(free.abs_diff(bytes) < MIB, "{free} bytes are free, and not {bytes}");
}

/// Returns the number of files of a MiB in the trash.
fn kept(store: &Store) -> usize {
    let trash = store.fleet.segments(1).with_file_name(".ringway/trash");
    let files = fs::read_dir(trash).into_iter().flatten().flatten();
    files.filter(|file| file.metadata().is_ok_and(|facts| facts.len() == MIB)).count()
}

/// Registers and deletes twenty files of a MiB.
fn fill_trash(store: &Store) {
    let directory = store.fleet.segments(1);
    let paths = Vec::from_iter((0..20).map(|number| format!("{number}.sst")));
    (0..).zip(&paths).for_each(|(seed, path)| write(&directory, path, &content(seed, MIB as usize)));
    store.fleet.retry_line(1, &format!("register {}", paths.join(" ")));
    store.fleet.retry_line(1, &format!("delete --yes {}", paths.join(" ")));
    paths.iter().for_each(|path| fs::remove_file(directory.join(path)).expect("it is the engine's"));
    store.fleet.wait("the trash has the files", |_| kept(store) == 20);
}

/// On btrfs, each look forgot the parts before it, and so they took the last free bytes.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_parts_stop_before_twice_the_reserve() {
    on_each(|store, root, kind| {
        let reserve = space(root).0 / 64;
        leave_free(root, 2 * reserve + 24 * MIB);
        // A look at the disk counts for a second.
        sleep(Duration::from_secs(2));
        let id = store.done(1, "POST /data/huge?uploads=", b"").all("UploadId").concat();
        let is_taken = |number: &u64| {
            let line = format!("PUT /data/huge?partNumber={number}&uploadId={id}");
            // A refusal may close the connection before the body is sent.
            let sent = store.request(1, &line).try_send(&content(*number, 5 << 20), Duration::from_secs(30));
            sent.is_ok_and(|reply| reply.status == 200)
        };
        let taken = (1..20).take_while(is_taken).count();
        assert!((3..=4).contains(&taken) && space(root).1 >= 2 * reserve, "{kind}: {taken} parts");
    });
}

/// On btrfs, each look saw the same lack, and dropped that amount again until the trash was empty.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_shortfall_of_three_mib_costs_the_trash_about_as_much() {
    on_each(|store, root, kind| {
        fill_trash(store);
        let share = space(root).0 / 10;
        leave_free(root, share + 2 * MIB);
        assert!(succeeds(Command::new("fallocate").args(["-l", "5M"]).arg(root.join("more"))));
        space(root);
        store.fleet.wait("the trash gives way", |_| kept(store) < 20);
        // The trash looks twice a second.
        sleep(Duration::from_secs(4));
        assert!(kept(store) >= 15, "{kind}: {} files are left", kept(store));
    });
}

/// Each piece of such a put made the trash give way, until the put was refused.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_put_that_cannot_fit_is_refused_without_its_body_and_costs_the_trash_nothing() {
    on_each(|store, _, kind| {
        fill_trash(store);
        let id = store.done(1, "POST /data/huge?uploads=", b"").all("UploadId").concat();
        for line in ["PUT /data/huge", &format!("PUT /data/huge?partNumber=1&uploadId={id}")] {
            let head = store.request(1, line).with("expect", "100-continue").head(b"1");
            let head = head.replace("content-length: 1\r", &format!("content-length: {}\r", DISK_MIB * MIB));
            assert_eq!(exchange(store.addresses[0], head.as_bytes()).status, 507, "{kind}: {line}");
        }
        store.put(1, "data/small", 1, 2 << 20);
        assert_eq!(kept(store), 20, "{kind}");
    });
}

/// Each key got a file of its own, until the disk was full.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_rotten_file_that_many_keys_and_versions_share_is_mended_once() {
    const BYTES: usize = 3 << 20;
    let place = Place::new();
    let Some(_disk) = Disk::of_kind("ext4", &place.root.join("node-2"), 100) else { return };
    let mut store = Store::prepare(Fleet::new(&place.root, &loopback(2)), "1");
    store.fleet.numbers().for_each(|node| store.fleet.use_default_trash(node));
    store.fleet.found();
    store.insist(1, "PUT /data", &[], b"").succeeded();
    store.put(1, "data/0", 1, BYTES);
    let directory = store.fleet.segments(2);
    store.fleet.wait("node 2 has the file", |_| directory.join("data/0").exists());
    for key in 1..40 {
        store
            .request(1, &format!("PUT /data/{key}"))
            .with("x-amz-copy-source", "data/0")
            .send(b"")
            .succeeded();
    }
    (30..40).for_each(|key| drop(store.done(1, &format!("DELETE /data/{key}"), b"")));
    let inodes = |folder: &str| {
        let files = fs::read_dir(directory.join(folder)).into_iter().flatten().flatten();
        Vec::from_iter(files.filter_map(|file| Some(file.metadata().ok()?.ino())))
    };
    let is_one_file = || {
        let keys = inodes("data");
        let versions = inodes(".ringway-puts/versions");
        (keys.len(), versions.len()) == (30, 10) && keys.iter().chain(&versions).all(|one| *one == keys[0])
    };
    store.fleet.wait("all keys and versions share the file", |_| is_one_file());
    flip_bit(&directory.join("data/0"), 2 * MIB);
    let body = content(1, BYTES);
    assert!(store.insist(2, "GET /data/7", &[], b"").body == body);
    store.fleet.wait("they all share a sound file", |_| {
        is_one_file() && fs::read(directory.join("data/29")).is_ok_and(|found| found == body)
    });
    store.fleet.kill(2);
}
