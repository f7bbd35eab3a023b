//! Tests that a wait confirms only what a cut has, that no damage enters a cut, and that replicas rest in whole states.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::{FileExt, MetadataExt, symlink};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use super::cut_writes::{copy_back, is_disputed};
use super::cuts::{
    SECTION, commit, configure, cut, pinned, set_aside, steer, tree, until_same, with_sections,
};
use super::fleet::Fleet;
use super::mass_deletion::problems_of;
use crate::processes::{Place, add_config, config, has_segment};
use support::binary::{content, errors, files, json, overwrite, program, run, succeeded, write};

#[track_caller]
fn wait_fails(fleet: &Fleet, paths: &[&str], words: &str) {
    let done = fleet.run(1, &[&["cuts", "wait"], paths].concat());
    assert!(!done.status.success() && errors(&done).contains(words), "{paths:?}: {}", errors(&done));
}

/// Returns the files of a replica at the moment at which it has landed the writer's last cut.
fn landed(fleet: &Fleet, node: u64) -> Vec<(String, String)> {
    cut(fleet, 1);
    let number = |node, field| fleet.status(node).map(|status| status["cuts"][0][field].clone());
    fleet.wait("the cut has landed", |_| number(node, "landed") == number(1, "last"));
    let all = files(&fleet.segments(node)).into_iter().filter(|(path, _)| !path.starts_with('.'));
    all.map(|(path, bytes)| (path, String::from_utf8(bytes).expect("text"))).collect()
}

fn pairs<const N: usize>(all: [(&str, &str); N]) -> [(String, String); N] {
    all.map(|(path, text)| (path.to_owned(), text.to_owned()))
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_wait_has_open_files_and_unreported_writes_and_names_what_no_cut_has() {
    let Place { root, dir, .. } = &Place::new();
    let fleet = pinned(with_sections(root, SECTION));
    let ours = fleet.segments(1);
    // The engine writes to its data again after the marker, and keeps the file open.
    let mut open = File::create(ours.join("open")).expect("made");
    fleet.while_frozen(1, || {
        open.write_all(b"named").expect("written");
        write(&ours, "log/1", b"open");
        std::thread::sleep(Duration::from_millis(20));
        open.write_all(b" and more").expect("written");
    });
    steer(&fleet, 1, &["cuts", "wait", "open", ours.join("log/1").to_str().expect("utf-8")]);
    assert!(landed(&fleet, 2).contains(&("open".to_owned(), "named and more".to_owned())));

    let name = dir.path().join("second-name");
    fs::hard_link(ours.join("HEAD"), &name).and_then(|()| fs::write(&name, "unreported")).expect("written");
    assert!(landed(&fleet, 2).contains(&("HEAD".to_owned(), "unreported".to_owned())));
    overwrite(&name, 0, b"UN");
    wait_fails(&fleet, &[], "\"HEAD\" has the size and the time");
    commit(&fleet, 1, "2");

    write(&ours, "left.tmp", b"12345");
    wait_fails(&fleet, &["left.tmp"], "exclude it");
    wait_fails(&fleet, &["absent"], "does not have it");
    wait_fails(&fleet, &["../elsewhere"], "is no file below");
    let excluded = || fleet.status(1).map(|status| status["cuts"][0]["excluded_bytes"].clone());
    fleet.wait("the excluded file is counted", |_| excluded() == Some(5.into()));
    symlink(dir.path(), ours.join("cold")).expect("made");
    wait_fails(&fleet, &[], "\"cold\"");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_rot_stays_out_of_the_cuts_after_a_move_and_equal_files_stay_apart() {
    let Place { root, .. } = &Place::new();
    let mut fleet = pinned(with_sections(root, SECTION));
    let (ours, bytes) = (fleet.segments(1), content(1, 200_000));
    write(&ours, "saved", &bytes);
    commit(&fleet, 1, "1");
    let copy = |from: &Path, to: &Path| {
        assert!(Command::new("cp").arg("-p").args([from, to]).status().expect("it runs").success())
    };
    copy(&ours.join("saved"), &ours.join("work"));
    commit(&fleet, 1, "2");
    until_same(&fleet, 1);
    let inode = |path| fs::metadata(fleet.segments(2).join(path)).expect("there").ino();
    assert_ne!(inode("saved"), inode("work"));

    fleet.stop(1);
    for path in ["saved", "work"] {
        copy(&ours.join(path), &ours.join("new"));
        fs::rename(ours.join("new"), ours.join(path)).expect("moved");
    }
    overwrite(&ours.join("saved"), 0, b"rot");
    fleet.start(1);
    is_disputed(&fleet, "saved", &[b"rot", &bytes[3..]].concat());
    copy_back(&fleet, "saved");
    cut(&fleet, 1);
    assert!((1..=2).all(|node| has_segment(root, node, "saved", &bytes)) && set_aside(&fleet, 1).is_empty());

    // The writer's own copy of the old version is gone with this write.
    fleet.wait("node 2 has the file", |_| has_segment(root, 2, "work", &bytes));
    write(&ours, "late", &content(2, 50_000));
    cut(&fleet, 1);
    until_same(&fleet, 1);
    write(&ours, "late", b"overwritten");
    cut(&fleet, 1);
    let is_trashed =
        || json(&fleet.run(1, &["trash", "list", "-o", "json"]))["files"].to_string().contains("late");
    fleet.wait("the old version is in a trash", |_| is_trashed());
    fleet.retry("it returns", 1, &["trash", "restore", "late", "--overwrite"]);
    fleet.wait("node 3 has it", |_| has_segment(root, 3, "late", &content(2, 50_000)));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_replica_rests_without_the_markers_of_a_former_table_and_without_a_gap_in_its_logs() {
    let Place { root, .. } = &Place::new();
    let mut fleet = with_sections(root, SECTION);
    configure(&mut fleet, "[transfer]\ndelete_grace_millis = 600000\n");
    let mut fleet = pinned(fleet);
    let ours = fleet.segments(1);
    let all =
        |files: &[(&str, &str)]| files.iter().for_each(|(path, text)| write(&ours, path, text.as_bytes()));
    all(&[("log/1", "old 1"), ("log/2", "old 2"), ("log/10", "old 10"), ("1.wal", "a")]);
    assert_eq!(landed(&fleet, 2).len(), 5);
    fleet.while_frozen(1, || {
        fs::remove_dir_all(ours.join("log")).expect("removed");
        all(&[("log/1", "new 1")]);
        // The engine ends one log and deletes it before the node has looked.
        File::options()
            .append(true)
            .open(ours.join("1.wal"))
            .and_then(|mut log| log.write_all(b"b"))
            .expect("written");
        all(&[("2.wal", "c"), ("3.wal", "d")]);
        fs::remove_file(ours.join("1.wal")).expect("removed");
    });
    let expected = [("1.wal", "ab"), ("2.wal", "c"), ("3.wal", "d"), ("HEAD", "0"), ("log/1", "new 1")];
    assert_eq!(landed(&fleet, 2), pairs(expected));

    // No cut has the fourth log.
    fleet.stop(3);
    fleet.while_frozen(1, || {
        all(&[("4.wal", "e"), ("5.wal", "f"), ("6.wal", "g"), ("HEAD", "1")]);
        ["2.wal", "3.wal", "4.wal"]
            .iter()
            .for_each(|path| fs::remove_file(ours.join(path)).expect("removed"));
    });
    let expected = pairs([("5.wal", "f"), ("6.wal", "g"), ("HEAD", "1"), ("log/1", "new 1")]);
    assert_eq!(landed(&fleet, 2), expected);
    fleet.start(3);
    assert_eq!(landed(&fleet, 3), expected);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_survivor_that_lacks_the_data_of_the_last_cut_goes_on_from_its_own() {
    let Place { root, .. } = &Place::new();
    let mut fleet = pinned(with_sections(root, SECTION));
    write(&fleet.segments(1), "old", b"data");
    commit(&fleet, 1, "old");
    until_same(&fleet, 1);
    let whole = tree(&fleet.segments(3));
    fleet.stop(3);
    add_config(root, 3, "[transfer]\nreceive_bytes_per_second = 1048576\n");
    fleet.start(3);
    write(&fleet.segments(1), "merged", &content(1, 60 << 20));
    fs::remove_file(fleet.segments(1).join("old")).expect("removed");
    commit(&fleet, 1, "merged");
    let last = |node| fleet.status(node).map(|status| status["cuts"][0]["last"].clone());
    fleet.wait("node 3 has the head", |_| last(3) == last(1));
    [3, 2, 1].into_iter().for_each(|node| fleet.kill(node));
    succeeded(&run(&["recover", "--yes", "--config", config(root, 3).to_str().expect("text")]));
    for node in [1, 2] {
        let (text, home) = (fs::read(config(root, node)).expect("there"), root.join(format!("node-{node}")));
        fs::remove_dir_all(&home).expect("removed");
        write(&home, "node.toml", &text);
    }
    [3, 1, 2].into_iter().for_each(|node| fleet.start(node));
    fleet.retry("node 3 is chosen", 3, &["cluster", "hand-over", "writer", "--shard", "0", "--to", "3"]);
    cut(&fleet, 3);
    assert!(tree(&fleet.segments(3)) == whole);
    until_same(&fleet, 3);
}

/// A replica replaced an appended marker for each cut. A secondary instance of RocksDB went on reading the replaced
/// file, and missed keys without an error.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_reader_that_holds_an_appended_marker_open_gets_every_further_byte() {
    let Place { root, .. } = &Place::new();
    let mut fleet = pinned(with_sections(root, "markers = ['LIST-*', 'HEAD']\nappended = ['LIST-*']\n"));
    let list = fleet.segments(1).join("LIST-1");
    let mut readers = Vec::new();
    for round in 0..5 {
        if round == 3 {
            fleet.stop(2);
            fleet.start(2);
        }
        let opened = File::options().create(true).append(true).open(&list);
        opened.and_then(|mut file| file.write_all(&content(round, 3000))).expect("written");
        cut(&fleet, 1);
        until_same(&fleet, 1);
        readers.push(File::open(fleet.segments(2).join("LIST-1")).expect("there"));
        let whole = fs::read(&list).expect("there");
        let has_all = |reader: &File| {
            let mut bytes = vec![0; whole.len()];
            reader.read_exact_at(&mut bytes, 0).is_ok() && bytes == whole
        };
        fleet.wait("every reader has all bytes", |_| readers.iter().all(has_all));
    }
    let spares = fleet.segments(2).with_file_name(".ringway/cuts/spares");
    assert_eq!(files(&spares).len(), 2, "two files take turns");
    fs::remove_file(list).expect("removed");
    commit(&fleet, 1, "1");
    fleet
        .wait("the spares go with their marker", |_| fs::read_dir(&spares).is_ok_and(|all| all.count() == 0));
    assert!(set_aside(&fleet, 2).is_empty());
}

/// The node appended to a marker's former file, which a copy of the replica by `cp -al` shared.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_hard_link_to_the_marker_of_a_replica_keeps_its_bytes() {
    let Place { root, .. } = &Place::new();
    let fleet = pinned(with_sections(root, "markers = ['LIST-*', 'HEAD']\nappended = ['LIST-*']\n"));
    let copy = root.join("copy");
    for round in 0..4 {
        let opened = File::options().create(true).append(true).open(fleet.segments(1).join("LIST-1"));
        opened.and_then(|mut file| file.write_all(&content(round, 3000))).expect("written");
        cut(&fleet, 1);
        until_same(&fleet, 1);
        if round == 0 {
            fs::hard_link(fleet.segments(2).join("LIST-1"), &copy).expect("linked");
        }
    }
    assert!(fs::read(copy).expect("there") == content(0, 3000), "the copy has changed");
}

/// Returns a launcher for a process whose host seems to have just started.
fn after_a_boot() -> Command {
    let uptime = fs::read_to_string("/proc/uptime").expect("Linux");
    let (seconds, _) = uptime.split_once('.').expect("a fraction");
    let mut command = Command::new("unshare");
    command.args(["--time", &format!("--boottime=-{seconds}")]);
    command
}

/// A power cut took the ends of files that the engine had not flushed. The node replicated that commit.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_commit_that_a_power_cut_has_torn_stays_out_of_the_cuts() {
    if !after_a_boot().arg("true").status().is_ok_and(|status| status.success()) {
        return support::skip("time namespaces");
    }
    let Place { root, .. } = &Place::new();
    let mut fleet = pinned(with_sections(root, SECTION));
    let dir = fleet.segments(1);
    let table = |seed, bytes| [content(seed, bytes), b"PAR1".to_vec()].concat();
    write(&dir, "0.table", &table(0, 9000));
    commit(&fleet, 1, "1");
    until_same(&fleet, 1);
    fleet.stop(1);
    let torn = [("1.table", Vec::new()), ("2.table", content(2, 8192)), ("3.table", vec![0; 9004])];
    // One file ends at a page by chance, and the other one is the first of its kind.
    let whole = [("4.table", table(4, 8188)), ("empty.flag", Vec::new())];
    torn.iter().chain(&whole).for_each(|(path, bytes)| write(&dir, path, bytes));
    write(&dir, "HEAD", b"2");
    // The new boot is less than a second before the node's start. No marker names a file that was begun after HEAD.
    std::thread::sleep(Duration::from_millis(100));
    write(&dir, "orphan.table", b"");
    std::thread::sleep(Duration::from_millis(1100));
    let mut rebooted = after_a_boot();
    rebooted.arg(program()).stdout(Stdio::piped()).stderr(fleet.log_file(1));
    fleet.start_by(1, &mut rebooted);
    fleet.retry("the node answers", 1, &["status"]);
    for (path, _) in &torn {
        let is_named =
            |problem: String| problem.contains(path) && problem.contains("a power cut has taken its end");
        fleet.wait(path, |_| {
            problems_of(root, 1, "not_registered").iter().any(|one| is_named(one.to_string()))
        });
        assert_eq!(fs::read(fleet.segments(2).join("HEAD")).expect("there"), b"1");
        write(&dir, path, &table(7, 9000));
    }
    cut(&fleet, 1);
    until_same(&fleet, 1);
}
