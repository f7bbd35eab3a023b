//! Tests of one store for several teams: the cluster's `keys`, `quotas`, `expiry`, and `space` that grows.

mod expiry;
mod keys;
mod quotas;
#[cfg(feature = "all-tests")]
mod space;
