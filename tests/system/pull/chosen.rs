//! Tests the options that choose what a pull copies, and how fast: patterns, a rate limit, and a dry run.

use std::fs;
use std::time::{Duration, Instant};

use super::pulled;
use super::rig::Rig;
use support::binary::{content, errors, files, json, refused, run, secret, serve, write};

#[test]
fn a_pull_takes_what_is_included_leaves_the_rest_alone_and_says_before_what_it_would_do() {
    let dir = tempfile::tempdir().expect("a directory");
    let (source, dest) = (dir.path().join("source"), dir.path().join("dest"));
    for name in ["a.sst", "b.sst", "c.log", "tmp/d.sst"] {
        write(&source, name, &content(1, 100_000));
    }
    let secret = secret(dir.path(), "secret");
    let (_serve, address) = serve(&source, &secret, &dir.path().join("cache"));
    let chosen = ["--include", "*.sst", "--exclude", "tmp"];
    let plan = |more: &[&str]| {
        let told =
            json(&pulled(address, &dest, &secret, &[&chosen[..], &["--dry-run", "--delete"], more].concat()));
        let paths = told["plan"]["fetch"].as_array().expect("a list").iter().map(|file| file["path"].clone());
        (serde_json::Value::from_iter(paths), told["plan"]["delete"].clone())
    };
    let none = serde_json::json!([]);
    assert_eq!(plan(&[]), (serde_json::json!(["a.sst", "b.sst"]), none.clone()));
    assert!(!dest.exists(), "a trial makes nothing");

    assert!(pulled(address, &dest, &secret, &[]).status.success());
    assert_eq!(files(&dest).len(), 4);
    for name in ["a.sst", "c.log", "tmp/d.sst"] {
        fs::remove_file(source.join(name)).expect("removed");
    }
    write(&source, "new.sst", &content(2, 10));
    write(&source, "new.log", &content(3, 10));
    let before = files(&dest);
    assert_eq!(plan(&[]), (serde_json::json!(["new.sst"]), serde_json::json!(["a.sst"])));
    assert_eq!(files(&dest), before, "a trial changes nothing");
    let done = pulled(address, &dest, &secret, &[&chosen[..], &["--delete"]].concat());
    assert!(done.status.success(), "{}", errors(&done));
    assert_eq!(files(&dest).keys().collect::<Vec<_>>(), ["b.sst", "c.log", "new.sst", "tmp/d.sst"]);
    assert_eq!(plan(&[]), (none.clone(), none));

    let bad = pulled(address, &dest, &secret, &["--include", "a["]);
    assert_eq!((bad.status.code(), errors(&bad).contains("\"a[\"")), (Some(2), true), "{}", errors(&bad));
}

#[test]
#[ignore = "CI tier"]
fn slow_a_pull_keeps_to_its_limit() {
    let dir = tempfile::tempdir().expect("a directory");
    let (source, dest) = (dir.path().join("source"), dir.path().join("dest"));
    write(&source, "file", &content(1, 12_000_000));
    let secret = secret(dir.path(), "secret");
    let (_serve, address) = serve(&source, &secret, &dir.path().join("cache"));
    let begun = Instant::now();
    let done = pulled(address, &dest, &secret, &["--limit", "4M"]);
    assert!(done.status.success(), "{}", errors(&done));
    // A burst passes without delay.
    let took = begun.elapsed();
    assert!(took >= Duration::from_secs(2), "{took:?}");
    let at = address.to_string();
    let path = secret.to_str().expect("utf-8");
    let bad = run(&["pull", &at, "x", "--secret-file", path, "--limit", "fast"]);
    assert!(errors(&bad).contains("500K, 20M or 1G"), "{}", errors(&bad));
}

/// Regression test: `--exclude "$UNSET"` excluded every file, and the pull succeeded. So did a node's section.
#[test]
fn an_empty_pattern_is_refused() {
    let rig = Rig::new();
    let (_server, address) = rig.serve();
    for flag in ["--include", "--exclude"] {
        refused(&pulled(address, &rig.dest, &rig.secret, &[flag, "a", flag, ""]), 2, "it is empty");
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
