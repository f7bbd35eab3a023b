//! Encoding and checking of whole frames: header and body with their common checksum. Tag and payload follow on the
//! wire.

use crate::base::ids::{GroupId, StreamId};
use crate::base::wire::header::{HEADER_BYTES, Header};
use crate::base::wire::kind::{Body, BodyError, Kind};

/// Address of a frame: the fields of its header except for the kind and the sizes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Envelope {
    /// Group that the frame belongs to.
    pub group: GroupId,
    /// Stream that the frame belongs to. 0 is the connection itself.
    pub stream: StreamId,
    /// Sequence number of the frame on this connection, in this direction.
    pub sequence: u64,
    /// Whether a session tag follows the body.
    pub tagged: bool,
}

impl Envelope {
    /// Appends header and body to `out`, or nothing if that fails. The caller then appends the tag if `tagged` is set,
    /// and sends `payload_bytes` of payload after it.
    ///
    /// # Errors
    /// If the body or the payload exceeds the limits of the frame's kind.
    pub fn encode(
        &self,
        body: &Body<'_>,
        payload_bytes: usize,
        out: &mut Vec<u8>,
    ) -> Result<Header, EncodeError> {
        let kind = body.kind();
        let start = out.len();
        let max = kind.payload_bytes_max();
        if payload_bytes > max {
            return Err(EncodeError::Payload { kind, found: payload_bytes, max });
        }
        out.extend_from_slice(&[0; HEADER_BYTES]);
        if let Err(error) = body.encode(out) {
            out.truncate(start);
            return Err(EncodeError::Body(error));
        }
        let (head, body) = out[start..].split_at_mut(HEADER_BYTES);
        let mut header = Header {
            kind,
            group: self.group,
            stream: self.stream,
            sequence: self.sequence,
            tagged: self.tagged,
            body_bytes: body.len(),
            payload_bytes,
            checksum: 0,
        };
        header.checksum = header.checksum_over(body);
        head.copy_from_slice(&header.encode());
        Ok(header)
    }
}

impl Header {
    /// Decodes the body that followed this header, after a check of its length and checksum.
    ///
    /// # Errors
    /// If the length, the checksum or a field of the body is wrong.
    pub fn decode_body<'a>(&self, body: &'a [u8]) -> Result<Body<'a>, FrameError> {
        if body.len() != self.body_bytes {
            return Err(FrameError::Length { kind: self.kind, expected: self.body_bytes, found: body.len() });
        }
        let found = self.checksum_over(body);
        if found != self.checksum {
            return Err(FrameError::Checksum { kind: self.kind, expected: self.checksum, found });
        }
        Body::decode(self.kind, body).map_err(FrameError::Body)
    }
}

/// Reason why a frame cannot be written.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum EncodeError {
    /// A field, or the whole body, exceeds its limit.
    #[error("cannot write a {0}")]
    Body(#[source] BodyError),
    /// The payload exceeds the limit of the frame's kind.
    #[error("cannot write a {kind} frame with {found} bytes of payload; at most {max} are allowed")]
    Payload {
        /// Kind of the frame.
        kind: Kind,
        /// Size of the payload in bytes.
        found: usize,
        /// Greatest size in bytes.
        max: usize,
    },
}

/// Reason why the bytes after a header are not its body.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FrameError {
    /// The caller passed another number of bytes than the header announces.
    #[error("{kind} frame: a body of {found} bytes, announced as {expected}")]
    Length {
        /// Kind of the frame.
        kind: Kind,
        /// Number of bytes that the header announces.
        expected: usize,
        /// Number of bytes that the caller passed.
        found: usize,
    },
    /// The checksum does not match: header or body changed on the way.
    #[error("{kind} frame: checksum {expected:08x}, what came gives {found:08x}")]
    Checksum {
        /// Kind of the frame.
        kind: Kind,
        /// Checksum in the header.
        expected: u32,
        /// Checksum of the received bytes.
        found: u32,
    },
    /// The checksum matches, but the bytes are not a valid body of this kind.
    #[error(transparent)]
    Body(BodyError),
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::wire::body::{Chunk, Ping, Propose};
    use crate::base::wire::codec::CodecError;

    fn frame(body: &Body<'_>) -> (Header, Vec<u8>) {
        let mut out = Vec::new();
        let header = Envelope { sequence: 9, ..Envelope::default() }.encode(body, 0, &mut out).unwrap();
        (header, out)
    }

    #[test]
    fn a_frame_reads_back() {
        let body = Body::Ping(Ping { id: 77 });
        let (header, bytes) = frame(&body);
        let (head, rest) = bytes.split_first_chunk().unwrap();
        assert_eq!(Header::decode(head), Ok(header));
        assert_eq!(header.decode_body(rest), Ok(body));
    }

    #[test]
    fn frames_are_written_one_after_the_other() {
        let body = Body::Ping(Ping { id: 1 });
        let (_, one) = frame(&body);
        let mut out = one.clone();
        Envelope { sequence: 9, ..Envelope::default() }.encode(&body, 0, &mut out).unwrap();
        assert_eq!(out, [one.clone(), one].concat());
    }

    #[test]
    fn a_body_of_another_length_or_content_is_refused() {
        let (header, bytes) = frame(&Body::Ping(Ping { id: 77 }));
        let kind = Kind::Ping;
        let short = header.decode_body(&bytes[HEADER_BYTES + 1..]);
        assert_eq!(short, Err(FrameError::Length { kind, expected: 8, found: 7 }));
        let other = header.decode_body(&[0; 8]);
        assert!(matches!(other, Err(FrameError::Checksum { kind: Kind::Ping, .. })), "{other:?}");
    }

    #[test]
    fn a_sound_frame_with_a_bad_body_names_the_field() {
        let mut header = Header { body_bytes: 7, ..frame(&Body::Ping(Ping { id: 1 })).0 };
        header.checksum = header.checksum_over(&[0; 7]);
        let error = CodecError::Truncated { needed: 8, left: 7 };
        let body_error = BodyError { kind: Kind::Ping, field: "id", error };
        assert_eq!(header.decode_body(&[0; 7]), Err(FrameError::Body(body_error)));
    }

    #[test]
    fn a_frame_that_cannot_be_encoded_leaves_no_bytes() {
        let mut out = vec![1, 2, 3];
        let payload = Envelope::default().encode(&Body::Ping(Ping { id: 1 }), 1, &mut out);
        assert_eq!(payload, Err(EncodeError::Payload { kind: Kind::Ping, found: 1, max: 0 }));
        let bytes = vec![0; crate::base::limits::FRAME_BODY_BYTES_MAX];
        let body = Envelope::default().encode(&Body::Propose(Propose { id: 1, bytes: &bytes }), 0, &mut out);
        assert!(matches!(body, Err(EncodeError::Body(_))));
        assert_eq!(out, [1, 2, 3]);
    }

    #[test]
    fn writing_into_a_vector_that_has_grown_allocates_nothing() {
        let mut out = Vec::with_capacity(64);
        let place = out.as_ptr();
        for _ in 0..3 {
            out.clear();
            Envelope::default().encode(&Body::Chunk(Chunk { request: 1, chunk: 2 }), 4096, &mut out).unwrap();
            assert_eq!((out.as_ptr(), out.capacity()), (place, 64));
        }
    }
}
