//! Pool of RPC channels of one group. A channel is opened when it is needed, and again after it has ended.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::rc::Rc;

use openraft::raft::AppendResult;

use crate::base::broken::{self, Broken};
use crate::base::ids::{Nanos, NodeId};
use crate::base::limits::APPEND_TIMEOUT;
use crate::net::transport::{Class, DialError, DialPhase, Peer, Purpose, Transport};
use crate::raft::beats::Beats;
use crate::raft::call::Call;
use crate::raft::log::Log;
use crate::raft::own_log::{Challenge, OwnLog};
use crate::raft::rpc::{LogVerdict, write_verdict};
use crate::raft::slow_votes::SlowVotes;
use crate::raft::types::{LogPosition, Member, RaftId, ReplicaId, Types, Vote};
use crate::uring::{Core, Notify, Priority, deadline};

use super::acknowledged::Acknowledged;
use super::channel::RpcChannel;
use super::error::CallError;

/// Returns the address of a member. Without this function, the address in the membership is used.
pub type Resolve = Rc<dyn Fn(NodeId, &Member) -> Option<SocketAddr>>;

/// Use of a channel. Each use has a stream of its own, so that no use waits behind another.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(in crate::raft) enum ChannelUse {
    /// Appends with entries.
    Entries,
    /// Heartbeats, votes, and other calls that must not wait behind entries.
    Signs,
    /// Snapshots.
    Snapshots,
}

/// Channels of one group. Clones share one pool.
#[derive(Clone)]
pub(in crate::raft) struct RpcPool(Rc<Inner>);

struct Inner {
    replica: ReplicaId,
    own: OwnLog,
    log: Log,
    transport: Transport,
    beats: Rc<Beats>,
    resolve: Option<Resolve>,
    pool: RefCell<BTreeMap<(RaftId, ChannelUse), Place>>,
    /// Members that answered that their log is lost.
    lost: RefCell<BTreeSet<NodeId>>,
    acknowledged: Acknowledged,
    closed: Cell<bool>,
    dialled: Notify,
}

enum Place {
    Dialling,
    Open(Member, Rc<RpcChannel>),
}

impl RpcPool {
    pub(in crate::raft) fn new(
        replica: ReplicaId,
        own: OwnLog,
        log: Log,
        transport: Transport,
        beats: Rc<Beats>,
        resolve: Option<Resolve>,
    ) -> Self {
        Self(Rc::new(Inner {
            replica,
            own,
            log,
            transport,
            beats,
            resolve,
            pool: RefCell::default(),
            lost: RefCell::default(),
            acknowledged: Acknowledged::default(),
            closed: Cell::new(false),
            dialled: Notify::default(),
        }))
    }

    pub(super) fn replica(&self) -> ReplicaId {
        self.0.replica
    }

    /// Whether this leader may send a heartbeat now. Followers that still flush its election cannot answer yet.
    pub(super) fn may_beat(&self, vote: Vote) -> bool {
        self.0.beats.may_beat(vote) || self.slow_votes().is_settling(Core::current().now())
    }

    pub(super) fn slow_votes(&self) -> &SlowVotes {
        self.0.log.slow_votes()
    }

    /// Whether this node may ask for votes: its log has all that it acknowledged.
    pub(super) fn may_stand(&self) -> bool {
        !self.0.own.is_lost() && !self.0.own.owes(self.0.log.ends().1)
    }

    /// Returns whether the group may not speak, because its log may be of an earlier generation.
    pub(in crate::raft) fn is_silent(&self) -> bool {
        self.0.transport.is_silent()
    }

    /// Returns the members that answered that their log is lost.
    pub(in crate::raft) fn lost_logs(&self) -> BTreeSet<NodeId> {
        self.0.lost.borrow().clone()
    }

    /// Forgets that a member's log is lost, until it says so again.
    pub(in crate::raft) fn forget_loss(&self, node: NodeId) {
        self.0.lost.borrow_mut().remove(&node);
    }

    /// Returns the reason for which a member refuses entries or a snapshot.
    pub(in crate::raft) fn refusal(&self, node: NodeId) -> Option<String> {
        self.0.acknowledged.refusal(RaftId::of(node.0))
    }

    /// Returns whether a member has refused a snapshot for lack of room.
    pub(in crate::raft) fn lacks_room(&self, member: RaftId) -> bool {
        self.0.acknowledged.lacks_room(member)
    }

    /// Returns the last entry that a member has acknowledged to the leader of `vote`.
    pub(super) fn acknowledged(&self, to: RaftId, vote: Vote) -> LogPosition {
        self.0.acknowledged.last(to, vote)
    }

    /// Notes the answer to an append or a snapshot of the leader of `vote`. A member that lost what it had acknowledged
    /// is told, so that it gives no vote.
    pub(super) fn answered(
        &self,
        to: RaftId,
        member: &Member,
        vote: Vote,
        before: LogPosition,
        reply: &AppendResult<Types>,
    ) {
        let lost = self.0.acknowledged.note(to, vote, before, reply);
        if let Some(lost) = lost.filter(|_| !broken::is(Broken::ReversionIgnored)) {
            self.tell_reverted(to, member.clone(), vote, lost);
        }
    }

    /// Tells a member that its log lacks the entry `lost`, which it acknowledged to the leader of `vote`.
    fn tell_reverted(&self, to: RaftId, member: Member, vote: Vote, lost: LogPosition) {
        let group = self.0.replica.group;
        let pool = self.clone();
        tracing::error!(%group, node = %to, %lost, "a member has lost entries that it had acknowledged");
        drop(Core::current().spawn(Priority::Urgent, async move {
            let verdict = LogVerdict { vote, position: lost, challenge: Challenge::default() };
            let bytes = write_verdict(&verdict);
            let told = pool.call(to, &member, ChannelUse::Signs, Call::Reverted, bytes, APPEND_TIMEOUT).await;
            if let Err(error) = told {
                tracing::warn!(%group, node = %to, %error, "a member could not be told which log entries it lost");
            }
        }));
    }

    /// Notes what a failed call says of the member's log.
    pub(super) fn failed(&self, to: RaftId, purpose: ChannelUse, error: &CallError) {
        if matches!(error, CallError::Refused { .. } | CallError::Answer(_)) && purpose != ChannelUse::Signs {
            self.0.acknowledged.set_refusal(to, Some(error.clone()));
        } else if matches!(error, CallError::Dial(_)) {
            self.0.acknowledged.set_refusal(to, None);
        }
        if *error == CallError::LogLost {
            self.0.lost.borrow_mut().insert(to.into());
        }
    }

    /// Returns the open channel to a member, or opens one.
    pub(super) async fn channel(
        &self,
        to: RaftId,
        member: &Member,
        purpose: ChannelUse,
    ) -> Result<Rc<RpcChannel>, CallError> {
        let key = (to, purpose);
        loop {
            if self.0.closed.get() {
                return Err(CallError::Closed);
            }
            let dialled = self.0.dialled.notified();
            let is_dialling = match self.0.pool.borrow().get(&key) {
                Some(Place::Open(known, channel)) if known == member && !channel.has_ended() => {
                    return Ok(Rc::clone(channel));
                }
                Some(Place::Dialling) => true,
                Some(Place::Open(..)) | None => false,
            };
            if !is_dialling {
                break;
            }
            dialled.await;
        }
        let before = self.0.pool.borrow_mut().insert(key, Place::Dialling);
        drop(before);
        let mut dialling = Dialling { pool: self, key, channel: None };
        let channel = self.dial(to, member, purpose).await?;
        dialling.channel = Some((member.clone(), Rc::clone(&channel)));
        Ok(channel)
    }

    async fn dial(
        &self,
        to: RaftId,
        member: &Member,
        purpose: ChannelUse,
    ) -> Result<Rc<RpcChannel>, CallError> {
        if to.is_former {
            return Err(CallError::FormerLog);
        }
        let node = NodeId::from(to);
        let address = match &self.0.resolve {
            Some(resolve) => resolve(node, member),
            None => member.address.parse().ok(),
        };
        let no_address = || CallError::Address { text: member.address.clone() };
        let peer = Peer { node: Some(node), address: address.ok_or_else(no_address)? };
        let class = match purpose {
            ChannelUse::Entries | ChannelUse::Signs => Class::Control,
            ChannelUse::Snapshots => Class::Bulk,
        };
        let stream = self.0.transport.open_stream(peer, self.0.replica.group, class, Purpose::Raft).await;
        let stream = stream.map_err(CallError::Dial)?;
        let found = stream.peer().incarnation;
        if found != member.incarnation {
            return Err(CallError::OtherLife { expected: member.incarnation, found });
        }
        Ok(RpcChannel::new(stream))
    }

    /// Makes a call and waits for its answer. The time includes the dial, which goes on for later calls.
    pub(in crate::raft) async fn call(
        &self,
        to: RaftId,
        member: &Member,
        purpose: ChannelUse,
        call: Call,
        bytes: Vec<u8>,
        length: Nanos,
    ) -> Result<Vec<u8>, CallError> {
        let end = Core::current().now().plus(length);
        let unsent = CallError::Dial(DialError::TimedOut { phase: DialPhase::Connect });
        let channel = deadline(end, self.channel(to, member, purpose)).await.unwrap_or(Err(unsent))?;
        deadline(end, channel.start(call, bytes)?).await.unwrap_or(Err(CallError::TimedOut { after: length }))
    }

    /// Closes all channels. No channel can be opened afterwards.
    pub(in crate::raft) fn close(&self) {
        self.0.closed.set(true);
        let pool = self.0.pool.take();
        drop(pool);
        self.0.dialled.notify();
    }
}

/// Dial in progress. When it is dropped, the pool records its result.
struct Dialling<'a> {
    pool: &'a RpcPool,
    key: (RaftId, ChannelUse),
    channel: Option<(Member, Rc<RpcChannel>)>,
}

impl Drop for Dialling<'_> {
    fn drop(&mut self) {
        let inner = &self.pool.0;
        let before = match self.channel.take().filter(|_| !inner.closed.get()) {
            Some((member, channel)) => inner.pool.borrow_mut().insert(self.key, Place::Open(member, channel)),
            None => inner.pool.borrow_mut().remove(&self.key),
        };
        drop(before);
        inner.dialled.notify();
    }
}

impl fmt::Debug for RpcPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RpcPool({:?})", self.0.pool.borrow().keys().collect::<Vec<_>>())
    }
}
