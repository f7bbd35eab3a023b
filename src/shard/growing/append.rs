//! Appends to a file that Ringway owns. The copy on the writer is a private one, as on every replica.
//!
//! The appends that wait form a batch. The writer sends the batch from memory while it writes it, and one durable write
//! on each node serves all of its appends.

use std::collections::VecDeque;
use std::rc::Rc;

use futures_util::future::join;

use super::state::{Tails, disk};
use super::tail::{Arriving, Tail};
use super::writing::{Acknowledge, Appends, WaitingAppend, Writing};
use crate::base::ids::Nanos;
use crate::base::limits::{LOG_ROOM_INTERVAL, TAIL_BEAT};
use crate::shard::replica::Replica;
use crate::shard::types::tail::TailError;
use crate::uring::{Core, Errno, Reach, Room, deadline, sleep, yield_now};

/// Shortest interval between two searches for appends whose time is over.
const EXPIRY_STEP: Nanos = Nanos::from_millis(10);

impl Tails {
    /// Appends bytes to an owned file. An append that is answered with `Busy`, `DiskFull` or `Invalid` is not in
    /// the file. One whose time is over stays in it.
    pub fn append(&self, path: &str, epoch: u64, bytes: Vec<u8>, within: Nanos, acknowledge: Acknowledge) {
        let (tail, writing) = match self.written(path, epoch) {
            Ok(found) => found,
            Err(error) => return acknowledge(Err(error)),
        };
        if !tail.is_owned() || bytes.is_empty() {
            let why = "an append needs bytes, and a file that Ringway owns".to_owned();
            return acknowledge(Err(TailError::Invalid { why }));
        }
        let appends = &writing.appends;
        if !appends.has_room(bytes.len()) {
            return acknowledge(Err(TailError::Busy));
        }
        if !self.has_space_for_append(appends, bytes.len()) {
            return acknowledge(Err(TailError::DiskFull));
        }
        let queued_bytes = appends.queued_bytes.get() + bytes.len();
        let end = writing.advanced.get() + queued_bytes as u64;
        let until = Core::current().now().plus(within);
        appends.queued_bytes.set(queued_bytes);
        appends.queued.borrow_mut().push_back(bytes);
        appends.waiting.borrow_mut().push_back(WaitingAppend { end, until, acknowledge });
        appends.has_queued.notify();
        if until < appends.expiry.get() {
            appends.expiry.set(until);
            appends.has_expiry.notify();
        }
    }

    /// Returns whether `append` would answer anything but `Busy` and `DiskFull` for so many bytes.
    pub(crate) fn has_room(&self, path: &str, epoch: u64, bytes: usize) -> bool {
        match self.written(path, epoch) {
            Ok((_, writing)) => {
                writing.appends.has_room(bytes) && self.has_space_for_append(&writing.appends, bytes)
            }
            Err(error) => error != TailError::Busy,
        }
    }

    fn has_space_for_append(&self, appends: &Appends, bytes: usize) -> bool {
        let need = Room::of_bytes(appends.queued_bytes() + bytes as u64);
        self.replica.reserves.files.has_room(need, Reach::IntoReserve)
    }

    /// Writes and answers the appends of a writer until it ends.
    pub(super) async fn take_appends(self: Rc<Self>, tail: Rc<Tail>, writing: Rc<Writing>) {
        join(self.write_batches(&tail, &writing), expire(&tail, &writing)).await;
    }

    /// Gives an owned file its name in the shard's directory, with every append, so that it can be registered.
    pub(super) async fn name_owned(&self, tail: &Tail, writing: &Writing) -> Result<(), TailError> {
        let is_written = || (writing.appends.queued_bytes.get() == 0 || writing.is_over()).then_some(());
        tail.changed.until(is_written).await;
        let _turn = tail.turn().await;
        if let Some(why) = writing.ended.borrow().clone() {
            return Err(why);
        }
        if tail.state.borrow().is_writer {
            return Ok(());
        }
        // A start writes the redo log's bytes only to a private copy.
        tail.flush().await.map_err(disk)?;
        self.count_own(tail, writing);
        let named = self.replica.store.lander.give_growing(&tail.folder, &tail.data(), &tail.path).await;
        let is_private = tail.folder.stat_name(&tail.data()).await != Err(Errno::NOT_FOUND);
        tail.state.borrow_mut().is_writer = !is_private;
        named.map_err(disk)
    }

    async fn write_batches(&self, tail: &Tail, writing: &Writing) {
        let appends = &writing.appends;
        loop {
            appends
                .has_queued
                .until(|| (appends.queued_bytes.get() > 0 || writing.is_over()).then_some(()))
                .await;
            // Requests that have come already join the batch, and tasks that wait for the turn get it.
            yield_now().await;
            self.replica.reserves.files.look_if_due().await;
            // While the writer opens its file again, the copy has promised the next epoch.
            let has_file = || tail.state.borrow().copy.promised == writing.claim.get().ballot;
            tail.changed.until(|| (has_file() || writing.is_over()).then_some(())).await;
            let _turn = tail.turn().await;
            tail.take_advance(writing);
            if writing.is_over() || self.replica.is_stopped() {
                return tail.end(writing, TailError::Stopped);
            }
            if has_file() {
                let batch = appends.take_batch();
                let room = Room::of_bytes(batch.len() as u64);
                let written = tail.write_batch(writing, batch, &self.replica).await;
                self.replica.reserves.files.count(room);
                match written {
                    Ok(()) => self.count_own(tail, writing),
                    Err(errno) => return tail.end(writing, disk(errno)),
                }
                tail.changed.notify();
            }
        }
    }
}

impl Tail {
    /// Offers a batch to the streams, and makes it durable here. The caller has the turn.
    async fn write_batch(&self, writing: &Writing, batch: Vec<u8>, replica: &Replica) -> Result<(), Errno> {
        let from = self.place();
        let bytes = Rc::<[u8]>::from(batch);
        let end = from.offset + bytes.len() as u64;
        writing.advanced.set(end);
        writing.wanted.set(end);
        self.extend(writing, end);
        let term = writing.progress.borrow().term();
        let to = self.place();
        let rewrites = self.state.borrow().rewrites;
        self.state.borrow_mut().arriving = Some(Arriving { from, to, bytes: Rc::clone(&bytes), rewrites });
        let mut written = self.write(from.offset, &bytes, Some(term)).await;
        // Another program has taken the reserve. The replicas may have the batch, so it keeps its place.
        while written.is_err_and(Errno::is_disk_full) && !writing.is_over() && !replica.is_stopped() {
            sleep(LOG_ROOM_INTERVAL).await;
            written = self.write(from.offset, &bytes, None).await;
        }
        self.state.borrow_mut().arriving = None;
        match written {
            Ok(true) => self.state.borrow_mut().durable = end,
            Ok(false) => self.flush_with(true).await?,
            Err(errno) => {
                let mut state = self.state.borrow_mut();
                state.copy.history = state.copy.history.prefix(from.offset);
                state.truncated_to(from.offset);
                state.rewrites += 1;
                return Err(errno);
            }
        }
        Ok(())
    }
}

/// Answers the appends whose time is over, and all others when the writer has ended.
async fn expire(tail: &Tail, writing: &Writing) {
    let appends = &writing.appends;
    loop {
        let now = Core::current().now();
        let ended = writing.ended.borrow().clone();
        let is_over = |append: &WaitingAppend| append.until <= now || ended.is_some();
        let (over, left): (VecDeque<_>, VecDeque<_>) = appends.waiting.take().into_iter().partition(is_over);
        let first = left.iter().map(|append| append.until).min().unwrap_or(Nanos(u64::MAX));
        appends.waiting.replace(left);
        for WaitingAppend { end, acknowledge, .. } in over {
            let durable = writing.progress.borrow().durable(&tail.state.borrow().copy.history, end);
            let late = TailError::TimedOut { durable: u32::try_from(durable).expect("few nodes") };
            acknowledge(Err(ended.clone().unwrap_or(late)));
        }
        if ended.is_some() {
            return;
        }
        appends.expiry.set(first.clamp(now.plus(EXPIRY_STEP), now.plus(TAIL_BEAT)));
        while !writing.is_over()
            && deadline(appends.expiry.get(), appends.has_expiry.notified()).await.is_ok()
        {}
    }
}
