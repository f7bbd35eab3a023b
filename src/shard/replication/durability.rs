//! Counts the nodes on which segments have landed, by their announcements.

use std::collections::BTreeMap;

use super::state::Replication;
use crate::base::ids::{LogIndex, Nanos, NodeId, SegmentId};
use crate::shard::types::change::{Committed, Durability};
use crate::uring::deadline;

impl Replication {
    /// Waits until the segments have landed on as many nodes as the level asks for.
    pub(crate) async fn wait_landed(
        &self,
        index: LogIndex,
        segments: Vec<SegmentId>,
        durability: Durability,
        until: Nanos,
    ) -> Committed {
        let is_reached = || self.has_reached(durability, &segments);
        let reached =
            deadline(until, self.replica.changed.until(|| is_reached().then_some(()))).await.is_ok();
        let members = self.replica.members();
        // The files exist on this node, although a moment may pass until they count as landed.
        let landed = self.landed_on(&members, &segments).max(u32::from(!segments.is_empty()));
        Committed { index, landed, replicas: count(&members), reached, segments }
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
    pub(crate) fn behind(&self, index: LogIndex) -> BTreeMap<NodeId, LogIndex> {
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

fn count(nodes: &[NodeId]) -> u32 {
    u32::try_from(nodes.len()).unwrap_or(u32::MAX)
}
