//! Commands of the cluster group that concern single shards, from level 11 on.

use rkyv::{Archive, Deserialize, Serialize};

use super::grants::LeaseCommand;
use super::level::Level;
use super::outcome::{Effect, Refusal};
use super::shard_generation::GenerationCommand;
use super::shard_pins::PinCommand;
use super::state::ClusterState;
use crate::ids::{LogIndex, NodeId, ShardId};
use crate::wire::{DecodeError, ValueBytes, decode_value, encode_value};

/// Command of the cluster group that exists from level 11 on. Its log record has a kind of its own. Its size never
/// changes, because an archived value is found from its end, by the size of its type.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum CommandV11 {
    /// Change of the leases of shards.
    Leases(LeaseCommand),
    /// Step of the recovery of a shard.
    Generation(GenerationCommand),
    /// Change of the pins that keep shards on nodes.
    Pins(PinCommand),
    /// Replaces the sections of a node. Exists from level 12 on, and is refused as undecodable before.
    Sections {
        /// The node.
        node: NodeId,
        /// Shards of which the node can make cuts.
        shards: Vec<ShardId>,
    },
    /// Fixes the shards for buckets. Exists from level 15 on, and is refused as undecodable before.
    BucketShards(Vec<ShardId>),
}

impl CommandV11 {
    /// Returns the bytes to propose.
    #[must_use]
    pub fn encode(&self) -> ValueBytes {
        encode_value(self)
    }

    /// Decodes a command.
    ///
    /// # Errors
    /// The bytes are not a command of level 11.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_value(bytes)
    }
}

impl ClusterState {
    /// Applies a command of level 11.
    ///
    /// # Panics
    /// If `index` is not higher than that of the last applied entry.
    pub fn apply_v11(&mut self, index: LogIndex, command: &[u8]) -> Effect {
        self.pass(index);
        Effect::of(match CommandV11::decode(command) {
            Ok(_) if self.founded.is_none() => Err(Refusal::NotBootstrapped),
            Ok(_) if self.level < Level::SHARDS => Err(Refusal::Undecodable),
            Ok(CommandV11::Leases(command)) => self.change_leases(command),
            Ok(CommandV11::Generation(command)) => self.change_generation(index, command),
            Ok(CommandV11::Pins(command)) => self.change_pins(command),
            Ok(CommandV11::Sections { node, shards }) => self.set_sections(node, &shards),
            Ok(CommandV11::BucketShards(shards)) => self.fix_bucket_shards(shards),
            Err(_) => Err(Refusal::Undecodable),
        })
    }
}
