//! State of the cuts for the admin endpoint, and its requests to the keepers.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use ringway::engine::{NodeStatus, Reply};
use ringway::internal::cuts::{CutAnswer, CutRequest, CutSummary};
use serde::{Deserialize, Serialize};

use super::{Directory, all};
use crate::daemon::http::Refusal;
use crate::daemon::watch::{DeletionsAction, DeletionsBody, DeletionsReport};

/// Interval at which a request looks for the keeper's answer.
const LOOK: Duration = Duration::from_millis(5);

/// Cuts of a shard, as this node knows them.
#[derive(Serialize, Deserialize, Debug)]
pub(crate) struct ShardCuts {
    pub(crate) shard: u32,
    /// Whether this node makes the cuts.
    pub(crate) is_writer: bool,
    /// Number of the last cut, the node that has made it, and its age.
    pub(crate) last: Option<u64>,
    pub(crate) last_node: Option<u64>,
    pub(crate) last_age_millis: Option<u64>,
    /// Number of the cut that the directory has.
    pub(crate) landed: Option<u64>,
    /// Age of the oldest commit that is in no cut.
    pub(crate) uncut_age_millis: Option<u64>,
}

/// Request to wait until a majority has the engine's commits.
#[derive(Serialize, Deserialize, Debug)]
pub(crate) struct WaitBody {
    pub(crate) shard: u32,
    pub(crate) timeout_millis: u64,
}

/// Answer to `WaitBody`.
#[derive(Serialize, Deserialize, Debug)]
pub(crate) struct WaitReport {
    /// Number of the cut that has the commits. `None` if the engine has never committed.
    pub(crate) cut: Option<u64>,
}

/// Returns the state of the shards that have a cut, or a section on this node.
pub(crate) fn status() -> Vec<ShardCuts> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos().cast_signed();
    // Another node's clock may be ahead.
    let age = |time: i128| u64::try_from(now.saturating_sub(time) / 1_000_000).unwrap_or(0);
    let of = |(shard, directory): (u32, Directory)| {
        let status = directory.control.status();
        (directory.has_section || status.last.is_some()).then(|| ShardCuts {
            shard,
            is_writer: status.is_writer,
            last: status.last.map(|cut| cut.number),
            last_node: status.last.map(|cut| cut.node.0),
            last_age_millis: status.last.map(|cut| age(cut.time)),
            landed: status.landed.map(|cut| cut.number),
            uncut_age_millis: status.uncut_since.map(age),
        })
    };
    all().into_iter().filter_map(of).collect()
}

/// Returns a status that is not ready while a directory with a section has not had the last cut.
pub(crate) fn with_readiness(mut status: NodeStatus) -> NodeStatus {
    let directories = all();
    let is_behind =
        |directory: &Directory| directory.has_section && !directory.control.status().has_caught_up;
    for shard in status.shards.iter_mut().filter(|shard| directories.get(&shard.shard).is_some_and(is_behind))
    {
        status
            .not_ready
            .push(format!("the directory of shard {} does not have the last cut yet", shard.shard));
        (shard.ready, status.ready) = (false, false);
    }
    status
}

/// Waits until a majority has everything that the directory has now.
pub(crate) fn wait(args: &WaitBody) -> Result<WaitReport, Refusal> {
    let reply = with_section(args.shard)?.control.ask(CutRequest::Wait);
    let cut = answer_within(reply, Duration::from_millis(args.timeout_millis))?;
    Ok(WaitReport { cut: cut.map(|cut| cut.number) })
}

/// Answers a request about held deletions. Returns `None` if the shard has no section with markers.
pub(crate) fn deletions(args: &DeletionsBody) -> Option<Result<DeletionsReport, Refusal>> {
    let control = with_section(args.shard).ok()?.control;
    let held = control.status().held;
    let send = |request| answer_within(control.ask(request), Duration::from_millis(args.timeout_millis));
    let done = match args.action {
        DeletionsAction::List => Ok(None),
        DeletionsAction::Confirm => send(CutRequest::Confirm),
        DeletionsAction::Discard => send(CutRequest::Discard),
    };
    Some(done.map(|_| DeletionsReport::of(held.keys().cloned().collect())))
}

/// Returns the directory of a shard whose cuts this node may make.
pub(super) fn with_section(shard: u32) -> Result<Directory, Refusal> {
    let found = all().remove(&shard).filter(|directory| directory.has_section);
    found.ok_or_else(|| {
        (404, format!("the node has no section [register.{shard}] with `engine` or `markers`"))
    })
}

/// Waits for the answer of a keeper.
pub(super) fn answer_within(
    mut reply: Reply<CutAnswer>,
    time: Duration,
) -> Result<Option<CutSummary>, Refusal> {
    let began = Instant::now();
    loop {
        if let Poll::Ready(answer) = Pin::new(&mut reply).poll(&mut Context::from_waker(Waker::noop())) {
            return answer.map_err(|error| (503, error.to_string()))?.map_err(|why| (409, why));
        }
        if began.elapsed() >= time {
            return Err((503, "no cut has reached a majority in time; `ringway status` says why".to_owned()));
        }
        thread::sleep(LOOK);
    }
}
