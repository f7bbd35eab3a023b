//! Errors of dials, streams and connections. Each type answers one question, and each message says what a person can
//! do.

use std::fmt;

use crate::auth::{HandshakeError, TagError, TlsError};
use crate::ids::{GroupId, Nanos, StreamId};
use crate::uring::Errno;
use crate::wire::{FrameError, HeaderError, Kind};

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
        /// Both sides have no protocol version in common.
        Version = 2, "no common protocol version";
        /// The peer belongs to another cluster.
        Cluster = 3, "the nodes belong to different clusters; compare `cluster` in their configurations";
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
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DialError {
    /// The system returned an error.
    Socket {
        /// Phase in which it happened.
        phase: DialPhase,
        /// Error of the system.
        errno: Errno,
    },
    /// A phase took too long.
    TimedOut {
        /// Phase in which it happened.
        phase: DialPhase,
    },
    /// The peer closed the connection before a stream was open.
    Ended,
    /// The peer did not prove the expected identity.
    Handshake(HandshakeError),
    /// The connection cannot be encrypted.
    Tls(TlsError),
    /// The peer refused this node.
    Refused {
        /// Reason for the refusal.
        code: RefusedCode,
        /// Text that the peer sent with the code.
        text: String,
    },
    /// This node does not admit the peer.
    NotAdmitted {
        /// Reason for the refusal.
        code: RefusedCode,
    },
    /// The peer does not speak the protocol.
    Protocol(Cut),
    /// An earlier dial failed, and it is too early for the next one.
    BackingOff {
        /// Earliest time of the next dial.
        retry_at: Nanos,
        /// Error of the earlier dial.
        last: Box<DialError>,
    },
    /// The connection has as many streams as it may have.
    TooManyStreams {
        /// Limit on streams.
        most: usize,
    },
    /// This node has as many connections as it may have.
    TooManyConnections {
        /// Limit on connections.
        most: usize,
    },
    /// The shard's group is silent on this node, because its log may be of an earlier generation.
    Silent,
    /// The transport was shut down.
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
            Self::Handshake(_) | Self::Tls(_) | Self::Refused { .. } | Self::NotAdmitted { .. } => true,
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
            | Self::NotAdmitted { .. }
            | Self::Protocol(_)
            | Self::TooManyStreams { .. }
            | Self::TooManyConnections { .. }
            | Self::Silent
            | Self::ShutDown => None,
        }
    }
}

impl fmt::Display for DialError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Socket { phase, errno } => write!(f, "{phase} failed: {errno}"),
            Self::TimedOut { phase } => write!(f, "{phase} took too long"),
            Self::Ended => f.write_str("the peer hung up in the handshake"),
            Self::Handshake(error) => error.fmt(f),
            Self::Tls(error) => error.fmt(f),
            Self::Refused { code, text } if text.is_empty() || *text == code.to_string() => {
                write!(f, "the peer refused: {code}")
            }
            Self::Refused { code, text } => write!(f, "the peer refused: {code} ({text})"),
            Self::NotAdmitted { code } => write!(f, "the peer is not admitted: {code}"),
            Self::Protocol(cut) => write!(f, "what answers does not speak the protocol: {cut}"),
            Self::BackingOff { last, .. } => write!(f, "{last} (it is tried again soon)"),
            Self::TooManyStreams { most } => write!(f, "{most} streams are open on the connection already"),
            Self::TooManyConnections { most } => write!(f, "{most} connections are open already"),
            Self::Silent => f.write_str("the generation of the shard is not confirmed on this node"),
            Self::ShutDown => f.write_str("the transport was shut down"),
        }
    }
}

impl std::error::Error for DialError {}

/// Reason why a message could not be sent or received.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StreamError {
    /// The peer ended the stream in good order; nothing was lost.
    Closed,
    /// One side reset the stream.
    Reset {
        /// Reason for the reset.
        code: ResetCode,
    },
    /// The connection ended.
    Connection(Cut),
    /// The message is larger than a frame may be, or of a kind that streams do not carry.
    Unsendable {
        /// Kind of the message.
        kind: Kind,
        /// Number of bytes in its body.
        body_bytes: usize,
        /// Number of bytes in its payload.
        payload_bytes: usize,
    },
}

impl fmt::Display for StreamError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Closed => f.write_str("the peer ended the stream"),
            Self::Reset { code } => write!(f, "the stream was given up: {code}"),
            Self::Connection(cut) => write!(f, "the connection ended: {cut}"),
            Self::Unsendable { kind, body_bytes, payload_bytes } => write!(
                f,
                "a {kind} of {body_bytes} bytes with {payload_bytes} bytes of payload is no message of a stream"
            ),
        }
    }
}

impl std::error::Error for StreamError {}

/// Reason why a connection ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Cut {
    /// The peer closed the connection.
    Ended,
    /// The system returned an error.
    Socket {
        /// Error of the system.
        errno: Errno,
    },
    /// The received bytes are no frame header.
    Header(HeaderError),
    /// The peer refused this side, or a record cannot be decrypted.
    Tls(TlsError),
    /// The connection is plain, and this node now requires TLS or knows that the peer speaks it.
    Plain,
    /// The frame's tag is wrong: the frame is not the peer's next one.
    Tag(TagError),
    /// The frame changed on the way, or its body does not fit its kind.
    Frame(FrameError),
    /// Frames of this kind are not allowed here.
    Unexpected {
        /// Kind of the frame.
        kind: Kind,
    },
    /// The frame belongs to a stream that is not open.
    UnknownStream {
        /// Number of the stream.
        stream: StreamId,
    },
    /// The peer opened a stream under a number that is not above all earlier ones.
    StreamReused {
        /// Number of the stream.
        stream: StreamId,
    },
    /// The frame names another group than its stream does.
    OtherGroup {
        /// The stream.
        stream: StreamId,
        /// Group of the stream.
        expected: GroupId,
        /// Group that the frame names.
        found: GroupId,
    },
    /// The peer sent a frame on a stream after it had ended its direction.
    AfterEnd {
        /// The stream.
        stream: StreamId,
    },
    /// The peer sent a frame beyond the granted credit.
    CreditOverrun {
        /// The stream.
        stream: StreamId,
    },
    /// The peer opened more streams than agreed.
    TooManyStreams {
        /// Limit on streams.
        most: usize,
    },
    /// The peer went silent.
    Silent,
    /// The peer stopped reading.
    Stalled,
    /// A file is shorter than the frame that announced its payload.
    PayloadShort,
    /// No stream was open for a while.
    Unused,
    /// The transport was shut down.
    ShutDown,
}

impl Cut {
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

impl From<TlsError> for Cut {
    fn from(error: TlsError) -> Self {
        if error == TlsError::Ended { Self::Ended } else { Self::Tls(error) }
    }
}

impl fmt::Display for Cut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ended => f.write_str("the peer hung up"),
            Self::Socket { errno } => errno.fmt(f),
            Self::Header(error) => error.fmt(f),
            Self::Tls(error) => error.fmt(f),
            Self::Plain => f.write_str("a new connection with TLS takes its place"),
            Self::Tag(error) => error.fmt(f),
            Self::Frame(error) => error.fmt(f),
            Self::Unexpected { kind } => write!(f, "a {kind} has no place here"),
            Self::UnknownStream { stream } => write!(f, "a frame of stream {stream}, which is not open"),
            Self::StreamReused { stream } => write!(f, "stream {stream} was opened under a used number"),
            Self::OtherGroup { stream, expected, found } => {
                write!(f, "a frame of group {found} on stream {stream} of group {expected}")
            }
            Self::AfterEnd { stream } => write!(f, "a frame on stream {stream} after its end"),
            Self::CreditOverrun { stream } => write!(f, "stream {stream} sent beyond its credit"),
            Self::TooManyStreams { most } => write!(f, "the peer opened more than {most} streams"),
            Self::Silent => f.write_str("the peer went silent"),
            Self::Stalled => f.write_str("the peer stopped reading"),
            Self::PayloadShort => f.write_str("a file ended while it was being sent"),
            Self::Unused => f.write_str("no stream was open for a while"),
            Self::ShutDown => f.write_str("the transport was shut down"),
        }
    }
}

impl std::error::Error for Cut {}
