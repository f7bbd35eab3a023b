//! Applies the entries of the cluster group's log: decodes each command, and passes it to its rule.

use super::command::{Command, CommandV2, CommandV5, CommandV6, CommandV9, CommandV11};
use super::level::Level;
use super::outcome::{Change, Effect, Refusal};
use super::rules::{generations, leases, nodes, placement, sections};
use super::state::ClusterState;
use crate::base::ids::{Incarnation, LogIndex, NodeId};

impl ClusterState {
    /// Applies the command that the log carries at `index`. If the bytes are not a command, only the index advances.
    ///
    /// # Panics
    /// If `index` is not greater than the last index applied. Such an entry would be applied twice.
    pub fn apply(&mut self, index: LogIndex, command: &[u8]) -> Effect {
        self.pass(index);
        let change = match Command::decode(command) {
            Err(_) => Err(Refusal::Undecodable),
            Ok(Command::Bootstrap(bootstrap)) => nodes::bootstrap(self, index, bootstrap),
            Ok(_) if self.founded.is_none() => Err(Refusal::NotBootstrapped),
            Ok(Command::SetNode { record, seen }) => nodes::set_node(self, index, record, seen),
            Ok(Command::RemoveNode { node, seen }) => nodes::remove_node(self, index, node, seen),
            Ok(Command::SetLimit { limit, value }) => nodes::set_limit(self, limit, value),
        };
        Effect::of(change)
    }

    /// Applies a command of level 2.
    ///
    /// # Panics
    /// If `index` is not higher than that of the last applied entry.
    pub fn apply_v2(&mut self, index: LogIndex, command: &[u8]) -> Effect {
        self.pass(index);
        Effect::of(match CommandV2::decode(command) {
            Err(_) => Err(Refusal::Undecodable),
            Ok(_) if self.founded.is_none() => Err(Refusal::NotBootstrapped),
            Ok(CommandV2::RaiseLevel { level, seen }) => nodes::raise_level(self, index, Level(level), seen),
        })
    }

    /// Applies a command of level 5.
    ///
    /// # Panics
    /// If `index` is not higher than that of the last applied entry.
    pub fn apply_v5(&mut self, index: LogIndex, command: &[u8]) -> Effect {
        self.pass(index);
        let changed = match CommandV5::decode(command) {
            Err(_) => Err(Refusal::Undecodable),
            Ok(_) if self.cluster().is_none() => Err(Refusal::NotBootstrapped),
            Ok(CommandV5::SetPlan { node, plan, seen }) => leases::set_plan(self, index, node, plan, seen),
            Ok(CommandV5::SetLease { lease, rule }) => leases::set_lease(self, lease, rule),
            Ok(CommandV5::Grant { lease, to, seen, by_silence }) => {
                leases::grant(self, lease.into(), to, seen, self.last_epoch(lease) + 1, by_silence)
            }
            Ok(CommandV5::HandOver { lease, to, seen }) => {
                leases::hand_over(self, lease.into(), to, seen, false)
            }
        };
        Effect::of(changed.map(|changed| changed.then_some(Change::Duties)))
    }

    /// Applies a command of level 6.
    ///
    /// # Panics
    /// If `index` is not higher than that of the last applied entry.
    pub fn apply_v6(&mut self, index: LogIndex, command: &[u8]) -> Effect {
        self.pass(index);
        let changed = match CommandV6::decode(command) {
            Err(_) => Err(Refusal::Undecodable),
            Ok(_) if self.cluster().is_none() => Err(Refusal::NotBootstrapped),
            Ok(CommandV6::SetRules { rules, seen }) => placement::set_rules(self, index, rules, seen),
            Ok(CommandV6::Change { changes }) => Ok(changes
                .into_iter()
                .filter(|change| placement::change_replica(self, index, *change))
                .count()
                > 0),
        };
        placement::forget_complete_placement(self);
        debug_assert!(
            !self.placements.is_in_use() || self.placements.shards.len() == self.shards().count(),
            "either every shard has replicas, or none has"
        );
        Effect::of(changed.map(|changed| changed.then_some(Change::Placement)))
    }

    /// Applies a command of level 9.
    ///
    /// # Panics
    /// If `index` is not higher than that of the last applied entry.
    pub fn apply_v9(&mut self, index: LogIndex, command: &[u8]) -> Effect {
        self.pass(index);
        Effect::of(match CommandV9::decode(command) {
            Ok(_) if self.founded.is_none() => Err(Refusal::NotBootstrapped),
            Ok(CommandV9::SetFounding { .. }) if self.founding.is_some() => Ok(None),
            Ok(CommandV9::SetFounding { id }) if self.level >= Level::FOUNDING => {
                self.founding = Some(id);
                Ok(Some(Change::Founding))
            }
            Ok(CommandV9::SetFounding { .. }) | Err(_) => Err(Refusal::Undecodable),
        })
    }

    /// Applies a command of level 11.
    ///
    /// # Panics
    /// If `index` is not higher than that of the last applied entry.
    pub fn apply_v11(&mut self, index: LogIndex, command: &[u8]) -> Effect {
        self.pass(index);
        Effect::of(match CommandV11::decode(command) {
            Ok(_) if self.founded.is_none() => Err(Refusal::NotBootstrapped),
            Ok(_) if self.level < Level::SHARDS => Err(Refusal::Undecodable),
            Ok(CommandV11::Leases(command)) => leases::change_leases(self, command),
            Ok(CommandV11::Generation(command)) => generations::change_generation(self, index, command),
            Ok(CommandV11::Assignments(command)) => placement::change_assignments(self, command),
            Ok(CommandV11::Sections { node, shards }) => sections::set_sections(self, node, &shards),
            Ok(CommandV11::BucketShards(shards)) => sections::fix_bucket_shards(self, shards),
            Ok(CommandV11::Keys(command)) if self.level >= Level::TEAMS => {
                self.access_keys.apply(index, *command).map(|changed| changed.then_some(Change::Keys))
            }
            Ok(CommandV11::Keys(_)) | Err(_) => Err(Refusal::Undecodable),
        })
    }

    /// Continues the cluster from `node` alone, as a voter with a new incarnation. The other nodes return with new
    /// incarnations too. They do not vote until they have caught up.
    pub fn begin_anew(&mut self, index: LogIndex, node: NodeId, incarnation: Incarnation) {
        self.pass(index);
        nodes::begin_anew(self, index, node, incarnation);
    }
}
