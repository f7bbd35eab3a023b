//! Rendezvous hashing with zones. It chooses the voters of the cluster group.
//!
//! Each pair of an item and a node has a fixed weight, and the nodes with the highest weights are chosen. A node that
//! joins or leaves therefore moves only the items that it takes over or gives up. Different zones come first.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::ids::NodeId;

/// Node that may hold a copy, with its zone. A node without a zone counts as a zone of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Place<'a> {
    pub(super) node: NodeId,
    pub(super) zone: &'a str,
    /// Whether the node is preferred to nodes of other zones that hold as many copies.
    pub(super) is_preferred: bool,
}

/// Returns at most `count` of the places for the item with this number. A place in the zone with the fewest chosen ones
/// comes first, then a preferred place, then the one with the highest weight.
pub(super) fn choose(item: u64, places: &[Place<'_>], count: usize) -> BTreeSet<NodeId> {
    let mut chosen = BTreeSet::new();
    let mut in_zone: BTreeMap<&str, usize> = BTreeMap::new();
    let mut open: Vec<(u64, &Place<'_>)> =
        places.iter().map(|place| (weight(item, place.node), place)).collect();
    while chosen.len() < count {
        let order = |(weight, place): &(u64, &Place<'_>)| {
            let taken = if place.zone.is_empty() { 0 } else { in_zone.get(place.zone).copied().unwrap_or(0) };
            (std::cmp::Reverse(taken), place.is_preferred, *weight, place.node)
        };
        let best = open.iter().enumerate().max_by_key(|(_, one)| order(one)).map(|(at, _)| at);
        let Some(best) = best else { break };
        let (_, place) = open.swap_remove(best);
        chosen.insert(place.node);
        *in_zone.entry(place.zone).or_default() += 1;
    }
    chosen
}

/// Returns the weight of a node for an item. The function never changes: another one would move every shard.
pub(super) fn weight(item: u64, node: NodeId) -> u64 {
    mix(mix(item.wrapping_add(0x9e37_79b9_7f4a_7c15)) ^ node.0.wrapping_mul(0xd6e8_feb8_6659_fd93))
}

/// Mixes the bits of a number, as the generator SplitMix64 does.
fn mix(number: u64) -> u64 {
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}
