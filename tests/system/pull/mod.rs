//! Tests of `ringway serve` and `ringway pull` from outside: a verified, resumable, durable copy of a directory.

mod access;
mod archive;
mod chance;
mod chosen;
mod cores;
mod fresh;
mod kept;
mod limits;
mod mapped;
mod ordinary;
mod plain;
mod returned_names;
pub mod rig;
mod switched;
mod without_io_uring;

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Output;
use std::thread;
use std::time::Duration;

use rig::Rig;
use support::binary::{
    Running, awkward_tree, chmod, content, errors, exited, json, pull, refused, reported, run, same, secret,
    serve, succeeded, write,
};
use support::ports;
use support::wait::until;

/// Runs `ringway pull` until it ends.
fn pulled(address: SocketAddr, dest: &Path, secret: &Path, more: &[&str]) -> Output {
    pull(address, dest, secret, more).arg("-q").output().expect("the binary runs")
}

/// Returns the number of files that pulls have begun and not landed.
fn staged(dest: &Path) -> usize {
    fs::read_dir(dest.join(".ringway/staging")).map_or(0, Iterator::count)
}

/// Size of a file for `kill_in_the_middle`, whose pull would need minutes for it.
const LARGE: usize = 48 << 20;

/// Starts a slow pull, and kills it when it has begun to write a file.
fn kill_in_the_middle(address: SocketAddr, dest: &Path, secret: &Path) {
    let mut running = Running::start(pull(address, dest, secret, &["-q", "--limit", "200K"]));
    until("the pull has begun", || staged(dest) > 0);
    // The chunks of the limit's burst may arrive in this time. The tests hold for any number of them.
    thread::sleep(Duration::from_millis(80));
    running.kill();
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_tree_of_awkward_sizes_and_names_arrives_and_a_second_pull_moves_nothing() {
    let rig = Rig::new();
    awkward_tree(&rig.source, 500);
    let (_serve, address) = rig.serve();
    let first = rig.pull(address, &[]);
    succeeded(&first);
    same(&rig.source, &rig.dest);
    let report = json(&first);
    assert_eq!(report["version"], 1);
    assert_eq!(report["segments"], 511);
    assert_eq!(report["bytes"], report["bytes_fetched"]);
    let second = json(&rig.pull(address, &[]));
    assert_eq!((&second["bytes_fetched"], &second["bytes_reused"]), (&0.into(), &report["bytes"]));
    let names: Vec<_> =
        fs::read_dir(&rig.dest).expect("readable").map(|e| e.expect("readable").file_name()).collect();
    assert!(names.iter().any(|name| name == ".ringway"), "its state is in one place: {names:?}");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_changes_are_copied_and_removed_files_are_deleted_only_on_request() {
    let rig = Rig::new();
    for name in ["kept", "changed", "gone"] {
        write(&rig.source, name, &content(1, 3_000_000));
    }
    let (mut server, address) = rig.serve();
    assert!(rig.pull(address, &[]).status.success());
    write(&rig.dest, "mine", b"not from any pull");
    server.kill();
    // The size stays the same, so that size alone does not show the change.
    write(&rig.source, "changed", &content(2, 3_000_000));
    fs::remove_file(rig.source.join("gone")).expect("removed");
    let (_server, address) = rig.serve();
    let report = json(&rig.pull(address, &[]));
    assert_eq!(report["bytes_fetched"], 3_000_000);
    assert_eq!(fs::read(rig.dest.join("changed")).expect("there"), content(2, 3_000_000));
    assert!(rig.dest.join("gone").exists(), "nothing is removed unasked");
    assert!(rig.pull(address, &["--delete"]).status.success());
    assert!(!rig.dest.join("gone").exists());
    assert!(rig.dest.join("mine").exists(), "what no pull brought is not its to remove");
}

/// Regression test: the old file or folder was removed only after everything had arrived. So each of the two kept the
/// other from being replaced, in every pull.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_that_became_a_folder_and_a_folder_that_became_a_file_are_taken_over_with_delete() {
    let rig = Rig::new();
    write(&rig.source, "one/deep/file", b"a folder");
    write(&rig.source, "two", b"a file");
    let (mut server, address) = rig.serve();
    assert!(rig.pull(address, &[]).status.success());
    write(&rig.dest, "one/empty/folder", b"goes");
    fs::remove_file(rig.dest.join("one/empty/folder")).expect("removed");
    server.kill();
    fs::remove_dir_all(&rig.source).expect("removed");
    write(&rig.source, "one", b"a file");
    write(&rig.source, "two/deep/file", b"a folder");
    let (_server, address) = rig.serve();
    refused(&rig.pull(address, &[]), 1, "2 files could not be had");
    assert!(
        rig.dest.join("one/deep/file").is_file() && rig.dest.join("two").is_file(),
        "nothing is removed unasked"
    );
    assert_eq!(reported(&rig.pull(address, &["--delete"]))["removed"], 2);
    same(&rig.source, &rig.dest);
}

/// Regression test: a kill between two steps of an update leaves the old version in staging, under the new version's
/// name. Another file with the same content was then reported as done, but never created.
#[test]
fn an_old_version_that_a_kill_left_in_staging_does_not_count_for_another_file() {
    let rig = Rig::new();
    write(&rig.source, "x", b"the same");
    let (mut server, address) = rig.serve();
    assert!(rig.pull(address, &[]).status.success());
    server.kill();
    let digest = run(&["digest", "-o", "json", rig.source.join("x").to_str().expect("utf-8")]);
    let root = json(&digest)["digests"][0]["digest"].as_str().expect("it has one").to_owned();
    write(&rig.dest.join(".ringway/staging"), &format!("{:016x}-{:08x}-{root}", 1, 0), b"an older version");
    write(&rig.source, "y", b"the same");
    let (_server, address) = rig.serve();
    succeeded(&rig.pull(address, &[]));
    same(&rig.source, &rig.dest);
}

/// Regression test: if more files could not be fetched than a plan holds, a pull requested them forever.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_more_files_that_cannot_land_than_a_plan_holds_end_a_pull_and_keep_none_of_the_others_away() {
    let rig = Rig::new();
    for number in 0..1100 {
        let name = format!("blocked-{number:04}");
        write(&rig.source, &name, name.as_bytes());
        write(&rig.dest, &format!("{name}/mine"), b"a folder with a file that no pull created");
    }
    write(&rig.source, "sound", b"behind them all");
    let (_server, address) = rig.serve();
    refused(&rig.pull(address, &[]), 1, "1100 files could not be had");
    assert_eq!(fs::read(rig.dest.join("sound")).expect("it came"), b"behind them all");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_pull_killed_in_the_middle_resumes_from_its_verified_chunks() {
    let rig = Rig::new();
    write(&rig.source, "large", &content(7, LARGE));
    let (_server, address) = rig.serve();
    kill_in_the_middle(address, &rig.dest, &rig.secret);
    assert!(!rig.dest.join("large").exists(), "nothing unfinished has a final name");
    let report = json(&rig.pull(address, &[]));
    same(&rig.source, &rig.dest);
    let (fetched, reused) = (&report["bytes_fetched"], &report["bytes_reused"]);
    assert_eq!(fetched.as_u64().expect("a count") + reused.as_u64().expect("a count"), LARGE as u64);
}

/// Regression test: a staged file kept its id and its place. When the old content returned to the source, it could not
/// replace the newer content. The same happened in every later pull.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_leftovers_of_an_interrupted_pull_do_not_block_content_that_returns() {
    let rig = Rig::new();
    let large = content(7, LARGE);

    write(&rig.source, "file", &large);
    let (mut server, address) = rig.serve();
    kill_in_the_middle(address, &rig.dest, &rig.secret);
    assert!(staged(&rig.dest) > 0 && !rig.dest.join("file").exists());
    for bytes in [&content(8, 1000), &large] {
        server.kill();
        write(&rig.source, "file", bytes);
        let address;
        (server, address) = rig.serve();
        let done = rig.pull(address, &[]);
        assert!(done.status.success(), "{} bytes: {}", bytes.len(), errors(&done));
        same(&rig.source, &rig.dest);
        assert_eq!(staged(&rig.dest), 0, "nothing is left of what nobody wants");
    }
}

#[test]
fn files_that_cannot_be_copied_are_counted_and_named() {
    let rig = Rig::new();
    write(&rig.source, "file", b"carried");
    write(&rig.source, "bad\nname", b"a control character");
    write(&rig.source, ".ringway/state", b"ours");
    symlink("/etc/passwd", rig.source.join("link")).expect("made");
    let (_server, address) = rig.serve();
    let output = rig.pull(address, &[]);
    let report = json(&output);
    assert_eq!((&report["segments"], &report["skipped"]), (&1.into(), &2.into()));
    assert!(!rig.dest.join("link").exists() && !rig.dest.join("bad\nname").exists());
}

/// A pull that lacked a file exited with 0, so `pull && rm -r` lost that file.
#[test]
fn a_pull_that_lacks_a_file_fails_unless_that_is_excluded() {
    let rig = Rig::new();
    ["file", "café/bad\nname"].iter().for_each(|name| write(&rig.source, name, b"content"));
    symlink("file", rig.source.join("link")).expect("made");
    let (_server, address) = rig.serve();
    let shown = r"caf\xc3\xa9/bad\nname";
    for more in [&["--dry-run"][..], &[], &["--exclude", "other"]] {
        refused(&rig.pull(address, more), 9, "the copy lacks caf");
    }
    assert!(rig.dest.join("file").exists());
    for pattern in ["café", "bad*", shown] {
        let report = reported(&rig.pull(address, &["--exclude", pattern]));
        assert_eq!(report["skipped"], 1, "{report}");
        assert_eq!(report["left_out"][0]["path"], "link", "{report}");
        succeeded(&rig.pull(address, &["--exclude", pattern, "--dry-run"]));
    }
}

#[test]
fn bad_input_gets_its_exit_code_and_a_clear_line() {
    let dir = tempfile::tempdir().expect("a directory");
    let (source, dest) = (dir.path().join("source"), dir.path().join("dest"));
    write(&source, "file", b"content");
    let good = secret(dir.path(), "secret");
    let (_server, address) = serve(&source, &good, &dir.path().join("cache"));
    let other = secret(dir.path(), "other");
    let refused = pulled(address, &dest, &other, &[]);
    exited(&refused, 4);
    assert!(errors(&refused).contains("authentication"), "{}", errors(&refused));
    chmod(&other, 0o644);
    let readable = pulled(address, &dest, &other, &[]);
    exited(&readable, 3);
    assert!(errors(&readable).contains("0644"), "{}", errors(&readable));
    let missing = pulled(address, &dest, &dir.path().join("none"), &[]);
    exited(&missing, 3);
    write(dir.path(), "plain", b"a file");
    let file = pulled(address, &dir.path().join("plain"), &good, &[]);
    assert!(!file.status.success() && errors(&file).contains("plain"), "{}", errors(&file));
    let nobody = pulled(ports::address(), &dest, &good, &[]);
    exited(&nobody, 6);
    let usage = run(&["pull"]);
    assert_eq!(usage.status.code(), Some(2));
    let secret_text = fs::read_to_string(&good).expect("ours");
    for output in [&refused, &readable, &missing, &file, &nobody] {
        assert!(!errors(output).contains(secret_text.trim()), "no secret in any message");
    }
}

#[test]
fn a_secret_is_never_written_over() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = secret(dir.path(), "secret");
    let before = fs::read(&path).expect("there");
    let again = run(&["secret", "new", path.to_str().expect("utf-8")]);
    assert!(!again.status.success());
    assert_eq!(fs::read(&path).expect("there"), before);
}
