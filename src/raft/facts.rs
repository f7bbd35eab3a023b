//! The call by which a member asks another one about itself.

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;

use crate::ids::{Nanos, NodeId};
use crate::wire::{CodecError, Reader, Writer};

use super::call::Call;
use super::group::Group;
use super::machine::Machine;
use super::network::CallError;
use super::serve::{Server, text};
use super::types::Member;

/// Longest version of a program, in bytes.
const VERSION_BYTES_MAX: usize = 64;

/// Version and disk of a member, by its own answer.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MemberFacts {
    /// Version of its program.
    pub version: String,
    /// Bytes that it may still write to the disk of its data root.
    pub disk_free: u64,
    /// Size of that disk in bytes.
    pub disk_total: u64,
}

/// Answers with the facts of this node.
pub type TellFacts = Rc<dyn Fn() -> Pin<Box<dyn Future<Output = Result<MemberFacts, String>>>>>;

impl<M: Machine> Group<M> {
    /// Answers the other members by `tell` from now on. Without this, the node refuses the question as older builds do.
    pub fn serve_facts(&self, tell: TellFacts) {
        self.server().0.tell_facts.replace(Some(tell));
    }

    /// Returns the facts of a node. An older build does not know the call and refuses it.
    ///
    /// # Errors
    /// `CallError`.
    pub async fn facts_of(
        &self,
        node: NodeId,
        member: &Member,
        within: Nanos,
    ) -> Result<MemberFacts, CallError> {
        let answer = self.call_member(node, member, Call::Facts, Vec::new(), within).await?;
        read(&answer).map_err(CallError::Answer)
    }
}

impl<M: Machine> Server<M> {
    /// Answers a `Call::Facts`.
    pub(super) async fn answer_facts(&self) -> Result<Vec<u8>, String> {
        let tell = self.0.tell_facts.borrow().clone().ok_or("this node tells nothing of itself")?;
        write(&tell().await?).map_err(text)
    }
}

fn write(facts: &MemberFacts) -> Result<Vec<u8>, CodecError> {
    let mut out = Vec::new();
    let mut writer = Writer::new(&mut out);
    writer.bytes(facts.version.as_bytes(), VERSION_BYTES_MAX)?;
    writer.u64(facts.disk_free);
    writer.u64(facts.disk_total);
    Ok(out)
}

/// A newer build may append fields: they are not read.
fn read(bytes: &[u8]) -> Result<MemberFacts, CodecError> {
    let mut reader = Reader::new(bytes);
    let version = String::from_utf8_lossy(reader.bytes(VERSION_BYTES_MAX)?).into_owned();
    Ok(MemberFacts { version, disk_free: reader.u64()?, disk_total: reader.u64()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn facts_read_back_whatever_a_newer_build_appends_and_are_refused_when_cut() {
        let facts = MemberFacts { version: "0.1.0".to_owned(), disk_free: 1, disk_total: u64::MAX };
        let mut bytes = write(&facts).expect("short");
        assert_eq!(read(&bytes), Ok(facts.clone()));
        for end in 0..bytes.len() {
            assert!(read(&bytes[..end]).is_err(), "cut at {end}");
        }
        bytes.push(9);
        assert_eq!(read(&bytes), Ok(facts));
        assert!(write(&MemberFacts { version: "v".repeat(65), ..MemberFacts::default() }).is_err());
    }
}
