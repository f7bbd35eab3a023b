//! Merges equal problems of many shards and nodes into one line.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::grid::Known;
use crate::base::problems::{Problem, ProblemKind, Severity, remedy_of_shards, remedy_pattern};

/// Most numbers and ranges in a list for people.
const LISTED_MAX: usize = 8;

/// Commands that act on the node that is asked. All other commands in remedies may ask any member.
const LOCAL: [&str; 9] = [
    "status",
    "support",
    "reload",
    "drain",
    "repair",
    "scrub",
    "deletions",
    "cluster leave",
    "cluster accept-loss",
];

/// Problem that several nodes may have in several shards.
#[derive(Serialize, Deserialize, Clone)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Finding {
    /// Kind of the problem.
    pub(super) kind: ProblemKind,
    /// Severity. `None` for a note that only states a fact.
    pub severity: Option<Severity>,
    /// Nodes that have the problem. Empty for a problem of the cluster.
    pub nodes: Vec<u64>,
    /// Shards that have the problem.
    pub(super) shards: Vec<u32>,
    /// Description with its shards, node and path. Control characters are escaped, also in the remedy.
    pub message: String,
    /// Advice, which may be empty.
    pub remedy: String,
    /// Longest time for which a node has seen the problem. 0 if that is unknown.
    pub(super) seconds: u64,
}

/// Problem with the node that has it, or with none if it is the cluster's.
pub(super) type Located = (Option<u64>, Problem);

/// Problems that share a line.
#[derive(Clone, Copy)]
struct Extent<'a> {
    /// Problem of the lowest shard.
    first: &'a Problem,
    severity: Severity,
    seconds: u64,
}

impl Extent<'_> {
    fn add(&mut self, other: Self) {
        if other.first.shard < self.first.shard {
            self.first = other.first;
        }
        (self.severity, self.seconds) = (self.severity.max(other.severity), self.seconds.max(other.seconds));
    }
}

/// Returns the lines of these problems. Nodes share one if they have the problem in the same shards.
pub(super) fn merged(problems: &[Located], known: &Known<'_>) -> Vec<Finding> {
    let mut of_nodes = BTreeMap::<_, (BTreeSet<u32>, Extent<'_>)>::new();
    for (node, problem) in problems {
        let one = Extent { first: problem, severity: problem.severity, seconds: problem.seconds };
        let key = (problem.kind, description(problem), remedy_pattern(problem), *node);
        let (shards, extent) = of_nodes.entry(key).or_insert((BTreeSet::new(), one));
        shards.extend(problem.shard);
        extent.add(one);
    }
    let mut lines = BTreeMap::<_, (Vec<u64>, Extent<'_>)>::new();
    for ((kind, text, remedy, node), (shards, one)) in of_nodes {
        let (nodes, extent) = lines.entry((kind, shards, text, remedy)).or_insert((Vec::new(), one));
        nodes.extend(node);
        extent.add(one);
    }
    let findings = lines.into_iter().map(|((kind, shards, text, _), (nodes, extent))| {
        let Extent { first, severity, seconds } = extent;
        let remedy = if shards.len() > 1 { remedy_of_shards(first) } else { first.remedy.clone() };
        let asked = first.node.or(nodes.first().copied());
        let mut directed = at_endpoint(&remedy, asked.and_then(|node| known.endpoint(node)));
        if directed != remedy && first.node.is_none() && nodes.len() > 1 {
            directed += "; likewise on the other nodes";
        }
        let message = in_shards(&shards, &text);
        let remedy = Problem::new(kind, directed, "").to_string();
        Finding {
            kind,
            severity: Some(severity),
            nodes,
            shards: Vec::from_iter(shards),
            message,
            remedy,
            seconds,
        }
    });
    findings.collect()
}

/// Returns a remedy whose commands for one node ask that node. The reader has asked another one for the verdict.
fn at_endpoint(remedy: &str, endpoint: Option<&str>) -> String {
    let part = |part: &str| {
        let is_local = |words: &str| LOCAL.iter().any(|name| words.starts_with(name));
        match endpoint.filter(|_| part.strip_prefix("ringway ").is_some_and(is_local)) {
            None => part.to_owned(),
            // No flag can follow the `--` before a path.
            Some(endpoint) => match part.split_once(" --") {
                Some((command, flags)) => format!("{command} --endpoint {endpoint} --{flags}"),
                None => format!("{part} --endpoint {endpoint}"),
            },
        }
    };
    remedy.split('`').map(part).collect::<Vec<_>>().join("`")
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
pub fn numbers(all: impl IntoIterator<Item = u64>) -> String {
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
