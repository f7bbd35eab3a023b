//! Metrics of `/metrics`. Each topic has a table with one row per name, and `family` collects a row's samples.
//!
//! The meaning of a name never changes. A different count gets a new name.

mod all;
mod buckets;
mod cuts;
mod family;
mod host;
mod node;
mod s3;
mod shards;
mod tails;

pub(super) use all::{CONTENT_TYPE, text};
pub(super) use family::{Disk, HostFacts, Sources};
