//! Keeps the bytes of growing files while the voters of the shard's group change.
//!
//! An append counts as durable once some of the voters have it. If these left one after the other, a later writer could
//! ask only voters that lack it. So the group's leader changes the voters only if a majority of the future ones has
//! each growing file as far as any present voter had it.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use futures_util::future::join_all;

use crate::broken::{self, Broken};
use crate::cluster::Level;
use crate::ids::{Incarnation, Nanos, NodeId};
use crate::limits::{PATH_BYTES_MAX, TAIL_SILENCE, TAILS_LISTED_MAX};
use crate::raft::VotersGuard;
use crate::tail::Term;
use crate::transport::{Peer, Stream};
use crate::uring::{Core, timeout};
use crate::wire::{Body, Class, Purpose, Reader, Tail as Step, TailAnswer, TailStep, Writer};

use crate::shard::context::Inner;
use crate::shard::tail::state::Tail;

/// Longest time for the lists of one member.
const ANSWER: Nanos = Nanos::from_millis(500);
/// Time after which the voters change although a file has no writer that could complete its copies.
const PATIENCE: Nanos = Nanos::from_secs(30);
/// Time after which an interrupted change begins anew.
const FORGOTTEN: Nanos = Nanos::from_secs(5);

/// Copy of a growing file, as a member lists it.
#[derive(Clone, Debug)]
struct Listed {
    path: String,
    /// Term of its writer, and the number of its durable bytes.
    reach: (Term, u64),
    /// Whether the member is the writer or has heard from it lately.
    is_written: bool,
}

/// Bytes that a change of the voters waits for.
#[derive(Default)]
pub(super) struct Due {
    /// Greatest reach among the copies, by path, when the change began.
    files: BTreeMap<String, (Term, u64)>,
    begun: Nanos,
    looked: Nanos,
}

impl Inner {
    /// Returns the guard that the shard's group asks before it changes its voters.
    pub(in crate::shard) fn guard_of_voters(self: &Rc<Self>) -> VotersGuard {
        let shard = Rc::downgrade(self);
        Box::new(move |future| {
            let shard = shard.clone();
            Box::pin(async move {
                match shard.upgrade() {
                    Some(shard) => shard.has_tails_on(&future).await,
                    None => false,
                }
            })
        })
    }

    /// Returns whether a majority of the future voters has all growing files.
    async fn has_tails_on(&self, future: &BTreeSet<NodeId>) -> bool {
        if self.proposals.level.get() < Level::TAIL || broken::is(Broken::TailVotersUnasked) {
            return true;
        }
        let voters = self.group().voters();
        let present: BTreeSet<NodeId> = voters.keys().copied().collect();
        let asked = present.union(future).map(|node| async { Some((*node, self.tails_of(*node).await?)) });
        let answers: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
        // A voter that has lost its disk cannot tell what it had.
        let knowing = answers.iter().filter(|(node, (incarnation, _))| voters.get(node) == Some(incarnation));
        if knowing.count() * 2 <= present.len() {
            return false;
        }
        let lists: BTreeMap<NodeId, Vec<Listed>> =
            answers.into_iter().map(|(node, (_, list))| (node, list)).collect();
        let now = Core::current().now();
        let mut due = self.tails.due.borrow_mut();
        if now.since(due.looked) > FORGOTTEN {
            *due = Due { begun: now, ..Due::default() };
        }
        due.looked = now;
        due.note(lists.iter().filter(|(node, _)| present.contains(node)).flat_map(|(_, list)| list));
        let machine = self.group().machine();
        let has = |node: &NodeId, path: &str, reach: (Term, u64)| {
            let list = lists.get(node).into_iter().flatten();
            list.into_iter().any(|copy| copy.path == path && copy.reach >= reach)
        };
        let lacking = due.files.iter().find(|(path, reach)| {
            let holders = future.iter().filter(|node| has(node, path, **reach)).count();
            // A registered file is a segment, and these have rules of their own.
            holders * 2 <= future.len() && machine.borrow().by_path(path).is_none()
        });
        let Some((path, _)) = lacking else {
            *due = Due::default();
            return true;
        };
        let is_written = lists.values().flatten().any(|copy| copy.path == *path && copy.is_written);
        if is_written || now.since(due.begun) < PATIENCE {
            tracing::debug!(shard = %self.id, path, "the voters stay until the next ones have a growing file");
            return false;
        }
        tracing::warn!(shard = %self.id, path, "the voters change although few of the next ones have this file");
        *due = Due::default();
        true
    }

    /// Returns a member's incarnation and growing files, or `None` if it does not answer.
    async fn tails_of(&self, node: NodeId) -> Option<(Incarnation, Vec<Listed>)> {
        if node == self.node {
            return Some((self.incarnation, self.list_tails("", usize::MAX).await));
        }
        let address = self.addresses.borrow().get(&node).copied()?;
        let peer = Peer { node: Some(node), address };
        let ask = async {
            let opened = self.transport.open_stream(peer, self.id.group(), Class::Tail, Purpose::Tail).await;
            let (mut stream, mut list) = (opened.ok()?, Vec::<Listed>::new());
            loop {
                let after = list.last().map(|copy| copy.path.clone()).unwrap_or_default();
                let page = ask_page(&mut stream, &after).await?;
                if page.is_empty() {
                    return Some((stream.peer().incarnation, list));
                }
                list.extend(page);
            }
        };
        timeout(ANSWER, ask).await.ok().flatten()
    }

    /// Returns the growing files of this node whose paths follow `after`, as far as they are durable.
    async fn list_tails(&self, after: &str, count: usize) -> Vec<Listed> {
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
        list
    }

    /// Returns the bytes of the answer to `TailStep::List`.
    pub(super) async fn encode_tails(&self, after: &[u8]) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        let mut writer = Writer::new(&mut out);
        for copy in self.list_tails(std::str::from_utf8(after).ok()?, TAILS_LISTED_MAX).await {
            writer.bytes(copy.path.as_bytes(), PATH_BYTES_MAX).ok()?;
            let (Term { epoch, generation }, len) = copy.reach;
            [epoch, generation, len].into_iter().for_each(|value| writer.u64(value));
            writer.u8(u8::from(copy.is_written));
        }
        Some(out)
    }
}

impl Due {
    /// Notes files that are new, and forgets those that nobody has any more.
    fn note<'a>(&mut self, copies: impl Iterator<Item = &'a Listed>) {
        let mut found = BTreeMap::<&str, (Term, u64)>::new();
        for copy in copies {
            let reach = found.entry(&copy.path).or_default();
            *reach = copy.reach.max(*reach);
        }
        self.files.retain(|path, _| found.contains_key(path.as_str()));
        for (path, reach) in found {
            self.files.entry(path.to_owned()).or_insert(reach);
        }
    }
}

fn listed(tail: &Tail) -> Listed {
    let state = tail.state.borrow();
    let writes = tail.writing.borrow().as_ref().is_some_and(|writing| !writing.is_over());
    let is_heard = state.heard.is_some_and(|at| Core::current().now().since(at) < TAIL_SILENCE);
    let path = tail.path.as_str().to_owned();
    Listed { path, reach: (state.copy.history.last().0, state.durable), is_written: writes || is_heard }
}

async fn ask_page(stream: &mut Stream, after: &str) -> Option<Vec<Listed>> {
    let list = TailStep::List;
    let bytes = after.as_bytes();
    stream
        .send(Step { step: list, sync: false, epoch: 0, at: 0, mark: 0, end: 0, age: 0, bytes })
        .await
        .ok()?;
    let message = stream.receive().await.ok()?;
    let Body::TailReply(reply) = message.decode().ok()? else { return None };
    (reply.answer == TailAnswer::Done).then(|| decode_page(reply.bytes))?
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
