//! Secrets, certificates and access keys, from the files that a configuration or a command names.
//!
//! - `secret` reads such files, and refuses a private one that others may read.
//! - `credentials` reads all files of a node, and `s3_certificate` the certificate for the clients of S3.
//! - `renewal` notices that the files have changed.

pub mod credentials;
pub mod renewal;
pub mod s3_certificate;
pub mod secret;
