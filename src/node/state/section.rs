//! State of a shard for which this node can run an unchanged engine, because its configuration has a *section*
//! `[register.N]`. A guard delays the hand-over of the shard's writer lease until that engine has made its last cut.

use std::sync::Arc;

use super::duty_board::DutyBoard;
use crate::base::ids::{Nanos, ShardId};
use crate::state::cluster::{WRITER_PATIENCE, WriterOffer};

/// Guard that delays the hand-over of a shard's writer lease. `Shard::delay_hand_over` returns it.
#[derive(Debug)]
pub struct HandOverDelay(Arc<DutyBoard>, ShardId);

/// State of a shard for which this node has a section.
#[derive(Debug, Default)]
pub(crate) struct Section {
    pub(crate) offer: WriterOffer,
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

impl HandOverDelay {
    pub(crate) fn new(board: &Arc<DutyBoard>, shard: ShardId) -> Self {
        board.with_section(shard, |section, _| section.guards += 1);
        Self(Arc::clone(board), shard)
    }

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
    pub(crate) fn follow(&mut self, epoch: u64, is_asked: bool, is_confirmed: bool, now: Nanos) {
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
