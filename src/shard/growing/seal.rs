//! Seals a growing file: registers it while its writer is still the latest one, and a majority has every byte.
//!
//! The registration names the writer's epoch, and the manifest refuses it after a later opening.

use std::rc::Rc;
use std::sync::Arc;

use super::advanced::Advanced;
use super::elect::no_quorum;
use super::end::{TAIL_LABEL, UNCONFIRMED, sealed_history};
use super::state::{Tails, disk};
use super::tail::Tail;
use super::writing::Writing;
use crate::base::ids::Nanos;
use crate::shard::types::change::ChangeError;
use crate::shard::types::tail::TailError;
use crate::state::growing_rules::History;
use crate::store::records::{Change, NewSegment};
use crate::uring::timeout;

/// Seal that is under way. Its writer stays for as long as the value lives.
pub(crate) struct Sealing {
    tails: Rc<Tails>,
    handle: Arc<Advanced>,
    /// `None` if an earlier seal of the same writer is registered already.
    seal: Option<Seal>,
    new: NewSegment,
}

/// State of a seal.
struct Seal {
    tail: Rc<Tail>,
    writing: Held,
    /// History of the file that is sealed, and its text for the label.
    history: History,
    label: String,
    /// Epoch of the writer.
    epoch: u64,
}

/// Writer that stays for a seal, also after its engine has dropped it.
struct Held(Rc<Writing>);

impl Drop for Held {
    fn drop(&mut self) {
        self.0.seals.set(self.0.seals.get() - 1);
    }
}

impl Sealing {
    /// Returns the change that registers the file.
    pub(crate) fn change(&self) -> Change {
        Change::Register(self.new.clone())
    }

    /// Returns the epoch of the writer, unless the file is registered already.
    pub(crate) fn epoch(&self) -> Option<u64> {
        self.seal.as_ref().map(|seal| seal.epoch)
    }

    /// Checks that the seal may still be proposed, after its file is hashed.
    pub(crate) fn confirm(&self) -> Result<(), ChangeError> {
        let Some(seal) = &self.seal else { return Ok(()) };
        let confirmed = self.tails.confirm_seal(seal);
        confirmed.map_err(|error| self.tails.seal_error(&self.new.path, &self.handle, error))
    }

    /// Returns whether the file was opened again or has ended. A new seal then goes on, or tells the reason.
    pub(crate) async fn is_outdated(&self, until: Nanos) -> bool {
        let Some(seal) = &self.seal else { return false };
        self.tails.be_current(until).await.is_ok()
            && self.tails.entry_at(&self.new.path).map(|file| file.epoch) != Some(seal.epoch)
    }
}

impl Tails {
    /// Begins to seal the file `new.path`. Waits until a majority has all of it, for as long as replicas make progress.
    /// The other replicas get their last bytes meanwhile or afterwards.
    ///
    /// Fails if this node no longer writes, the file has bytes that the engine has not given, no majority answers, or
    /// the copies differ.
    pub(crate) async fn prepare_seal(
        self: &Rc<Self>,
        mut new: NewSegment,
        epoch: u64,
        handle: &Arc<Advanced>,
        within: Nanos,
    ) -> Result<Sealing, ChangeError> {
        let begun = match self.own_seal(&new.path, handle.epoch()) {
            Some(_) => Err(TailError::Registered),
            None => self.begin_seal(&new.path, epoch, within).await,
        };
        let (label, seal) = match (self.own_seal(&new.path, handle.epoch()), begun) {
            (Some(label), _) => (label, None),
            (None, Ok(seal)) => (seal.label.clone(), Some(seal)),
            (None, Err(error)) => return Err(self.seal_error(&new.path, handle, error)),
        };
        new.labels.push((TAIL_LABEL.to_owned(), label));
        Ok(Sealing { tails: Rc::clone(self), handle: Arc::clone(handle), seal, new })
    }

    /// Returns the error of a seal that its writer has refused.
    fn seal_error(&self, path: &str, handle: &Advanced, error: TailError) -> ChangeError {
        // The reason outlives the copy.
        let error = handle.ended.get().filter(|_| error == TailError::Stopped).cloned().unwrap_or(error);
        if let TailError::NotHolder { holder } = error {
            ChangeError::NotHolder { epoch: 0, holder }
        } else if matches!(error, TailError::NoQuorum { .. }) {
            ChangeError::NoLeader { last: self.replica.group().leader() }
        } else if error == TailError::DiskFull {
            ChangeError::DiskFull { why: format!("{path}: the disk of this node is full") }
        } else {
            ChangeError::File { path: path.to_owned(), why: error.to_string() }
        }
    }

    async fn begin_seal(&self, path: &str, epoch: u64, within: Nanos) -> Result<Seal, TailError> {
        let (tail, writing) = self.written(path, epoch)?;
        writing.seals.set(writing.seals.get() + 1);
        let held = Held(Rc::clone(&writing));
        writing.nudged.notify();
        if tail.is_owned() {
            self.name_owned(&tail, &writing).await?;
        }
        let file = tail.state.borrow().file.clone().ok_or(TailError::Stopped)?;
        let expected = writing.advanced.get();
        let found = file.stat().await.map_err(disk)?.bytes;
        if found != expected {
            return Err(TailError::Short { expected, found });
        }
        tail.take_advance(&writing);
        writing.wanted.set(expected);
        tail.changed.notify();
        self.until_sealable(&tail, &writing, expected, within).await?;
        let is_confirmed = Box::pin(self.compare_sealed(&tail, &writing, within)).await?;
        // The writer may have ended meanwhile, or have opened the file again.
        self.until_sealable(&tail, &writing, expected, within).await?;
        let history = tail.state.borrow().copy.history.clone();
        if history.len() != expected {
            return Err(TailError::Short { expected, found: history.len() });
        }
        let mut label = history.to_label();
        label.extend((!is_confirmed).then_some(UNCONFIRMED));
        let epoch = writing.claim.get().ballot.epoch;
        Ok(Seal { tail, writing: held, history, label, epoch })
    }

    /// Waits until a majority has so many bytes from the latest writer, for as long as replicas make progress.
    async fn until_sealable(
        &self,
        tail: &Tail,
        writing: &Writing,
        expected: u64,
        within: Nanos,
    ) -> Result<(), TailError> {
        let is_ready = || {
            let history = &tail.state.borrow().copy.history;
            let has_all =
                history.len() >= expected && writing.progress.borrow().is_durable(history, expected, None);
            match writing.ended.borrow().clone() {
                Some(why) => Some(Err(why)),
                None => (has_all && self.has_last_opening(tail, writing)).then_some(Ok(())),
            }
        };
        let received = || {
            self.replica.members().into_iter().map(|node| writing.progress.borrow().of(node).0).sum::<u64>()
        };
        let mut before = received();
        loop {
            match timeout(within, tail.changed.until(is_ready)).await {
                Ok(ready) => return ready,
                Err(_) if received() > before => before = received(),
                Err(_) => {
                    let found =
                        writing.progress.borrow().durable(&tail.state.borrow().copy.history, expected);
                    return Err(no_quorum(found, writing.voters().len() / 2 + 1));
                }
            }
        }
    }

    /// Returns the reason why a seal may not be proposed. The manifest decides by itself if this writer has registered
    /// the file already, or has opened it again.
    fn confirm_seal(
        &self,
        Seal { tail, writing: Held(writing), history, .. }: &Seal,
    ) -> Result<(), TailError> {
        let epoch = writing.claim.get().ballot.epoch;
        if self.own_seal(tail.path.as_str(), epoch).is_some() {
            return Ok(());
        }
        if let Some(why) = writing.ended.borrow().clone() {
            return Err(why);
        }
        let now = tail.state.borrow().copy.history.rank();
        match self.replica.manifest().by_path(tail.path.as_str()) {
            Some(_) => Err(TailError::Registered),
            None if now.0.epoch != history.last().0.epoch || now == history.rank() => Ok(()),
            None => Err(TailError::Short { expected: history.len(), found: now.1 }),
        }
    }

    /// Returns the label of the segment at a path, if this node's writer of this epoch has sealed it.
    fn own_seal(&self, path: &str, epoch: u64) -> Option<String> {
        let entry = self.replica.manifest().by_path(path).cloned()?;
        let is_own = entry.origin == self.replica.node && sealed_history(&entry)?.last().0.epoch == epoch;
        entry.label(TAIL_LABEL).filter(|_| is_own).map(str::to_owned)
    }
}
