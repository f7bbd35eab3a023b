//! Asks members for their growing files, and answers that question.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;

use crate::ids::{Incarnation, Nanos, NodeId};
use crate::limits::{PATH_BYTES_MAX, TAIL_SILENCE, TAILS_LISTED_MAX};
use crate::tail::{Reach, Term};
use crate::transport::{Peer, Stream};
use crate::uring::{Core, timeout};
use crate::wire::{Body, Class, Purpose, Reader, Tail as Step, TailAnswer, TailStep, Writer};

use crate::shard::context::Inner;
use crate::shard::tail::state::Tail;

/// Longest time for the lists of one member.
pub(super) const ANSWER: Nanos = Nanos::from_millis(500);

/// Growing files of the members that have answered.
#[derive(Default)]
pub(super) struct Survey {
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
}

/// Copy of a growing file, as a member lists it.
struct Listed {
    path: String,
    reach: Reach,
    is_written: bool,
}

impl Survey {
    /// Returns the voters that have not answered, or have lost their disks and cannot tell what they had.
    pub(super) fn unknown(&self, voters: &BTreeMap<NodeId, Incarnation>) -> BTreeSet<NodeId> {
        let unknown = voters.iter().filter(|(node, voter)| self.answered.get(node) != Some(voter));
        unknown.map(|(node, _)| *node).collect()
    }
}

impl Copies {
    /// Returns the epoch of the latest writer that any copy has followed.
    pub(super) fn epoch(&self) -> u64 {
        self.reach.values().map(|(term, _)| term.epoch).max().unwrap_or_default()
    }
}

impl Inner {
    /// Asks these nodes for their growing files. Registered files are left out: segments have rules of their own.
    pub(super) async fn survey_tails(&self, nodes: &BTreeSet<NodeId>) -> Survey {
        let asked = nodes.iter().map(|node| async { Some((*node, self.tails_of(*node).await?)) });
        let mut survey = Survey::default();
        for (node, (incarnation, list)) in join_all(asked).await.into_iter().flatten() {
            survey.answered.insert(node, incarnation);
            for Listed { path, reach, is_written } in list {
                let copies = survey.files.entry(path).or_default();
                copies.reach.insert(node, reach);
                copies.is_written |= is_written;
            }
        }
        let machine = self.group().machine();
        survey.files.retain(|path, _| machine.borrow().by_path(path).is_none());
        survey
    }

    /// Opens a stream for steps with a member.
    pub(super) async fn tail_stream(&self, node: NodeId) -> Option<Stream> {
        let address = self.addresses.borrow().get(&node).copied()?;
        let peer = Peer { node: Some(node), address };
        self.transport.open_stream(peer, self.id.group(), Class::Tail, Purpose::Tail).await.ok()
    }

    /// Returns the bytes of the answer to `TailStep::List`.
    pub(super) async fn encode_tails(&self, after: &[u8]) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        let mut writer = Writer::new(&mut out);
        for copy in self.list_tails(std::str::from_utf8(after).ok()?, TAILS_LISTED_MAX).await? {
            writer.bytes(copy.path.as_bytes(), PATH_BYTES_MAX).ok()?;
            let (Term { epoch, generation }, len) = copy.reach;
            [epoch, generation, len].into_iter().for_each(|value| writer.u64(value));
            writer.u8(u8::from(copy.is_written));
        }
        Some(out)
    }

    /// Returns a member's incarnation and growing files, or `None` if it does not answer.
    async fn tails_of(&self, node: NodeId) -> Option<(Incarnation, Vec<Listed>)> {
        if node == self.node {
            return Some((self.incarnation, self.list_tails("", usize::MAX).await?));
        }
        let list = async {
            let (mut stream, mut list) = (self.tail_stream(node).await?, Vec::<Listed>::new());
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
        if !self.tails.unread().is_empty() {
            return None;
        }
        let mut list = Vec::new();
        let tails = self.tails.all().into_iter().filter(|tail| tail.path.as_str() > after);
        for tail in tails.take(count) {
            let _turn = tail.turn().await;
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
    let writes = tail.writing.borrow().as_ref().is_some_and(|writing| !writing.is_over());
    let is_heard = state.heard.is_some_and(|at| Core::current().now().since(at) < TAIL_SILENCE);
    let path = tail.path.as_str().to_owned();
    Listed { path, reach: (state.copy.history.last().0, state.durable), is_written: writes || is_heard }
}

fn decode_page(bytes: &[u8]) -> Option<Vec<Listed>> {
    let (mut reader, mut page) = (Reader::new(bytes), Vec::new());
    while reader.left() > 0 {
        let path = std::str::from_utf8(reader.bytes(PATH_BYTES_MAX).ok()?).ok()?.to_owned();
        let term = Term { epoch: reader.u64().ok()?, generation: reader.u64().ok()? };
        let (len, is_written) = (reader.u64().ok()?, reader.u8().ok()? != 0);
        page.push(Listed { path, reach: (term, len), is_written });
    }
    Some(page)
}
