//! Tests the section `[s3]` as `config init`, the manual and people write it.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use support::binary::{printed, refused, run, succeeded, succeeds, utf8};

/// Writes the files of a cluster, and returns the configuration of node 1.
fn init(dir: &Path, members: &[&str]) -> String {
    let root = dir.join("data");
    let mut words = vec!["config", "init", utf8(dir), "--s3", "--root", utf8(&root)];
    words.extend(members.iter().flat_map(|member| ["--member", member]));
    succeeded(&run(&words));
    fs::read_to_string(dir.join("node-1.toml")).expect("written")
}

fn check(dir: &Path, text: &str) -> Output {
    fs::write(dir.join("tried.toml"), text).expect("written");
    run(&["config", "check", "--config", utf8(&dir.join("tried.toml"))])
}

#[test]
fn only_a_single_first_member_gets_a_permit() {
    for members in [&["127.0.0.1:7400"][..], &["127.0.0.1:7400", "127.0.0.1:7410"]] {
        let dir = tempfile::tempdir().unwrap();
        assert!(!init(dir.path(), members).contains("permit"), "older builds refuse new keys");
        let permit = fs::read(dir.path().join("node-1.toml.permit")).unwrap_or_default();
        assert_eq!(permit.is_empty(), members.len() > 1);
    }
}

/// Members with IPv6 got a port on IPv4. `config check` passed that, and other settings with which uploads fail.
#[test]
fn the_check_refuses_an_endpoint_that_cannot_work() {
    let dir = tempfile::tempdir().unwrap();
    let text = init(dir.path(), &["[fd09::1]:7400", "[fd09::2]:7400"]);
    let check = |text: &str| check(dir.path(), text);
    assert!(printed(&check(&text)).ends_with("1 shard)\n"));
    let own = "tls = \"require\"\nauthority_file = \"authority.pem\"\ncertificate_file = \"node-1.pem\"";
    let without_tls = text.replace(own, "plain_beyond_loopback = true");
    for (text, flaw) in [
        (text.replace("[::]", "0.0.0.0"), "IPv4 only"),
        (text.replace(":7402", ":7400"), "another address than"),
        (format!("{text}url = 'http://[fd09::1]:7402'"), "would cross the network unencrypted"),
        (format!("{text}url = 'http://[fd09::1]:7402'\nplain_beyond_loopback = true"), "the other scheme"),
        (format!("{text}domain = 'a.example, b.example'"), "not one host name"),
        (format!("{text}certificate_key_file = 'node-1.pem'"), "without `s3.certificate_file`"),
        (format!("{text}certificate_file = 'authority.pem'"), "`s3.certificate_key_file`"),
        (text.replace("tls = true", "tls = false\ncertificate_file = 'node-1.pem'"), "beside"),
        (without_tls + "certificate_file = 'node-1.pem'", "their own authority"),
    ] {
        refused(&check(&text), 3, flaw);
    }
    let local = text.replace("[::]", "127.0.0.1").replace("tls = true", "");
    assert!(printed(&check(&local)).contains("problem: nodes on other hosts cannot pass"));
    assert!(printed(&check(&format!("{local}url = 'https://[fd09::1]:7402'"))).ends_with("1 shard)\n"));
}

/// The recipe appended the member to `[s3]`, and kept the S3 port of node 3.
#[test]
fn the_recipe_for_a_further_node_brings_s3_along() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = dir.path().join("cluster");
    init(&cluster, &["127.0.0.1:7400", "127.0.0.1:7410", "127.0.0.1:7420"]);
    let page = fs::read_to_string("docs/operation.md").unwrap();
    let block = page.split_once("### Add a node").unwrap().1.split_once("```sh").unwrap().1;
    assert!(succeeds(
        Command::new("sh").args(["-ec", block.split_once("start_node").unwrap().0]).current_dir(&dir)
    ));
    let text = fs::read_to_string(cluster.join("node-4.toml")).unwrap();
    succeeded(&check(&cluster, &text));
    assert!(text.contains("[s3]\nlisten = \"127.0.0.1:7432\""), "{text}");
}
