//! Verdict on the whole cluster: `ringway cluster --check`, and the lines below the table of `ringway cluster`.

use std::io::{self, Write};

use ringway::engine::{ClusterReport, NodeStatus, PlacedReplica, PlacedShard, PlacementReport};

use super::args::{Output, Reading};
use super::ask::{Endpoint, Trouble, reading};
use super::exit::{Exit, Failure};
use super::output::print;
use crate::daemon::overview::{Grade, Overview, Verdict, numbers};

/// Prints the verdict, and fails unless the cluster is healthy.
pub(super) fn check(node: &Reading, output: Output) -> Result<(), Failure> {
    let overview = overview(&reading(node)?)?;
    print(output, &overview, |out| write_verdict(out, &overview))?;
    match overview.verdict.state {
        Grade::Healthy => Ok(()),
        state @ (Grade::Degraded | Grade::Critical) => {
            Err(Failure::new(Exit::NotReady, format!("the cluster is {state}")))
        }
    }
}

/// Returns a node's overview. If the node has an older version, this program judges its reports.
pub(super) fn overview(endpoint: &Endpoint) -> Result<Overview, Trouble> {
    match endpoint.get("/v1/overview") {
        Err(trouble) if trouble.is_unknown() => {}
        answer => return answer,
    }
    let cluster = endpoint.get("/v1/cluster")?;
    let placement = match endpoint.get("/v1/placement") {
        Err(trouble) if trouble.is_unknown() => on_all_members(&endpoint.status()?, &cluster),
        answer => answer?,
    };
    Ok(Overview::without_figures(cluster, &placement))
}

/// Returns the placement of a version in which every member holds every shard.
fn on_all_members(status: &NodeStatus, cluster: &ClusterReport) -> PlacementReport {
    let (mut placement, mut placed) = (PlacementReport::default(), PlacedShard::default());
    for member in &cluster.members {
        let mut replica = PlacedReplica::default();
        (replica.node, replica.state) = (member.node, "present".to_owned());
        placed.replicas.push(replica);
    }
    for shard in &status.shards {
        placed.shard = shard.shard;
        placement.shards.push(placed.clone());
    }
    placement
}

/// Writes the verdict with its problems, notes and warnings.
pub(super) fn write_verdict(out: &mut dyn Write, overview: &Overview) -> io::Result<()> {
    let Verdict { state, summary, problems, notes } = &overview.verdict;
    writeln!(out, "{state}: {summary}")?;
    for (label, findings) in [("problem", problems), ("note", notes)] {
        for finding in findings {
            let place = match finding.nodes.as_slice() {
                [] => String::new(),
                [node] => format!(" on node {node}"),
                nodes => format!(" on nodes {}", numbers(nodes.iter().copied())),
            };
            let between = if finding.remedy.is_empty() { "" } else { "; " };
            writeln!(out, "{label}{place}: {}{between}{}", finding.message, finding.remedy)?;
        }
    }
    overview.cluster.warnings.iter().try_for_each(|warning| writeln!(out, "warning: {warning}"))
}
