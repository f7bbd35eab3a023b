//! Formats in which the bodies and the answers of routes travel. A type with serde's traits travels as JSON.

use serde::Serialize;
use serde::de::{DeserializeOwned, Error as _};

use super::tails::TailHead;
use crate::daemon::http::{Answer, Refusal, invalid, json};
use crate::daemon::metrics;
use crate::daemon::page::PAGE_TYPE;
use crate::flows::restore::ObjectsRequest;

/// Bytes that a client has sent. A body may keep a part of them without a copy.
pub(super) type Received = bytes::Bytes;

/// Format of the body of a `POST`, or of the query of a `GET`.
pub trait BodyFormat: Sized {
    /// Value of the header `Content-Type`.
    const MEDIA_TYPE: &'static str = Answer::JSON;

    /// Returns the bytes that a client sends.
    fn encode(&self) -> Result<Vec<u8>, serde_json::Error>;

    /// Reads the bytes that a client has sent.
    fn decode(bytes: &Received) -> Result<Self, Refusal>;
}

/// Format of an answer.
pub trait AnswerFormat: Sized {
    /// Value of the header `Content-Type`.
    const CONTENT_TYPE: &'static str;

    /// Returns the answer that the node sends.
    fn encode(self) -> Answer;

    /// Reads the bytes that the node has sent.
    fn decode(bytes: Vec<u8>) -> Result<Self, serde_json::Error>;
}

impl<T: Serialize + DeserializeOwned> BodyFormat for T {
    fn encode(&self) -> Result<Vec<u8>, serde_json::Error> {
        serde_json::to_vec(self)
    }

    fn decode(bytes: &Received) -> Result<Self, Refusal> {
        serde_json::from_slice(bytes).map_err(|error| invalid(error.to_string()))
    }
}

impl<T: Serialize + DeserializeOwned> AnswerFormat for T {
    const CONTENT_TYPE: &'static str = Answer::JSON;

    fn encode(self) -> Answer {
        Answer::json(200, json(self))
    }

    fn decode(bytes: Vec<u8>) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(&bytes)
    }
}

/// Body of a route that takes none. The node ignores any that it gets.
pub struct NoBody;

impl BodyFormat for NoBody {
    fn encode(&self) -> Result<Vec<u8>, serde_json::Error> {
        Ok(Vec::new())
    }

    fn decode(_: &Received) -> Result<Self, Refusal> {
        Ok(Self)
    }
}

/// Request of a transfer of objects: one line of JSON, and then the bytes of its pieces.
pub struct ObjectsBody(pub ObjectsRequest);

impl BodyFormat for ObjectsBody {
    const MEDIA_TYPE: &'static str = Answer::BYTES;

    fn encode(&self) -> Result<Vec<u8>, serde_json::Error> {
        Ok(self.0.to_bytes())
    }

    fn decode(bytes: &Received) -> Result<Self, Refusal> {
        ObjectsRequest::from_bytes(bytes).map(Self).map_err(|error| invalid(error.to_string()))
    }
}

/// Content of files.
pub struct Bytes {
    pub bytes: Vec<u8>,
}

impl From<Vec<u8>> for Bytes {
    fn from(bytes: Vec<u8>) -> Self {
        Self { bytes }
    }
}

impl AnswerFormat for Bytes {
    const CONTENT_TYPE: &'static str = Answer::BYTES;

    fn encode(self) -> Answer {
        Answer::content(self.bytes)
    }

    fn decode(bytes: Vec<u8>) -> Result<Self, serde_json::Error> {
        Ok(bytes.into())
    }
}

/// Piece of a growing file: one line of JSON, and then the bytes.
pub struct TailPiece {
    /// First line.
    pub head: TailHead,
    /// Bytes after that line.
    pub bytes: Vec<u8>,
}

impl AnswerFormat for TailPiece {
    const CONTENT_TYPE: &'static str = Answer::BYTES;

    fn encode(self) -> Answer {
        Answer { text: json(self.head) + "\n", ..Answer::content(self.bytes) }
    }

    fn decode(mut bytes: Vec<u8>) -> Result<Self, serde_json::Error> {
        let end = bytes.iter().position(|byte| *byte == b'\n');
        let end = end.ok_or_else(|| serde_json::Error::custom("the first line has no end"))?;
        let head = serde_json::from_slice(&bytes[..end])?;
        bytes.drain(..=end);
        Ok(Self { head, bytes })
    }
}

/// Metrics in the text format of Prometheus.
pub struct MetricsText(pub String);

impl AnswerFormat for MetricsText {
    const CONTENT_TYPE: &'static str = metrics::CONTENT_TYPE;

    fn encode(self) -> Answer {
        Answer { content_type: Self::CONTENT_TYPE, ..Answer::json(200, self.0) }
    }

    fn decode(bytes: Vec<u8>) -> Result<Self, serde_json::Error> {
        String::from_utf8(bytes).map(Self).map_err(serde_json::Error::custom)
    }
}

/// Page for a browser.
pub struct Html(pub(super) String);

impl AnswerFormat for Html {
    const CONTENT_TYPE: &'static str = PAGE_TYPE;

    fn encode(self) -> Answer {
        Answer { content_type: Self::CONTENT_TYPE, ..Answer::json(200, self.0) }
    }

    fn decode(bytes: Vec<u8>) -> Result<Self, serde_json::Error> {
        String::from_utf8(bytes).map(Self).map_err(serde_json::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_piece_of_a_growing_file_ends_its_head_at_the_first_line_break() {
        let head = TailHead { place: "1.0.4".to_owned(), gap: false, end: true, lag_bytes: 0, lag_millis: 0 };
        let Answer { text, bytes, .. } = TailPiece { head, bytes: b"a\n\xff\n".to_vec() }.encode();
        let read = TailPiece::decode([text.as_bytes(), &bytes].concat()).expect("it is whole");
        assert_eq!(read.head.place, "1.0.4");
        assert_eq!(read.bytes, b"a\n\xff\n");
        assert!(TailPiece::decode(text.trim_end().into()).is_err());
    }
}
