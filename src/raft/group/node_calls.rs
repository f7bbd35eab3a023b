//! Calls between members that are about a node and not about the group's log, with both of their sides:
//! - A member tells another one its own address.
//! - A member asks for another one's level: what its build can do, and what it has promised (decision D21).
//! - A member asks for another one's version and disk.
//! - A member asks something about the cluster. This module does not interpret the question.

use std::cell::RefCell;
use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::Rc;

use crate::base::ids::{Nanos, NodeId};
use crate::base::wire::{CodecError, Reader, Writer};
use crate::raft::call::Call;
use crate::raft::machine::Machine;
use crate::raft::network::{CallError, ChannelUse};
use crate::raft::serve::text;
use crate::raft::types::{Member, RaftId};
use crate::state::cluster::Level;

use super::handle::Group;

/// Callback for the address that a member tells.
pub type OnAddress = Rc<dyn Fn(NodeId, SocketAddr)>;

/// Longest text of an obstacle.
const OBSTACLE_BYTES_MAX: usize = 1024;

/// Level of one member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberLevel {
    /// Highest level that the member can promise: that of its build, unless it has an obstacle.
    pub supported: Level,
    /// Level that the member has promised: older builds refuse its data root.
    pub promised: Level,
    /// Reason why the member stays below the level of its build, with the remedy.
    pub obstacle: Option<String>,
}

/// Answers with this node's level, once the level given is promised durably. `Level::FIRST` asks for no promise.
pub type PromiseLevel = Rc<dyn Fn(Level) -> Pin<Box<dyn Future<Output = Result<MemberLevel, String>>>>>;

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

/// Answers the questions of other members. The node is the one that asks.
pub type Answer = Rc<dyn Fn(NodeId, Vec<u8>) -> Pin<Box<dyn Future<Output = Result<Vec<u8>, String>>>>>;

impl<M: Machine> Group<M> {
    /// Passes the addresses that other members tell to `on_address`.
    pub fn serve_address(&self, on_address: OnAddress) {
        self.server().0.node_calls.on_address.replace(Some(on_address));
    }

    /// Tells a member this node's address.
    ///
    /// # Errors
    /// `CallError`.
    pub async fn tell_address(
        &self,
        node: NodeId,
        member: &Member,
        address: SocketAddr,
        within: Nanos,
    ) -> Result<(), CallError> {
        self.call_member(node, member, Call::Address, address.to_string().into_bytes(), within)
            .await
            .map(drop)
    }

    /// Serves `Group::level_of` from now on.
    pub fn serve_level(&self, promise: PromiseLevel) {
        self.server().0.node_calls.promise_level.replace(Some(promise));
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
            let promised = self.server().0.node_calls.promise_level(promise).await;
            return promised.map_err(|text| CallError::Refused { text });
        }
        let answer = self.call_member(node, member, Call::Level, write_level(promise), within).await?;
        read_member_level(&answer).map_err(CallError::Answer)
    }

    /// Answers the other members by `tell` from now on.
    pub fn serve_facts(&self, tell: TellFacts) {
        self.server().0.node_calls.tell_facts.replace(Some(tell));
    }

    /// Returns the facts of a node.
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
        read_facts(&answer).map_err(CallError::Answer)
    }

    /// Answers the questions of the other members from now on.
    pub fn serve_questions(&self, answer: Answer) {
        self.server().0.node_calls.answer.replace(Some(answer));
    }

    /// Asks a member, and returns its answer.
    ///
    /// # Errors
    /// `CallError`.
    pub async fn ask(
        &self,
        to: (NodeId, &Member),
        question: Vec<u8>,
        within: Nanos,
    ) -> Result<Vec<u8>, CallError> {
        self.call_member(to.0, to.1, Call::Query, question, within).await
    }

    /// Asks a member for up to a few MiB. The answer delays no heartbeat.
    ///
    /// # Errors
    /// `CallError`.
    pub async fn ask_for_content(
        &self,
        to: (NodeId, &Member),
        question: Vec<u8>,
        within: Nanos,
    ) -> Result<Vec<u8>, CallError> {
        let id = RaftId::of(to.0.0);
        let member = to.1;
        self.rpc_pool().call(id, member, ChannelUse::Snapshots, Call::Query, question, within).await
    }

    /// Returns whether a member answers in this group.
    pub async fn answers(&self, to: (NodeId, &Member), within: Nanos) -> bool {
        self.call_member(to.0, to.1, Call::LogState, Vec::new(), within).await.is_ok()
    }
}

/// Callbacks by which this node answers the calls.
#[derive(Default)]
pub(in crate::raft) struct NodeCalls {
    /// Answers `Call::Level`, in the cluster group.
    promise_level: RefCell<Option<PromiseLevel>>,
    /// Takes the address of a `Call::Address`.
    on_address: RefCell<Option<OnAddress>>,
    /// Answers `Call::Facts`.
    tell_facts: RefCell<Option<TellFacts>>,
    /// Answers `Call::Query`.
    answer: RefCell<Option<Answer>>,
}

impl NodeCalls {
    /// Takes the address that a peer tells. A peer speaks for itself only.
    pub(in crate::raft) fn take_address(&self, peer: Option<NodeId>, bytes: &[u8]) -> Result<(), String> {
        let peer = peer.ok_or("only a node has an address")?;
        let address: SocketAddr = std::str::from_utf8(bytes).map_err(text)?.parse().map_err(text)?;
        if let Some(on_address) = &*self.on_address.borrow() {
            on_address(peer, address);
        }
        Ok(())
    }

    /// Answers a `Call::Level`.
    pub(in crate::raft) async fn answer_level(&self, bytes: &[u8]) -> Result<Vec<u8>, String> {
        let level = read_level(bytes).map_err(text)?;
        self.promise_level(level).await.map(|level| write_member_level(&level))
    }

    /// Makes this node promise a level.
    async fn promise_level(&self, level: Level) -> Result<MemberLevel, String> {
        let promise = self.promise_level.borrow().clone();
        let promise = promise.ok_or("this group has no level")?;
        promise(level).await
    }

    /// Answers a `Call::Facts`.
    pub(in crate::raft) async fn answer_facts(&self) -> Result<Vec<u8>, String> {
        let tell = self.tell_facts.borrow().clone().ok_or("this node tells nothing of itself")?;
        write_facts(&tell().await?).map_err(text)
    }

    /// Answers a `Call::Query`.
    pub(in crate::raft) async fn answer_question(
        &self,
        peer: Option<NodeId>,
        question: Vec<u8>,
    ) -> Result<Vec<u8>, String> {
        let answer = self.answer.borrow().clone().ok_or("this node answers no questions")?;
        answer(peer.ok_or("only nodes may ask")?, question).await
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

fn write_member_level(level: &MemberLevel) -> Vec<u8> {
    let mut out = Vec::new();
    let mut writer = Writer::new(&mut out);
    writer.u32(level.supported.0);
    writer.u32(level.promised.0);
    let obstacle = level.obstacle.as_deref().unwrap_or_default().as_bytes();
    let clipped = &obstacle[..obstacle.len().min(OBSTACLE_BYTES_MAX)];
    writer.bytes(clipped, OBSTACLE_BYTES_MAX).expect("the text was clipped");
    out
}

/// A newer build may append fields: they are not read.
fn read_member_level(bytes: &[u8]) -> Result<MemberLevel, CodecError> {
    let mut reader = Reader::new(bytes);
    let supported = Level(reader.u32()?);
    let promised = Level(reader.u32()?);
    // The answer of a build below level 20 ends here.
    let obstacle = reader.bytes(OBSTACLE_BYTES_MAX).ok().filter(|text| !text.is_empty());
    Ok(MemberLevel {
        supported,
        promised,
        obstacle: obstacle.map(|text| String::from_utf8_lossy(text).into_owned()),
    })
}

fn write_facts(facts: &MemberFacts) -> Result<Vec<u8>, CodecError> {
    let mut out = Vec::new();
    let mut writer = Writer::new(&mut out);
    writer.bytes(facts.version.as_bytes(), VERSION_BYTES_MAX)?;
    writer.u64(facts.disk_free);
    writer.u64(facts.disk_total);
    Ok(out)
}

/// A newer build may append fields: they are not read.
fn read_facts(bytes: &[u8]) -> Result<MemberFacts, CodecError> {
    let mut reader = Reader::new(bytes);
    let version = String::from_utf8_lossy(reader.bytes(VERSION_BYTES_MAX)?).into_owned();
    Ok(MemberFacts { version, disk_free: reader.u64()?, disk_total: reader.u64()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_reads_back_and_later_fields_are_allowed() {
        assert_eq!(read_level(&write_level(Level(7))), Ok(Level(7)));
        let level =
            MemberLevel { supported: Level(3), promised: Level(2), obstacle: Some("plain".to_owned()) };
        let mut bytes = write_member_level(&level);
        assert_eq!(read_member_level(&bytes).as_ref(), Ok(&level));
        bytes.push(9);
        assert_eq!(read_member_level(&bytes).as_ref(), Ok(&level));
        let unhindered = MemberLevel { obstacle: None, ..level };
        assert_eq!(read_member_level(&bytes[..8]).as_ref(), Ok(&unhindered), "an older build's answer");
        assert_eq!(read_member_level(&write_member_level(&unhindered)), Ok(unhindered));
        assert!(read_member_level(&bytes[..7]).is_err());
    }

    #[test]
    fn facts_read_back_whatever_a_newer_build_appends_and_are_refused_when_truncated() {
        let facts = MemberFacts { version: "0.1.0".to_owned(), disk_free: 1, disk_total: u64::MAX };
        let mut bytes = write_facts(&facts).expect("short");
        assert_eq!(read_facts(&bytes), Ok(facts.clone()));
        for end in 0..bytes.len() {
            assert!(read_facts(&bytes[..end]).is_err(), "truncated to {end}");
        }
        bytes.push(9);
        assert_eq!(read_facts(&bytes), Ok(facts));
        assert!(write_facts(&MemberFacts { version: "v".repeat(65), ..MemberFacts::default() }).is_err());
    }
}
