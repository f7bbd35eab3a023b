//! Makes this node the writer of a tail, and takes the writer's requests.

use std::collections::BTreeMap;
use std::rc::Rc;

use futures_util::stream::{FuturesUnordered, StreamExt};

use crate::broken::{self, Broken};
use crate::cluster::Level;
use crate::ids::{Incarnation, LogIndex, Nanos, NodeId};
use crate::segment::RelativePath;
use crate::tail::{Ballot, Election, History, Term, quorum};
use crate::transport::Stream;
use crate::uring::{Buffer, Core, Priority, deadline, sleep, timeout};
use crate::wire::{Body, Reader, Tail as Step, TailAnswer, TailStep};

use crate::shard::context::{Inner, Shard};
use crate::shard::tail::receive::encode_begin;
use crate::shard::tail::state::{Tail, disk};
use crate::shard::tail::types::{MayWrite, OpenedTail, TailError, TailOptions};
use crate::shard::tail::write::Writing;

/// Pause before the replicas are asked again.
const RETRY: Nanos = Nanos::from_millis(20);
/// Time for which replicas beyond the quorum may answer. They may have bytes that were never made durable.
const LINGER: Nanos = Nanos::from_millis(50);
/// Longest time for one answer of a replica.
const ANSWER: Nanos = Nanos::from_secs(2);

/// Answer of a replica that was asked for its promise.
pub(super) enum Promise {
    Given(NodeId, History, Box<Stream>),
    /// The replica has promised this epoch, or a later one.
    Refused(u64),
    None,
}

/// Copy with which a new writer goes on, and the stream to the node that has it.
struct Best {
    history: History,
    /// Voters that were asked for their promises.
    voters: BTreeMap<NodeId, Incarnation>,
    stream: Option<Box<Stream>>,
}

impl Shard {
    /// Makes this node the writer of a growing file. Every earlier writer is refused from then on. The call
    /// gives up once `is_wanted` is false, so that it supersedes no later opening of the same engine.
    ///
    /// # Errors
    /// This node may not write, the path is registered, or too few replicas have answered.
    pub async fn open_tail(
        &self,
        path: &str,
        options: TailOptions,
        may_write: MayWrite,
        is_wanted: &dyn Fn() -> bool,
    ) -> Result<OpenedTail, TailError> {
        let path = RelativePath::parse(path).map_err(|why| TailError::Path { why: format!("{why:?}") })?;
        let inner = &self.0;
        let until = Core::current().now().plus(options.timeout);
        let is_high = || (inner.proposals.level.get() >= Level::TAIL).then_some(());
        deadline(until, inner.changed.until(is_high)).await.map_err(|_| TailError::LevelTooLow)?;
        while let Err(refusal) = may_write() {
            if Core::current().now() >= until {
                return Err(refusal);
            }
            sleep(RETRY).await;
        }
        let mut latest = 0;
        loop {
            let least = match inner.group().read_barrier(RETRY.plus(ANSWER)).await {
                Ok(index) => index.0.max(latest),
                Err(_) if Core::current().now() < until => {
                    sleep(RETRY).await;
                    continue;
                }
                Err(_) => return Err(TailError::NoQuorum { found: 0, needed: inner.needed(&options) }),
            };
            if inner.tails.get(path.as_str()).is_some_and(|tail| tail.doubt.borrow().is_some()) {
                inner.settle_doubts().await;
            }
            if inner.group().machine().borrow().by_path(path.as_str()).is_some() {
                return Err(TailError::Registered);
            }
            if !is_wanted() {
                return Err(TailError::Stopped);
            }
            let tail = inner.tail_at(&path).await?;
            match inner.elect(&tail, &options, least).await {
                Ok((ballot, best)) => {
                    if let Some(opened) = inner.take_over(&tail, ballot, best, &may_write).await? {
                        return Ok(opened);
                    }
                }
                Err((_, error)) if Core::current().now() >= until => return Err(error),
                Err((epoch, _)) => latest = epoch,
            }
            let [jitter] = Core::current().random::<1>();
            sleep(Nanos(RETRY.0 + u64::from(jitter) * 100_000)).await;
        }
    }
}

impl Inner {
    /// Returns the number of promises that a writer needs.
    fn needed(&self, options: &TailOptions) -> u32 {
        let voters = self.group().voters();
        let majority = voters.len() / 2 + 1;
        let durable = options.survives_on.map_or(majority, |count| count as usize);
        let needed = match broken::is(Broken::TailUnpromised) {
            true => 1,
            false => quorum(voters.len(), durable.min(voters.len())),
        };
        u32::try_from(needed).expect("few nodes")
    }

    /// Asks the replicas to refuse all earlier writers, and finds the copy to go on with. An error has the latest epoch
    /// that a replica has promised.
    async fn elect(
        &self,
        tail: &Rc<Tail>,
        options: &TailOptions,
        least: u64,
    ) -> Result<(Ballot, Best), (u64, TailError)> {
        let voters = self.group().voters();
        let needed = self.needed(options);
        let epoch = least.max(tail.state.borrow().copy.promised.epoch) + 1;
        let ballot = Ballot { epoch, node: self.node };
        let mut election = Election::new(needed as usize);
        {
            let _turn = tail.turn().await;
            if tail.is_gone.get() {
                return Err((epoch, TailError::Registered));
            }
            tail.is_dated.set(true);
            let answer = self.promise(tail, ballot).await.map_err(|errno| (epoch, disk(errno)))?;
            if answer.answer != TailAnswer::Done {
                return Err((answer.epoch, TailError::Superseded { epoch: answer.epoch }));
            }
            if voters.get(&self.node) == Some(&self.incarnation) {
                election.promised(self.node, tail.state.borrow().copy.history.clone());
            }
        }
        let is_asked = |node: &&NodeId| **node != self.node && !broken::is(Broken::TailUnpromised);
        let others = voters.keys().filter(is_asked);
        let mut asked: FuturesUnordered<_> =
            others.map(|node| self.ask_promise(*node, &tail.path, ballot, self.applied_to())).collect();
        let (mut streams, mut latest) = (Vec::new(), epoch);
        let mut until = Core::current().now().plus(ANSWER);
        while let Ok(Some(promise)) = deadline(until, asked.next()).await {
            match promise {
                // The voter has lost its disk, and with it the bytes that its promise should speak for.
                Promise::Given(node, _, stream) if stream.peer().incarnation != voters[&node] => {}
                Promise::Given(node, history, stream) => {
                    election.promised(node, history);
                    streams.push((node, stream));
                    if election.is_won() {
                        until = Nanos(until.0.min(Core::current().now().plus(LINGER).0));
                    }
                }
                Promise::Refused(epoch) => latest = latest.max(epoch),
                Promise::None => {}
            }
        }
        drop(asked);
        let found = u32::try_from(election.promises()).expect("few nodes");
        let (node, history) = election
            .best(self.node)
            .filter(|_| election.is_won())
            .ok_or((latest, TailError::NoQuorum { found, needed }))?;
        let stream = streams.into_iter().find(|(of, _)| *of == node).map(|(_, stream)| stream);
        Ok((ballot, Best { history: history.clone(), voters, stream }))
    }

    pub(super) async fn ask_promise(
        &self,
        node: NodeId,
        path: &RelativePath,
        ballot: Ballot,
        unsealed_to: LogIndex,
    ) -> Promise {
        let ask = async {
            let mut stream = self.tail_stream(node).await?;
            let begin = encode_begin(path, &History::default());
            stream.send(step(TailStep::Promise, ballot, unsealed_to.0, &begin)).await.ok()?;
            let message = stream.receive().await.ok()?;
            let Body::TailReply(reply) = message.decode().ok()? else { return None };
            match reply.answer {
                TailAnswer::Done => {
                    let history = History::read(&mut Reader::new(reply.bytes)).ok()?;
                    Some(Promise::Given(node, history, Box::new(stream)))
                }
                TailAnswer::Superseded => Some(Promise::Refused(reply.epoch)),
                TailAnswer::Refused => None,
            }
        };
        timeout(ANSWER, ask).await.ok().flatten().unwrap_or(Promise::None)
    }

    /// Completes this node's copy, gives it the engine's name, and begins the epoch. Returns `None` if another writer
    /// was faster.
    async fn take_over(
        self: &Rc<Self>,
        tail: &Rc<Tail>,
        ballot: Ballot,
        mut best: Best,
        may_write: &MayWrite,
    ) -> Result<Option<OpenedTail>, TailError> {
        let _turn = tail.turn().await;
        // A node that has lost its record may have drawn the epoch of its earlier opening again.
        let is_used = best.history.last().0.epoch >= ballot.epoch;
        if tail.state.borrow().copy.promised != ballot || tail.is_gone.get() || is_used {
            return Ok(None);
        }
        // A deleted segment keeps its name for a while. Its bytes are no part of the new file.
        let deleted =
            self.store.id_at(&tail.path).filter(|id| self.group().machine().borrow().has_removed(id));
        if let Some(id) = deleted {
            self.store.take_name(id).await.map_err(disk)?;
        }
        if !self.complete(tail, ballot, &mut best).await? {
            return Ok(None);
        }
        // A node that became a voter meanwhile may follow an earlier writer.
        let is_current = self.group().read_barrier(ANSWER).await.is_ok();
        let is_registered = self.group().machine().borrow().by_path(tail.path.as_str()).is_some();
        if !is_current || self.group().voters() != best.voters || is_registered || tail.is_gone.get() {
            return Ok(None);
        }
        // No attempt begins anew from here on: the next one would look for the private copy.
        if !tail.state.borrow().is_writer {
            self.store.give_growing(&tail.folder, &tail.data(), &tail.path).await.map_err(disk)?;
        }
        tail.doubt.take();
        let len = best.history.len();
        {
            let mut state = tail.state.borrow_mut();
            let mut history = best.history;
            history.begin(Term { epoch: ballot.epoch, generation: 0 });
            if state.copy.take(ballot, &history).is_err() {
                return Ok(None);
            }
            state.is_writer = true;
            state.hasher = None;
            state.cuts += 1;
            state.is_cut(len);
        }
        tail.flush().await.map_err(disk)?;
        let writing = Writing::new(ballot, len, may_write.clone());
        self.count_voters(&writing);
        writing.progress.borrow_mut().begin(Term { epoch: ballot.epoch, generation: 0 });
        self.count_own(tail, &writing);
        let before = tail.writing.replace(Some(Rc::clone(&writing)));
        before.into_iter().for_each(|before| before.end(TailError::Superseded { epoch: ballot.epoch }));
        tail.changed.notify();
        let replicating = Rc::clone(self).write_tail(Rc::clone(tail), Rc::clone(&writing));
        drop(Core::current().spawn(Priority::Urgent, replicating));
        let (shard, path, epoch) = (self.id, &tail.path, ballot.epoch);
        tracing::info!(%shard, %path, epoch, len, "this node writes a growing file");
        let place = tail.place();
        Ok(Some(OpenedTail { epoch: ballot.epoch, place, advanced: writing.advanced.clone() }))
    }

    /// Fetches the bytes that this node's copy lacks. Returns false if the other node does not answer.
    async fn complete(&self, tail: &Tail, ballot: Ballot, best: &mut Best) -> Result<bool, TailError> {
        let (own, is_writer) = {
            let state = tail.state.borrow();
            (state.copy.history.clone(), state.is_writer)
        };
        // The engine of the last writer may have appended more than it has given. It finds those bytes again.
        let is_last_writer = is_writer && own.last().0 == best.history.last().0;
        let is_fresh = own.is_empty() && best.history.is_empty();
        let mut at = own.common(&best.history);
        if best.stream.is_some() && !is_last_writer && !is_fresh {
            // Another writer's bytes go to a private copy. After an interruption, no engine finds a part of them.
            self.have_copy(tail, at).await.map_err(disk)?;
            tail.give_up_after(best.history.prefix(at)).await.map_err(disk)?;
        }
        let file = tail.state.borrow().file.clone();
        let file = match file {
            Some(file) => file,
            None => {
                // This node has had no copy. An engine may have written the file before it opened the tail.
                let file = self.store.open_growing(&tail.path, true).await.map_err(disk)?;
                tail.state.borrow_mut().is_writer = true;
                file
            }
        };
        if let Some(stream) = &mut best.stream {
            while at < best.history.len() {
                let Some(bytes) = read_piece(stream, ballot, at).await else { return Ok(false) };
                let written = file.write_at(Buffer::from_bytes(&bytes), 0..bytes.len(), at).await.0;
                written.map_err(disk)?;
                at += bytes.len() as u64;
            }
        }
        if !tail.state.borrow().is_writer {
            file.truncate(best.history.len()).await.map_err(disk)?;
        }
        file.sync_data().await.map_err(disk)?;
        tail.state.borrow_mut().file = Some(file);
        Ok(true)
    }
}

async fn read_piece(stream: &mut Stream, ballot: Ballot, at: u64) -> Option<Vec<u8>> {
    stream.send(step(TailStep::Read, ballot, at, b"")).await.ok()?;
    let message = timeout(ANSWER, stream.receive()).await.ok()?.ok()?;
    let Body::TailReply(reply) = message.decode().ok()? else { return None };
    (reply.answer == TailAnswer::Done && !reply.bytes.is_empty()).then(|| reply.bytes.to_vec())
}

fn step<'a>(step: TailStep, ballot: Ballot, at: u64, bytes: &'a [u8]) -> Step<'a> {
    Step { step, sync: false, epoch: ballot.epoch, at, mark: 0, end: 0, age: 0, bytes }
}
