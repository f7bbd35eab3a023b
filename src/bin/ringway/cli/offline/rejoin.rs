//! `ringway rejoin`: sets damaged groups of a node aside, so that it gets them from its peers.

use std::path::PathBuf;

use clap::Args;
use ringway::ShardId;
use ringway::admin::offline::rejoin;
use ringway::status::GroupId;
use serde::Serialize;

use crate::cli::process::exit::Failure;
use crate::cli::process::output::{Output, print};
use crate::daemon;

/// `ringway rejoin`.
#[derive(Args, Debug)]
pub(crate) struct Rejoin {
    /// Configuration of the node. Without further arguments, its damaged groups are replaced.
    #[arg(long)]
    config: PathBuf,
    /// Replace the cluster's group, damaged or not.
    #[arg(long)]
    cluster: bool,
    /// Replace this shard's group, damaged or not. Can be repeated.
    #[arg(long)]
    shard: Vec<u32>,
}

#[derive(Serialize)]
struct RejoinedRoot {
    before: String,
    incarnation: String,
    aside: Vec<SetAsideGroup>,
}

#[derive(Serialize)]
struct SetAsideGroup {
    group: String,
    path: String,
}

/// Sets groups of a stopped node aside, or shards that a running node cannot open.
pub(crate) fn run(args: &Rejoin, output: Output) -> Result<(), Failure> {
    let loaded = daemon::load(&args.config)?;
    let mut groups: Vec<GroupId> = args.shard.iter().map(|shard| ShardId(*shard).group()).collect();
    groups.extend(args.cluster.then_some(GroupId::CLUSTER));
    let done = rejoin(loaded.node, groups)?;
    let aside = done
        .aside
        .iter()
        .map(|(group, path)| SetAsideGroup { group: group.folder(), path: path.display().to_string() });
    let report = RejoinedRoot {
        before: done.before.to_string(),
        incarnation: done.now.to_string(),
        aside: aside.collect(),
    };
    print(output, &report, |out| {
        for line in &report.aside {
            writeln!(out, "{} is set aside as {}", line.group, line.path)?;
        }
        writeln!(
            out,
            "start the node unless it runs: its peers send it what was set aside, if they are a majority"
        )
    })
}
