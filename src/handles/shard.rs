//! Handle of a shard, with its calls about segments: look-ups, files and events.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use futures_util::stream::{self, Stream, StreamExt};

use super::admin::ShardAdmin;
use super::open_verified::open_verified;
use crate::base::ids::{LogIndex, Nanos, NodeId, SegmentId, ShardId};
use crate::base::limits::OPEN_ATTEMPTS_MAX;
use crate::node::calls::events::answer_events;
use crate::node::calls::find::{
    Located, are_registered, chunks, find, land_and_locate, locate, segments, unreadable,
};
use crate::node::state::core_node::CoreNode;
use crate::node::state::duty_board::DutyBoard;
use crate::node::state::read_queues::ReadQueues;
use crate::node::state::request::{Need, Request, ask, ask_shard};
use crate::shard::replica::Turn;
use crate::shard::types::change::ChangeError;
use crate::shard::types::error::{EventsError, LocateError};
use crate::shard::types::event::{Event, EventCursor};
use crate::shard::types::lookup::{FindCursor, FoundSegments, SegmentFilter, SegmentRef};
use crate::shard::types::presence::{ShardError, ShardFailure, ShardPresence};
use crate::shard::types::reply::{NoAnswer, Replier, Reply};
use crate::shard::types::status::SegmentPage;
use crate::shard::types::sync::{SyncError, Synced};
use crate::shard::{self, Pin};
use crate::store::blocking::segment_chunks::SegmentChunks;
use crate::uring::{MailSender, Priority};

/// Handle of a shard on this node: a sorted map from paths to replicated files. It is cheap to clone.
#[derive(Clone, Debug)]
pub struct Shard {
    pub(super) id: ShardId,
    pub(super) core: MailSender<Request>,
    /// All cores of the node, and the index of the shard's.
    pub(super) cores: Arc<[MailSender<Request>]>,
    pub(super) core_index: usize,
    pub(super) reads: ReadQueues,
    pub(super) segments: PathBuf,
    pub(crate) duties: Arc<DutyBoard>,
    pub(crate) presence: Arc<ShardPresence>,
    /// Time-out of the calls that take none.
    pub(crate) timeout: Nanos,
    /// Whether reads go without a read barrier.
    pub(super) is_stale: bool,
    /// Whether a registration waits for its copies beyond its time-out, while bytes move.
    pub(super) is_patient: bool,
}

/// Segment whose verified file is stored on this node.
#[derive(Debug)]
pub struct Segment {
    /// Id of the segment.
    pub id: SegmentId,
    /// Path of the segment, relative to the shard's directory.
    pub path: String,
    /// Size in bytes.
    pub bytes: u64,
    /// File, open for reading. It stays readable after the segment is deleted or superseded.
    pub file: File,
}

impl Segment {
    pub(crate) fn new(located: Located, file: File) -> Self {
        let Located { id, path, bytes, .. } = located;
        Self { id, path, bytes, file }
    }
}

/// Segment whose file keeps its name for as long as this value exists, even if the segment is deleted meanwhile. An
/// update of the path replaces the file all the same.
#[derive(Debug)]
pub struct PinnedSegment {
    /// Id of the segment.
    pub id: SegmentId,
    /// Path of the file.
    pub file: PathBuf,
    /// Size in bytes.
    pub bytes: u64,
    _pin: Pin,
}

impl PinnedSegment {
    pub(crate) fn new(located: Located, directory: &Path, pin: Pin) -> Self {
        let Located { id, path, bytes, .. } = located;
        Self { id, file: directory.join(path), bytes, _pin: pin }
    }
}

impl Shard {
    /// Returns the shard's number.
    #[must_use]
    pub fn id(&self) -> ShardId {
        self.id
    }

    /// Returns the directory of the shard's segments. On the origin it belongs to the engine, on a replica to Ringway.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.segments
    }

    /// Returns a handle with another time-out for its writes and reads of objects. The default is 30 seconds.
    #[must_use]
    pub fn within(&self, timeout: impl Into<Nanos>) -> Self {
        Self { timeout: timeout.into(), ..self.clone() }
    }

    /// Returns a handle whose registrations end with their time-outs, also while bytes move.
    #[doc(hidden)]
    #[must_use]
    pub fn impatient(&self) -> Self {
        Self { is_patient: false, ..self.clone() }
    }

    /// Returns for each path whether it is registered. The answer covers every change that any node acknowledged before
    /// the call.
    ///
    /// # Errors
    /// The node cannot find out in time what is current, or the shard is not open here. Nothing is changed.
    pub fn are_registered(
        &self,
        paths: Vec<String>,
        timeout: impl Into<Nanos>,
    ) -> Reply<Vec<bool>, ChangeError> {
        let timeout = timeout.into();
        let watch = self.presence.watch();
        let asked = self.ask(async move |shard| are_registered(shard, &paths, timeout).await);
        // The call changes nothing, so its outcome is never in doubt.
        let explained = move |error| match watch.holders() {
            Some(holders) if error == ChangeError::OutcomeUnknown => ChangeError::Elsewhere(holders),
            Some(_) | None => error,
        };
        Reply::of(async move { asked.await.map_err(explained) })
    }

    /// Returns a page of the manifest as this node has applied it: at most 1000 segments after the path `after`, sorted
    /// by path.
    #[doc(hidden)]
    pub fn segments(&self, after: Option<String>, limit: usize) -> Reply<SegmentPage> {
        self.ask(async move |shard| Ok(segments(shard, after.as_deref(), limit)))
    }

    /// Returns the cursor after the shard's last event on this node. A new consumer calls this first, then walks the
    /// manifest with `list`, then follows the events after the cursor. After a restart of the node, the call
    /// answers once the log has been replayed up to the last stored event.
    pub fn events_now(&self) -> Reply<EventCursor> {
        self.ask(async move |shard| shard.events.end().await.ok_or(NoAnswer::Stopped))
    }

    /// Returns the shard's events on this node after a cursor, in order, and waits until there is at least one. To
    /// follow the shard, call this again with the cursor of the last event. Cursors stay valid across restarts. The
    /// shard never waits for a consumer: one that is too far behind gets `EventsError::Gap`. Dropping the reply ends
    /// the wait, and loses no event.
    pub(crate) fn events(&self, after: EventCursor) -> Reply<Vec<Event>, EventsError> {
        self.ask_with(Need::Read, async move |shard, replier| {
            answer_events(shard, after, None, replier).await
        })
    }

    /// Returns the location of a segment's verified file.
    pub(crate) fn locate(&self, which: SegmentRef) -> Reply<Located, LocateError> {
        self.ask(async move |shard| land_and_locate(shard, &which).await)
    }

    /// Returns the locations of those segments among these paths whose files this node has verified.
    pub(crate) fn locate_all(&self, paths: Vec<String>) -> Reply<Vec<Located>, LocateError> {
        self.ask(async move |shard| {
            Ok(paths.into_iter().filter_map(|path| locate(shard, &path.into()).ok()).collect())
        })
    }

    /// Opens a file whose location `locate` returns.
    pub(super) fn open_located(
        &self,
        locate: impl Fn() -> Reply<Located, LocateError> + Send + Sync + 'static,
    ) -> Reply<Segment, LocateError> {
        let shard = self.clone();
        Reply::of(async move {
            let mut left = OPEN_ATTEMPTS_MAX;
            loop {
                left -= 1;
                let located = locate().await?;
                // The simulator's disks have no descriptors. Its engines use the facts of a file, and not its bytes.
                #[cfg(feature = "sim")]
                if shard.duties.is_simulated() {
                    return Ok(Segment::new(located, File::open("/dev/null").expect("every Linux has it")));
                }
                match open_verified(&located) {
                    Ok(file) => return Ok(Segment::new(located, file)),
                    Err(why) if left == 0 => return Err(unreadable(&located.path, &why)),
                    // The segment may have been deleted or superseded since it was located, which the manifest then
                    // reports. Otherwise its file is damaged, and the node repairs it.
                    Err(_) => shard.look_again(located.id).await?,
                }
            }
        })
    }

    /// Returns whether this node has reached its reserve, or no majority has room.
    pub(crate) async fn lacks_space(&self) -> bool {
        self.ask(async |shard| Ok::<_, ChangeError>(shard.replication.look_at_space().await)).await
            == Ok(true)
    }

    /// Opens the verified file of a segment, by its path for the latest content or by its id. The opened file is always
    /// the one that was verified, even if its name belongs to another file by now.
    ///
    /// The file is looked up and opened when the reply is awaited, so a dropped reply does nothing.
    ///
    /// # Errors
    /// The manifest does not have the segment, its file is not on this node yet, or the file cannot be opened.
    #[doc(hidden)]
    pub fn open_file(&self, which: impl Into<SegmentRef>) -> Reply<Segment, LocateError> {
        let shard = self.clone();
        let which = which.into();
        self.open_located(move || shard.locate(which.clone()))
    }

    /// Returns a page of the segments that a filter selects, as this node has applied the manifest. Pass the cursor of
    /// a page to get the next one.
    #[doc(hidden)]
    pub fn find(&self, filter: SegmentFilter, after: Option<FindCursor>) -> Reply<FoundSegments> {
        self.ask(async move |shard| Ok(find(shard, &filter, after)))
    }

    /// Returns the shard's events on this node after a cursor, as a stream that waits for new ones. The stream ends
    /// after the first error. After `EventsError::Gap`, walk the manifest and follow the shard again from the cursor
    /// that the error gives.
    ///
    /// Cursors stay valid across restarts. The shard never waits for a consumer.
    pub fn follow(
        &self,
        after: EventCursor,
    ) -> impl Stream<Item = Result<Event, EventsError>> + Send + Unpin + 'static {
        let shard = self.clone();
        let pages = stream::unfold(Some(after), move |after| {
            let shard = shard.clone();
            async move {
                match shard.events(after?).await {
                    Ok(events) => {
                        let next = events.last().map_or(after, |last| Some(last.cursor));
                        Some((events.into_iter().map(Ok).collect::<Vec<_>>(), next))
                    }
                    Err(error) => Some((vec![Err(error)], None)),
                }
            }
        });
        Box::pin(pages.flat_map(stream::iter))
    }
}

impl ShardAdmin<'_> {
    /// Returns the generation in which this node has last opened the shard. It is 0 at first, and rises with each
    /// [recovery](crate::admin::EngineAdmin::recover_shard), after which the manifest may lack acknowledged
    /// changes.
    #[must_use]
    pub fn generation(self) -> LogIndex {
        self.shard.presence.generation()
    }

    /// Checks that the shard is open on this node. If it is not, the error says why, and names the holders.
    pub fn check_open(self) -> Reply<(), ShardError> {
        let asked = self.registrar().or_elsewhere();
        Reply::of(async move { asked.await.map(drop) })
    }

    /// Waits until this node stores everything that any node had committed when the call began. The node first compares
    /// the manifest with its inventory again, and fetches missing segments at once. Writes continue meanwhile. If the
    /// call fails, the verified data stays and the next call continues from there.
    pub fn sync(self, timeout: impl Into<Nanos>) -> Reply<Synced, SyncError> {
        let timeout = timeout.into();
        self.shard.ask_sync(async move |shard| Box::pin(shard.replication.sync(timeout)).await)
    }

    /// Waits until another member of the shard's group reports that it stores everything that any node had committed
    /// when the call began. Returns the log index up to which that is.
    pub fn sync_member(self, node: NodeId, timeout: impl Into<Nanos>) -> Reply<LogIndex, SyncError> {
        let timeout = timeout.into();
        self.shard.ask_sync(async move |shard| Box::pin(shard.replication.sync_member(node, timeout)).await)
    }

    /// Polls the events that [`Shard::follow`] streams, and waits at most `within` for the first one. The list is empty
    /// if none has come. Events that exist already are returned also with a time of zero. The call waits up to a
    /// second until the shard has written them.
    pub fn events_within(self, after: EventCursor, within: Nanos) -> Reply<Vec<Event>, EventsError> {
        self.shard.ask_with(Need::Read, async move |shard, replier| {
            answer_events(shard, after, Some(within), replier).await
        })
    }

    /// Returns the digests of the chunks of a segment whose file is on this node.
    pub fn chunks(self, which: impl Into<SegmentRef>) -> Reply<SegmentChunks, LocateError> {
        let which = which.into();
        self.shard.ask(async move |shard| Box::pin(chunks(shard, &which)).await)
    }
}

/// Ways to the shard's core. If the shard is closed during a call, the reply's error says so.
impl Shard {
    /// Runs work that begins no change as a task of the shard. If the shard is not open, the error names its holders.
    pub(crate) fn ask<T: Send + 'static, E: ShardFailure>(
        &self,
        work: impl AsyncFnOnce(&shard::Shard) -> Result<T, E> + Send + 'static,
    ) -> Reply<T, E> {
        let watch = self.presence.watch();
        ask_shard(&self.core, self.id, work).of_shard(watch)
    }

    /// Runs a look-up like `ask`, for any need. It waits for its turn among the reads, however busy the core is.
    pub(super) fn look_up<T: Send + 'static, E: ShardFailure>(
        &self,
        need: Need,
        work: impl AsyncFnOnce(&shard::Shard) -> Result<T, E> + Send + 'static,
    ) -> Reply<T, E> {
        self.ask_in_turn(need, Priority::Urgent, work)
    }

    /// Runs work that reads a file like `look_up`. Consensus and other calls go first.
    pub(super) fn ask_read<T: Send + 'static>(
        &self,
        work: impl AsyncFnOnce(&shard::Shard) -> Result<T, LocateError> + Send + 'static,
    ) -> Reply<T, LocateError> {
        self.ask_in_turn(Need::Read, Priority::Bulk, work)
    }

    fn ask_in_turn<T: Send + 'static, E: ShardFailure>(
        &self,
        need: Need,
        priority: Priority,
        work: impl AsyncFnOnce(&shard::Shard) -> Result<T, E> + Send + 'static,
    ) -> Reply<T, E> {
        let id = self.id;
        self.in_turn(self.core_index, move |node, turn, replier| match node.shard_for(id, need) {
            Ok(shard) => shard.clone().replica.spawn(priority, async move {
                replier.answer(work(&shard).await);
                drop(turn);
            }),
            Err(holders) => replier.absent(holders),
        })
    }

    /// Calls a function on any core, once the reads before it have begun and that core has a free turn.
    pub(super) fn in_turn<T: Send + 'static, E: ShardFailure>(
        &self,
        core: usize,
        call: impl FnOnce(&Rc<CoreNode>, Turn, Replier<Result<T, E>>) + Send + 'static,
    ) -> Reply<T, E> {
        let watch = self.presence.watch();
        ask(self.reads.of(core), |replier| Box::new(move |node, turn| call(node, turn, replier)))
            .of_shard(watch)
    }

    /// Runs work like `ask`, for any need. The work answers by itself.
    pub(crate) fn ask_with<T: Send + 'static, E: ShardFailure>(
        &self,
        need: Need,
        work: impl AsyncFnOnce(&shard::Shard, Replier<Result<T, E>>) + Send + 'static,
    ) -> Reply<T, E> {
        self.on_core(move |node, id, replier| node.spawn_call(id, need, replier, work))
    }

    /// Calls a function on the shard's core, whether the shard is open or not.
    pub(crate) fn on_core<T: Send + 'static, E: ShardFailure>(
        &self,
        call: impl FnOnce(&Rc<CoreNode>, ShardId, Replier<Result<T, E>>) + Send + 'static,
    ) -> Reply<T, E> {
        let id = self.id;
        let watch = self.presence.watch();
        ask(&self.core, |replier| Request::call(move |node| call(node, id, replier))).of_shard(watch)
    }

    /// Returns the mailbox of the core that runs the cluster's group.
    pub(crate) fn first_core(&self) -> &MailSender<Request> {
        &self.cores[0]
    }

    /// Sends work that has no answer, and that a closed shard does not need. Returns false if the core did not take it.
    pub(super) fn tell(&self, work: impl FnOnce(&shard::Shard) + Send + 'static) -> bool {
        let id = self.id;
        let call = Request::call(move |node| {
            if let Ok(shard) = node.shard_for(id, Need::Read) {
                shard.clone().spawn_call(async move { work(&shard) });
            }
        });
        self.core.try_send(call).is_ok()
    }

    /// Runs work like `ask`. Released programs match `NotAMember` for a shard that is away.
    fn ask_sync<T: Send + 'static>(
        &self,
        work: impl AsyncFnOnce(&shard::Shard) -> Result<T, SyncError> + Send + 'static,
    ) -> Reply<T, SyncError> {
        self.on_core(|node, id, replier| match node.shard_for(id, Need::Read) {
            Ok(shard) => shard.clone().spawn_call(async move { replier.answer(work(&shard).await) }),
            Err(holders) if holders.is_away() => {
                replier.answer(Err(SyncError::NotAMember { node: node.parts.config.node }))
            }
            Err(holders) => replier.absent(holders),
        })
    }
}
