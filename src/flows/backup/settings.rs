//! Settings of a cluster, as a backup records them. A listing tells those with which a new cluster is founded. A
//! restore changes none, and names the leases, pins and zones that differ.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::report::{ClusterLayout, plain};
use crate::base::ids::{NodeId, ShardId};
use crate::base::problems::{Action, Tools, advice, shell_word};
use crate::shard::types::duties::{ClusterMember, ClusterReport, LeaseStatus};
use crate::shard::types::placement::PlacementReport;

/// Settings that an operator has made. The pins that nodes request come back with their configurations.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub(super) struct Settings {
    /// Rules of the leases that are on.
    leases: Vec<Lease>,
    pins: BTreeSet<FixedHolder>,
    /// Shards among which the hash of a bucket's name has chosen.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) bucket_shards: Vec<u32>,
    /// Number of the cluster's shards. Older versions do not note it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) shard_count: Option<u32>,
    /// Number of nodes that hold each shard. `None` if all do, or if `members` is empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    copies: Option<u32>,
    /// Members by their numbers. Older versions do not note them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    members: Vec<Member>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
struct Member {
    node: u64,
    address: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    zone: String,
}

#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
struct Lease {
    lease: String,
    /// Shard that has this rule as its own. `None` for the cluster's rule.
    shard: Option<u32>,
    mode: String,
    silence_millis: u32,
    cool_down_millis: u32,
    hand_over_millis: u32,
}

/// Node that holds a shard because of `ringway cluster pin`.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct FixedHolder {
    shard: u32,
    node: u64,
}

impl Settings {
    pub(super) fn new(cluster: &ClusterReport, placement: &PlacementReport) -> Self {
        let rules = cluster.leases.iter().chain(cluster.shard_leases.iter().filter(|one| one.has_own_rule));
        let pins = placement.shards.iter().flat_map(|placed| {
            let pins = placed.pins.iter().filter(|pin| pin.by == "operator");
            pins.map(|pin| FixedHolder { shard: placed.shard, node: pin.node })
        });
        let member = |one: &ClusterMember| Member {
            node: one.node,
            address: one.address.clone(),
            zone: one.zone.clone(),
        };
        Self {
            copies: placement.copies,
            members: cluster.members.iter().map(member).collect(),
            shard_count: placement.shards.last().map(|last| last.shard + 1),
            bucket_shards: cluster.bucket_shards.clone(),
            leases: rules.filter(|one| one.mode != "off").map(Lease::new).collect(),
            pins: pins.collect(),
        }
    }

    /// Returns a line for each setting in which the `present` cluster differs, with the command that restores it.
    pub(super) fn differences(
        &self,
        present: &Self,
        has_shard: impl Fn(u32) -> bool,
        tools: Tools,
    ) -> Vec<String> {
        let is_chosen = |lease: &&Lease| lease.shard.is_none_or(&has_shard);
        let mut lines = Vec::new();
        for saved in self.leases.iter().filter(is_chosen) {
            let now = match present.rule_like(saved) {
                Some(now) if now == saved => continue,
                Some(now) if now.mode == saved.mode => "has other times".to_owned(),
                Some(now) => format!("is {}", now.mode),
                None if saved.shard.is_some() => "has the cluster's rule".to_owned(),
                None => "is off".to_owned(),
            };
            let Lease { mode, silence_millis, cool_down_millis, hand_over_millis, .. } = saved;
            let name = saved.name();
            let rule = format!(
                "{mode} --silence {silence_millis} --cool-down {cool_down_millis} --hand-over {hand_over_millis}"
            );
            lines.push(
                advice!("{name} was {mode}, and now {now}; to restore it, run {}", saved.set(&rule))
                    .text(tools),
            );
        }
        for now in present.leases.iter().filter(is_chosen).filter(|now| self.rule_like(now).is_none()) {
            let name = now.name();
            let mode = &now.mode;

            let was = if now.shard.is_some() { "had the cluster's rule" } else { "was off" };
            lines.push(
                advice!("{name} {was}, and now is {mode}; to restore that, run {}", now.set("off"))
                    .text(tools),
            );
        }
        let mut pins = BTreeSet::new();
        for &FixedHolder { shard, node } in self.pins.iter().filter(|pin| has_shard(pin.shard)) {
            match self.number_in(present, node) {
                Some(node) => _ = pins.insert(FixedHolder { shard, node }),
                None => {
                    lines.push(format!("shard {shard} was pinned to node {node}, which is no member now"))
                }
            }
        }
        for pin in pins.symmetric_difference(&present.pins).filter(|pin| has_shard(pin.shard)) {
            let FixedHolder { shard, node } = pin;
            let (was, now, action) = match pins.contains(pin) {
                true => ("was", "is not", Action::Pin(ShardId(*shard), NodeId(*node))),
                false => ("was not", "is", Action::Unpin(ShardId(*shard), NodeId(*node))),
            };
            let line = advice!(
                "shard {shard} {was} pinned to node {node}, and now {now}; to restore that, run {}",
                action
            );
            lines.push(line.text(tools));
        }
        // A cluster that is founded anew numbers its members without gaps, so only the address tells the host.
        for Member { address, zone, .. } in self.members.iter().filter(|saved| !saved.zone.is_empty()) {
            let was = format!("the member at {address} was in zone {zone}");
            lines.push(match present.members.iter().find(|now| now.address == *address) {
                Some(now) if now.zone == *zone => continue,
                Some(now) => {
                    let word = shell_word(zone);
                    advice!("{was}; to restore that, run {}", Action::SetZone(NodeId(now.node), &word))
                        .text(tools)
                }
                None if present.members.iter().any(|now| now.zone == *zone) => continue,
                None => format!("{was}, and now no member is"),
            });
        }
        lines.iter().map(|line| plain(line)).collect()
    }

    /// Returns the layout of the cluster, if its number of shards is known.
    pub(super) fn layout(&self) -> Option<ClusterLayout> {
        Some(ClusterLayout {
            shards: self.shard_count?,
            copies: self.copies,
            members: self.members.iter().map(|member| member.address.clone()).collect(),
            has_buckets: !self.bucket_shards.is_empty(),
        })
    }

    /// Returns the present number of a saved member: that of its address, or else its own if a new host has it.
    fn number_in(&self, present: &Self, node: u64) -> Option<u64> {
        let saved = |now: &Member| self.members.iter().find(|saved| saved.address == now.address);
        let by_address =
            present.members.iter().find(|now| saved(now).is_some_and(|saved| saved.node == node));
        let by_number = || present.members.iter().find(|now| now.node == node && saved(now).is_none());
        by_address.or_else(by_number).map(|now| now.node)
    }

    /// Returns the rule of the same lease and shard.
    fn rule_like(&self, other: &Lease) -> Option<&Lease> {
        self.leases.iter().find(|own| (&own.lease, own.shard) == (&other.lease, other.shard))
    }
}

impl Lease {
    fn new(status: &LeaseStatus) -> Self {
        let LeaseStatus { lease, shard, mode, silence_millis, cool_down_millis, hand_over_millis, .. } =
            status.clone();
        Self { lease, shard, mode, silence_millis, cool_down_millis, hand_over_millis }
    }

    fn name(&self) -> String {
        let of = self.shard.map(|shard| format!(" of shard {shard}")).unwrap_or_default();
        format!("the {} lease{of}", self.lease)
    }

    /// Returns the action that gives this lease a rule.
    fn set<'a>(&'a self, rule: &'a str) -> Action<'a> {
        Action::SetLease { lease: &self.lease, shard: self.shard.map(ShardId), rule }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the settings of members, each with its number and its host, of which some have shard 0 pinned.
    fn settings(members: &[(u64, &str)], pinned: &[u64]) -> Settings {
        let member = |one: &(u64, &str)| Member { node: one.0, address: one.1.into(), zone: String::new() };
        let pins = pinned.iter().map(|&node| FixedHolder { shard: 0, node }).collect();
        Settings { members: members.iter().map(member).collect(), pins, ..Settings::default() }
    }

    /// Regression test: a cluster that had grown with gaps was founded anew, and the advice pinned another host.
    #[test]
    fn a_pin_follows_its_host_to_its_new_number() {
        let saved = settings(&[(1, "a"), (3, "b"), (4, "c")], &[3]);
        let told = |members: &[(u64, &str)], pinned: &[u64]| {
            saved.differences(&settings(members, pinned), |_| true, Tools::Commands).concat()
        };
        let renumbered = [(1, "a"), (2, "b"), (3, "c")];
        assert!(told(&renumbered, &[]).ends_with("pin --shard 0 --node 2`"));
        assert_eq!(told(&renumbered, &[2]), "");
        assert!(told(&[(1, "x"), (3, "y")], &[]).ends_with("pin --shard 0 --node 3`"));
        assert!(told(&[(1, "a"), (3, "c")], &[]).ends_with("no member now"));
    }
}
