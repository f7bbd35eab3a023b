//! Every path and every file of this test contains a marker. Nobody on the way may read it if the connections use TLS.

use std::fs;

use crate::access::fleet::{certs, replicate, start, tls};
use crate::access::relay::{Recording, relay};
use crate::nodes::back_up_growing;
use support::binary::{Running, content, errors, json, refused, ringway, run, secret, succeeded};
use support::wait::until;

/// Text of 32 bytes that occurs in no message of Ringway's own.
const MARKER: &str = "marker-7c1f-of-32-bytes-b9e2-end";

/// Returns the head of a node whose admin address has TLS too.
fn all_tls() -> String {
    tls("require") + "\nadmin_tls = true"
}

/// Returns content with markers in its first chunk, in its last one and across two of them.
fn marked() -> Vec<u8> {
    let mut bytes = content(1, (3 << 20) + 777);
    for at in [0, (1 << 20) - 16, 3 << 20] {
        bytes[at..at + MARKER.len()].copy_from_slice(MARKER.as_bytes());
    }
    bytes
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_between_nodes_and_at_the_admin_address_a_marker_can_be_read_only_without_tls() {
    assert_eq!(MARKER.len(), 32);
    for (head, is_plain) in [("", true), (&all_tls(), false)] {
        let (fleet, recording) = start(head);
        let authority = fleet.root.join("certs/authority.pem");
        let secured = ["--authority-file", authority.to_str().expect("utf-8")];
        let more = if is_plain { &[][..] } else { &secured[..] };
        let (small, large) = (format!("{MARKER}/small"), format!("{MARKER}/large"));
        replicate(&fleet, &small, MARKER.as_bytes(), more);
        replicate(&fleet, &large, &marked(), more);
        let listed = fleet.told(2, &[&["segments"], more].concat());
        assert_eq!(listed["segments"].as_array().map(Vec::len), Some(2), "{listed}");
        let fetched = fleet.run_json(3, &[&["fetch"], more, &[&large]].concat());
        assert!(fetched.stdout == marked(), "{}", errors(&fetched));
        let (found, bytes) = recording.count(MARKER.as_bytes());
        assert!(bytes > 9 << 20, "{bytes} bytes were recorded");
        println!("cluster, plain {is_plain}: {found} markers in {bytes} bytes");
        // Both files came to two nodes, and one of them to this test.
        assert!(if is_plain { found > 12 } else { found == 0 }, "{found} markers, plain: {is_plain}");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_growing_file_is_restored_and_backed_up_over_tls() {
    let (fleet, recording) = start(&all_tls());
    let path = |name: &str| fleet.root.join(name).to_str().expect("utf-8").to_owned();
    let (old, new, plain, authority) = (path("old"), path("new"), path("plain"), path("certs/authority.pem"));
    back_up_growing(old.as_ref(), &marked());
    let level = || fleet.told(1, &["status", "--authority-file", &authority])["level"].clone();
    until("the level has risen", || Some(level()).is_some_and(|of| of["level"] == of["supported"]));
    let (admin, secret) = (fleet.admin[2].to_string(), path("secret"));
    for args in [
        &["restore", &old, "--config", &path("node-1/node.toml")][..],
        &["create", &new, "--endpoint", &admin, "--secret-file", &secret, "--authority-file", &authority],
        &["restore", &new, "--to", &plain],
    ] {
        let done = run(&[&["backup", "-o", "json"], args].concat());
        assert!(done.status.success(), "{args:?}: {}", errors(&done));
        assert_eq!(json(&done)["growing_included"], serde_json::json!([{ "shard": 0, "path": "wal" }]));
    }
    assert!(fs::read(path("plain/shard-0000/wal")).expect("restored") == marked());
    assert_eq!(recording.count(MARKER.as_bytes()).0, 0);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_between_serve_and_pull_a_marker_can_be_read_only_without_tls() {
    for is_plain in [true, false] {
        let dir = tempfile::tempdir().expect("a directory");
        let (source, secret) = (dir.path().join("source"), secret(dir.path(), "secret"));
        support::binary::write(&source, MARKER, &marked());
        certs(dir.path(), &["--peer", "source", "--peer", "target"]);
        let secured = |name: &str, command: &mut std::process::Command| {
            if !is_plain {
                command.arg("--authority-file").arg(dir.path().join("certs/authority.pem"));
                command.arg("--certificate-file").arg(dir.path().join(format!("certs/{name}.pem")));
            }
        };
        let mut serve = ringway();
        serve.arg("serve").arg(&source).args(["--listen", "127.0.0.1:0", "-o", "json", "--secret-file"]);
        serve.arg(&secret).arg("--cache").arg(dir.path().join("cache"));
        secured("source", &mut serve);
        let mut serving = Running::start(serve);
        let ready: serde_json::Value = serde_json::from_str(&serving.first_line()).expect("ready");
        let recording = Recording::default();
        let address = relay(ready["listening"].as_str().expect("one").parse().expect("one"), &recording);
        let mut pull = support::binary::pull(address, &dir.path().join("dest"), &secret, &["--archive"]);
        secured("target", &mut pull);
        succeeded(&pull.output().expect("the binary runs"));
        assert!(fs::read(dir.path().join("dest").join(MARKER)).expect("pulled") == marked());
        let (found, bytes) = recording.count(MARKER.as_bytes());
        println!("pull, plain {is_plain}: {found} markers in {bytes} bytes");
        assert!(bytes > 3 << 20, "{bytes} bytes were recorded");
        assert!(if is_plain { found >= 3 } else { found == 0 }, "{found} markers, plain: {is_plain}");
        if !is_plain {
            let plain = support::binary::pull(address, &dir.path().join("other"), &secret, &[]).output();
            refused(&plain.expect("the binary runs"), 4, "TLS is required");
        }
    }
}

#[test]
fn certificates_are_made_kept_and_renewed_by_one_command() {
    let dir = tempfile::tempdir().expect("a directory");
    let made = certs(dir.path(), &["--node", "1=10.0.0.1,db1.example", "--peer", "backup", "--days", "90"]);
    assert_eq!(made["made"], serde_json::json!(["backup.pem", "node-1.pem"]));
    let read = |name: &str| fs::read(dir.path().join("certs").join(name)).expect("there");
    let (first, authority) = (read("node-1.pem"), read("authority.pem"));
    let kept = certs(dir.path(), &[]);
    assert_eq!(kept["kept"], serde_json::json!(["backup.pem", "node-1.pem"]));
    assert_eq!(read("node-1.pem"), first);
    let renewed = certs(dir.path(), &["--renew-within", "100"]);
    assert_eq!(renewed["renewed"], serde_json::json!(["backup.pem", "node-1.pem"]));
    assert!(read("node-1.pem") != first && read("authority.pem") == authority);
    let more = certs(dir.path(), &["--node", "1=10.0.0.2", "--node", "2"]);
    assert_eq!(
        (&more["renewed"], &more["made"]),
        (&serde_json::json!(["node-1.pem"]), &serde_json::json!(["node-2.pem"]))
    );
    let listed = run(&["certs", dir.path().join("certs").to_str().expect("utf-8"), "--peer", "node-3"]);
    assert_eq!(listed.status.code(), Some(2), "{}", json_or_errors(&listed));
}

fn json_or_errors(output: &std::process::Output) -> String {
    if output.status.success() { json(output).to_string() } else { errors(output) }
}
