//! Tests the cuts of a directory with markers, on real processes and a real file system.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, symlink};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use super::asked::Asked;
use super::fleet::{Fleet, loopback};
use super::mass_deletion::problems_of;
use crate::disk::Disk;
use crate::processes::{Place, ask, config, reconfigure};
use support::binary::{chmod, content, errors, files, json, overwrite, run, succeeded, write};

pub(super) const SECTION: &str =
    "markers = ['log/*', 'block-*/', 'HEAD']\nappended = ['*.wal']\nexclude = ['*.tmp']\n";

pub(super) type Tree = BTreeMap<String, (u32, i64, i64, Vec<u8>)>;

/// Starts three nodes with a section each. The directory of the first one has a marker.
pub(super) fn with_sections(root: &Path, section: &str) -> Fleet {
    found(Fleet::new(root, &loopback(3)), section)
}

/// Prepares three nodes that require TLS.
fn with_tls(root: &Path) -> Fleet {
    let fleet = Fleet::new(root, &loopback(3));
    for node in fleet.numbers() {
        ask(&["certs", root.join("certs").to_str().expect("utf-8"), "--node", &node.to_string()]);
        let files = format!(
            "authority_file = '../certs/authority.pem'\ncertificate_file = '../certs/node-{node}.pem'"
        );
        reconfigure(root, node, |rest| format!("tls = 'require'\n{files}\n{rest}"));
    }
    fleet
}

pub(super) fn found(mut fleet: Fleet, section: &str) -> Fleet {
    fleet.found();
    write(&fleet.segments(1), "HEAD", b"0");
    configure(&mut fleet, &format!("[register.0]\n{section}"));
    fleet
}

pub(super) fn configure(fleet: &mut Fleet, more: &str) {
    fleet.numbers().for_each(|node| fleet.stop(node));
    fleet.add_to_all(more);
    fleet.numbers().for_each(|node| fleet.start(node));
    fleet.all_ready();
}

#[track_caller]
pub(super) fn steer(fleet: &Fleet, node: u64, command: &[&str]) {
    let done = fleet.run(node, command);
    assert!(done.status.success(), "{command:?}: {}\n{}", errors(&done), fleet.log(node));
}

/// Replaces the marker, and waits for its cut.
#[track_caller]
pub(super) fn commit(fleet: &Fleet, node: u64, head: &str) {
    replace_marker(fleet, node, head);
    cut(fleet, node);
}

/// Replaces the marker `HEAD` in one step.
pub(super) fn replace_marker(fleet: &Asked, node: u64, head: &str) {
    let dir = fleet.segments(node);
    write(&dir, "HEAD.tmp", head.as_bytes());
    fs::rename(dir.join("HEAD.tmp"), dir.join("HEAD")).expect("renamed");
}

#[track_caller]
pub(super) fn cut(fleet: &Fleet, node: u64) {
    fleet.retry("the cut is made", node, &["cuts", "wait"]);
}

/// Keeps the lease on the first node, however long that is silent.
pub(super) fn pinned(fleet: Fleet) -> Fleet {
    cut(&fleet, 1);
    let manual = ["cluster", "lease", "writer", "--shard", "0", "--mode", "manual"];
    fleet.retry("the lease stays", 1, &manual);
    fleet
}

/// Returns mode, time and content of everything below a folder. Returns `None` if an entry goes meanwhile.
pub(super) fn tree(dir: &Path) -> Option<Tree> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(dir).ok()? {
        let (name, path) =
            entry.map(|entry| (entry.file_name().to_string_lossy().into_owned(), entry.path())).ok()?;
        let found = fs::symlink_metadata(&path).ok()?;
        if name == ".ringway-cuts" || name.starts_with("odd") {
        } else if found.is_file() {
            all.insert(name, (found.mode(), found.mtime(), found.mtime_nsec(), fs::read(path).ok()?));
        } else if found.is_dir() {
            all.extend(tree(&path)?.into_iter().map(|(below, one)| (format!("{name}/{below}"), one)));
            all.insert(name, (found.mode(), 0, 0, Vec::new()));
        } else {
            all.insert(name, (0, 0, 0, fs::read_link(path).ok()?.as_os_str().as_bytes().to_vec()));
        }
    }
    Some(all)
}

#[track_caller]
pub(super) fn until_same(fleet: &Fleet, writer: u64) {
    let expected = tree(&fleet.segments(writer));
    fleet.wait("all have the writer's tree", |fleet| {
        fleet.numbers().all(|node| tree(&fleet.segments(node)) == expected)
    });
}

/// Returns the contents of the files that a node has set aside, by their paths.
pub(super) fn set_aside(fleet: &Fleet, node: u64) -> BTreeMap<String, Vec<u8>> {
    let all = files(&fleet.segments(node).with_file_name(".ringway/quarantine")).into_iter();
    all.filter_map(|(path, bytes)| Some((path.strip_prefix("cut-")?.split_once('/')?.1.to_owned(), bytes)))
        .collect()
}

#[track_caller]
fn until_problem(fleet: &Fleet, root: &Path, words: &str) {
    fleet.wait(words, |_| {
        problems_of(root, 1, "not_registered").iter().any(|one| one.to_string().contains(words))
    });
}

pub(super) fn hidden(fleet: &Fleet, end: &str) -> Vec<(String, u64)> {
    let page = json(&fleet.run(1, &["segments", "--limit", "1000", "-o", "json"]));
    let all = page["segments"].as_array().expect("a list").iter();
    let all = all.filter_map(|one| Some((one["path"].as_str()?.to_owned(), one["bytes"].as_u64()?)));
    all.filter(|(path, _)| path.ends_with(end)).collect()
}

#[test]
fn whatever_a_directory_holds_is_replicated_or_named() {
    let Place { root, .. } = &Place::new();
    let fleet = with_sections(root, SECTION);
    let ours = fleet.segments(1);
    let long = format!("{0}/{0}", "ü%".repeat(80));
    for (seed, path) in (0..).zip(["data/large", "to-folder", "to-file/below", "block-1/chunks/1", &long]) {
        write(&ours, path, &content(seed, 100_000));
    }
    write(&ours, "empty", b"");
    fs::create_dir_all(ours.join("refs/none")).expect("made");
    chmod(ours.join("refs"), 0o750);
    File::open(ours.join("to-folder"))
        .and_then(|file| file.set_modified(UNIX_EPOCH - Duration::from_secs(5)))
        .expect("set");
    for (link, target) in
        [("refs/up", "../data/large"), ("here", "."), ("odd-chain", "here/.."), ("odd-out", "/tmp")]
    {
        symlink(target, ours.join(link)).expect("made");
    }
    fs::write(ours.join(OsStr::from_bytes(b"odd-\xff")), "x").expect("written");
    write(&ours, "odd-\n", b"x");
    let _socket = UnixListener::bind(ours.join("odd")).expect("made");
    fleet.wait("a wait names what is left out", |fleet| {
        errors(&fleet.run(1, &["cuts", "wait"])).contains("lacks \"odd-")
    });
    until_same(&fleet, 1);
    assert!(
        fs::metadata(fleet.segments(2).join("data/large")).expect("there").nlink() > 1,
        "data is stored once"
    );

    fs::remove_file(ours.join("to-folder"))
        .and_then(|()| fs::remove_dir_all(ours.join("to-file")))
        .expect("removed");
    write(&ours, "to-folder/below", b"a");
    write(&ours, "to-file", b"b");
    overwrite(&ours.join("data/large"), 0, b"other");
    chmod(ours.join(&long), 0o751);
    fs::rename(ours.join("block-1"), ours.join("block-2"))
        .and_then(|()| fs::remove_dir(ours.join("refs/none")))
        .expect("done");
    assert!(!fleet.run(1, &["cuts", "wait"]).status.success());
    until_same(&fleet, 1);
    let named =
        || Vec::from_iter(problems_of(root, 1, "not_registered").iter().map(|one| one["path"].clone()));
    fleet
        .wait("the rest is named", |_| named() == ["odd", "odd-\\n", "odd-chain", "odd-out", "odd-\u{fffd}"]);
    assert!(fs::symlink_metadata(fleet.segments(2).join("odd-chain")).is_err());
    assert_eq!(set_aside(&fleet, 2), BTreeMap::new());
}

/// The cut has more batches than are on their way at a time, and more folders than share a flush.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_cut_of_many_files_lands_whole_while_the_engine_appends_to_some() {
    let Place { root, dir, .. } = &Place::new();
    let fleet = pinned(with_sections(root, SECTION));
    let (prepared, data) = (dir.path().join("prepared"), fleet.segments(1).join("data"));
    let path = |number: u32| format!("{}/{number}", number % 70);
    (0..2200).for_each(|number| write(&prepared, &path(number), path(number).as_bytes()));
    fs::rename(prepared, &data).expect("moved");
    replace_marker(&fleet, 1, "1");
    let hidden = fleet.segments(1).join(".ringway-cuts");
    fleet.wait("the cut is on its way", |_| fs::read_dir(&hidden).is_ok_and(|all| all.count() > 2200));
    for number in (1..2200).step_by(271) {
        let opened = File::options().append(true).open(data.join(path(number)));
        opened.and_then(|mut file| file.write_all(b" and more")).expect("written");
    }
    commit(&fleet, 1, "2");
    until_same(&fleet, 1);
    for node in fleet.others(1) {
        let links = fs::metadata(fleet.segments(node).join("data").join(path(0))).expect("there").nlink();
        assert!(links > 1, "data is stored once");
        assert_eq!(set_aside(&fleet, node), BTreeMap::new());
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_log_is_sent_in_ranges_over_tls_and_a_deleted_piece_is_sent_again() {
    let Place { root, .. } = &Place::new();
    let mut fleet = found(with_tls(root), SECTION);
    fleet.retry("node 1 writes", 1, &["cuts", "wait"]);
    fleet.kill(3);
    let mut log = File::create(fleet.segments(1).join("1.wal")).expect("made");
    for round in 0..20 {
        log.write_all(&content(round, 10_000)).expect("written");
        steer(&fleet, 1, &["cuts", "wait"]);
    }
    let pieces = hidden(&fleet, "1.wal+");
    let sent: u64 = pieces.iter().map(|(_, bytes)| bytes).sum();
    assert!((200_000..=400_000).contains(&sent), "{pieces:?}");
    steer(&fleet, 1, &["delete", "--yes", &pieces.last().expect("there").0]);
    fleet.start(3);
    until_same(&fleet, 1);
    log.set_len(0).and_then(|()| log.write_all_at(&content(99, 300_000), 0)).expect("written");
    until_same(&fleet, 1);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_returning_writer_keeps_its_commits_until_another_node_makes_a_cut_and_then_sets_them_aside() {
    let Place { root, .. } = &Place::new();
    let mut fleet = with_sections(root, SECTION);
    commit(&fleet, 1, "1");
    fleet.kill(1);
    let uncut = ["HEAD", "data/own", "log/1", "log/2"].map(|path| (path.to_owned(), b"uncut".to_vec()));
    uncut.iter().for_each(|(path, bytes)| write(&fleet.segments(1), path, bytes));
    let before = tree(&fleet.segments(1));
    let writer =
        |fleet: &Asked| fleet.others(1).find(|node| fleet.run(*node, &["cuts", "wait"]).status.success());
    fleet.wait("another node writes", |fleet| writer(fleet).is_some());
    fleet.start(1);
    fleet.all_ready();
    until_problem(&fleet, root, "lacks the writer lease");
    assert_eq!(tree(&fleet.segments(1)), before);
    let next = writer(&fleet).expect("the lease has stayed");
    write(&fleet.segments(next), "log/1", b"other");
    commit(&fleet, next, "2");
    until_same(&fleet, next);
    assert_eq!(set_aside(&fleet, 1), uncut.into());
    fleet.wait("the node says so", |_| problems_of(root, 1, "files_set_aside").len() == 1);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_removed_and_rotten_files_come_back_and_a_lost_disk_or_an_empty_marker_gives_no_cut() {
    let Place { root, dir, .. } = &Place::new();
    let fleet = with_sections(root, SECTION);
    let ours = fleet.segments(1);
    write(&ours, "data/a", &content(1, 100_000));
    commit(&fleet, 1, "1");
    until_same(&fleet, 1);
    let whole = tree(&ours);
    let is_whole = |node| tree(&fleet.segments(node)) == whole;
    fs::rename(fleet.segments(3), dir.path().join("third")).expect("moved");
    fleet.wait("the replica is back", |_| is_whole(3));
    for node in [1, 2] {
        // A write through a name in another folder sends no notification, like rot.
        let name = dir.path().join(format!("rot-{node}"));
        fs::hard_link(fleet.segments(node).join("data/a"), &name).expect("linked");
        overwrite(&name, 0, b"rot");
        fleet.run(node, &["scrub"]);
        fleet.wait("the engine's name is repaired", |_| is_whole(node));
    }
    fs::rename(&ours, dir.path().join("first")).expect("moved");
    until_problem(&fleet, root, "lost its markers");
    write(&ours, "HEAD", b"anew");
    until_problem(&fleet, root, "lacks files of the last cut");
    assert!(is_whole(2));
    steer(&fleet, 1, &["deletions", "discard"]);
    assert!(is_whole(1));
    if let Some(_cover) = Disk::in_memory(&ours.join("data"), 1024, 100) {
        until_problem(&fleet, root, "not on the disk of its files");
    }
    write(&ours, "HEAD", b"");
    until_problem(&fleet, root, "the marker is empty");
    assert!(is_whole(2));
    commit(&fleet, 1, "2");
    until_same(&fleet, 1);
}

/// A power cut had brought a removed piece back, and nothing looked for it after the recovery.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_a_writer_that_returns_from_a_recovery_sets_its_unregistered_pieces_aside() {
    let Place { root, .. } = &Place::new();
    let mut fleet = with_sections(root, SECTION);
    commit(&fleet, 1, "1");
    until_same(&fleet, 1);
    let piece = hidden(&fleet, "HEAD~")[0].0.replace("HEAD", "left");
    [3, 2, 1].into_iter().for_each(|node| fleet.kill(node));
    write(&fleet.segments(1), &piece, b"left");
    succeeded(&run(&["recover", "--yes", "--config", config(root, 2).to_str().expect("text")]));
    fleet.start(2);
    fleet.retry("node 2 writes", 2, &["cuts", "wait"]);
    commit(&fleet, 2, "2");
    fleet.start(1);
    fleet.wait("node 1 follows", |fleet| tree(&fleet.segments(1)) == tree(&fleet.segments(2)));
    assert_eq!(set_aside(&fleet, 1).remove(&piece), Some(b"left".to_vec()));

    // The build ad2e2ea follows a recovery and leaves such a piece. It was removed when the node next wrote.
    let tag = crc32fast::hash(&[1, 0].map(u64::to_le_bytes).concat());
    let kept = format!(".ringway-cuts/00000001{tag:08x}-0000000000000001.kept~");
    write(&fleet.segments(1), &kept, b"kept");
    let choose = ["cluster", "hand-over", "writer", "--shard", "0", "--to", "1"];
    fleet.retry("node 1 is chosen", 2, &choose);
    fleet.wait("the piece is swept", |fleet| !fleet.segments(1).join(&kept).exists());
    fleet.wait("the piece is set aside", |_| set_aside(&fleet, 1).remove(&kept) == Some(b"kept".to_vec()));
}

/// The store of a replica removed the names of the plain segments after the first cut had taken them over.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_plain_section_gets_markers_and_no_node_loses_a_name() {
    let Place { root, .. } = &Place::new();
    let mut fleet = with_sections(root, "quiet_seconds = 1\n");
    write(&fleet.segments(2), "data/a", &content(1, 100_000));
    let has_all = |fleet: &Asked| {
        fleet
            .numbers()
            .all(|node| ["HEAD", "data/a"].iter().all(|path| fleet.segments(node).join(path).exists()))
    };
    fleet.wait("the files are replicated", has_all);
    configure(&mut fleet, SECTION);
    let choose = ["cluster", "hand-over", "writer", "--shard", "0", "--to", "3"];
    fleet.retry("node 3 is chosen", 1, &choose);
    commit(&fleet, 3, "1");
    fleet.wait("the plain segments are gone", |_| {
        hidden(&fleet, "").iter().all(|(path, _)| path.starts_with('.'))
    });
    for round in 2..30 {
        assert!(has_all(&fleet));
        commit(&fleet, 3, &round.to_string());
    }
    until_same(&fleet, 3);
}
