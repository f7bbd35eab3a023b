//! Tests `/metrics` of running nodes: its format, its values, and that it has all metrics of the dashboard and the
//! alerts.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::time::Instant;

use ringway::admin::backup::{BackupOptions, Backups};

use crate::cluster::fleet::Fleet;
use crate::processes::{Cluster, Place, admin, status_of};
use support::binary::{utf8, warned};
use support::http::request;
use support::wait::until_some;

const REFERENCE: &str = include_str!("../../../docs/reference/metrics.md");

/// Line with a value.
#[derive(Debug)]
struct Sample {
    name: String,
    labels: BTreeMap<String, String>,
    value: f64,
}

/// Parsed answer of a node.
struct Answer {
    text: String,
    /// Kind of each metric, by name.
    families: BTreeMap<String, String>,
    samples: Vec<Sample>,
}

/// Parses labels of the form `name="value"`, separated by commas.
fn labels(text: &str) -> BTreeMap<String, String> {
    let mut labels = BTreeMap::new();
    let mut rest = text;
    while let Some((name, after)) = rest.split_once("=\"") {
        let (value, after) = after.split_once('"').expect("it is closed: no value of ours has a quote");
        assert!(labels.insert(name.to_owned(), value.to_owned()).is_none(), "{name} twice: {text}");
        rest = after.strip_prefix(',').unwrap_or(after);
    }
    assert_eq!(rest, "", "labels and nothing else: {text}");
    labels
}

fn sample(line: &str) -> Sample {
    let (what, value) = line.rsplit_once(' ').unwrap_or_else(|| panic!("no value: {line}"));
    let (name, given) = what.split_once('{').unwrap_or((what, "}"));
    let given = given.strip_suffix('}').unwrap_or_else(|| panic!("labels have no end: {line}"));
    let value = value.parse().unwrap_or_else(|_| panic!("no number: {line}"));
    Sample { name: name.to_owned(), labels: labels(given), value }
}

impl Answer {
    /// Requests the metrics and checks that the answer has the text format.
    fn of(address: &str) -> Self {
        let reply = request(address, "GET /metrics");
        let (text, head) = (String::from_utf8(reply.body).expect("text"), reply.head);
        assert!(head.starts_with("HTTP/1.1 200 OK\r\n"), "{head}");
        assert!(head.contains("Content-Type: text/plain; version=0.0.4; charset=utf-8"), "{head}");
        assert!(text.ends_with('\n') && !text.contains("\n\n"), "each line ends, and none is empty");
        let (mut families, mut samples): (BTreeMap<String, String>, Vec<Sample>) = Default::default();
        let mut told = "";
        for line in text.lines() {
            if let Some(help) = line.strip_prefix("# HELP ") {
                told = help.split_once(' ').expect("a name and its meaning").0;
                assert!(!families.contains_key(told), "{told} is told of twice");
            } else if let Some(of) = line.strip_prefix("# TYPE ") {
                let (name, kind) = of.split_once(' ').expect("a name and its kind");
                assert_eq!(name, told, "HELP comes before TYPE");
                assert!(families.insert(name.to_owned(), kind.to_owned()).is_none(), "{name} twice");
            } else {
                let sample = sample(line);
                let suffixes: &[&str] =
                    if families[told] == "histogram" { &["_bucket", "_sum", "_count"] } else { &[""] };
                let is_of = |suffix: &&str| sample.name == format!("{told}{suffix}");
                assert!(suffixes.iter().any(is_of), "{line} stands under {told}");
                samples.push(sample);
            }
        }
        let answer = Self { text, families, samples };
        answer.check_histograms();
        answer
    }

    fn check_histograms(&self) {
        for name in self.families.iter().filter(|(_, kind)| *kind == "histogram").map(|(name, _)| name) {
            let mut series = BTreeMap::<_, Vec<(f64, f64)>>::new();
            for bucket in self.all(&format!("{name}_bucket")) {
                let mut of = bucket.labels.clone();
                let bound = of.remove("le").expect("a bucket has a bound");
                let bound = if bound == "+Inf" { f64::INFINITY } else { bound.parse().expect("a number") };
                series.entry(of).or_default().push((bound, bucket.value));
            }
            assert!(!series.is_empty(), "{name} has buckets");
            for (of, buckets) in series {
                assert!(buckets.is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1), "{name} {of:?}: {buckets:?}");
                let count = self.all(&format!("{name}_count")).find(|count| count.labels == of);
                let count = count.expect("each has its count").value;
                assert_eq!(buckets.last(), Some(&(f64::INFINITY, count)), "{name} {of:?}");
            }
        }
    }

    fn all(&self, name: &str) -> impl Iterator<Item = &Sample> {
        self.samples.iter().filter(move |sample| sample.name == name)
    }

    /// Returns the sum of all samples of a metric with these labels.
    #[track_caller]
    fn sum(&self, name: &str, labels: &[(&str, &str)]) -> f64 {
        let is_such = |sample: &&Sample| {
            labels.iter().all(|(name, value)| sample.labels.get(*name).is_some_and(|found| found == value))
        };
        let found: Vec<f64> = self.all(name).filter(is_such).map(|sample| sample.value).collect();
        assert!(!found.is_empty(), "no {name} with {labels:?}");
        found.iter().sum()
    }

    /// Whether a query can use this name. A node leaves out a metric that has no sample now. The reference lists these
    /// too, and a unit test compares it with the program.
    fn has(&self, name: &str) -> bool {
        let of_histogram = ["_bucket", "_sum", "_count"].into_iter().filter_map(|end| name.strip_suffix(end));
        let is_histogram = |name: &str| self.families.get(name).is_some_and(|kind| kind == "histogram");
        let rows = || REFERENCE.lines().filter_map(|line| line.split_once(" | "));
        let is_listed = |kind: &&str| {
            rows().any(|(names, rest)| names.contains(&format!("`{name}`")) && rest.starts_with(kind))
        };
        let is_whole = ["counter", "gauge"].iter().any(is_listed);
        is_whole || of_histogram.into_iter().any(is_histogram)
    }
}

/// Returns each of Ringway's metric names in a text, with the content of the braces after it.
fn names(text: &str) -> Vec<(&str, &str)> {
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == ':';
    let starts = text.match_indices("ringway_").map(|(at, _)| at);
    let whole = starts.filter(|at| !text[..*at].ends_with(is_word));
    let name = |at: usize| {
        let (name, rest) = text[at..].split_at(text[at..].find(|c| !is_word(c)).unwrap_or(text.len() - at));
        let braces = rest.strip_prefix('{').and_then(|rest| rest.split_once('}'));
        (name, braces.map_or("", |(inside, _)| inside))
    };
    whole.map(name).collect()
}

/// Collects all strings under a key, at any depth.
fn under<'a>(value: &'a serde_json::Value, key: &str, found: &mut Vec<&'a str>) {
    for (name, value) in value.as_object().into_iter().flatten() {
        found.extend(value.as_str().filter(|_| name == key));
        under(value, key, found);
    }
    value.as_array().into_iter().flatten().for_each(|item| under(item, key, found));
}

/// Returns the names and label values in a text that a node does not report.
fn unanswered(answer: &Answer, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (name, asked) in names(text) {
        if !answer.has(name) {
            found.push(name.to_owned());
            continue;
        }
        let matchers = asked.split(',').filter_map(|part| part.split_once('=')).map(|(label, value)| {
            (label.trim(), value.trim_start_matches('~').trim_matches('"').split('|').collect::<Vec<_>>())
        });
        // Prometheus adds these two labels itself.
        for (label, values) in matchers.filter(|(label, _)| !["job", "instance"].contains(label)) {
            let is_told = |value: &&str| {
                answer.all(name).any(|sample| sample.labels.get(label).is_some_and(|found| found == value))
            };
            found.extend(
                values.iter().filter(|value| !is_told(value)).map(|value| format!("{name} {label}={value}")),
            );
        }
    }
    found
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_dashboard_and_alerts_query_only_metrics_that_nodes_serve() {
    let Place { root, .. } = &Place::new();
    let mut cluster = Cluster::start(root, &["--s3"]);
    assert_eq!(cluster.report()["synced"], true);
    let answer = Answer::of(&admin(root, 2));
    assert_eq!(cluster.stop().code(), Some(0));
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts/observe");
    let read = |name: &str| fs::read_to_string(dir.join(name)).expect("it ships with the sources");

    let dashboard: serde_json::Value = serde_json::from_str(&read("ringway.json")).expect("JSON");
    let mut queries = Vec::new();
    under(&dashboard, "expr", &mut queries);
    under(&dashboard, "query", &mut queries);
    assert!(queries.len() > 20, "{queries:?}");
    for query in queries.iter().filter(|query| **query != "prometheus") {
        assert!(!names(query).is_empty(), "{query} asks for something else");
        assert_eq!(unanswered(&answer, query), [""; 0], "{query}");
    }
    let alerts = read("alerts.yaml");
    let rules = alerts.lines().filter(|line| line.trim_start().starts_with("expr:")).count();
    assert!(names(&alerts).len() >= rules - 1, "all but the first ask for something of ours");
    assert_eq!(unanswered(&answer, &alerts), [""; 0]);
    // Proves that the check can fail.
    let wrong = "ringway_nothing + ringway_group_role{role=~\"leader|king\"} + ringway_fetch_landing_seconds";
    let found = ["ringway_nothing", "ringway_group_role role=king", "ringway_fetch_landing_seconds"];
    assert_eq!(unanswered(&answer, wrong), found);
}

/// Returns the metrics and the status of each node, if all are ready, no peer lags, and each group has one leader.
/// A busy machine may hold an election at any time, which adds an entry between two answers.
fn at_rest(root: &Path, nodes: &[String]) -> Option<(Vec<Answer>, Vec<serde_json::Value>)> {
    let statuses = || (1..=3).map(|node| status_of(root, node)).collect::<Vec<_>>();
    let installed = |all: &[serde_json::Value]| -> Vec<_> {
        all.iter()
            .flat_map(|status| [0, 1].map(|shard| status["shards"][shard]["installed"].as_u64()))
            .collect()
    };
    let before = statuses();
    let all: Vec<Answer> = nodes.iter().map(|node| Answer::of(node)).collect();
    let sum =
        |name: &str, labels: &[(&str, &str)]| all.iter().map(|node| node.sum(name, labels)).sum::<f64>();
    let is_at_rest = nodes.iter().all(|node| request(node, "GET /readyz").status == 200)
        && sum("ringway_node_ready", &[]) == 3.0
        && sum("ringway_peer_lag_entries", &[]) == 0.0
        && sum("ringway_group_role", &[("role", "leader")]) == 3.0
        && installed(&before) == installed(&statuses());
    is_at_rest.then_some((all, before))
}

#[test]
fn the_metrics_of_a_node_agree_with_its_status_and_with_what_happened() {
    let Place { root, .. } = &Place::new();
    let mut cluster = Cluster::start(root, &[]);
    let report = cluster.report();
    let (segments, bytes) =
        (report["segments"].as_f64().expect("32"), report["bytes"].as_f64().expect("64 MiB"));
    let nodes: Vec<String> = (1..=3).map(|node| admin(root, node)).collect();
    let (all, statuses) = until_some("the cluster is at rest", || at_rest(root, &nodes));
    let sum =
        |name: &str, labels: &[(&str, &str)]| all.iter().map(|node| node.sum(name, labels)).sum::<f64>();
    for ((node, answer), status) in nodes.iter().zip(&all).zip(&statuses) {
        let shards = status["shards"].as_array().expect("a list");
        for (name, key) in [
            ("ringway_shard_segments", "segments"),
            ("ringway_shard_installed_index", "installed"),
            ("ringway_fetch_bytes_total", "bytes_fetched"),
            ("ringway_serve_bytes_total", "bytes_served"),
        ] {
            for (shard, at) in shards.iter().enumerate() {
                let told = answer.sum(name, &[("shard", &shard.to_string())]);
                assert_eq!(Some(told), at[key].as_f64(), "{name} of shard {shard} at {node}");
            }
        }
        for (name, expected) in [
            ("ringway_node_ready", 1.0),
            ("ringway_node_not_ready_reasons", 0.0),
            ("ringway_shard_lag_bytes", 0.0),
            ("ringway_shard_lag_seconds", 0.0),
            ("ringway_fetch_queued_segments", 0.0),
            ("ringway_fetch_damaged_chunks_total", 0.0),
            ("ringway_rate_limit_bytes_per_second", 0.0),
            ("ringway_rate_waits_total", 0.0),
            ("ringway_rate_waited_seconds_total", 0.0),
            ("ringway_rate_held_back_seconds_total", 0.0),
            ("ringway_rate_passed_bytes_total", 0.0),
            ("ringway_group_role", 3.0),
        ] {
            assert_eq!(answer.sum(name, &[]), expected, "{name} at {node}");
        }
        assert!(answer.sum("ringway_walks_total", &[]) >= 2.0, "each shard has been walked");
        let peers: BTreeSet<_> =
            answer.all("ringway_peer_landed_segments_total").map(|it| &it.labels["peer"]).collect();
        assert_eq!(peers.len(), 2, "the others: {peers:?}");
        let secret = fs::read_to_string(root.join("secret")).expect("ours");
        assert!(!answer.text.contains(secret.trim()) && !answer.text.contains('/'), "no secret and no path");
    }
    assert_eq!(sum("ringway_fetch_landed_segments_total", &[]), 2.0 * segments, "each on two others");
    assert_eq!(sum("ringway_fetch_landing_seconds_count", &[]), 2.0 * segments);
    assert_eq!(sum("ringway_peer_landed_segments_total", &[]), 2.0 * segments);
    assert_eq!(sum("ringway_fetch_skipped_segments_total", &[("reason", "own")]), segments);
    assert_eq!(sum("ringway_peer_fetched_bytes_total", &[]), 2.0 * bytes);
    assert_eq!(sum("ringway_peer_served_bytes_total", &[]), 2.0 * bytes);
    let committed = sum("ringway_proposals_total", &[("outcome", "committed")]);
    assert!(committed > 0.0 && sum("ringway_proposal_commit_seconds_count", &[]) == committed);
    assert!(sum("ringway_proposal_commit_seconds_sum", &[]) > 0.0);

    assert_eq!(cluster.stop().code(), Some(0));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_only_a_complete_backup_gives_its_node_an_age_which_outlasts_a_restart() {
    let mut fleet = Fleet::temporary(2);
    fleet.set_shards("2");
    fleet.found();
    let dir = fleet.root.join("backups");
    let age = |fleet: &Fleet, node: usize| {
        Answer::of(&fleet.admin[node - 1].to_string()).sum("ringway_backup_age_seconds", &[])
    };
    let create = |fleet: &Fleet, node, more: &[&str]| {
        fleet.told(node, &[&["backup", "create", utf8(&dir)], more].concat())
    };
    create(&fleet, 1, &["--shard", "1"]);
    assert_eq!(age(&fleet, 1), f64::INFINITY, "a shard is left out");
    fleet.kill(2);
    assert_eq!(create(&fleet, 1, &["--allow-stale"])["stale"], serde_json::json!([0, 1]));
    assert_eq!(age(&fleet, 1), f64::INFINITY, "the shards are stale");
    fleet.start(2);
    fleet.all_ready();

    let began = Instant::now();
    let is_fresh = |age: f64| age <= began.elapsed().as_secs_f64() + 1.0;
    fleet.retry("a backup is made", 1, &["backup", "create", utf8(&dir)]);
    assert!(is_fresh(age(&fleet, 1)) && age(&fleet, 2) == f64::INFINITY);
    fleet.kill(1);
    fleet.start(1);
    fleet.all_ready();
    assert!(is_fresh(age(&fleet, 1)));

    // The library's call, on the same root.
    fleet.stop(2);
    let root = fleet.segments(2).ancestors().nth(2).expect("the data root").to_owned();
    let engine = fleet.embedded(2).root(&root).shards(2).start().expect("it starts");
    until_some("a backup is made", || Backups::create(&dir, &engine, &BackupOptions::default()).ok());
    engine.shut_down();
    fleet.start(2);
    fleet.all_ready();
    assert!(is_fresh(age(&fleet, 2)));

    fleet.stop(2);
    let record = root.join("last-backup");
    let time: u64 = fs::read_to_string(&record).expect("written").trim().parse().expect("seconds");
    fs::write(&record, format!("{}\n", time - 86_400)).expect("ours");
    fleet.start(2);
    fleet.all_ready();
    let old = age(&fleet, 2);
    assert!(old >= 86_400.0 && is_fresh(old - 86_400.0), "{old}");

    // A node that cannot record the backup, or that is too old for that, does not make it fail.
    fs::remove_file(&record).and_then(|()| fs::create_dir(&record)).expect("ours");
    let made = || Some(fleet.run(2, &["backup", "create", utf8(&dir)])).filter(|made| made.status.success());
    warned(&until_some("a backup is made", made), "may not show this backup");
}
