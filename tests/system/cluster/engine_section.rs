//! Tests the configuration of an engine's directory, and the commands that show and steer its cuts.

use std::fs;
use std::path::Path;

use super::fleet::{Fleet, loopback};
use super::runner::with_markers;
use crate::processes::{Cluster, Place, admin, config, up};
use support::binary::{content, errors, json, refused, run, warned, write};
use support::http::request;
use support::wait::until;

fn metric(root: &Path, node: u64, name: &str) -> f64 {
    let text = request(&admin(root, node), "GET /metrics").text();
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix("{shard=\"0\"} "));
    value.expect(name).parse().expect("a number")
}

fn replace(dir: &Path, marker: &str, bytes: &[u8]) {
    write(dir, ".tmp", bytes);
    fs::rename(dir.join(".tmp"), dir.join(marker)).expect("renamed");
}

#[test]
fn a_section_is_checked_an_engine_is_suggested_and_a_reload_asks_for_a_restart() {
    let Place { root, .. } = &Place::new();
    let (mut fleet, file) = (Fleet::new(root, &loopback(1)), config(root, 1));
    let plain = fs::read_to_string(&file).expect("there");
    let check = |section: &str| {
        fs::write(&file, format!("{plain}[register.0]\n{section}\n")).expect("written");
        run(&["config", "check", "--config", file.to_str().expect("utf-8")])
    };
    refused(&check("engine = 'sqlite'"), 3, "\"sqlite\" is unknown; choose one of delta, git");
    refused(&check("appended = ['*.log']"), 3, "register.0: `appended` needs `engine` or `markers`");
    refused(&check("engine = 'delta'\nmarkers = ['a[']"), 3, "\"a[\" is not a pattern");
    refused(&check("engine = 'delta'\n[register.00]"), 3, "a shard that is given once");
    warned(&check("engine = 'rocksdb'\nquiet_seconds = 1"), "`quiet_seconds` has no effect");
    assert!(check("").status.success());
    fleet.found();
    fleet.stop(1);
    assert!(!fleet.log(1).contains("looks like"));
    write(&fleet.segments(1), "_delta_log/0.json", b"{}");
    fleet.start(1);
    fleet.wait("the engine is suggested", |fleet| fleet.log(1).contains("set `engine = \"delta\"`"));
    fleet.all_ready();
    refused(&fleet.run(1, &["cuts", "wait"]), 1, "no section [register.0] with `engine` or `markers`");
    assert!(check("engine = 'delta'").status.success());
    assert_eq!(json(&fleet.run(1, &["reload", "-o", "json"]))["needs_restart"][0], "register.0.engine");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_status_and_metrics_show_the_cuts_and_a_wait_fails_without_a_majority() {
    let Place { root, .. } = &Place::new();
    let mut fleet = with_markers(root, 2);
    replace(&fleet.segments(1), "HEAD", b"1");
    let cut = json(&fleet.run(1, &["cuts", "wait", "-o", "json"]))["cut"].clone();
    fleet
        .wait("node 2 has the cut", |fleet| fleet.status(2).is_some_and(|of| of["cuts"][0]["landed"] == cut));
    assert_eq!(fs::read(fleet.segments(2).join("HEAD")).expect("landed"), b"1");
    let shown = String::from_utf8(fleet.run(2, &["status"]).stdout).expect("text");
    assert!(shown.contains(&format!("last cut {cut}, by node 1, ")), "{shown}");
    assert_eq!(Some(metric(root, 2, "ringway_cut_landed")), cut.as_f64());
    until("the cut ages", || metric(root, 2, "ringway_cut_age_seconds") > 0.0);
    until("everything is in a cut", || metric(root, 1, "ringway_uncut_age_seconds") == 0.0);
    fleet.kill(2);
    replace(&fleet.segments(1), "HEAD", b"2");
    refused(&fleet.run(1, &["cuts", "wait", "--timeout", "1"]), 6, "no cut has reached a majority");
    fleet.wait("the commit is in no cut", |_| metric(root, 1, "ringway_uncut_age_seconds") > 0.0);
    fleet.kill(1);
    fleet.start(2);
    fleet.wait("node 2 lacks the last cut", |fleet| {
        fleet.status(2).is_some_and(|of| of["not_ready"].to_string().contains("does not have the last cut"))
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_kept_cuts_of_a_single_node_are_listed_discarded_and_confirmed() {
    let Place { root, dir, .. } = &Place::new();
    let fleet = with_markers(root, 1);
    let ours = fleet.segments(1);
    let files = |action| {
        let answer: &[&str] = if action == "confirm" { &["--yes"] } else { &[] };
        json(&fleet.run(1, &[&["deletions", action, "-o", "json"], answer].concat()))["files"].clone()
    };
    (0..4).for_each(|number| write(&ours, &format!("data/{number}"), &content(number, 400_000)));
    replace(&ours, "HEAD", b"1");
    assert!(fleet.run(1, &["cuts", "wait"]).status.success());
    assert_eq!([files("list"), files("confirm"), files("discard")], [0, 0, 0]);
    // The report once lacked the files whose deletion was in no cut yet.
    fs::rename(ours.join("data"), dir.path().join("early")).expect("moved");
    assert_eq!(files("discard"), 4);
    assert!(fleet.run(1, &["cuts", "wait"]).status.success());
    fleet.wait("no cut is kept", |_| files("list") == 0);
    for (action, is_back) in [("discard", true), ("confirm", false)] {
        fs::rename(ours.join("data"), dir.path().join(action)).expect("moved");
        fleet.wait("the cut is kept", |_| files("list") == 4);
        assert_eq!(files(action), 4);
        fleet.wait("it has ended", |_| files("list") == 0);
        assert_eq!(fs::read(ours.join("data/3")).ok(), is_back.then(|| content(3, 400_000)));
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_up_replicates_a_live_directory_from_its_place() {
    let Place { root, source, dir } = &Place::new();
    write(source, "a.idx", b"a");
    write(source, "writer.lock", b"");
    replace(source, "meta.json", b"a");
    let watch = |engine| ["--watch", source.to_str().expect("utf-8"), "--engine", engine];
    let replica = root.join("node-3/shard-0000/segments");
    let has = |marker: &[u8]| fs::read(replica.join("meta.json")).is_ok_and(|found| found == marker);
    let mut cluster = Cluster::start(root, &watch("tantivy"));
    assert_eq!(cluster.report()["synced"], true);
    assert!(has(b"a") && replica.join("a.idx").exists() && !replica.join("writer.lock").exists());
    replace(source, "meta.json", b"b");
    until("the replica has the next commit", || has(b"b"));
    assert_eq!(cluster.stop().code(), Some(0));
    replace(source, "meta.json", b"c");
    let again = up(root, &[]);
    assert!(again.status.success() && has(b"c"), "{}", errors(&again));
    refused(&up(root, &watch("delta")), 3, "does not watch");
    refused(&up(root, &["--import", source.to_str().expect("utf-8")]), 3, "takes no import");
    refused(&up(&dir.path().join("other"), &watch("tantivy")), 3, "belongs to another root");
}
