//! Seals a growing file: registers it while its writer is still the latest one, and a majority has every byte.
//!
//! The registration of a listed file names the writer's epoch, and the manifest refuses it after a later opening. Below
//! level 10 the log knows no epochs. A majority then confirms the writer right before the proposal, and `end` keeps the
//! appends of a writer that opens the file between that confirmation and the commit.

use std::cell::RefCell;
use std::rc::Rc;

use super::advanced::Advanced;
use super::elect::no_quorum;
use super::end::sealed_history;
use super::state::{Tail, disk};
use super::write::Writing;
use crate::ids::Nanos;
use crate::journal::{Change, NewSegment};
use crate::shard::context::{Inner, Shard};
use crate::shard::proposals::ProposalError;
use crate::shard::tail::TAIL_LABEL;
use crate::tail::History;
use crate::types::tail::TailError;
use crate::uring::{Core, sleep, timeout};

/// Pause before the voters are asked again.
const RETRY: Nanos = Nanos::from_millis(100);

/// Seal that is under way. While the value lives, the registration of its file is proposed as a seal.
pub struct Sealing {
    shard: Shard,
    /// `None` if an earlier seal of the same writer is registered already.
    seal: Option<Rc<Seal>>,
    new: NewSegment,
}

/// State of a seal.
pub(super) struct Seal {
    tail: Rc<Tail>,
    writing: Held,
    /// History of the file that is sealed, and its text for the label.
    history: History,
    label: String,
    /// Epoch of the writer, if the file is listed.
    epoch: Option<u64>,
    refusal: RefCell<Option<TailError>>,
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
    #[must_use]
    pub fn change(&self) -> Change {
        Change::Register(self.new.clone())
    }

    /// Returns the reason why the change was not proposed, if the writer has ended first.
    #[must_use]
    pub fn refusal(&self) -> Option<TailError> {
        self.seal.as_ref()?.refusal.borrow().clone()
    }

    /// Returns whether the file was opened again or has ended. A new seal then goes on, or tells the reason.
    pub async fn is_outdated(&self, until: Nanos) -> bool {
        let (inner, Some(seal)) = (&self.shard.0, &self.seal) else { return false };
        inner.be_current(until).await.is_ok()
            && inner.entry_at(&self.new.path).map(|file| file.epoch) != seal.epoch
    }
}

impl Drop for Sealing {
    fn drop(&mut self) {
        let Some(seal) = &self.seal else { return };
        self.shard.0.tails.seals.borrow_mut().retain(|other| !Rc::ptr_eq(other, seal));
    }
}

impl Shard {
    /// Begins to seal the file `new.path`. Waits until a majority has all of it, for as long as replicas make progress.
    /// The other replicas get their last bytes meanwhile or afterwards.
    ///
    /// # Errors
    /// This node no longer writes, the file has bytes that the engine has not given, or no majority answers.
    pub async fn prepare_seal(
        &self,
        mut new: NewSegment,
        (epoch, handle): (u64, &Advanced),
        within: Nanos,
    ) -> Result<Sealing, TailError> {
        let begun = match self.0.own_seal(&new.path, handle.epoch()) {
            Some(_) => Err(TailError::Registered),
            None => self.begin_seal(&new.path, epoch, within).await.map(Rc::new),
        };
        let (label, seal) = match (self.0.own_seal(&new.path, handle.epoch()), begun) {
            (Some(label), _) => (label, None),
            (None, begun) => begun.map(|seal| (seal.label.clone(), Some(seal)))?,
        };
        new.labels.push((TAIL_LABEL.to_owned(), label));
        self.0.tails.seals.borrow_mut().extend(seal.clone());
        Ok(Sealing { shard: self.clone(), seal, new })
    }

    async fn begin_seal(&self, path: &str, epoch: u64, within: Nanos) -> Result<Seal, TailError> {
        let (inner, (tail, writing)) = (&self.0, self.written(path, epoch)?);
        writing.seals.set(writing.seals.get() + 1);
        let held = Held(Rc::clone(&writing));
        writing.nudged.notify();
        if tail.is_owned() {
            inner.name_owned(&tail, &writing).await?;
        }
        let (file, expected) =
            (tail.state.borrow().file.clone().ok_or(TailError::Stopped)?, writing.advanced.get());
        let found = file.stat().await.map_err(disk)?.bytes;
        if found != expected {
            return Err(TailError::Short { expected, found });
        }
        tail.take_advance(&writing);
        writing.wanted.set(expected);
        tail.changed.notify();
        let is_ready = || {
            let history = &tail.state.borrow().copy.history;
            let has_all =
                history.len() >= expected && writing.progress.borrow().is_durable(history, expected, None);
            match writing.ended.borrow().clone() {
                Some(why) => Some(Err(why)),
                None => (has_all && (!inner.lists_tails() || inner.has_last_opening(&tail, &writing)))
                    .then_some(Ok(())),
            }
        };
        let received =
            || inner.members().into_iter().map(|node| writing.progress.borrow().of(node).0).sum::<u64>();
        let mut before = received();
        loop {
            match timeout(within, tail.changed.until(is_ready)).await {
                Ok(ready) => break ready?,
                Err(_) if received() > before => before = received(),
                Err(_) => {
                    let found =
                        writing.progress.borrow().durable(&tail.state.borrow().copy.history, expected);
                    return Err(no_quorum(found, inner.voters_of(&writing).len() / 2 + 1));
                }
            }
        }
        let (history, claim) = (tail.state.borrow().copy.history.clone(), writing.claim.get());
        if history.len() != expected {
            return Err(TailError::Short { expected, found: history.len() });
        }
        let (label, epoch) = (history.to_label(), claim.id.map(|_| claim.ballot.epoch));
        Ok(Seal { tail, writing: held, history, label, epoch, refusal: RefCell::default() })
    }
}

impl Inner {
    /// Returns the epoch of the writer if these changes are the seal of a listed file.
    pub(in crate::shard) fn epoch_of_seal(&self, asked: &[Change]) -> Option<u64> {
        self.seals_of(asked).first()?.epoch
    }

    /// Checks a seal among these changes, after its file is hashed.
    ///
    /// # Errors
    /// The seal must not be proposed. Its `Sealing` has the reason.
    pub(in crate::shard) async fn confirm_seals(
        &self,
        asked: &[Change],
        within: Nanos,
    ) -> Result<(), ProposalError> {
        let seals = self.seals_of(asked);
        let Some(seal) = seals.first() else { return Ok(()) };
        // Boxed, to keep the future of every other change small.
        let Err(refusal) = Box::pin(self.confirm_seal(seal, within)).await else { return Ok(()) };
        seals.iter().for_each(|seal| *seal.refusal.borrow_mut() = Some(refusal.clone()));
        Err(ProposalError::Changed { path: seal.tail.path.as_str().to_owned() })
    }

    fn seals_of(&self, asked: &[Change]) -> Vec<Rc<Seal>> {
        let [Change::Register(new)] = asked else { return Vec::new() };
        let is_asked = |seal: &&Rc<Seal>| {
            let is_label = |(name, label): &(String, String)| name == TAIL_LABEL && *label == seal.label;
            seal.tail.path.as_str() == new.path && new.labels.iter().any(is_label)
        };
        self.tails.seals.borrow().iter().filter(is_asked).cloned().collect()
    }

    async fn confirm_seal(&self, seal: &Seal, within: Nanos) -> Result<(), TailError> {
        let (until, writing) = (Core::current().now().plus(within), &seal.writing.0);
        while !self.is_decided(seal)? && seal.epoch.is_none() {
            let confirmed = timeout(within, self.is_latest(&seal.tail, writing)).await;
            let needed = self.voters_of(writing).len() / 2 + 1;
            match confirmed.unwrap_or_else(|_| Err(no_quorum(0, needed))) {
                Ok(()) if writing.outbid.get() <= seal.history.last().0.epoch => {
                    return self.is_decided(seal).map(drop);
                }
                Err(error) if Core::current().now() >= until => return Err(error),
                Ok(()) | Err(_) => sleep(RETRY).await,
            }
        }
        Ok(())
    }

    /// Returns whether the manifest decides the seal by itself, or the reason why the seal may not be proposed. It does
    /// so if this writer has registered the file already, or has opened it again.
    fn is_decided(
        &self,
        Seal { tail, writing: Held(writing), history, .. }: &Seal,
    ) -> Result<bool, TailError> {
        let epoch = writing.claim.get().ballot.epoch;
        if self.own_seal(tail.path.as_str(), epoch).is_some() {
            return Ok(true);
        }
        if let Some(why) = writing.ended.borrow().clone() {
            return Err(why);
        }
        let now = tail.state.borrow().copy.history.rank();
        match self.group().machine().borrow().by_path(tail.path.as_str()) {
            Some(_) => Err(TailError::Registered),
            None if now.0.epoch != history.last().0.epoch => Ok(true),
            None if now != history.rank() => Err(TailError::Short { expected: history.len(), found: now.1 }),
            None => Ok(false),
        }
    }

    /// Returns the label of the segment at a path, if this node's writer of this epoch has sealed it.
    fn own_seal(&self, path: &str, epoch: u64) -> Option<String> {
        let entry = self.group().machine().borrow().by_path(path).cloned()?;
        let is_own = entry.origin == self.node && sealed_history(&entry)?.last().0.epoch == epoch;
        entry.label(TAIL_LABEL).filter(|_| is_own).map(str::to_owned)
    }
}
