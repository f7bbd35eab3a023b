//! Sends proposals to a leader on another node, and answers the proposals of other nodes. One open stream carries many
//! outstanding proposals, and each answer has the id of its proposal.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::{Rc, Weak};

use futures_util::future::{Either, select};

use super::attempt::{Attempt, Encoded};
use super::state::Proposals;
use crate::base::ids::NodeId;
use crate::base::limits::{PROPOSALS_IN_FLIGHT_MAX, PROPOSE_TIMEOUT};
use crate::base::log_target;
use crate::base::wire::{
    Body, Class, Propose, ProposeReply, ProposeV3, ProposeV7, ProposeV9, ProposeV10, ProposeV13, ProposeV16,
    ProposeV20, Purpose,
};
use crate::net::transport::{Stream, StreamError, StreamReceiver, StreamSender};
use crate::raft::{CommandBytes, CommandFormat, Group, GroupRole};
use crate::shard::types::caller::Caller;
use crate::state::manifest::{
    Command, CommandV3, CommandV7, CommandV9, CommandV10, CommandV13, CommandV16, CommandV20, State,
};
use crate::uring::{Core, Notify, OneshotSender, Priority, Semaphore, oneshot};

impl Proposals {
    /// Makes one attempt at a proposal, at this node or at the leader.
    pub(super) async fn attempt(&self, command: Encoded<'_>, callers: &[Caller]) -> Attempt {
        // A sole voter leads without any stream.
        match self.replica.group().watermarks().leader.filter(|_| !self.replica.transport.is_silent()) {
            None => Attempt::NotTaken(None),
            Some(leader) if leader == self.replica.node => {
                let command = self.for_log(command).await;
                Attempt::of(self.replica.group().propose(command, PROPOSE_TIMEOUT).await)
            }
            // Boxed, to keep the future of a proposal small on the leader.
            Some(leader) => Box::pin(self.forward(leader, command, callers)).await,
        }
    }

    /// Returns a command as this node logs it while it leads: with its date. Below level 20, that is the time of this
    /// node's clock. Behind a closed gate, a command has it only if the log has a time already.
    async fn for_log(&self, command: Encoded<'_>) -> CommandBytes {
        let Encoded { bytes, format } = command;
        let replica = &self.replica;
        // A follower may learn of the level before its leader does.
        if replica.has_new_formats() || format == CommandFormat::V20 {
            replica.dates.await_readings().await;
            let date = replica.dates.next(&replica.manifest());
            match date.jumped_from {
                Some(from) => CommandBytes::with_jump(bytes, format, from, date.time),
                None => CommandBytes::dated(bytes, format, date.time, true),
            }
        } else if replica.gate.is_open() || replica.manifest().clock().is_some() {
            CommandBytes::dated(bytes, format, Core::current().wall(), false)
        } else {
            command.to_command()
        }
    }

    async fn forward(&self, leader: NodeId, command: Encoded<'_>, callers: &[Caller]) -> Attempt {
        // Opening the stream may have taken long.
        match self.forwarder(leader).await.filter(|_| !callers.iter().any(Caller::has_left)) {
            Some(forwarder) => match forwarder.propose(command).await {
                // The group has stopped on the leader only. The next leader knows whether the proposal was applied.
                Attempt::Stopped => Attempt::Unknown,
                attempt @ (Attempt::Applied(..)
                | Attempt::NotTaken(_)
                | Attempt::Unknown
                | Attempt::Foreign) => attempt,
            },
            None => Attempt::NotTaken(Some(leader)),
        }
    }

    pub(super) async fn forwarder(&self, leader: NodeId) -> Option<Rc<Forwarder>> {
        let kept = self.forwarder.borrow().clone().filter(|kept| kept.leader == leader && !kept.broken.get());
        if kept.is_some() {
            return kept;
        }
        let peer = self.replica.peer(leader)?;
        let opening = self.replica.transport.open_stream(
            peer,
            self.replica.id.group(),
            Class::Control,
            Purpose::Manifest,
        );
        let succeeded = || self.replica.group().leader().is_some_and(|now| now != leader).then_some(());
        let succeeded = self.replica.group().changed().until(succeeded);
        let Either::Left((opened, _)) = select(pin!(opening), pin!(succeeded)).await else { return None };
        let (sender, receiver) = opened.ok()?.split();
        let forwarder = Rc::new(Forwarder::new(leader, sender));
        self.replica.spawn_to_end(Priority::Urgent, answers(Rc::downgrade(&forwarder), receiver));
        self.replica.spawn_to_end(
            Priority::Urgent,
            succession(Rc::downgrade(&forwarder), self.replica.group().clone()),
        );
        self.forwarder.replace(Some(Rc::clone(&forwarder)));
        Some(forwarder)
    }

    /// Answers the proposals of a peer until its stream ends.
    ///
    /// A peer may have as many proposals under way as a node, over all of its streams together. A proposal counts until
    /// its answer is sent. So this node stops reading from a peer that does not read its answers.
    pub async fn serve(self: Rc<Self>, stream: Stream) {
        let Some(peer) = stream.peer().node else { return };
        let places = self.places_of(peer);
        let (sender, mut receiver) = stream.split();
        let sender = Rc::new(sender);
        loop {
            places.room().await;
            let Ok(message) = receiver.receive().await else { return };
            let (id, command) = match message.decode() {
                Ok(Body::Propose(propose)) => (propose.id, Encoded::v1(propose.bytes)),
                Ok(Body::ProposeV3(propose)) => (propose.id, Encoded::v3(propose.bytes)),
                Ok(Body::ProposeV7(propose)) => (propose.id, Encoded::v7(propose.bytes)),
                Ok(Body::ProposeV9(propose)) => (propose.id, Encoded::v9(propose.bytes)),
                Ok(Body::ProposeV10(propose)) => (propose.id, Encoded::v10(propose.bytes)),
                Ok(Body::ProposeV13(propose)) => (propose.id, Encoded::v13(propose.bytes)),
                Ok(Body::ProposeV16(propose)) => (propose.id, Encoded::v16(propose.bytes)),
                Ok(Body::ProposeV20(propose)) => (propose.id, Encoded::v20(propose.bytes)),
                Ok(_) | Err(_) => return,
            };
            let this = Rc::clone(&self);
            let sender = Rc::clone(&sender);
            let place = places.take();
            let command = self.for_log(command).await;
            let answer = async move {
                let (status, bytes) = this.take_from(peer, command).await.encode();
                let _gone = sender.send(ProposeReply { id, status, bytes: &bytes }).await;
                drop(place);
            };
            self.replica.spawn_to_end(Priority::Urgent, answer);
        }
    }

    /// Sets whether only members of the shard's group may propose changes to this node.
    pub fn takes_members_only(&self, members_only: bool) {
        self.members_only.set(members_only);
    }

    fn places_of(&self, peer: NodeId) -> Semaphore {
        let mut all = self.answering.borrow_mut();
        all.entry(peer).or_insert_with(|| Semaphore::new(PROPOSALS_IN_FLIGHT_MAX)).clone()
    }

    /// Proposes a peer's batch if it is in a session of that peer. Otherwise the batch is refused.
    async fn take_from(&self, peer: NodeId, command: CommandBytes) -> Attempt {
        // A node that has left the group is no source any more for the segments that it would register.
        if self.members_only.get() && !self.replica.members().contains(&peer) {
            return Attempt::NotTaken(None);
        }
        let proposer = match command.format() {
            CommandFormat::V3 => CommandV3::proposer(&command, peer),
            CommandFormat::V7 => CommandV7::proposer(&command),
            CommandFormat::V9 | CommandFormat::V9Inline => CommandV9::proposer(&command),
            CommandFormat::V10 => CommandV10::proposer(&command, peer),
            CommandFormat::V13 | CommandFormat::V13Inline => CommandV13::proposer(&command, peer),
            CommandFormat::V16 | CommandFormat::V16Inline => CommandV16::proposer(&command, peer),
            CommandFormat::V20 => CommandV20::proposer(&command, peer),
            CommandFormat::V1
            | CommandFormat::V2
            | CommandFormat::V5
            | CommandFormat::V6
            | CommandFormat::V11 => Command::proposer(&command),
        };
        if proposer.is_ok_and(|proposer| proposer == Some(peer)) {
            return Attempt::of(self.replica.group().propose(command, PROPOSE_TIMEOUT).await);
        }
        self.foreign.set(self.foreign.get() + 1);
        if self.foreign_told.is_due(Core::current().now()) {
            tracing::warn!(
                target: log_target::REPLICA,
                %peer,
                shard = %self.replica.id,
                "refused a proposal in the session of another node"
            );
        }
        Attempt::Foreign
    }
}

/// Open stream to one leader.
#[derive(Debug)]
pub(super) struct Forwarder {
    leader: NodeId,
    sender: StreamSender,
    next: Cell<u64>,
    waiting: RefCell<BTreeMap<u64, OneshotSender<Attempt>>>,
    broken: Cell<bool>,
    /// Notified when the stream is broken.
    ended: Notify,
}

impl Forwarder {
    /// Creates the forwarder of an open stream.
    fn new(leader: NodeId, sender: StreamSender) -> Self {
        Self {
            leader,
            sender,
            next: Cell::new(1),
            waiting: RefCell::default(),
            broken: Cell::new(false),
            ended: Notify::default(),
        }
    }

    async fn propose(&self, command: Encoded<'_>) -> Attempt {
        let id = self.next.get();
        self.next.set(id + 1);
        let (answer, waiting) = oneshot();
        self.waiting.borrow_mut().insert(id, answer);
        let broken = self.ended.until(|| self.broken.get().then_some(()));
        match select(pin!(self.send(id, command)), pin!(broken)).await {
            Either::Left((Ok(()), _)) => waiting.await.unwrap_or(Attempt::Unknown),
            Either::Left((Err(_), _)) => {
                self.waiting.borrow_mut().remove(&id);
                self.give_up();
                Attempt::NotTaken(None)
            }
            Either::Right(_) => Attempt::Unknown,
        }
    }

    async fn send(&self, id: u64, Encoded { bytes, format }: Encoded<'_>) -> Result<(), StreamError> {
        match format {
            CommandFormat::V3 => self.sender.send(ProposeV3 { id, bytes }).await,
            CommandFormat::V7 => self.sender.send(ProposeV7 { id, bytes }).await,
            CommandFormat::V9 | CommandFormat::V9Inline => self.sender.send(ProposeV9 { id, bytes }).await,
            CommandFormat::V10 => self.sender.send(ProposeV10 { id, bytes }).await,
            CommandFormat::V13 | CommandFormat::V13Inline => self.sender.send(ProposeV13 { id, bytes }).await,
            CommandFormat::V16 | CommandFormat::V16Inline => self.sender.send(ProposeV16 { id, bytes }).await,
            CommandFormat::V20 => self.sender.send(ProposeV20 { id, bytes }).await,
            CommandFormat::V1
            | CommandFormat::V2
            | CommandFormat::V5
            | CommandFormat::V6
            | CommandFormat::V11 => self.sender.send(Propose { id, bytes }).await,
        }
    }

    /// Gives the stream up. The outcome of its outstanding proposals is unknown.
    fn give_up(&self) {
        self.broken.set(true);
        self.waiting.borrow_mut().clear();
        self.ended.notify();
    }
}

/// Gives the stream up when another node leads. The old leader may be frozen or unreachable, and stay silent for
/// long.
async fn succession(forwarder: Weak<Forwarder>, group: Group<State>) {
    let is_over = || {
        let Some(forwarder) = forwarder.upgrade().filter(|kept| !kept.broken.get()) else { return Some(()) };
        let marks = group.watermarks();
        let is_succeeded = marks.leader.is_some_and(|now| now != forwarder.leader);
        (is_succeeded || marks.role == GroupRole::Stopped).then_some(())
    };
    group.changed().until(is_over).await;
    if let Some(forwarder) = forwarder.upgrade() {
        forwarder.give_up();
    }
}

/// Passes each answer to the task that waits for it. When the stream ends, the other outcomes are unknown.
async fn answers(forwarder: Weak<Forwarder>, mut receiver: StreamReceiver) {
    loop {
        let received = receiver.receive().await;
        let Some(forwarder) = forwarder.upgrade() else { return };
        let decoded = received.as_ref().ok().and_then(|message| message.decode().ok());
        let Some(Body::ProposeReply(reply)) = decoded else {
            return forwarder.give_up();
        };
        if let Some(answer) = forwarder.waiting.borrow_mut().remove(&reply.id) {
            let _gone = answer.give(Attempt::read(&reply));
        }
    }
}
