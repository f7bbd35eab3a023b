//! `ringway cluster accept-loss` and `remove-growing`: give up appends of a growing file, or the whole file.

use clap::Args;

use crate::cli::client::args::{OfShard, WriteArgs};
use crate::cli::client::endpoint::{Endpoint, cluster_client, write_client};
use crate::cli::process::confirm::Consent;
use crate::cli::process::exit::Failure;
use crate::cli::process::output::{Output, print};
use crate::daemon::{TailPathBody, routes};

/// `ringway cluster accept-loss`.
#[derive(Args, Debug)]
pub(crate) struct AcceptLoss {
    #[command(flatten)]
    node: WriteArgs,
    #[command(flatten)]
    shard: OfShard,
    #[command(flatten)]
    consent: Consent,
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
    #[command(flatten)]
    consent: Consent,
    /// Path of the growing file.
    path: String,
}

pub(super) fn accept_loss(args: AcceptLoss, output: Output) -> Result<(), Failure> {
    let endpoint = write_client(&args.node)?;
    let body = TailPathBody { shard: args.shard.id, path: args.path };
    ask(args.consent, &endpoint, &body, "this may lose acknowledged appends of")?;
    endpoint.call::<routes::AcceptTailLoss>(&body)?;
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
    ask(args.consent, &endpoint, &body, "this removes all appends of")?;
    endpoint.call::<routes::RemoveTail>(&body)?;
    print(output, &body, |out| writeln!(out, "removed {}", name(&body)))
}

/// Asks for consent, unless the shard has no such growing file.
fn ask(consent: Consent, endpoint: &Endpoint, file: &TailPathBody, effect: &str) -> Result<(), Failure> {
    consent.ask(|| {
        // A shard without a leader may list nothing, and still have the file.
        let is_absent = endpoint.segments(file.shard, None, 1).is_ok_and(|listed| {
            listed.growing.iter().all(|one| one.path != file.path.trim_start_matches("./"))
        });
        Ok((!is_absent).then(|| format!("{effect} {}", name(file))))
    })
}

fn name(file: &TailPathBody) -> String {
    format!("the growing file {:?} of shard {}", file.path, file.shard)
}
