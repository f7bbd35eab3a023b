//! Questions about a member's trash, and the pages that answer them. docs/internals/formats.md has the layouts.

use super::kept::{KeptNotes, read_kept};
use crate::base::ids::{Digest, LogIndex, SegmentId, ShardId};
use crate::base::limits::{CHUNK_BYTES, PAGE_ENTRIES_MAX};
use crate::node::state::core_node::CoreNode;
use crate::node::state::request::{Request, ask_shard};
use crate::shard::Shard;
use crate::shard::types::error::LocateError;
use crate::shard::types::trash::TrashError;
use crate::store::segment::{SegmentVersion, TrashNote, TrashState};
use crate::uring::{Errno, MailSender};

/// Question about the trash of one shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TrashQuestion {
    /// Asks for the notes after a version, or for the first ones. The answer is a `Page`.
    List(ShardId, Option<SegmentVersion>),
    /// Asks for up to one chunk of a file, from an offset. The answer is its bytes.
    Read(ShardId, SegmentVersion, u64),
    /// Asks for the kept versions after an id, or for the first ones. The answer is a `KeptNotes`.
    Kept(ShardId, Option<SegmentId>),
}

/// Some notes of one node, in the order of their versions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Page {
    pub(crate) has_more: bool,
    /// Whether an engine on the node owns the shard's directory.
    pub(crate) is_watched: bool,
    pub(crate) notes: Vec<(TrashNote, TrashState)>,
}

const STATES: [TrashState; 3] = [TrashState::Expected, TrashState::Kept, TrashState::Dropped];

impl TrashQuestion {
    pub(crate) fn encode(self) -> Vec<u8> {
        let none = SegmentVersion { id: SegmentId { index: LogIndex(0), ordinal: 0 }, root: Digest([0; 32]) };
        let (kind, shard, SegmentVersion { id, root }, offset) = match self {
            Self::List(shard, None) => (0_u32, shard, none, 0),
            Self::List(shard, Some(after)) => (1, shard, after, 0),
            Self::Read(shard, version, offset) => (2, shard, version, offset),
            Self::Kept(shard, after) => {
                (3, shard, SegmentVersion { id: after.unwrap_or_default(), ..none }, 0)
            }
        };
        let words = [kind, shard.0, id.ordinal].map(u32::to_le_bytes);
        [words.as_flattened(), &id.index.0.to_le_bytes(), &offset.to_le_bytes(), &root.0].concat()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let word = |at: usize| Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?));
        let number = |at: usize| Some(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?));
        let id = SegmentId { index: LogIndex(number(12)?), ordinal: word(8)? };
        let shard = ShardId(word(4)?);
        let version = SegmentVersion { id, root: Digest(bytes.get(28..)?.try_into().ok()?) };
        match word(0)? {
            0 => Some(Self::List(shard, None)),
            1 => Some(Self::List(shard, Some(version))),
            2 => Some(Self::Read(shard, version, number(20)?)),
            3 => Some(Self::Kept(shard, Some(id).filter(|id| *id != SegmentId::default()))),
            _ => None,
        }
    }
}

impl Page {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![u8::from(self.has_more), u8::from(self.is_watched)];
        for (note, state) in &self.notes {
            out.extend((0_u8..).zip(STATES).find(|(_, known)| known == state).map(|(number, _)| number));
            note.encode(&mut out);
        }
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let ([has_more, is_watched], mut bytes) = bytes.split_first_chunk()?;
        let mut notes = Vec::new();
        while let Some((state, frame)) = bytes.split_first() {
            let (note, rest) = TrashNote::decode(frame)?;
            notes.push((note, *STATES.get(usize::from(*state))?));
            bytes = rest;
        }
        Some(Self { has_more: *has_more != 0, is_watched: *is_watched != 0, notes })
    }
}

/// Answers a question about this node's trash, of its own program or of another member.
pub(crate) async fn answer_question(node: &CoreNode, question: &[u8]) -> Result<Vec<u8>, TrashError> {
    match TrashQuestion::decode(question).ok_or_else(|| TrashError::failed("the question is not valid"))? {
        TrashQuestion::List(shard, after) => Ok(page(node, shard, after).encode()),
        TrashQuestion::Read(shard, version, offset) => {
            let trashed = match &node.trash {
                Some(trash) => trash.read(shard, version, offset).await,
                None => Err(Errno::NOT_FOUND),
            };
            if trashed != Err(Errno::NOT_FOUND) {
                return trashed.map_err(TrashError::failed);
            }
            let read = async move |shard: &Shard| read_kept(shard, version.root, offset).await;
            match ask_shard(core_of(node, shard)?, shard, read).await {
                Err(LocateError::NotFound | LocateError::Elsewhere(_)) => {
                    Err(TrashError::failed(Errno::NOT_FOUND))
                }
                read => read.map_err(TrashError::failed),
            }
        }
        TrashQuestion::Kept(shard, after) => {
            let list = async move |shard: &Shard| Ok(KeptNotes::of(shard, after).encode());
            match ask_shard(core_of(node, shard)?, shard, list).await {
                Err(LocateError::Elsewhere(_)) => Ok(KeptNotes::default().encode()),
                page => page.map_err(TrashError::failed),
            }
        }
    }
}

fn core_of(node: &CoreNode, shard: ShardId) -> Result<&MailSender<Request>, TrashError> {
    let config = &node.parts.config;
    let core =
        (shard.0 < config.shards).then(|| &node.parts.cores[usize::from(config.core_of(shard.group()))]);
    core.ok_or_else(|| TrashError::failed("there is no such shard"))
}

fn page(node: &CoreNode, shard: ShardId, after: Option<SegmentVersion>) -> Page {
    let Some(trash) = &node.trash else { return Page::default() };
    let mut notes = Vec::new();
    let mut bytes = 0;
    let has_more = trash.index().look_after(shard, after, &mut |note, state| {
        bytes +=
            note.path.len() + note.labels.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
        notes.push((note.clone(), state));
        notes.len() < PAGE_ENTRIES_MAX && bytes < CHUNK_BYTES / 2
    });
    let is_here =
        node.admission.placement().is_none_or(|placement| placement.runs(node.parts.config.node, shard));
    Page { has_more, is_watched: is_here && trash.index().is_watched(shard), notes }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::UnixNanos;
    use crate::store::segment::TrashCause;

    #[test]
    fn questions_and_pages_read_back_and_no_truncated_question_does() {
        let version =
            SegmentVersion { id: SegmentId { index: LogIndex(9), ordinal: 3 }, root: Digest([7; 32]) };
        let shard = ShardId(5);
        let lists = [None, Some(version)].map(|after| TrashQuestion::List(shard, after));
        let kept = [None, Some(version.id)].map(|after| TrashQuestion::Kept(shard, after));
        for question in lists.into_iter().chain(kept).chain([TrashQuestion::Read(shard, version, 1 << 40)]) {
            let bytes = question.encode();
            assert_eq!(TrashQuestion::decode(&bytes), Some(question));
            assert!((0..bytes.len()).all(|end| TrashQuestion::decode(&bytes[..end]).is_none()));
        }
        let note = TrashNote::unnamed(version, TrashCause::Deleted, UnixNanos(4), 77);
        let page = Page {
            has_more: true,
            is_watched: false,
            notes: STATES.map(|state| (note.clone(), state)).into(),
        };
        let bytes = page.encode();
        assert!(
            (0..bytes.len()).all(|end| Page::decode(&bytes[..end]).is_none_or(|part| part.notes.len() < 3))
        );
        assert_eq!(Page::decode(&bytes), Some(page));
    }
}
