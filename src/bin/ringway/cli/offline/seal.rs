//! `ringway seal` and `ringway take`: move a stopped node's root to another disk or host.

use std::path::PathBuf;

use clap::Args;
use ringway::admin::offline::{seal, take};
use serde::Serialize;

use crate::cli::process::exit::Failure;
use crate::cli::process::output::{Output, print};
use crate::daemon;

/// `ringway seal`.
#[derive(Args, Debug)]
pub(crate) struct Seal {
    /// Configuration of the node.
    #[arg(long)]
    config: PathBuf,
}

/// `ringway take`.
#[derive(Args, Debug)]
pub(crate) struct Take {
    /// Configuration of the node, with the path of the copy.
    #[arg(long)]
    config: PathBuf,
    /// Unseal the original. Only if no copy was ever started.
    #[arg(long)]
    undo: bool,
}

#[derive(Serialize)]
struct MovedRoot {
    node: u64,
    incarnation: String,
}

/// Seals the original root, so that no node starts on it.
pub(crate) fn seal_original(args: &Seal, output: Output) -> Result<(), Failure> {
    let loaded = daemon::load(&args.config)?;
    let node = loaded.node.node.0;
    let root = loaded.node.root.clone();
    let incarnation = seal(loaded.node)?.to_string();
    print(output, &MovedRoot { node, incarnation }, |out| {
        writeln!(
            out,
            "sealed: {}; copy it, then run `ringway take` with the configuration of the copy",
            root.display()
        )
    })
}

/// Makes the copy usable, or unseals the original if `undo` is set.
pub(crate) fn take_copy(args: &Take, output: Output) -> Result<(), Failure> {
    let loaded = daemon::load(&args.config)?;
    let node = loaded.node.node.0;
    let incarnation = take(loaded.node, args.undo)?.to_string();
    print(output, &MovedRoot { node, incarnation }, |out| {
        writeln!(out, "node {node} can be started on this root")
    })
}
