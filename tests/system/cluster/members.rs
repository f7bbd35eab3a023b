//! Adds a fourth process to a running cluster with the command line, brings it up to date, and removes it again.

use std::fs;
use std::path::Path;

use crate::processes::{Cluster, Place, admin, ask_at, run_at, segments_of, setting, start};
use support::binary::{errors, exited, refused, reported, run, succeeded};
use support::ports;
use support::wait::until;

/// Creates a root for node 4. Its configuration is that of node 3 with another number and other addresses. Returns its
/// address.
fn fourth(root: &Path) -> String {
    let (listen, endpoint) = (ports::address().to_string(), ports::address().to_string());
    let text = fs::read_to_string(root.join("node-3/node.toml")).expect("there");
    let text = text
        .replace(&format!("listen = \"{}\"", setting(root, 3, "listen")), &format!("listen = \"{listen}\""));
    let text = text.replace(&admin(root, 3), &endpoint).replace("node = 3", "node = 4");
    let text = text.replace("[members]\n", &format!("[members]\n4 = \"{listen}\"\n"));
    fs::create_dir(root.join("node-4")).expect("made");
    fs::write(root.join("node-4/node.toml"), text).expect("written");
    listen
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_fourth_process_joins_is_synced_and_leaves_by_command_line() {
    let Place { root, .. } = &Place::new();
    let mut cluster = Cluster::start(root, &[]);
    assert_eq!(cluster.report()["synced"], true);
    let address = fourth(root);
    let add = ["members", "add", "--node", "4", "--address", &address];
    let early = run_at(root, 1, &add);
    assert_eq!(early.status.code(), Some(1), "nobody is there: {}", errors(&early));
    assert!(errors(&early).contains("node 4 cannot be added"), "{}", errors(&early));
    let mut fourth = start(root, 4);
    let added = run_at(root, 2, &add);
    succeeded(&added);
    assert_eq!(String::from_utf8_lossy(&added.stdout), "node 4: is a voter in every group\n");
    let shards = reported(&run_at(root, 4, &["sync", "-o", "json"]));
    assert_eq!(shards["shards"].as_array().map(Vec::len), Some(2), "{shards}");
    assert!(segments_of(root, 4, 2) == segments_of(root, 1, 2), "it has what the others have");
    let told = run_at(root, 1, &["sync", "--to", "4"]);
    succeeded(&told);
    let lines = String::from_utf8_lossy(&told.stdout);
    assert!(lines.lines().count() == 2 && lines.contains("shard 1: up to date with log entry"), "{lines}");
    refused(&run_at(root, 1, &["sync", "--to", "9", "--shard", "0"]), 1, "node 9 is no member");
    until("its record says so too", || {
        let members = ask_at(root, 3, &["members"]);
        let member = &members["members"][3];
        assert_eq!(member["node"], 4, "{members}");
        member["role"] == "voter" && member["seats"].as_array().map(Vec::len) == Some(3)
    });

    succeeded(&run_at(root, 4, &["members", "remove", "--yes", "--node", "4"]));
    until("three are left", || {
        let members = ask_at(root, 1, &["members"]);
        members["members"].as_array().map(Vec::len) == Some(3)
    });
    let again = run_at(root, 3, &["members", "remove", "--yes", "--node", "4"]);
    assert!(again.status.success(), "it is gone already: {}", errors(&again));
    refused(&run_at(root, 3, &["members", "promote", "--node", "4"]), 1, "node 4 is no member");
    exited(&run(&["members"]), 2);
    assert_eq!(fourth.end(libc::SIGTERM).code(), Some(0));
    assert_eq!(cluster.stop().code(), Some(0));
}
