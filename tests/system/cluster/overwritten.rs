//! Tests an engine that writes to a file after its registration.

use std::fs;

use crate::processes::{Place, start, status_or_null, up};
use support::binary::{json, run, succeeded, write};
use support::wait::until;

/// Regression test: a restart removed the record of the file, and with it the report of the damage.
#[test]
fn verify_names_an_overwritten_file_before_and_after_restarts_until_it_is_right_again() {
    let Place { root, source, .. } = &Place::new();
    // A smaller file may travel in the log, from which the node would get its content back.
    let registered = &[7; 20_000];
    write(source, "file", registered);
    let import = source.to_str().expect("utf-8");
    succeeded(&up(root, &["--nodes", "1", "--shards", "1", "--import", import]));
    let file = root.join("node-1/shard-0000/segments/file");
    let verify = || run(&["verify", "-q", "-o", "json", "--root", root.to_str().expect("utf-8")]);
    let damaged = || json(&verify())["damaged"].clone();
    // Runs the node until it has compared its files with the manifest.
    let restart = |missing: u64| {
        let mut node = start(root, 1);
        until("the node has compared its files", || {
            let shard = &status_or_null(root, 1)["shards"][0];
            shard["applied"].as_u64() > Some(0) && shard["missing"].as_u64() == Some(missing)
        });
        assert!(node.end(libc::SIGTERM).success());
    };
    assert_eq!(verify().status.code(), Some(0));

    fs::write(&file, b"overwritten").expect("written");
    let before = damaged();
    assert_eq!(before[0]["file"].as_str(), file.to_str(), "{before}");
    for _ in 0..2 {
        restart(1);
        assert_eq!((verify().status.code(), damaged()), (Some(1), before.clone()));
    }

    fs::write(&file, registered).expect("written");
    restart(0);
    assert_eq!((verify().status.code(), damaged()), (Some(0), serde_json::json!([])));
}
