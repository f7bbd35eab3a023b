//! Tests the options that choose what a pull copies, and how fast: patterns, a rate limit, and a dry run.

use std::fs;
use std::time::{Duration, Instant};

use super::rig::Rig;
use support::binary::{content, errors, files, json, refused, run, succeeded, write};

#[test]
fn a_pull_takes_what_is_included_leaves_the_rest_alone_and_says_before_what_it_would_do() {
    let rig = Rig::new();
    for name in ["a.sst", "b.sst", "c.log", "tmp/d.sst"] {
        write(&rig.source, name, &content(1, 100_000));
    }
    let (_serve, address) = rig.serve();
    let chosen = ["--include", "*.sst", "--exclude", "tmp"];
    let plan = |more: &[&str]| {
        let told = json(&rig.pull(address, &[&chosen[..], &["--dry-run", "--delete"], more].concat()));
        let paths = told["plan"]["fetch"].as_array().expect("a list").iter().map(|file| file["path"].clone());
        (serde_json::Value::from_iter(paths), told["plan"]["delete"].clone())
    };
    let none = serde_json::json!([]);
    assert_eq!(plan(&[]), (serde_json::json!(["a.sst", "b.sst"]), none.clone()));
    assert!(!rig.dest.exists(), "a trial makes nothing");

    assert!(rig.pull(address, &[]).status.success());
    assert_eq!(files(&rig.dest).len(), 4);
    for name in ["a.sst", "c.log", "tmp/d.sst"] {
        fs::remove_file(rig.source.join(name)).expect("removed");
    }
    write(&rig.source, "new.sst", &content(2, 10));
    write(&rig.source, "new.log", &content(3, 10));
    let before = files(&rig.dest);
    assert_eq!(plan(&[]), (serde_json::json!(["new.sst"]), serde_json::json!(["a.sst"])));
    assert_eq!(files(&rig.dest), before, "a trial changes nothing");
    succeeded(&rig.pull(address, &[&chosen[..], &["--delete"]].concat()));
    assert_eq!(files(&rig.dest).keys().collect::<Vec<_>>(), ["b.sst", "c.log", "new.sst", "tmp/d.sst"]);
    assert_eq!(plan(&[]), (none.clone(), none));

    let bad = rig.pull(address, &["--include", "a["]);
    assert_eq!((bad.status.code(), errors(&bad).contains("\"a[\"")), (Some(2), true), "{}", errors(&bad));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_pull_keeps_to_its_limit() {
    let rig = Rig::new();
    write(&rig.source, "file", &content(1, 12_000_000));
    let (_serve, address) = rig.serve();
    let begun = Instant::now();
    succeeded(&rig.pull(address, &["--limit", "4M"]));
    // A burst passes without delay.
    let took = begun.elapsed();
    assert!(took >= Duration::from_secs(2), "{took:?}");
    let at = address.to_string();
    let path = rig.secret.to_str().expect("utf-8");
    let bad = run(&["pull", &at, "x", "--secret-file", path, "--limit", "fast"]);
    assert!(errors(&bad).contains("500K, 20M or 1G"), "{}", errors(&bad));
}

/// Regression test: `--exclude "$UNSET"` excluded every file, and the pull succeeded. So did a node's section.
#[test]
fn an_empty_pattern_is_refused() {
    let rig = Rig::new();
    let (_server, address) = rig.serve();
    for flag in ["--include", "--exclude"] {
        refused(&rig.pull(address, &[flag, "a", flag, ""]), 2, "it is empty");
    }
    let check = |section: &str| {
        let node = "cluster = \"5d2fc2f1b0e44a3c9a5e6b7081c2d3e4\"\nnode = 1\nroot = \"root\"\nshards = 1\n\
            listen = \"127.0.0.1:7400\"\nsecret_file = \"secret\"\n[members]\n1 = \"127.0.0.1:7400\"\n[register.0]\n";
        write(rig.dir.path(), "node.toml", [node, section].concat().as_bytes());
        run(&["config", "check", "--config", rig.dir.path().join("node.toml").to_str().expect("utf-8")])
    };
    refused(&check("exclude = [\"\"]"), 3, "an empty pattern");
    let harmless = check("include = [\"\"]");
    assert!(harmless.status.success() && errors(&harmless).contains("an empty pattern"), "{harmless:?}");
}
