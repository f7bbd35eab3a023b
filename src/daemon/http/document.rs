//! Answers and refusals, and the JSON documents in requests and answers.

use std::fmt::Display;
use std::io;

use serde::{Deserialize, Serialize};

use crate::store::blocking::cached::CachedPart;

/// Version of every JSON document. New fields do not change it. Fields are never removed, and keep their meaning.
const VERSION: u32 = 1;

/// Answer to a failed request.
#[derive(Serialize, Deserialize, Debug)]
pub struct ErrorBody {
    pub error: String,
}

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

#[derive(Serialize)]
pub struct Empty {}

pub fn json<T: Serialize>(body: T) -> String {
    serde_json::to_string(&Document::of(body)).expect("plain values serialise")
}

pub fn parse<'a, T: Deserialize<'a>>(body: &'a str) -> Result<T, Refusal> {
    serde_json::from_str(body).map_err(|error| (400, error.to_string()))
}

/// Decodes the `%xx` escapes of a URL.
pub(crate) fn unescape(text: &str) -> Option<String> {
    let mut out = Vec::with_capacity(text.len());
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        if byte != b'%' {
            out.push(byte);
            continue;
        }
        let pair = [bytes.next()?, bytes.next()?];
        // `from_str_radix` alone would accept a sign.
        let digits = std::str::from_utf8(&pair).ok().filter(|_| pair.iter().all(u8::is_ascii_hexdigit))?;
        out.push(u8::from_str_radix(digits, 16).ok()?);
    }
    String::from_utf8(out).ok()
}

/// Status code and reason of a refused request.
pub type Refusal = (u16, String);

pub(crate) fn not_found(why: impl Display) -> Refusal {
    (404, why.to_string())
}

pub fn unavailable(why: impl Display) -> Refusal {
    (503, why.to_string())
}

/// Returns the refusal of a change: 503 if a later attempt may succeed, and 409 otherwise.
pub(crate) fn declined(is_later: bool, why: impl Display) -> Refusal {
    (if is_later { 503 } else { 409 }, why.to_string())
}

/// Answer to a request.
pub struct Answer {
    pub code: u16,
    pub content_type: &'static str,
    pub text: String,
    /// Bytes after the text.
    pub bytes: Vec<u8>,
    /// Parts of files after these bytes.
    pub parts: Vec<CachedPart>,
    /// Methods that the target supports, if the request used another one.
    pub allow: Option<&'static str>,
}

impl Answer {
    /// Returns an answer with a JSON document.
    pub fn json(code: u16, text: String) -> Self {
        Self {
            code,
            content_type: "application/json",
            text,
            bytes: Vec::new(),
            parts: Vec::new(),
            allow: None,
        }
    }

    /// Returns an answer with the content of a file.
    pub fn content(bytes: Vec<u8>) -> Self {
        Self { content_type: "application/octet-stream", bytes, ..Self::json(200, String::new()) }
    }

    /// Returns the same answer with the parts of files among its bytes.
    pub(crate) fn in_memory(mut self) -> io::Result<Self> {
        self.bytes.reserve_exact(self.parts.iter().map(CachedPart::bytes).sum());
        self.parts.drain(..).try_for_each(|part| part.append_to(&mut self.bytes))?;
        Ok(self)
    }

    pub fn refusal(refusal: Refusal) -> Self {
        let (code, error) = refusal;
        Self::json(code, json(ErrorBody { error }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_are_undone_and_broken_ones_refused() {
        assert_eq!(unescape("a%20b/%C3%BC"), Some("a b/ü".to_owned()));
        assert_eq!((unescape("%2"), unescape("%+1")), (None, None));
        assert_eq!(unescape("%ff"), None);
    }
}
