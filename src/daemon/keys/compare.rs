//! Reports access keys that are not the same on all nodes, and secrets that may travel unencrypted.

use std::io;
use std::time::Duration;

use super::members::{Question, ask_all, names};
use crate::base::job::{Job, JobSignal};
use crate::base::problems::{Action, Problem, ProblemKind, Severity, advice};
use crate::handles::engine::Engine;
use crate::handles::keys::ClusterKeys;
use crate::s3::{Rules, figures};
use crate::shard::types::reply::NoAnswer;
use crate::state::cluster::AccessKeys;

/// Interval between two comparisons. A difference counts from the second one on, so an edit can reach all nodes.
const INTERVAL: Duration = Duration::from_secs(8);

/// Starts the job that compares this node's keys with those of the others, if the node serves S3. A comparison waits
/// for silent members, unless the node is shut down.
pub fn compare_files(engine: Engine) -> io::Result<Option<Job>> {
    if figures::rules(&engine).is_none() {
        return Ok(None);
    }
    let compare = move |signal: &JobSignal| {
        let reporter = engine.problem_reporter();
        let mut differed = Vec::new();
        while signal.sleep(INTERVAL) {
            let has_plain_links = match ClusterKeys(&engine).has_plain_links().wait() {
                Ok(has_plain_links) => has_plain_links,
                Err(NoAnswer::Busy) => continue,
                Err(NoAnswer::Stopped) => return,
            };
            let Some(rules) = figures::rules(&engine) else { return };
            let differing = nodes_with_other_keys(&engine, &rules);
            let lasting = Vec::from_iter(differing.iter().copied().filter(|node| differed.contains(node)));
            differed = differing;
            let own = figures::cluster_keys(&engine).map(|keys| own_problems(&rules, &keys, has_plain_links));
            reporter.set(difference(&lasting).into_iter().chain(own.unwrap_or_default()));
        }
    };
    Job::spawn("ringway-keys", compare).map(Some)
}

/// Returns the nodes that have an endpoint with other keys. Those that are silent are not known to.
fn nodes_with_other_keys(engine: &Engine, rules: &Rules) -> Vec<u64> {
    let Ok(answers) = ask_all(engine, &Question::default()) else { return Vec::new() };
    answers.nodes_where(|told| {
        !told.digests.is_empty() && !told.digests.iter().any(|digest| rules.keys_digests.contains(digest))
    })
}

fn difference(nodes: &[u64]) -> Option<Problem> {
    let what = format!(
        "the access keys of this node's file and environment differ from those of node {}",
        names(nodes)
    );
    let remedy =
        advice!("give all nodes the same file, or keep the keys in the cluster with {}", Action::AddKey);
    (!nodes.is_empty()).then(|| Problem::advising(ProblemKind::KeysDiffer, what, remedy))
}

fn own_problems(rules: &Rules, of_cluster: &AccessKeys, has_plain_links: bool) -> Vec<Problem> {
    let twice = rules.keys.key.iter().filter(|key| of_cluster.by_id.contains_key(&key.id));
    let mut problems = Vec::from_iter(twice.map(|key| {
        let what =
            format!("the id {:?} is refused, because the cluster and this node's file both have it", key.id);
        let remedy = advice!("delete it from the file, or run {}", Action::RemoveKey);
        Problem::advising(ProblemKind::KeysDiffer, what, remedy)
    }));
    if of_cluster.by_id.is_empty() && rules.keys.key.is_empty() {
        let what = "S3 refuses every request, because there is no access key";
        let problem =
            Problem::advising(ProblemKind::ConfigNotInForce, what, advice!("run {}", Action::AddKey));
        problems.push(problem.with_severity(Severity::Notice));
    } else if !of_cluster.by_id.is_empty() && has_plain_links && !rules.settings.allows_plain {
        let what = "the secrets of the cluster's access keys may travel unencrypted between the nodes";
        let remedy =
            "set `tls = \"require\"`, or `s3.plain_beyond_loopback = true` where the network is trusted";
        problems.push(Problem::new(ProblemKind::TlsUnused, what, remedy));
    }
    problems
}
