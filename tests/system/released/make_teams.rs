//! Writes the scene `teams` of a release of level 19 or higher: three nodes whose buckets have a past, access keys, a
//! quota, a rule of expiry and an open upload, and a backup of them. Like `make`, this file is compiled with the
//! released sources.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Output, Stdio};
use std::thread;
use std::time::{Duration, SystemTime};

use support::binary::{reported, ringway};
use support::ports;

use super::make::content;
use super::make_buckets::{HEADERS, done, nodes, request};
use super::make_store::succeeds;

/// Number of rounds in which the bucket `lake` is written. The file `moment-ROUND` has a second after each.
pub const ROUNDS: usize = 4;
/// Round after which the backup was made.
pub const BACKED_UP: usize = 2;
/// Size of part 2 of the open upload of `lake/open`, which has no other part.
pub const PART_BYTES: usize = 30_000;
/// Quota of the bucket `full`, which has more than that.
pub const FULL_QUOTA_BYTES: usize = 1500;
/// Size of each key of `full`.
pub const FULL_KEY_BYTES: usize = 1000;

/// Returns the keys of `lake` after a round. Each round replaces four keys, adds one and deletes one.
pub fn lake(round: usize) -> BTreeMap<String, Vec<u8>> {
    let version = |key: &str, bytes| (key.to_owned(), content(&format!("{key} {round}"), bytes));
    BTreeMap::from([
        ("stays".to_owned(), content("stays", 500)),
        version("table/sometimes-empty", round % 2),
        version("table/small", 100),
        version("table/middle", 20_000),
        version("table/large", 300_000),
        version(&format!("only/{round}"), 50),
    ])
}

/// Runs a command with the first node, and asks for JSON.
pub fn command(dir: &Path, line: &str) -> Output {
    let mut command = ringway();
    command.env("RINGWAY_ENDPOINT", "127.82.3.1:7401").env("RINGWAY_SECRET_FILE", "secret");
    command.current_dir(dir).args(line.split(' ')).args(["-o", "json"]);
    command.stdin(Stdio::null()).output().expect("it runs")
}

/// Waits until the nodes that have ended have left their ports.
pub fn until_ports_are_free() {
    for node in 1..=3 {
        (7400..=7402).for_each(|port| ports::until_free(SocketAddr::from(([127, 82, 3, node], port))));
    }
}

fn note(dir: &Path, name: &str, text: &str) {
    fs::write(dir.join(name), text).expect("written");
}

/// Notes a second that follows all earlier changes, and precedes all later ones.
fn note_moment(dir: &Path, name: &str) {
    thread::sleep(Duration::from_secs(2));
    note(dir, name, &humantime::format_rfc3339_seconds(SystemTime::now()).to_string());
    thread::sleep(Duration::from_secs(2));
}

fn write_round(dir: &Path, round: usize) {
    let (before, after) = (round.checked_sub(1).map(lake).unwrap_or_default(), lake(round));
    for key in before.keys().filter(|key| !after.contains_key(*key)) {
        done(&format!("DELETE /lake/{key}"), b"");
    }
    for (key, bytes) in after.iter().filter(|(key, bytes)| before.get(*key) != Some(bytes)) {
        let line = format!("PUT /lake/{key}");
        let put = HEADERS.iter().fold(request(1, &line), |put, (name, value)| put.with(name, value));
        put.send(bytes).succeeded();
    }
    note_moment(dir, &format!("moment-{round}"));
    if round == BACKED_UP {
        succeeds(dir, &["backup", "create", "backups"]);
    }
}

fn set_up(dir: &Path) {
    for bucket in ["lake", "closed"] {
        done(&format!("PUT /{bucket}"), b"");
        // The longest time, so that the past is still there when a later build opens it.
        succeeds(dir, &["bucket", "set", bucket, "--keep", "3650d", "--quota", "1GiB"]);
    }
    done("PUT /closed/key", &content("closed", 100));
    let rule = "<ID>scratch</ID><Filter><Prefix>tmp/</Prefix></Filter><Status>Enabled</Status>\
        <Expiration><Days>30</Days></Expiration>";
    let rules = format!("<LifecycleConfiguration><Rule>{rule}</Rule></LifecycleConfiguration>");
    done("PUT /lake?lifecycle=", rules.as_bytes());
    note(dir, "rules", &done("GET /lake?lifecycle=", b"").text());
    for (id, rights) in [("team", "--bucket lake"), ("reader", "--read-only"), ("removed", "--bucket lake")] {
        let added = reported(&command(dir, &format!("key add {id} {rights}")));
        note(dir, &format!("key-{id}"), added["secret"].as_str().expect("it is told once"));
    }
    succeeds(dir, &["key", "remove", "removed"]);
}

fn begin_upload(dir: &Path) {
    let id = done("POST /lake/open?uploads=", b"").all("UploadId").concat();
    done(&format!("PUT /lake/open?partNumber=2&uploadId={id}"), &content("part 2", PART_BYTES));
    note(dir, "upload", &id);
}

/// Lets simultaneous puts pass the check of a quota. A later build has to replay them as they were acknowledged.
fn exceed_quota(dir: &Path) {
    done("PUT /full", b"");
    succeeds(dir, &["bucket", "set", "full", "--quota", &FULL_QUOTA_BYTES.to_string()]);
    let put = |key: usize| {
        request(1, &format!("PUT /full/{key}")).send(&content(&key.to_string(), FULL_KEY_BYTES));
    };
    thread::scope(|scope| (0..8).for_each(|key| drop(scope.spawn(move || put(key)))));
    let keys = done("GET /full?list-type=2", b"").all("Key");
    assert!(keys.len() * FULL_KEY_BYTES > FULL_QUOTA_BYTES, "no puts have met; write the scene again");
}

/// Returns the lists of all buckets and keys, with their times and ETags.
pub fn listings(node: u8) -> String {
    let lines = ["GET /", "GET /full?list-type=2", "GET /lake?list-type=2"];
    lines.map(|line| request(node, line).send(b"").succeeded().text()).join("\n")
}

/// Plays the scene. The snapshots have its first half, and only the logs have the second. The nodes end by a kill.
pub fn teams(dir: &Path) {
    let mut first = nodes(dir, "[raft]\nsnapshot_entries = 16\n");
    set_up(dir);
    (0..ROUNDS / 2).for_each(|round| write_round(dir, round));
    first.iter_mut().for_each(|node| assert!(node.end(libc::SIGTERM).success()));
    until_ports_are_free();

    let _nodes = nodes(dir, "");
    begin_upload(dir);
    done("DELETE /closed/key", b"");
    done("DELETE /closed", b"");
    exceed_quota(dir);
    (ROUNDS / 2..ROUNDS).for_each(|round| write_round(dir, round));
    note(dir, "listings", &listings(1));
}
