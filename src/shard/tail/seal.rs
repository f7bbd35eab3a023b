//! Seals a growing file: registers it while its writer is still the latest one.
//!
//! The registration is an ordinary change. After its file is hashed and right before it is proposed, a majority of the
//! voters confirms that it has every byte and has promised no later writer. The log knows no ballots, so a writer that
//! opens the file between that confirmation and the commit is not seen. `end` keeps the appends of such a writer.

use std::cell::RefCell;
use std::rc::Rc;

use futures_util::stream::{FuturesUnordered, StreamExt};

use crate::ids::{Nanos, NodeId};
use crate::journal::{Change, NewSegment};
use crate::limits::LABEL_BYTES_MAX;
use crate::tail::History;
use crate::uring::{Core, deadline, sleep, timeout};

use crate::shard::context::{Inner, Shard};
use crate::shard::proposals::error::ProposalError;
use crate::shard::tail::TAIL_LABEL;
use crate::shard::tail::end::sealed_history;
use crate::shard::tail::open::Promise;
use crate::shard::tail::state::{Tail, disk};
use crate::shard::tail::types::TailError;
use crate::shard::tail::write::Writing;

/// Time for which sealing waits for a replica that makes no progress.
const STALLED: Nanos = Nanos::from_secs(1);
/// Pause before the voters are asked again.
const RETRY: Nanos = Nanos::from_millis(100);

/// Seal that is under way. While the value lives, the registration of its file needs the confirmation of the voters.
pub struct Sealing {
    shard: Shard,
    /// `None` if an earlier seal of the same writer is registered already.
    seal: Option<Rc<Seal>>,
    new: NewSegment,
}

/// State of a seal.
pub(super) struct Seal {
    tail: Rc<Tail>,
    writing: Rc<Writing>,
    /// History of the file that is sealed.
    history: History,
    label: Option<String>,
    refusal: RefCell<Option<TailError>>,
}

impl Sealing {
    /// Returns the change that registers the file.
    #[must_use]
    pub fn change(&self) -> Change {
        Change::Register(self.new.clone())
    }

    /// Returns the reason why the change was not proposed, if the voters have not confirmed it.
    #[must_use]
    pub fn refusal(&self) -> Option<TailError> {
        self.seal.as_ref()?.refusal.borrow().clone()
    }
}

impl Drop for Sealing {
    fn drop(&mut self) {
        let Some(seal) = &self.seal else { return };
        seal.writing.seals.set(seal.writing.seals.get() - 1);
        self.shard.0.tails.seals.borrow_mut().retain(|other| !Rc::ptr_eq(other, seal));
    }
}

impl Shard {
    /// Begins to seal the file `new.path`. Waits until every replica that makes progress has all of it, so that the
    /// registration moves no bytes.
    ///
    /// # Errors
    /// This node no longer writes, or the file has bytes that the engine has not given.
    pub async fn prepare_seal(&self, mut new: NewSegment, epoch: u64) -> Result<Sealing, TailError> {
        if let Some(label) = self.0.own_seal(&new.path, epoch) {
            new.labels.push((TAIL_LABEL.to_owned(), label));
            return Ok(Sealing { shard: self.clone(), seal: None, new });
        }
        let (tail, writing) = self.written(&new.path, epoch)?;
        tail.take_advance(&writing);
        let (history, file) = {
            let state = tail.state.borrow();
            (state.copy.history.clone(), state.file.clone().ok_or(TailError::Stopped)?)
        };
        let label = Some(history.to_label()).filter(|label| label.len() <= LABEL_BYTES_MAX);
        new.labels.extend(label.clone().map(|label| (TAIL_LABEL.to_owned(), label)));
        writing.seals.set(writing.seals.get() + 1);
        let seal = Rc::new(Seal { tail, writing, history, label, refusal: RefCell::default() });
        self.0.tails.seals.borrow_mut().push(Rc::clone(&seal));
        let sealing = Sealing { shard: self.clone(), seal: Some(Rc::clone(&seal)), new };
        let (expected, found) = (seal.history.len(), file.stat().await.map_err(disk)?.bytes);
        if found != expected {
            return Err(TailError::Short { expected, found });
        }
        self.0.await_replicas(&seal).await;
        self.0.is_sealed(&seal).map(|_| sealing)
    }
}

impl Inner {
    /// Lets the voters confirm the seals among these changes.
    ///
    /// # Errors
    /// A seal must not be proposed. Its `Sealing` has the reason.
    pub(in crate::shard) async fn confirm_seals(
        &self,
        asked: &[Change],
        within: Nanos,
    ) -> Result<(), ProposalError> {
        let [Change::Register(new)] = asked else { return Ok(()) };
        let label = new.labels.iter().find(|(name, _)| name == TAIL_LABEL).map(|(_, label)| label);
        let is_asked = |seal: &&Rc<Seal>| seal.tail.path.as_str() == new.path && seal.label.as_ref() == label;
        let seals: Vec<Rc<Seal>> = self.tails.seals.borrow().iter().filter(is_asked).cloned().collect();
        let Some(seal) = seals.first() else { return Ok(()) };
        // Boxed, to keep the future of every other change small.
        let Err(refusal) = Box::pin(self.confirm_seal(seal, within)).await else { return Ok(()) };
        seals.iter().for_each(|seal| *seal.refusal.borrow_mut() = Some(refusal.clone()));
        Err(ProposalError::Changed { path: new.path.clone() })
    }

    async fn await_replicas(&self, Seal { tail, writing, history, .. }: &Seal) {
        let (len, others): (_, Vec<NodeId>) =
            (history.len(), self.members().into_iter().filter(|node| *node != self.node).collect());
        let sum = || others.iter().map(|node| writing.progress.borrow().of(*node).0.min(len)).sum::<u64>();
        while sum() != len * others.len() as u64 && !writing.is_over() {
            let before = sum();
            let moved = tail.changed.until(|| (sum() != before || writing.is_over()).then_some(()));
            if timeout(STALLED, moved).await.is_err() {
                tracing::info!(path = %tail.path, "a growing file is sealed before every replica has all of it");
                break;
            }
        }
    }

    /// Asks the voters for their promises once more. Earlier answers cannot tell of a later writer.
    async fn confirm_seal(&self, seal: &Seal, within: Nanos) -> Result<(), TailError> {
        let (until, ballot) = (Core::current().now().plus(within), seal.writing.ballot);
        while !self.is_sealed(seal)? {
            let (voters, unsealed_to) = (self.group().voters(), self.unsealed_to(&seal.tail));
            let others = voters.keys().filter(|node| **node != self.node);
            let mut asked: FuturesUnordered<_> =
                others.map(|node| self.ask_promise(*node, &seal.tail.path, ballot, unsealed_to)).collect();
            let mut found = usize::from(voters.get(&self.node) == Some(&self.incarnation));
            let needed = voters.len() / 2 + 1;
            while found < needed && !seal.writing.is_over() {
                match deadline(until, asked.next()).await {
                    Ok(Some(Promise::Given(node, history, stream))) => {
                        let is_voter = stream.peer().incarnation == voters[&node];
                        found += usize::from(is_voter && history.rank() == seal.history.rank());
                    }
                    Ok(Some(Promise::Refused(epoch))) if epoch > ballot.epoch => {
                        seal.writing.end(TailError::Superseded { epoch });
                        seal.tail.changed.notify();
                    }
                    Ok(Some(Promise::Refused(_) | Promise::None)) => {}
                    Ok(None) | Err(_) => break,
                }
            }
            drop(asked);
            if self.is_sealed(seal)? || found >= needed {
                break;
            }
            if Core::current().now() >= until {
                let count = |count| u32::try_from(count).expect("few nodes");
                return Err(TailError::NoQuorum { found: count(found), needed: count(needed) });
            }
            sleep(RETRY).await;
        }
        Ok(())
    }

    /// Returns whether this writer has registered the file already, or the reason why it may no longer do so.
    fn is_sealed(&self, Seal { tail, writing, history, .. }: &Seal) -> Result<bool, TailError> {
        if self.own_seal(tail.path.as_str(), writing.ballot.epoch).is_some() {
            return Ok(true);
        }
        if let Some(why) = writing.ended.borrow().clone() {
            return Err(why);
        }
        let now = tail.state.borrow().copy.history.rank();
        match self.group().machine().borrow().by_path(tail.path.as_str()) {
            Some(_) => Err(TailError::Registered),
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
