//! Probes the endpoints of the other nodes, and reports those that this node cannot pass requests on to.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;

use super::call::Service;
use super::links::Unreached;
use super::relay::{has_shard, writer_of};
use crate::base::ids::{NodeId, ShardId};
use crate::base::problems::{Problem, ProblemKind, Severity};
use crate::s3::embedded::is_embedded;
use crate::shard::types::duties::{ClusterMember, ClusterReport};
use crate::shard::types::placement::PlacementReport;
use crate::state::cluster::Capability;

/// Interval between two rounds, and the shorter one while something is in doubt or wrong.
const INTERVAL: Duration = Duration::from_secs(10);
const SHORT_INTERVAL: Duration = Duration::from_secs(3);
/// Failed probes in a row that make a problem. A time instead would also pass while this node is frozen.
const FAILURES_MIN: u32 = 4;

/// Results of the probes, by node.
#[derive(Default)]
struct Findings(BTreeMap<u64, Finding>);

/// Results of the probes of one process.
#[derive(Default)]
struct Finding {
    started_at: Option<u64>,
    /// Last URL that the process has told. It tells none once it has closed its port for a stop.
    url: String,
    /// Number of failures in a row, and the last one.
    failed: Option<(u32, Unreached)>,
}

/// Probes until the task is aborted, which ends its problems.
pub(super) async fn run(service: Arc<Service>) {
    let reporter = service.engine.problem_reporter();
    let mut findings = Findings::default();
    let mut is_settled = false;
    loop {
        sleep(if is_settled { INTERVAL } else { SHORT_INTERVAL }).await;
        let Ok(report) = service.engine.admin().cluster().await else { continue };
        let asked = report.members.iter().filter(|one| one.node != report.node && one.version.is_some());
        let asked = Vec::from_iter(asked);
        let probes = Vec::from_iter(asked.iter().map(|member| probe(&service, member)));
        let results = join_all(probes).await;
        asked.into_iter().zip(results).for_each(|(member, result)| findings.note(member, result));
        findings.forget_absent(&report);
        let unreached = findings.0.keys().copied().filter(|node| findings.failure(*node).is_some());
        service.peers.avoid(unreached.map(NodeId).collect());
        let Ok(placed) = service.engine.admin().placement().await else { continue };
        let writes = service.rules().keys.key.iter().any(|key| !key.read_only)
            || service.keyring.known().is_some_and(|keys| keys.by_id.values().any(|key| !key.read_only));
        let shards = report.bucket_shards.iter();
        let shards = shards.filter_map(|shard| findings.of_shard(&report, &placed, ShardId(*shard), writes));
        let problems = Vec::from_iter(findings.of_nodes().chain(shards));
        is_settled = problems.is_empty() && !report.members.is_empty() && !findings.has_doubts();
        reporter.set(problems);
    }
}

async fn probe(service: &Service, member: &ClusterMember) -> Result<(), Unreached> {
    if member.client_address.is_empty() {
        return Err(Unreached::NoEndpoint);
    }
    let node = NodeId(member.node);
    let Err(why) = Box::pin(service.peers.links.probe(node, &member.client_address)).await else {
        return Ok(());
    };
    // An embedded node tells the address of its own engine.
    Err(if is_embedded(&service.engine, node).await { Unreached::NoEndpoint } else { why })
}

impl Findings {
    fn note(&mut self, member: &ClusterMember, result: Result<(), Unreached>) {
        let finding = self.0.entry(member.node).or_default();
        if finding.started_at != member.started_at {
            *finding = Finding { started_at: member.started_at, ..Finding::default() };
        }
        let before = finding.failed.take().map_or(0, |(count, _)| count);
        let stops = member.client_address.is_empty() && !finding.url.is_empty();
        if !stops {
            finding.url.clone_from(&member.client_address);
            finding.failed = result.err().map(|why| (before.saturating_add(1), why));
        }
    }

    /// Forgets the nodes that are removed or down, which have other problems. One that answers late keeps its results.
    fn forget_absent(&mut self, report: &ClusterReport) {
        let is_up = |member: &ClusterMember| member.version.is_some() || member.is_available();
        self.0.retain(|node, _| report.member(NodeId(*node)).is_some_and(is_up));
    }

    fn failure(&self, node: u64) -> Option<&Unreached> {
        let (count, why) = self.0.get(&node)?.failed.as_ref()?;
        (*count >= FAILURES_MIN).then_some(why)
    }

    fn has_doubts(&self) -> bool {
        self.0.values().filter_map(|one| one.failed.as_ref()).any(|(count, _)| *count < FAILURES_MIN)
    }

    /// Returns a problem for each endpoint that is not reached. A node need not have one.
    fn of_nodes(&self) -> impl Iterator<Item = Problem> {
        self.0.iter().filter_map(|(node, finding)| {
            let why = self.failure(*node).filter(|why| !matches!(why, Unreached::NoEndpoint))?;
            let what = format!("requests of S3 cannot be passed on to {}: {why}", finding.url);
            Some(Problem::new(ProblemKind::S3Unreachable, what, why.remedy()).of_node(NodeId(*node)))
        })
    }

    /// Returns a problem if this node cannot answer for the buckets of a shard. `writes` says whether any key may.
    fn of_shard(
        &self,
        report: &ClusterReport,
        placed: &PlacementReport,
        shard: ShardId,
        writes: bool,
    ) -> Option<Problem> {
        let is_here = report.member(NodeId(report.node)).is_some_and(|own| has_shard(placed, shard, own));
        let holders = report.able(Capability::Query).filter(|member| has_shard(placed, shard, member));
        let holders = Vec::from_iter(holders.map(|member| member.node));
        let (node, what) = if !is_here && holders.iter().all(|node| self.failure(*node).is_some()) {
            (*holders.first()?, "its buckets fail, because S3 is reached on none of its nodes")
        } else {
            let writer = writer_of(report, shard).filter(|_| writes)?;
            (writer, "writes to its buckets fail, because S3 is not reached on its writer")
        };
        let why = self.failure(node)?;
        let problem =
            Problem::new(ProblemKind::S3Unreachable, format!("{what}; node {node}: {why}"), why.remedy());
        Some(problem.in_shard(shard).with_severity(Severity::Critical))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs all histories of seven rounds: `+` reached, `-` failed, `r` failed after a restart, `s` closed for a stop.
    #[test]
    fn only_failures_in_a_row_of_one_process_that_does_not_stop_are_a_problem() {
        for number in 0..4_usize.pow(7) {
            let rounds = (0..7).map(|round| ['+', '-', 'r', 's'][(number >> (2 * round)) & 3]);
            let history = String::from_iter(std::iter::once('+').chain(rounds));
            let mut findings = Findings::default();
            let mut member = ClusterMember::default();
            for (now, round) in (0..).zip(history.chars()) {
                member.started_at = (round == 'r').then_some(now).or(member.started_at);
                member.client_address = if round == 's' { "" } else { "http://a" }.to_owned();
                findings.note(&member, if round == '+' { Ok(()) } else { Err(Unreached::Itself) });
            }
            let is_problem = history.ends_with("----") || history.ends_with("r---");
            assert_eq!(findings.of_nodes().count(), usize::from(is_problem), "{history}");
        }
    }
}
