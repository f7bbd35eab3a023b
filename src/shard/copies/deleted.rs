//! Frees the files that the other nodes have deleted, while this node's log has no room for those entries.
//!
//! The deletions may follow any number of puts, so no reserve would do. The log, the vote and the manifest stay as they
//! are, and the entries remove nothing more when they arrive. A file goes after three answers, in this order:
//!
//! 1. A peer answers that it has no such file, although its announcement covers it.
//! 2. After a read barrier, that peer and a majority of the voters miss neither this file nor any later one. The later
//!    ones include a rename or a copy, which may have had its only content in this file.
//! 3. The peer repeats its first answer. It may have lost the file, and repaired it since.

use std::collections::BTreeMap;
use std::future::ready;
use std::rc::Rc;

use futures_util::future::join_all;
use futures_util::{StreamExt, TryStreamExt, stream};

use super::holdings::HoldingQuestion;
use super::state::Copies;
use crate::base::ids::{LogIndex, Nanos, NodeId, SegmentId};
use crate::net::transfer::{Driver, Failure};
use crate::raft::MemberState;
use crate::shard::replica::segment_want;
use crate::state::cluster::{Has, Holding};
use crate::state::manifest::Entry;
use crate::uring::{Core, Priority, timeout};

/// Time for which the log has to stand still before a search, and the shortest pause between two searches.
const PAUSE_MIN: Nanos = Nanos::SECOND;
/// Pause for each file of the manifest, because each one costs the peer an open.
const PAUSE_EACH_FILE: Nanos = Nanos(200_000);
/// Questions about files at a time. They leave most of the peer's permits to fetches.
const QUESTIONS_MAX: usize = 4;
/// Time-out of one such question.
const ANSWER: Nanos = Nanos::from_secs(10);

impl Copies {
    /// Begins a search for deleted files if the disk is full, and the log stands still behind that of a peer.
    pub(crate) fn look_for_deleted(self: &Rc<Self>) {
        let applied = self.replica.manifest().applied();
        let now = Core::current().now();
        let (seen, Some(due)) = self.search_due.get() else { return };
        if applied != seen {
            return self.search_due.set((applied, Some(now.plus(PAUSE_MIN))));
        }
        if now < due || !(self.replica.group().waits_for_room() || self.replica.is_reserve_reached()) {
            return;
        }
        let Some(peer) = self.furthest_peer(applied) else { return };
        self.search_due.set((applied, None));
        let this = Rc::clone(self);
        self.replica.spawn(Priority::Bulk, async move {
            this.free_deleted(peer, applied).await;
            let pause = PAUSE_MIN.max(Nanos(this.replica.manifest().len() as u64 * PAUSE_EACH_FILE.0));
            this.search_due.set((applied, Some(Core::current().now().plus(pause))));
        });
    }

    /// Returns the peer that has installed the most, if that is beyond an index.
    fn furthest_peer(&self, applied: LogIndex) -> Option<NodeId> {
        let others = self.replica.members().into_iter().filter(|node| *node != self.replica.node);
        let (installed, peer) =
            others.filter_map(|node| Some((self.replication.installed_at(node)?, node))).max()?;
        (installed > applied).then_some(peer)
    }

    async fn free_deleted(&self, peer: NodeId, applied: LogIndex) {
        match self.find_deleted(peer, applied).await {
            // A log that has moved brings the deletions itself, with their reasons.
            Ok(_) if self.replica.manifest().applied() != applied => {}
            Ok(deleted) => self.replication.remove_ahead_of_log(&deleted).await,
            Err(failure) => {
                tracing::debug!(%peer, why = failure.word(), "the search for deleted files has failed")
            }
        }
    }

    async fn find_deleted(&self, peer: NodeId, applied: LogIndex) -> Result<Vec<SegmentId>, Failure> {
        let driver = self.replication.driver().ok_or(Failure::Unreachable)?;
        let told =
            driver.with_sources(|sources| sources.announced(peer).cloned()).ok_or(Failure::Unreachable)?;
        let mut held = Vec::new();
        let mut note = |entry: &Entry| {
            if self.replica.store.is_held(entry.id, entry.root) && told.holds(entry.id) {
                held.push(entry.id);
            }
        };
        self.replica.each_entry(applied, &mut note).await;
        let mut absent = self.absent_from(driver, peer, held).await?;
        if absent.is_empty() {
            return Ok(absent);
        }
        let holdings = self.holdings_after(applied).await;
        let sets = self.replica.group().voter_sets();
        absent.retain(|id| {
            let is_good =
                |node: &NodeId| holdings.get(node).is_some_and(|holding| holding.has(*id) == Has::Good);
            is_good(&peer)
                && !sets.is_empty()
                && sets.iter().all(|set| set.iter().filter(|node| is_good(node)).count() > set.len() / 2)
        });
        self.absent_from(driver, peer, absent).await
    }

    /// Returns those of some listed segments of which a peer has no file.
    async fn absent_from(
        &self,
        driver: &Driver,
        peer: NodeId,
        ids: Vec<SegmentId>,
    ) -> Result<Vec<SegmentId>, Failure> {
        let wants = ids.into_iter().filter_map(|id| segment_want(self.replica.manifest().entry(&id)?));
        let answers = stream::iter(wants).map(async |want| {
            match timeout(ANSWER, driver.is_absent_from(peer, &want)).await {
                Ok(answer) => answer.map(|is_absent| is_absent.then_some(want.id)),
                Err(_) => Err(Failure::NoProgress),
            }
        });
        answers.buffer_unordered(QUESTIONS_MAX).try_filter_map(|id| ready(Ok(id))).try_collect().await
    }

    /// Returns the holdings of the other members that have every committed file after an index.
    async fn holdings_after(&self, index: LogIndex) -> BTreeMap<NodeId, Holding> {
        let ask = async |one: MemberState| {
            let holding = self.holding_of(one.node, &one.member, &HoldingQuestion::default()).await?.holding;
            holding.has_all_after(index).then_some((one.node, holding))
        };
        let others = self.replica.group().members().into_iter().filter(|one| one.node != self.replica.node);
        join_all(others.map(ask)).await.into_iter().flatten().collect()
    }
}
