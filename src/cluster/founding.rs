//! Id of a cluster's founding (decision D35). A cluster that is founded again from the same configuration has the same
//! cluster id, and another founding.

use rkyv::{Archive, Deserialize, Serialize};

use super::level::Level;
use super::outcome::{Change, Effect, Refusal};
use super::state::ClusterState;
use crate::ids::{ClusterId, LogIndex};
use crate::wire::{DecodeError, ValueBytes, decode_value, encode_value};

/// Command of the cluster group that exists from level 9 on. Its log record has a kind of its own. The type never
/// changes, because an archived value is found from its end, by the size of its type.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum CommandV9 {
    /// Gives the founding its id. The first id stays for good.
    SetFounding {
        /// Id that a leader drew at random.
        id: ClusterId,
    },
}

impl CommandV9 {
    /// Returns the bytes to propose.
    #[must_use]
    pub fn encode(&self) -> ValueBytes {
        encode_value(self)
    }

    /// Decodes a command.
    ///
    /// # Errors
    /// The bytes are not a command of level 9.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_value(bytes)
    }
}

impl ClusterState {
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

    /// Returns the id of the founding. Returns `None` until a leader has committed it, which needs level 9.
    #[must_use]
    pub fn founding(&self) -> Option<ClusterId> {
        self.founding
    }
}
