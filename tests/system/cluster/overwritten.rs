//! Tests an engine that writes to a file after its registration.

use std::fs;

use crate::processes::{Place, setting, up};
use support::binary::{Running, errors, json, ringway, run, write};
use support::wait::until;

/// Regression test: a restart removed the record of the file, and with it the report of the damage.
#[test]
fn verify_names_an_overwritten_file_before_and_after_restarts_until_it_is_right_again() {
    let Place { root, source, .. } = &Place::new();
    write(source, "file", b"registered");
    let import = source.to_str().expect("utf-8");
    let first = up(root, &["--nodes", "1", "--shards", "1", "--import", import]);
    assert!(first.status.success(), "{}", errors(&first));
    let file = root.join("node-1/shard-0000/segments/file");
    let verify = || run(&["verify", "-q", "-o", "json", "--root", root.to_str().expect("utf-8")]);
    let damaged = || json(&verify())["damaged"].clone();
    // Runs the node until it has compared its files with the manifest.
    let restart = |missing: u64| {
        let mut command = ringway();
        command.args(["node", "-q", "--config"]).arg(root.join("node-1/node.toml"));
        let mut node = Running::start(command);
        node.first_line();
        let admin = setting(root, 1, "admin");
        until("the node has compared its files", || {
            let status = run(&["status", "-o", "json", "--endpoint", &admin]);
            status.status.success() && {
                let shard = &json(&status)["shards"][0];
                shard["applied"].as_u64() > Some(0) && shard["missing"].as_u64() == Some(missing)
            }
        });
        node.signal(15);
        assert!(node.wait().success());
    };
    assert_eq!(verify().status.code(), Some(0));

    fs::write(&file, b"overwritten").expect("written");
    let before = damaged();
    assert_eq!(before[0]["file"].as_str(), file.to_str(), "{before}");
    for _ in 0..2 {
        restart(1);
        assert_eq!((verify().status.code(), damaged()), (Some(1), before.clone()));
    }

    fs::write(&file, b"registered").expect("written");
    restart(0);
    assert_eq!((verify().status.code(), damaged()), (Some(0), serde_json::json!([])));
}
