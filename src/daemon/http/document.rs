//! Answers, and the JSON documents in requests and answers.

use serde::{Deserialize, Serialize};

use super::refusal::{Refusal, invalid};

/// Version of every JSON document. New fields do not change it. Fields are never removed, and keep their meaning.
const VERSION: u32 = 1;

#[derive(Serialize)]
pub struct Document<T> {
    version: u32,
    #[serde(flatten)]
    body: T,
}

impl<T> Document<T> {
    pub fn of(body: T) -> Self {
        Self { version: VERSION, body }
    }
}

/// Document without fields.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Empty {}

pub fn json<T: Serialize>(body: T) -> String {
    serde_json::to_string(&Document::of(body)).expect("plain values serialise")
}

pub fn parse<'a, T: Deserialize<'a>>(body: &'a str) -> Result<T, Refusal> {
    serde_json::from_str(body).map_err(|error| invalid(error.to_string()))
}

/// Answer to a request.
pub struct Answer {
    pub code: u16,
    pub content_type: &'static str,
    pub text: String,
    /// Bytes after the text.
    pub bytes: Vec<u8>,
    /// Methods that the target supports, if the request used another one.
    pub allow: Option<&'static str>,
}

impl Answer {
    /// Content type of a document.
    pub(crate) const JSON: &str = "application/json";
    /// Content type of the content of files.
    pub(crate) const BYTES: &str = "application/octet-stream";

    /// Returns an answer with a JSON document.
    pub fn json(code: u16, text: String) -> Self {
        Self { code, content_type: Self::JSON, text, bytes: Vec::new(), allow: None }
    }

    /// Returns an answer with the content of a file.
    pub fn content(bytes: Vec<u8>) -> Self {
        Self { content_type: Self::BYTES, bytes, ..Self::json(200, String::new()) }
    }

    pub(crate) fn refusal(refusal: Refusal) -> Self {
        Self::json(refusal.status, json(refusal.body()))
    }
}
