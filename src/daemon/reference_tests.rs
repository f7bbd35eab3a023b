//! Tests that docs/reference/ and the node agree on configuration keys and metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use support::page::{fields, lines, same, table};

use super::metrics::{Disk, HostFacts, Sources};
use super::sample::sample;
use super::*;
use crate::shard::types::access::AccessStatus;
use crate::shard::types::health::ShardHealth;
use crate::shard::types::members::{ClusterLevel, HeardStatus};
use crate::shard::types::status::NodeStatus;
use crate::shard::types::tail::ShardTails;

#[test]
fn the_page_has_every_configuration_key() {
    let file = serde_json::to_value(sample::<NodeFile>(true)).expect("plain data");
    // The keys of `members` and of the tables by shard are variable, so the page writes them as `N`.
    let key = |line: &String| line.split(" | ").next().expect("a path").replace(".1", ".N").replace("[]", "");
    same("Configuration", &lines("Configuration", 1), &fields(&file).iter().map(key).collect());
}

#[test]
fn the_page_has_the_defaults_and_the_required_keys_of_a_node() {
    let given = BTreeMap::from([
        ("cluster", "'000102030405060708090a0b0c0d0e0f'"),
        ("node", "1"),
        ("root", "'data'"),
        ("listen", "'127.0.0.1:7001'"),
        ("secret_file", "'secret'"),
        ("shards", "1"),
        ("members.N", "'127.0.0.1:7001'"),
    ]);
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("node.toml");
    let loaded = |lines: &[String]| {
        fs::write(&path, lines.join("\n").replace(".N", ".1")).expect("written");
        load(&path).map(|loaded| format!("{loaded:?}"))
    };
    let rows = table("Configuration");
    let (required, others): (Vec<_>, Vec<_>) = rows.iter().partition(|row| row[1] == "required");
    let least: Vec<_> =
        required.iter().map(|row| format!("{} = {}", row[0], given[row[0].as_str()])).collect();
    let plain = loaded(&least).expect("that is enough");
    for left_out in 0..least.len() {
        let mut less = least.clone();
        let line = less.remove(left_out);
        assert!(loaded(&less).is_err(), "{line}");
    }
    let said = others.iter().filter(|row| row[1] != "none").map(|row| format!("{} = {}", row[0], row[1]));
    let whole: Vec<_> = least.iter().cloned().chain(said).collect();
    assert_eq!(loaded(&whole).expect("defaults can be said"), plain, "{whole:#?}");
}

#[test]
fn the_page_has_every_metric_with_its_labels() {
    let status = sample::<NodeStatus>(true);
    let level = sample::<ClusterLevel>(true);
    let health = [sample::<ShardHealth>(true)];
    let access = sample::<AccessStatus>(true);
    let disk = Some(sample::<Disk>(true));
    let heard = vec![sample::<HeardStatus>(true)];
    let buckets = vec![buckets::BucketRow { is_deleted: false, ..sample(true) }];
    let host = HostFacts {
        disk,
        clock: 1,
        backup_age: None,
        heard,
        trash: sample(true),
        s3: Some(sample(true)),
        buckets,
    };
    let text = metrics::text(&Sources {
        status: &status,
        level: &level,
        health: &health,
        access: &access,
        host: &host,
        problems: &[],
        cuts: &[sample(true)],
        tails: &sample::<ShardTails>(true),
    });
    let mut found = BTreeSet::new();
    for (name, kind) in text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' ')) {
        let is_of = |line: &&str| line.starts_with(name) && line[name.len()..].starts_with(['{', ' ', '_']);
        let line = text.lines().find(is_of).unwrap_or_else(|| panic!("{name} has no sample"));
        let labels = line.split_once('{').map_or("", |(_, labels)| labels);
        let labels = labels.split(',').filter_map(|label| Some(label.split_once('=')?.0));
        let labels: Vec<_> = labels.filter(|label| *label != "le").collect();
        found.insert(format!("{name} | {kind} | {}", labels.join(", ")));
    }
    same("Metrics", &lines("Metrics", 3), &found);
}
