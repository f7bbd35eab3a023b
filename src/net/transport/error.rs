//! Errors of dials, streams and connections. Each type answers one question, and each message says what a person can
//! do.

use std::fmt;

use crate::base::ids::{GroupId, Nanos, StreamId};
use crate::base::wire::{FrameError, HeaderError, Kind};
use crate::net::auth::{HandshakeError, TagError, TlsError};
use crate::uring::Errno;

macro_rules! codes {
    ($(#[$doc:meta])* $name:ident { $($(#[$code_doc:meta])* $code:ident = $number:literal, $text:literal;)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum $name {
            $($(#[$code_doc])* $code,)+
            /// Code that another version defines.
            Other(u16),
        }

        impl $name {
            /// Returns the code's number on the wire.
            #[must_use]
            pub fn number(self) -> u16 {
                match self {
                    $(Self::$code => $number,)+
                    Self::Other(number) => number,
                }
            }

            /// Returns the code with this number.
            #[must_use]
            pub fn of(number: u16) -> Self {
                match number {
                    $($number => Self::$code,)+
                    other => Self::Other(other),
                }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self {
                    $(Self::$code => f.write_str($text),)+
                    Self::Other(number) => write!(f, "code {number} of another version"),
                }
            }
        }
    };
}

codes! {
    /// Reason for refusing a handshake. A peer that is not authenticated learns no more than this code.
    RefusedCode {
        /// The peer does not hold the secret.
        Authentication = 1, "authentication failed";
        /// The build of one side is too old for the other one. Older builds print this text as they receive it.
        Version = 2, "one node runs an older version than the cluster allows; install the other's version there";
        /// The peer belongs to another cluster.
        Cluster = 3, "one node has yet to follow a recovery, or the nodes belong to different clusters; if this \
                      lasts, compare `cluster` in their configurations";
        /// The peer claims to be the very node that it dialled.
        Ourselves = 4, "the node dialled itself, or a copy of its data root";
        /// The peer is authenticated, but it is not a member.
        UnknownNode = 5, "not a member of the cluster";
        /// The peer is authenticated, but the member has another incarnation.
        Incarnation = 6, "its data root is not the one that was admitted (another incarnation)";
        /// The number of connections is at its limit.
        Busy = 7, "too many connections";
        /// The peer's first message does not belong to a handshake.
        Protocol = 8, "not a handshake of this protocol";
        /// The node is about to stop.
        Stopping = 9, "the node is stopping";
        /// No core serves the group.
        NoCore = 10, "no core serves the group";
        /// The peer's role does not allow this.
        Role = 11, "its role may not do this";
        /// The connection is not encrypted.
        Plain = 12, "TLS is required here; give the dialling side certificates";
        /// The peer's certificate belongs to another node.
        Certificate = 13, "the certificate belongs to another node; give each node its own";
    }
}

codes! {
    /// Reason for resetting a stream.
    ResetCode {
        /// The stream's owner dropped it before its end.
        Dropped = 1, "given up by its owner";
        /// No consumer takes new streams, or too many streams wait.
        Busy = 2, "too many streams wait to be taken";
        /// The received bytes that wait for their consumers are at their limit.
        Overloaded = 3, "too much waits for its consumer";
        /// The group runs on another core than the connection.
        WrongCore = 4, "the group runs on another core";
    }
}

/// Phase of a dial.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DialPhase {
    /// Connecting the socket.
    Connect,
    /// Proving both identities.
    Handshake,
}

impl fmt::Display for DialPhase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Connect => "connecting",
            Self::Handshake => "the handshake",
        })
    }
}

/// Reason why a stream could not be opened.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DialError {
    /// The system returned an error.
    #[error("{phase} failed: {errno}")]
    Socket {
        /// Phase in which it happened.
        phase: DialPhase,
        /// Error of the system.
        #[source]
        errno: Errno,
    },
    /// A phase took too long.
    #[error("{phase} took too long")]
    TimedOut {
        /// Phase in which it happened.
        phase: DialPhase,
    },
    /// The peer closed the connection before a stream was open.
    #[error("the peer hung up in the handshake")]
    Ended,
    /// The peer did not prove the expected identity.
    #[error(transparent)]
    Handshake(HandshakeError),
    /// The connection cannot be encrypted.
    #[error(transparent)]
    Tls(TlsError),
    /// The peer is beyond loopback, and this node has neither certificates nor the permission for plain links.
    #[error(
        "the link would be plain beyond loopback; give the dialling node `tls`, or `plain_beyond_loopback`"
    )]
    Plain,
    /// The peer refused this node.
    #[error("{}", if text.is_empty() || *text == code.to_string() {
        format!("the peer refused: {code}")
    } else {
        format!("the peer refused: {code} ({text})")
    })]
    Refused {
        /// Reason for the refusal.
        code: RefusedCode,
        /// Text that the peer sent with the code.
        text: String,
    },
    /// This node does not admit the peer.
    #[error("the peer is not admitted: {code}")]
    NotAdmitted {
        /// Reason for the refusal.
        code: RefusedCode,
    },
    /// The peer does not speak the protocol.
    #[error("what answers does not speak the protocol: {0}")]
    Protocol(#[source] Disconnect),
    /// An earlier dial failed, and it is too early for the next one.
    #[error("{last} (it is tried again soon)")]
    BackingOff {
        /// Earliest time of the next dial.
        retry_at: Nanos,
        /// Error of the earlier dial.
        #[source]
        last: Box<DialError>,
    },
    /// The connection has as many streams as it may have.
    #[error("{most} streams are open on the connection already")]
    TooManyStreams {
        /// Limit on streams.
        most: usize,
    },
    /// This node has as many connections as it may have.
    #[error("{most} connections are open already")]
    TooManyConnections {
        /// Limit on connections.
        most: usize,
    },
    /// The shard's group is silent on this node, because its log may be of an earlier generation.
    #[error("the generation of the shard is not confirmed on this node")]
    Silent,
    /// The transport was shut down.
    #[error("the transport was shut down")]
    ShutDown,
}

impl DialError {
    /// Whether one side rejected the identity of the other, so that dialling again changes nothing.
    #[must_use]
    pub fn is_refusal(&self) -> bool {
        match self {
            // The peer is at a limit now, or is stopping.
            Self::Refused { code: RefusedCode::Busy | RefusedCode::Stopping, .. } => false,
            // The peer may only be about to restart.
            Self::Tls(TlsError::NotSpoken | TlsError::Ended) => false,
            Self::Handshake(_)
            | Self::Tls(_)
            | Self::Plain
            | Self::Refused { .. }
            | Self::NotAdmitted { .. } => true,
            Self::BackingOff { last, .. } => last.is_refusal(),
            Self::Socket { .. }
            | Self::TimedOut { .. }
            | Self::Ended
            | Self::Protocol(_)
            | Self::TooManyStreams { .. }
            | Self::TooManyConnections { .. }
            | Self::Silent
            | Self::ShutDown => false,
        }
    }

    /// Returns whether one side rejected the other one's proof: their secrets differ, or one of them is another node.
    #[must_use]
    pub fn is_authentication(&self) -> bool {
        let last = if let Self::BackingOff { last, .. } = self { last } else { self };
        let is_unproven = matches!(
            last,
            Self::Handshake(HandshakeError::NoCommonSecret | HandshakeError::WrongProof { .. })
        );
        is_unproven || last.refusal() == Some(RefusedCode::Authentication)
    }

    /// Returns the code with which the peer refused this node, in this dial or in an earlier one that delays it.
    #[must_use]
    pub fn refusal(&self) -> Option<RefusedCode> {
        match self {
            Self::Refused { code, .. } => Some(*code),
            Self::BackingOff { last, .. } => last.refusal(),
            Self::Socket { .. }
            | Self::TimedOut { .. }
            | Self::Ended
            | Self::Handshake(_)
            | Self::Tls(_)
            | Self::Plain
            | Self::NotAdmitted { .. }
            | Self::Protocol(_)
            | Self::TooManyStreams { .. }
            | Self::TooManyConnections { .. }
            | Self::Silent
            | Self::ShutDown => None,
        }
    }
}

/// Reason why a message could not be sent or received.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StreamError {
    /// The peer ended the stream in good order; nothing was lost.
    #[error("the peer ended the stream")]
    Closed,
    /// One side reset the stream.
    #[error("the stream was given up: {code}")]
    Reset {
        /// Reason for the reset.
        code: ResetCode,
    },
    /// The connection ended.
    #[error("the connection ended: {0}")]
    Connection(#[source] Disconnect),
    /// The message is larger than a frame may be, or of a kind that streams do not carry.
    #[error("a {kind} of {body_bytes} bytes with {payload_bytes} bytes of payload is no message of a stream")]
    Unsendable {
        /// Kind of the message.
        kind: Kind,
        /// Number of bytes in its body.
        body_bytes: usize,
        /// Number of bytes in its payload.
        payload_bytes: usize,
    },
}

/// Reason why a connection ended.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Disconnect {
    /// The peer closed the connection.
    #[error("the peer hung up")]
    Ended,
    /// The system returned an error.
    #[error(transparent)]
    Socket {
        /// Error of the system.
        errno: Errno,
    },
    /// The received bytes are no frame header.
    #[error(transparent)]
    Header(HeaderError),
    /// The peer refused this side, or a record cannot be decrypted.
    #[error(transparent)]
    Tls(TlsError),
    /// The connection is plain, and this node now forbids that or knows that the peer speaks it.
    #[error("a new connection with TLS takes its place")]
    Plain,
    /// The frame's tag is wrong: the frame is not the peer's next one.
    #[error(transparent)]
    Tag(TagError),
    /// The frame changed on the way, or its body does not fit its kind.
    #[error(transparent)]
    Frame(FrameError),
    /// Frames of this kind are not allowed here.
    #[error("a {kind} has no place here")]
    Unexpected {
        /// Kind of the frame.
        kind: Kind,
    },
    /// The frame belongs to a stream that is not open.
    #[error("a frame of stream {stream}, which is not open")]
    UnknownStream {
        /// Number of the stream.
        stream: StreamId,
    },
    /// The peer opened a stream under a number that is not above all earlier ones.
    #[error("stream {stream} was opened under a used number")]
    StreamReused {
        /// Number of the stream.
        stream: StreamId,
    },
    /// The frame names another group than its stream does.
    #[error("a frame of group {found} on stream {stream} of group {expected}")]
    OtherGroup {
        /// The stream.
        stream: StreamId,
        /// Group of the stream.
        expected: GroupId,
        /// Group that the frame names.
        found: GroupId,
    },
    /// The peer sent a frame on a stream after it had ended its direction.
    #[error("a frame on stream {stream} after its end")]
    AfterEnd {
        /// The stream.
        stream: StreamId,
    },
    /// The peer sent a frame beyond the granted credit.
    #[error("stream {stream} sent beyond its credit")]
    CreditOverrun {
        /// The stream.
        stream: StreamId,
    },
    /// The peer opened more streams than agreed.
    #[error("the peer opened more than {most} streams")]
    TooManyStreams {
        /// Limit on streams.
        most: usize,
    },
    /// The peer went silent.
    #[error("the peer went silent")]
    Silent,
    /// The peer stopped reading.
    #[error("the peer stopped reading")]
    Stalled,
    /// A file is shorter than the frame that announced its payload.
    #[error("a file ended while it was being sent")]
    PayloadShort,
    /// No stream was open for a while.
    #[error("no stream was open for a while")]
    Unused,
    /// The transport was shut down.
    #[error("the transport was shut down")]
    ShutDown,
}

impl Disconnect {
    /// Whether the peer broke the protocol: it is faulty, or something tampers with the connection.
    #[must_use]
    pub fn is_rubbish(&self) -> bool {
        match self {
            Self::Header(_)
            | Self::Tls(TlsError::Unreadable)
            | Self::Tag(_)
            | Self::Frame(_)
            | Self::Unexpected { .. }
            | Self::UnknownStream { .. }
            | Self::StreamReused { .. }
            | Self::OtherGroup { .. }
            | Self::AfterEnd { .. }
            | Self::CreditOverrun { .. }
            | Self::TooManyStreams { .. } => true,
            Self::Ended
            | Self::Socket { .. }
            | Self::Silent
            | Self::Stalled
            | Self::PayloadShort
            | Self::Unused
            | Self::Tls(_)
            | Self::Plain
            | Self::ShutDown => false,
        }
    }
}

impl From<TlsError> for Disconnect {
    fn from(error: TlsError) -> Self {
        if error == TlsError::Ended { Self::Ended } else { Self::Tls(error) }
    }
}
