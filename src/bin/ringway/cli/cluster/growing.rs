//! `ringway cluster accept-loss` and `remove-growing`: give up appends of a growing file, or the whole file.

use clap::Args;

use crate::cli::client::args::{OfShard, WriteArgs};
use crate::cli::client::endpoint::{Done, cluster_client, write_client};
use crate::cli::process::confirm::confirm;
use crate::cli::process::exit::Failure;
use crate::cli::process::output::{Output, print};
use crate::daemon::TailPathBody;

/// `ringway cluster accept-loss`.
#[derive(Args, Debug)]
pub(crate) struct AcceptLoss {
    #[command(flatten)]
    node: WriteArgs,
    #[command(flatten)]
    shard: OfShard,
    /// Path of the growing file, as the problem names it.
    path: String,
}

/// `ringway cluster remove-growing`.
#[derive(Args, Debug)]
pub(crate) struct RemoveGrowing {
    #[command(flatten)]
    node: WriteArgs,
    #[command(flatten)]
    shard: OfShard,
    /// Do not ask. On a terminal, the command asks otherwise.
    #[arg(short, long)]
    yes: bool,
    /// Path of the growing file.
    path: String,
}

pub(super) fn accept_loss(args: AcceptLoss, output: Output) -> Result<(), Failure> {
    let endpoint = write_client(&args.node)?;
    let body = TailPathBody { shard: args.shard.id, path: args.path };
    let _: Done = endpoint.post("/v1/tail-loss", &body)?;
    print(output, &body, |out| {
        writeln!(
            out,
            "for ten minutes, the voters of shard {} may change without {:?}",
            body.shard, body.path
        )
    })
}

pub(super) fn remove_growing(args: RemoveGrowing, output: Output) -> Result<(), Failure> {
    let endpoint = cluster_client(&args.node)?;
    let body = TailPathBody { shard: args.shard.id, path: args.path };
    let file = format!("the growing file {:?} of shard {}", body.path, body.shard);
    confirm(&format!("Remove {file} on every node, with all of its appends?"), args.yes)?;
    let _: Done = endpoint.post("/v1/tail-remove", &body)?;
    print(output, &body, |out| writeln!(out, "removed {file}"))
}
