//! `ringway backup` with real nodes: incremental backups while writes go on, damage, old backups, and restoration.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::thread;
use std::time::Duration;

use ringway::SegmentId;
use serde_json::{Value, json};

use crate::cluster::fleet::{Fleet, loopback};
use crate::processes::{Place, setting};
use support::binary::{
    content, exited, files, flip_bit, json, program, refused, ringway, run, succeeded, utf8, write,
};
use support::wait::PATIENCE;
use support::without::Forbidden;

/// Names that people and engines really use.
const NAMES: [&str; 5] = ["000001.sst", "db/Ordner mit Umlaut ü/1", "a'b \"c\" $d.log", "empty", "large"];

fn create(fleet: &Fleet, node: u64, dir: &Path, more: &[&str]) -> Value {
    fleet.told(node, &[&["backup", "create", utf8(dir)], more].concat())
}

fn on(dir: &Path, command: &str, more: &[&str]) -> Output {
    run(&[&["backup", command, dir.to_str().expect("utf-8"), "-o", "json"], more].concat())
}

/// Returns the files of a shard's directory without Ringway's own.
fn segments(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    files(dir).into_iter().filter(|(name, _)| !name.contains(".ringway")).collect()
}

fn kept(dir: &Path) -> Vec<PathBuf> {
    files(&dir.join("files")).into_keys().map(|name| dir.join("files").join(name)).collect()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_backups_are_incremental_and_restore_a_new_cluster() {
    let (place, at) = (Place::new(), loopback(4));
    let mut fleet = Fleet::new(&place.root.join("old"), &at[..3]);
    fleet.found();
    for (number, name) in (1..).zip(NAMES) {
        let bytes = [70_000, 10, 5000, 0, 3_500_000][number - 1];
        write(&fleet.segments(1), name, &content(number as u64, bytes));
        fleet.register(1, name, PATIENCE).expect("registered");
    }
    let dir = place.root.join("backups");
    let first = create(&fleet, 2, &dir, &[]);
    assert_eq!((&first["files"], &first["files_copied"]), (&5.into(), &5.into()));
    let before = segments(&fleet.segments(1));

    // The same content under another name is copied once, and what has not changed is not copied at all.
    write(&fleet.segments(3), "again", &content(1, 70_000));
    write(&fleet.segments(3), "new", &content(9, 100));
    for name in ["again", "new"] {
        fleet.register(3, name, PATIENCE).expect("registered");
    }
    assert!(fleet.run(1, &["delete", "--yes", "empty"]).status.success());
    // Regression test: the view of a backup that had ended kept deleted files for a minute.
    let stays = |_: &u32| fleet.segments(2).join("empty").exists();
    let looks = (0..300).take_while(stays).map(|_| thread::sleep(Duration::from_millis(100))).count();
    assert!(looks < 300, "the deleted file stays");
    fleet.at_rest();
    let second = create(&fleet, 3, &dir, &[]);
    assert_eq!((&second["files"], &second["files_copied"]), (&6.into(), &1.into()));
    assert_eq!(json(&on(&dir, "list", &[]))["backups"].as_array().map(Vec::len), Some(2));

    // Every file has the name of its content, as `sha256sum` prints it.
    for file in kept(&dir) {
        let (digest, _) = ringway::admin::host::flat_digest(&file).expect("readable");
        assert_eq!(file.file_name().and_then(|name| name.to_str()), Some(digest.to_string().as_str()));
    }

    let plain = place.root.join("plain");
    let name = first["backup"].as_str().expect("a name");
    succeeded(&on(&dir, "restore", &["--backup", name, "--to", plain.to_str().expect("utf-8")]));
    assert!(files(&plain.join("shard-0000")) == before, "the first backup is as the shard was then");

    let mut new = Fleet::new(&place.root.join("new"), &at[3..]);
    new.found();
    let config = new.root.join("node-1/node.toml");
    succeeded(&on(&dir, "restore", &["--config", config.to_str().expect("utf-8")]));
    fs::remove_file(fleet.segments(1).join("empty")).expect("the engine's file");
    assert!(
        segments(&new.segments(1)) == segments(&fleet.segments(1)),
        "the new cluster has the newest version"
    );
    let listed = |fleet: &Fleet| {
        let all = json(&fleet.run(1, &["segments", "-o", "json"]));
        let one = |one: &Value| (one["path"].to_string(), one["root"].to_string());
        all["segments"].as_array().expect("a list").iter().map(one).collect::<Vec<_>>()
    };
    assert_eq!(listed(&new), listed(&fleet));

    let third = create(&fleet, 1, &dir, &["--keep", "1"]);
    assert_eq!(third["removed"].as_array().map(Vec::len), Some(2));
    assert_eq!(kept(&dir).len(), 5, "a file that only removed backups needed is gone");
}

#[test]
fn damage_in_a_backup_is_found_and_never_restored() {
    let fleet = Fleet::founded(1);
    for name in ["a", "b"] {
        write(&fleet.segments(1), name, &content(u64::from(name.as_bytes()[0]), 5000));
        fleet.register(1, name, PATIENCE).expect("registered");
    }
    let dir = fleet.root.join("backups");
    assert_eq!(on(&dir, "list", &[]).status.code(), Some(1));
    create(&fleet, 1, &dir, &[]);
    assert_eq!(on(&dir, "check", &[]).status.code(), Some(0));
    let file = kept(&dir).remove(0);
    flip_bit(&file, 17);
    let checked = on(&dir, "check", &[]);
    assert_eq!(
        (checked.status.code(), json(&checked)["damaged"].as_array().map(Vec::len)),
        (Some(1), Some(1))
    );
    let to = fleet.root.join("plain");
    exited(&on(&dir, "restore", &["--to", to.to_str().expect("utf-8")]), 7);
    // The next backup after the removal of the damaged file copies it again.
    fs::remove_file(file).expect("removed");
    assert_eq!(create(&fleet, 1, &dir, &[])["files_copied"], 1);
    assert_eq!(on(&dir, "check", &[]).status.code(), Some(0));
}

/// The contents are pieces of a JSON text, so that the answer is a document.
#[test]
fn one_request_brings_further_segments_of_a_view_up_to_one_that_is_missing() {
    let fleet = Fleet::founded(1);
    for (name, text) in [("a", "[1"), ("b", ",2"), ("c", "]")] {
        write(&fleet.segments(1), name, text.as_bytes());
        fleet.register(1, name, PATIENCE).expect("registered");
    }
    let ask =
        |route: &str, body: Value| fleet.ask(1, route, &body.to_string(), PATIENCE).expect("it answers");
    let (_, page) = ask("POST /v1/view", json!({ "shard": 0 }));
    let [a, b, c] = [0_usize, 1, 2].map(|at| &page["segments"][at]["segment"]);
    let further = json!([b, c, SegmentId::default().to_string(), b]);
    let body =
        |view: &Value| json!({ "shard": 0, "view": view, "segment": a, "chunk": 0, "further": further });
    assert_eq!(ask("POST /v1/content", body(&page["view"])), (200, json!([1, 2])));
    assert_eq!(ask("POST /v1/content", body(&Value::Null)).0, 400);
}

/// A restore that was killed left half a file under its name, and the same command then failed for ever.
#[test]
fn a_killed_restore_shows_no_half_file_and_holds_no_backup_on_a_share_without_locks() {
    let fleet = Fleet::founded(1);
    for (name, bytes) in [("a", 10), ("b", 300_000)] {
        write(&fleet.segments(1), name, &content(1, bytes));
        fleet.register(1, name, PATIENCE).expect("registered");
    }
    let (dir, to) = (fleet.root.join("backups"), fleet.root.join("plain"));
    create(&fleet, 1, &dir, &[]);
    let mut limited = Command::new("sh");
    limited.args(["-c", "ulimit -c 0; ulimit -f 100; exec \"$@\"", "sh"]).arg(program());
    limited.args(["backup", "restore"]).arg(&dir).arg("--to").arg(&to);
    Forbidden::always(libc::SYS_flock, libc::ENOLCK).of(&mut limited);
    assert!(!limited.output().expect("it runs").status.success());
    assert_eq!(files(&to.join("shard-0000")).into_keys().collect::<Vec<_>>(), ["a"]);
    let has_claim = || files(&dir).keys().any(|name| name.starts_with("running-restore-"));
    assert!(has_claim());
    assert_eq!(create(&fleet, 1, &dir, &["--keep", "1"])["removed"].as_array().map(Vec::len), Some(1));
    assert!(!has_claim());
    succeeded(&on(&dir, "restore", &["--to", to.to_str().expect("utf-8")]));
    assert_eq!(files(&to).into_keys().collect::<Vec<_>>(), ["SHA256SUMS", "shard-0000/a", "shard-0000/b"]);
}

/// A restore once added its lines to any file of that name.
#[test]
fn a_restore_leaves_a_foreign_list_of_digests_alone() {
    let fleet = Fleet::founded(1);
    write(&fleet.segments(1), "a", b"a");
    fleet.register(1, "a", PATIENCE).expect("registered");
    let place = Place::new();
    let dir = place.dir.path().join("backups");
    let to = place.dir.path().join("restored");
    create(&fleet, 1, &dir, &[]);
    let foreign = format!("{}  debian.iso\n", "0".repeat(64));
    write(&to, "SHA256SUMS", foreign.as_bytes());
    let before = files(&to);
    refused(&on(&dir, "restore", &["--to", utf8(&to)]), 1, "\"SHA256SUMS\" is not of this backup");
    assert!(files(&to) == before);
}

/// The message of a full disk had no path.
#[test]
fn a_full_disk_is_named_by_its_path_and_costs_no_backup() {
    let fleet = Fleet::founded(1);
    write(&fleet.segments(1), "a", b"a");
    fleet.register(1, "a", PATIENCE).expect("registered");
    let dir = fleet.root.join("backups");
    let first = create(&fleet, 1, &dir, &[]);
    let mut command = ringway();
    command
        .args(["backup", "create", "--keep", "1", "--endpoint", &setting(&fleet.root, 1, "admin")])
        .arg(&dir);
    command.arg("--secret-file").arg(fleet.root.join("secret"));
    Forbidden::always(libc::SYS_fsync, libc::ENOSPC).of(&mut command);
    refused(&command.output().expect("it runs"), 5, dir.to_str().expect("utf-8"));
    let listed = json(&on(&dir, "list", &[]));
    assert_eq!((&listed["backups"][0]["name"], &listed["backups"][1]), (&first["backup"], &Value::Null));
}
