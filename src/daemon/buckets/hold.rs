//! Hold of a restore on the past of its source. The manifest forgets no version that the held state needs.

use std::cell::Cell;
use std::time::{Duration, Instant};

use super::manifest::Manifest;
use super::members::Question;
use super::messages::Order;
use crate::daemon::http::Refusal;
use crate::shard::types::buckets::LivePage;

/// Interval in which a restore repeats its hold. A hold ends after ten idle minutes.
const HOLD_AGAIN: Duration = Duration::from_secs(60);
/// Number of times that the horizon may rise between the look at it and the hold.
const RACES_MAX: usize = 4;

/// Hold of one restore.
pub(super) struct PastHold<'a> {
    source: &'a Manifest<'a>,
    holder: String,
    /// Entry whose state is held, and the time of the last attempt.
    held: Cell<Option<(u64, Instant)>>,
}

impl<'a> PastHold<'a> {
    /// Returns the hold for an order, which is not taken yet. A run that resumes a restore gets the hold of that one.
    pub(super) fn new(source: &'a Manifest<'a>, order: &Order) -> Self {
        let name = format!("{}/{} {:?} {:?}", order.target(), order.prefix, order.time(), order.index);
        let digest = ring::digest::digest(&ring::digest::SHA256, name.as_bytes());
        let number = digest.as_ref().iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte));
        Self { source, holder: format!("{number:016x}"), held: Cell::default() }
    }

    /// Holds the whole past, if the shard keeps one. Returns the head of the manifest.
    pub(super) fn take(&self) -> Result<LivePage, Refusal> {
        let mut head = self.source.head()?;
        // The horizon of a bucket that keeps nothing rises with each removal. The last page shows whether that matters.
        for _ in 0..RACES_MAX {
            let Some(horizon) = head.horizon else { break };
            let is_held = self.move_to(horizon.earliest.index)?;
            // The entry of the hold brings the time of an idle log to the present.
            head = self.source.head()?;
            if is_held {
                break;
            }
        }
        Ok(head)
    }

    /// Holds the state after an entry, and no earlier one. Returns false if the horizon is beyond that entry.
    pub(super) fn move_to(&self, index: u64) -> Result<bool, Refusal> {
        self.held.set(Some((index, Instant::now())));
        self.ask(Some(index))
    }

    /// Repeats the hold. Returns false if the horizon has passed it.
    pub(super) fn renew(&self) -> Result<bool, Refusal> {
        self.held.get().map_or(Ok(true), |(index, _)| self.move_to(index))
    }

    pub(super) fn release(&self) -> Result<(), Refusal> {
        self.held.take().map_or(Ok(()), |_| self.ask(None).map(drop))
    }

    pub(super) fn is_due(&self) -> bool {
        self.held.get().is_some_and(|(_, at)| at.elapsed() > HOLD_AGAIN)
    }

    pub(super) fn is_taken(&self) -> bool {
        self.held.get().is_some()
    }

    fn ask(&self, index: Option<u64>) -> Result<bool, Refusal> {
        let Manifest { shard, bucket, .. } = *self.source;
        self.source.ask(&Question::HoldPast {
            shard: shard.0,
            bucket: bucket.to_owned(),
            holder: self.holder.clone(),
            index,
        })
    }
}
