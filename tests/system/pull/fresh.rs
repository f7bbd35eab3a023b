//! Checks that `serve` always offers the present content of the files, without stale digests and without a restart.

use std::fs;

use super::rig::Rig;
use support::binary::{content, json, overwrite, same, succeeded, write};

/// Regression test: `serve` took the digest of the old content from its cache, and the pull reported that it already
/// had the file.
#[test]
fn new_content_of_the_same_size_under_an_old_time_arrives() {
    let rig = Rig::new();
    write(&rig.source, "CURRENT", b"MANIFEST-000005\n");
    let (mut server, address) = rig.serve();
    assert!(rig.pull(address, &[]).status.success());
    server.kill();
    overwrite(&rig.source.join("CURRENT"), 0, b"MANIFEST-000009\n");
    let (_server, address) = rig.serve();
    succeeded(&rig.pull(address, &[]));
    same(&rig.source, &rig.dest);
    overwrite(&rig.source.join("CURRENT"), 0, b"MANIFEST-000011\n");
    succeeded(&rig.pull(address, &[]));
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
    assert!(rig.pull(address, &[]).status.success());
    write(&rig.source, "changed", &content(9, 100_000));
    write(&rig.source, "new/file", &content(10, 2_000_000));
    fs::remove_file(rig.source.join("gone")).expect("removed");
    fs::rename(rig.source.join("folder/moved"), rig.source.join("moved")).expect("moved");
    let done = rig.pull(address, &["--delete"]);
    succeeded(&done);
    same(&rig.source, &rig.dest);
    assert_eq!(json(&done)["removed"], 2);
}
