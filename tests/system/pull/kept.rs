//! Checks that `pull --delete` deletes the files that the source no longer has, and nothing else.

use std::fs;
use std::io::Write;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use super::rig::Rig;
use support::background::Background;
use support::binary::{
    appending, chmod, content, errors, exited, files, json, refused, reported, ringway, same, succeeded,
    write,
};

/// Appends to a file without a pause until the work is ended.
fn keep_appending(path: &Path) -> Background<()> {
    let mut file = appending(path);
    Background::start(move |goes_on| {
        while goes_on() {
            file.write_all(b"more").expect("written");
        }
    })
}

/// Creates these files at the source and pulls them once.
fn pulled_once(names: &[&str]) -> Rig {
    let rig = Rig::new();
    names.iter().for_each(|name| write(&rig.source, name, &content(name.len() as u64, 300_000)));
    let (_server, address) = rig.serve();
    succeeded(&rig.pull(address, &[]));
    rig
}

/// Regression test: `serve` silently left each of these files out of its list, and the pull deleted the copy. The
/// source still had the file.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_that_the_source_has_and_does_not_serve_is_never_deleted_and_is_named() {
    let names = ["busy.log", "fifo", "folder/deep/1", "folder/2", "gone", "kept", "link", "secret"];
    let rig = pulled_once(&names);
    let (source, outside) = (&rig.source, rig.dir.path().join("outside"));
    for name in ["fifo", "gone", "link"] {
        fs::remove_file(source.join(name)).expect("removed");
    }
    assert!(Command::new("mkfifo").arg(source.join("fifo")).status().expect("it runs").success());
    symlink("kept", source.join("link")).expect("made");
    fs::rename(source.join("folder"), &outside).expect("moved");
    symlink(&outside, source.join("folder")).expect("made");
    chmod(source.join("secret"), 0o000);
    let is_readable = fs::read(source.join("secret")).is_ok(); // root can read it
    let before = files(&rig.dest);
    let writer = keep_appending(&source.join("busy.log"));
    let (_server, address) = rig.serve();
    let done = rig.pull(address, &["--delete"]);
    writer.end();
    let (report, mut expected) = (json(&done), before.clone());
    expected.remove("gone");
    assert_eq!(report["removed"], 1, "{report}");
    assert_eq!(files(&rig.dest).keys().collect::<Vec<_>>(), expected.keys().collect::<Vec<_>>());
    let left_out = report["left_out"].as_array().expect("a list");
    let mut named: Vec<_> = left_out.iter().map(|one| one["path"].as_str().expect("a path")).collect();
    assert_eq!(report["skipped"], named.len(), "{report}");
    // `busy.log` can be copied if it is not written to for a moment, and root can read `secret`.
    let is_carried = |name: &str| fs::read(rig.dest.join(name)).ok() != before.get(name).cloned();
    assert!(named.contains(&"busy.log") || is_carried("busy.log"), "{report}");
    assert!(named.contains(&"secret") || is_readable, "{report}");
    exited(&done, if named.contains(&"busy.log") || named.contains(&"secret") { 9 } else { 0 });
    named.retain(|name| !["busy.log", "secret"].contains(name));
    assert_eq!(named, ["fifo", "folder", "link"], "{report}");
    let mut plain = ringway();
    plain.arg("pull").arg(address.to_string()).arg(&rig.dest).arg("--secret-file").arg(&rig.secret).arg("-q");
    let text = plain.output().expect("it runs");
    let text = String::from_utf8(text.stdout).expect("utf-8");
    assert!(text.contains("not carried: fifo"), "{text}");
}

/// Regression test: the source's disk was not mounted, `serve` offered the empty mount point, and the pull emptied the
/// replica.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_source_without_any_file_empties_no_replica_unless_told_to() {
    let rig = pulled_once(&["one", "folder/two"]);
    let before = files(&rig.dest);
    fs::rename(&rig.source, rig.dir.path().join("unmounted")).expect("moved");
    fs::create_dir(&rig.source).expect("made");
    let (_server, address) = rig.serve();
    refused(&rig.pull(address, &["--delete"]), 1, "--delete-all");
    assert!(files(&rig.dest) == before, "nothing was deleted");
    let kept = rig.pull(address, &[]);
    assert!(kept.status.success() && files(&rig.dest) == before, "{}", errors(&kept));
    assert_eq!(reported(&rig.pull(address, &["--delete-all"]))["removed"], 2);
    same(&rig.source, &rig.dest);
    let again = rig.pull(address, &["--delete"]);
    assert!(again.status.success(), "an empty replica has nothing to lose: {}", errors(&again));
}

/// A file that existed before the first pull and had the content of the source was once deleted with `--delete`.
#[test]
fn a_file_that_no_pull_created_is_updated_with_the_source_and_stays_when_the_source_drops_it() {
    let rig = Rig::new();
    for name in ["mine", "changed", "theirs"] {
        write(&rig.source, name, &content(1, 300_000));
    }
    write(&rig.dest, "mine", &content(1, 300_000));
    write(&rig.dest, "changed", &content(1, 300_000));

    let pull = |more: &[&str]| {
        let (_server, address) = rig.serve();
        reported(&rig.pull(address, more))
    };
    assert_eq!(pull(&[])["bytes_fetched"], 300_000, "one file of three");
    assert_eq!(pull(&[])["bytes_fetched"], 0, "all are known now");
    fs::remove_file(rig.source.join("mine")).expect("there");
    fs::remove_file(rig.source.join("theirs")).expect("there");
    write(&rig.source, "changed", &content(2, 300_000));
    let last = pull(&["--delete"]);
    assert_eq!((&last["removed"], &last["bytes_fetched"]), (&1.into(), &300_000.into()), "{last}");
    assert!(!rig.dest.join("theirs").exists());
    assert_eq!(fs::read(rig.dest.join("mine")).expect("it stays"), content(1, 300_000));
    assert_eq!(fs::read(rig.dest.join("changed")).expect("there"), content(2, 300_000));
}
