//! Newtypes that every module shares: ids, log positions, times and digests.
//!
//! They are plain values without I/O. Each one checks its own format only, and displays, parses and archives itself.

mod parse;

use std::fmt;

use rkyv::rancor::Fallible;
use rkyv::{Archive, Deserialize, Place, Serialize};

pub use parse::ParseIdError;

/// Implements rkyv's traits for an id. A derive on the id itself would fill its documentation with traits that only the
/// formats need, and a derive cannot hide them. So a twin type with the same fields has the derive, and the id's own
/// implementations call the twin.
macro_rules! stored {
    ($name:ident, $module:ident::{$archived:ident, $resolver:ident}, [$($twin:tt)+], $($field:tt),+) => {
        pub(crate) use $module::{$archived, $resolver};

        mod $module {
            #[derive(rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
            #[rkyv(archived = $archived, resolver = $resolver, derive(Clone, Copy, PartialEq, Eq, Debug))]
            pub struct Twin $($twin)+
        }

        #[doc(hidden)]
        impl Archive for $name {
            type Archived = $archived;
            type Resolver = $resolver;

            fn resolve(&self, resolver: $resolver, out: Place<$archived>) {
                $module::Twin { $($field: self.$field),+ }.resolve(resolver, out);
            }
        }

        #[doc(hidden)]
        impl<S: Fallible + ?Sized> Serialize<S> for $name {
            fn serialize(&self, serializer: &mut S) -> Result<$resolver, S::Error> {
                $module::Twin { $($field: self.$field),+ }.serialize(serializer)
            }
        }

        impl<D: Fallible + ?Sized> Deserialize<$name, D> for $archived {
            fn deserialize(&self, deserializer: &mut D) -> Result<$name, D::Error> {
                let twin: $module::Twin = self.deserialize(deserializer)?;
                Ok($name { $($field: twin.$field),+ })
            }
        }
    };
}

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty), $module:ident::{$archived:ident, $resolver:ident}) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        pub struct $name(pub $inner);

        stored!($name, $module::{$archived, $resolver}, [(pub $inner);], 0);

        impl $archived {
            /// Returns the value in native byte order.
            #[must_use]
            pub fn native(self) -> $name {
                $name(self.0.to_native())
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({})"), self.0)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }
    };
}

number!(
    /// Node: one process that takes part in a cluster. The operator chooses its id, from 1.
    NodeId(u64),
    node_id::{ArchivedNodeId, NodeIdResolver}
);
number!(
    /// Raft group. Group 0 is the cluster group; the group of shard `s` is `s + 1`.
    GroupId(u32),
    group_id::{ArchivedGroupId, GroupIdResolver}
);
number!(
    /// Partition of the data, with one data directory, one Raft group and one manifest. Shards count from 0.
    ShardId(u32),
    shard_id::{ArchivedShardId, ShardIdResolver}
);
number!(
    /// Stream of one connection. The side that dialled opens it and gives it an odd number. 0 is the connection itself.
    StreamId(u32),
    stream_id::{ArchivedStreamId, StreamIdResolver}
);
number!(
    /// Raft term.
    Term(u64),
    term::{ArchivedTerm, TermResolver}
);
number!(
    /// Raft log index. 0 is before the first entry.
    LogIndex(u64),
    log_index::{ArchivedLogIndex, LogIndexResolver}
);
number!(
    /// Monotonic time of one core's clock, in nanoseconds from an arbitrary start.
    Nanos(u64),
    nanos::{ArchivedNanos, NanosResolver}
);
number!(
    /// Wall-clock time, in nanoseconds since the Unix epoch.
    UnixNanos(u64),
    unix_nanos::{ArchivedUnixNanos, UnixNanosResolver}
);

impl GroupId {
    /// The cluster group. It holds the nodes, addresses, incarnations and the shard map.
    pub const CLUSTER: Self = Self(0);

    /// Returns the shard that this group replicates, or `None` for the cluster group.
    #[must_use]
    pub fn shard(self) -> Option<ShardId> {
        self.0.checked_sub(1).map(ShardId)
    }

    /// Returns the name of the group's folder below a node's data root. The name never changes.
    #[must_use]
    pub fn folder(self) -> String {
        self.shard().map_or_else(|| "cluster".to_owned(), |shard| format!("shard-{:04}", shard.0))
    }
}

/// Name of one group's server on one node. Logs, status and metrics use this name only, and it never changes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ServerId {
    /// Node that hosts the server.
    pub node: NodeId,
    /// Raft group that the server belongs to.
    pub group: GroupId,
}

impl fmt::Display for ServerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.node, self.group.folder())
    }
}

impl ServerId {
    /// Parses the output of `Display`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (node, group) = text.split_once('@')?;
        let group = match group.strip_prefix("shard-") {
            Some(shard) => GroupId(shard.parse::<u32>().ok()?.checked_add(1)?),
            None if group == "cluster" => GroupId::CLUSTER,
            None => return None,
        };
        let id = Self { node: NodeId(node.parse().ok()?), group };
        (id.to_string() == text).then_some(id)
    }
}

impl ShardId {
    /// Returns the Raft group of this shard.
    #[must_use]
    pub fn group(self) -> GroupId {
        GroupId(self.0 + 1)
    }
}

impl Nanos {
    /// One millisecond.
    pub const MILLISECOND: Self = Self(1_000_000);
    /// One second.
    pub const SECOND: Self = Self(1_000_000_000);

    /// Returns the length of `count` milliseconds.
    #[must_use]
    pub const fn from_millis(count: u64) -> Self {
        Self(count.saturating_mul(1_000_000))
    }

    /// Returns the length of `count` seconds.
    #[must_use]
    pub const fn from_secs(count: u64) -> Self {
        Self(count.saturating_mul(1_000_000_000))
    }

    /// Returns the instant that is `length` later, or the greatest one that fits.
    #[must_use]
    pub const fn plus(self, length: Self) -> Self {
        Self(self.0.saturating_add(length.0))
    }

    /// Returns the time from `earlier` to this instant, or zero if `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Self {
        Self(self.0.saturating_sub(earlier.0))
    }
}

impl From<Nanos> for std::time::Duration {
    fn from(length: Nanos) -> Self {
        Self::from_nanos(length.0)
    }
}

impl From<std::time::Duration> for Nanos {
    /// Converts a length of time. The greatest result is 584 years.
    fn from(length: std::time::Duration) -> Self {
        Self(u64::try_from(length.as_nanos()).unwrap_or(u64::MAX))
    }
}

macro_rules! bytes {
    ($(#[$doc:meta])* $name:ident($len:literal), $module:ident::{$archived:ident, $resolver:ident}) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        pub struct $name(pub [u8; $len]);

        stored!($name, $module::{$archived, $resolver}, [(pub [u8; $len]);], 0);

        impl $archived {
            /// Returns the value as an id.
            #[must_use]
            pub fn native(self) -> $name {
                $name(self.0)
            }
        }

        impl $name {
            /// Size in bytes, on disk and on the wire.
            pub const BYTES: usize = $len;

            /// Parses lower- or upper-case hexadecimal of exactly this size.
            #[must_use]
            pub fn from_hex(text: &str) -> Option<Self> {
                hex_decode(text).map(Self)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                let mut digits = [0; 2 * $len];
                hex::encode_to_slice(self.0, &mut digits).map_err(|_| fmt::Error)?;
                f.write_str(std::str::from_utf8(&digits).map_err(|_| fmt::Error)?)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({})"), self)
            }
        }
    };
}

bytes!(
    /// SHA-256 digest of a leaf, a chunk, a segment's root, or a flat file.
    Digest(32),
    digest::{ArchivedDigest, DigestResolver}
);
bytes!(
    /// Id of a cluster. The bootstrap draws it at random, once.
    ClusterId(16),
    cluster_id::{ArchivedClusterId, ClusterIdResolver}
);
bytes!(
    /// Incarnation of a data root, drawn at random when the root is created. A node that returns with another
    /// incarnation is not the old voter.
    Incarnation(16),
    incarnation::{ArchivedIncarnation, IncarnationResolver}
);
bytes!(
    /// Durable session of a proposer, within which its proposals are numbered. The id consists of the proposer's node
    /// and eight random bytes.
    SessionId(16),
    session_id::{ArchivedSessionId, SessionIdResolver}
);

impl SessionId {
    /// Returns the id of a new session of `node`. The random bytes in `chance` distinguish it from the node's other
    /// sessions.
    #[must_use]
    pub fn of(node: NodeId, chance: [u8; 8]) -> Self {
        let mut id = Self::default();
        id.0[..8].copy_from_slice(&node.0.to_le_bytes());
        id.0[8..].copy_from_slice(&chance);
        id
    }

    /// Returns the node that proposes in this session.
    #[must_use]
    pub fn node(self) -> NodeId {
        let mut node = [0; 8];
        node.copy_from_slice(&self.0[..8]);
        NodeId(u64::from_le_bytes(node))
    }
}

/// Last entry of one group's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogEnd {
    /// Id of the group.
    pub group: GroupId,
    /// Term of the entry.
    pub term: Term,
    /// Index of the entry.
    pub index: LogIndex,
}

stored!(
    LogEnd,
    log_end::{ArchivedLogEnd, LogEndResolver},
    [{ pub group: crate::base::ids::GroupId, pub term: crate::base::ids::Term, pub index: crate::base::ids::LogIndex }],
    group,
    term,
    index
);

/// Id of a segment: the log index of the entry that registered it, and its position in that entry's batch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct SegmentId {
    /// Log index of the registering entry.
    pub index: LogIndex,
    /// Position in the entry's batch, from 0.
    pub ordinal: u32,
}

stored!(
    SegmentId,
    segment_id::{ArchivedSegmentId, SegmentIdResolver},
    [{ pub index: crate::base::ids::LogIndex, pub ordinal: u32 }],
    index,
    ordinal
);

impl SegmentId {
    /// Returns a number that orders like the id. A sort compares such numbers without a branch.
    #[inline]
    pub(crate) fn number(self) -> u128 {
        u128::from(self.index.0) << 64 | u128::from(self.ordinal)
    }
}

impl fmt::Display for SegmentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.index, self.ordinal)
    }
}

impl ArchivedSegmentId {
    /// Returns the value in native byte order.
    #[must_use]
    pub fn native(self) -> SegmentId {
        SegmentId { index: self.index.native(), ordinal: self.ordinal.to_native() }
    }
}

impl SegmentId {
    /// Greatest id.
    pub const MAX: Self = Self { index: LogIndex(u64::MAX), ordinal: u32::MAX };

    /// Distance of a kept version's ordinal from that of its operation. No operation has such an ordinal.
    pub(crate) const KEPT_ORDINALS_FROM: u32 = 10_000;

    /// Returns whether this is the id of a bucket's kept version, if it is that of a manifest's entry. A pull and the
    /// trash make up ids with any ordinal.
    #[must_use]
    pub fn is_kept(self) -> bool {
        self.ordinal >= Self::KEPT_ORDINALS_FROM
    }

    /// Parses the output of `Display`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (index, ordinal) = text.split_once('.')?;
        let id = Self { index: LogIndex(index.parse().ok()?), ordinal: ordinal.parse().ok()? };
        (id.to_string() == text).then_some(id)
    }
}

/// Parses lower- or upper-case hexadecimal of exactly `N` bytes.
pub(crate) fn hex_decode<const N: usize>(text: &str) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    hex::decode_to_slice(text, &mut bytes).ok().map(|()| bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hexadecimal_round_trips_and_refuses_other_lengths() {
        let id = ClusterId([0xab; 16]);
        assert_eq!(ClusterId::from_hex(&id.to_string()), Some(id));
        assert_eq!(ClusterId::from_hex("ab"), None);
        assert_eq!(ClusterId::from_hex(&"+a".repeat(16)), None);
    }

    #[test]
    fn a_segment_id_reads_back() {
        let id = SegmentId { index: LogIndex(7), ordinal: 3 };
        assert_eq!(SegmentId::parse(&id.to_string()), Some(id));
        for text in ["7", "+7.3", "07.3", "7.3.1", "7."] {
            assert_eq!(SegmentId::parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_server_has_one_name_and_one_folder() {
        for group in [GroupId::CLUSTER, ShardId(0).group(), ShardId(12_345).group()] {
            let id = ServerId { node: NodeId(3), group };
            assert_eq!(ServerId::parse(&id.to_string()), Some(id));
        }
        let id = ServerId { node: NodeId(3), group: ShardId(4).group() };
        assert_eq!(id.to_string(), "3@shard-0004");
        assert_eq!(ServerId::parse("3@shard-4"), None, "one name only");
        assert_eq!(ServerId::parse("3@other"), None);
        assert_eq!(GroupId::CLUSTER.folder(), "cluster");
    }

    #[test]
    fn groups_and_shards_map_one_to_one() {
        assert_eq!(ShardId(4).group().shard(), Some(ShardId(4)));
        assert_eq!(GroupId::CLUSTER.shard(), None);
    }
}
