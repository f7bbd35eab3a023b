//! The level of members: what the build of a member can do, and what the member has promised (decision D21).

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;

use crate::cluster::Level;
use crate::ids::{Nanos, NodeId};
use crate::wire::{CodecError, Reader, Writer};

use super::call::Call;
use super::group::Group;
use super::machine::Machine;
use super::network::CallError;
use super::serve::{Server, text};
use super::types::Member;

/// Start of the refusal of a call that a member's build does not know. It is the same since the first release.
const UNKNOWN_CALL: &str = "there is no call ";

/// Level of one member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemberLevel {
    /// Highest level of the member's build.
    pub supported: Level,
    /// Level that the member has promised: older builds refuse its data root.
    pub promised: Level,
}

/// Answers with this node's level, once the level given is promised durably. `Level::FIRST` asks for no promise.
pub type PromiseLevel = Rc<dyn Fn(Level) -> Pin<Box<dyn Future<Output = Result<MemberLevel, String>>>>>;

impl<M: Machine> Group<M> {
    /// Serves `Group::level_of` from now on. Without this, the node answers as a build of level 1.
    pub fn serve_level(&self, promise: PromiseLevel) {
        self.server().0.promise_level.replace(Some(promise));
    }

    /// Returns the level of a node, and makes it promise `promise` first.
    ///
    /// # Errors
    /// `CallError`. The node may have made the promise all the same.
    pub async fn level_of(
        &self,
        node: NodeId,
        member: &Member,
        promise: Level,
        within: Nanos,
    ) -> Result<MemberLevel, CallError> {
        if node == self.node() {
            return self.server().promise_level(promise).await.map_err(|text| CallError::Refused { text });
        }
        match self.call_member(node, member, Call::Level, write_level(promise), within).await {
            Ok(answer) => read_member_level(&answer).map_err(CallError::Answer),
            Err(CallError::Refused { text }) if text.starts_with(UNKNOWN_CALL) => {
                Ok(MemberLevel { supported: Level::FIRST, promised: Level::FIRST })
            }
            Err(error) => Err(error),
        }
    }
}

impl<M: Machine> Server<M> {
    /// Answers a `Call::Level`.
    pub(super) async fn answer_level(&self, bytes: &[u8]) -> Result<Vec<u8>, String> {
        let level = read_level(bytes).map_err(text)?;
        self.promise_level(level).await.map(write_member_level)
    }

    /// Makes this node promise a level.
    async fn promise_level(&self, level: Level) -> Result<MemberLevel, String> {
        let promise = self.0.promise_level.borrow().clone();
        let promise = promise.ok_or_else(|| format!("{UNKNOWN_CALL}{}", Call::Level.number()))?;
        promise(level).await
    }
}

fn write_level(level: Level) -> Vec<u8> {
    level.0.to_le_bytes().to_vec()
}

fn read_level(bytes: &[u8]) -> Result<Level, CodecError> {
    let mut reader = Reader::new(bytes);
    let level = Level(reader.u32()?);
    reader.finish()?;
    Ok(level)
}

fn write_member_level(level: MemberLevel) -> Vec<u8> {
    let mut out = Vec::new();
    let mut writer = Writer::new(&mut out);
    writer.u32(level.supported.0);
    writer.u32(level.promised.0);
    out
}

/// A newer build may append fields: they are not read.
fn read_member_level(bytes: &[u8]) -> Result<MemberLevel, CodecError> {
    let mut reader = Reader::new(bytes);
    Ok(MemberLevel { supported: Level(reader.u32()?), promised: Level(reader.u32()?) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_reads_back_and_later_fields_are_allowed() {
        assert_eq!(read_level(&write_level(Level(7))), Ok(Level(7)));
        let level = MemberLevel { supported: Level(3), promised: Level(2) };
        let mut bytes = write_member_level(level);
        assert_eq!(read_member_level(&bytes), Ok(level));
        bytes.push(9);
        assert_eq!(read_member_level(&bytes), Ok(level));
        assert!(read_member_level(&bytes[..7]).is_err());
    }
}
