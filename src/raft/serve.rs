//! Serves calls from other members. One task serves each stream of a peer, and one task each call on it.
//!
//! A peer may speak only for the node that its connection was authenticated as. A call in another node's name is
//! refused and counted.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use openraft::Raft;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest};
use openraft::storage::Snapshot;
use rkyv::util::AlignedVec;

use crate::base::broken::{self, Broken};
use crate::base::ids::{GroupId, LogIndex, Nanos, NodeId};
use crate::base::limits::RAFT_CALLS_MAX;
use crate::base::stats::LogThrottle;
use crate::base::wire::{Body, CodecError, RaftResponse};
use crate::net::transport::{Stream, StreamSender};
use crate::uring::{Core, Priority, Semaphore, timeout};

use super::call::Call;
use super::group::{NodeCalls, Sleep, Unled, leader_barrier, short_barrier};
use super::installing::Installing;
use super::log::Log;
use super::machine::Machine;
use super::own_log::OwnLog;
use super::plausible::{check_history, check_leap};
use super::rpc::{self, LOG_LOST, LogVerdict, OfferReply, SnapshotOffer, read_verdict};
use super::signs::NodeSigns;
use super::snapshot::{Incoming, SnapshotFault, SnapshotFile, give_up};
use super::stall::Stall;
use super::state_store::{BeforeReplacingLog, StateMachineStore};
use super::types::{LogPosition, Types, Vote};

/// Server for the calls of a group's peers. Clones share one server.
pub(super) struct Server<M: Machine>(pub(super) Rc<Inner<M>>);

pub(super) struct Inner<M: Machine> {
    pub(super) group: GroupId,
    pub(super) own: OwnLog,
    pub(super) log: Log,
    pub(super) raft: Raft<Types, StateMachineStore<M>>,
    state_store: StateMachineStore<M>,
    incoming: RefCell<Option<Incoming>>,
    /// Number of snapshots that peers have begun to send since the group was opened.
    begun: Cell<u64>,
    /// Number of calls in another node's name.
    foreign: Cell<u64>,
    foreign_told: LogThrottle,
    /// Time of the latest append from a leader of this node's term or a later one.
    led: Cell<Option<Nanos>>,
    /// Snapshot that is being installed.
    installing: Installing,
    pub(super) stall: Stall,
    pub(super) node_calls: NodeCalls,
    pub(super) before_replacing_log: RefCell<Option<BeforeReplacingLog<M>>>,
    /// Answers `Call::Sign`, in the cluster group.
    pub(super) signs: RefCell<Option<Arc<NodeSigns>>>,
    pub(super) sleep: Rc<Sleep>,
    pub(super) unled: Unled,
}

/// Call in the name of a node other than the one that the connection was authenticated as.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) struct ForeignCall {
    /// Node that sent the call.
    pub(super) peer: Option<NodeId>,
    /// Node in whose name the call was made.
    pub(super) claimed: NodeId,
}

/// Argument of a call, as a range of the memory of its message.
pub(super) struct Argument {
    pub(super) memory: Rc<AlignedVec<16>>,
    pub(super) range: Range<usize>,
}

impl Argument {
    fn bytes(&self) -> &[u8] {
        self.memory.get(self.range.clone()).unwrap_or_default()
    }
}

impl<M: Machine> Server<M> {
    pub(super) fn new(
        group: GroupId,
        own: OwnLog,
        log: Log,
        raft: Raft<Types, StateMachineStore<M>>,
        state_store: StateMachineStore<M>,
        sleep: Rc<Sleep>,
    ) -> Self {
        Self(Rc::new(Inner {
            group,
            own,
            log,
            raft,
            state_store,
            incoming: RefCell::default(),
            begun: Cell::default(),
            foreign: Cell::default(),
            foreign_told: LogThrottle::default(),
            led: Cell::default(),
            installing: Installing::default(),
            stall: Stall::default(),
            node_calls: NodeCalls::default(),
            before_replacing_log: RefCell::default(),
            signs: RefCell::default(),
            sleep,
            unled: Unled::default(),
        }))
    }

    /// Returns the number of calls that were refused because they were made in another node's name.
    pub(super) fn foreign_calls(&self) -> u64 {
        self.0.foreign.get()
    }

    /// Returns the time since a leader last called.
    pub(super) fn led(&self) -> Option<Nanos> {
        Some(Core::try_current()?.now().since(self.0.led.get()?))
    }

    /// Serves the calls of one stream until the stream ends.
    pub(super) async fn serve(&self, stream: Stream) {
        let peer = stream.peer().node;
        let (sender, mut receiver) = stream.split();
        let sender = Rc::new(sender);
        let running = Semaphore::new(RAFT_CALLS_MAX);
        loop {
            running.room().await;
            let Ok(message) = receiver.receive().await else { return };
            let Ok(Body::RaftRequest(request)) = message.decode() else {
                tracing::warn!(group = self.0.group.0, kind = %message.kind, "a peer's stream carried no call");
                return;
            };
            let id = request.id;
            let number = request.rpc;
            // The argument is the body's last field.
            let start = message.body.len() - request.bytes.len();
            let argument =
                Argument { range: start..message.body.len(), memory: Rc::new(message.body.into_memory()) };
            let server = self.clone();
            let sender = Rc::clone(&sender);
            let place = running.take();
            // Tasks start in the order in which they are spawned, so calls reach openraft in the order in which they
            // arrived.
            drop(Core::current().spawn(Priority::Urgent, async move {
                let answer = server.answer(peer, number, argument).await;
                respond(&sender, id, answer).await;
                drop(place);
            }));
        }
    }

    /// Answers one call of a peer.
    pub(super) async fn answer(
        &self,
        peer: Option<NodeId>,
        number: u8,
        argument: Argument,
    ) -> Result<Vec<u8>, String> {
        let call = Call::of_number(number).ok_or_else(|| format!("there is no call {number}"))?;
        self.check_log(call).await?;
        let raft = &self.0.raft;
        let sleep = &self.0.sleep;
        if call.is_news() {
            sleep.wake();
        }
        let own = |vote: &Vote| {
            check_leap(vote, self.vote().leader_id.term).map_err(misread)?;
            self.check_name(peer, vote.leader_id.voted_for.into()).map_err(text)
        };
        match call {
            Call::Append => {
                let request = rpc::read_append(self.0.group, &self.0.own, &argument.memory, argument.range);
                let request = request.map_err(misread)?;
                own(&request.vote)?;
                self.append(request).await
            }
            Call::Vote => {
                let request = rpc::read_vote_request(argument.bytes(), self.vote()).map_err(misread)?;
                own(&request.vote)?;
                sleep.check_candidate(request.leadership_transfer_from.is_some())?;
                let asked = request.vote;
                let mut reply = raft.vote(request).await.map_err(text)?;
                if broken::is(Broken::VoteGrantedTwice) {
                    (reply.vote, reply.vote_granted) = (asked, true);
                }
                Ok(rpc::write_vote_reply(&reply))
            }
            Call::PreVote => {
                let request = rpc::read_vote_request(argument.bytes(), self.vote()).map_err(misread)?;
                self.0.unled.note(own(&request.vote)?);
                sleep.check_candidate(request.leadership_transfer_from.is_some())?;
                self.pre_vote(request).await
            }
            Call::Transfer => {
                let request = rpc::read_transfer(argument.bytes()).map_err(misread)?;
                own(request.from_leader())?;
                self.transfer(request).await.map(|()| Vec::new())
            }
            Call::SnapshotBegin => {
                let offer = rpc::read_offer(argument.bytes(), &self.0.own).map_err(misread)?;
                let from = own(&offer.vote)?;
                self.begin(from, offer).await.map(|reply| rpc::write_offer_reply(&reply)).map_err(text)
            }
            Call::SnapshotPiece => self.piece(peer, argument.bytes()).await,
            Call::SnapshotEnd => {
                let offer = rpc::read_offer(argument.bytes(), &self.0.own).map_err(misread)?;
                let from = own(&offer.vote)?;
                self.end(from, offer).await.map(|vote| rpc::write_one_vote(&vote))
            }
            Call::Barrier => self.barrier(peer, argument.bytes()).await,
            Call::LogState | Call::Address | Call::Level | Call::Facts | Call::Query | Call::Sign => {
                self.answer_for_node(call, peer, argument.bytes()).await
            }
            Call::Admit | Call::Reverted | Call::Sleep => {
                let verdict = read_verdict(argument.bytes()).map_err(misread)?;
                own(&verdict.vote)?;
                if call == Call::Sleep {
                    return self.sleep(&verdict);
                }
                self.take_verdict(call, verdict).await.map(|()| Vec::new())
            }
        }
    }

    /// Returns the index that a peer's reads have to wait for.
    async fn barrier(&self, peer: Option<NodeId>, argument: &[u8]) -> Result<Vec<u8>, String> {
        if let Some((follower, told)) = peer.zip(rpc::read_allegiance(argument).map_err(misread)?)
            && let Some(index) = short_barrier(&self.0.raft, follower, told).await
        {
            return Ok(rpc::write_number(index.0));
        }
        leader_barrier(&self.0.raft).await.map(|index| rpc::write_number(index.0)).map_err(text)
    }

    /// Answers a call that is about the node and not about the group's log.
    async fn answer_for_node(
        &self,
        call: Call,
        peer: Option<NodeId>,
        argument: &[u8],
    ) -> Result<Vec<u8>, String> {
        match call {
            Call::Address => self.0.node_calls.take_address(peer, argument).map(|()| Vec::new()),
            Call::Level => self.0.node_calls.answer_level(argument).await,
            Call::Facts => self.0.node_calls.answer_facts().await,
            Call::Query => self.0.node_calls.answer_question(peer, argument.to_vec()).await,
            Call::Sign => {
                let signs = self.0.signs.borrow().clone().ok_or("this node gives no signs")?;
                signs.answer(peer, argument)
            }
            Call::LogState
            | Call::Append
            | Call::Vote
            | Call::PreVote
            | Call::Transfer
            | Call::SnapshotBegin
            | Call::SnapshotPiece
            | Call::SnapshotEnd
            | Call::Barrier
            | Call::Admit
            | Call::Reverted
            | Call::Sleep => Ok(self.log_state()),
        }
    }

    /// Takes part in the hand-over of the group. openraft gives the successor only `election_min` to flush its log, and
    /// then the former leader stands again. On a slow disk both have to wait.
    async fn transfer(&self, request: TransferLeaderRequest<Types>) -> Result<(), String> {
        let Inner { log, raft, .. } = &*self.0;
        // One batch is being flushed, and the last entries are in the next one.
        let backlog = Nanos(2 * log.usual_flush().0);
        let now = Core::current().now();
        log.slow_votes().note(backlog, now);
        if log.slow_votes().is_settling(now) {
            let _openraft_checks_again = timeout(log.patience(), log.written()).await;
        }
        raft.handle_transfer_leader(request).await.map_err(text)?.map_err(text)
    }

    /// Answers a request for a pre-vote.
    async fn pre_vote(&self, request: VoteRequest<Types>) -> Result<Vec<u8>, String> {
        let mut reply = self.0.raft.pre_vote(request).await.map_err(text)?;
        // openraft answers nothing while it stores a vote, so that vote is noted by now.
        reply.vote_granted &= !self.0.log.slow_votes().is_settling(Core::current().now());
        Ok(rpc::write_vote_reply(&reply))
    }

    /// Passes a leader's append on to openraft.
    async fn append(&self, request: AppendEntriesRequest<Types>) -> Result<Vec<u8>, String> {
        if request.vote.leader_id.term >= self.vote().leader_id.term {
            self.0.led.set(Some(Core::current().now()));
        }
        // This append may reach openraft before a snapshot that arrived earlier. It must not commit anything that
        // contradicts that snapshot.
        let committed = LogPosition::of(request.leader_commit.as_ref());
        self.0.installing.check(committed).map_err(misread)?;
        self.0.stall.leader_committed.set(committed.index);
        let reply = if request.entries.is_empty() {
            // The follower takes the heartbeat all the same, and so starts no election.
            let reply = self.0.raft.append_entries(request).await;
            self.0.stall.check(self.0.log.patience())?;
            reply
        } else {
            self.0.stall.watch(self.0.raft.append_entries(request)).await
        };
        reply.map(|reply| rpc::write_append_reply(&reply)).map_err(text)
    }

    /// Returns `claimed` if the peer is that node.
    fn check_name(&self, peer: Option<NodeId>, claimed: NodeId) -> Result<NodeId, ForeignCall> {
        if peer == Some(claimed) {
            return Ok(claimed);
        }
        self.0.foreign.set(self.0.foreign.get() + 1);
        let foreign = ForeignCall { peer, claimed };
        if self.0.foreign_told.is_due(Core::current().now()) {
            tracing::warn!(group = self.0.group.0, %foreign, "refused a call of a peer");
        }
        Err(foreign)
    }

    /// Removes the received part of a snapshot that ends before this entry. Its sender may never come back.
    pub(super) async fn give_up_incoming(&self, before: LogIndex) {
        let old = self.0.incoming.borrow_mut().take_if(|incoming| incoming.point().index < before);
        if let Some(old) = old {
            old.give_up(self.0.state_store.dir()).await;
        }
    }

    async fn begin(&self, from: NodeId, offer: SnapshotOffer) -> Result<OfferReply, SnapshotFault> {
        let known = self.vote();
        if known > offer.vote {
            return Ok(OfferReply::HigherVote(known));
        }
        self.0.installing.check_free()?;
        if let Some(incoming) = &*self.0.incoming.borrow()
            && incoming.is_of(from, offer.head.point, offer.bytes)
        {
            return Ok(OfferReply::From(incoming.received()));
        }
        self.check_room(offer.bytes).await?;
        let number = self.0.begun.get() + 1;
        self.0.begun.set(number);
        let dir = self.0.state_store.dir();
        let begun = Incoming::begin(dir, number, from, offer.head.point, offer.bytes).await?;
        let before = self.0.incoming.replace(Some(begun));
        if let Some(before) = before {
            before.give_up(dir).await;
        }
        Ok(OfferReply::From(0))
    }

    /// Checks that a snapshot can have this size and fits on the disk. The space of the partly received snapshot that
    /// it replaces counts as free.
    async fn check_room(&self, bytes: u64) -> Result<(), SnapshotFault> {
        if bytes > M::SNAPSHOT_BYTES_MAX {
            return Err(SnapshotFault::TooLarge { bytes, most: M::SNAPSHOT_BYTES_MAX });
        }
        let unknown =
            |errno| SnapshotFault::Disk { doing: "find room for", file: "that is announced".into(), errno };
        let space = self.0.state_store.dir().true_space().await.map_err(unknown)?;
        let before = self.0.incoming.borrow().as_ref().map_or(0, Incoming::received);
        let available = space.available.saturating_add(before);
        // The snapshot may bring the deletions that free the disk.
        let core = Core::current();
        if bytes <= available || core.ballast().release(bytes - available).await {
            return Ok(());
        }
        self.0.stall.snapshot_refused_at.set(Some(core.now()));
        // The trash gives way, if that makes enough room.
        core.disk_full().set_for(bytes - before);
        Err(SnapshotFault::NoRoom { bytes, available })
    }

    async fn piece(&self, peer: Option<NodeId>, bytes: &[u8]) -> Result<Vec<u8>, String> {
        let (point, offset, piece) = rpc::read_piece(bytes).map_err(misread)?;
        // The snapshot leaves `incoming` while its piece is written: a second sender finds none and starts anew.
        let is_it = |incoming: &mut Incoming| Some(incoming.from()) == peer && incoming.point() == point;
        let incoming = self.0.incoming.borrow_mut().take_if(is_it);
        let mut incoming = incoming.ok_or("no snapshot was announced")?;
        let written = incoming.piece(self.0.state_store.scheduler(), offset, piece).await;
        let received = incoming.received();
        // A snapshot that was begun meanwhile is kept, and this one is given up.
        let is_newer_there = self.0.incoming.borrow().is_some();
        if written.is_err() || is_newer_there {
            incoming.give_up(self.0.state_store.dir()).await;
            written.map_err(text)?;
            return Err("another snapshot has begun to come".to_owned());
        }
        self.0.incoming.replace(Some(incoming));
        Ok(rpc::write_number(received))
    }

    async fn end(&self, from: NodeId, offer: SnapshotOffer) -> Result<Vote, String> {
        let is_it = |incoming: &mut Incoming| incoming.is_of(from, offer.head.point, offer.bytes);
        let incoming = self.0.incoming.borrow_mut().take_if(is_it);
        let incoming = incoming.ok_or("no snapshot was announced")?;
        let state_store = &self.0.state_store;
        let (file, name) = incoming.file();
        let arrived = match incoming.check_whole() {
            Ok(()) => state_store.arrive(file, &name, &offer.head).await,
            Err(fault) => Err(fault),
        };
        let installed = match arrived {
            Ok(file) => self.install(offer, file).await,
            Err(fault) => {
                // The leader gets the reason, and reports it as a problem.
                tracing::debug!(group = self.0.group.0, %fault, "refused a snapshot from the leader");
                Err(fault.to_string())
            }
        };
        // By now the file has its final name, or openraft had no use for it.
        state_store.let_go(&name);
        give_up(state_store.dir(), &name).await;
        installed
    }

    /// Installs a snapshot that `StateMachineStore::arrive` has checked.
    pub(super) async fn install(&self, offer: SnapshotOffer, file: SnapshotFile) -> Result<Vote, String> {
        let _one = self.0.installing.begin(offer.head.point).map_err(text)?;
        self.save_replaced(offer.head.point).await?;
        // openraft answers in the order of its requests, so this includes what earlier appends commit.
        let committed = self.0.raft.with_raft_state(|state| state.local_committed().cloned()).await;
        let committed = LogPosition::of(committed.map_err(text)?.as_ref()).max(self.0.state_store.applied());
        check_history(offer.head.point, committed).map_err(misread)?;
        let snapshot = Snapshot { meta: offer.head.meta(), snapshot: file };
        let installed = self.0.raft.install_full_snapshot(offer.vote, snapshot).await;
        installed.map(|reply| reply.vote).map_err(text)
    }

    /// Lets the group's owner save what it needs of the log, if the snapshot that has arrived will replace the log.
    async fn save_replaced(&self, snapshot: LogPosition) -> Result<(), String> {
        let log = &self.0.log;
        let save = self.0.before_replacing_log.borrow().clone();
        let mut saved_to = None;
        // Entries may arrive meanwhile.
        while !log.contains(snapshot)
            && saved_to.replace(log.ends().1) != Some(log.ends().1)
            && let Some(saving) = save.as_ref().and_then(|save| self.0.state_store.with_arrived(&**save))
        {
            saving.await?;
        }
        Ok(())
    }

    /// Returns the index of the last entry that this node has applied.
    pub(super) fn applied(&self) -> LogIndex {
        self.0.state_store.applied().index
    }

    pub(super) fn vote(&self) -> Vote {
        use openraft_rt::WatchReceiver;
        self.0.raft.server_metrics().borrow_watched().vote
    }

    /// Refuses calls that this node's log cannot answer truthfully.
    async fn check_log(&self, call: Call) -> Result<(), String> {
        let inner = &self.0;
        match call {
            Call::LogState
            | Call::Admit
            | Call::Level
            | Call::Address
            | Call::Facts
            | Call::Query
            | Call::Sign => return Ok(()),
            _ if self.is_log_lost() => return Err(LOG_LOST.to_owned()),
            Call::Vote | Call::PreVote | Call::Transfer if self.lacks_entries() => {
                return Err(
                    "this node's log lacks entries that it acknowledged; it gives no vote yet".to_owned()
                );
            }
            Call::Append
            | Call::Vote
            | Call::PreVote
            | Call::Transfer
            | Call::SnapshotBegin
            | Call::SnapshotPiece
            | Call::SnapshotEnd
            | Call::Barrier
            | Call::Reverted
            | Call::Sleep => {}
        }
        // The mark may not cover the last batch of an earlier process yet, and an answer may repeat it without a write.
        let covered = inner.own.cover_inherited().await;
        covered.map_err(|errno| format!("the mark of the log cannot be written: {errno}"))
    }

    /// Whether this node lost its log of the group and is silent in it.
    pub(super) fn is_log_lost(&self) -> bool {
        self.0.own.is_lost()
    }

    /// Whether this node's log lacks entries that it acknowledged.
    pub(super) fn lacks_entries(&self) -> bool {
        self.0.own.owes(self.0.log.ends().1)
    }

    /// Returns whether the log is lost, and the number that an admission has to repeat.
    fn log_state(&self) -> Vec<u8> {
        let own = &self.0.own;
        rpc::write_log_state(own.is_lost().then(|| own.challenge()))
    }

    /// Lets this follower sleep, if it has the whole log of the leader that asks. Returns this node's session.
    fn sleep(&self, verdict: &LogVerdict) -> Result<Vec<u8>, String> {
        let inner = &self.0;
        let LogVerdict { vote, position, challenge } = *verdict;
        if vote != self.vote() || position != inner.log.ends().1 || position.index != self.applied() {
            return Err("this node does not have the whole log of the leader".to_owned());
        }
        inner.sleep.follow(vote.leader_id.voted_for.into(), challenge).map(Vec::from)
    }

    /// Takes the verdict of the group's leader on this node's log.
    async fn take_verdict(&self, call: Call, verdict: LogVerdict) -> Result<(), String> {
        let inner = &self.0;
        let LogVerdict { vote, position, challenge } = verdict;
        if call == Call::Reverted {
            if inner.own.is_new() {
                tracing::info!(group = %inner.group, %position, "the log is new; the node votes from this entry on");
            } else if position > inner.log.ends().1 {
                tracing::error!(
                    group = %inner.group, %position,
                    "the log lacks entries that it had acknowledged: the data root was set back to an earlier state; \
                     the node gives no vote in this group until it has them again"
                );
            }
            return inner.own.owe(position).await.map_err(text);
        }
        if !inner.own.is_lost() {
            return Ok(());
        }
        if challenge != inner.own.challenge() {
            return Err("the admission was decided before this node lost its log".to_owned());
        }
        // The lost log may have promised this leader's term to be the earliest that it follows: the new one does.
        let heartbeat =
            AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
        if inner.raft.append_entries(heartbeat).await.map_err(text)?.is_err() {
            return Err("another node leads the group".to_owned());
        }
        inner.own.admit(position).await.map_err(text)?;
        tracing::warn!(group = %inner.group, %position, "the log begins anew; the node votes when it has this entry");
        Ok(())
    }
}

impl<M: Machine> Clone for Server<M> {
    fn clone(&self) -> Self {
        Self(Rc::clone(&self.0))
    }
}

async fn respond(sender: &StreamSender, id: u64, answer: Result<Vec<u8>, String>) {
    let (ok, bytes) = match &answer {
        Ok(bytes) => (true, bytes.as_slice()),
        Err(text) => (false, text.as_bytes()),
    };
    // If the stream has ended, its caller knows that already.
    let _ended = sender.send(RaftResponse { id, ok, bytes }).await;
}

fn misread(error: CodecError) -> String {
    format!("the call {error}")
}

pub(super) fn text(error: impl fmt::Display) -> String {
    error.to_string()
}

impl fmt::Display for ForeignCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.peer {
            Some(peer) => write!(f, "node {peer} speaks in the name of node {}", self.claimed),
            None => write!(f, "a peer that is no node speaks in the name of node {}", self.claimed),
        }
    }
}
