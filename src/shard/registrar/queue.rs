//! The registrar: a durable queue of changes, for storage engines that cannot wait for a commit. A change is durable on
//! this disk before its caller gets an answer. It stays in the queue until its outcome is known.
//!
//! The registrar digests many files at a time, ahead of the proposals. The module `propose_queued` proposes the changes
//! in the order of the queue. A change that can never succeed leaves the queue with a reason, and delays no other
//! change. All other changes are tried again without a limit.

use std::fmt;
use std::rc::Rc;

use futures_util::{StreamExt, stream};

use super::state::{Item, Registrar};
use crate::base::broken::{self, Broken};
use crate::base::ids::{Digest, LogIndex, Nanos, NodeId, SessionId, UnixNanos};
use crate::base::limits::{
    FETCH_ATTEMPTS_MAX, QUEUE_WAITERS_MAX, REFUSAL_BYTES_MAX, REGISTRAR_BACKOFF, REGISTRAR_BATCH_MAX,
    REGISTRAR_DIGESTS_MAX, REGISTRAR_READY_MAX,
};
use crate::shard::commits::{FileError, FileSource, Patience, check_path};
use crate::shard::types::change::Durability;
use crate::shard::types::registrar::{EnqueueError, RegistrarStatus};
use crate::state::manifest::{Batch, Command, Label, Operation, Refusal, Registration, Tier};
use crate::store::records::{Change, Held, Refused, decode_change, encode_change};
use crate::store::segment::DigestError;
use crate::uring::{Errno, deadline};

/// Position of a caller among those that wait for space in the queue.
struct InLine<'a>(&'a Registrar, u64);

impl Drop for InLine<'_> {
    fn drop(&mut self) {
        self.0.line.borrow_mut().retain(|other| *other != self.1);
        self.0.queue.moved().notify();
    }
}

impl Registrar {
    pub(super) fn count(&self, change: impl FnOnce(&mut RegistrarStatus)) {
        let mut figures = self.figures.get();
        change(&mut figures);
        self.figures.set(figures);
    }

    /// Notes a failed attempt, which is repeated.
    pub(super) fn failed(&self, why: String) {
        self.count(|figures| figures.errors += 1);
        self.failures.set_attempt(Some(why));
    }

    /// Removes a change from the queue that was not applied.
    pub(super) fn refuse(&self, number: u64, path: &str, why: &dyn fmt::Display) {
        let mut why = why.to_string();
        why.truncate(why.floor_char_boundary(REFUSAL_BYTES_MAX));
        tracing::info!(number, path, why, "a queued change was refused");
        self.failures.dropped(number, path, &why);
        self.count(|figures| figures.refused += 1);
        self.queue.refuse(Refused { number, path: path.to_owned(), why });
    }

    pub(crate) async fn close(&self) {
        self.queue.moved().notify();
        self.queue.close().await;
    }

    /// Puts a change into the queue, after the callers that wait for space. Waits for space until `until`, if it is
    /// set.
    async fn put(&self, content: &[u8], until: Option<Nanos>) -> Result<u64, EnqueueError> {
        let is_free = self.line.borrow().is_empty();
        let pushed = if is_free { self.queue.push(content).ok() } else { None };
        let durable = match (pushed, until) {
            (Some(durable), _) => durable,
            (None, Some(until)) if self.line.borrow().len() < QUEUE_WAITERS_MAX => {
                let own = self.callers.get();
                self.callers.set(own + 1);
                self.line.borrow_mut().push_back(own);
                let _place = InLine(self, own);
                let has_room = || {
                    let is_first = self.line.borrow().front() == Some(&own);
                    let pushed = if is_first { self.queue.push(content).ok() } else { None };
                    pushed.map(Some).or_else(|| self.replica.is_stopped().then_some(None))
                };
                let pushed = deadline(until, self.queue.moved().until(has_room)).await;
                pushed.map_err(|_| EnqueueError::Full)?.ok_or(EnqueueError::Stopped)?
            }
            (None, _) => return Err(EnqueueError::Full),
        };
        durable.await.map_err(|errno| match errno {
            Errno::CANCELED => EnqueueError::Stopped,
            errno if errno.is_disk_full() => EnqueueError::DiskFull,
            errno => EnqueueError::Disk { why: errno.to_string() },
        })
    }

    /// Returns the next changes to prepare, as soon as there are any and the prepared ones leave space for them.
    async fn more(&self, taken: u64) -> Vec<Held> {
        let more = || {
            let room = REGISTRAR_READY_MAX.saturating_sub(self.ready.borrow().len());
            let held = self.queue.after(taken, room.min(REGISTRAR_BATCH_MAX));
            (!held.is_empty() || self.replica.is_stopped()).then_some(held)
        };
        self.queue.moved().until(more).await
    }

    /// Puts a change into the registrar's queue. Returns the change's number there, once it is durable on this disk. If
    /// the queue is full, the call waits until `until`.
    ///
    /// # Errors
    /// The change is not in the queue.
    pub async fn enqueue(&self, asked: &Change, until: Option<Nanos>) -> Result<u64, EnqueueError> {
        let content = check_form(asked, self.replica.node)?;
        if self.replica.is_stopped() {
            return Err(EnqueueError::Stopped);
        }
        let put = self.put(&content, until).await;
        self.count(|figures| match &put {
            Ok(_) => figures.enqueued += 1,
            Err(EnqueueError::Full) => figures.full += 1,
            Err(EnqueueError::Disk { .. } | EnqueueError::DiskFull) => figures.errors += 1,
            Err(
                EnqueueError::Invalid { .. }
                | EnqueueError::NotHolder { .. }
                | EnqueueError::Elsewhere(_)
                | EnqueueError::Stopped
                | EnqueueError::Busy,
            ) => {}
        });
        put
    }

    /// Returns the state of the registrar. `now` is the time of the node's clock.
    #[must_use]
    pub fn status(&self, now: UnixNanos) -> RegistrarStatus {
        let queue = self.queue.figures();
        RegistrarStatus {
            depth: queue.changes,
            bytes: queue.bytes,
            oldest_millis: queue.oldest.map(|at| now.0.saturating_sub(at.0) / Nanos::MILLISECOND.0),
            ..self.figures.get()
        }
    }

    /// Returns the latest refused changes with a number above `number`.
    #[must_use]
    pub fn refused_after(&self, number: u64) -> Vec<Refused> {
        self.queue.refused_after(number)
    }

    /// Waits until the queue is empty and this node has applied its changes, or until `until`. Returns the number of
    /// changes that are left in the queue.
    pub async fn drain(&self, until: Nanos) -> u64 {
        let depth = || self.queue.figures().changes;
        let is_over = || (depth() == 0 || self.replica.is_stopped()).then_some(());
        let _in_time = deadline(until, self.queue.moved().until(is_over)).await;
        // The leader's answer settles a change, and this node may be far behind the leader.
        let due = self.settled_at.get();
        if depth() == 0 && !broken::is(Broken::DrainEarly) {
            let is_here =
                || (self.replication.watermarks().applied >= due || self.replica.is_stopped()).then_some(());
            let _in_time = deadline(until, self.replica.changed.until(is_here)).await;
        }
        depth()
    }

    /// Drains the queue, and waits until a majority has the files that this node has registered, or until `until`.
    /// Returns the number of changes that are left in the queue, and of files that are left to copy.
    pub async fn drain_to_majority(&self, until: Nanos) -> u64 {
        let queued = self.drain(until).await;
        if queued > 0 || self.queue.done() == 0 || broken::is(Broken::DrainEarly) {
            return queued;
        }
        // The entries of an earlier process are not known, but they are committed.
        let due = match self.settled_at.get() {
            LogIndex(0) => self.replica.become_current(until).await,
            due => Some(due).filter(|due| self.replication.watermarks().applied >= *due),
        };
        // This node cannot tell what has become of the last change.
        let Some(due) = due else { return 1 };
        let files = self.replication.own_without_majority(due);
        let patience = Patience::Until(until);
        let _counted_below = self.commits.wait_for_copies(&files, Durability::LandedQuorum, patience).await;
        files.iter().filter(|id| !self.replication.has_reached(Durability::LandedQuorum, &[**id])).count()
            as u64
    }

    /// Prepares the changes in the queue, in their order and ahead of the proposals.
    pub(super) async fn prepare_forever(self: Rc<Self>) {
        let mut taken = self.queue.done();
        loop {
            let held = self.more(taken).await;
            let Some(last) = held.last().map(|held| held.number) else { return };
            let _preparing = self.proposals.begin_preparing().await;
            let preparing = held.into_iter().map(|held| self.prepare_held(held));
            let mut prepared = stream::iter(preparing).buffered(REGISTRAR_DIGESTS_MAX);
            while let Some(item) = prepared.next().await {
                let Some(item) = item else { return };
                debug_assert!(self.ready.borrow().back().is_none_or(|last| last.number < item.number));
                self.ready.borrow_mut().push_back(item);
                self.queue.moved().notify();
            }
            taken = last;
        }
    }

    /// Digests the file of one change and makes its operation. Returns `None` if the shard stops first.
    async fn prepare_held(&self, held: Held) -> Option<Item> {
        let number = held.number;
        let bytes = held.content.len();
        let item = |path, operation, drafts| Some(Item { number, bytes, path, operation, drafts });
        let asked = match decode_change(&held.content) {
            Ok(asked) => asked,
            Err(error) => {
                self.refuse(number, "", &format!("its record {error}"));
                return item(String::new(), None, Vec::new());
            }
        };
        let path = asked.path().to_owned();
        let mut backoff = REGISTRAR_BACKOFF;
        let mut attempts = 0;
        while !self.queue.is_refused(number) {
            let mut drafts = Vec::new();
            let error = match self.commits.operation_of(&asked, FileSource::File, &mut drafts).await {
                Ok((operation, _)) => return item(path, Some(operation), drafts),
                Err(error) => error,
            };
            let refusal = self.commits.blame_growing(std::slice::from_ref(&asked), &error);
            for (path, root) in drafts {
                self.replica.store.pins.drop_draft(&path, root).await;
            }
            attempts += 1;
            if refusal.is_some() || is_final(&error, attempts) {
                self.refuse(number, &path, &refusal.map_or_else(|| error.to_string(), |why| why.to_string()));
                break;
            }
            self.failed(format!("{path:?} cannot be read: {error}"));
            if self.replica.stops_within(backoff.next_delay()).await {
                return None;
            }
        }
        item(path, None, Vec::new())
    }
}

/// Returns whether another attempt would not help. A file that cannot be read gets a few attempts.
fn is_final(error: &FileError, attempts: u32) -> bool {
    let FileError::Digest { error: DigestError::Disk(disk), .. } = error else { return true };
    let is_of_the_path = [
        Errno::NOT_FOUND,
        Errno::NOT_A_DIRECTORY,
        Errno::IS_A_DIRECTORY,
        Errno::LOOP,
        Errno::CROSSES,
        Errno::NAME_TOO_LONG,
        Errno::INVALID,
    ];
    is_of_the_path.contains(&disk.errno) || disk.errno.is_unreadable() && attempts > FETCH_ATTEMPTS_MAX
}

/// Returns the bytes of a change, if a manifest accepts its form. So the caller learns at once of errors that do not
/// depend on the manifest's content.
fn check_form(asked: &Change, node: NodeId) -> Result<Vec<u8>, EnqueueError> {
    let form = |why: &dyn fmt::Display| EnqueueError::Invalid { why: why.to_string() };
    check_path(asked.path()).map_err(|error| form(&error))?;
    let content = encode_change(asked).map_err(|error| form(&format!("a text or the labels: {error}")))?;
    let operation = match asked.clone() {
        Change::Delete { path, reason } => Operation::Delete { path, reason },
        Change::Register(new) | Change::Update(new) => Operation::Register(Registration {
            path: new.path,
            bytes: 0,
            root: Digest([0; 32]),
            flat: new.flat,
            origin: node,
            sealed_at: UnixNanos(1),
            tier: Tier(new.tier),
            labels: new.labels.into_iter().map(|(name, value)| Label { name, value }).collect(),
        }),
    };
    let session = SessionId([0; 16]);
    let proposed_at = UnixNanos(1);
    let batch = Batch { session, number: 0, low_water: 0, proposed_at, operations: vec![operation] };
    match Command::check(&Command::Batch(batch).encode()) {
        Ok(()) => Ok(content),
        Err(Refusal::Operation { reason, .. }) => Err(form(&reason)),
        Err(refusal) => Err(form(&refusal)),
    }
}
