//! Makes this node the writer of a log.
//!
//! Every opening of a file names the epoch of a file that exists. So a node that was paused neither takes a later file
//! nor creates a trimmed one again. A log without a growing file has no such epoch, and gets the anchor for that.

use std::collections::BTreeMap;

use super::checkpoint::Checkpoint;
use super::files::{ANCHOR, Files, left};
use super::rotate::{check, end_file, spawn_rotation, spawn_seal};
use super::writer::Log;
use crate::base::ids::Nanos;
use crate::handles::shard::Shard;
use crate::handles::tail::Tail;
use crate::shard::growing::CheckedLog;
use crate::shard::types::batch::Batch;
use crate::shard::types::log::{LogError, LogOptions, LogPosition};
use crate::shard::types::reply::Reply;
use crate::shard::types::tail::{TailError, TailOptions};
use crate::shard::{self};
use crate::state::growing_rules::LOG_HEADER_BYTES;
use crate::uring::{Core, deadline};

impl Shard {
    /// Makes this node the writer of the log `name`, and creates the log if there is none. The name is a folder in the
    /// shard's directory. The log has every record that was acknowledged to an earlier writer, on any node. Those
    /// writers get no more acknowledgements.
    ///
    /// If the writer lease is on, the call waits until this node holds it. If the reply is dropped, no writer stays.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use ringway::{Batch, LogError, LogOptions, Shard, block_on};
    /// # fn write(shard: &Shard) -> Result<(), LogError> {
    /// let log = shard.open_log("wal", LogOptions::default()).wait()?;
    /// let mut replay = log.replay(log.checkpoint());
    /// while let Some(record) = block_on(replay.next(Duration::from_secs(5)))? {
    ///     println!("{} bytes before {}", record.bytes.len(), record.position);
    /// }
    /// let position = log.append(b"a record").wait()?;
    /// log.commit(Batch::new().put("tables/17.sst", "its effect").covers(position)).wait()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn open_log(&self, name: impl Into<String>, options: LogOptions) -> Reply<Log, LogError> {
        Files { shard: self.clone(), name: name.into() }.on_core(move |files, shard, replier| {
            let is_dropped = replier.watch();
            async move { open(files, &shard, options, &is_dropped).await }
        })
    }
}

async fn open(
    files: Files,
    shard: &shard::Shard,
    options: LogOptions,
    is_dropped: &dyn Fn() -> bool,
) -> Result<Log, LogError> {
    files.check_name()?;
    let until = Core::current().now().plus(options.open_timeout);
    files.list(shard, until).await?;
    let (mut tails, last_sealed) = fence(&files, shard, until, is_dropped).await?;
    let last_epoch = tails.values().last().expect("the fence holds a file").epoch();
    let anchor = tails.remove(&ANCHOR);
    let last = tails.keys().last().copied().unwrap_or_default().max(last_sealed);
    // No earlier writer can commit any more.
    let checkpoint = Checkpoint::of(&files, &shard.replica.manifest())?;
    // Records may be lost with the consent of an operator. Later ones must not get positions that count as covered.
    let covered = checkpoint.position;
    let last = last.max(checkpoint.id.map_or(0, |_| covered.file));
    let mut covered_bytes =
        shard.replica.manifest().by_path(&files.path(covered.file)).map_or(0, |file| file.bytes);
    let mut ended = Vec::new();
    let mut present = None::<(LogPosition, Tail)>;
    for (number, tail) in tails {
        let CheckedLog { len, is_ended } = check(shard, &tail).await?;
        // The bytes may be on this node alone. A replay and a later file need them on a majority.
        tail.wait_majority(left(until)).await?;
        if number == covered.file {
            covered_bytes = len;
        }
        match &present {
            None if is_ended => ended.push(tail),
            None if number == covered.file && len < covered.offset => {
                deadline(until, end_file(&tail)).await.map_err(|_| LogError::TimedOut)??;
                ended.push(tail);
            }
            None if number > last_sealed => present = Some((LogPosition::new(number, len), tail)),
            // The last writer has opened the next file, and has not ended its present one.
            Some(_) if len == 0 => {}
            None => return Err(LogError::Damaged { path: files.path(number), offset: len }),
            Some((end, _)) => {
                return Err(LogError::Damaged { path: files.path(end.file), offset: end.offset });
            }
        }
    }
    let (end, tail) = match present {
        Some(present) => present,
        None => {
            let options = TailOptions::default().owned().next_to(last_epoch).within(left(until));
            (LogPosition::new(last + 1, 0), files.shard.open_tail(files.path(last + 1), options).await?)
        }
    };
    if let Some(anchor) = anchor {
        files.shard.admin().remove_tail(anchor.path(), left(until)).await?;
    }
    let log = Log::new(files, options, tail, end, checkpoint);
    ended.into_iter().for_each(|tail| spawn_seal(shard, tail, log.shared()));
    spawn_rotation(shard, log.shared());
    // Readers could not begin at a checkpoint whose place is gone.
    let is_next = checkpoint.id.is_some() && end == LogPosition::new(covered.file + 1, 0);
    if is_next && covered_bytes < covered.offset + LOG_HEADER_BYTES as u64 {
        let moved = log.commit(Batch::new().covers(end));
        deadline(until, moved).await.map_err(|_| LogError::TimedOut)??;
    }
    Ok(log)
}

/// Opens the growing files in order, until a fresh listing has no other. An earlier writer cannot create a file from
/// then on. Returns at least one file, and the number of the last sealed one.
async fn fence(
    files: &Files,
    shard: &shard::Shard,
    until: Nanos,
    is_dropped: &dyn Fn() -> bool,
) -> Result<(BTreeMap<u64, Tail>, u64), LogError> {
    let mut tails = BTreeMap::<u64, Tail>::new();
    while !is_dropped() {
        let listing = files.list(shard, until).await?;
        tails.retain(|number, _| listing.growing.contains_key(number));
        let options = TailOptions::default().owned().within(left(until));
        let (number, options) = match listing.growing.iter().find(|(number, _)| !tails.contains_key(number)) {
            Some((number, epoch)) => (*number, options.next_to(*epoch)),
            None if tails.is_empty() => (ANCHOR, options),
            None => return Ok((tails, listing.sealed.last().copied().unwrap_or_default())),
        };
        match files.shard.open_tail(files.path(number), options).await {
            Ok(tail) => _ = tails.insert(number, tail),
            // The listing is out of date.
            Err(TailError::Superseded { .. } | TailError::Removed) if left(until).0 > 0 => {}
            Err(TailError::Registered) if number != ANCHOR && left(until).0 > 0 => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(LogError::Stopped)
}
