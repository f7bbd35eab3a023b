//! Items of `ringway::ids` at level 1.

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::time::Duration;

use ringway::ids::*;

numbers! {
    NodeId(u64) GroupId(u32) ShardId(u32) StreamId(u32) Term(u64) LogIndex(u64) Nanos(u64) UnixNanos(u64)
    Digest([u8; 32]) ClusterId([u8; 16]) Incarnation([u8; 16]) SessionId([u8; 16])
}

structs! {
    ServerId { node: NodeId, group: GroupId }
    SegmentId { index: LogIndex, ordinal: u32 }
}

traits! {
    Copy, Debug, Default, Display, Eq, Hash, Ord, Send, Sync, Unpin => NodeId GroupId ShardId
        StreamId Term LogIndex Nanos UnixNanos Digest ClusterId Incarnation SessionId SegmentId;
    Copy, Debug, Display, Eq, Hash, Ord, Send, Sync, Unpin => ServerId;
    Send, Sync, Unpin => NodeIdResolver GroupIdResolver ShardIdResolver StreamIdResolver TermResolver
        LogIndexResolver NanosResolver UnixNanosResolver DigestResolver ClusterIdResolver
        IncarnationResolver SessionIdResolver SegmentIdResolver;
    From<Duration> => Nanos;
}

calls! {
    GroupId::shard: fn(GroupId) -> Option<ShardId>;
    GroupId::folder: fn(GroupId) -> String;
    ShardId::group: fn(ShardId) -> GroupId;
    Nanos::from_millis: fn(u64) -> Nanos;
    Nanos::from_secs: fn(u64) -> Nanos;
    Nanos::plus: fn(Nanos, Nanos) -> Nanos;
    Nanos::since: fn(Nanos, Nanos) -> Nanos;
    ServerId::parse: fn(&str) -> Option<ServerId>;
    Digest::from_hex: fn(&str) -> Option<Digest>;
    ClusterId::from_hex: fn(&str) -> Option<ClusterId>;
    Incarnation::from_hex: fn(&str) -> Option<Incarnation>;
    SessionId::from_hex: fn(&str) -> Option<SessionId>;
    SessionId::of: fn(NodeId, [u8; 8]) -> SessionId;
    SessionId::node: fn(SessionId) -> NodeId;
    SegmentId::parse: fn(&str) -> Option<SegmentId>;
}

const _: GroupId = GroupId::CLUSTER;
const _: SegmentId = SegmentId::MAX;
const _: [usize; 4] = [Digest::BYTES, ClusterId::BYTES, Incarnation::BYTES, SessionId::BYTES];
const _: Nanos =
    Nanos::from_millis(1).plus(Nanos::from_secs(1)).since(Nanos::MILLISECOND).plus(Nanos::SECOND);
