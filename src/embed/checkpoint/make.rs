//! Makes a checkpoint, from the request to the reply. This runs on a thread of its own, because the engine's hooks and
//! the disk may block.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use super::active::ActiveFiles;
use super::capture::Capture;
use super::freeze::{Freeze, Over};
use crate::base::ids::Nanos;
use crate::base::job::Job;
use crate::handles::admin::ShardAdmin;
use crate::handles::shard::Shard;
use crate::node::calls::change::{admit_capture, admit_change, spawn_change};
use crate::shard::types::change::{ChangeOptions, Committed};
use crate::shard::types::checkpoint::CheckpointError;
use crate::shard::types::reply::{Reply, reply};

/// Outcome of a checkpoint that is registered.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Checkpointed {
    /// Outcome of the batch. A file that has not changed since the previous checkpoint keeps its segment.
    pub committed: Committed,
    /// Number of captured files.
    pub files: usize,
    /// Number of those that were captured by hard links.
    pub linked: usize,
    /// Sum of the lengths that the engine gave for the other files. On a file system that shares blocks, no data was
    /// moved.
    pub bytes_copied: u64,
}

/// Checkpoint in progress. The value is a future for any runtime; `wait` blocks the thread instead. If it is dropped
/// while the engine is frozen, the checkpoint ends and the engine is thawed at once. After the thaw, dropping it only
/// ends the waiting.
#[must_use = "dropped, it gives the checkpoint up"]
pub struct Checkpointing {
    reply: Option<Reply<Checkpointed, CheckpointError>>,
    freeze: Arc<Freeze>,
}

impl Checkpointing {
    /// Blocks this thread until the answer is there. Do not call it inside an asynchronous runtime.
    ///
    /// # Errors
    /// There is no checkpoint, or its outcome is unknown.
    pub fn wait(mut self) -> Result<Checkpointed, CheckpointError> {
        self.reply.take().map_or(Err(CheckpointError::Stopped), Reply::wait)
    }
}

impl Future for Checkpointing {
    type Output = Result<Checkpointed, CheckpointError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut self.reply {
            Some(reply) => Pin::new(reply).poll(context),
            None => Poll::Ready(Err(CheckpointError::Stopped)),
        }
    }
}

impl Drop for Checkpointing {
    fn drop(&mut self) {
        self.freeze.abandon();
    }
}

impl std::fmt::Debug for Checkpointing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Checkpointing")
    }
}

impl ShardAdmin<'_> {
    /// Makes a checkpoint of an engine's active files. The call freezes the engine, links and copies the files, and
    /// thaws the engine. It then registers all files as one batch, or updates those whose path is registered. So the
    /// replicas have the whole checkpoint or nothing of it.
    ///
    /// To read a checkpoint, take the files from one [view](Shard::current_view). They belong together,
    /// even if a later checkpoint replaces them meanwhile.
    ///
    /// `lease` limits the time from the call of `freeze` until everything is linked and copied. When it ends, the
    /// engine is thawed, and there is no checkpoint. `options` apply to the batch.
    ///
    /// Once a checkpoint's file is installed, it is stored under its path in the shard's directory, on this node too.
    /// Such a file belongs to Ringway, which removes it when the path is deleted.
    pub fn checkpoint(
        self,
        hooks: Arc<dyn ActiveFiles>,
        lease: impl Into<Nanos>,
        options: ChangeOptions,
    ) -> Checkpointing {
        let (replier, waiting) = reply();
        let freeze = Freeze::new(hooks, Duration::from_nanos(lease.into().0), replier);
        let held = Arc::clone(&freeze);
        let shard = self.shard.clone();
        let spawned = Job::spawn("ringway-checkpoint", move |_| {
            let holder = Holder(held);
            if let Some(done) = work(&shard, &holder.0, options) {
                holder.0.answer(done);
            }
        });
        if let Err(error) = spawned.map(Job::detach) {
            let why = format!("there is no thread for it: {error}");
            freeze.answer(Err(CheckpointError::Freeze { why }));
        }
        Checkpointing { reply: Some(waiting), freeze }
    }
}

/// Makes a checkpoint. Returns `None` if the caller has been answered already. On return, the captured files that were
/// not registered are removed, and the shard is free for another checkpoint.
fn work(
    shard: &Shard,
    freeze: &Arc<Freeze>,
    options: ChangeOptions,
) -> Option<Result<Checkpointed, CheckpointError>> {
    let begun = shard.on_core(|node, id, replier| {
        spawn_change(admit_capture(node, id), replier, async |shard| {
            shard.commits.begin_checkpoint().ok_or(CheckpointError::Busy)
        });
    });
    let place = match begun.wait() {
        Ok(place) => place,
        Err(error) => return Some(Err(error)),
    };
    let frozen = match freeze.begin(Arc::clone(&place.stats)) {
        Ok(frozen) => frozen,
        Err(Over(error)) => return error.map(Err),
    };
    let mut capture = Capture::new(place.folder.clone().into());
    let is_over = || freeze.is_over();
    let taken = frozen.check().and_then(|()| capture.take(&frozen, shard.directory(), &is_over));
    if let Err(Over(error)) = freeze.thaw() {
        return error.map(Err);
    }
    let files = match taken {
        Ok(files) => files,
        Err(error) => return Some(Err(error)),
    };
    let count = files.len();
    let deleted = frozen.deleted;
    let registered = shard.on_core(move |node, id, replier| {
        spawn_change(admit_change(node, id, false), replier, async move |shard| {
            Box::pin(shard.commits.checkpoint(files, deleted, options)).await
        });
    });
    Some(registered.wait().map_err(CheckpointError::from).map(|committed| Checkpointed {
        committed,
        files: count,
        linked: capture.linked,
        bytes_copied: capture.bytes_copied,
    }))
}

/// Guard of the thread that makes a checkpoint. It thaws the engine if the thread panics.
struct Holder(Arc<Freeze>);

impl Drop for Holder {
    fn drop(&mut self) {
        self.0.desert();
    }
}
