//! Opens the past, the access keys, the quotas, the rule of expiry, the open upload and the backup that level 19 has
//! stored for its buckets.

use std::collections::BTreeMap;
use std::fs;

use support::binary::{Running, files, reported, succeeded};
use support::http::Reply;
use support::s3::Request;

use super::make::content;
use super::make_buckets::{HEADERS, done, nodes, request};
use super::make_store::succeeds;
use super::make_teams::{
    BACKED_UP, FULL_KEY_BYTES, FULL_QUOTA_BYTES, PART_BYTES, ROUNDS, command, lake, listings,
    until_ports_are_free,
};
use super::unpacked::Unpacked;

const LAST: usize = ROUNDS - 1;

fn scene() -> Unpacked {
    Unpacked::new(include_bytes!("roots/19/teams.roots"), 3)
}

/// Checks that a bucket has exactly the keys that `lake` had after a round, with their contents and headers.
#[track_caller]
fn is_as_after(node: u8, bucket: &str, round: usize) {
    let get = |target: &str| request(node, &format!("GET /{bucket}{target}")).send(b"").succeeded();
    let expected = lake(round);
    assert!(get("?list-type=2").all("Key").iter().eq(expected.keys()), "{bucket} of round {round}");
    for (key, bytes) in expected {
        let object = get(&format!("/{key}"));
        assert!(object.body == bytes, "{bucket}/{key} of round {round}");
        HEADERS.iter().for_each(|(name, value)| assert_eq!(object.header(name), Some(*value)));
    }
}

/// Sends a request with a key of the cluster.
fn send_as(scene: &Unpacked, id: &str, node: u8, line: &str) -> Reply {
    let secret = scene.noted(&format!("key-{id}"));
    Request { key: (id, &secret), ..request(node, line) }.send(b"")
}

fn has_objects_keys_and_settings(scene: &Unpacked) {
    for node in 1..=3 {
        assert_eq!(listings(node), scene.noted("listings"));
        is_as_after(node, "lake", LAST);
        for key in request(node, "GET /full?list-type=2").send(b"").all("Key") {
            let object = request(node, &format!("GET /full/{key}")).send(b"").succeeded();
            assert!(object.body == content(&key, FULL_KEY_BYTES), "an acknowledged put above the quota");
        }
        assert_eq!(request(node, "PUT /full/more").send(b"x").error(), "403 QuotaExceeded");
        assert_eq!(request(node, "GET /lake?lifecycle=").send(b"").text(), scene.noted("rules"));

        for id in ["team", "reader"] {
            assert!(send_as(scene, id, node, "GET /lake/stays").succeeded().body == lake(LAST)["stays"]);
        }
        send_as(scene, "team", node, "DELETE /lake/absent").succeeded();
        assert_eq!(send_as(scene, "team", node, "GET /full?list-type=2").error(), "403 AccessDenied");
        assert_eq!(send_as(scene, "reader", node, "DELETE /lake/stays").error(), "403 AccessDenied");
        assert_eq!(send_as(scene, "removed", node, "GET /lake/stays").error(), "403 InvalidAccessKeyId");
    }
    let row = |name| reported(&command(scene.path(), &format!("bucket list {name}")))["buckets"][0].take();
    assert_eq!(row("full")["quota_bytes"], FULL_QUOTA_BYTES);
    let lake = row("lake");
    assert_eq!(lake["quota_bytes"], 1 << 30);
    assert_eq!(lake["keep_seconds"], 3650 * 24 * 3600);
    assert_eq!(lake["expiry_rules"], 1);
}

/// Adds a first part to the stored second one, and completes the upload.
fn completes_upload(scene: &Unpacked) {
    let (id, first) = (scene.noted("upload"), content("part 1", 5 << 20));
    assert_eq!(done("GET /lake?uploads=", b"").all("UploadId"), [id.as_str()]);
    request(2, &format!("PUT /lake/open?partNumber=1&uploadId={id}")).send(&first).succeeded();
    let etags = done(&format!("GET /lake/open?uploadId={id}"), b"").all("ETag");
    let part = |(number, etag)| format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
    let parts: String = (1..).zip(etags).map(part).collect();
    let parts = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
    request(3, &format!("POST /lake/open?uploadId={id}")).send(parts.as_bytes()).succeeded();
    assert!(done("GET /lake/open", b"").body == [first, content("part 2", PART_BYTES)].concat());
}

/// Restores the second after a round, with further arguments.
#[track_caller]
fn restore(scene: &Unpacked, bucket: &str, round: usize, more: &[&str]) {
    let at = scene.noted(&format!("moment-{round}"));
    succeeds(scene.path(), &[&["bucket", "restore", bucket, "--yes", "--at", &at], more].concat());
}

fn has_past(scene: &Unpacked) {
    for round in 0..ROUNDS {
        let copy = format!("round-{round}");
        restore(scene, "lake", round, &["--as", &copy]);
        is_as_after(2, &copy, round);
    }
    restore(scene, "closed", 0, &[]);
    assert!(done("GET /closed/key", b"").body == content("closed", 100), "a deleted bucket returns");
    restore(scene, "lake", 0, &[]);
    is_as_after(3, "lake", 0);
}

/// Starts the nodes, raises the level, and starts them again.
fn raised(scene: &Unpacked) -> [Running; 3] {
    let before = nodes(scene.path(), "");
    succeeds(scene.path(), &["members", "raise-level"]);
    // The shard's first entries of the new level.
    done("PUT /lake/passing", b"passing");
    done("DELETE /lake/passing", b"");
    drop(before);
    until_ports_are_free();
    nodes(scene.path(), "")
}

#[test]
fn objects_access_keys_quotas_and_rules_are_whole_on_every_node() {
    let scene = scene();
    let _nodes = nodes(scene.path(), "");
    has_objects_keys_and_settings(&scene);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_open_upload_is_completed_and_the_buckets_go_back_to_each_second() {
    let scene = scene();
    let _nodes = nodes(scene.path(), "");
    completes_upload(&scene);
    has_past(&scene);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_all_of_that_holds_after_the_level_is_raised() {
    let scene = scene();
    let _nodes = raised(&scene);
    has_objects_keys_and_settings(&scene);
    completes_upload(&scene);
    has_past(&scene);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_backup_gives_plain_files_a_new_cluster_and_one_bucket() {
    let scene = scene();
    let dir = scene.path();
    succeeded(&command(dir, "backup check backups"));
    succeeded(&command(dir, "backup restore backups --to plain"));
    let plain: BTreeMap<_, _> = files(&dir.join("plain/shard-0000/lake"));
    assert!(plain == lake(BACKED_UP), "{:?}", plain.keys());

    (1..=3).for_each(|node| fs::remove_dir_all(dir.join(format!("node-{node}"))).expect("removed"));
    let _nodes = nodes(dir, "");
    succeeds(dir, &["backup", "restore", "backups", "--config", "node-1.toml"]);
    is_as_after(2, "lake", BACKED_UP);
    assert_eq!(done("GET /lake?lifecycle=", b"").text(), scene.noted("rules"));
    assert_eq!(request(3, "PUT /full/more").send(b"x").error(), "403 QuotaExceeded");
    succeeds(dir, &["bucket", "restore", "lake", "--from", "backups", "--as", "copy", "--yes"]);
    is_as_after(3, "copy", BACKED_UP);
}
