//! Lowest part of the store. [`Disk`] has the options and the lock. The other modules work on files that know no
//! segment: small files as a whole, reads by chunks, identities, and flushes of folders.

pub(super) mod bytes;
pub(super) mod chunked;
pub(super) mod copy;
pub(super) mod folder_sync;
pub(super) mod identity;
pub(super) mod look;
pub(super) mod state;

pub use state::Disk;
