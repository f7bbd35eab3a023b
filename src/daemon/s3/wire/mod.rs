//! S3's protocol, without I/O.
//!
//! - `head` parses a request, and `operation` says what it asks for.
//! - `signature` checks who has sent it. `chunks` and `checksum` check its body.
//! - `names` and `metadata` map buckets, keys and headers to paths and labels.
//! - `conditions` judges conditions and ranges. `xml` and `error` write the answers.

pub(super) mod checksum;
pub(super) mod chunks;
pub(super) mod conditions;
pub(super) mod error;
pub(super) mod head;
pub(super) mod metadata;
pub(super) mod names;
pub(super) mod operation;
pub(super) mod signature;
#[cfg(test)]
mod tests;
pub(super) mod xml;
