//! Secrets, certificates and tokens: the commands that make them.

pub(super) mod certs;
pub(super) mod renewal;
pub(super) mod s3_keys;
pub(super) mod secret;
pub(super) mod token;
