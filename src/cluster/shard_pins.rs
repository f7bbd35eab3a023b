//! Pins that keep a shard on a node, from level 11 on. An operator sets them, or a node requests them for itself. The
//! two kinds are independent, so neither owner removes a pin of the other one.

use std::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use super::duty::Unfit;
use super::outcome::{Change, Refusal};
use super::state::ClusterState;
use crate::ids::{NodeId, ShardId};

/// Largest number of pins. They have to fit into one snapshot.
const PINS_MAX: usize = 16 * 1024;

/// Pin that keeps a shard on a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Archive, Serialize, Deserialize)]
pub struct ShardPin {
    /// The shard.
    pub shard: ShardId,
    /// Node that is to hold the shard.
    pub node: NodeId,
    /// Whether the node has requested the pin. Otherwise an operator has set it.
    pub is_requested: bool,
}

/// Change of the pins.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum PinCommand {
    /// Sets or removes an operator's pin.
    Set {
        /// The shard.
        shard: ShardId,
        /// Node that is to hold the shard.
        node: NodeId,
        /// Whether the pin exists afterwards.
        is_pinned: bool,
    },
    /// Replaces the pins that a node has requested.
    Request {
        /// The node.
        node: NodeId,
        /// Shards that the node wants to hold.
        shards: Vec<ShardId>,
    },
}

/// Reason for which a pin is not obeyed, or breaks another rule.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PinObstacle {
    /// Other pins take all copies of the shard.
    TooMany,
    /// The node has not answered for the time after which it is replaced.
    Replaced,
    /// The node does not answer, and has no copy yet.
    Silent,
    /// The disk of the node is full, and the node has no copy yet.
    DiskFull,
    /// The node is drained and has no copy yet, or is being removed.
    Drained,
    /// The plan of the node excludes the shard.
    Excluded,
    /// The pin is obeyed, but keeps two copies in one zone while another zone has none.
    SharesZone,
}

impl ClusterState {
    /// Returns all pins in ascending order.
    #[must_use]
    pub fn pins(&self) -> &[ShardPin] {
        &self.pins
    }

    /// Returns the pins of a shard.
    #[must_use]
    pub fn pins_of(&self, shard: ShardId) -> &[ShardPin] {
        let from = &self.pins[self.pins.partition_point(|pin| pin.shard < shard)..];
        &from[..from.partition_point(|pin| pin.shard == shard)]
    }

    pub(super) fn change_pins(&mut self, command: PinCommand) -> Result<Option<Change>, Refusal> {
        let mut pins = self.pins.clone();
        let (node, shards, is_requested) = match command {
            PinCommand::Set { shard, node, is_pinned } => {
                self.check_shard(shard)?;
                pins.retain(|pin| *pin != ShardPin { shard, node, is_requested: false });
                (node, Vec::from_iter(is_pinned.then_some(shard)), false)
            }
            PinCommand::Request { node, shards } => {
                pins.retain(|pin| pin.node != node || !pin.is_requested);
                (node, shards, true)
            }
        };
        self.node(node).ok_or(Refusal::Unfit { node, reason: Unfit::Unknown })?;
        for shard in shards {
            self.check_shard(shard)?;
            let pin = ShardPin { shard, node, is_requested };
            if let Err(at) = pins.binary_search(&pin) {
                pins.insert(at, pin);
            }
        }
        if pins.len() > PINS_MAX {
            return Err(Refusal::PinsFull);
        }
        Ok((std::mem::replace(&mut self.pins, pins) != self.pins).then_some(Change::Placement))
    }

    /// Returns the pins of a snapshot, or the rule that they break.
    pub(super) fn restore_pins(&self, pins: Vec<ShardPin>) -> Result<Vec<ShardPin>, &'static str> {
        let is_known = |pin: &ShardPin| self.check_shard(pin.shard).is_ok() && self.node(pin.node).is_some();
        let is_sorted = pins.is_sorted_by(|less, more| less < more);
        match is_sorted && pins.len() <= PINS_MAX && pins.iter().all(is_known) {
            true => Ok(pins),
            false => Err("pins ascend, are bounded, and name shards and nodes"),
        }
    }

    pub(super) fn check_shard(&self, shard: ShardId) -> Result<(), Refusal> {
        let is_known = self.founded.is_some_and(|founded| shard.0 < founded.shard_count);
        if is_known { Ok(()) } else { Err(Refusal::ShardCount { shards: shard.0 }) }
    }
}

impl fmt::Display for PinObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TooMany => "the pin is not obeyed, because other pins take all copies of the shard",
            Self::Replaced => "the pin has ended until the node answers again",
            Self::Silent => "the pin waits, because the node does not answer",
            Self::DiskFull => "the pin waits, because the disk of the node is full",
            Self::Drained => "the pin is not obeyed, because the node is drained or is being removed",
            Self::Excluded => "the pin is not obeyed, because the plan of the node excludes the shard",
            Self::SharesZone => "pins keep two copies in one zone, while another zone has none",
        })
    }
}
