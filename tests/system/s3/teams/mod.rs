//! Tests of one store for several teams: the cluster's `keys`, `quotas`, `promises`, `expiry`, and `space` that grows.

mod expiry;
mod keys;
#[cfg(feature = "all-tests")]
mod promises;
mod quotas;
#[cfg(feature = "all-tests")]
mod space;
