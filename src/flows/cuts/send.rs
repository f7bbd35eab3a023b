//! Registers the pieces and records of a cut, until a majority has them.
//!
//! Several batches are on their way, so that the replicas fetch one while the writer digests the next. Their order does
//! not matter, because the head waits for all of them.

use std::collections::VecDeque;
use std::ops::Bound::{Excluded, Unbounded};

use futures_util::FutureExt;

use super::capture::Captured;
use super::commit::{BATCH_MAX, Draft, refused};
use super::garbage::REPLACED;
use super::host::Host;
use super::keeper::{Keeper, TICK};
use super::tenure::{Flight, Tenure};
use super::trouble::Trouble;
use crate::base::ids::Nanos;
use crate::flows::cut_format::format::Keeping;
use crate::shard::types::change::{Change, ChangeError, ChangeOptions, Durability};
use crate::shard::types::error::LocateError;
use crate::uring::open_files_max;

/// Time after which content that has reached no majority is registered again.
const LANDING_TIME: Nanos = Nanos::from_secs(600);
/// Most batches on their way. Together they fill several rounds of a replica's landings.
const FLIGHTS_MAX: usize = 8;
/// Size of these batches from which on no further one begins. It would spend its `LANDING_TIME` behind them.
const FLIGHTS_BYTES_MAX: u64 = 512 << 20;

impl Tenure {
    /// Makes the segments of the abandoned batches useless again that have ended. A batch may commit after their first
    /// deletion.
    pub(super) fn note_abandoned(&mut self) {
        let ended = self.abandoned.extract_if(.., |one| (&mut one.reply).now_or_never().is_some());
        self.useless.extend(ended.flat_map(|one| one.paths));
    }
}

impl<H: Host> Keeper<H> {
    /// Registers the unsent content, and waits until a majority has it. The content of a failed batch stays unsent.
    pub(super) async fn send(&mut self, tenure: &mut Tenure, draft: &mut Draft) -> Result<(), Trouble> {
        let mut flights = VecDeque::new();
        let sent = self.send_batches(tenure, draft, &mut flights).await;
        tenure.abandoned.extend(flights);
        sent
    }

    /// Deletes the abandoned batches that have committed after their deletion, and have not ended. If the engine has
    /// written to a piece, no node can fetch it, and each later batch waits for it.
    pub(super) async fn delete_abandoned(&mut self, tenure: &Tenure) -> Result<(), Trouble> {
        for Flight { paths, .. } in &tenure.abandoned {
            // Useless segments are deleted from the last path on, so a batch that has kept any has kept that one.
            let last = paths.last().expect("a batch has a segment");
            if self.shard.locate(last.as_str().into()).await.err() != Some(LocateError::NotFound) {
                self.delete(paths.iter().map(|path| Change::delete(path, REPLACED)).collect()).await?;
            }
        }
        Ok(())
    }

    async fn send_batches(
        &mut self,
        tenure: &mut Tenure,
        draft: &mut Draft,
        flights: &mut VecDeque<Flight>,
    ) -> Result<(), Trouble> {
        let mut last = String::new();
        let mut failure = None;
        let mut ticks = 0;
        // Each file of a batch is open until its entry is applied.
        let most = (open_files_max() / 8 / BATCH_MAX).clamp(1, FLIGHTS_MAX);
        let takes_kept = |one: &Captured| one.new.is_none() && !one.entry.pieces().is_empty();
        let frees_kept = !draft.captured.values().any(takes_kept);
        loop {
            while failure.is_none()
                && flights.len() < most
                && flights.iter().map(|one| one.bytes).sum::<u64>() < FLIGHTS_BYTES_MAX
                && let Some(flight) = self.begin_flight(draft, &mut last)
            {
                flights.push_back(flight);
            }
            let Some(first) = flights.front_mut() else { break };
            let Some(sent) = self.within(TICK, &mut first.reply).await else {
                // A spoilt piece of any batch may delay the first one, because their entries have any order.
                let turn = ticks % flights.len();
                ticks += 1;
                self.tend_flight(tenure, draft, &mut flights[turn], frees_kept).await?;
                continue;
            };
            let Flight { paths, spoilt, .. } = flights.pop_front().expect("it was awaited");
            match sent.or_else(ChangeError::into_committed) {
                Ok(done) => {
                    paths.iter().filter(|_| done.reached).for_each(|path| _ = draft.unsent.remove(path))
                }
                Err(_) if !spoilt.is_empty() || !self.drop_written(draft, &paths)?.is_empty() => {}
                Err(error) if error.is_retryable() => failure = Some(error),
                Err(error) => return Err(refused(&error)),
            }
            if !flights.is_empty() {
                self.check_lease(tenure)?;
            }
        }
        match failure {
            Some(error) => self.pause_after(tenure, &error).await,
            None => Ok(()),
        }
    }

    /// Begins to register the unsent segments that follow the path `last`, which then becomes the last of them.
    fn begin_flight(&self, draft: &Draft, last: &mut String) -> Option<Flight> {
        let some = draft.unsent.range::<str, _>((Excluded(last.as_str()), Unbounded)).take(BATCH_MAX);
        let paths = Vec::from_iter(some.clone().map(|(path, _)| path.clone()));
        last.clone_from(paths.last()?);
        let bytes = some.clone().map(|(_, (_, bytes))| bytes).sum();
        let changes = some.map(|(_, (new, _))| Change::Register(new.clone()));
        let options = ChangeOptions::durable(Durability::LandedQuorum).within(LANDING_TIME);
        Some(Flight { paths, bytes, reply: self.shard.batch(changes, options), spoilt: Vec::new() })
    }

    /// Does the writer's work during a wait, and removes what would keep a batch from its majority.
    async fn tend_flight(
        &mut self,
        tenure: &mut Tenure,
        draft: &mut Draft,
        flight: &mut Flight,
        frees_kept: bool,
    ) -> Result<(), Trouble> {
        self.check_lease(tenure)?;
        self.report(Some(&Trouble::of_shard("no majority has the files of the next cut yet")));
        let _repeated_later = self.delete_abandoned(tenure).await;
        // The replicas may wait for space. The segments of an earlier cut that this one keeps are still garbage.
        let is_earlier = |segment: &String| Keeping::parse(segment).map(|(_, head)| head) != self.tree.head;
        if !draft.losses.segments.iter().any(is_earlier) || self.shard.lacks_space().await {
            let _repeated_later = self.collect_garbage(tenure, frees_kept).await;
        }
        self.open_next_logs();
        // No node can fetch such a piece any more, so only its deletion ends the wait.
        flight.spoilt.extend(self.drop_written(draft, &flight.paths)?);
        if let Some(first) = flight.spoilt.first()
            && self.shard.locate(first.as_str().into()).await.err() != Some(LocateError::NotFound)
        {
            self.delete(flight.spoilt.drain(..).map(|piece| Change::delete(piece, REPLACED)).collect())
                .await?;
        }
        Ok(())
    }
}
