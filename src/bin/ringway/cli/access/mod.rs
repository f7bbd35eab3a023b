//! Secrets, certificates and tokens: the commands that make them, and the reading of their files.

pub(super) mod certs;
pub(super) mod credentials;
pub(super) mod renewal;
pub(super) mod s3_certificate;
pub(super) mod s3_keys;
pub(super) mod secret;
pub(super) mod token;
