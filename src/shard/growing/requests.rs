//! Requests of a tail's writer, and the status of all tails.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::atomic::Ordering;

use super::state::{Tails, disk};
use super::tail::Tail;
use super::writing::Writing;
use crate::base::broken::{self, Broken};
use crate::base::ids::{Nanos, NodeId};
use crate::shard::types::tail::{ShardTails, TailError, TailReplica, TailStatus};
use crate::state::growing_rules::{TailPlace, Term};
use crate::uring::{Core, timeout};

impl Tails {
    /// Looks at the length that the engine has given.
    pub fn advanced(&self, path: &str, epoch: u64) {
        if let Ok((tail, writing)) = self.written(path, epoch) {
            tail.take_advance(&writing);
        }
    }

    /// Notes that the engine has truncated its file, and begins a new generation. The flush of the copy makes the
    /// truncation durable before the record.
    ///
    /// # Errors
    /// This node no longer writes, or the disk refuses the record.
    pub async fn truncate(&self, path: &str, epoch: u64, len: u64) -> Result<TailPlace, TailError> {
        let (tail, writing) = self.written(path, epoch)?;
        let _turn = tail.turn().await;
        tail.take_advance(&writing);
        {
            let mut state = tail.state.borrow_mut();
            if let Some(why) = writing.ended.borrow().clone() {
                return Err(why);
            }
            let (Term { epoch, generation }, _) = state.copy.history.last();
            state.copy.history = state.copy.history.prefix(len);
            state.copy.history.begin(Term { epoch, generation: generation + 1 });
            let len = state.copy.history.len();
            state.rewrites += 1;
            state.truncated_to(len);
            writing.truncated_to(len);
            writing.wanted.set(writing.wanted.get().min(len));
            writing.progress.borrow_mut().begin(state.copy.history.last().0);
        }
        // A mend may have met the engine's truncation, and extended the file again.
        let mended = tail.state.borrow().file.clone().filter(|_| tail.mended_to.take() > len);
        if let Some(file) = mended {
            file.truncate(len).await.map_err(disk)?;
        }
        tail.flush().await.map_err(disk)?;
        self.count_own(&tail, &writing);
        tail.changed.notify();
        Ok(tail.place())
    }

    /// Waits until the first `len` bytes are durable on this many replicas, this node included, or on a majority for
    /// `None`. Returns their number.
    ///
    /// # Errors
    /// The time is over, or this node no longer writes.
    pub async fn wait_durable(
        &self,
        path: &str,
        epoch: u64,
        len: u64,
        replicas: Option<usize>,
        within: Nanos,
    ) -> Result<usize, TailError> {
        let (tail, writing) = self.written(path, epoch)?;
        if let Some(asked) = replicas.filter(|asked| *asked > writing.voters().len()) {
            // Any node of the cluster may yet get a copy.
            let mut nodes: BTreeSet<NodeId> = self.replica.members().into_iter().collect();
            nodes.extend(self.replica.addresses.borrow().keys());
            let count = |count| u32::try_from(count).unwrap_or(u32::MAX);
            if asked > nodes.len() {
                return Err(TailError::TooFewReplicas { asked: count(asked), nodes: count(nodes.len()) });
            }
        }
        let replicas = if broken::is(Broken::TailAcknowledgedAlone) { Some(1) } else { replicas };
        tail.take_advance(&writing);
        // The appends to an owned file get their offsets on this core.
        let len = if tail.is_owned() { writing.advanced.get() + writing.appends.queued_bytes() } else { len };
        writing.wanted.set(writing.wanted.get().max(len));
        tail.changed.notify();
        let count = || writing.progress.borrow().durable(&tail.state.borrow().copy.history, len);
        let reached = tail.changed.until(|| {
            let has = |replicas| {
                writing.progress.borrow().is_durable(&tail.state.borrow().copy.history, len, replicas)
            };
            let is_durable = has(replicas) && (writing.is_obeyed() || has(None));
            if is_durable { Some(Ok(count())) } else { writing.ended.borrow().clone().map(Err) }
        });
        match timeout(within, reached).await {
            Ok(reached) => reached,
            Err(_) => Err(TailError::TimedOut { durable: u32::try_from(count()).expect("few nodes") }),
        }
    }

    /// Checks that the engine's file has its first `len` bytes. A flush would not notice their absence.
    ///
    /// # Errors
    /// The file is shorter, or this node no longer writes.
    pub async fn check_given(&self, path: &str, epoch: u64, len: u64) -> Result<(), TailError> {
        let (tail, writing) = self.written(path, epoch)?;
        let file = tail.state.borrow().file.clone();
        let rewrites = tail.state.borrow().rewrites;
        let is_due = tail.state.borrow().is_writer && writing.advanced.found.load(Ordering::SeqCst) < len;
        let Some(file) = file.filter(|_| is_due) else { return Ok(()) };
        let found = file.stat().await.map_err(disk)?.bytes;
        if tail.state.borrow().rewrites == rewrites {
            writing.advanced.found.fetch_max(found, Ordering::SeqCst);
        }
        if found < len { Err(TailError::Short { expected: len, found }) } else { Ok(()) }
    }

    /// Ends the writer. The file and its copies stay, and any node may open the tail again. A seal that is under
    /// way goes on first.
    pub fn close(&self, path: &str, epoch: u64) {
        if let Ok((tail, writing)) = self.written(path, epoch)
            && writing.seals.get() == 0
        {
            tail.take_advance(&writing);
            tail.end(&writing, TailError::Stopped);
        }
    }

    /// Returns this node's copies, the listed files that it lacks, and the readers.
    #[must_use]
    pub fn status(&self) -> ShardTails {
        let readers = self.readers.borrow();
        let mut tails: Vec<_> = self.all().iter().map(|tail| self.status_of(tail)).collect();
        let absent = self.absent_tails().into_iter();
        tails.extend(absent.map(|file| TailStatus { is_missing: true, ..self.status_of_entry(&file.path) }));
        tails.sort_unstable_by(|one, other| one.path.cmp(&other.path));
        let readers = readers.values().map(|(reader, _)| reader.clone()).collect();
        ShardTails { tails, readers, elsewhere: None }
    }

    /// Returns the part of a status that the manifest knows.
    fn status_of_entry(&self, path: &str) -> TailStatus {
        let file = self.entry_at(path);
        TailStatus {
            shard: self.replica.id.0,
            path: path.to_owned(),
            writer: file.as_ref().map(|file| file.writer.0),
            voters: file.iter().flat_map(|file| &file.voters).map(|(node, _)| node.0).collect(),
            ..TailStatus::default()
        }
    }

    fn status_of(&self, tail: &Tail) -> TailStatus {
        let state = tail.state.borrow();
        let writing = tail.live_writer().filter(|writing| !writing.claim.get().is_completion);
        let heard = state.heard.filter(|_| writing.is_none());
        let heard = heard.map(|at| Core::current().now().since(at).0 / Nanos::MILLISECOND.0);
        let replica = |writing: &Writing, node: NodeId| {
            let (received, durable) = writing.progress.borrow().of(node);
            TailReplica { node: node.0, received, durable }
        };
        let replicas = writing.as_ref().map_or(Vec::new(), |writing| {
            self.replica.members().into_iter().map(|node| replica(writing, node)).collect()
        });
        TailStatus {
            is_writer: writing.is_some(),
            place: state.copy.history.place(state.copy.history.len()),
            durable: state.durable,
            end: state.end.max(state.copy.history.len()),
            heard_millis: heard,
            replicas,
            ..self.status_of_entry(tail.path.as_str())
        }
    }

    pub(super) fn written(&self, path: &str, epoch: u64) -> Result<(Rc<Tail>, Rc<Writing>), TailError> {
        let tail = self.get(path).ok_or(TailError::Stopped)?;
        let writing = tail.writer(epoch)?;
        Ok((tail, writing))
    }
}
