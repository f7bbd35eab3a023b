//! Merges equal problems of many shards and nodes into one line.

use std::collections::{BTreeMap, BTreeSet};

use ringway::engine::{Problem, ProblemKind};
use serde::{Deserialize, Serialize};

/// Most numbers and ranges in a list for people.
const LISTED_MAX: usize = 8;

/// Problem that several nodes may have in several shards.
#[derive(Serialize, Deserialize)]
pub(crate) struct Finding {
    pub(super) kind: ProblemKind,
    /// Nodes that have the problem. Empty for a problem of the cluster.
    pub(crate) nodes: Vec<u64>,
    shards: Vec<u32>,
    /// Description with its shards, node and path. Control characters are escaped, also in the remedy.
    pub(crate) message: String,
    pub(crate) remedy: String,
    seconds: u64,
}

/// Problems that differ in more than their shard, by kind, description, remedy and node.
#[derive(Default)]
pub(super) struct Findings(BTreeMap<(ProblemKind, String, String, Option<u64>), Extent>);

#[derive(Default)]
struct Extent {
    shards: BTreeSet<u32>,
    seconds: u64,
}

impl Findings {
    /// Adds a problem of a node, or of the cluster.
    pub(super) fn add(&mut self, node: Option<u64>, problem: &Problem) {
        let mut remedy = Problem::new(problem.kind, &problem.remedy, "").to_string();
        // A remedy that names its shard would keep the shards from sharing a line.
        if let Some(shard) = problem.shard {
            remedy = remedy.replace(&format!("--shard {shard}`"), "--shard N`");
        }
        let extent = self.0.entry((problem.kind, description(problem), remedy, node)).or_default();
        extent.shards.extend(problem.shard);
        extent.seconds = extent.seconds.max(problem.seconds);
    }

    /// Returns the lines. Nodes share one if they have the problem in the same shards.
    pub(super) fn merged(self) -> Vec<Finding> {
        let mut lines = BTreeMap::<_, (Vec<u64>, u64)>::new();
        for ((kind, text, remedy, node), extent) in self.0 {
            let (nodes, seconds) = lines.entry((kind, extent.shards, text, remedy)).or_default();
            nodes.extend(node);
            *seconds = extent.seconds.max(*seconds);
        }
        let findings = lines.into_iter().map(|((kind, shards, text, remedy), (nodes, seconds))| {
            let (message, shards) = (in_shards(&shards, &text), Vec::from_iter(shards));
            let remedy = match shards.as_slice() {
                [shard] => remedy.replace("--shard N`", &format!("--shard {shard}`")),
                _ => remedy,
            };
            Finding { kind, nodes, shards, message, remedy, seconds }
        });
        findings.collect()
    }
}

/// Returns the text of a problem without its shard and its remedy.
pub(super) fn description(problem: &Problem) -> String {
    let mut bare = problem.clone();
    (bare.shard, bare.remedy) = (None, String::new());
    bare.to_string()
}

/// Returns a text after the shards that it is about.
pub(super) fn in_shards(shards: &BTreeSet<u32>, text: &str) -> String {
    let list = numbers(shards.iter().map(|shard| u64::from(*shard)));
    match shards.len() {
        0 => text.to_owned(),
        1 => format!("shard {list}: {text}"),
        _ => format!("shards {list}: {text}"),
    }
}

/// Returns ascending numbers as a short list, such as `1, 2, 5-9`. The rest of a long list is counted.
pub(crate) fn numbers(all: impl IntoIterator<Item = u64>) -> String {
    let all = Vec::from_iter(all);
    let runs = all.chunk_by(|one, next| one.checked_add(1) == Some(*next));
    let mut runs = runs.flat_map(|run| run.chunks(if run.len() > 3 { run.len() } else { 1 }));
    let listed = runs.by_ref().take(LISTED_MAX).map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    });
    let listed = listed.collect::<Vec<_>>().join(", ");
    match runs.flatten().count() {
        0 => listed,
        more => format!("{listed} and {more} more"),
    }
}
