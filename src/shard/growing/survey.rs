//! Asks members for their growing files, and answers that question.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::try_join_all;

use super::elect::no_quorum;
use super::state::{Folder, Tails};
use super::tail::Tail;
use crate::base::ids::{Incarnation, Nanos, NodeId};
use crate::base::limits::{PATH_BYTES_MAX, TAILS_LISTED_MAX};
use crate::base::wire::{Body, Class, Purpose, Reader, Tail as Step, TailAnswer, TailStep, Writer};
use crate::net::transport::Stream;
use crate::shard::types::tail::TailError;
use crate::state::growing_rules::{Reach, Term, fewest_copies, listed_quorum, quorum};
use crate::state::manifest::GrowingFile;
use crate::uring::timeout;

/// Longest time for the lists of one member.
pub(super) const ANSWER: Nanos = Nanos::from_millis(500);

/// Growing files of the members that have answered.
#[derive(Default)]
pub(super) struct Survey {
    asked: BTreeSet<NodeId>,
    /// Members that have answered, with their incarnations.
    answered: BTreeMap<NodeId, Incarnation>,
    pub(super) files: BTreeMap<String, Copies>,
}

/// Copies of one growing file.
#[derive(Default)]
pub(super) struct Copies {
    pub(super) reach: BTreeMap<NodeId, Reach>,
    /// Whether some member is the writer or has heard from it lately.
    pub(super) is_written: bool,
    /// Members that write a listed file, or are about to.
    writers: BTreeSet<NodeId>,
    /// Whether an engine appends to a listed file.
    pub(super) has_engine: bool,
    /// Members that may have lost bytes that they had acknowledged.
    partial: BTreeSet<NodeId>,
    /// Whether some member has bytes of which it does not know that a majority has them.
    is_unconfirmed: bool,
    /// Whether some member has a copy that an earlier version has left without an entry.
    pub(super) is_unlisted: bool,
}

/// Flags of a copy in a list. All but the first and the last exist for listed files only.
const IS_WRITTEN: u8 = 1;
const WRITES: u8 = 2;
const IS_PARTIAL: u8 = 4;
const IS_UNCONFIRMED: u8 = 8;
const HAS_ENGINE: u8 = 16;
const IS_UNLISTED: u8 = 32;

/// Copy of a growing file, as a member lists it.
struct Listed {
    path: String,
    reach: Reach,
    flags: u8,
}

impl Survey {
    fn add(&mut self, node: NodeId, incarnation: Incarnation, list: Vec<Listed>) {
        self.answered.insert(node, incarnation);
        for Listed { path, reach, flags } in list {
            let copies = self.files.entry(path).or_default();
            copies.reach.insert(node, reach);
            copies.is_written |= flags & IS_WRITTEN != 0;
            copies.has_engine |= flags & HAS_ENGINE != 0;
            copies.writers.extend((flags & WRITES != 0).then_some(node));
            copies.is_unconfirmed |= flags & IS_UNCONFIRMED != 0;
            copies.is_unlisted |= flags & IS_UNLISTED != 0;
            copies.partial.extend((flags & IS_PARTIAL != 0).then_some(node));
        }
    }

    /// Returns the voters that have not answered, or have lost their disks and cannot tell what they had.
    pub(super) fn unknown(&self, voters: &BTreeMap<NodeId, Incarnation>) -> BTreeSet<NodeId> {
        let unknown = voters.iter().filter(|(node, voter)| self.answered.get(node) != Some(voter));
        unknown.map(|(node, _)| *node).collect()
    }

    /// Returns the members that have answered.
    pub(super) fn members(&self) -> BTreeSet<NodeId> {
        self.answered.keys().copied().collect()
    }

    /// Returns the epoch of the latest writer that any copy of a file has followed.
    pub(super) fn epoch_of(&self, path: &str) -> u64 {
        self.furthest(path).0.epoch
    }

    /// Returns the reach of a member's copy.
    pub(super) fn reach(&self, path: &str, node: NodeId) -> Reach {
        self.files.get(path).and_then(|copies| copies.reach.get(&node)).copied().unwrap_or_default()
    }

    /// Returns the greatest reach of a file's copies.
    pub(super) fn furthest(&self, path: &str) -> Reach {
        self.files.get(path).and_then(|copies| copies.reach.values().max()).copied().unwrap_or_default()
    }

    /// Returns whether a file has a writer. The node of the last opening knows best, if it answers. A writer that
    /// is no member any more may still be heard, but learns of no change of the voters.
    pub(super) fn has_writer(&self, path: &str, file: Option<&GrowingFile>) -> bool {
        let is_known = file.is_some_and(|file| {
            self.answered.contains_key(&file.writer) || !self.asked.contains(&file.writer)
        });
        self.files
            .get(path)
            .is_some_and(|copies| !copies.writers.is_empty() || (copies.is_written && !is_known))
    }

    /// Returns whether every member that has answered has all bytes of a file, and knows that a majority has them.
    pub(super) fn is_complete(&self, path: &str) -> bool {
        let (Some(copies), furthest) = (self.files.get(path), self.furthest(path)) else { return true };
        let has_all = |node: &NodeId| self.reach(path, *node) == furthest;
        let is_empty = copies.reach.values().all(|(_, len)| *len == 0);
        copies.partial.is_empty() && !copies.is_unconfirmed && (is_empty || self.answered.keys().all(has_all))
    }

    /// Returns the reach that has every acknowledged append of a listed file, by the rules of an election.
    pub(super) fn furthest_of(&self, file: &GrowingFile) -> Result<Reach, TailError> {
        let is_partial =
            |node| self.files.get(&file.path).is_some_and(|copies| copies.partial.contains(node));
        let whole = file
            .voters
            .iter()
            .filter(|(node, voter)| self.answered.get(node) == Some(voter) && !is_partial(node));
        let count = file.voters.len();
        let copies = fewest_copies(file.voters.len(), file.survives_on);
        let found = whole.count();
        let needed = quorum(count, copies);
        match self.furthest(&file.path) {
            furthest if found >= listed_quorum(count, copies) => Ok(furthest),
            _ if !file.voters.iter().all(|(node, _)| self.answered.contains_key(node)) => {
                Err(no_quorum(found, needed))
            }
            (_, 0) => Err(TailError::Lost),
            furthest => Ok(furthest),
        }
    }
}

impl Tails {
    /// Asks these nodes for their growing files. Registered files are left out: segments have rules of their own.
    pub(super) async fn survey(&self, nodes: &BTreeSet<NodeId>) -> Survey {
        self.survey_until(nodes, |_| false).await
    }

    /// Asks as `survey` does, and waits for no further answer once those so far are enough.
    pub(super) async fn survey_until(
        &self,
        nodes: &BTreeSet<NodeId>,
        is_enough: impl Fn(&Survey) -> bool,
    ) -> Survey {
        let survey = RefCell::new(Survey { asked: nodes.clone(), ..Survey::default() });
        let ask = async |node: &NodeId| {
            if let Some((incarnation, list)) = self.tails_of(*node).await {
                survey.borrow_mut().add(*node, incarnation, list);
            }
            // An error ends the other questions.
            if is_enough(&survey.borrow()) { Err(()) } else { Ok(()) }
        };
        let _either = try_join_all(nodes.iter().map(ask)).await;
        let mut survey = survey.into_inner();
        let machine = self.replica.group().machine();
        survey.files.retain(|path, _| machine.borrow().by_path(path).is_none());
        survey
    }

    /// Opens a stream for steps with a member.
    pub(super) async fn tail_stream(&self, node: NodeId) -> Option<Stream> {
        let peer = self.replica.peer(node)?;
        self.replica
            .transport
            .open_stream(peer, self.replica.id.group(), Class::Tail, Purpose::Tail)
            .await
            .ok()
    }

    /// Returns the bytes of the answer to `TailStep::List`.
    pub(super) async fn encode_tails(&self, after: &[u8]) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        let mut writer = Writer::new(&mut out);
        for copy in self.list_tails(std::str::from_utf8(after).ok()?, TAILS_LISTED_MAX).await? {
            writer.bytes(copy.path.as_bytes(), PATH_BYTES_MAX).ok()?;
            let (Term { epoch, generation }, len) = copy.reach;
            [epoch, generation, len].into_iter().for_each(|value| writer.u64(value));
            writer.u8(copy.flags);
        }
        Some(out)
    }

    /// Returns a member's incarnation and growing files, or `None` if it does not answer.
    async fn tails_of(&self, node: NodeId) -> Option<(Incarnation, Vec<Listed>)> {
        if node == self.replica.node {
            return Some((self.replica.incarnation, self.list_tails("", usize::MAX).await?));
        }
        let list = async {
            let mut stream = self.tail_stream(node).await?;
            let mut list = Vec::<Listed>::new();
            loop {
                let after = list.last().map(|copy| copy.path.clone()).unwrap_or_default();
                let page = decode_page(&ask(&mut stream, TailStep::List, 0, &after).await?)?;
                if page.is_empty() {
                    return Some((stream.peer().incarnation, list));
                }
                list.extend(page);
            }
        };
        timeout(ANSWER, list).await.ok().flatten()
    }

    /// Returns the growing files of this node whose paths follow `after`, as far as they are durable. Returns `None`
    /// if the list may lack one.
    async fn list_tails(&self, after: &str, count: usize) -> Option<Vec<Listed>> {
        if !self.unread().is_empty() || self.folder_state.get() == Folder::Lost {
            return None;
        }
        let mut list = Vec::new();
        let tails = self.all().into_iter().filter(|tail| tail.path.as_str() > after);
        for tail in tails.take(count) {
            // A writer's copy may be busy for long, and its acknowledged bytes are durable.
            if tail.writes() {
                list.push(listed(&tail));
                continue;
            }
            let _turn = tail.turn().await;
            if !tail.writes() && tail.claim_only_what_is_there().await.is_err() {
                return None;
            }
            let is_behind = {
                let state = tail.state.borrow();
                state.durable < state.copy.history.len() && !state.has_failed
            };
            if is_behind && !tail.is_gone.get() {
                let _logged = tail.flush().await;
            }
            list.push(listed(&tail));
        }
        Some(list)
    }
}

/// Takes a step that names a path, and returns the bytes of the answer if the step is done.
pub(super) async fn ask(stream: &mut Stream, step: TailStep, epoch: u64, path: &str) -> Option<Vec<u8>> {
    let bytes = path.as_bytes();
    stream.send(Step { step, sync: false, epoch, at: 0, mark: 0, end: 0, age: 0, bytes }).await.ok()?;
    let message = stream.receive().await.ok()?;
    let Body::TailReply(reply) = message.decode().ok()? else { return None };
    (reply.answer == TailAnswer::Done).then(|| reply.bytes.to_vec())
}

fn listed(tail: &Tail) -> Listed {
    let state = tail.state.borrow();
    let flag = |flag, is_set: bool| if is_set { flag } else { 0 };
    let has_engine = tail.live_writer().is_some_and(|writing| !writing.claim.get().is_completion);
    let flags = flag(IS_WRITTEN, tail.live_writer().is_some() || tail.is_heard())
        | flag(WRITES, tail.writes())
        | flag(IS_UNCONFIRMED, state.listing.is_some() && state.majority() < state.durable)
        | flag(HAS_ENGINE, has_engine)
        | flag(IS_UNLISTED, state.listing.is_none())
        | flag(IS_PARTIAL, state.is_partial());
    let path = tail.path.as_str().to_owned();
    Listed { path, reach: state.copy.history.prefix(state.durable).rank(), flags }
}

fn decode_page(bytes: &[u8]) -> Option<Vec<Listed>> {
    let mut reader = Reader::new(bytes);
    let mut page = Vec::new();
    while reader.left() > 0 {
        let path = std::str::from_utf8(reader.bytes(PATH_BYTES_MAX).ok()?).ok()?.to_owned();
        let term = Term { epoch: reader.u64().ok()?, generation: reader.u64().ok()? };
        let len = reader.u64().ok()?;
        let flags = reader.u8().ok()?;
        page.push(Listed { path, reach: (term, len), flags });
    }
    Some(page)
}
