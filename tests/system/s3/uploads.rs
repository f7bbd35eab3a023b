//! Tests uploads in parts that their shard keeps.

use std::fs;
use std::sync::Mutex;
use std::thread::scope;
use std::time::Duration;

use super::store::{Store, send_parts, upload};
use crate::cluster::fleet::{Fleet, loopback};
use crate::disk::Disk;
use crate::processes::{Place, add_config};
use support::binary::{content, files, printed, run, succeeded, utf8, write};

const PART_BYTES: usize = 5 << 20;

fn begin(store: &Store, node: u64, target: &str) -> String {
    store.done(node, &format!("POST {target}?uploads="), b"").all("UploadId").concat()
}

/// Returns the ids and common prefixes of all pages of a list of uploads.
fn listed(store: &Store, prefix: &str, delimiter: &str, most: usize) -> Vec<String> {
    let mut all = Vec::new();
    let mut markers = [String::new(), String::new()];
    loop {
        let [key, id] = &markers;
        let from = format!("key-marker={key}&max-uploads={most}&prefix={prefix}&upload-id-marker={id}");
        let page = store.done(1, &format!("GET /data?delimiter={delimiter}&{from}&uploads="), b"");
        all.extend(page.all("UploadId"));
        all.extend(page.all("CommonPrefixes><Prefix"));
        if page.all("IsTruncated") != ["true"] {
            return all;
        }
        markers = ["NextKeyMarker", "NextUploadIdMarker"].map(|name| page.all(name).concat());
    }
}

/// Removes the only part from node 2, so that a completion takes as long as a transfer of that part.
pub(super) fn lose_part(store: &Store) {
    let part = store.fleet.wait_some("the part lands", |fleet| {
        let files = fs::read_dir(fleet.segments(2).join(".ringway-puts/uploads")).ok()?;
        let has_drafts = fs::read_dir(fleet.segments(2).join("../.ringway/drafts")).ok()?.count() > 0;
        files.flatten().map(|file| file.path()).find(|path| path.extension().is_some() && !has_drafts)
    });
    fs::remove_file(part).expect("removed");
}

#[track_caller]
pub(super) fn until_clean(store: &Store) {
    store.fleet.wait("no part and no draft is left", |fleet| {
        let folders = |node| {
            [".ringway-puts/uploads", "../.ringway/drafts"].map(|name| fleet.segments(node).join(name))
        };
        fleet.numbers().flat_map(folders).flat_map(fs::read_dir).flatten().next().is_none()
    });
}

#[test]
fn uploads_are_listed_in_pages_and_end_by_an_abort_or_with_their_bucket() {
    let store = &Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    let keys = ["a", "a"].into_iter().chain(["b-x"; 66]).chain(["c"]);
    let ids = Vec::from_iter(keys.map(|key| begin(store, 1, &format!("/data/{key}"))));
    assert_eq!(listed(store, "", "", 65), ids);
    assert_eq!(listed(store, "b", "", 30), ids[2..68]);
    assert_eq!(listed(store, "", "-", 1), [&ids[0], &ids[1], "b-", &ids[68]]);
    let (line, parts) = send_parts(store, 1, "/data/a", &ids[0], &[b"one", b"", b"three"]);
    let page =
        store.done(1, &format!("GET /data/a?max-parts=1&part-number-marker=1&uploadId={}", ids[0]), b"");
    assert_eq!(["PartNumber", "Size", "IsTruncated"].map(|name| page.all(name).concat()), ["2", "0", "true"]);
    let status = printed(&store.fleet.run(1, &["status"]));
    assert!(status.contains("69 open uploads with parts of 8 B"), "{status}");
    assert_eq!(store.request(1, &line).send(&parts).error(), "400 EntityTooSmall");
    assert_eq!(store.request(1, &line.replace("/a?", "/c?")).send(&parts).error(), "404 NoSuchUpload");
    store.done(1, &line.replace("POST", "DELETE"), b"");
    assert_eq!(store.request(1, &line).send(&parts).error(), "404 NoSuchUpload");
    let (line, parts) = upload(store, 1, "/data/empty", &[b""]);
    store.done(1, &line, &parts);
    assert_eq!(store.done(1, "GET /data/empty", b"").text(), "");
    let (line, parts) = send_parts(store, 1, "/data/a", &ids[1], &[b"one"]);
    for line in ["DELETE /data/empty", "DELETE /data", "PUT /data"] {
        store.done(1, line, b"");
    }
    assert_eq!(store.request(1, &line).send(&parts).error(), "404 NoSuchUpload");
    assert_eq!(listed(store, "", "", 9), [""; 0]);
    until_clean(store);
}

#[test]
fn a_stale_attempt_of_a_part_replaces_no_later_part() {
    let store = &Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    let id = begin(store, 1, "/data/a");
    let part = format!("PUT /data/a?partNumber=1&uploadId={id}");
    let attempt =
        |which| store.request(1, &part).with("amz-sdk-invocation-id", 1).with("amz-sdk-request", which);
    // A node makes only one attempt with so many bytes.
    let old = content(1, 600_000);
    attempt("attempt=2").send(&old).succeeded();
    let (line, parts) = send_parts(store, 1, "/data/a", &id, &[b"new"]);
    attempt("attempt=1").send(&old);
    store.done(1, &line, &parts);
    assert_eq!(store.done(1, "GET /data/a", b"").text(), "new");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_backup_has_no_part_of_an_open_upload_and_the_whole_object_of_a_completed_one() {
    let store = Store::found(3, "1");
    store.done(1, "PUT /data", b"");
    let bytes = content(1, PART_BYTES + 20_000);
    let (line, parts) = upload(&store, 1, "/data/a", &Vec::from_iter(bytes.chunks(PART_BYTES)));
    let backups = store.fleet.root.join("backups");
    let backed_up = |folder: &str| {
        let plain = store.fleet.root.join(folder);
        succeeded(&store.fleet.run(3, &["backup", "create", utf8(&backups)]));
        succeeded(&run(&["backup", "restore", utf8(&backups), "--to", utf8(&plain)]));
        // The record of the bucket is empty.
        Vec::from_iter(files(&plain.join("shard-0000")).into_values().filter(|file| !file.is_empty()))
    };
    assert!(backed_up("open").is_empty());
    store.done(2, &line, &parts);
    assert!(backed_up("completed") == [bytes]);
    until_clean(&store);
}

/// Both calls once asked every endpoint, and the list failed with 503.
#[test]
fn uploads_are_listed_and_end_with_their_bucket_while_another_endpoint_is_not_reached() {
    let mut store = Store::prepare(Fleet::temporary(2), "1");
    add_config(&store.fleet.root, 2, &format!("url = 'http://{}'\n", support::ports::address()));
    store.fleet.found();
    store.done(1, "PUT /data", b"");
    let id = begin(&store, 1, "/data/a");
    assert_eq!(listed(&store, "", "", 10), [&*id]);
    // This is the form of the ids of uploads that one node kept alone.
    let of_one_node = id.replacen("-r1-", "-2-", 1);
    for (method, more) in [("GET", ""), ("PUT", "partNumber=1&"), ("POST", ""), ("DELETE", "")] {
        let line = format!("{method} /data/a?{more}uploadId={of_one_node}");
        assert_eq!(store.request(1, &line).send(b"").error(), "404 NoSuchUpload", "{method}");
    }
    store.done(1, "DELETE /data", b"");
    assert_eq!(store.request(1, "GET /data?uploads=").send(b"").error(), "404 NoSuchBucket");
}

/// A restart of one node failed the jobs of its clients.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_upload_outlasts_its_node() {
    let mut store = Store::found(3, "1");
    store.done(1, "PUT /data", b"");
    let bytes = content(1, PART_BYTES + 20_000);
    let pieces = Vec::from_iter(bytes.chunks(PART_BYTES + 1));
    store.fleet.retry_line(2, "cluster lease writer --mode automatic");
    store.fleet.retry_line(2, "cluster hand-over writer --to 1");
    let (line, parts) = upload(&store, 1, "/data/a", &pieces);
    let drained = store.fleet.run(1, &["drain"]);
    succeeded(&drained);
    assert!(!printed(&drained).contains("upload"), "{}", printed(&drained));
    store.fleet.kill(1);
    for node in [2, 3] {
        store.request(node, &line).with("accept", "*/*").send(&parts).succeeded();
        assert!(store.done(node, "GET /data/a", b"").body == bytes);
    }
    store.fleet.start(1);
    until_clean(&store);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_completion_waits_with_spaces_or_through_repetitions_for_a_holder_that_lacks_its_parts() {
    let mut store = Store::prepare(Fleet::temporary(2), "1");
    store.fleet.add_to_all("[transfer]\nserve_bytes_per_second = 1048576\n");
    store.fleet.found();
    store.done(1, "PUT /data", b"");
    for has_patience in [true, false] {
        let bytes = content(has_patience.into(), 7 << 20);
        let (line, parts) = upload(&store, 1, "/data/a", &[&bytes]);
        lose_part(&store);
        if has_patience {
            let text = store.done(1, &line, &parts).text();
            assert!(text.contains("  <CompleteMultipartUploadResult"), "{text}");
        } else {
            let attempt = |count: u64| {
                let of_object_store = store.request(count % 2 + 1, &line).with("accept", "*/*");
                of_object_store.try_send(&parts, Duration::from_millis(500)).ok()
            };
            (0..200).find_map(attempt).expect("an attempt is answered").succeeded();
        }
        assert!(store.done(2, "GET /data/a", b"").body == bytes);
        until_clean(&store);
    }
}

/// Regression test: without the node that had begun the upload, each repetition began a join of its own. A client that
/// left each of them too early never got its object.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_repetitions_of_a_completion_meet_at_one_node_after_the_end_of_the_first_one() {
    let mut store = Store::found(3, "1");
    store.done(1, "PUT /data", b"");
    let (line, parts) = upload(&store, 1, "/data/a", &[&content(1, 30_000)]);
    store.fleet.kill(1);
    let sessions = || store.fleet.status(3).expect("it runs")["shards"][0]["sessions"].clone();
    // Each node that has proposed has a session.
    store.fleet.wait("node 2 writes", |_| store.request(2, "PUT /data/b").send(b"").status == 200);
    store.fleet.wait("node 3 knows that", |_| store.request(3, "GET /data/b").send(b"").status == 200);
    assert_eq!(sessions(), 2);
    store.request(3, &line).with("accept", "*/*").send(&parts).succeeded();
    assert_eq!(store.done(3, "GET /data/a", b"").body.len(), 30_000);
    assert_eq!(sessions(), 2, "node 3 has passed the completion on");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_completion_on_xfs_needs_no_room_for_a_second_copy() {
    let place = Place::new();
    let root = place.root.join("node-1");
    let Some(_disk) = Disk::with_projects(&root) else { return };
    let mut store = Store::prepare(Fleet::new(&place.root, &loopback(1)), "1");
    store.fleet.found();
    store.done(1, "PUT /data", b"");
    let bytes = content(1, 8 * PART_BYTES + 20_001);
    let (line, parts) = upload(&store, 1, "/data/a", &Vec::from_iter(bytes.chunks(PART_BYTES)));
    let space = rustix::fs::statvfs(&root).expect("it is mounted");
    write(&root, "filler", &vec![1; (space.f_bavail * space.f_frsize) as usize - 7 * PART_BYTES]);
    store.done(1, &line, &parts);
    until_clean(&store);
    assert!(store.done(1, "GET /data/a", b"").body == bytes);
    store.fleet.kill(1);
}

/// A node took 1,000 uploads, and then none for any bucket.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_a_bucket_has_twenty_thousand_open_uploads_and_another_one_an_upload_of_ten_thousand_parts() {
    let mut store = Store::found(1, "1");
    ["PUT /data", "PUT /other"].into_iter().for_each(|line| drop(store.done(1, line, b"")));
    let id = begin(&store, 1, "/other/a");
    let begun = (0..20_000).map(|key| format!("POST /data/{key}?uploads="));
    let parts = (1..=10_000).map(|number| format!("PUT /other/a?partNumber={number}&uploadId={id}"));
    let lines = Vec::from_iter(begun.chain(parts));
    let requests = Mutex::new(Vec::from_iter(lines.iter().map(|line| store.request(1, line))).into_iter());
    let next = || requests.lock().expect("no thread panics with it").next();
    scope(|threads| {
        for _ in 0..32 {
            threads
                .spawn(|| std::iter::from_fn(next).for_each(|request| drop(request.send(b"").succeeded())));
        }
    });
    store.fleet.kill(1);
    store.fleet.start(1);
    store.fleet.all_ready();
    assert_eq!(listed(&store, "", "", 1000).len(), 20_000);
    let page = store.done(1, &format!("GET /other/a?part-number-marker=9000&uploadId={id}"), b"");
    assert_eq!((page.all("Size").len(), page.all("IsTruncated").concat()), (1000, "false".to_owned()));
    let (line, parts) = send_parts(&store, 1, "/other/a", &id, &[b"one"]);
    store.done(1, &line, &parts);
    store.done(1, "DELETE /data", b"");
    until_clean(&store);
}
