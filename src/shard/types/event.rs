//! Events of a shard on one node: changes of its manifest, of its segments on this node, and of its Raft role.

use std::fmt;
use std::str::FromStr;

use crate::base::error::convertible;
use crate::base::ids::{LogIndex, NodeId, SegmentId};
use crate::raft::GroupRole;

/// Position in the event log of a shard on one node. A consumer that stores its cursor continues from there, after a
/// restart of the node or of the consumer. That works for as long as the node keeps the events after the cursor: it
/// keeps about the latest 100,000.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct EventCursor {
    /// Random id of the node's start that recorded the event before this position.
    pub life: u64,
    /// Number of events before this position, counted over all starts.
    pub number: u64,
}

/// Event on this node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Event {
    /// Position after this event. Pass it to `Shard::follow` to get the next events.
    pub cursor: EventCursor,
    /// Log index that the node had applied at the time of the event.
    pub applied: LogIndex,
    /// Segment that the event is about; `None` for `EventKind::RoleChanged` and `EventKind::RootWasEmpty`.
    pub segment: Option<EventSegment>,
    /// Kind of the event.
    pub what: EventKind,
}

/// Segment that an event is about.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EventSegment {
    /// Id of the segment.
    pub id: SegmentId,
    /// Path of the segment.
    pub path: String,
}

/// Kind of an event.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum EventKind {
    /// The segment was registered under a path that is new in the manifest.
    Registered,
    /// The segment replaced the previous content of its path in the manifest.
    Updated,
    /// The segment was removed from the manifest.
    Deleted {
        /// Reason that the caller gave for the deletion.
        reason: String,
    },
    /// The segment's file is stored on this node, verified and durable. If the node was killed, some of these events
    /// are repeated.
    Installed,
    /// The segment's file on this node is missing or damaged. The node fetches it again.
    Damaged,
    /// The segment's file is stored on this node again, verified and durable.
    Repaired,
    /// No source was able to serve the segment so far. The node keeps trying.
    Unavailable {
        /// Reason, in a word.
        why: String,
    },
    /// This node's role in the shard's Raft group, or the group's leader, has changed.
    RoleChanged {
        /// Role of this node.
        role: GroupRole,
        /// Leader of the group, if known.
        leader: Option<NodeId>,
    },
    /// The node's data root was empty although the cluster knew the node, as when a disk is not mounted. All segments
    /// are fetched again.
    RootWasEmpty,
}

/// Error of parsing an [`EventCursor`]: the text is not one that a cursor displays.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
#[error("the text is not an event cursor")]
pub struct ParseCursorError;

convertible!(ParseCursorError, InvalidInput);

impl FromStr for EventCursor {
    type Err = ParseCursorError;

    /// Reads what `Display` writes, so that a consumer can store its cursor as text.
    fn from_str(text: &str) -> Result<Self, ParseCursorError> {
        let cursor = text.split_once(':').and_then(|(life, number)| {
            Some(Self { life: u64::from_str_radix(life, 16).ok()?, number: number.parse().ok()? })
        });
        cursor.filter(|cursor| cursor.to_string() == text).ok_or(ParseCursorError)
    }
}

impl fmt::Display for EventCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}:{}", self.life, self.number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_parses_only_what_it_displays() {
        let cursor = EventCursor { life: 0xab, number: 17 };
        assert_eq!(cursor.to_string().parse(), Ok(cursor));
        for text in
            ["", "17", "ab:17", "00000000000000ab:+17", "00000000000000AB:17", "00000000000000ab:17:1"]
        {
            assert_eq!(text.parse::<EventCursor>(), Err(ParseCursorError), "{text}");
        }
    }
}
