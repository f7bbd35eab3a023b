//! Checks that `serve` always offers the present content of the files, without stale digests and without a restart.

use std::fs::{self, File};

use super::pulled;
use super::rig::Rig;
use support::binary::{content, errors, json, same, write};

/// Writes content of the same size in place, and restores the old mtime.
fn rewrite(rig: &Rig, name: &str, bytes: &[u8]) {
    let path = rig.source.join(name);
    let old = fs::metadata(&path).and_then(|facts| facts.modified()).expect("it is there");
    fs::write(&path, bytes).expect("written");
    File::options().write(true).open(&path).and_then(|file| file.set_modified(old)).expect("ours");
}

/// Regression test: `serve` took the digest of the old content from its cache, and the pull reported that it already
/// had the file.
#[test]
fn new_content_of_the_same_size_under_an_old_time_arrives() {
    let rig = Rig::new();
    write(&rig.source, "CURRENT", b"MANIFEST-000005\n");
    let (mut server, address) = rig.serve();
    assert!(pulled(address, &rig.dest, &rig.secret, &[]).status.success());
    server.kill();
    rewrite(&rig, "CURRENT", b"MANIFEST-000009\n");
    let (_server, address) = rig.serve();
    let restarted = pulled(address, &rig.dest, &rig.secret, &[]);
    assert!(restarted.status.success(), "{}", errors(&restarted));
    same(&rig.source, &rig.dest);
    rewrite(&rig, "CURRENT", b"MANIFEST-000011\n");
    let running = pulled(address, &rig.dest, &rig.secret, &[]);
    assert!(running.status.success(), "{}", errors(&running));
    same(&rig.source, &rig.dest);
}

/// Regression test: each change needed a restart of `serve`, and a message asked the user of the pull for it.
#[test]
fn serve_notices_what_changes_while_it_runs() {
    let rig = Rig::new();
    for name in ["changed", "gone", "kept", "folder/moved"] {
        write(&rig.source, name, &content(name.len() as u64, 100_000));
    }
    let (_server, address) = rig.serve();
    assert!(pulled(address, &rig.dest, &rig.secret, &[]).status.success());
    write(&rig.source, "changed", &content(9, 100_000));
    write(&rig.source, "new/file", &content(10, 2_000_000));
    fs::remove_file(rig.source.join("gone")).expect("removed");
    fs::rename(rig.source.join("folder/moved"), rig.source.join("moved")).expect("moved");
    let done = pulled(address, &rig.dest, &rig.secret, &["--delete"]);
    assert!(done.status.success(), "{}", errors(&done));
    same(&rig.source, &rig.dest);
    assert_eq!(json(&done)["removed"], 2);
}
