//! Tests the status page in a browser.

use std::cell::RefCell;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::Command;

use serde_json::json;

use crate::cluster::stand_in::stand_in;
use crate::cluster::verdict::{holders_and_other, overview, placed};
use crate::processes::{add_config, admin};
use support::binary::{content, has_program, write};
use support::http::request;
use support::wait::{PATIENCE, until_or_tell};

/// Returns the elements of a page after its script has asked twice.
fn elements(address: &str) -> String {
    let profile = tempfile::tempdir().expect("a directory");
    let is_root = fs::metadata(profile.path()).expect("made").uid() == 0;
    let mut browser = Command::new("chromium");
    browser.args([
        "--headless",
        "--disable-gpu",
        "--virtual-time-budget=3000",
        "--dump-dom",
        "--no-first-run",
    ]);
    browser.args([
        "--disable-background-networking",
        "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    ]);
    browser
        .args(is_root.then_some("--no-sandbox"))
        .arg(format!("--user-data-dir={}", profile.path().display()));
    let page = browser.arg(format!("http://{address}")).output().expect("it runs");
    let page = String::from_utf8(page.stdout).expect("text");
    page.split("<script>").next().unwrap_or_default().to_owned()
}

/// Waits until the page has each text so many times.
#[track_caller]
fn shows(address: &str, texts: &[(&str, usize)]) {
    let page = RefCell::new(String::new());
    let has_all = || {
        page.replace(elements(address));
        texts.iter().all(|(text, count)| page.borrow().matches(text).count() == *count)
    };
    until_or_tell(&format!("the page shows {texts:?}"), has_all, || page.take());
}

/// The page once counted all five nodes for each shard, called them behind, and left out the shards of other nodes.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_five_nodes_with_three_copies_are_shown_at_rest_with_one_down_and_during_a_move() {
    if !has_program("chromium") {
        return;
    }
    let mut fleet = placed(5, 2, 3);
    let (nodes, other) = holders_and_other(&fleet);
    write(&fleet.segments(nodes[0]), "file", &content(1, 64 << 20));
    fleet.register_to(nodes[0], "file", "all", PATIENCE).expect("copied");
    let (healthy, whole) = (("The cluster is healthy</h1>", 1), (">3 of 3 nodes<", 2));
    let at_rest =
        [healthy, whole, (">complete<", 6), (">L</b></div>", 2), ("<td>none<", 5), (">64.0 MiB<", 1)];
    shows(&admin(&fleet.root, other), &[healthy, ("#token=TOKEN", 1), (">complete<", 0)]);
    let token = support::binary::run(&[
        "token",
        "--read-only",
        "--secret-file",
        support::binary::utf8(&fleet.secret),
    ]);
    let fragment = format!("/#token={}", support::binary::printed(&token).trim());
    shows(&(admin(&fleet.root, other) + &fragment), &at_rest);

    let at = admin(&fleet.root, nodes[0]) + &fragment;
    fleet.kill(other);
    let event = format!("node {other} has stopped answering");
    shows(&at, &[("The cluster is degraded</h1>", 1), (">2 of 3 nodes<", 1), (">down<", 1), (&event, 1)]);

    add_config(&fleet.root, other, "[transfer]\nreceive_bytes_per_second = 1048576\n");
    fleet.start(other);
    let pin = ["cluster", "pin", "--shard", "0", "--node", &other.to_string()];
    fleet.retry("the shard is pinned", nodes[0], &pin);
    let note = format!("shard 0: node {other} fetches its copy");
    shows(&at, &[healthy, whole, (">copying ", 1), (&note, 1), ("<td>1 file, 64.0 MiB", 1)]);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_behind_a_proxy_the_page_shows_a_thousand_shards_names_refusals_and_keeps_markup_as_text() {
    if !has_program("chromium") {
        return;
    }
    let fleet = placed(1, 1, 1);
    let (page, mut seen) = (request(&admin(&fleet.root, 1), "GET /").text(), overview(&fleet, 1));
    let copies = json!([{"node": 1, "state": "complete"}]);
    let row = |shard| json!({"shard": shard, "leader": 1, "writer": 1, "wanted": 1, "copies": copies});
    seen["shards"] = (0..1024).map(row).collect();
    seen["shards"][1000]["copies"][0]["state"] = "damaged".into();
    let markup = json!({"severity": "degraded", "nodes": [1], "message": "<hr>", "remedy": "<hr> `<hr>`"});
    seen["verdict"]["causes"] = json!([{"cause": markup, "consequences": [markup]}]);
    (seen["nodes"][0]["is_full"], seen["shards"][0]["copies"][0]["is_full"]) = (true.into(), true.into());
    seen["cluster"]["warnings"] = json!(["<hr>"]);
    (seen["events"][0]["text"], seen["cluster"]["members"][0]["zone"]) = ("<hr>".into(), "<hr>".into());
    let proxy = stand_in(move |path, head| match path {
        "/a/b" | "/a/b/" | "/gone/" => (200, page.clone()),
        "/a/b/v1/overview" if head.contains("Bearer right") => (200, seen.to_string()),
        "/a/b/v1/overview" => (401, json!({"error": "reading needs a token"}).to_string()),
        _ => (502, "Bad Gateway".to_owned()),
    });
    let grid =
        [("<i ", 1024), ("<tbody><tr><td>1000<", 1), (">W</b></div>", 16), ("&lt;hr&gt;", 9), ("<hr>", 0)];
    let full =
        [("\"state bad\">disk full<", 1), ("\"copy warn\"", 1), ("<b>Problem on", 1), ("<b>As a result", 1)];
    shows(&format!("{proxy}/a/b#token=right"), &[&grid[..], &full].concat());
    shows(&format!("{proxy}/a/b/"), &[("reading needs a token", 1), ("#token=TOKEN", 1)]);
    shows(&format!("{proxy}/gone/"), &[("No verdict</h1>", 1), ("HTTP 502", 1)]);
}
