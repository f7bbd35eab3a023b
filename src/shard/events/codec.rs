//! Encoding of an event (docs/internals/formats.md, section 14). The event's cursor is not part of it: the event file
//! has the cursor.

use crate::base::ids::{LogIndex, NodeId, SegmentId};
use crate::base::limits::{PATH_BYTES_MAX, REASON_BYTES_MAX};
use crate::base::wire::{CodecError, Reader, Writer};
use crate::raft::GroupRole;
use crate::shard::types::event::{Event, EventCursor, EventKind, EventSegment};

const REGISTERED: u8 = 1;
const UPDATED: u8 = 2;
const DELETED: u8 = 3;
const INSTALLED: u8 = 4;
const DAMAGED: u8 = 5;
const REPAIRED: u8 = 6;
const UNAVAILABLE: u8 = 7;
const ROLE: u8 = 8;
/// Text of `EventKind::RootWasEmpty`. Its kind is `ROLE`, because older versions refuse a file with a kind that they do
/// not know. They read that the node is a learner, which is true.
const EMPTIED: &str = "emptied";

const ROLES: [GroupRole; 5] =
    [GroupRole::Learner, GroupRole::Follower, GroupRole::Candidate, GroupRole::Leader, GroupRole::Stopped];

/// Returns the bytes of an event.
#[must_use]
pub fn encode_event(event: &Event) -> Vec<u8> {
    let (kind, role, leader, text) = match &event.what {
        EventKind::Registered => (REGISTERED, 0, None, ""),
        EventKind::Updated => (UPDATED, 0, None, ""),
        EventKind::Deleted { reason } => (DELETED, 0, None, reason.as_str()),
        EventKind::Installed => (INSTALLED, 0, None, ""),
        EventKind::Damaged => (DAMAGED, 0, None, ""),
        EventKind::Repaired => (REPAIRED, 0, None, ""),
        EventKind::Unavailable { why } => (UNAVAILABLE, 0, None, why.as_str()),
        EventKind::RootWasEmpty => (ROLE, 0, None, EMPTIED),
        EventKind::RoleChanged { role, leader } => {
            let at = ROLES.iter().position(|known| known == role).expect("all roles are listed");
            (ROLE, u8::try_from(at).expect("there are few"), *leader, "")
        }
    };
    let mut out = Vec::with_capacity(128);
    let mut writer = Writer::new(&mut out);
    writer.u8(kind);
    writer.u8(role);
    writer.zeros(2);
    writer.u64(event.applied.0);
    writer.u64(leader.map_or(0, |node| node.0));
    let none = EventSegment { id: SegmentId { index: LogIndex(0), ordinal: 0 }, path: String::new() };
    let EventSegment { id, path } = event.segment.as_ref().unwrap_or(&none);
    writer.u64(id.index.0);
    writer.u32(id.ordinal);
    let within = "the manifest has bounded it";
    writer.bytes(path.as_bytes(), PATH_BYTES_MAX).expect(within);
    writer.bytes(text.as_bytes(), REASON_BYTES_MAX).expect(within);
    out
}

/// Decodes an event, which then has this cursor.
///
/// # Errors
/// The bytes are not an event.
pub fn decode_event(bytes: &[u8], cursor: EventCursor) -> Result<Event, CodecError> {
    let mut reader = Reader::new(bytes);
    let kind = reader.u8()?;
    let role = reader.u8()?;
    reader.zeros(2)?;
    let applied = LogIndex(reader.u64()?);
    let leader = Some(NodeId(reader.u64()?)).filter(|node| node.0 != 0);
    let id = SegmentId { index: LogIndex(reader.u64()?), ordinal: reader.u32()? };
    let path = text(&mut reader, PATH_BYTES_MAX)?;
    let text = text(&mut reader, REASON_BYTES_MAX)?;
    reader.finish()?;
    let what = match kind {
        REGISTERED => EventKind::Registered,
        UPDATED => EventKind::Updated,
        DELETED => EventKind::Deleted { reason: text },
        INSTALLED => EventKind::Installed,
        DAMAGED => EventKind::Damaged,
        REPAIRED => EventKind::Repaired,
        UNAVAILABLE => EventKind::Unavailable { why: text },
        ROLE => {
            let role = *ROLES
                .get(usize::from(role))
                .ok_or(CodecError::Unknown { of: "role", found: u16::from(role) })?;
            if text == EMPTIED { EventKind::RootWasEmpty } else { EventKind::RoleChanged { role, leader } }
        }
        found => return Err(CodecError::Unknown { of: "event", found: u16::from(found) }),
    };
    let segment = (kind != ROLE).then_some(EventSegment { id, path });
    Ok(Event { cursor, applied, segment, what })
}

fn text(reader: &mut Reader<'_>, most: usize) -> Result<String, CodecError> {
    let bytes = reader.bytes(most)?;
    String::from_utf8(bytes.to_vec()).map_err(|_| CodecError::NotUtf8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_event_reads_back_and_a_truncated_one_is_refused() {
        let cursor = EventCursor { life: 3, number: 4 };
        let segment =
            Some(EventSegment { id: SegmentId { index: LogIndex(5), ordinal: 6 }, path: "a/b".to_owned() });
        let mut all: Vec<EventKind> = ROLES
            .into_iter()
            .zip([None, Some(NodeId(1)), Some(NodeId(2)), None, None])
            .map(|(role, leader)| EventKind::RoleChanged { role, leader })
            .collect();
        all.extend([
            EventKind::Registered,
            EventKind::Updated,
            EventKind::Deleted { reason: "why".to_owned() },
            EventKind::Installed,
            EventKind::Damaged,
            EventKind::Repaired,
            EventKind::Unavailable { why: "corrupt".to_owned() },
            EventKind::RootWasEmpty,
        ]);
        for what in all {
            let segment = segment
                .clone()
                .filter(|_| !matches!(what, EventKind::RoleChanged { .. } | EventKind::RootWasEmpty));
            let event = Event { cursor, applied: LogIndex(9), segment, what };
            let bytes = encode_event(&event);
            assert_eq!(decode_event(&bytes, cursor), Ok(event));
            (0..bytes.len()).for_each(|end| assert!(decode_event(&bytes[..end], cursor).is_err(), "{end}"));
            let [mut kind, mut role] = [bytes.clone(), bytes];
            kind[0] = ROLE + 1;
            assert_eq!(decode_event(&kind, cursor), Err(CodecError::Unknown { of: "event", found: 9 }));
            role[0] = ROLE;
            role[1] = 5;
            assert_eq!(decode_event(&role, cursor), Err(CodecError::Unknown { of: "role", found: 5 }));
        }
    }
}
