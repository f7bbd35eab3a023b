//! Sections of this node: it tells them to the cluster, offers to write their shards, and delays their hand-overs.

use std::rc::Rc;
use std::sync::Arc;

use super::keeper::DutyKeeper;
use crate::cluster::{CommandV11, Level, Outcome, WRITER_PATIENCE, WriterOffer};
use crate::handles::engine::Shard;
use crate::ids::{Nanos, ShardId};
use crate::limits::PROPOSE_TIMEOUT;
use crate::node::control::question::propose_v11;
use crate::node::state::duty_board::DutyBoard;
use crate::problems::{Problem, ProblemKind};
use crate::uring::{Core, Priority, sleep};

/// Pause after this node has told its sections.
const RETRY: Nanos = Nanos::from_millis(500);

/// Guard that delays the hand-over of a shard's writer lease. [`Shard::delay_hand_over`] returns it.
#[derive(Debug)]
pub struct HandOverDelay(Arc<DutyBoard>, ShardId);

/// State of a shard for which this node has a section.
#[derive(Debug, Default)]
pub(crate) struct Section {
    pub(super) offer: WriterOffer,
    guards: usize,
    /// Epoch of the lease, with the time since which this node could have had a guard under it and had none.
    unguarded: Option<(u64, Nanos)>,
    hand_over: HandOver,
}

/// Phase of the hand-over, with the epoch that it ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum HandOver {
    #[default]
    Unasked,
    Asked(u64),
    Released(u64),
}

impl Shard {
    /// Tells the cluster whether this node can write a shard of [`cut_shards`](crate::engine::Builder::cut_shards).
    /// The offer counts until the next one, or until the node stops. A node without a copy may offer its files too.
    #[doc(hidden)]
    pub fn offer_writer(&self, offer: WriterOffer) {
        self.duties.with_section(self.id(), |section, _| section.offer = offer);
    }

    /// Makes a hand-over of the writer lease wait until the guard is dropped, in a shard of
    /// [`cut_shards`](crate::engine::Builder::cut_shards). Check [`writer`](Self::writer) afterwards: it returns `None`
    /// if the hand-over has gone ahead already.
    ///
    /// A holder has ten seconds to make its guard after a start, or after a time without a majority.
    #[doc(hidden)]
    #[must_use]
    pub fn delay_hand_over(&self) -> HandOverDelay {
        self.duties.with_section(self.id(), |section, _| section.guards += 1);
        HandOverDelay(Arc::clone(&self.duties), self.id())
    }
}

impl HandOverDelay {
    /// Returns whether a successor is named, and waits for this node.
    #[must_use]
    pub fn is_asked(&self) -> bool {
        self.0.with_section(self.1, |section, _| section.hand_over != HandOver::Unasked) == Some(true)
    }
}

impl Drop for HandOverDelay {
    fn drop(&mut self) {
        self.0.with_section(self.1, |section, is_held| {
            section.guards -= 1;
            // A guard that ends with the tenure has made no last cut.
            if section.guards == 0 && is_held {
                section.release();
            }
        });
    }
}

impl Section {
    /// Follows the lease. `is_confirmed` says whether it is this node's, and a majority has confirmed that lately.
    pub(super) fn follow(&mut self, epoch: u64, is_asked: bool, is_confirmed: bool, now: Nanos) {
        if !is_asked {
            self.hand_over = HandOver::Unasked;
        } else if self.hand_over != HandOver::Released(epoch) {
            self.hand_over = HandOver::Asked(epoch);
        }
        let since = self.unguarded.filter(|known| known.0 == epoch).map_or(now, |known| known.1);
        self.unguarded = (is_confirmed && self.guards == 0).then_some((epoch, since));
        if self.unguarded.is_some() && now.since(since) >= WRITER_PATIENCE {
            self.release();
        }
    }

    /// Returns whether the hand-over has gone ahead.
    pub(crate) fn is_released(&self) -> bool {
        matches!(self.hand_over, HandOver::Released(_))
    }

    fn release(&mut self) {
        if let HandOver::Asked(epoch) = self.hand_over {
            self.hand_over = HandOver::Released(epoch);
        }
    }
}

impl DutyKeeper {
    /// Begins to tell the cluster this node's sections, if it knows other ones.
    pub(super) fn tell_sections(self: &Rc<Self>) {
        let (node, machine) = (self.group.node(), self.group.machine());
        let (state, mut shards) = (machine.borrow(), self.board.sections());
        shards.retain(|shard| shard.0 < self.config.shards);
        let known = state.cut_shards().filter(|shard| state.sections(*shard).contains(&node));
        let is_due =
            state.level() >= Level::CUTS && state.node(node).is_some() && !known.eq(shards.iter().copied());
        if !is_due || self.tells_sections.replace(true) {
            return;
        }
        let (keeper, command) = (Rc::clone(self), CommandV11::Sections { node, shards });
        drop(Core::current().spawn(Priority::Urgent, async move {
            let until = Core::current().now().plus(PROPOSE_TIMEOUT);
            if let Ok(Outcome::Refused(why)) = Box::pin(propose_v11(&keeper.group, &command, until)).await {
                tracing::warn!(%why, "the cluster refuses the sections of this node");
                sleep(WRITER_PATIENCE).await;
            }
            sleep(RETRY).await;
            keeper.tells_sections.set(false);
        }));
    }

    /// Returns a problem for each section of this node that the cluster does not know.
    pub(super) fn untold_sections(&self) -> Vec<Problem> {
        let (node, machine) = (self.group.node(), self.group.machine());
        let (state, mut shards) = (machine.borrow(), self.board.sections());
        shards.retain(|shard| state.node(node).is_some() && !state.sections(*shard).contains(&node));
        let problem = |shard: ShardId| {
            let (why, remedy) = if shard.0 >= self.config.shards {
                ("the shard does not exist", "correct the number")
            } else if state.level() < Level::CUTS {
                ("cuts need level 12", "upgrade all members, then run `ringway members raise-level`")
            } else {
                ("the cluster has not noted its section", "the node asks again by itself; see its log")
            };
            let what = format!("this node cannot get the writer lease: {why}");
            Problem::new(ProblemKind::LeaseVacant, what, remedy).in_shard(shard)
        };
        shards.into_iter().map(problem).collect()
    }
}
