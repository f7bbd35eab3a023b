//! `ringway adopt`: turns a copy of a node's root into the root of another node.

use std::path::PathBuf;

use clap::Args;
use ringway::admin::offline::adopt;
use serde::Serialize;

use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::output::{Output, print};
use crate::daemon;

/// `ringway adopt`.
#[derive(Args, Debug)]
pub(crate) struct Adopt {
    /// Configuration of the new node, with the copy as its root.
    #[arg(long)]
    config: PathBuf,
    /// Number of that node, as a confirmation.
    #[arg(long)]
    node: u64,
}

#[derive(Serialize)]
struct AdoptedRoot {
    node: u64,
    from: u64,
    incarnation: String,
    shards: Vec<AdoptedShard>,
    aside: Vec<String>,
}

#[derive(Serialize)]
struct AdoptedShard {
    shard: u32,
    applied: Option<u64>,
}

/// Adopts the root that the configuration names.
pub(crate) fn run(args: &Adopt, output: Output) -> Result<(), Failure> {
    let loaded = daemon::load(&args.config)?;
    let node = loaded.node.node.0;
    if node != args.node {
        let why = format!("the configuration is of node {node}, not of node {}", args.node);
        return Err(Failure::new(Exit::Config, why));
    }
    let done = adopt(loaded.node)?;
    let shards = done
        .shards
        .iter()
        .map(|(shard, applied)| AdoptedShard { shard: shard.0, applied: applied.map(|at| at.0) });
    let report = AdoptedRoot {
        node,
        from: done.from.0,
        incarnation: done.incarnation.to_string(),
        shards: shards.collect(),
        aside: done.aside.iter().map(|path| path.display().to_string()).collect(),
    };
    print(output, &report, |out| {
        for AdoptedShard { shard, applied } in &report.shards {
            match applied {
                Some(applied) => writeln!(out, "shard {shard}: kept up to log entry {applied}")?,
                None => writeln!(out, "shard {shard}: nothing kept; the other nodes send all of it")?,
            }
        }
        for path in &report.aside {
            writeln!(out, "set aside: {path}")?;
        }
        writeln!(
            out,
            "the copy of node {}'s root is node {node}'s now; start it, and add it to the members",
            report.from
        )
    })
}
