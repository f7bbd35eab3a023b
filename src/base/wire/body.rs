//! Bodies of the frames: the fields of each kind, in the order of their bytes.
//!
//! Some bodies contain opaque bytes that another module reads in place. These begin 16 bytes into the body, so that an
//! archive in them is aligned if the body's buffer is. The padding before them is zero.

use std::borrow::Cow;

use crate::base::ids::{ClusterId, Digest, GroupId, Incarnation, LogIndex, NodeId, SegmentId, ShardId};
use crate::base::wire::codec::{Reader, Writer};
use crate::base::wire::field::{Cursor, Field, Text};
use crate::base::wire::kind::{FieldError, FieldForm, Fields};
use crate::base::wire::word::{Class, Purpose, PutAnswer, PutStep, Refusal, Role, TailAnswer, TailStep};

macro_rules! bodies {
    ($(
        $(#[$doc:meta])*
        $name:ident $(<$life:lifetime>)? {
            $($(#[$field_doc:meta])* $field:ident: $ty:ty $(; pad $pad:literal)?,)*
        }
    )+) => {
        $(
            $(#[$doc])*
            #[derive(Clone, PartialEq, Eq, Debug)]
            pub struct $name $(<$life>)? {
                $($(#[$field_doc])* pub $field: $ty,)*
            }

            impl<'a> Fields<'a> for $name $(<$life>)? {
                const FORMS: &'static [FieldForm] = &[$(FieldForm {
                    name: stringify!($field),
                    form: <$ty as Field<'a>>::FORM,
                    padding: 0 $(+ $pad)?,
                }),*];
                const BYTES_MAX: usize = 0 $(+ <$ty as Field<'a>>::BYTES_MAX $(+ $pad)?)*;

                #[allow(unused_variables, reason = "a body without fields reads nothing")]
                fn read(reader: &mut Reader<'a>) -> Result<Self, FieldError> {
                    $(
                        let $field = <$ty as Field<'a>>::read(reader).map_err(|e| (stringify!($field), e))?;
                        $(reader.zeros($pad).map_err(|e| (stringify!($field), e))?;)?
                    )*
                    Ok(Self { $($field),* })
                }

                #[allow(unused_variables, reason = "a body without fields writes nothing")]
                fn write(&self, writer: &mut Writer<'_>) -> Result<(), FieldError> {
                    $(
                        self.$field.write(writer).map_err(|e| (stringify!($field), e))?;
                        $(writer.zeros($pad);)?
                    )*
                    Ok(())
                }
            }
        )+
    };
}

bodies! {
    /// First frame of the handshake: who dials, which node, and for what purpose. The frame is in the oldest version
    /// that the dialler supports.
    Hello {
        /// Oldest version that the dialler supports.
        version_min: u8,
        /// Newest version that the dialler supports.
        version_max: u8,
        /// Role of the dialler.
        role: Role,
        /// Class of traffic on the connection.
        class: Class,
        /// Group that the connection serves, or the cluster group if the connection serves several groups.
        group: GroupId,
        /// Cluster that the dialler belongs to.
        cluster: ClusterId,
        /// Node that dials.
        node: NodeId,
        /// Node that the dialler wants to reach, or 0 if the dialler does not know the node's id.
        to_node: NodeId,
        /// Incarnation of the dialler.
        incarnation: Incarnation,
        /// Name of the secret that the dialler prefers.
        key: [u8; 8],
        /// Name of the other secret that the dialler still accepts, or the preferred one again.
        key_previous: [u8; 8],
        /// Fresh random bytes.
        nonce: [u8; 32],
    }

    /// Answer to the dialler, in the version that both sides will use.
    Welcome {
        /// Version of the protocol on this connection.
        version: u8,
        /// Oldest version that the answering node supports.
        version_min: u8,
        /// Newest version that the answering node supports.
        version_max: u8; pad 1,
        /// Number of the answering node's cores, over which the dialler can spread its connections.
        core_count: u16; pad 2,
        /// Cluster that the answering node belongs to.
        cluster: ClusterId,
        /// Node that answers.
        node: NodeId,
        /// Incarnation of the answering node.
        incarnation: Incarnation,
        /// Name of the secret that both sides have.
        key: [u8; 8],
        /// Fresh random bytes.
        nonce: [u8; 32],
        /// Proof of the answering node: a MAC over the transcript of the handshake.
        mac: [u8; 32],
    }

    /// Proof of the dialler.
    Proof {
        /// MAC over the transcript of the handshake.
        mac: [u8; 32],
    }

    /// Confirms that the connection is established.
    Ready {}

    /// Refuses the connection.
    Refused<'a> {
        /// Code of the reason.
        code: u16,
        /// Text of the reason.
        text: Text<'a>,
    }

    /// Asks whether the peer is alive.
    Ping {
        /// Number that the pong repeats.
        id: u64,
    }

    /// Answer to a ping.
    Pong {
        /// Number of the ping.
        id: u64,
    }

    /// Opens the stream that the header names.
    Open {
        /// Group that the stream belongs to.
        group: GroupId,
        /// Purpose of the stream.
        purpose: Purpose,
    }

    /// Opens the stream that the header names, for a recovered shard. Exists from level 11 on.
    OpenIn {
        /// Purpose of the stream.
        purpose: Purpose,
        /// Generation of the shard's group.
        generation: LogIndex,
    }

    /// Grants the other side more credit on the stream.
    Credit {
        /// Additional bytes that the other side may send.
        bytes: u32,
    }

    /// Marks the end of the data that the sender of this frame has for the stream.
    Close {}

    /// Ends the stream at once, in both directions.
    Reset<'a> {
        /// Code of the reason.
        code: u16,
        /// Text of the reason.
        text: Text<'a>,
    }

    /// Asks the peer to connect to this node. Without a tag, it is the first frame of that connection.
    CallBack {
        /// Random number that leads the connection to the dial that waits for it.
        ticket: [u8; 32],
    }

    /// Raft RPC.
    RaftRequest<'a> {
        /// Number that the response repeats.
        id: u64,
        /// Number of the call.
        rpc: u8; pad 3,
        /// Argument of the call.
        bytes: &'a [u8],
    }

    /// Response to a Raft RPC.
    RaftResponse<'a> {
        /// Number of the request.
        id: u64,
        /// Whether `bytes` is the result. Otherwise `bytes` is the error.
        ok: bool; pad 3,
        /// Result or error of the call.
        bytes: &'a [u8],
    }

    /// Proposal that a node forwards to the leader.
    Propose<'a> {
        /// Number that the reply repeats.
        id: u64; pad 4,
        /// Encoded proposal.
        bytes: &'a [u8],
    }

    /// Proposal of a command that exists from level 3 on. The answer is a `ProposeReply`.
    ProposeV3<'a> {
        /// Number that the reply repeats.
        id: u64; pad 4,
        /// Encoded proposal.
        bytes: &'a [u8],
    }

    /// Proposal of a command that exists from level 7 on. The answer is a `ProposeReply`.
    ProposeV7<'a> {
        /// Number that the reply repeats.
        id: u64; pad 4,
        /// Encoded proposal.
        bytes: &'a [u8],
    }

    /// Proposal of a command that exists from level 9 on. The answer is a `ProposeReply`.
    ProposeV9<'a> {
        /// Number that the reply repeats.
        id: u64; pad 4,
        /// Encoded proposal.
        bytes: &'a [u8],
    }

    /// Proposal of a command that exists from level 10 on. The answer is a `ProposeReply`.
    ProposeV10<'a> {
        /// Number that the reply repeats.
        id: u64; pad 4,
        /// Encoded proposal.
        bytes: &'a [u8],
    }

    /// Proposal of a command that exists from level 13 on. The answer is a `ProposeReply`.
    ProposeV13<'a> {
        /// Number that the reply repeats.
        id: u64; pad 4,
        /// Encoded proposal.
        bytes: &'a [u8],
    }

    /// Proposal of a command that exists from level 16 on. The answer is a `ProposeReply`.
    ProposeV16<'a> {
        /// Number that the reply repeats.
        id: u64; pad 4,
        /// Encoded proposal.
        bytes: &'a [u8],
    }

    /// Proposal of a command that exists from level 20 on. The answer is a `ProposeReply`.
    ProposeV20<'a> {
        /// Number that the reply repeats.
        id: u64; pad 4,
        /// Encoded proposal.
        bytes: &'a [u8],
    }

    /// Outcome of a forwarded proposal.
    ProposeReply<'a> {
        /// Number of the proposal.
        id: u64,
        /// Code of the outcome's kind.
        status: u8; pad 3,
        /// Encoded outcome.
        bytes: &'a [u8],
    }

    /// Requests one page of the list of a source's files.
    ListPage<'a> {
        /// Number that the reply repeats.
        request: u32,
        /// Most entries in the page.
        limit: u32,
        /// Cursor from the previous page, or an empty one for the first page.
        after: Cursor<'a>,
    }

    /// One page of the list of a source's files.
    ListReply<'a> {
        /// Number of the request.
        request: u32,
        /// Whether this page is the last one.
        end: bool; pad 7,
        /// Encoded entries.
        entries: &'a [u8],
        /// Cursor of the next page.
        next: Cursor<'a>,
    }

    /// Requests chunks of a segment.
    Fetch {
        /// Number that every answer repeats.
        request: u32,
        /// Id of the segment.
        segment: SegmentId,
        /// Root digest of the segment, as the requester knows it.
        root: Digest,
        /// First requested chunk.
        first_chunk: u32,
        /// Number of requested chunks. A range that goes past the segment's last chunk ends there.
        chunk_count: u32,
        /// Whether the source sends the chunk list before the chunks.
        want_list: bool,
    }

    /// One page of a segment's chunk list.
    ChunkList<'a> {
        /// Number of the fetch.
        request: u32,
        /// Length of the segment, in bytes.
        len: u64,
        /// Chunk that the first digest belongs to.
        first: u32,
        /// Digests of the chunks.
        digests: Cow<'a, [Digest]>,
    }

    /// One chunk of a segment. The payload holds its bytes.
    Chunk {
        /// Number of the fetch.
        request: u32,
        /// Position of the chunk in the segment.
        chunk: u32,
    }

    /// Refuses a fetch or a page, or ends it early.
    FetchRefused {
        /// Number of the request.
        request: u32,
        /// Reason of the refusal.
        code: Refusal,
    }

    /// Announcement of one node's state in a shard. This is soft state, on which no safety property depends.
    Announce {
        /// Incarnation of the node.
        incarnation: Incarnation,
        /// Shard that the announcement is about.
        shard: ShardId,
        /// Segments that the shard's core serves at this moment. Other nodes use the number to choose a source.
        load: u32,
        /// Highest index up to which every entry is installed on the node, superseded or deleted.
        installed: LogIndex,
        /// Highest index that the node has applied.
        applied: LogIndex,
        /// Highest index up to which every entry is installed on the node, except for `exceptions`.
        held_to: LogIndex,
        /// Indexes at or below `held_to` with a segment that the node cannot serve at this moment.
        /// From level 9 on, the first two are the ends of a range if the second one has its highest bit set.
        /// From level 20 on, a last one with its second highest bit set is the first index with a missing kept version.
        exceptions: Vec<u64>,
    }

    /// Digests of a node's manifest at two log indexes. Replicas compare them.
    Compare<'a> {
        /// Shard that the manifest belongs to.
        shard: ShardId,
        /// Highest index that the node has applied.
        applied: LogIndex,
        /// Digest of the manifest at that index.
        digest: Digest,
        /// Earlier index, which other nodes have come to as well. 0 if there is none.
        earlier: LogIndex,
        /// Digest of the manifest at the earlier index.
        earlier_digest: Digest,
        /// Summary of the engine's own data, for the engine on the other node.
        summary: &'a [u8],
    }

    /// Tells a node that chunks of a segment arrived damaged from it.
    Suspect {
        /// Shard of the segment.
        shard: ShardId,
        /// Id of the segment.
        segment: SegmentId,
    }

    /// Room that a holder has for the past of a shard's buckets. It counts until the next one, or the stream's end.
    Budget {
        /// Shard that the budget is for.
        shard: ShardId; pad 4,
        /// Time for which versions without a promise stay.
        keep_nanos: u64,
        /// Bytes that the holder has charged those versions.
        seen_bytes: u64,
        /// Number of those versions at the holder.
        seen_versions: u64,
        /// Most bytes of those versions.
        bytes: u64,
        /// Most of those versions.
        versions: u64,
        /// Most bytes of them that the disk would hold without foreign files.
        fitting_bytes: u64,
        /// Bytes of the shard's contents and versions at which the disk reaches its reserve.
        capacity_bytes: u64,
        /// Contents at which the inodes reach their reserve.
        capacity_inodes: u64,
        /// Most bytes that a promised past leaves to the other buckets.
        margin_bytes: u64,
        /// Most inodes that it leaves.
        margin_inodes: u64,
    }

    /// Step of the writer of a growing file. Its tag covers the file's bytes too, as they have no committed digest yet.
    Tail<'a> {
        /// Step that the replica takes.
        step: TailStep,
        /// Whether the replica makes everything durable before it answers.
        sync: bool; pad 6,
        /// Epoch of the writer.
        epoch: u64,
        /// Offset of the bytes in the file.
        at: u64,
        /// Number of bytes that readers may see once this frame has come. 0 if the frame ends inside of an append.
        mark: u64,
        /// Length of the writer's file, as far as readers may see it.
        end: u64,
        /// Time in nanoseconds since the writer's engine appended the last of these bytes.
        age: u64,
        /// Path and history of the file, or its bytes.
        bytes: &'a [u8],
    }

    /// Answer of a replica to a step.
    TailReply<'a> {
        /// Result of the step.
        answer: TailAnswer; pad 7,
        /// Epoch that the replica has promised.
        epoch: u64,
        /// Number of bytes that the replica has.
        received: u64,
        /// Number of bytes that are durable on the replica.
        durable: u64,
        /// History of the replica's copy, or its bytes.
        bytes: &'a [u8],
    }

    /// Step of the proposer of a put. The payload of `data` holds its bytes.
    Put<'a> {
        /// Step that the holder takes.
        step: PutStep; pad 7,
        /// Length, offset, count or log index, by the step.
        number: u64,
        /// Root of the content, or the ids of its parts.
        bytes: &'a [u8],
    }

    /// Answer of a holder to the steps of a put.
    PutReply<'a> {
        /// Result of the steps so far.
        answer: PutAnswer; pad 7,
        /// Length or log index, by the answer.
        number: u64,
        /// Root of the joined parts, or the reason of a failure.
        bytes: &'a [u8],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::wire::kind::Body;

    #[test]
    fn bytes_that_are_read_in_place_begin_sixteen_bytes_into_the_body() {
        let bytes = &b"0123456789abcdef"[..];
        let bodies = [
            Body::RaftRequest(RaftRequest { id: 1, rpc: 2, bytes }),
            Body::RaftResponse(RaftResponse { id: 1, ok: true, bytes }),
            Body::Propose(Propose { id: 1, bytes }),
            Body::ProposeV3(ProposeV3 { id: 1, bytes }),
            Body::ProposeV7(ProposeV7 { id: 1, bytes }),
            Body::ProposeV9(ProposeV9 { id: 1, bytes }),
            Body::ProposeV10(ProposeV10 { id: 1, bytes }),
            Body::ProposeV13(ProposeV13 { id: 1, bytes }),
            Body::ProposeV16(ProposeV16 { id: 1, bytes }),
            Body::ProposeV20(ProposeV20 { id: 1, bytes }),
            Body::ProposeReply(ProposeReply { id: 1, status: 2, bytes }),
            Body::ListReply(ListReply { request: 1, end: true, entries: bytes, next: Cursor(b"") }),
        ];
        for body in bodies {
            let mut out = Vec::new();
            body.encode(&mut out).unwrap();
            let found = out.windows(bytes.len()).position(|window| window == bytes);

            assert_eq!(found, Some(16), "{}", body.kind());
        }
    }
}
