//! Form in which the program of one member passes a request to that of another, and gets the answer.

use serde::{Deserialize, Serialize};

use super::http::{Answer, ErrorBody, Refusal, unavailable};

/// Request that one node passes on to another.
#[derive(Serialize, Deserialize, Debug)]
pub(super) struct PassedOn {
    /// Path and query.
    pub(super) target: String,
    pub(super) body: String,
}

pub(super) fn passed_on(target: &str, body: String) -> Vec<u8> {
    serde_json::to_vec(&PassedOn { target: target.to_owned(), body }).expect("texts serialise")
}

/// Returns the bytes of an answer for another node: the status, and the content.
pub(super) fn encoded(answer: Result<Answer, Refusal>) -> Vec<u8> {
    let answer =
        answer.and_then(|answer| answer.in_memory().map_err(unavailable)).unwrap_or_else(Answer::refusal);
    [&answer.code.to_be_bytes()[..], answer.text.as_bytes(), &answer.bytes].concat()
}

/// Returns the answer of another node.
pub(super) fn answer_of(target: &str, mut bytes: Vec<u8>) -> Result<Answer, Refusal> {
    let code = match bytes.first_chunk() {
        Some(code) => u16::from_be_bytes(*code),
        None => return Err((503, "another node's answer was cut off".to_owned())),
    };
    bytes.drain(..2);
    if code != 200 {
        let problem: Result<ErrorBody, _> = serde_json::from_slice(&bytes);
        return Err((code, problem.map_or_else(|error| error.to_string(), |problem| problem.error)));
    }
    Ok(match target {
        "/v1/content" | "/v1/tail" => Answer::content(bytes),
        _ => Answer { bytes, ..Answer::json(200, String::new()) },
    })
}
