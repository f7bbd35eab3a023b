//! Metrics of `/metrics`, one table row per name. The meaning of a name never changes. A different count gets a new
//! name.

mod access;
mod cuts;
mod host;
mod node;
mod problems;
mod shards;
mod tails;

use super::metrics::Family;

/// Returns all metrics, in the order of the output.
pub(super) fn all() -> impl Iterator<Item = &'static Family> {
    let first = node::FAMILIES.iter().chain(problems::FAMILIES).chain(access::FAMILIES).chain(host::FAMILIES);
    first.chain(shards::FAMILIES).chain(tails::FAMILIES).chain(cuts::FAMILIES)
}
