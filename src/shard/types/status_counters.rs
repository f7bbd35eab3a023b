//! Counters of a node as plain values. They are the numeric parts of its status: by peer, by outcome, and in time.

use crate::base::config::Work;
use crate::base::ids::Nanos;
use crate::base::stats::{
    BOUNDS, CheckpointStats, Counter, Histogram, PeerStats, ProposalStats, TransferStats, TransportStats,
};
use crate::base::wire::Refusal;
use crate::net::transfer::{Failure, LimitFigures, Unavailable};

/// Lag of one shard on one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LagStatus {
    /// Number of log entries that are committed and not installed.
    pub entries: u64,
    /// Total size of the missing segments in bytes.
    pub bytes: u64,
    /// Time for which the oldest missing segment has been missing, in milliseconds.
    pub millis: u64,
}

/// Counters of one shard's checkpoints since the node started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct CheckpointStatus {
    /// Number of registered checkpoints.
    pub made: u64,
    /// Number of checkpoints that failed, or whose registration has an unknown outcome.
    pub failed: u64,
    /// Number of failed checkpoints whose lease ended.
    pub expired: u64,
    /// Longest time for which the engine was frozen, in microseconds.
    pub frozen_micros_max: u64,
}

impl From<&CheckpointStats> for CheckpointStatus {
    fn from(stats: &CheckpointStats) -> Self {
        let [made, failed, expired, frozen_micros_max] = stats.get();
        Self { made, failed, expired, frozen_micros_max }
    }
}

/// Counters of one shard's transfers since the node started.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TransferStatus {
    /// Number of segments that entered the fetch plan.
    pub planned: u64,
    /// Number of requests for segments that were in the fetch plan already.
    pub planned_already: u64,
    /// Number of requests for segments that this node stored already.
    pub held_already: u64,
    /// Number of segments that originate on this node. Their files are pinned, not fetched.
    pub own: u64,
    /// Number of segments that landed without a fetch, because this node had the same content already. It was shared or
    /// copied.
    pub linked: u64,
    /// Total size of those segments in bytes.
    pub bytes_linked: u64,
    /// Number of times that a segment did not fit into the fetch plan. It is added again when the plan has space.
    pub left_out: u64,
    /// Number of segments that landed.
    pub landed: u64,
    /// Time from the entry into the fetch plan until the segment landed.
    pub landing: HistogramStatus,
    /// Number of failed fetches, by cause.
    pub failed: Vec<CountStatus>,
    /// Number of refusals by sources, by code.
    pub refused: Vec<CountStatus>,
    /// Number of times that a segment was due and no node could be asked for it.
    pub no_source: u64,
    /// Current number of segments that are in the fetch plan and not being fetched.
    pub queued: u64,
    /// Current number of segments that no source was able to serve so far.
    pub unavailable: u64,
    /// Time for which the first of them has been unavailable, in milliseconds.
    pub unavailable_millis: u64,
    /// Payload bytes that arrived in chunks with a wrong digest.
    pub bytes_refetched: u64,
    /// Number of chunks that a resumed fetch found verified in its staging file.
    pub chunks_reused: u64,
    /// Number of chunks that other cores of the node fetched and wrote.
    pub chunks_lent: u64,
    /// Number of small chunks that were digested together with others.
    pub chunks_together: u64,
    /// Counters of the walks that compare the manifest with the disk.
    pub walk: WalkStatus,
    /// Counters by peer: one entry for each other member of the shard's group.
    pub peers: Vec<PeerStatus>,
}

/// Counters of the walks through one shard's manifest since the node started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct WalkStatus {
    /// Number of completed walks.
    pub walks: u64,
    /// Number of manifest entries that the walks compared.
    pub entries: u64,
    /// Number of those whose segment was stored on this node.
    pub held: u64,
    /// Number of those whose segment was missing unnoticed.
    pub found: u64,
    /// Current number of segments that a walk found missing and that are still missing.
    pub missing: u64,
    /// Current number of those that no source was able to serve so far.
    pub unavailable: u64,
    /// Start of the last walk, in milliseconds since 1970; 0 before the first walk.
    pub began_millis: u64,
    /// End of the last walk, in milliseconds since 1970; 0 before the first walk has ended.
    pub ended_millis: u64,
}

/// Counters of the traffic between this node and another one, for one shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PeerStatus {
    /// Id of the other node.
    pub node: u64,
    /// Log index up to which the other node has installed all entries, as it last announced.
    pub installed: Option<u64>,
    /// Payload bytes received from the other node.
    pub bytes_fetched: u64,
    /// Payload bytes sent to the other node.
    pub bytes_served: u64,
    /// Number of landed segments whose source was the other node.
    pub landed: u64,
    /// Number of fetches from the other node that failed because of that node or of the connection to it. Fetches of a
    /// part of a segment count too.
    pub failed: u64,
    /// Number of chunks from the other node that had a wrong digest.
    pub chunks_refetched: u64,
    /// Number of times that the other node was suspended as a source because of such chunks.
    pub set_aside: u64,
    /// Remaining time of the current suspension, in milliseconds; 0 if there is none.
    pub aside_millis: u64,
}

/// Counters of the batches that a node proposed for one shard since it started.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ProposalStatus {
    /// Number of batches by outcome: `committed`, `refused`, `not_taken`, `unknown`, `failed`.
    pub outcomes: Vec<CountStatus>,
    /// Time from the digest of a committed batch's files until its commit was known.
    pub commit: HistogramStatus,
}

/// Counters of one core's connections since the node started.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TransportStatus {
    /// Number of connections by event: `dialled`, `dial_failed`, `accepted`, and so on.
    pub events: Vec<CountStatus>,
    /// Number of frames received and checked.
    pub frames_in: u64,
    /// Number of frames sent.
    pub frames_out: u64,
    /// Bytes of headers, bodies and tags received.
    pub control_bytes_in: u64,
    /// Bytes of headers, bodies and tags sent.
    pub control_bytes_out: u64,
    /// Bytes of payload received.
    pub payload_bytes_in: u64,
    /// Bytes of payload sent.
    pub payload_bytes_out: u64,
}

/// Limit in bytes per second, of a node or of one of its shards.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RateStatus {
    /// Shard to which the limit applies; `None` if it applies to the whole node.
    pub shard: Option<u32>,
    /// Direction of the limit: `receive` or `serve`.
    pub direction: String,
    /// Value of the limit; `None` if there is none.
    pub bytes_per_second: Option<u64>,
    /// Counters by purpose of the transfer: `live`, `catch_up`, `scrub`.
    pub works: Vec<WorkStatus>,
}

/// Counters of one limit for one purpose of transfer. They count since the node started, while the limit is set.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct WorkStatus {
    /// Purpose of the transfer.
    pub work: String,
    /// Share of the limit, in per cent.
    pub share: u8,
    /// Number of bytes that passed the limit.
    pub bytes: u64,
    /// Number of chunks that had to wait.
    pub waits: u64,
    /// Sum of all waits, in milliseconds.
    pub waited_millis: u64,
    /// Time during which at least one chunk waited, in milliseconds. For that time the limit was the bottleneck.
    pub held_back_millis: u64,
}

/// Count of one kind of event.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct CountStatus {
    /// Kind of the event, in a word.
    pub what: String,
    /// Number of events.
    pub count: u64,
}

/// Histogram of durations.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct HistogramStatus {
    /// Upper bound of each bucket, in microseconds. The last bucket has no bound and is not listed.
    pub bounds_micros: Vec<u64>,
    /// Number of durations in each bucket. A duration is counted in one bucket only. Empty in the default value, which
    /// has counted nothing.
    pub counts: Vec<u64>,
    /// Sum of all durations, in microseconds.
    pub sum_micros: u64,
}

fn counts<'a>(of: impl IntoIterator<Item = (&'static str, &'a Counter)>) -> Vec<CountStatus> {
    let count =
        |(what, counter): (&str, &Counter)| CountStatus { what: what.to_owned(), count: counter.get() };
    of.into_iter().map(count).collect()
}

pub(crate) fn millis(length: Nanos) -> u64 {
    length.0 / Nanos::MILLISECOND.0
}

impl From<&Histogram> for HistogramStatus {
    fn from(histogram: &Histogram) -> Self {
        Self {
            bounds_micros: BOUNDS.iter().map(|bound| bound.0 / 1000).collect(),
            counts: histogram.counts().to_vec(),
            sum_micros: histogram.sum().0 / 1000,
        }
    }
}

impl From<&ProposalStats> for ProposalStatus {
    fn from(stats: &ProposalStats) -> Self {
        let outcomes = [
            ("committed", &stats.committed),
            ("refused", &stats.refused),
            ("not_taken", &stats.not_taken),
            ("unknown", &stats.unknown),
            ("failed", &stats.failed),
        ];
        Self { outcomes: counts(outcomes), commit: (&stats.commit).into() }
    }
}

impl From<&TransportStats> for TransportStatus {
    fn from(stats: &TransportStats) -> Self {
        let events = [
            ("dialled", &stats.dials),
            ("dial_failed", &stats.dial_failures),
            ("accepted", &stats.accepts),
            ("accept_failed", &stats.accept_failures),
            ("unproven_evicted", &stats.unproven_evicted),
            ("unproven_timed_out", &stats.unproven_timed_out),
            ("proven", &stats.connections),
            ("handed_over", &stats.hand_overs),
            ("cut_for_rubbish", &stats.cut_for_rubbish),
            ("cut_for_silence", &stats.cut_for_silence),
        ];
        let mut events = counts(events);
        let count = stats.refused.iter().map(Counter::get).sum();
        events.push(CountStatus { what: "refused".to_owned(), count });
        Self {
            events,
            frames_in: stats.frames_in.get(),
            frames_out: stats.frames_out.get(),
            control_bytes_in: stats.control_bytes_in.get(),
            control_bytes_out: stats.control_bytes_out.get(),
            payload_bytes_in: stats.payload_bytes_in.get(),
            payload_bytes_out: stats.payload_bytes_out.get(),
        }
    }
}

impl TransferStatus {
    /// Returns the counters, without the values that other nodes announce.
    pub(crate) fn new(stats: &TransferStats, now: &Transfers, at: Nanos) -> Self {
        Self {
            planned: stats.planned.get(),
            planned_already: stats.planned_already.get(),
            held_already: stats.held_already.get(),
            own: stats.own.get(),
            linked: stats.linked.get(),
            bytes_linked: stats.bytes_linked.get(),
            left_out: stats.left_out.get(),
            landed: stats.landed.get(),
            landing: (&stats.landing).into(),
            failed: counts(Failure::ALL.map(|failure| (failure.word(), &stats.failures[failure.place()]))),
            refused: counts(Refusal::ALL.iter().filter_map(|refusal| {
                Some((refusal.name(), stats.refusals.get(usize::from(refusal.code()))?))
            })),
            no_source: stats.no_source.get(),
            queued: now.queued,
            unavailable: now.unavailable_count,
            unavailable_millis: now.unavailable_since.map_or(0, |since| millis(at.since(since))),
            bytes_refetched: stats.bytes_refetched.get(),
            chunks_reused: stats.chunks_reused.get(),
            chunks_lent: stats.chunks_lent.get(),
            chunks_together: stats.chunks_together.get(),
            walk: WalkStatus::new(stats, now),
            peers: stats.peers.map(|node, peer| PeerStatus::new(node.0, peer)),
        }
    }
}

impl WalkStatus {
    fn new(stats: &TransferStats, now: &Transfers) -> Self {
        let walk = &stats.walk;
        let (missing, unavailable) = now.catching_up;
        Self {
            walks: walk.walks.get(),
            entries: walk.entries.get(),
            held: walk.held.get(),
            found: walk.found.get(),
            missing,
            unavailable,
            began_millis: millis(Nanos(walk.began.get().0)),
            ended_millis: millis(Nanos(walk.ended.get().0)),
        }
    }
}

impl PeerStatus {
    fn new(node: u64, peer: &PeerStats) -> Self {
        Self {
            node,
            installed: None,
            bytes_fetched: peer.bytes_fetched.get(),
            bytes_served: peer.bytes_served.get(),
            landed: peer.landed.get(),
            failed: peer.failed.get(),
            chunks_refetched: peer.chunks_refetched.get(),
            set_aside: peer.set_aside.get(),
            aside_millis: 0,
        }
    }
}

impl From<LimitFigures> for RateStatus {
    fn from(limit: LimitFigures) -> Self {
        let work = |work: Work| {
            let passed = limit.passed[work.place()];
            WorkStatus {
                work: work.word().to_owned(),
                share: limit.shares.of(work),
                bytes: passed.bytes,
                waits: passed.waits,
                waited_millis: millis(passed.waited),
                held_back_millis: millis(passed.held_back),
            }
        };
        Self {
            shard: limit.shard.map(|shard| shard.0),
            direction: limit.direction.word().to_owned(),
            bytes_per_second: limit.rate,
            works: Work::ALL.map(work).into(),
        }
    }
}

impl LagStatus {
    /// Returns the lag. `entries` is the difference of the shard's watermarks.
    pub(crate) fn new(entries: u64, now: &Transfers, at: Nanos) -> Self {
        let millis = now.missing_since.map_or(0, |since| millis(at.since(since)));
        Self { entries, bytes: now.missing_bytes, millis }
    }
}

/// State of a shard's fetches.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Transfers {
    /// Segments of the manifest that are not installed here.
    pub missing: u64,
    /// Segments that are installed here and damaged.
    pub damaged: u64,
    /// Missing segments that a walk through the manifest has found, and how many of these no source could serve yet.
    pub catching_up: (u64, u64),
    /// Bytes of the missing segments.
    pub missing_bytes: u64,
    /// Time since which the oldest missing segment is missing.
    pub missing_since: Option<Nanos>,
    /// Fetches in progress.
    pub in_flight: u64,
    /// Fetches in progress that catch up, and are not live.
    pub in_flight_behind: u64,
    /// Planned fetches that wait for their turn or for a source.
    pub queued: u64,
    /// Segments that no source could serve yet.
    pub unavailable_count: u64,
    /// Time since which the first of them is unavailable.
    pub unavailable_since: Option<Nanos>,
    /// Details of some unavailable segments.
    pub unavailable: Vec<Unavailable>,
    /// Whether all fetches wait for free space on the disk.
    pub paused: bool,
}
