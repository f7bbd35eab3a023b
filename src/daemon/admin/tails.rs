//! Serves growing files to tools, piece by piece. Each answer names the place after its bytes, from which the client
//! goes on.

use serde::{Deserialize, Serialize};

use super::current::become_current;
use super::endpoint::Local;
use super::formats::TailPiece;
use super::placement;
use crate::base::ids::{Nanos, ShardId};
use crate::daemon::http::{Refusal, conflict, invalid, not_found, unavailable};
use crate::flows::backup::NodeError;
use crate::handles::engine::Engine;
use crate::handles::shard::Shard;
use crate::shard::types::presence::ShardError;
use crate::shard::types::tail::{FollowError, ShardTails, TailBytes, TailError};
use crate::state::growing_rules::TailPlace;
use crate::uring::block_on;

/// Longest time to wait for bytes. Each waiting client has a thread.
const WAIT_MILLIS_MAX: u64 = 3000;
/// Time for a leader to commit a removal.
const REMOVE_TIME: Nanos = Nanos::from_secs(30);

/// Request for the next bytes of a growing file.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TailBody {
    /// Number of the shard.
    pub shard: u32,
    /// Path of the file.
    pub path: String,
    /// Place of the client, as the last answer gave it. `None` for the beginning of the file.
    #[serde(default)]
    pub place: Option<String>,
    /// Name under which the client's lag is reported.
    #[serde(default)]
    pub reader: Option<String>,
    /// Time to wait for bytes, at most 3000.
    pub wait_millis: u64,
    /// Takes a sealed file as the node has it, even if an acknowledged change has replaced it.
    #[serde(default)]
    pub stale: bool,
}

/// First line of the answer to `TailBody`. The bytes follow.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TailHead {
    /// Place from which the client goes on: `epoch.generation.offset`.
    pub place: String,
    /// Whether the bytes after `place` that the client has were replaced. The answer then has no bytes.
    pub gap: bool,
    /// Whether the file is sealed, and the client has all of it.
    pub end: bool,
    /// Number of bytes that the client lacks.
    pub lag_bytes: u64,
    /// Time since the first of these bytes was appended.
    pub lag_millis: u64,
}

/// Request to remove a growing file, or to accept its loss.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TailPathBody {
    /// Number of the shard.
    pub shard: u32,
    /// Path of the growing file.
    pub path: String,
}

/// Request to make a restored file a growing file.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TailRestoreBody {
    /// Number of the shard.
    pub shard: u32,
    /// Path of the file.
    pub path: String,
    /// Size of the file.
    pub bytes: u64,
    /// Root of the content's digest tree.
    pub root: String,
}

/// Answer to `TailRestoreBody`.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TailRestoreReport {
    /// Whether the growing file begins with the content. False if the path has another one.
    pub restored: bool,
}

/// Makes a file of the shard's directory a growing file. If the client has put that file on a node without the shard,
/// only compares the growing file with it.
pub(super) fn restore(local: &Local<'_>, args: &TailRestoreBody) -> Result<TailRestoreReport, Refusal> {
    let engine = local.engine;
    let may_open = !local.is_passed_on && placement::elsewhere(engine, ShardId(args.shard)).is_none();
    let shard = engine.shard(ShardId(args.shard)).map_err(conflict)?;
    let root = args.root.parse().map_err(|_| invalid("root must be a digest"))?;
    let work = if may_open { Shard::reopen_restored } else { Shard::has_restored };
    match work(&shard, &args.path, args.bytes, root) {
        Ok(restored) => Ok(TailRestoreReport { restored }),
        Err(NodeError::Refused(why)) => Err(conflict(why)),
        Err(error) => Err(unavailable(error)),
    }
}

/// Lets the voters of a shard change without a growing file.
pub(super) fn accept_loss(engine: &Engine, args: &TailPathBody) -> Result<(), Refusal> {
    let shard = engine.shard(ShardId(args.shard)).map_err(not_found)?;
    match shard.admin().accept_tail_loss(&args.path).wait() {
        Ok(true) => Ok(()),
        Ok(false) => Err(not_found(format!("no member that answers has the growing file {:?}", args.path))),
        Err(error) => Err(unavailable(error)),
    }
}

/// Removes a growing file on every node.
pub(super) fn remove(engine: &Engine, args: &TailPathBody) -> Result<(), Refusal> {
    let shard = engine.shard(ShardId(args.shard)).map_err(not_found)?;
    match shard.discard_tail(&args.path, REMOVE_TIME).wait() {
        Ok(true) => Ok(()),
        Ok(false) => Err(not_found(format!("shard {} has no growing file {:?}", args.shard, args.path))),
        Err(error @ TailError::Path { .. }) => Err(invalid(error)),
        Err(error @ (TailError::NoQuorum { .. } | TailError::Stopped | TailError::Busy)) => {
            Err(unavailable(error))
        }
        Err(error) => Err(conflict(error)),
    }
}

/// Returns the next bytes of a growing file with their head.
pub(super) fn follow(engine: &Engine, args: TailBody) -> Result<TailPiece, Refusal> {
    let shard = engine.shard(ShardId(args.shard)).map_err(not_found)?;
    let place = args.place.as_deref().map_or(Ok(TailPlace::default()), str::parse);
    let place = place.map_err(invalid)?;
    let follower = shard.follow_tail(&*args.path).from(place).named(args.reader.unwrap_or_default());
    let wait = Nanos::from_millis(args.wait_millis.min(WAIT_MILLIS_MAX));
    let mut read = block_on(follower.clone().next(wait));
    // A growing file is read without a leader. A sealed one has to be current at its first bytes, and at its end.
    let is_sealed = || shard.stale().get(&*args.path).wait().is_ok();
    if !args.stale && read.as_ref().is_ok_and(|found| found.is_end || (place.offset == 0 && is_sealed())) {
        become_current(&shard, false)?;
        read = block_on(follower.clone().next(Nanos(0)));
    }
    match read {
        Ok(TailBytes { bytes, place, is_end, lag_bytes, lag_millis, .. }) => {
            let place = place.to_string();
            Ok(TailPiece { head: TailHead { place, gap: false, end: is_end, lag_bytes, lag_millis }, bytes })
        }
        Err(FollowError::Gap { from }) => {
            let head =
                TailHead { place: from.to_string(), gap: true, end: false, lag_bytes: 0, lag_millis: 0 };
            Ok(TailPiece { head, bytes: Vec::new() })
        }
        Err(error @ FollowError::Path { .. }) => Err(invalid(error)),
        Err(error @ FollowError::Removed) => Err(conflict(error)),
        Err(error) => Err(unavailable(error)),
    }
}

/// Returns the growing files of all shards on the node, and their readers.
pub(super) fn all(engine: &Engine) -> Result<ShardTails, Refusal> {
    let mut all = ShardTails::default();
    for shard in engine.shards() {
        let ShardTails { tails, readers, .. } = match shard.admin().tails().or_elsewhere().wait() {
            Err(ShardError::Elsewhere(_)) => continue,
            told => told.map_err(unavailable)?,
        };
        all.tails.extend(tails);
        all.readers.extend(readers);
    }
    Ok(all)
}
