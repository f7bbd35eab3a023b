//! Tests that docs/reference/ and the node agree on configuration keys, the admin endpoint, status and metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use serde::Serialize;
use serde::de::DeserializeOwned;
use support::page::{fields, lines, same, table};

use super::admin::access::ReloadReport;
use super::cuts::messages::{RunBody, RunReport};
use super::cuts::requests::{ShardCuts, WaitBody, WaitReport};
use super::metrics::{Disk, HostFacts, Sources};
use super::overview::Overview;
use super::recent::LogReport;
use super::sample::sample;
use super::watch::{DeletionsBody, DeletionsReport};
use super::*;
use crate::base::problems::{Problem, ProblemKind};
use crate::shard::types::access::AccessStatus;
use crate::shard::types::duties::ClusterReport;
use crate::shard::types::health::{ScrubReport, ShardHealth};
use crate::shard::types::members::{ClusterLevel, HeardStatus};
use crate::shard::types::placement::PlacementReport;
use crate::shard::types::status::{NodeStatus, SegmentPage};
use crate::shard::types::tail::{ShardTails, TailStatus};
use crate::shard::types::trash::{TrashListing, TrashRestored};
use crate::store::segment::TrashStatus;

/// Returns each field of a type, with the type of its value in JSON.
fn fields_of<T: Serialize + DeserializeOwned>() -> BTreeSet<String> {
    let of = |has_options| fields(&serde_json::to_value(sample::<T>(has_options)).expect("plain data"));
    let absent = of(false);
    let or_null = |line: &String| {
        let path = line.split(" | ").next().expect("a path");
        let can_be_null = absent.contains(&format!("{path} | null"));
        if can_be_null { format!("{line} or null") } else { line.clone() }
    };
    of(true).iter().map(or_null).collect()
}

fn under(name: &str, fields: BTreeSet<String>) -> impl Iterator<Item = String> {
    let name = name.to_owned();
    fields.into_iter().map(move |field| format!("{name} | {field}"))
}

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

/// Returns the fields of all changes of duties and leases.
fn duty_fields() -> BTreeSet<String> {
    let duties = [
        DutyBody::Plan {
            node: 1,
            duty: Some(String::new()),
            priority: Some(1),
            drained: Some(true),
            zone: Some(String::new()),
            timeout_millis: 1,
        },
        DutyBody::Lease {
            shard: Some(1),
            lease: String::new(),
            mode: String::new(),
            silence_millis: Some(1),
            cool_down_millis: Some(1),
            hand_over_millis: Some(1),
            timeout_millis: 1,
        },
        DutyBody::HandOver { lease: String::new(), shard: Some(1), to: Some(1), timeout_millis: 1 },
        DutyBody::BucketShards { shards: vec![1], timeout_millis: 1 },
    ];
    let duties = duties.iter().flat_map(|body| fields(&serde_json::to_value(body).expect("plain data")));
    let optional = [
        "duty",
        "priority",
        "drained",
        "zone",
        "silence_millis",
        "cool_down_millis",
        "hand_over_millis",
        "shard",
        "to",
    ];
    let or_null = |line: String| {
        let is_optional = optional.iter().any(|name| line.starts_with(&format!("{name} |")));
        if is_optional { format!("{line} or null") } else { line }
    };
    duties.map(or_null).collect()
}

#[test]
fn the_page_has_every_parameter_and_field_of_requests() {
    let members = [
        MemberBody::Add {
            node: 1,
            address: "127.0.0.1:1".parse().expect("an address"),
            role: MemberRole::Voter,
            timeout_millis: 1,
        },
        MemberBody::Role { node: 1, role: MemberRole::NonVoter, timeout_millis: 1 },
        MemberBody::Remove {
            node: 1,
            timeout_millis: 1,
            accept_loss: true,
            expect_answer: true,
            wait_millis: Some(1),
        },
    ];
    let members = members.iter().flat_map(|body| fields(&serde_json::to_value(body).expect("plain data")));
    let parameters =
        ["shard", "after", "limit", "stale"].map(|name| format!("GET /v1/segments | {name} | parameter"));
    let asked = under("POST /v1/change", fields_of::<ChangeBody>())
        .chain(under("POST /v1/buckets", fields_of::<buckets::BucketChange>()))
        .chain(under("POST /v1/buckets/restore", fields_of::<buckets::RestoreStep>()))
        .chain(under("POST /v1/chunks", fields_of::<ChunksBody>()))
        .chain(under("POST /v1/content", fields_of::<ContentBody>()))
        .chain(under("POST /v1/compact", fields_of::<CompactBody>()))
        .chain(under("POST /v1/copies", fields_of::<CopiesBody>()))
        .chain(under("POST /v1/deletions", fields_of::<DeletionsBody>()))
        .chain(under("POST /v1/cuts/wait", fields_of::<WaitBody>()))
        .chain(under("POST /v1/run", fields_of::<RunBody>()))
        .chain(under("POST /v1/duties", duty_fields()))
        .chain(under("POST /v1/invite", fields_of::<InviteBody>()))
        .chain(under("POST /v1/keys", fields_of::<keys::KeyBody>()))
        .chain(under("POST /v1/level", fields_of::<LevelBody>()))
        .chain(under("POST /v1/members", members.collect()))
        .chain(under("POST /v1/pin", fields_of::<PinBody>()))
        .chain(under("POST /v1/placement", fields_of::<PlacementBody>()))
        .chain(under("POST /v1/recover", fields_of::<RecoveryBody>()))
        .chain(under("POST /v1/restore", fields_of::<RestoreBody>()))
        .chain(under("POST /v1/restored", fields_of::<crate::handles::restore::RestoredFiles>()))
        .chain(under("POST /v1/scrub", fields_of::<ScrubBody>()))
        .chain(under("POST /v1/sync", fields_of::<SyncBody>()))
        .chain(under("POST /v1/tail-restore", fields_of::<TailRestoreBody>()))
        .chain(under("POST /v1/tail", fields_of::<TailBody>()))
        .chain(under("POST /v1/tail-loss", fields_of::<TailPathBody>()))
        .chain(under("POST /v1/tail-remove", fields_of::<TailPathBody>()))
        .chain(under("POST /v1/transfer-leader", fields_of::<TransferBody>()))
        .chain(under("POST /v1/trash/list", fields_of::<TrashListBody>()))
        .chain(under("POST /v1/trash/content", fields_of::<TrashContentBody>()))
        .chain(under("POST /v1/trash/restore", fields_of::<TrashRestoreBody>()))
        .chain(under("POST /v1/trash/empty", fields_of::<TrashEmptyBody>()))
        .chain(under("POST /v1/view", fields_of::<ViewBody>()))
        .chain(parameters);
    same("Requests", &lines("Requests", 3), &asked.collect());
}

#[test]
fn the_page_has_every_field_of_answers() {
    let told = under("POST /v1/change", fields_of::<ChangeReport>())
        .chain(under("GET /v1/buckets", fields_of::<buckets::BucketList>()))
        .chain(under("POST /v1/buckets", fields_of::<buckets::BucketChanged>()))
        .chain(under("POST /v1/buckets/restore", fields_of::<buckets::RestoreProgress>()))
        .chain(under("GET /v1/keys", fields_of::<keys::KeyList>()))
        .chain(under("POST /v1/keys", fields_of::<keys::KeyChanged>()))
        .chain(under("POST /v1/chunks", fields_of::<ChunksReport>()))
        .chain(under("POST /v1/compact", fields_of::<ChangeReport>()))
        .chain(under("POST /v1/copies", fields_of::<RemovalReport>()))
        .chain(under("POST /v1/members", fields_of::<RemovalReport>()))
        .chain(under("POST /v1/deletions", fields_of::<DeletionsReport>()))
        .chain(under("POST /v1/cuts/wait", fields_of::<WaitReport>()))
        .chain(under("POST /v1/run", fields_of::<RunReport>()))
        .chain(under("POST /v1/invite", fields_of::<InviteReport>()))
        .chain(under("POST /v1/level", fields_of::<LevelReport>()))
        .chain(under("POST /v1/recover", fields_of::<crate::shard::types::recovery::ShardRecovery>()))
        .chain(under("POST /v1/reload", fields_of::<ReloadReport>()))
        .chain(under("POST /v1/restore", fields_of::<RestoreReport>()))
        .chain(under("POST /v1/scrub", fields_of::<ScrubReport>()))
        .chain(under("POST /v1/sync", fields_of::<SyncReport>()))
        .chain(under("POST /v1/tail-restore", fields_of::<TailRestoreReport>()))
        .chain(under("POST /v1/view", fields_of::<ViewPage>()))
        .chain(under("POST /v1/tail", fields_of::<TailHead>()))
        .chain(under("POST /v1/trash/list", fields_of::<TrashListing>()))
        .chain(under("POST /v1/trash/restore", fields_of::<TrashRestored>()))
        .chain(under("POST /v1/trash/empty", fields_of::<TrashStatus>()))
        .chain(under("every failure", fields_of::<ErrorBody>()))
        .chain(under("GET /v1/verdict", fields_of::<overview::VerdictWord>()))
        .chain(under("GET /v1/log", fields_of::<LogReport>()))
        .chain(under("GET /v1/segments", fields_of::<SegmentPage>()))
        .chain(
            fields_of::<TailStatus>()
                .iter()
                .map(|line| format!("GET /v1/segments | growing[].{line}"))
                .collect::<Vec<_>>(),
        )
        .chain(
            ["segments[].verified | number or null", "current | boolean"]
                .map(|line| format!("GET /v1/segments | {line}")),
        );
    same("Answers", &lines("Answers", 3), &told.collect());
}

#[test]
fn the_page_has_every_field_of_a_status() {
    let heard = fields_of::<HeardStatus>().into_iter().map(|line| format!("heard[].{line}"));
    let health = fields_of::<ShardHealth>().into_iter().map(|line| format!("health[].{line}"));
    let access = fields_of::<AccessStatus>().into_iter().map(|line| format!("access.{line}"));
    let growing = fields_of::<ShardTails>().into_iter().map(|line| format!("growing.{line}"));
    let problems = fields_of::<Problem>().into_iter().map(|line| format!("problems[].{line}"));
    let warnings = [
        "warnings[] | string",
        "founding | string or null",
        "build | string",
        "disk.free | number",
        "disk.total | number",
    ];
    let level = fields_of::<ClusterLevel>().into_iter().map(|line| format!("level.{line}"));
    same(
        "Status",
        &lines("Status", 2),
        &fields_of::<NodeStatus>()
            .into_iter()
            .chain(level)
            .chain(heard)
            .chain(health)
            .chain(access)
            .chain(growing)
            .chain(fields_of::<ShardCuts>().into_iter().map(|line| format!("cuts[].{line}")))
            .chain(fields_of::<TrashStatus>().into_iter().map(|line| format!("trash.{line}")))
            .chain(fields_of::<crate::s3::figures::S3Status>().into_iter().map(|line| format!("s3.{line}")))
            .chain(
                fields_of::<crate::s3::figures::S3Work>().into_iter().map(|line| format!("s3_work.{line}")),
            )
            .chain(problems)
            .chain(warnings.map(str::to_owned))
            .collect(),
    );
}

#[test]
fn the_page_has_every_kind_of_problem() {
    let kinds = ProblemKind::ALL.iter().map(|kind| format!("{kind} | {}", kind.severity()));
    same("Problems", &lines("Problems", 2), &kinds.collect());
}

#[test]
fn the_page_has_every_field_of_a_cluster() {
    same("Cluster", &lines("Cluster", 2), &fields_of::<ClusterReport>());
}

#[test]
fn the_page_has_every_field_of_an_overview() {
    let is_own = |line: &String| !line.starts_with("cluster.");
    same("Overview", &lines("Overview", 2), &fields_of::<Overview>().into_iter().filter(is_own).collect());
}

#[test]
fn the_page_has_every_field_of_a_placement() {
    same("Placement", &lines("Placement", 2), &fields_of::<PlacementReport>());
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
