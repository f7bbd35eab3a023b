//! Tests roots, configurations and arguments that have to be refused, each with its exit code and a reason.

use std::fs;
use std::net::TcpListener;
use std::path::Path;

use crate::processes::{Place, node, setting, up};
use support::binary::{chmod, copy_tree, errors, refused, run, succeeded, write};
use support::ports;

/// Listens at an address of node 1 while `work` runs.
fn while_taken(root: &Path, key: &str, work: impl FnOnce()) {
    let address = setting(root, 1, key).parse().expect("an address");
    ports::until_free(address);
    let taken = TcpListener::bind(address).expect("free");
    work();
    drop(taken);
    ports::until_free(address);
}

#[test]
fn a_node_refuses_a_copied_foreign_or_damaged_root() {
    let Place { root, .. } = &Place::new();
    succeeded(&up(root, &["--nodes", "2", "--shards", "1"]));
    let config = root.join("node-1/node.toml");
    let text = fs::read_to_string(&config).expect("there");

    copy_tree(&root.join("node-1"), &root.join("copy"));
    refused(&node(&root.join("copy/node.toml")), 3, "copy");

    let other = text.replace("root = \".\"", "root = \"../node-2\"");
    assert_ne!(other, text);
    fs::write(root.join("other.toml"), other.replace("../secret", "secret").replace("../node-2", "node-2"))
        .expect("written");
    refused(&node(&root.join("other.toml")), 3, "belongs to node 2");

    let foreign = text.replace(&setting(root, 1, "cluster"), &"ab".repeat(16));
    fs::write(&config, foreign).expect("written");
    refused(&node(&config), 3, "cluster");
    fs::write(&config, text.replace("shards = 1", "shards = 3")).expect("written");
    refused(&node(&config), 3, "shards");
    fs::write(&config, text.replace("shards", "shard")).expect("written");
    refused(&node(&config), 3, "shard");
    fs::write(&config, &text).expect("written");

    while_taken(root, "listen", || refused(&node(&config), 1, "cannot listen"));
    while_taken(root, "admin", || refused(&node(&config), 1, "admin"));

    let secret = root.join("secret");
    chmod(&secret, 0o644);
    refused(&node(&config), 3, "0644");
    chmod(&secret, 0o600);
    let good = fs::read(&secret).expect("ours");
    fs::write(&secret, "short\n").expect("written");
    refused(&node(&config), 3, "secret");
    fs::write(&secret, good).expect("written");

    identities(root);
    let again = up(root, &[]);
    assert!(again.status.success(), "all of it did no harm: {}", errors(&again));
}

fn identities(root: &Path) {
    let (identity, config) = (root.join("node-1/identity"), root.join("node-1/node.toml"));
    let good = fs::read(&identity).expect("there");
    let with = |at: usize, byte: u8| {
        let mut bad = good.clone();
        bad[at] ^= byte;
        fs::write(&identity, bad).expect("written");
    };
    with(20, 1);
    refused(&node(&config), 3, "damaged");
    with(8, 128);
    refused(&node(&config), 3, "version");
    fs::write(&identity, &good[..10]).expect("written");
    refused(&node(&config), 3, "damaged");
    fs::write(&identity, &good).expect("written in place: its inode is in it");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_up_refuses_arguments_that_are_invalid_or_do_not_fit_the_root() {
    let Place { dir, source, root, .. } = &Place::new();
    write(source, "file", b"content");
    let import = source.to_str().expect("utf-8");
    assert!(up(root, &["--nodes", "1", "--shards", "1", "--import", import]).status.success());
    refused(&up(root, &["--nodes", "3"]), 3, "nodes");
    refused(&up(root, &["--shards", "7"]), 3, "shards");
    refused(&up(root, &["--nodes", "0"]), 2, "--nodes");
    refused(&up(&root.join("node-1"), &[]), 3, "the root of one node");
    refused(&up(root, &["--import", dir.path().to_str().expect("utf-8")]), 2, "imported");
    refused(&up(root, &["--import", "/nonexistent/source"]), 1, "/nonexistent/source");
    while_taken(root, "listen", || refused(&up(root, &[]), 1, &setting(root, 1, "listen")));
    refused(&run(&["verify", "--root", import]), 3, "root");
    let secret = root.join("secret");
    chmod(&secret, 0o644);
    refused(&up(root, &[]), 3, "0644");
}
