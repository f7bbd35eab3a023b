//! Fetching: a segment is requested from one source, and each chunk is verified as it arrives.
//!
//! A request names a segment and its root, so that a source serves exactly this version or refuses. The first answer is
//! the list of chunk digests. The list is checked against the root before any chunk is trusted. A segment with no chunk
//! on this node is requested whole together with its list, which saves a round trip. For a segment that is partly
//! staged, only the missing ranges are requested.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::pin::pin;
use std::rc::Rc;

use futures_util::future::{Either, select, try_join};

use crate::base::config::Work;
use crate::base::ids::{GroupId, Nanos, NodeId, SegmentId};
use crate::base::limits::{FETCH_RANGES_MAX, HOLES_SKIPPED_BYTES_MIN, LEND_SEGMENTS_MAX, WRITES_MAX};
use crate::base::log_target;
use crate::base::stats::{LogThrottle, TransferStats};
use crate::base::wire::Body;
use crate::net::transport::{Peer, Transport};
use crate::store::segment::{self, ChunkSink, ChunkWriter, DiskError, Landing, Store, WriteError};
use crate::uring::{Convoy, Core, QuotaPool};

use super::failure::{Failure, Fetched};
use super::group_landing::LandingBatcher;
use super::helpers::{Helpers, ReservedCore};
use super::pace::Pacer;
use super::reuse_content::LocalShards;
use super::session::{Answers, Asker, Lane, Request, Sessions};
use super::share::{Share, Tell};

/// Range of all chunks of a segment, whatever their number.
pub(super) const WHOLE: Range<u32> = 0..u32::MAX;

/// Time for which space counts as short after a full disk. It covers the plan's pause before the next attempt.
const SHORT_OF_SPACE: Nanos = Nanos::from_secs(3);

/// Node that a fetch asks, and the kind of work that the fetch counts as.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    /// Id of the source node.
    pub source: NodeId,
    /// Peer that is dialled for the source node.
    pub peer: Peer,
    /// Kind of the work, which has a stream and a share of the rate of its own.
    pub work: Work,
}

/// Segment that is being received from one node.
pub(super) struct Receiving<'a> {
    pub(super) asker: &'a Asker,
    pub(super) answers: &'a mut Answers,
    pub(super) source: NodeId,
    pub(super) peer: Peer,
    pub(super) work: Work,
    pub(super) landing: &'a Landing,
    /// Other cores that help with the segment.
    pub(super) hired: Vec<ReservedCore>,
}

/// Returns the ranges inside of `within` whose chunks are neither present nor being written.
pub(super) fn missing(landing: &Landing, within: &Range<u32>) -> impl Iterator<Item = Range<u32>> + use<> {
    let within = within.clone();
    let parts = landing.missing().map(move |range| range.start.max(within.start)..range.end.min(within.end));
    parts.filter(|range| range.start < range.end)
}

/// Returns the number of chunks inside of `within` that are neither present nor being written.
pub(super) fn lacking(landing: &Landing, within: &Range<u32>) -> u32 {
    missing(landing, within).map(|range| range.end - range.start).sum()
}

/// Fetches the segments of one shard.
pub struct Fetcher {
    pub(super) store: Rc<Store>,
    pub(super) lander: LandingBatcher,
    /// Batches on their way to their landing: by kind of work, by source, and by whether their segments are small.
    pub(super) convoys: RefCell<BTreeMap<(Work, NodeId, bool), Convoy>>,
    pub(super) sessions: Sessions,
    pub(super) stats: Rc<TransferStats>,
    pub(super) group: GroupId,
    /// Other cores that may help.
    pub(super) helpers: Option<Rc<Helpers>>,
    /// Permits for large segments that are requested from one source at a time, where other cores help.
    pub(super) turns: QuotaPool<(NodeId, Work)>,
    /// Limits on received bytes.
    pub(super) pacer: Pacer,
    /// Other shards of the node. None if content that the node holds is fetched all the same.
    pub(super) neighbours: Option<LocalShards>,
    /// Sources that sent damaged chunks since the last `took_damage`.
    damagers: RefCell<BTreeSet<NodeId>>,
    /// Segments whose chunks arrived damaged since the last `take_damaged`, with their senders.
    damaged: RefCell<BTreeSet<(NodeId, SegmentId)>>,
    damage_told: LogThrottle,
    /// Last time at which the disk had no space for a segment, by the binary logarithm of its size.
    unfit: RefCell<BTreeMap<Option<u32>, Nanos>>,
}

impl Fetcher {
    /// Creates a fetcher for the shard of `group`, which writes into `store`.
    #[must_use]
    pub fn new(transport: Transport, store: Rc<Store>, group: GroupId, stats: Rc<TransferStats>) -> Self {
        let lander = LandingBatcher::start(Rc::clone(&store));
        let sessions = Sessions::new(transport, group, Pacer::default(), Rc::clone(&stats));
        let turns = QuotaPool::new(usize::MAX, LEND_SEGMENTS_MAX);
        let damagers = RefCell::default();
        let damaged = RefCell::default();
        let damage_told = LogThrottle::default();
        let helpers = None;
        let pacer = Pacer::default();
        let neighbours = None;
        Self {
            store,
            lander,
            convoys: RefCell::default(),
            sessions,
            stats,
            group,
            helpers,
            turns,
            pacer,
            neighbours,
            damagers,
            damaged,
            damage_told,
            unfit: RefCell::default(),
        }
    }

    /// Lets other cores bring parts of large segments when they are free.
    #[must_use]
    pub fn with_helpers(self, helpers: Option<Rc<Helpers>>) -> Self {
        Self { helpers, ..self }
    }

    /// Applies limits to the received bytes.
    #[must_use]
    pub fn with_pacer(mut self, pacer: Pacer) -> Self {
        self.sessions.set_pacer(pacer.clone());
        self.pacer = pacer;
        self
    }

    /// Fetches, verifies and lands one segment. Without `shares`, all of it comes from the source. Otherwise it comes
    /// from the nodes of all shares, the first of which is the source's. `tell` receives the progress of the other
    /// shares. Chunks that do not arrive from the other nodes are requested from the source.
    ///
    /// # Errors
    /// The reason why the segment has not landed. Verified chunks are kept for the next attempt.
    pub async fn fetch(
        &self,
        want: segment::Want,
        Route { source, peer, work }: Route,
        shares: &[Share],
        tell: Tell<'_>,
    ) -> Result<Fetched, Failure> {
        if self.stands(&want).await? {
            return Ok(Fetched::Held);
        }
        let id = want.id;
        let (own, others) = match shares {
            [own, others @ ..] if !others.is_empty() => (own.part.chunks.clone(), others),
            _ => (WHOLE, &[][..]),
        };
        let turn = if others.is_empty() { self.turn(&want, (source, work)).await } else { None };
        let Request { asker, mut answers } = self.sessions.request((source, Lane::Whole, work), peer).await?;
        let hired = self.hire(&want, &own);
        let resumed = self.store.staging.is_staged(want.id, want.root);
        let known = if resumed { self.store.staging.staged_chunks(&want).await } else { None };
        let skips_holes = want.len >= HOLES_SKIPPED_BYTES_MIN;
        let is_list_first = resumed || skips_holes || self.may_not_fit(want.len);
        let asked = if is_list_first { 0..0 } else { self.first_piece(&want, &own, &hired) };
        let chunks = match known {
            Some(chunks) => chunks,
            None => {
                asker.ask(&want, asked.clone(), true).await?;
                answers.chunk_list(&want).await?
            }
        };
        let landing = match self.store.lander.begin(want, chunks).await {
            Ok(landing) => landing,
            Err(segment::BeginError::Held) => return Ok(Fetched::Held),
            Err(error) => return Err(unstaged(id, &error)),
        };
        if skips_holes {
            landing.skip_holes().await;
        }
        if resumed || skips_holes {
            self.stats.chunks_reused.add(u64::from(landing.written_count()));
        }
        let mut receiving =
            Receiving { asker: &asker, answers: &mut answers, source, peer, work, landing: &landing, hired };
        let received = if others.is_empty() {
            self.receive_own(&mut receiving, WHOLE, asked).await
        } else {
            self.receive_spread(&mut receiving, own, asked, others, tell).await
        };
        drop((asker, answers, turn));
        match received {
            Ok(()) => self.lander.land(vec![landing]).await.pop().expect("one answer for one landing"),
            Err(failure) => {
                if let Err(error) = landing.checkpoint().await {
                    tracing::warn!(
                        target: log_target::TRANSFER,
                        %error,
                        segment = %id,
                        "the chunks fetched so far could not be kept"
                    );
                }
                Err(failure)
            }
        }
    }

    /// Returns the error with which the disk has last refused the landing of a segment.
    #[must_use]
    pub fn refusal(&self, id: SegmentId) -> Option<String> {
        self.lander.refusals.borrow().get(&id).cloned()
    }

    /// Forgets the errors of the segments that are not wanted any more.
    pub fn retain_refusals(&self, is_wanted: &dyn Fn(SegmentId) -> bool) {
        self.lander.refusals.borrow_mut().retain(|id, _| is_wanted(*id));
    }

    /// Notes that the disk had no space for a segment of this size.
    pub(super) fn note_unfit(&self, bytes: u64) {
        self.unfit.borrow_mut().insert(bytes.checked_ilog2(), Core::current().now());
    }

    /// Whether the disk had no space just now for a segment of about this size, or a smaller one. Such a segment gets
    /// its staging file before its content is requested.
    pub(super) fn may_not_fit(&self, bytes: u64) -> bool {
        let unfit = self.unfit.borrow();
        unfit.range(..=bytes.checked_ilog2()).any(|(_, at)| Core::current().now().since(*at) < SHORT_OF_SPACE)
    }

    /// Whether a segment is held. A segment that has landed earlier without a record is recorded first.
    pub(super) async fn stands(&self, want: &segment::Want) -> Result<bool, Failure> {
        let is_held = self.store.is_held(want.id, want.root);
        Ok(is_held || self.store.lander.end_landing(want).await.map_err(|error| refused(want.id, &error))?)
    }

    /// Requests the missing chunks, unless all of them were requested already, and receives them at the same time. A
    /// source reads no requests while it answers. A caller that first sent requests for more than the credit would
    /// never come to take the answers.
    pub(super) async fn receive_missing(
        &self,
        from: &mut Receiving<'_>,
        within: Range<u32>,
        mut is_asked: bool,
    ) -> Result<(), Failure> {
        let Receiving { asker, ref mut answers, source, landing, .. } = *from;
        loop {
            let ranges: Vec<_> = missing(landing, &within).take(FETCH_RANGES_MAX).collect();
            if ranges.is_empty() {
                return Ok(());
            }
            let expected = ranges.iter().map(|range| range.end - range.start).sum();
            let to_ask = if std::mem::take(&mut is_asked) { Vec::new() } else { ranges };
            let ask = async {
                for range in to_ask {
                    asker.ask(landing.want(), range, false).await?;
                }
                Ok(())
            };
            let receive = self.receive_chunks(answers, source, landing, &within, expected);
            let ((), is_damaged) = try_join(ask, receive).await?;
            if is_damaged {
                return Err(Failure::Corrupt);
            }
        }
    }

    /// Receives the expected number of chunks. Returns true if any had a wrong digest. Such a chunk is left out, and
    /// the next attempt requests it alone, from another source if there is one. A chunk that is present already, or
    /// outside of `within`, was not requested and ends the fetch.
    pub(super) async fn receive_chunks(
        &self,
        answers: &mut Answers,
        source: NodeId,
        landing: &Landing,
        within: &Range<u32>,
        mut expected: u32,
    ) -> Result<bool, Failure> {
        let segment = landing.want().id;
        let mut writer = landing.writer(WRITES_MAX);
        let mut is_corrupt = false;
        while expected > 0 {
            let message = unless_refused(segment, &writer, answers.receive()).await?;
            let Ok(Body::Chunk(chunk)) = message.decode() else { return Err(Failure::Corrupt) };
            let index = chunk.chunk;
            let Some(payload) = message.payload else { return Err(Failure::Corrupt) };
            expected -= 1;
            self.count_bytes(source, payload.filled().len() as u64);
            if !within.contains(&index) || !landing.lacks(index) {
                self.stats.bytes_refetched.add(payload.filled().len() as u64);
                tracing::warn!(
                    target: log_target::TRANSFER,
                    %segment,
                    %source,
                    index,
                    "received a chunk that was not requested"
                );
                return Err(Failure::Corrupt);
            }
            match landing.verify(index, payload) {
                Ok(verified) => writer.write(verified).await.map_err(|error| unwritten(segment, &error))?,
                Err((error, payload)) => {
                    self.stats.bytes_refetched.add(payload.filled().len() as u64);
                    self.count_damaged(segment, source, &error);
                    is_corrupt = true;
                }
            }
        }
        writer.finish().await.map_err(|error| unwritten(segment, &error))?;
        Ok(is_corrupt)
    }

    pub(super) fn count_bytes(&self, source: NodeId, bytes: u64) {
        self.stats.bytes_fetched.add(bytes);
        self.stats.peers.count(source, |peer| peer.bytes_fetched.add(bytes));
    }

    /// Whether a source sent damaged chunks since the last call.
    pub(super) fn took_damage(&self, source: NodeId) -> bool {
        self.damagers.borrow_mut().remove(&source)
    }

    /// Returns the segments whose chunks arrived damaged since the last call, with their senders.
    pub(super) fn take_damaged(&self) -> BTreeSet<(NodeId, SegmentId)> {
        std::mem::take(&mut *self.damaged.borrow_mut())
    }

    /// Counts a chunk with a wrong digest.
    pub(super) fn count_damaged(&self, segment: SegmentId, source: NodeId, error: &dyn fmt::Display) {
        if self.damage_told.is_due(Core::current().now()) {
            tracing::warn!(
                target: log_target::TRANSFER, %error, %source, %segment, "a chunk arrived damaged"
            );
        }
        self.damagers.borrow_mut().insert(source);
        self.damaged.borrow_mut().insert((source, segment));
        self.stats.chunks_refetched.count();
        self.stats.peers.count(source, |peer| peer.chunks_refetched.count());
    }
}

/// Returns the result of `other`, or the reason why a chunk could not be written meanwhile.
pub(super) async fn unless_refused<T, S: ChunkSink>(
    segment: SegmentId,
    writer: &ChunkWriter<S>,
    other: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    match select(pin!(other), pin!(writer.failure())).await {
        Either::Left((done, _)) => done,
        Either::Right((error, _)) => Err(unwritten(segment, &error)),
    }
}

pub(super) fn unstaged(segment: SegmentId, error: &segment::BeginError) -> Failure {
    if error.is_disk_full() {
        return Failure::DiskFull;
    }
    // An object may get its draft, or another source, while its fetch begins.
    if !matches!(error, segment::BeginError::Busy) {
        tracing::warn!(
            target: log_target::TRANSFER, %error, %segment, "no staging file can be made for a segment"
        );
    }
    Failure::Disk
}

pub(super) fn unwritten(segment: SegmentId, error: &WriteError) -> Failure {
    match error {
        WriteError::DiskFull(_) => Failure::DiskFull,
        WriteError::Content(_) => Failure::Corrupt,
        WriteError::Busy { .. } | WriteError::Missing { .. } | WriteError::Ruined | WriteError::Disk(_) => {
            tracing::warn!(target: log_target::TRANSFER, %error, %segment, "a chunk could not be written");
            Failure::Disk
        }
    }
}

fn refused(segment: SegmentId, error: &DiskError) -> Failure {
    if error.is_disk_full() {
        return Failure::DiskFull;
    }
    tracing::warn!(
        target: log_target::TRANSFER, %error, %segment, "an installed segment could not be recorded"
    );
    Failure::Disk
}
