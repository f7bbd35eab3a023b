//! Steps that each holder of a stream has to take, and the pieces that are still in memory. Pure.
//!
//! A *position* counts the bytes of all contents of the stream, and an *offset* those of one content.

use std::collections::VecDeque;

use super::message::Step;
use crate::base::ids::{Digest, LogIndex};
use crate::base::limits::CHUNK_BYTES;
use crate::uring::Buffer;

/// Length and root of a complete content.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Digested {
    pub(crate) bytes: u64,
    pub(crate) root: Digest,
}

/// Everything that the proposer has fed into a stream so far.
#[derive(Default)]
pub(super) struct Script {
    /// Bytes for which each holder is asked before the first content.
    pub(super) room: Option<u64>,
    contents: Vec<Content>,
    /// The latest pieces, without a gap, each with its position.
    pieces: VecDeque<(u64, Buffer)>,
    /// Position after the last piece.
    bytes: u64,
    /// Latest `since` for which the holders are asked.
    pub(super) since: Option<LogIndex>,
    pub(super) ending: Option<Ending>,
}

struct Content {
    first: Step,
    start: u64,
    end: Option<Digested>,
}

/// Knowledge of the proposer when it lets a stream go.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Ending {
    /// No entry names the contents, and none will.
    Unused,
    /// All entries of the stream are decided, and this is the last one that names the contents.
    Committed(LogIndex),
    /// An entry may still commit. Only a sweep frees the drafts.
    InDoubt,
}

/// Place of one lane in the script.
#[derive(Default)]
pub(super) struct Cursor {
    pub(super) content: usize,
    /// Position of the next piece. The lane advances it.
    pub(super) position: u64,
    has_asked_for_room: bool,
    is_begun: bool,
    asked: Option<LogIndex>,
    is_released: bool,
}

impl Cursor {
    /// Returns whether the lane has asked for a confirmation.
    pub(super) fn has_asked(&self) -> bool {
        self.asked.is_some()
    }
}

impl Script {
    pub(super) fn begin(&mut self, first: Step) {
        debug_assert!(self.since.is_none(), "a confirmation covers all contents");
        debug_assert!(self.contents.is_empty() || self.last_end().is_some());
        self.contents.push(Content { first, start: self.bytes, end: None });
    }

    pub(super) fn push(&mut self, piece: Buffer) {
        let position = self.bytes;
        self.bytes += piece.filled().len() as u64;
        self.pieces.push_back((position, piece));
    }

    /// Ends the last content, unless it has ended.
    pub(super) fn end(&mut self, content: Digested) {
        self.contents.last_mut().expect("a content has begun").end.get_or_insert(content);
    }

    /// Frees the pieces that end at or before a position.
    pub(super) fn free_to(&mut self, position: u64) {
        while self.pieces.pop_front_if(|(at, piece)| *at + piece.filled().len() as u64 <= position).is_some()
        {
        }
    }

    /// Returns the piece at a position, if it is still in memory.
    pub(super) fn piece(&mut self, position: u64) -> Option<Buffer> {
        let at = self.piece_at(position)?;
        Some(self.pieces[at].1.share())
    }

    /// Returns the next step of a lane, or `Some(None)` if there will be none. Returns `None` if the lane has to wait.
    pub(super) fn next(&self, cursor: &mut Cursor) -> Option<Option<Step>> {
        let is_unused = self.ending == Some(Ending::Unused);
        if cursor.is_released || (is_unused && cursor.asked.is_none()) {
            return Some(None);
        }
        if let Some(bytes) = self.room.filter(|_| !cursor.has_asked_for_room) {
            cursor.has_asked_for_room = true;
            return Some(Some(Step::Ask(bytes)));
        }
        if let Some(content) = self.contents.get(cursor.content) {
            if !cursor.is_begun {
                cursor.is_begun = true;
                return Some(Some(content.first.clone()));
            }
            if cursor.position < self.end_of(cursor.content) {
                return Some(Some(Step::Data { offset: cursor.position - content.start }));
            }
            let end = content.end?;
            cursor.content += 1;
            cursor.is_begun = false;
            return Some(Some(Step::End(end)));
        }
        if cursor.asked != self.since {
            cursor.asked = self.since;
            return Some(self.since.map(Step::Confirm));
        }
        let decided_by = match self.ending? {
            Ending::Unused => LogIndex(0),
            Ending::Committed(index) => index,
            Ending::InDoubt => return Some(None),
        };
        cursor.is_released = true;
        Some(Some(Step::Release(decided_by)))
    }

    /// Returns the length of a lane's next piece. One that has left the memory ends where those in memory begin.
    pub(super) fn piece_bytes(&self, cursor: &Cursor) -> usize {
        if let Some(at) = self.piece_at(cursor.position) {
            return self.pieces[at].1.filled().len();
        }
        let end = self.end_of(cursor.content).min(self.first_in_memory());
        (end - cursor.position).min(CHUNK_BYTES as u64) as usize
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn first_in_memory(&self) -> u64 {
        self.pieces.front().map_or(self.bytes, |(position, _)| *position)
    }

    /// Returns the position at which the last content begins.
    pub(super) fn last_start(&self) -> u64 {
        self.contents.last().map_or(0, |content| content.start)
    }

    pub(super) fn last_end(&self) -> Option<Digested> {
        self.contents.last()?.end
    }

    /// Returns whether the contents that have begun are known to end within so many bytes.
    pub(super) fn ends_within(&self, bytes: u64) -> bool {
        let Some(last) = self.contents.last() else { return false };
        let told = if let Step::Begin { expected_bytes } = last.first { expected_bytes } else { None };
        last.end
            .map(|end| end.bytes)
            .or(told)
            .is_some_and(|length| last.start.saturating_add(length) <= bytes)
    }

    pub(super) fn is_join(&self) -> bool {
        self.contents.last().is_some_and(|content| matches!(content.first, Step::Join(_)))
    }

    fn piece_at(&self, position: u64) -> Option<usize> {
        self.pieces.binary_search_by_key(&position, |(at, _)| *at).ok()
    }

    fn end_of(&self, content: usize) -> u64 {
        self.contents.get(content + 1).map_or(self.bytes, |next| next.start)
    }
}
