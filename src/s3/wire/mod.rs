//! S3's protocol, without I/O.
//!
//! - `head` parses a request, and `operation` says what it asks for. `headers` and `subresources` decide about
//!   the features that Ringway lacks.
//! - `signature` checks who has sent it. `chunks` and `checksum` check its body.
//! - `names` and `metadata` map buckets, keys and headers to paths and labels.
//! - `conditions` judges conditions and ranges, with `dates`. `xml` and `error` write the answers.

pub(super) mod checksum;
pub(super) mod chunks;
pub(super) mod conditions;
mod dates;
pub(super) mod error;
pub(super) mod expiry;
pub(super) mod head;
pub(super) mod headers;
pub(super) mod metadata;
pub(super) mod names;
pub(super) mod operation;
#[cfg(test)]
mod request_tests;
pub(super) mod signature;
pub(super) mod subresources;
#[cfg(test)]
mod tests;
pub(super) mod xml;
