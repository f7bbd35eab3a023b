//! Reading of files and of their metadata.

pub(super) mod chunked;
pub(super) mod hash;
pub(super) mod lanes;
pub(super) mod reader;
pub(super) mod stat;
pub(super) mod version;
