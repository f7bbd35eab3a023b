//! Places in a tail, and the terms in which its bytes were appended.

use std::fmt;
use std::str::FromStr;

use crate::base::error::convertible;
use crate::base::limits::{LABEL_BYTES_MAX, TAIL_SPANS_MAX};
use crate::base::wire::{CodecError, Reader, Writer};

/// Period in which one writer appended, without cutting the file in between.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Term {
    /// Number of the writer's opening. It grows with each opening of the tail, on any node.
    pub epoch: u64,
    /// Number of times that the writer has truncated the file since.
    pub generation: u64,
}

/// Place in a tail: an offset, and the term of the byte before it. A place of another term at that offset is in other
/// content.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TailPlace {
    /// Epoch of the writer.
    pub epoch: u64,
    /// Number of times that this writer had truncated the file.
    pub generation: u64,
    /// Number of bytes before the place.
    pub offset: u64,
}

/// Text that is no place in a tail.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a place in a tail has the form epoch.generation.offset, such as 12.0.4096")]
pub struct ParsePlaceError;

convertible!(ParsePlaceError, InvalidInput);

/// Terms of a copy's bytes, and its length.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct History {
    /// Terms and their first offsets, in order. A term may be empty.
    spans: Vec<(Term, u64)>,
    len: u64,
}

/// Result of looking a reader's place up in a copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Resumed {
    /// The copy has the bytes before the place.
    Here,
    /// The copy may still get the bytes before the place.
    Behind,
    /// The bytes before the place are no longer part of the tail. It agrees with what the reader has up to this place.
    Gap(TailPlace),
}

/// Reason why a history is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum HistoryError {
    /// Its bytes cannot be decoded.
    #[error("the history of a tail: {0}")]
    Codec(#[from] CodecError),
    /// Its terms or offsets do not grow.
    #[error("the terms or offsets of a tail's history do not grow")]
    Order,
}

impl Term {
    /// Generation of a writer without an engine, which neither appends nor truncates.
    const COMPLETION: u64 = u32::MAX as u64;

    /// Returns the term of a writer that only completes the copies.
    #[must_use]
    pub fn completion(epoch: u64) -> Self {
        Self { epoch, generation: Self::COMPLETION }
    }
}

impl History {
    /// Returns the history of a file that was not replicated while it grew. No writer has its epoch 0. The generation
    /// names its content, so that a reader of another content finds a gap.
    #[must_use]
    pub fn unknown(len: u64, content: u64) -> Self {
        Self { spans: vec![(Term { epoch: 0, generation: content }, 0)], len }
    }

    /// Returns the length of the copy.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Returns whether the copy has no bytes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the last term, and the offset at which it began.
    #[must_use]
    pub fn last(&self) -> (Term, u64) {
        self.spans.last().copied().unwrap_or_default()
    }

    /// Returns the value by which a new writer chooses among copies: the greatest one has every byte that a quorum has
    /// made durable.
    #[must_use]
    pub fn rank(&self) -> (Term, u64) {
        (self.last().0, self.len)
    }

    /// Begins a term at the end. If there are too many terms, forgets the older half of them.
    ///
    /// # Panics
    /// Panics if the term is not later than the last one.
    pub fn begin(&mut self, term: Term) {
        assert!(self.spans.last().is_none_or(|(last, _)| *last < term), "terms grow");
        if self.spans.len() == TAIL_SPANS_MAX {
            self.forget_terms();
        }
        self.spans.push((term, self.len));
    }

    /// Forgets terms without bytes, or else the older half. The writer of a term had all bytes before its own too, so
    /// they may have its term.
    fn forget_terms(&mut self) {
        let next: Vec<u64> = self.spans.iter().skip(1).map(|(_, start)| *start).collect();
        let mut next = next.into_iter();
        self.spans.retain(|(_, start)| next.next() != Some(*start));
        if self.spans.len() > TAIL_SPANS_MAX / 2 {
            self.spans.drain(..TAIL_SPANS_MAX / 2);
            self.spans[0].1 = 0;
        }
    }

    /// Appends bytes in the last term, up to this length.
    ///
    /// # Panics
    /// Panics if the copy would shrink.
    pub fn extend(&mut self, len: u64) {
        assert!(len >= self.len && (!self.spans.is_empty() || len == 0), "only a term appends");
        self.len = len;
    }

    /// Returns the history of the first `len` bytes.
    #[must_use]
    pub fn prefix(&self, len: u64) -> Self {
        let len = len.min(self.len);
        Self { spans: self.spans.iter().filter(|(_, start)| *start <= len).copied().collect(), len }
    }

    /// Returns the number of bytes that two copies have in common. Both have everything that the writer of their last
    /// common term had up to there.
    #[must_use]
    pub fn common(&self, other: &Self) -> u64 {
        let ends = self.spans.iter().rev().map(|(term, _)| self.end_of(*term).zip(other.end_of(*term)));
        ends.flatten().next().map_or(0, |(ours, theirs)| ours.min(theirs))
    }

    /// Returns whether this copy has bytes that were appended after those of the sealed file, and that this file lacks.
    #[must_use]
    pub fn exceeds(&self, sealed: &Self) -> bool {
        self.rank() > sealed.rank() && self.len > self.common(sealed)
    }

    /// Returns the last term of an engine.
    #[must_use]
    pub fn last_of_engine(&self) -> Term {
        let mut terms = self.spans.iter().rev().map(|(term, _)| *term);
        terms.find(|term| term.generation != Term::COMPLETION).unwrap_or_default()
    }

    /// Returns whether an engine's file with this history also serves as the other copy. No later engine has written,
    /// and one of the two is a beginning of the other.
    #[must_use]
    pub fn is_continued_by(&self, other: &Self) -> bool {
        let own = self.last_of_engine();
        let theirs = other.last_of_engine();
        theirs == own || (theirs < own && self.common(other) == other.len)
    }

    /// Returns whether an engine has truncated the file in a later term than this one.
    #[must_use]
    pub fn is_truncated_after(&self, term: Term) -> bool {
        self.spans.iter().any(|(later, _)| *later > term && (1..Term::COMPLETION).contains(&later.generation))
    }

    /// Returns the end of the bytes of a term, if the copy has come to it.
    fn end_of(&self, term: Term) -> Option<u64> {
        let at = self.spans.iter().position(|(known, _)| *known == term)?;
        Some(self.spans.get(at + 1).map_or(self.len, |(_, start)| *start))
    }

    /// Returns the term of the byte at an offset, which is below the length.
    fn term_at(&self, at: u64) -> Term {
        self.spans[self.spans.partition_point(|(_, start)| *start <= at) - 1].0
    }

    /// Returns the place at an offset, which is at most the length.
    #[must_use]
    pub fn place(&self, offset: u64) -> TailPlace {
        let Term { epoch, generation } = match offset.min(self.len).checked_sub(1) {
            Some(before) => self.term_at(before),
            None => Term::default(),
        };
        TailPlace { epoch, generation, offset }
    }

    /// Looks a reader's place up.
    #[must_use]
    pub fn resume(&self, place: TailPlace) -> Resumed {
        if place.offset == 0 {
            return Resumed::Here;
        }
        let term = place.term();
        if place.offset <= self.len && self.place(place.offset) == place {
            return Resumed::Here;
        }
        if self.last().0 < term || (self.last().0 == term && self.len < place.offset) {
            return Resumed::Behind;
        }
        // The reader has the bytes of its term's writer. If this copy has that term too, both agree up to its end here.
        let end = self.end_of(term).unwrap_or(0);
        Resumed::Gap(self.place(end.min(place.offset)))
    }

    /// Appends the history's bytes (docs/internals/formats.md).
    ///
    /// # Errors
    /// There are too many terms.
    pub fn write(&self, writer: &mut Writer<'_>) -> Result<(), CodecError> {
        writer.u64(self.len);
        writer.count(self.spans.len(), TAIL_SPANS_MAX)?;
        for (term, start) in &self.spans {
            [term.epoch, term.generation, *start].into_iter().for_each(|value| writer.u64(value));
        }
        Ok(())
    }

    /// Reads a history.
    ///
    /// # Errors
    /// The bytes are no history.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, HistoryError> {
        let len = reader.u64()?;
        let mut spans = Vec::new();
        for _ in 0..reader.count(24, TAIL_SPANS_MAX)? {
            spans.push((Term { epoch: reader.u64()?, generation: reader.u64()? }, reader.u64()?));
        }
        Self::checked(spans, len)
    }

    fn checked(spans: Vec<(Term, u64)>, len: u64) -> Result<Self, HistoryError> {
        let grows = spans.is_sorted_by(|one, next| one.0 < next.0 && one.1 <= next.1);
        let is_whole = spans.first().map_or(len == 0, |(_, start)| *start == 0);
        let is_within = spans.last().is_none_or(|(_, start)| *start <= len);
        if grows && is_whole && is_within { Ok(Self { spans, len }) } else { Err(HistoryError::Order) }
    }

    /// Returns the terms that have bytes and the last term, as a text for a segment's label: `epoch.generation@start`,
    /// with commas. The oldest terms are left out if the text would leave no byte of a label free.
    #[must_use]
    pub fn to_label(&self) -> String {
        let mut label = String::new();
        let mut later = String::new();
        let mut end = u64::MAX;
        for (Term { epoch, generation }, start) in self.spans.iter().rev() {
            if *start >= end {
                continue;
            }
            let longer = format!("{epoch}.{generation}@0{later}");
            if longer.len() >= LABEL_BYTES_MAX {
                break;
            }
            (label, later, end) = (longer, format!(",{epoch}.{generation}@{start}{later}"), *start);
        }
        label
    }

    /// Reads the text of `to_label` for a segment of this length.
    #[must_use]
    pub fn from_label(text: &str, len: u64) -> Option<Self> {
        let span = |part: &str| {
            let (term, start) = part.split_once('@')?;
            let (epoch, generation) = term.split_once('.')?;
            let term = Term { epoch: epoch.parse().ok()?, generation: generation.parse().ok()? };
            Some((term, start.parse().ok()?))
        };
        let spans = text.split(',').filter(|part| !part.is_empty()).map(span).collect::<Option<_>>()?;
        Self::checked(spans, len).ok()
    }
}

impl TailPlace {
    /// Returns the term of the byte before the place.
    #[must_use]
    pub(super) fn term(self) -> Term {
        Term { epoch: self.epoch, generation: self.generation }
    }
}

impl fmt::Display for TailPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.epoch, self.generation, self.offset)
    }
}

impl FromStr for TailPlace {
    type Err = ParsePlaceError;

    fn from_str(text: &str) -> Result<Self, ParsePlaceError> {
        let mut numbers = text.splitn(3, '.').map(|part| part.parse::<u64>().ok());
        let mut next = || numbers.next().flatten().ok_or(ParsePlaceError);
        let place = Self { epoch: next()?, generation: next()?, offset: next()? };
        if place.to_string() == text { Ok(place) } else { Err(ParsePlaceError) }
    }
}
