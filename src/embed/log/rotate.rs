//! Tasks of a log's writer on the shard's core: one begins the next files, and one for each ended file seals it.
//!
//! The next file is opened while appends go on. The present file then gets its end mark. The next file gets its first
//! record only when that mark is durable, so a crash leaves no hole. Appends are held for this one flush.

use std::mem;
use std::pin::pin;
use std::sync::Arc;

use futures_util::future::{Either, select};

use super::feed::{TICK, feed, feed_forever};
use super::writer::Shared;
use crate::base::ids::Nanos;
use crate::base::limits::BACKOFF;
use crate::base::problems::{Problem, ProblemKind};
use crate::handles::tail::Tail;
use crate::shard::growing::{CheckedLog, LogUnchecked};
use crate::shard::types::change::{ChangeOptions, Durability, NewSegment};
use crate::shard::types::log::{LogError, LogPosition};
use crate::shard::types::presence::AbsenceWatch;
use crate::shard::types::reply::reply;
use crate::shard::types::tail::{TailError, TailOptions};
use crate::shard::{self};
use crate::state::growing_rules::encode_log_end;
use crate::uring::{Notify, sleep};

/// Time-out of a wait that ends with the writer.
const FOR_EVER: Nanos = Nanos(u64::MAX / 4);

/// Ends the writer when its task ends, also when the core drops the task.
struct Ending(Arc<Shared>, LogError, AbsenceWatch);

impl Drop for Ending {
    fn drop(&mut self) {
        if let Some(holders) = self.2.holders() {
            // This writer does not come back with the shard, so its error must not invite a repetition.
            let error = if holders.is_opening() { TailError::Stopped } else { TailError::Elsewhere(holders) };
            if matches!(self.1, LogError::Stopped | LogError::Elsewhere(_)) {
                self.1 = error.into();
            }
        }
        let mut state = self.0.lock();
        state.tail = Err(self.1.clone());
        let appends = mem::take(&mut state.queue).appends.into_iter().filter_map(|append| append.call);
        appends.chain(mem::take(&mut state.rotations)).for_each(|call| call.answer(Err(self.1.clone())));
    }
}

pub(super) fn spawn_rotation(shard: &shard::Shard, shared: Arc<Shared>) {
    let watch = shared.files.shard.presence.watch();
    let own = shard.clone();
    let mut ending = Ending(shared, LogError::Stopped, watch);
    shard.spawn_call(async move {
        let ending = &mut ending;
        let shared = Arc::clone(&ending.0);
        let rotated = Notify::default();
        let feeding = pin!(feed_forever(&own, &shared, &rotated));
        let rotating = Box::pin(rotate_when_due(&own, &shared, &rotated));
        if let Either::Right((Err(error), _)) = select(feeding, rotating).await {
            ending.1 = error;
        }
    });
}

/// Seals a file that has its end mark. If another writer takes that file, the log's writer ends too, and the next one
/// seals the file.
pub(super) fn spawn_seal(shard: &shard::Shard, tail: impl Into<Arc<Tail>>, shared: Arc<Shared>) {
    let shard = shard.clone();
    let tail = tail.into();
    let options = shared.options;
    shard.clone().spawn_call(async move {
        let seal = async || {
            check(&shard, &tail).await?;
            // A seal is proposed only when a majority has every byte.
            let change_options = ChangeOptions::durable(Durability::Committed)
                .within(options.call_timeout.max(ChangeOptions::default().timeout));
            Ok(tail.seal(NewSegment::at(tail.path()), change_options).await?)
        };
        let sealed = Box::pin(insist(&shard, &tail, "sealed", seal)).await;
        let machine = shard.group().machine();
        let is_taken =
            machine.borrow().growing(tail.path()).is_some_and(|file| file.engine_epoch != tail.epoch());
        if let (Err(error), true) = (sealed, is_taken) {
            let mut state = shared.lock();
            (state.tail, state.wake) = (Err(error), None);
        }
    });
}

/// Verifies this node's copy of a growing file, and repairs it.
pub(super) async fn check(shard: &shard::Shard, tail: &Tail) -> Result<CheckedLog, LogError> {
    shard.tails.check_log(tail.path()).await.map_err(|error| match error {
        LogUnchecked::Damaged { offset } => LogError::Damaged { path: tail.path().to_owned(), offset },
        LogUnchecked::Disk { why } => LogError::Refused { why },
        LogUnchecked::Gone => TailError::Removed.into(),
    })
}

async fn rotate_when_due(
    shard: &shard::Shard,
    shared: &Arc<Shared>,
    rotated: &Notify,
) -> Result<(), LogError> {
    loop {
        let (wake, woken) = reply();
        // A rotation and the writer's end come after the appends that were made before them.
        feed(shard, shared);
        let (tail, is_due, is_dropped) = {
            let mut state = shared.lock();
            if state.bytes == 0 {
                let start = LogPosition::new(state.number, 0);
                state.rotations.drain(..).for_each(|call| call.answer(Ok(start)));
            }
            let is_full = state.bytes >= shared.options.file_bytes.max(1);
            state.wake = Some(wake);
            (state.tail.clone()?, is_full || !state.rotations.is_empty(), state.is_dropped)
        };
        if is_due {
            rotate(shard, shared, tail).await?;
            rotated.notify();
        } else if is_dropped && !feed(shard, shared) {
            sleep(TICK).await;
        } else if is_dropped {
            return Ok(tail.wait_majority(shared.options.call_timeout).await.map(drop)?);
        } else {
            let _dropped = woken.await;
            still_writes(&tail).await?;
        }
    }
}

async fn rotate(shard: &shard::Shard, shared: &Arc<Shared>, tail: Arc<Tail>) -> Result<(), LogError> {
    let files = &shared.files;
    let number = shared.lock().number + 1;
    let open = async || {
        let options = TailOptions::default().owned().next_to(tail.epoch());
        Ok(files.shard.open_tail(files.path(number), options).await?)
    };
    let next = Arc::new(insist(shard, &tail, "followed by the next one", open).await?);
    feed(shard, shared);
    shared.lock().is_held = true;
    end_file(&tail).await?;
    let rotations = {
        let mut state = shared.lock();
        state.tail.as_ref().map_err(LogError::clone)?;
        (state.number, state.bytes, state.tail, state.is_held) = (number, 0, Ok(next), false);
        mem::take(&mut state.rotations)
    };
    feed(shard, shared);
    rotations.into_iter().for_each(|call| call.answer(Ok(LogPosition::new(number, 0))));
    spawn_seal(shard, tail, Arc::clone(shared));
    Ok(())
}

/// Appends the end mark, and waits until it is durable.
pub(super) async fn end_file(tail: &Tail) -> Result<(), LogError> {
    loop {
        match tail.append(encode_log_end(), FOR_EVER).await {
            Err(TailError::Busy | TailError::DiskFull) => sleep(TICK).await,
            durable => return Ok(durable.map(drop)?),
        }
    }
}

/// Repeats an attempt for as long as this node writes the file. Failures are a problem. `work` completes "cannot be".
async fn insist<T>(
    shard: &shard::Shard,
    tail: &Tail,
    work: &str,
    attempt: impl AsyncFn() -> Result<T, LogError>,
) -> Result<T, LogError> {
    let reporter = shard.replica.problems.reporter();
    let mut backoff = BACKOFF;
    loop {
        let error = match attempt().await {
            Ok(done) => return Ok(done),
            Err(error) => error,
        };
        still_writes(tail).await?;
        let message = format!("a file of a log cannot be {work}: {error}");
        let remedy = "start the nodes that are down, and check the disk; the writer tries again";
        let problem = Problem::new(ProblemKind::RotationWaits, message, remedy);
        reporter.set([problem.in_shard(shard.id()).at_path(tail.path())]);
        sleep(backoff.next_delay()).await;
    }
}

/// Returns the reason why this node no longer writes a file.
async fn still_writes(tail: &Tail) -> Result<(), LogError> {
    match tail.wait_majority(Nanos::default()).await.map_err(LogError::from) {
        Ok(_) | Err(LogError::TimedOut | LogError::Busy) => Ok(()),
        Err(ended) => Err(ended),
    }
}
