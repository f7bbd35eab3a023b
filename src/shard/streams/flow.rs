//! State of one stream at its proposer, which the handle and the lanes share, and the bound on its memory.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use super::home::Home;
use super::message::{Answer, Step};
use super::script::{Cursor, Ending, Script};
use super::sink::Sink;
use super::site::{Memory, WINDOW_BYTES};
use super::stream_draft::StreamDraft;
use super::tally::{Phase, Tally};
use crate::base::digest::VerifiedChunks;
use crate::base::ids::{Nanos, NodeId};
use crate::shard::types::change::ChangeError;
use crate::uring::{Buffer, Notify};

/// Time by which a lane may outlast its put, and for which the own lane may hold a majority of the others up.
pub(super) const BEHIND_TIME_MAX: Nanos = Nanos::from_secs(2);
/// Bytes by which a lane may trail the majority, unless the put has needed it.
pub(super) const BEHIND_BYTES_MAX: u64 = 64 << 20;
/// Bytes of a shard's streams that a majority has not written, from which on each has one piece at a time.
const NEEDED_BYTES_MAX: u64 = 32 << 20;
/// Bytes that these streams keep for slower holders. These get further pieces from the own draft.
const TRAILING_BYTES_MAX: u64 = 32 << 20;

/// One stream at its proposer.
pub(super) struct Flow {
    pub(super) home: Home,
    pub(super) script: RefCell<Script>,
    pub(super) tally: RefCell<Tally>,
    /// Number of the holders' answers.
    pub(super) answers: Cell<u64>,
    /// Whether a wait for the holders has failed since the last put began.
    pub(super) has_failed: Cell<bool>,
    /// Notifies the lanes of a change of the script.
    pub(super) fed: Notify,
    /// Notifies the handle of a change of the tally.
    pub(super) answered: Notify,
    pub(super) own: Own,
    /// This stream's part of the shard's memory.
    counted: Cell<Memory>,
}

/// The proposer's own copy of a stream.
#[derive(Default)]
pub(super) struct Own {
    pub(super) sink: Sink,
    /// Drafts that have their bytes already, by the positions of their contents.
    pub(super) adopted: RefCell<BTreeMap<usize, Rc<StreamDraft>>>,
    /// Bytes of the stream that are in files of this node already.
    pub(super) stored_bytes: Cell<u64>,
    /// Chunk lists of the contents that have ended, and are yet to be flushed.
    pub(super) chunks: RefCell<VecDeque<VerifiedChunks>>,
    pub(super) error: RefCell<Option<ChangeError>>,
}

impl Flow {
    pub(super) fn new(home: Home) -> Self {
        Self {
            home,
            script: RefCell::default(),
            tally: RefCell::default(),
            answers: Cell::default(),
            has_failed: Cell::default(),
            fed: Notify::default(),
            answered: Notify::default(),
            own: Own::default(),
            counted: Cell::default(),
        }
    }

    pub(super) fn feed(&self, change: impl FnOnce(&mut Script)) {
        change(&mut self.script.borrow_mut());
        self.free_pieces();
        self.fed.notify();
    }

    /// Waits for the next step of a lane. Returns `None` at the end of the stream.
    pub(super) async fn next_step(&self, cursor: &mut Cursor) -> Option<Step> {
        self.fed.until(|| self.script.borrow().next(cursor)).await
    }

    pub(super) async fn until_ended(&self) -> Ending {
        self.fed.until(|| self.script.borrow().ending).await
    }

    /// Returns whether a holder still works on a join that no entry will name.
    pub(super) fn joins_in_vain(&self, node: NodeId) -> bool {
        let script = self.script.borrow();
        script.is_join()
            && script.ending == Some(Ending::Unused)
            && self.tally.borrow().lane(node).confirmed.is_none()
    }

    /// Advances a lane past its next piece, which has this size. Returns the piece if it is still in memory.
    pub(super) fn take_piece(&self, node: NodeId, cursor: &mut Cursor, bytes: usize) -> Option<Buffer> {
        let piece = self.script.borrow_mut().piece(cursor.position);
        cursor.position += bytes as u64;
        self.tally.borrow_mut().lane_mut(node).taken = cursor.position;
        self.free_pieces();
        piece
    }

    pub(super) fn note_answer(&self, node: NodeId, answer: &Answer) {
        let mut tally = self.tally.borrow_mut();
        let lane = tally.lane_mut(node);
        // A backlog is no failure of the holder, which the put may still need.
        lane.has_answered |= !matches!(answer, Answer::Behind | Answer::Fits);
        match answer {
            Answer::Fits => lane.fits = true,
            Answer::Written(position) => lane.written = lane.taken.min(*position),
            Answer::Confirmed(since) => {
                lane.written = lane.taken;
                lane.confirmed = Some(*since);
            }
            // The first result counts. Each other holder compares its own with that one.
            Answer::Joined(content) if self.script.borrow().is_join() => {
                self.script.borrow_mut().end(*content);
                self.fed.notify();
            }
            Answer::Joined(_) | Answer::Behind | Answer::Full | Answer::Failed(_) => {}
        }
        drop(tally);
        self.answers.update(|count| count + 1);
        self.home.terms().answers.count(node);
        self.free_pieces();
        self.answered.notify();
    }

    pub(super) fn end_lane(&self, node: NodeId, phase: Phase) {
        self.tally.borrow_mut().end_lane(node, phase);
        self.free_pieces();
        self.answered.notify();
    }

    /// Returns whether the writer may feed another piece.
    pub(super) fn has_room(&self) -> bool {
        let ahead = self.script.borrow().bytes() - self.secured();
        ahead == 0
            || (ahead < WINDOW_BYTES
                && self.home.site().memory.get().needed < self.home.site().share(NEEDED_BYTES_MAX))
    }

    /// Returns the position up to which a majority has the stream, and this node too unless its draft has failed.
    pub(super) fn secured(&self) -> u64 {
        let tally = self.tally.borrow();
        let script = self.script.borrow();
        let majority = if script.ending.is_some() { script.bytes() } else { tally.written_by_majority() };
        let own = tally.lane(self.home.terms().node);
        if own.phase == Phase::Running { majority.min(own.written) } else { majority }
    }

    /// Frees the pieces that no lane needs, and those that exceed the shard's memory for slower holders.
    fn free_pieces(&self) {
        let secured = self.secured();
        let slowest = self.tally.borrow().running().map(|(_, lane)| lane.taken).min().unwrap_or(secured);
        let of_others = self.home.site().memory.get().trailing - self.counted.get().trailing;
        let allowed = self.home.site().share(TRAILING_BYTES_MAX).saturating_sub(of_others);
        let mut script = self.script.borrow_mut();
        script.free_to(slowest.clamp(secured.saturating_sub(allowed), secured));
        let first = script.first_in_memory();
        self.count(Memory {
            needed: script.bytes() - secured.max(first),
            trailing: secured.saturating_sub(first),
        });
    }

    fn count(&self, now: Memory) {
        let before = self.counted.replace(now);
        self.home.site().memory.update(|all| Memory {
            needed: all.needed + now.needed - before.needed,
            trailing: all.trailing + now.trailing - before.trailing,
        });
    }
}

impl Drop for Flow {
    fn drop(&mut self) {
        self.count(Memory::default());
    }
}
