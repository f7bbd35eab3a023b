//! Table of all frame kinds, with the code, name, body and payload limit of each.

use std::fmt;

use crate::base::limits::{FRAME_BODY_BYTES_MAX, FRAME_PAYLOAD_BYTES_MAX};
use crate::base::wire::body::{
    Announce, Budget, CallBack, Chunk, ChunkList, Close, Compare, Credit, Fetch, FetchRefused, Hello,
    ListPage, ListReply, Open, OpenIn, Ping, Pong, Proof, Propose, ProposeReply, ProposeV3, ProposeV7,
    ProposeV9, ProposeV10, ProposeV13, ProposeV16, ProposeV20, Put, PutReply, RaftRequest, RaftResponse,
    Ready, Refused, Reset, Suspect, Tail, TailReply, Welcome,
};
use crate::base::wire::codec::{CodecError, Reader, Writer};

/// Description of a body's field, as docs/internals/formats.md shows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FieldForm {
    /// Name of the field.
    pub name: &'static str,
    /// Name of the field's type in docs/internals/formats.md.
    pub form: &'static str,
    /// Number of zero bytes after the field, which align the next one.
    pub padding: usize,
}

/// Body of one kind of frame, as a sequence of fields.
pub(in crate::base::wire) trait Fields<'a>: Sized {
    const FORMS: &'static [FieldForm];
    const BYTES_MAX: usize;

    fn read(reader: &mut Reader<'a>) -> Result<Self, FieldError>;
    fn write(&self, writer: &mut Writer<'_>) -> Result<(), FieldError>;
}

/// Error of the codec, with the name of the field in which it occurred.
pub(in crate::base::wire) type FieldError = (&'static str, CodecError);

macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident($body:ty) = $code:literal, $text:literal, $payload:expr;)+) => {
        /// Kind of a frame.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum Kind {
            $($(#[$doc])* $name,)+
        }

        impl Kind {
            /// All kinds, in the order of their codes.
            pub const ALL: &[Self] = &[$(Self::$name),+];

            /// Returns the kind with this code.
            #[must_use]
            pub const fn from_code(code: u8) -> Option<Self> {
                match code {
                    $($code => Some(Self::$name),)+
                    _ => None,
                }
            }

            /// Returns the code on the wire.
            #[must_use]
            pub const fn code(self) -> u8 {
                match self {
                    $(Self::$name => $code,)+
                }
            }

            /// Returns the name in status, logs and docs/internals/formats.md.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)+
                }
            }

            /// Returns the greatest size of the raw payload after a frame of this kind, in bytes.
            #[must_use]
            pub const fn payload_bytes_max(self) -> usize {
                match self {
                    $(Self::$name => $payload,)+
                }
            }

            /// Returns the greatest size of the body in bytes. The bodies of a handshake are small, so that an
            /// unauthenticated peer gets little memory.
            #[must_use]
            pub const fn body_bytes_max(self) -> usize {
                Body::bytes_max(self)
            }

            /// Returns the fields of the body, in order.
            #[must_use]
            pub const fn forms(self) -> &'static [FieldForm] {
                Body::forms(self)
            }
        }

        /// Body of a frame.
        #[derive(Clone, PartialEq, Eq, Debug)]
        pub enum Body<'a> {
            $($(#[$doc])* $name($body),)+
        }

        $(impl<'a> From<$body> for Body<'a> {
            fn from(body: $body) -> Self {
                Self::$name(body)
            }
        })+

        impl<'a> Body<'a> {
            /// Returns the kind of the frame.
            #[must_use]
            pub const fn kind(&self) -> Kind {
                match self {
                    $(Self::$name(_) => Kind::$name,)+
                }
            }

            /// Decodes the body of a frame of this kind. All bytes have to belong to the body.
            ///
            /// # Errors
            /// If the bytes are not such a body. The error names the field.
            pub fn decode(kind: Kind, bytes: &'a [u8]) -> Result<Self, BodyError> {
                let mut reader = Reader::new(bytes);
                let body = match kind {
                    $(Kind::$name => <$body as Fields<'a>>::read(&mut reader).map(Self::$name),)+
                };
                let named = |(field, error)| BodyError { kind, field, error };
                let body = body.map_err(named)?;
                reader.finish().map_err(|error| named(("the end", error)))?;
                Ok(body)
            }

            /// Appends the body to `out`, or nothing if that fails.
            ///
            /// # Errors
            /// If a field or the whole body exceeds its limit.
            pub fn encode(&self, out: &mut Vec<u8>) -> Result<(), BodyError> {
                let start = out.len();
                let mut writer = Writer::new(out);
                let written = match self {
                    $(Self::$name(body) => body.write(&mut writer),)+
                };
                let found = out.len() - start;
                let max = self.kind().body_bytes_max();
                let whole = if found <= max { Ok(()) } else { Err(("the whole", CodecError::TooLong { max, found })) };
                written.and(whole).map_err(|(field, error)| {
                    out.truncate(start);
                    BodyError { kind: self.kind(), field, error }
                })
            }

            const fn bytes_max(kind: Kind) -> usize {
                let fields = match kind {
                    $(Kind::$name => <$body as Fields<'a>>::BYTES_MAX,)+
                };
                if fields < FRAME_BODY_BYTES_MAX { fields } else { FRAME_BODY_BYTES_MAX }
            }

            const fn forms(kind: Kind) -> &'static [FieldForm] {
                match kind {
                    $(Kind::$name => <$body as Fields<'a>>::FORMS,)+
                }
            }
        }
    };
}

// Codes are grouped by topic, with sixteen codes to a group. A code never gets a second meaning.
kinds! {
    /// First frame of a connection, from the side that dials.
    Hello(Hello) = 1, "hello", 0;
    /// Answer of the other side, with its proof.
    Welcome(Welcome) = 2, "welcome", 0;
    /// Proof of the dialler.
    Proof(Proof) = 3, "proof", 0;
    /// Confirms that the connection is established.
    Ready(Ready) = 4, "ready", 0;
    /// Refuses the connection. This is its last frame.
    Refused(Refused<'a>) = 5, "refused", 0;

    /// Asks whether the peer is alive.
    Ping(Ping) = 16, "ping", 0;
    /// Answer to a ping.
    Pong(Pong) = 17, "pong", 0;
    /// Opens the stream that the header names.
    Open(Open) = 18, "open", 0;
    /// Grants the other side more credit on the stream.
    Credit(Credit) = 19, "credit", 0;
    /// Marks the end of the data that the sender of this frame has for the stream.
    Close(Close) = 20, "close", 0;
    /// Ends the stream at once, in both directions.
    Reset(Reset<'a>) = 21, "reset", 0;
    /// Asks the peer to connect to this node, and begins that connection. From level 11 on.
    CallBack(CallBack) = 22, "call_back", 0;
    /// Opens the stream that the header names, for a recovered shard.
    OpenIn(OpenIn) = 23, "open_in", 0;

    /// Raft RPC.
    RaftRequest(RaftRequest<'a>) = 32, "raft_request", 0;
    /// Response to a Raft RPC.
    RaftResponse(RaftResponse<'a>) = 33, "raft_response", 0;

    /// Proposal that a node forwards to the leader.
    Propose(Propose<'a>) = 48, "propose", 0;
    /// Outcome of a forwarded proposal.
    ProposeReply(ProposeReply<'a>) = 49, "propose_reply", 0;
    /// Proposal of a command that exists from level 3 on.
    ProposeV3(ProposeV3<'a>) = 50, "propose_v3", 0;
    /// Proposal of a command that exists from level 7 on.
    ProposeV7(ProposeV7<'a>) = 51, "propose_v7", 0;
    /// Proposal of a command that exists from level 9 on.
    ProposeV9(ProposeV9<'a>) = 52, "propose_v9", 0;
    /// Proposal of a command that exists from level 10 on.
    ProposeV10(ProposeV10<'a>) = 53, "propose_v10", 0;
    /// Proposal of a command that exists from level 13 on.
    ProposeV13(ProposeV13<'a>) = 54, "propose_v13", 0;
    /// Proposal of a command that exists from level 16 on.
    ProposeV16(ProposeV16<'a>) = 55, "propose_v16", 0;
    /// Proposal of a command that exists from level 20 on.
    ProposeV20(ProposeV20<'a>) = 56, "propose_v20", 0;

    /// Requests one page of the list of a source's files.
    ListPage(ListPage<'a>) = 64, "list_page", 0;
    /// One page of the list of a source's files.
    ListReply(ListReply<'a>) = 65, "list_reply", 0;
    /// Requests chunks of a segment.
    Fetch(Fetch) = 66, "fetch", 0;
    /// One page of a segment's chunk list.
    ChunkList(ChunkList<'a>) = 67, "chunk_list", 0;
    /// One chunk of a segment. The payload holds its bytes.
    Chunk(Chunk) = 68, "chunk", FRAME_PAYLOAD_BYTES_MAX;
    /// Refuses a fetch or a page, or ends it early.
    FetchRefused(FetchRefused) = 70, "fetch_refused", 0;

    /// Announcement of one node's state in a shard.
    Announce(Announce) = 80, "announce", 0;
    /// Digests of one node's manifest.
    Compare(Compare<'a>) = 81, "compare", 0;
    /// Segment that arrived damaged from the peer.
    Suspect(Suspect) = 82, "suspect", 0;
    /// Room of a holder for the past of buckets. From level 20 on.
    Budget(Budget) = 83, "budget", 0;

    /// Step of the writer of a growing file.
    Tail(Tail<'a>) = 96, "tail", 0;
    /// Answer of a replica to the writer.
    TailReply(TailReply<'a>) = 97, "tail_reply", 0;
    /// Step of the proposer of a put. From level 16 on.
    Put(Put<'a>) = 112, "put", FRAME_PAYLOAD_BYTES_MAX;
    /// Answer of a holder to the proposer.
    PutReply(PutReply<'a>) = 113, "put_reply", 0;
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Reason why bytes are not a body of their kind, or why a body cannot be written.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{kind} frame: {field}: {error}")]
pub struct BodyError {
    /// Kind of the frame.
    pub kind: Kind,
    /// Name of the invalid field.
    pub field: &'static str,
    /// Error of the field.
    #[source]
    pub error: CodecError,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_names_one_kind() {
        for code in 0..=u8::MAX {
            assert_eq!(Kind::from_code(code).map_or(code, Kind::code), code);
        }
        assert_eq!(Kind::ALL.len(), (0..=u8::MAX).filter_map(Kind::from_code).count());
        assert!(Kind::ALL.is_sorted_by_key(|kind| kind.code()));
        assert_eq!(Kind::from_code(0), None, "zeros are no frame");
    }

    #[test]
    fn a_handshake_and_a_link_frame_are_small() {
        for kind in Kind::ALL.iter().filter(|kind| kind.code() < 32) {
            assert!(kind.body_bytes_max() <= 264, "{kind} may have {} bytes", kind.body_bytes_max());
        }
        for kind in Kind::ALL {
            assert!(kind.body_bytes_max() <= FRAME_BODY_BYTES_MAX, "{kind}");
        }
    }

    #[test]
    fn an_error_names_kind_and_field() {
        let error = Body::decode(Kind::Ping, &[0; 7]).unwrap_err();
        assert_eq!(error.to_string(), "ping frame: id: needs 8 bytes, 7 are left");
        let error = Body::decode(Kind::Ready, &[1]).unwrap_err();
        assert_eq!(error.to_string(), "ready frame: the end: 1 bytes follow the last field");
    }

    #[test]
    fn a_body_past_its_bound_is_not_written() {
        let bytes = vec![0; FRAME_BODY_BYTES_MAX - 15];
        let mut out = vec![7];
        let body = Body::Propose(Propose { id: 1, bytes: &bytes });
        let refused = body.encode(&mut out).unwrap_err();
        assert_eq!(refused.field, "the whole");
        assert_eq!(out, [7]);
        let body = Body::Propose(Propose { id: 1, bytes: &bytes[1..] });
        assert_eq!(body.encode(&mut out), Ok(()));
        assert_eq!(out.len(), 1 + FRAME_BODY_BYTES_MAX);
    }
}
