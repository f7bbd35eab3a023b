//! Form in which the program of one member passes a request to that of another, and gets the answer.

use serde::{Deserialize, Serialize};

use super::http::{Answer, Refusal, unavailable};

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
    let answer = answer.unwrap_or_else(Answer::refusal);
    [&answer.code.to_be_bytes()[..], answer.text.as_bytes(), &answer.bytes].concat()
}

/// Returns the content of another node's answer, or its refusal.
pub(super) fn answer_of(mut bytes: Vec<u8>) -> Result<Vec<u8>, Refusal> {
    let status = bytes.first_chunk().ok_or_else(|| unavailable("another node's answer was cut off"))?;
    let status = u16::from_be_bytes(*status);
    bytes.drain(..2);
    if status == 200 {
        return Ok(bytes);
    }
    Err(Refusal::decode(status, &bytes).unwrap_or_else(|error| Refusal::new(status, error.to_string())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::http::not_found;

    /// The bytes are those that a node of 0.1.19 sends and reads.
    #[test]
    fn a_request_and_its_answer_arrive_as_they_were_given() {
        assert_eq!(passed_on("/v1/view", "{}".to_owned()), br#"{"target":"/v1/view","body":"{}"}"#);
        let content =
            encoded(Ok(Answer { bytes: vec![7, 0, 255], ..Answer::json(200, "head\n".to_owned()) }));
        assert_eq!(content, b"\x00\xc8head\n\x07\x00\xff");
        assert_eq!(answer_of(content).expect("it was answered"), b"head\n\x07\x00\xff");
        let refusal = answer_of(encoded(Err(not_found("the view has ended")))).expect_err("it was refused");
        assert_eq!(refusal.status, 404);
        assert_eq!(refusal.to_string(), "the view has ended");
        assert_eq!(answer_of(vec![1]).expect_err("it is cut off").status, 503);
    }
}
