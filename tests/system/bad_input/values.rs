//! Tests values with units, settings without effect, and the ports of `config init`.

use std::fs;
use std::process::Output;

use crate::nodes::CLUSTER;
use support::binary::{content, errors, exited, refused, ringway, run, secret, warned};
use support::page::table;
use support::seeds::Seeds;

/// Returns a function that checks a configuration with more lines.
fn checker() -> impl Fn(&str) -> Output {
    let dir = tempfile::tempdir().expect("a directory");
    secret(dir.path(), "secret");
    move |lines| {
        let path = dir.path().join("node.toml");
        let text = format!(
            "cluster = '{CLUSTER}'\nnode = 1\nroot = 'root'\nlisten = '127.0.0.1:1'\nsecret_file = 'secret'\n\
             shards = 1\nmembers.1 = '127.0.0.1:1'\n{lines}"
        );
        fs::write(&path, text).expect("written");
        ringway()
            .args(["config", "check", "--config"])
            .arg(path)
            .env_remove("RUST_LOG")
            .output()
            .expect("it runs")
    }
}

/// The values are out of their bounds, so that the message shows the number that was read.
#[test]
fn a_value_with_a_unit_is_the_product_of_both() {
    let check = checker();
    let sizes = [("K", 1000), ("k", 1000), (" kB", 1000), ("KiB", 1024), ("Ki", 1024), (" KiB/s", 1024)];
    let times = [("s", 1000), ("m", 60_000), (" min", 60_000), ("h", 3_600_000), ("d", 86_400_000)];
    for seed in Seeds::all_of(0..12) {
        let (random, index) = (u64::from(content(seed, 8)[7]), seed as usize);
        for (key, quarters, (unit, factor)) in [
            ("serve_bytes_per_second", random, sizes[index % sizes.len()]),
            ("delete_grace_millis", 15_000 + random, times[index % times.len()]),
        ] {
            let line = format!("transfer.{key} = '{}{unit}'", quarters as f64 / 4.0);
            refused(&check(&line), 3, &format!("{key} is {};", quarters * factor / 4));
        }
    }
}

#[test]
fn a_value_that_is_ambiguous_too_fine_or_too_large_is_refused_with_examples() {
    let check = checker();
    for rate in ["'100Mb/s'", "'100Mbit'", "'1,5G'", "'1.5'", "''", "-1", "true", "'184467440737095516159B'"]
    {
        refused(&check(&format!("transfer.serve_bytes_per_second = {rate}")), 3, "such as 10MiB");
    }
    for time in ["'10M'", "'500ms'", "'1h30'", "'-1s'", "0.5", "'18446744073709551615s 1000ms'"] {
        refused(&check(&format!("trash.keep_seconds = {time}")), 3, "whole seconds, such as");
    }
    refused(&check("transfer.scrub_days = '10000w'"), 3, "to 65535 days");
    refused(&check("trash.max_percent = '91%'"), 3, "\"91\" is not from 1 to 90");
    refused(&check("raft.heartbeat_millis = '1000y'"), 3, "twice the heartbeat");
    refused(&run(&["cluster", "token", "--valid", "31d"]), 2, "from 1 to 2592000 seconds");
}

#[test]
fn every_size_and_time_of_the_reference_is_read_with_its_unit() {
    let check = checker();
    let units = [
        ("_millis", "<MILLIS>", "whole milliseconds"),
        ("_seconds", "<SECONDS>", "seconds, such as"),
        ("_days", "<DAYS>", "days, such as"),
        ("_percent", "<PERCENT>", "whole per cent"),
        ("_share", "<SHARE>", "whole per cent"),
        ("_bytes", "<BYTES>", "a size in bytes"),
        ("_per_second", "<RATE>", "a rate in bytes"),
    ];
    let (keys, flags) = (table("Configuration"), table("Arguments"));
    for (end, value, words) in units {
        for row in keys.iter().filter(|row| row[0].ends_with(end)) {
            refused(&check(&format!("{} = 'much'", row[0].replace(".N", ".0"))), 3, words);
        }
        for row in flags.iter().filter(|row| row[1].ends_with(value)) {
            let line = format!("{} {}", row[0], row[1]);
            refused(&run(&line.split(' ').collect::<Vec<_>>()), 2, words);
        }
    }
}

#[test]
fn a_key_without_effect_is_a_warning_and_one_with_effect_is_none() {
    let check = checker();
    let limit = "transfer.serve_bytes_per_second = '10 MB'";
    for (line, idle, effective) in [
        ("admin_read_token = true", "", "admin = '127.0.0.1:2'"),
        ("transfer.live_share = '50%'", "", limit),
        ("transfer.shard_serve_bytes_per_second = '10MiB'", limit, ""),
        ("trash.max_bytes = '1.5G'", "trash.keep_seconds = '0s'", "trash.keep_seconds = '1h 30m'"),
    ] {
        let (key, _) = line.split_once(' ').expect("a key");
        warned(&check(&format!("{line}\n{idle}")), &format!("`{key}` has no effect"));
        assert_eq!(errors(&check(&format!("{line}\n{effective}"))), "");
    }
}

#[test]
fn a_list_of_levels_is_accepted_and_an_unknown_level_of_a_module_is_refused() {
    let check = checker();
    assert_eq!(errors(&check("log = 'INFO, openraft=warn, ringway::raft=debug'")), "");
    refused(&check("log = 'ringway=loud'"), 3, "no list of modules and levels");
}

/// Regression test: the admin port of a node was the port of the next node.
#[test]
fn the_nodes_of_one_host_get_ports_of_their_own() {
    let cases: [(&[&str], &[u16]); 6] = [
        (&["127.0.0.1:7400", "127.0.0.1:7401", "localhost:7402"], &[7403, 7404, 7405]),
        (&["127.0.0.1:7400", "127.0.0.2:7400", "[::1]:7410"], &[7401, 7402, 7411]),
        (&["one.example:7400", "two.example:7400", "TWO.example:7401"], &[7401, 7402, 7403]),
        (&["127.0.0.1:7400", "127.0.0.1:7400"], &[]),
        (&["127.0.0.1:7400", "127.0.0.1:65535"], &[]),
        (&["127.0.0.1:0"], &[]),
    ];
    for (members, ports) in cases {
        let dir = tempfile::tempdir().expect("a directory");
        let members = members.iter().flat_map(|member| ["--member", member]);
        let made =
            ringway().args(["config", "init"]).arg(dir.path()).args(members).output().expect("it runs");
        exited(&made, if ports.is_empty() { 2 } else { 0 });
        assert_eq!(dir.path().join("secret").exists(), !ports.is_empty());
        for (node, port) in (1..).zip(ports) {
            let text = fs::read_to_string(dir.path().join(format!("node-{node}.toml"))).expect("written");
            assert!(text.contains(&format!("admin = \"127.0.0.1:{port}\"")), "{text}");
            assert!(text.contains(&format!("/node-{node}\"")), "{text}");
        }
    }
}
