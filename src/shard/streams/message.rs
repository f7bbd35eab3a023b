//! Steps of a stream and their answers, and the frames that carry them. Pure.

use std::rc::Rc;

use super::script::Digested;
use crate::base::ids::{Digest, LogIndex, SegmentId};
use crate::base::wire::{Body, Put, PutAnswer, PutReply, PutStep, Text, field_at};

/// Bytes of a segment's id in a join.
const ID_BYTES: usize = 12;

/// Step that the proposer asks of a holder. A stream has one or more contents, then its confirmations and its release.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Step {
    /// Asks whether the holder could store so many bytes. Only the first step may do so.
    Ask(u64),
    /// Begins a content whose bytes follow.
    Begin { expected_bytes: Option<u64> },
    /// Begins a content that consists of these segments.
    Join(Rc<[SegmentId]>),
    /// Carries the next piece of the content as its payload.
    Data { offset: u64 },
    /// Ends the content. The frame is authenticated, so its root vouches for the payloads.
    End(Digested),
    /// Asks the holder to keep all drafts for an entry with this `since`.
    Confirm(LogIndex),
    /// Tells that no entry after this index names the contents.
    Release(LogIndex),
}

/// Answer of a holder.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Answer {
    /// The holder could store the bytes for which it was asked.
    Fits,
    /// The holder has written so many bytes of the stream. A join repeats the number as a sign of progress.
    Written(u64),
    /// The holder has joined the parts, with this result.
    Joined(Digested),
    /// All drafts are durable, and are kept for this `since`.
    Confirmed(LogIndex),
    /// The holder has a backlog, and should get the stream only if the put needs it.
    Behind,
    /// The holder has no room.
    Full,
    /// The holder has given the stream up, for this reason.
    Failed(String),
}

impl Step {
    /// Returns the body of the step's frame. `scratch` is empty, and takes the part of variable length.
    pub(super) fn encode<'a>(&self, scratch: &'a mut Vec<u8>) -> Put<'a> {
        let (step, number) = match self {
            Self::Ask(bytes) => (PutStep::Ask, *bytes),
            Self::Begin { expected_bytes } => (PutStep::Begin, expected_bytes.unwrap_or(0)),
            Self::Join(parts) => {
                for id in parts.iter() {
                    scratch.extend(id.index.0.to_le_bytes());
                    scratch.extend(id.ordinal.to_le_bytes());
                }
                (PutStep::Join, parts.len() as u64)
            }
            Self::Data { offset } => (PutStep::Data, *offset),
            Self::End(content) => {
                scratch.extend(content.root.0);
                (PutStep::End, content.bytes)
            }
            Self::Confirm(since) => (PutStep::Confirm, since.0),
            Self::Release(index) => (PutStep::Release, index.0),
        };
        Put { step, number, bytes: scratch }
    }

    pub(super) fn decode(body: &Body<'_>) -> Option<Self> {
        let &Body::Put(Put { step, number, bytes }) = body else { return None };
        let plain = |step| bytes.is_empty().then_some(step);
        match step {
            PutStep::Ask => plain(Self::Ask(number)),
            PutStep::Begin => plain(Self::Begin { expected_bytes: (number > 0).then_some(number) }),
            PutStep::Join => {
                let (ids, rest) = bytes.as_chunks::<ID_BYTES>();
                let is_whole = rest.is_empty() && ids.len() as u64 == number;
                is_whole.then(|| Self::Join(ids.iter().map(segment_id).collect()))
            }
            PutStep::Data => plain(Self::Data { offset: number }),
            PutStep::End => digested(number, bytes).map(Self::End),
            PutStep::Confirm => plain(Self::Confirm(LogIndex(number))),
            PutStep::Release => plain(Self::Release(LogIndex(number))),
        }
    }
}

impl Answer {
    pub(super) fn encode(&self) -> PutReply<'_> {
        let reply = |answer, number, bytes| PutReply { answer, number, bytes };
        match self {
            Self::Written(bytes) => reply(PutAnswer::Written, *bytes, &[]),
            Self::Joined(content) => reply(PutAnswer::Joined, content.bytes, &content.root.0),
            Self::Confirmed(since) => reply(PutAnswer::Confirmed, since.0, &[]),
            Self::Fits => reply(PutAnswer::Fits, 0, &[]),
            Self::Behind => reply(PutAnswer::Behind, 0, &[]),
            Self::Full => reply(PutAnswer::Full, 0, &[]),
            Self::Failed(why) => reply(PutAnswer::Failed, 0, Text::clip(why).get().as_bytes()),
        }
    }

    pub(super) fn decode(body: &Body<'_>) -> Option<Self> {
        let &Body::PutReply(PutReply { answer, number, bytes }) = body else { return None };
        Some(match answer {
            PutAnswer::Written => Self::Written(number),
            PutAnswer::Joined => Self::Joined(digested(number, bytes)?),
            PutAnswer::Confirmed => Self::Confirmed(LogIndex(number)),
            PutAnswer::Fits => Self::Fits,
            PutAnswer::Behind => Self::Behind,
            PutAnswer::Full => Self::Full,
            PutAnswer::Failed => Self::Failed(Text::clip(str::from_utf8(bytes).ok()?).get().to_owned()),
        })
    }
}

fn segment_id(bytes: &[u8; ID_BYTES]) -> SegmentId {
    let index = LogIndex(u64::from_le_bytes(field_at(bytes, 0)));
    SegmentId { index, ordinal: u32::from_le_bytes(field_at(bytes, 8)) }
}

fn digested(bytes: u64, root: &[u8]) -> Option<Digested> {
    Some(Digested { bytes, root: Digest(root.try_into().ok()?) })
}
