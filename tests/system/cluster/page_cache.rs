//! Tests with a disk that has other bytes than the page cache, as after rot or after a failed flush.

use std::fs;
use std::path::Path;

use super::fleet::{Fleet, loopback};
use crate::disk::Disk;
use crate::processes::Place;
use support::binary::{Running, content, errors, exited, files, json, refused, run, succeeded, utf8, write};

/// Sizes of a file that travels in the log, of one that is read through the page cache, and of a large one.
const SIZES: [usize; 3] = [5000, 40_000, 1_300_000];

/// Founds a cluster of two nodes, and lets the first one register files on both.
fn with_files(root: &Path, files: &[(String, Vec<u8>)]) -> Fleet {
    let mut fleet = Fleet::new(root, &loopback(2));
    fleet.found();
    files.iter().for_each(|(path, bytes)| register(&fleet, path, bytes));
    fleet
}

fn register(fleet: &Fleet, path: &str, bytes: &[u8]) {
    write(&fleet.segments(1), path, bytes);
    fleet.told(1, &["register", "--durability", "all", "--timeout", "60", path]);
}

fn of_each_size() -> Vec<(String, Vec<u8>)> {
    Vec::from_iter(SIZES.map(|bytes| (format!("size-{bytes}"), content(bytes as u64, bytes))))
}

/// Regression test: `verify` and the check of a backup took the pages from the page cache. So did a scrub if the file
/// system had no real direct I/O. And the repair said of the damaged file that no record knew it.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_verify_a_scrub_and_the_check_of_a_backup_read_the_disk() {
    for mount in [Disk::mount, Disk::with_journalled_data] {
        let Place { root, .. } = &Place::new();
        let node = root.join("node-1");
        let Some(disk) = mount(&node.join("shard-0000"), 96) else { return };
        let Some(other) = mount(&root.join("other"), 16) else { return };
        let all = of_each_size();
        let fleet = with_files(root, &all);
        let backups = root.join("other/backups");
        fleet.told(2, &["backup", "create", utf8(&backups)]);
        succeeded(&run(&["backup", "check", utf8(&backups)]));
        files(&backups.join("files"))
            .keys()
            .for_each(|name| other.spoil_beneath_cache(&backups.join("files").join(name)));
        let checked = run(&["backup", "check", utf8(&backups), "-o", "json"]);
        assert_eq!(json(&checked)["damaged"].as_array().map(Vec::len), Some(3), "{}", errors(&checked));

        let verify = || run(&["verify", "--root", utf8(&node), "-o", "json"]);
        succeeded(&verify());
        for (path, _) in &all[1..] {
            disk.spoil_beneath_cache(&fleet.segments(1).join(path));
        }
        let found = verify();
        exited(&found, 1);
        assert_eq!(json(&found)["damaged"].as_array().map(Vec::len), Some(2));

        disk.spoil_beneath_cache(&fleet.segments(1).join(&all[0].0));
        fleet.retry("the files are repaired", 1, &["scrub"]);
        let reasons = || {
            let all = files(&node.join("shard-0000/.ringway/quarantine")).into_iter();
            Vec::from_iter(
                all.filter(|(name, _)| name.contains(".why")).flat_map(|(_, why)| String::from_utf8(why)),
            )
        };
        fleet.wait("each file is in the quarantine", |_| reasons().len() == 3 && verify().status.success());
        assert!(reasons().iter().all(|why| why.contains("was damaged, and a repair")), "{:?}", reasons());
    }
}

/// Regression test: the node had only the open file, and the scrub read that through the page cache.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_scrub_reads_the_disk_for_a_file_without_a_link_that_its_engine_has_deleted() {
    let Place { root, .. } = &Place::new();
    let folder = root.join("node-1/shard-0000/segments/mounted");
    let Some(disk) = Disk::mount(&root.join("disk"), 16) else { return };
    let mut fleet = with_files(root, &[]);
    fs::create_dir(&folder).expect("made");
    let Some(_bound) = Disk::bind(&folder, &root.join("disk")) else { return };
    register(&fleet, "mounted/file", &content(1, 40_000));
    disk.spoil_beneath_cache(&folder.join("file"));
    fs::remove_file(folder.join("file")).expect("removed");
    // No repair reaches another file system, so the command would go on waiting.
    let mut scrub = fleet.command(1);
    scrub.args(["scrub", "-q", "--endpoint", &fleet.admin[0].to_string(), "--secret-file"]);
    let _scrub = Running::spawn(scrub.arg(&fleet.secret));
    fleet.wait("the scrub finds the damage", |fleet| fleet.log(1).contains("a segment is damaged"));
    fleet.kill(1);
}

/// Regression test: a restart forgot that the page cache had bytes which had never reached the disk.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_after_a_kill_a_file_is_registered_only_if_the_disk_has_what_the_page_cache_has() {
    let Place { root, .. } = &Place::new();
    let Some(disk) = Disk::mount(&root.join("node-1/shard-0000"), 96) else { return };
    refuses_lost_writes_after_a_kill(root, &disk, |_| {});
}

/// Regression test: both reads came from the page cache, if that had only a small part of the file.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_after_a_kill_a_lost_write_is_also_found_where_direct_reads_use_the_page_cache() {
    let Place { root, .. } = &Place::new();
    let Some(disk) = Disk::with_journalled_data(&root.join("node-1/shard-0000"), 96) else { return };
    refuses_lost_writes_after_a_kill(root, &disk, |path| {
        let file = fs::File::open(path).expect("there");
        rustix::fs::fadvise(file, 256 << 10, None, rustix::fs::Advice::DontNeed).expect("dropped");
    });
}

fn refuses_lost_writes_after_a_kill(root: &Path, disk: &Disk, after_loss: impl Fn(&Path)) {
    let mut fleet = with_files(root, &[]);
    let all = of_each_size();
    for (path, bytes) in &all {
        write(&fleet.segments(1), path, bytes);
        disk.spoil_beneath_cache(&fleet.segments(1).join(path));
        after_loss(&fleet.segments(1).join(path));
        write(&fleet.segments(1), &format!("sound-{path}"), &bytes[1..]);
    }
    fleet.kill(1);
    fleet.start(1);
    fleet.all_ready();
    for (path, bytes) in &all {
        for _ in 0..2 {
            refused(&fleet.register_by_command(1, path, 60), 1, "write the file again");
        }
        register(&fleet, path, bytes);
        succeeded(&fleet.register_by_command(1, &format!("sound-{path}"), 60));
    }
    succeeded(&run(&["verify", "--root", utf8(&root.join("node-1"))]));
}

/// Regression test: as above, with a file that a cut links.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_after_a_kill_no_cut_takes_a_file_whose_bytes_the_disk_lacks() {
    let Place { root, .. } = &Place::new();
    let Some(disk) = Disk::mount(&root.join("node-1/shard-0000"), 96) else { return };
    let mut fleet = Fleet::new(root, &loopback(1));
    fleet.add_to_all("[register.0]\nmarkers = ['HEAD']\n");
    fleet.found();
    write(&fleet.segments(1), "HEAD", b"0");
    fleet.retry("a first cut", 1, &["cuts", "wait"]);
    fleet.kill(1);
    write(&fleet.segments(1), "data", &content(1, 40_000));
    write(&fleet.segments(1), "HEAD", b"11");
    disk.spoil_beneath_cache(&fleet.segments(1).join("data"));
    fleet.start(1);
    fleet.wait("the node names the cause", |fleet| {
        assert!(!fleet.run(1, &["cuts", "wait", "--timeout", "1"]).status.success());
        fleet.status(1).is_some_and(|status| status["problems"].to_string().contains("write the file again"))
    });
    write(&fleet.segments(1), "data", &content(1, 40_000));
    fleet.retry("the cut is made", 1, &["cuts", "wait"]);
}

/// Regression test: `verify` only counted the drafts.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_verify_warns_only_of_the_drafts_whose_content_is_that_of_no_landed_file() {
    let Place { root, .. } = &Place::new();
    let mut fleet = with_files(root, &[("file".to_owned(), content(1, 40_000))]);
    fleet.stop(2);
    let drafts = fleet.segments(2).with_file_name(".ringway/drafts");
    for (seed, is_warned) in [(1, false), (2, true)] {
        write(&drafts, &seed.to_string(), &content(seed, 40_000));
        let verified = run(&["verify", "--root", utf8(&root.join("node-2"))]);
        succeeded(&verified);
        assert_eq!(errors(&verified).contains("were not compared"), is_warned, "{}", errors(&verified));
    }
}
