//! Counts the nodes on which segments have landed, by their announcements.

use std::collections::{BTreeMap, BTreeSet};

use super::state::Replication;
use crate::base::ids::{LogIndex, Nanos, NodeId, SegmentId};
use crate::shard::types::change::{Committed, Durability};
use crate::uring;

/// Rate at which a slow disk is read.
const HASHED_BYTES_A_SECOND_MIN: u64 = 100 << 20;

impl Replication {
    /// Waits until each segment has this durability. Returns the position of the first one without it, after a whole
    /// time-out without progress. A member that works through earlier entries makes progress too.
    pub(crate) async fn wait_while_bytes_move(
        &self,
        ids: &[SegmentId],
        durability: Durability,
        timeout: Nanos,
    ) -> Result<(), usize> {
        let _impatience = self.hurry_for(ids, durability);
        let stats = self.stats();
        let moved = || stats.bytes_served.get() + stats.bytes_fetched.get();
        let mut done = 0;
        let mut most = None;
        let first = moved();
        let index = ids.iter().map(|id| id.index).max().unwrap_or_default();
        loop {
            let before = (done, moved());
            let behind = self.behind(index);
            let all = self.replica.changed.until(|| {
                done += ids[done..].iter().take_while(|id| self.has_reached(durability, &[**id])).count();
                (done == ids.len()).then_some(())
            });
            if uring::timeout(timeout, all).await.is_ok() {
                return Ok(());
            }
            // The counters include other files, whose traffic must not prolong the wait for ever.
            let most = *most.get_or_insert_with(|| moved() - first + self.bytes_to_move(ids));
            let catches_up = (self.behind(index).iter())
                .any(|(node, installed)| behind.get(node).is_some_and(|then| then < installed));
            if done == before.0 && !catches_up && (moved() == before.1 || moved() - first > most) {
                return Err(done);
            }
        }
    }

    /// Returns the bytes that bring these segments, and the hidden ones beside them, to all members.
    fn bytes_to_move(&self, ids: &[SegmentId]) -> u64 {
        let state = self.replica.manifest();
        let entries = ids.iter().filter_map(|id| state.entry(id)).chain(state.hidden());
        entries.map(|entry| entry.bytes).sum::<u64>() * self.replica.members().len() as u64
    }

    /// Returns the outcome of the batch at an index, with the copies that are known now.
    pub(crate) fn outcome(&self, index: LogIndex, segments: Vec<SegmentId>, reached: bool) -> Committed {
        let members = self.replica.members();
        // The files exist on this node, although a moment may pass until they count as landed.
        let landed = self.landed_on(&members, &segments).max(u32::from(!segments.is_empty()));
        Committed { index, landed, replicas: count(&members), reached, segments }
    }

    /// Returns this node's registered segments up to an index that no majority has announced.
    pub(crate) fn own_without_majority(&self, to: LogIndex) -> Vec<SegmentId> {
        // Only the entries need a look that a majority has not installed.
        let installed = |node: NodeId| match self.driver() {
            _ if node == self.replica.node => self.watermarks().installed,
            Some(driver) => driver
                .with_sources(|sources| sources.announced(node).map(|told| told.installed))
                .unwrap_or_default(),
            None => LogIndex(0),
        };
        let of_majority = |set: BTreeSet<NodeId>| {
            let mut indexes = Vec::from_iter(set.into_iter().map(installed));
            indexes.sort_unstable();
            indexes.get(indexes.len().saturating_sub(1) / 2).copied().unwrap_or_default()
        };
        let index = self.replica.group().voter_sets().into_iter().map(of_majority).min().unwrap_or_default();
        let mut own: Vec<SegmentId> = {
            let state = self.replica.manifest();
            let later = state.entries(Some(SegmentId { index, ordinal: u32::MAX }));
            let due = later.take_while(|entry| entry.id.index <= to);
            let own = due.filter(|entry| entry.origin == self.replica.node && !entry.is_hidden());
            own.map(|entry| entry.id).collect()
        };
        own.retain(|id| !self.has_reached(Durability::LandedQuorum, &[*id]));
        own
    }

    /// Returns whether the segments have this durability now. The shard may move during a wait, and a node that has
    /// left it lands nothing.
    pub(crate) fn has_reached(&self, durability: Durability, segments: &[SegmentId]) -> bool {
        match durability {
            Durability::Committed => true,
            Durability::Landed(wanted) => {
                let members = self.replica.members();
                self.landed_on(&members, segments) >= wanted.min(count(&members).max(1))
            }
            Durability::LandedQuorum => {
                let sets = self.replica.group().voter_sets();
                let has_most = |set: Vec<_>| self.landed_on(&set, segments) > count(&set) / 2;
                !sets.is_empty() && sets.into_iter().map(Vec::from_iter).all(has_most)
            }
        }
    }

    /// Returns the number of these members on which all of the segments have landed.
    pub(crate) fn landed_on(&self, members: &[NodeId], segments: &[SegmentId]) -> u32 {
        let Some(driver) = self.driver() else { return 0 };
        let holds = |node: &&NodeId| {
            if **node == self.replica.node {
                let installed = self.installed();
                return segments.iter().all(|id| installed.holds(*id));
            }
            driver.with_sources(|sources| {
                sources.announced(**node).is_some_and(|told| segments.iter().all(|id| told.holds(*id)))
            })
        };
        u32::try_from(members.iter().filter(holds).count()).unwrap_or(u32::MAX)
    }

    /// Returns the installed index of each other member that lacks entries before this one. Its announcements may not
    /// reach that far, even if it has the entry's segments.
    fn behind(&self, index: LogIndex) -> BTreeMap<NodeId, LogIndex> {
        let Some(driver) = self.driver() else { return BTreeMap::new() };
        driver.with_sources(|sources| {
            let installed =
                sources.nodes().filter_map(|node| Some((node, sources.announced(node)?.installed)));
            installed.filter(|(_, installed)| installed.0.saturating_add(1) < index.0).collect()
        })
    }

    /// Returns whether a majority of the voters has announced each of these segments, without this node.
    pub(super) fn have_others(&self, ids: &[SegmentId]) -> bool {
        let (Some(driver), sets) = (self.driver(), self.replica.group().voter_sets()) else {
            return false;
        };
        driver.with_sources(|sources| {
            let has = |node: &NodeId, id| sources.announced(*node).is_some_and(|told| told.holds(id));
            let is_safe = |id: &SegmentId| {
                sets.iter().all(|set| {
                    set.iter().filter(|node| **node != self.replica.node && has(node, *id)).count()
                        > set.len() / 2
                })
            };
            ids.iter().all(is_safe)
        })
    }
}

/// Returns the time in which a slow disk reads or flushes so many bytes. No bytes move between the nodes meanwhile.
pub(crate) fn time_to_hash(bytes: u64) -> Nanos {
    Nanos::from_secs(bytes / HASHED_BYTES_A_SECOND_MIN)
}

fn count(nodes: &[NodeId]) -> u32 {
    u32::try_from(nodes.len()).unwrap_or(u32::MAX)
}
