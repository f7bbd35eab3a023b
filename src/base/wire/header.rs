//! Header of every frame: 40 bytes, which are checked before the receiver waits for the body and the payload.
//!
//! Three mechanisms protect a frame:
//! - The checksum covers the body and the header except for the checksum itself. It detects accidents, so that a bug
//!   can be told from an attack.
//! - The session tag protects against attackers.
//! - The committed digest protects the payload.

use crate::base::ids::{GroupId, StreamId};
use crate::base::wire::codec::field_at;
use crate::base::wire::kind::Kind;

/// First bytes of a frame: "RWF" and a byte that no text contains.
pub const MAGIC: u32 = u32::from_le_bytes(*b"RWF\xf1");
/// Version of the header's layout, the same in every frame. A build of the first release closes a connection on which
/// it receives another version.
pub const VERSION: u8 = 1;
/// Oldest version of the header's layout that this build reads.
pub const VERSION_MIN: u8 = 1;
/// Newest protocol version of a connection. Both sides agree on a version in the handshake. From version 3 on, the peer
/// supports level 20 of a cluster.
pub const PROTOCOL: u8 = 3;
/// Oldest protocol version of a handshake. A node refuses an older member afterwards, when it can name that member.
pub const PROTOCOL_MIN: u8 = 1;
/// Bytes of a header.
pub const HEADER_BYTES: usize = 40;
/// Bytes of a session tag, which follows the body if the header says so.
pub const TAG_BYTES: usize = 16;

const MAGIC_AT: usize = 0;
const VERSION_AT: usize = MAGIC_AT + 4;
const KIND_AT: usize = VERSION_AT + 1;
const FLAGS_AT: usize = KIND_AT + 1;
const GROUP_AT: usize = FLAGS_AT + 2;
const STREAM_AT: usize = GROUP_AT + 4;
const SEQUENCE_AT: usize = STREAM_AT + 4;
const BODY_BYTES_AT: usize = SEQUENCE_AT + 8;
const PAYLOAD_BYTES_AT: usize = BODY_BYTES_AT + 4;
const CHECKSUM_AT: usize = PAYLOAD_BYTES_AT + 4;
const RESERVED_AT: usize = CHECKSUM_AT + 4;
const _: () = assert!(RESERVED_AT + 4 == HEADER_BYTES);
const _: () = assert!(SEQUENCE_AT.is_multiple_of(8) && HEADER_BYTES.is_multiple_of(8));
const _: () = assert!(VERSION_MIN <= VERSION);

/// Flag for a session tag after the body, the only flag of this version.
const FLAG_TAGGED: u16 = 1;

/// Decoded header of a frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Header {
    /// Kind of the frame.
    pub kind: Kind,
    /// Group that the frame belongs to.
    pub group: GroupId,
    /// Stream that the frame belongs to.
    pub stream: StreamId,
    /// Sequence number of the frame on this connection, in this direction, from 0. The session tag covers the number.
    pub sequence: u64,
    /// Whether a session tag follows the body.
    pub tagged: bool,
    /// Bytes of the body.
    pub body_bytes: usize,
    /// Bytes of the payload, which follows body and tag.
    pub payload_bytes: usize,
    /// CRC-32 of the body and of the header without this field.
    pub checksum: u32,
}

impl Header {
    /// Decodes a header. The sizes in the result are within the limits of the frame's kind.
    ///
    /// # Errors
    /// If the bytes are not a header, have an unknown version or kind, or announce a size above its limit.
    pub fn decode(bytes: &[u8; HEADER_BYTES]) -> Result<Self, HeaderError> {
        let magic = u32::from_le_bytes(field_at(bytes, MAGIC_AT));
        if magic != MAGIC {
            return Err(HeaderError::Magic { found: magic });
        }
        let version = bytes[VERSION_AT];
        if !(VERSION_MIN..=VERSION).contains(&version) {
            return Err(HeaderError::Version { found: version });
        }
        let code = bytes[KIND_AT];
        let kind = Kind::from_code(code).ok_or(HeaderError::Kind { found: code })?;
        let flags = u16::from_le_bytes(field_at(bytes, FLAGS_AT));
        if flags & !FLAG_TAGGED != 0 {
            return Err(HeaderError::Flags { found: flags });
        }
        let reserved = u32::from_le_bytes(field_at(bytes, RESERVED_AT));
        if reserved != 0 {
            return Err(HeaderError::Reserved { found: reserved });
        }
        let body_bytes = size(field_at(bytes, BODY_BYTES_AT));
        let max = kind.body_bytes_max();
        if body_bytes > max {
            return Err(HeaderError::Body { kind, found: body_bytes, max });
        }
        let payload_bytes = size(field_at(bytes, PAYLOAD_BYTES_AT));
        let max = kind.payload_bytes_max();
        if payload_bytes > max {
            return Err(HeaderError::Payload { kind, found: payload_bytes, max });
        }
        Ok(Self {
            kind,
            group: GroupId(u32::from_le_bytes(field_at(bytes, GROUP_AT))),
            stream: StreamId(u32::from_le_bytes(field_at(bytes, STREAM_AT))),
            sequence: u64::from_le_bytes(field_at(bytes, SEQUENCE_AT)),
            tagged: flags & FLAG_TAGGED != 0,
            body_bytes,
            payload_bytes,
            checksum: u32::from_le_bytes(field_at(bytes, CHECKSUM_AT)),
        })
    }

    /// Returns the encoded header.
    #[must_use]
    pub fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        bytes[MAGIC_AT..VERSION_AT].copy_from_slice(&MAGIC.to_le_bytes());
        bytes[VERSION_AT] = VERSION;
        bytes[KIND_AT] = self.kind.code();
        let flags = if self.tagged { FLAG_TAGGED } else { 0 };
        bytes[FLAGS_AT..GROUP_AT].copy_from_slice(&flags.to_le_bytes());
        bytes[GROUP_AT..STREAM_AT].copy_from_slice(&self.group.0.to_le_bytes());
        bytes[STREAM_AT..SEQUENCE_AT].copy_from_slice(&self.stream.0.to_le_bytes());
        bytes[SEQUENCE_AT..BODY_BYTES_AT].copy_from_slice(&self.sequence.to_le_bytes());
        bytes[BODY_BYTES_AT..PAYLOAD_BYTES_AT].copy_from_slice(&short(self.body_bytes));
        bytes[PAYLOAD_BYTES_AT..CHECKSUM_AT].copy_from_slice(&short(self.payload_bytes));
        bytes[CHECKSUM_AT..RESERVED_AT].copy_from_slice(&self.checksum.to_le_bytes());
        bytes
    }

    /// Returns the checksum of this header together with `body`.
    #[must_use]
    pub fn checksum_over(&self, body: &[u8]) -> u32 {
        let bytes = self.encode();
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&bytes[..CHECKSUM_AT]);
        hasher.update(&bytes[RESERVED_AT..]);
        hasher.update(body);
        hasher.finalize()
    }

    /// Returns the size of the tag after the body.
    #[must_use]
    pub const fn tag_bytes(&self) -> usize {
        if self.tagged { TAG_BYTES } else { 0 }
    }

    /// Returns the size of body and tag together. The receiver needs these bytes before it can read the frame.
    #[must_use]
    pub const fn control_bytes(&self) -> usize {
        self.body_bytes + self.tag_bytes()
    }

    /// Returns the size of the whole frame, including the payload.
    #[must_use]
    pub const fn frame_bytes(&self) -> usize {
        HEADER_BYTES + self.control_bytes() + self.payload_bytes
    }
}

fn size(bytes: [u8; 4]) -> usize {
    usize::try_from(u32::from_le_bytes(bytes)).expect("u32 fits usize on 64-bit Linux")
}

fn short(size: usize) -> [u8; 4] {
    u32::try_from(size).expect("a size within its kind's limit fits u32").to_le_bytes()
}

/// Reason why bytes are not a header that this build accepts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum HeaderError {
    /// The bytes are not a Ringway frame.
    #[error("{}", match *found {
        HTTP => String::from("an HTTP server answers there, not a port for peers"),
        _ => format!("not a frame: it begins with {found:08x}, not {MAGIC:08x}"),
    })]
    Magic {
        /// First four bytes.
        found: u32,
    },
    /// This build does not support the header's version.
    #[error("a frame of version {found}; this build speaks {VERSION_MIN} to {VERSION}")]
    Version {
        /// Version in the header.
        found: u8,
    },
    /// This version has no such kind.
    #[error("no frame kind has code {found}")]
    Kind {
        /// Code of the kind.
        found: u8,
    },
    /// The header has flags that this version does not know.
    #[error("the frame has unknown flags: {found:04x}")]
    Flags {
        /// All flags of the header.
        found: u16,
    },
    /// The reserved field is not zero.
    #[error("a reserved field of the frame holds {found:08x}")]
    Reserved {
        /// Value of the field.
        found: u32,
    },
    /// The body exceeds the limit of the frame's kind.
    #[error("a {kind} frame with a body of {found} bytes; at most {max} are allowed")]
    Body {
        /// Kind of the frame.
        kind: Kind,
        /// Announced size in bytes.
        found: usize,
        /// Greatest size in bytes.
        max: usize,
    },
    /// The payload exceeds the limit of the frame's kind, which is 0 for most kinds.
    #[error("a {kind} frame with a payload of {found} bytes; at most {max} are allowed")]
    Payload {
        /// Kind of the frame.
        kind: Kind,
        /// Announced size in bytes.
        found: usize,
        /// Greatest size in bytes.
        max: usize,
    },
}

/// First bytes of an answer of HTTP, read as a frame's.
const HTTP: u32 = u32::from_le_bytes(*b"HTTP");

#[cfg(test)]
#[path = "header_tests.rs"]
mod tests;
