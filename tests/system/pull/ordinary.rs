//! Tests ordinary properties of directories that a pull has to handle: names, times, modes, holes, links and mount
//! points.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt, MetadataExt, symlink};
use std::path::Path;
use std::process::{Command, Output};
use std::time::{Duration, UNIX_EPOCH};

use super::pulled;
use super::rig::Rig;
use support::binary::{
    chmod, content, copy_tree, errors, exited, json, printed, program, reported, same, succeeded, write,
};

/// Pulls, checks that the copy equals the source, and returns the report.
#[track_caller]
fn pull_all(rig: &Rig, address: std::net::SocketAddr) -> serde_json::Value {
    let done = rig.pull(address, &[]);
    succeeded(&done);
    same(&rig.source, &rig.dest);
    json(&done)
}

/// Regression test: a name with a colon was left out, and if it was a folder's, so was the whole folder. The file of
/// 1969 was refused as changed.
#[test]
fn names_with_a_colon_and_times_that_do_not_fit_are_carried() {
    let rig = Rig::new();
    for name in ["x:1.sst", "c:cache/3.sst", "xy:1.sst", "old", "far"] {
        write(&rig.source, name, name.as_bytes());
    }
    let set = |name: &str, at| File::open(rig.source.join(name)).and_then(|file| file.set_modified(at));
    set("old", UNIX_EPOCH - Duration::new(5, 7)).expect("ours");
    // Some file systems cannot store this time.
    let _clamped = set("far", UNIX_EPOCH + Duration::new(20_000_000_000, 1));
    let (_server, address) = rig.serve();
    assert_eq!(pull_all(&rig, address)["skipped"], 0);
}

/// Regression test: new files had mode 0600 whatever the umask was, and an update reset the mode that a user had set.
#[test]
fn modes_follow_the_umask_and_an_update_keeps_them() {
    let rig = Rig::new();
    write(&rig.source, "folder/file", b"first");
    let (_server, address) = rig.serve();
    let pull = || -> Output {
        let line = format!(
            "umask 027; exec {} pull {address} {} --secret-file {} -q",
            program().display(),
            rig.dest.display(),
            rig.secret.display()
        );
        Command::new("sh").args(["-c", &line]).output().expect("it runs")
    };
    let mode = |name: &str| fs::metadata(rig.dest.join(name)).expect("there").mode() & 0o777;
    assert!(pull().status.success());
    assert_eq!([mode("folder"), mode("folder/file")], [0o750, 0o640]);
    chmod(rig.dest.join("folder/file"), 0o604);
    write(&rig.source, "folder/file", b"second");
    assert!(pull().status.success());
    same(&rig.source, &rig.dest);
    assert_eq!(mode("folder/file"), 0o604);
}

/// Regression test: a sparse file of 64 MiB with one page of data took 64 MiB. It filled a disk that had enough space
/// for the data.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_sparse_file_stays_sparse() {
    let rig = Rig::new();
    for (name, bytes) in [("database", 24 << 20), ("odd", (9 << 20) + 777)] {
        let file = File::create(rig.source.join(name)).expect("made");
        file.write_all_at(b"a page of data", (5 << 20) + 4096).expect("written");
        file.set_len(bytes).expect("ours");
    }
    let (_server, address) = rig.serve();
    pull_all(&rig, address);
    for name in ["database", "odd"] {
        let blocks = |dir: &Path| fs::metadata(dir.join(name)).expect("there").blocks() * 512;
        let (theirs, ours) = (blocks(&rig.source), blocks(&rig.dest));
        assert!(ours <= theirs + 65_536, "{name}: {ours} bytes on disk, {theirs} at the source");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_holes_of_a_file_of_the_largest_size_are_not_fetched() {
    let rig = Rig::new();
    let places = [4096, 300 << 30, (1 << 40) - (3 << 20)];
    let file = File::create(rig.source.join("disk")).expect("made");
    places.iter().for_each(|at| file.write_all_at(b"data", *at).expect("written"));
    file.set_len(1 << 40).expect("ours");
    let (_server, address) = rig.serve();
    assert_eq!(reported(&rig.pull(address, &[]))["bytes_fetched"], 3 << 20);
    let copy = File::open(rig.dest.join("disk")).expect("there");
    assert_eq!(copy.metadata().expect("there").len(), 1 << 40);
    for at in places {
        let mut found = [1; 6];
        copy.read_exact_at(&mut found, at - 1).expect("readable");
        assert_eq!(&found, b"\0data\0");
    }
}

/// Regression test: each file in such a folder failed, and the last line of the output told the user to pull again.
#[test]
fn a_folder_that_is_a_link_to_another_disk_is_filled() {
    let rig = Rig::new();
    let fast = rig.dir.path().join("fast");
    for name in ["data/1", "wal/1.log", "wal/deep/2.log"] {
        write(&rig.source, name, name.as_bytes());
    }
    fs::create_dir_all(&fast).and_then(|()| fs::create_dir(&rig.dest)).expect("made");
    symlink(&fast, rig.dest.join("wal")).expect("made");
    let (_server, address) = rig.serve();
    let pull = |more: &[&str]| {
        let done = rig.pull(address, more);
        succeeded(&done);
        same(&rig.source.join("wal"), &fast);
        same(&rig.source.join("data"), &rig.dest.join("data"));
        json(&done)
    };
    assert_eq!(pull(&[])["segments"], 3);
    assert_eq!(pull(&[])["bytes_fetched"], 0);
    assert!(rig.dest.join("wal").is_symlink());
    fs::remove_file(rig.source.join("wal/deep/2.log")).expect("removed");
    assert_eq!(pull(&["--delete"])["removed"], 1);
}

/// Tests the same for a mount point, which a rename cannot cross.
#[test]
fn a_folder_that_is_a_mount_point_is_filled_and_served_on() {
    let rig = Rig::new();
    write(&rig.source, "disk/file", b"on another disk");
    write(&rig.source, "file", b"on the first");
    let (_server, address) = rig.serve();
    fs::create_dir_all(rig.dest.join("disk")).expect("made");
    let line = "mount -t tmpfs none \"$1/disk\" || exit 77; \"$0\" pull \"$2\" \"$1\" --secret-file \"$3\" -q && \
        \"$0\" pull \"$2\" \"$1\" --secret-file \"$3\" -q && cat \"$1/disk/file\" && ls -A \"$1/disk/.ringway/part\"";
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-c", line]).arg(program());
    let done = command.arg(&rig.dest).arg(address.to_string()).arg(&rig.secret).output();
    let Some(done) =
        done.ok().filter(|done| !errors(done).contains("unshare") && done.status.code() != Some(77))
    else {
        support::skip("this user may not mount");
        return;
    };
    let said = printed(&done);
    assert!(done.status.success() && said.contains("on another disk"), "{said}{}", errors(&done));
}

/// Regression test: a pull to a copied replica fetched every file again and moved the old files to quarantine.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_replica_that_was_copied_is_recognised_by_its_content() {
    let rig = Rig::new();
    for name in ["1", "folder/2", "gone"] {
        write(&rig.source, name, &content(name.len() as u64, 2_000_000));
    }
    let (_server, address) = rig.serve();
    pull_all(&rig, address);
    for (name, keeps_state) in [("with-state", true), ("without", false)] {
        let copy = rig.dir.path().join(name);
        copy_tree(&rig.dest, &copy);
        if !keeps_state {
            fs::remove_dir_all(copy.join(".ringway")).expect("removed");
        }
        write(&copy, "1", &content(77, 2_000_000));
        let done = pulled(address, &copy, &rig.secret, &[]);
        succeeded(&done);
        same(&rig.source, &copy);
        assert_eq!(json(&done)["bytes_fetched"], 2_000_000, "{name}: the damaged file alone");
        let aside = fs::read_dir(copy.join(".ringway/quarantine")).expect("made").count();
        assert_eq!(aside, 2, "{name}: the damaged file, and why");
    }
    let moved = rig.dir.path().join("moved");
    copy_tree(&rig.dest, &moved);
    fs::remove_file(rig.source.join("gone")).expect("removed");
    let done = pulled(address, &moved, &rig.secret, &["--delete"]);
    assert_eq!(json(&done)["removed"], 1, "a copied replica still knows what a pull created");
    same(&rig.source, &moved);
}

/// Regression test: the new version was fetched although the replica had it. The equal file was also kept in
/// quarantine.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_version_that_came_by_another_way_is_neither_fetched_nor_kept_twice() {
    let rig = Rig::new();
    for (name, bytes) in [("longer", 2_000_000), ("as-long", 1_500_000)] {
        write(&rig.source, name, &content(1, bytes));
    }
    let (_server, address) = rig.serve();
    pull_all(&rig, address);
    for (name, bytes) in [("longer", 2_300_000), ("as-long", 1_500_000)] {
        write(&rig.source, name, &content(2, bytes));
        write(&rig.dest, name, &content(2, bytes));
    }
    assert_eq!(pull_all(&rig, address)["bytes_fetched"], 0);
    let aside = fs::read_dir(rig.dest.join(".ringway/quarantine")).expect("made").count();
    assert_eq!(aside, 0, "nothing is set aside");
    let lists = fs::read_dir(rig.dest.join(".ringway/digests")).expect("made").count();
    assert_eq!(lists, 2, "one list of chunks for each file");
    assert_eq!(pull_all(&rig, address)["bytes_fetched"], 0, "both are recorded as what they are");
}

/// Regression test: each round copied the earlier copies too, which gave backup/backup/backup.
#[test]
fn a_destination_below_the_served_folder_is_left_out_and_reported() {
    let rig = Rig::new();
    write(&rig.source, "file", b"content");
    let (_server, address) = rig.serve();
    let backup = rig.source.join("backup");
    for round in 0..3 {
        let done = pulled(address, &backup, &rig.secret, &[]);
        exited(&done, if round > 0 { 9 } else { 0 });
        let report = json(&done);
        assert_eq!(report["segments"], 1, "{report}");
        assert_eq!(report["skipped"], u32::from(round > 0), "{report}");
    }
    succeeded(&pulled(address, &backup, &rig.secret, &["--exclude", "/backup"]));
    assert!(!backup.join("backup").exists());
}
