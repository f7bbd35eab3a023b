//! Lane of a stream to another holder. Each piece leaves from the buffer that the own draft is written from.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::pin::pin;
use std::rc::Rc;

use futures_util::future::{Either, select, try_join};

use super::flow::{BEHIND_BYTES_MAX, BEHIND_TIME_MAX, Flow};
use super::link::{Link, SMALL_PIECE_BYTES_MAX};
use super::message::{Answer, Step};
use super::script::Cursor;
use super::tally::Phase;
use crate::base::ids::NodeId;
use crate::net::transport::{StreamError, StreamReceiver, StreamSender};
use crate::uring::{Buffer, Permit, sleep};

/// Reason why a lane has ended early.
enum Failure {
    /// The peer cannot be reached, or the stream has broken.
    Broken,
    /// The put has ended, and has no use for the work that the peer has left.
    Unused,
    /// The peer is much slower than the majority.
    Behind,
    /// The peer has no room.
    Full,
    /// A piece has left the memory, and the own draft does not return it.
    PieceLost,
}

struct PeerLane {
    flow: Rc<Flow>,
    node: NodeId,
    link: Rc<Link>,
    is_needed: bool,
    /// Permits of the pieces that the peer has not written, each with the position of its end.
    unwritten: RefCell<VecDeque<(u64, Permit)>>,
}

/// Sends a stream from its beginning. `is_needed` tells that the put has made no progress without this peer.
pub(super) async fn run(flow: Rc<Flow>, node: NodeId, is_needed: bool) {
    let link = flow.home.site().link(node);
    let lane = PeerLane { flow, node, link, is_needed, unwritten: RefCell::default() };
    let overdue = async {
        lane.flow.until_ended().await;
        sleep(BEHIND_TIME_MAX).await;
    };
    let ended = match select(pin!(lane.talk()), pin!(overdue)).await {
        Either::Left((ended, _)) => ended,
        // The peer has got all steps of a join long ago, and ends it alone.
        Either::Right(_) if lane.flow.script.borrow().is_join() => Ok(()),
        Either::Right(_) => Err(Failure::Behind),
    };
    if matches!(ended, Err(Failure::Behind | Failure::Full)) {
        lane.link.rest();
    }
    let phase = match ended {
        Ok(()) | Err(Failure::Broken | Failure::Unused | Failure::Behind) => Phase::Idle,
        Err(Failure::Full) => Phase::Full,
        Err(Failure::PieceLost) => Phase::Failed,
    };
    lane.flow.end_lane(node, phase);
}

impl PeerLane {
    async fn talk(&self) -> Result<(), Failure> {
        let node = self.node;
        let peer = self.flow.home.call(move |shard| shard.replica.peer(node)).await;
        let opened = self.flow.home.open_stream(peer.ok().flatten().ok_or(Failure::Broken)?).await;
        let (sender, receiver) = opened.map_err(|_| Failure::Broken)?.split();
        try_join(self.hear(receiver), self.send(sender)).await.map(drop)
    }

    async fn send(&self, sender: StreamSender) -> Result<(), Failure> {
        let mut cursor = Cursor::default();
        while let Some(step) = self.flow.next_step(&mut cursor).await {
            if let Step::Data { offset } = step {
                self.send_piece(&sender, &mut cursor, offset).await?;
            } else {
                sender.send(step.encode(&mut Vec::new())).await?;
            }
        }
        if !cursor.has_asked() || self.flow.joins_in_vain(self.node) {
            return Err(Failure::Unused);
        }
        // A closed stream cannot be reset, and would keep its pieces in the memory of a slow peer.
        self.flow.answered.until(|| self.unwritten.borrow().is_empty().then_some(())).await;
        sender.close();
        Ok(())
    }

    async fn send_piece(
        &self,
        sender: &StreamSender,
        cursor: &mut Cursor,
        offset: u64,
    ) -> Result<(), Failure> {
        let home = &self.flow.home;
        if !self.is_needed && self.flow.secured() > cursor.position + BEHIND_BYTES_MAX {
            return Err(Failure::Behind);
        }
        // All waits come before the piece is taken, so that a peer which reads nothing holds few buffers.
        let bytes = self.flow.script.borrow().piece_bytes(cursor);
        sender.ready().await?;
        let is_small_put = self.flow.script.borrow().ends_within(SMALL_PIECE_BYTES_MAX as u64);
        let permit = self.link.admit(bytes, is_small_put).await;
        home.terms().sending.pass(bytes).await;
        let load = if bytes > SMALL_PIECE_BYTES_MAX { Some(sender.load().await?) } else { None };
        let piece = match self.flow.take_piece(self.node, cursor, bytes) {
            Some(piece) => piece,
            None => Box::pin(self.read_piece(cursor.content, offset, bytes)).await?,
        };
        self.unwritten.borrow_mut().push_back((cursor.position, permit));
        let started =
            sender.start_payload(Step::Data { offset }.encode(&mut Vec::new()), piece, 0..bytes).await;
        let delivery = started.map_err(|(error, _)| error)?;
        if let Some(load) = load {
            home.begin_task(async move { drop((delivery.await, load)) });
        }
        let node = self.node;
        home.tell(move |shard| shard.count_sent(node, bytes));
        Ok(())
    }

    /// Reads a piece back from the own draft. If the disk has changed it, the peer finds another root.
    async fn read_piece(&self, content: usize, offset: u64, bytes: usize) -> Result<Buffer, Failure> {
        let draft = self.flow.own.sink.draft(content).ok_or(Failure::PieceLost)?;
        draft.read(offset, bytes).await.map_err(|error| {
            tracing::warn!(%error, shard = %self.flow.home.terms().shard, "the draft of a put cannot be read");
            Failure::PieceLost
        })
    }

    async fn hear(&self, mut receiver: StreamReceiver) -> Result<(), Failure> {
        loop {
            let message = match receiver.receive().await {
                Err(StreamError::Closed) if self.flow.script.borrow().ending.is_some() => return Ok(()),
                received => received?,
            };
            let answer = message.decode().ok().as_ref().and_then(Answer::decode).ok_or(Failure::Broken)?;
            self.flow.note_answer(self.node, &answer);
            match answer {
                Answer::Full => return Err(Failure::Full),
                Answer::Behind if !self.is_needed => return Err(Failure::Behind),
                Answer::Failed(why) => {
                    let shard = self.flow.home.terms().shard;
                    tracing::warn!(%shard, peer = %self.node, ?why, "a node has refused the content of a put");
                    return Err(Failure::Broken);
                }
                // A peer that confirms before the put has ended is among the fastest.
                Answer::Confirmed(_) if self.flow.script.borrow().ending.is_none() => self.link.end_rest(),
                Answer::Fits
                | Answer::Confirmed(_)
                | Answer::Written(_)
                | Answer::Joined(_)
                | Answer::Behind => {}
            }
            let written = self.flow.tally.borrow().lane(self.node).written;
            self.unwritten.borrow_mut().retain(|(end, _)| *end > written);
        }
    }
}

impl From<StreamError> for Failure {
    fn from(_: StreamError) -> Self {
        Self::Broken
    }
}
