//! Checks at each deletion of a file, and at each removal of a node, that committed bytes keep a good copy.
//!
//! The checker reads the disks, and asks no node. A file that a fault has left without a good copy is excused.
//! An object keeps its content through renames and copies, and so its excuse.

use std::collections::{BTreeMap, BTreeSet};

use ringway::cluster::ReplicaState;
use ringway::limits::INLINE_FILE_BYTES_MAX;
use ringway::manifest::{VERSIONS_PREFIX, is_hidden};
use ringway::segment::{RelativePath, SegmentVersion, may_be_draft_for};
use ringway::status::GroupId;
use ringway::{Digest, LogIndex, Nanos, NodeId, SegmentId, ShardId};

use crate::nodes::checks::{Found, is_object};
use crate::nodes::host::ROOT;
use crate::nodes::ledger::root_of;
use crate::nodes::tails::{file_at, found, tails_folder};

use super::faults::Span;
use super::growing::SHARD;
use super::growing::ledger::{Listing, bytes_of};
use super::run::Run;

/// Folders in which a file counts as a copy. The trash, the quarantine and unfinished files do not.
const PLACES: [&str; 4] = ["/segments/", "/drafts/", "/pins/", "/tails/"];

/// Id, root digest and size of a segment.
pub type Segment = (SegmentId, Digest, u64);

#[derive(Default)]
pub struct Copies {
    /// Last entry of each log that `live` shows.
    read_to: BTreeMap<GroupId, LogIndex>,
    live: BTreeMap<ShardId, BTreeMap<String, Segment>>,
    excused: BTreeSet<(ShardId, SegmentId)>,
    /// Nodes that the cluster had at the last look.
    members: Vec<NodeId>,
    members_at: LogIndex,
    /// Nodes that have ever lost files, with the time of the last loss.
    damaged: BTreeMap<NodeId, Nanos>,
    /// Contents whose files a fault has removed. One such fault may strike all nodes.
    pub removed: BTreeSet<(NodeId, Digest)>,
    /// Ids that each content of an object has had, the oldest first.
    heirs: BTreeMap<(ShardId, Digest), Vec<SegmentId>>,
    /// Objects that were named or acknowledged since the last step.
    pub named: Vec<(ShardId, SegmentId)>,
    /// Number of deletions of a committed content.
    pub checked: u64,
}

/// State of the best copy of a content.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Best {
    None,
    /// The copy has rotted, and no node may know that.
    Rotten,
    Good,
}

impl Copies {
    pub fn paths(&self, shard: ShardId) -> impl Iterator<Item = &String> {
        self.live.get(&shard).into_iter().flat_map(BTreeMap::keys)
    }

    /// Returns the root digest of a registered path.
    pub fn root(&self, shard: ShardId, path: &str) -> Option<Digest> {
        Some(self.live.get(&shard)?.get(path)?.1)
    }

    pub fn is_excused(&self, shard: ShardId, id: SegmentId) -> bool {
        self.excused.contains(&(shard, id))
    }

    pub fn is_due(&self, shard: ShardId, id: SegmentId) -> bool {
        self.due(shard).iter().any(|(_, one)| one.0 == id)
    }

    /// Returns whether a fault may have taken from a node a content that exists since this time.
    pub fn may_have_lost(&self, node: NodeId, root: Digest, time: Nanos) -> bool {
        self.damaged.get(&node) >= Some(&time) || self.removed.contains(&(node, root))
    }

    /// Returns the paths of the excused files that are no versions of keys.
    pub fn excused_paths(&self, shard: ShardId) -> Vec<String> {
        self.excused(shard, false).map(|(path, _)| path.clone()).collect()
    }

    pub fn excused_versions(&self, shard: ShardId) -> Vec<SegmentId> {
        self.excused(shard, true).map(|(_, (id, ..))| *id).collect()
    }

    fn excused(&self, shard: ShardId, versions: bool) -> impl Iterator<Item = (&String, &Segment)> {
        let live = self.live.get(&shard).into_iter().flatten();
        live.filter(move |(path, (id, ..))| {
            self.is_excused(shard, *id) && path.starts_with(VERSIONS_PREFIX) == versions
        })
    }

    /// Returns the segments that have to keep a copy. No client was told of a hidden one.
    fn due(&self, shard: ShardId) -> Vec<(String, Segment)> {
        let live = self.live.get(&shard).into_iter().flatten();
        let due = live.filter(|(path, (id, ..))| !self.is_excused(shard, *id) && !is_hidden(path));
        due.map(|(path, segment)| (path.clone(), *segment)).collect()
    }
}

impl Run {
    pub fn step_copies(&mut self) -> Result<(), Found> {
        self.read_logs();
        // After a loss, an engine may itself replace the last copy of a file, and then fail to register its own.
        for (shard, path) in std::mem::take(&mut self.cluster.ledger.displaced) {
            let mut due = self.copies.due(shard);
            due.retain(|(other, _)| *other == path && !self.copies.damaged.is_empty());
            self.excuse(shard, due);
        }
        for node in self.cluster.nodes() {
            let deleted = self.cluster.sim.host(node).deleted.replace(Vec::new()).unwrap_or_default();
            let mut lost: BTreeMap<ShardId, BTreeSet<Digest>> = BTreeMap::new();
            let cuts = self.cluster.shape.cut_shard().map(|shard| shard.group().folder());
            let counts = |name: &str| was_copy(name) && cuts.as_ref().is_none_or(|cuts| !name.contains(cuts));
            for (name, mut content) in deleted.into_iter().filter(|(name, _)| counts(name)) {
                let shard =
                    self.cluster.shards().into_iter().find(|shard| name.contains(&shard.group().folder()));
                let (shard, mut bytes) =
                    (shard.expect("copies are in shards"), vec![0; content.bytes() as usize]);
                if content.read(0, &mut bytes, false).is_ok() {
                    lost.entry(shard).or_default().insert(root_of(&bytes));
                    self.check_growing(&format!("node {node} has deleted {name}"), &bytes)?;
                }
            }
            for (shard, roots) in lost {
                let due: Vec<_> =
                    self.copies.due(shard).into_iter().filter(|(_, one)| roots.contains(&one.1)).collect();
                let after = format!("node {node} has deleted its copy");
                self.check_kept(shard, due.clone(), &after)?;
                self.check_majority(shard, &due, &after)?;
            }
        }
        for (shard, id) in std::mem::take(&mut self.copies.named) {
            // A voter may have left in the same step.
            self.count_voters(shard);
            let mut due = self.copies.due(shard);
            due.retain(|(_, one)| one.0 == id);
            self.check_majority(shard, &due, "a name is committed")?;
        }
        self.check_members()
    }

    /// Takes the new entries of the logs. The origin of one may have lost its file between the proposal and the commit.
    fn read_logs(&mut self) {
        for shard in self.cluster.shards() {
            let (group, checks, mut new) = (shard.group(), self.cluster.checks.borrow(), Vec::new());
            let Copies { read_to, live, .. } = &mut self.copies;
            let (read_to, live) = (read_to.entry(group).or_default(), live.entry(shard).or_default());
            for ((_, index), facts) in
                checks.log.range((group, LogIndex(read_to.0 + 1))..=(group, LogIndex(u64::MAX)))
            {
                *read_to = *index;
                for fact in facts {
                    live.remove(&fact.path);
                    live.extend(fact.content.map(|segment| (fact.path.clone(), segment)));
                    new.extend(fact.content.map(|segment| (fact.path.clone(), segment)));
                }
            }
            drop(checks);
            for (_, (id, root, _)) in new.iter().filter(|(path, one)| is_object(path) && one.2 > 0) {
                let Copies { heirs, excused, named, .. } = &mut self.copies;
                let earlier = heirs.entry((shard, *root)).or_default();
                if earlier.iter().any(|source| excused.contains(&(shard, *source))) {
                    excused.insert((shard, *id));
                }
                earlier.push(*id);
                named.push((shard, *id));
            }
            let sealed = &mut self.cluster.ledger.sealed;
            // Faults damage only the files that this list has.
            for (path, _) in new.iter().filter(|(path, _)| path.starts_with(VERSIONS_PREFIX)) {
                sealed.entry((shard, path.clone())).or_default();
            }
            new.retain(|(path, _)| {
                let sealers = sealed.get(&(shard, path.clone()));
                sealers.into_iter().flatten().any(|(node, _)| self.copies.damaged.contains_key(node))
            });
            self.excuse(shard, new);
        }
    }

    /// Checks the files when a node is removed. A node that may not have answered is removed as the operator has asked.
    fn check_members(&mut self) -> Result<(), Found> {
        let Some(state) = self.cluster.state() else { return Ok(()) };
        // After a start of all nodes, their states go through earlier members again.
        if state.borrow().applied() < self.copies.members_at {
            return Ok(());
        }
        self.copies.members_at = state.borrow().applied();
        let members: Vec<NodeId> = state.borrow().nodes().map(|node| node.record.id).collect();
        let before = std::mem::replace(&mut self.copies.members, members);
        let is_gone = |node: &NodeId| !self.copies.members.contains(node) && self.orders.away == Some(*node);
        let Some(gone) = before.into_iter().find(is_gone) else { return Ok(()) };
        for shard in self.cluster.shards() {
            match !self.spans.iter().any(Span::may_silence) {
                true => self.check_kept(shard, self.copies.due(shard), &format!("node {gone} is removed"))?,
                false => self.excuse(shard, self.copies.due(shard)),
            }
        }
        Ok(())
    }

    /// Excuses the files that are without a good copy after a node's loss.
    pub fn excuse_lost(&mut self, node: NodeId) {
        self.copies.damaged.insert(node, self.cluster.sim.now());
        self.read_logs();
        self.cluster.shards().into_iter().for_each(|shard| self.excuse(shard, self.copies.due(shard)));
    }

    /// Excuses the files of which the holders have only rotten copies. The last good one may have gone without a
    /// deletion: an engine's own file stays on a node that gives its shard up.
    pub fn excuse_rotten(&mut self, shard: ShardId) {
        let due = self.copies.due(shard);
        let best = self.best_copies(shard, &self.cluster.holders(shard), &due, false);
        let rotten = due.into_iter().zip(best).filter(|(_, best)| *best == Best::Rotten);
        self.copies.excused.extend(rotten.map(|((_, (id, ..)), _)| (shard, id)));
    }

    fn excuse(&mut self, shard: ShardId, segments: Vec<(String, Segment)>) {
        // A node that runs may have had the word of the other holders before their loss.
        let state = self.cluster.state();
        let deletes = |node: &NodeId| {
            let copy = state.as_ref().and_then(|state| state.borrow().copy(*node, shard));
            copy == Some(ReplicaState::Deleting) && self.cluster.host(*node).engine().is_some()
        };
        // A node that has left, or was left out, may not get the shard again. It keeps its files for the operator then.
        let is_left_out = |node: &NodeId| {
            let was_away = self.recoveries > 0 || self.orders.leavers.contains(node);
            let is_lost = self.recovery.as_ref().is_some_and(|one| one.lost.contains(node));
            self.is_placed() && (is_lost || (was_away && !self.cluster.holders(shard).contains(node)))
        };
        let keeps = |node: &NodeId| !deletes(node) && !is_left_out(node);
        let keepers: Vec<NodeId> = self.keepers(shard).into_iter().filter(keeps).collect();
        let best = self.best_copies(shard, &keepers, &segments, false);
        for ((path, (id, ..)), _) in segments.into_iter().zip(best).filter(|(_, best)| *best < Best::Good) {
            self.tell(format_args!("{path} of shard {shard} may be lost"));
            self.copies.excused.insert((shard, id));
        }
    }

    fn check_kept(
        &mut self,
        shard: ShardId,
        segments: Vec<(String, Segment)>,
        after: &str,
    ) -> Result<(), Found> {
        let keepers = self.keepers(shard);
        let best = self.best_copies(shard, &keepers, &segments, true);
        self.copies.checked += segments.len() as u64;
        for ((path, segment), best) in segments.into_iter().zip(best) {
            let may_be_logged = |node: &NodeId| self.may_have_logged(*node, shard, &path, &segment);
            if best == Best::Rotten {
                self.copies.excused.insert((shard, segment.0));
            } else if best == Best::None && !keepers.iter().any(may_be_logged) {
                return Err(found(
                    "last_copy",
                    format!("{after}, and {keepers:?} lack {path} of shard {shard}"),
                ));
            }
        }
        Ok(())
    }

    /// Returns whether a node's log may have a content. That of an object may be in the entry of a source.
    pub fn may_have_logged(&self, node: NodeId, shard: ShardId, path: &str, segment: &Segment) -> bool {
        let (id, root, bytes) = segment;
        let mut ids = self.copies.heirs.get(&(shard, *root)).into_iter().flatten().chain([id]);
        let has_entry = self.cluster.host(node).engine().is_none()
            || self
                .cluster
                .shard(node, shard)
                .is_some_and(|shard| ids.any(|id| shard.group().has_files(id.index)));
        (*bytes <= INLINE_FILE_BYTES_MAX && has_entry) || (*bytes == 0 && is_object(path))
    }

    /// Checks the growing files whose acknowledged bytes a deleted content had.
    fn check_growing(&mut self, after: &str, deleted: &[u8]) -> Result<(), Found> {
        for path in self.paths() {
            let ledger = self.ledger.borrow();
            let records = ledger.due(ledger.present(path))?;
            let first = bytes_of(&records[..records.len().min(1)]);
            let is_concerned = !first.is_empty() && deleted.starts_with(&first);
            if !is_concerned || !matches!(ledger.listing(path), Listing::Growing(_)) {
                continue;
            }
            // A node that is down may have the last bytes in its record only.
            let (due, keepers) = (bytes_of(records), self.keepers(SHARD));
            let has = |node: &NodeId| {
                let host = self.cluster.sim.host(*node);
                let mut names = host.disk.paths(&tails_folder()).into_iter().chain([file_at(path)]);
                self.cluster.shard(*node, SHARD).is_none() && self.cluster.holders(SHARD).contains(node)
                    || names.any(|name| host.disk.file(&name).is_some_and(|copy| copy.starts_with(&due)))
            };
            if !keepers.iter().any(has) {
                return Err(found("last_copy", format!("{after}, and {keepers:?} lack bytes of {path}")));
            }
        }
        Ok(())
    }

    /// Returns the members that have not begun to delete a shard.
    fn keepers(&self, shard: ShardId) -> Vec<NodeId> {
        let marker = format!("{}/{}/elsewhere", self.cluster.shape.root(), shard.group().folder());
        let keeps = |node: &NodeId| {
            let is_removed = self.orders.away == Some(*node) && !self.copies.members.contains(node);
            !is_removed && self.cluster.sim.host(*node).disk.absolute(marker.as_bytes()).is_err()
        };
        self.cluster.nodes().into_iter().filter(keeps).collect()
    }

    /// Returns the best copy of each segment. With `counts_sources`, the copy of an object may have any name.
    pub fn best_copies(
        &self,
        shard: ShardId,
        nodes: &[NodeId],
        segments: &[(String, Segment)],
        counts_sources: bool,
    ) -> Vec<Best> {
        let mut best = vec![Best::None; segments.len()];
        for node in nodes {
            if best.iter().all(|best| *best == Best::Good) {
                break;
            }
            let applied = self.cluster.shard(*node, shard).map(|one| one.group().state().applied());
            let disk = &self.cluster.sim.host(*node).disk;
            for name in
                disk.paths(&format!("{ROOT}/{}", shard.group().folder())).iter().filter(|name| is_copy(name))
            {
                let Ok(inode) = disk.absolute(name.as_bytes()) else { continue };
                let (bytes, mut root) = (disk.stat(inode).bytes, None);
                let open = segments.iter().zip(&mut best).filter(|((path, one), best)| {
                    let may_be_source = counts_sources && is_object(path);
                    // A node that does not know of a loss removes the draft from which the lost file has landed.
                    let is_spent = !counts_sources
                        && name.contains("/drafts/")
                        && self.copies.removed.contains(&(*node, one.1));
                    // A node that lacks an object's entry has an earlier object under that name, and may remove it.
                    let is_earlier = !counts_sources
                        && is_object(path)
                        && name.contains("/segments/")
                        && applied.is_some_and(|applied| applied < one.0.index);
                    !is_spent
                        && !is_earlier
                        && one.2 == bytes
                        && **best < Best::Good
                        && (may_be_source || belongs(name, path, one))
                });
                for ((path, (_, wanted, _)), best) in open {
                    if self.cluster.ledger.rotten_files.contains(&(*node, disk.serial(inode))) {
                        // A rotten object may have got another name since.
                        let is_its = is_object(path)
                            || self.cluster.ledger.rotten.contains(&(*node, shard, path.clone()));
                        *best = if is_its { Best::Rotten } else { *best };
                    } else if *root.get_or_insert_with(|| disk.file(name).map(|bytes| root_of(&bytes)))
                        == Some(*wanted)
                    {
                        *best = Best::Good;
                    }
                }
            }
        }
        best
    }
}

pub fn is_copy(name: &str) -> bool {
    !name.ends_with('/') && PLACES.iter().any(|place| name.contains(place)) && !name.contains("/trash/")
}

/// Returns whether a deleted file was a copy. A removed or replaced replica moves to the staging folder first.
fn was_copy(name: &str) -> bool {
    is_copy(name) || name.contains("/staging/gone-") || name.contains("/staging/swap-")
}

/// Returns whether a file may be the copy of a segment. The equal content of another segment repairs nothing.
fn belongs(name: &str, path: &str, segment: &Segment) -> bool {
    let (id, root, bytes) = segment;
    let last = name.rsplit('/').next().unwrap_or(name);
    let is_for_other = || RelativePath::parse(path).is_ok_and(|path| !may_be_draft_for(last, &path));
    match (name.split_once("/segments/"), SegmentVersion::parse(last)) {
        (Some((_, own)), _) => own == path,
        (None, None) if last.starts_with("draft-") && is_for_other() => false,
        // The folder of growing files has empty markers.
        (None, pin) => pin.map_or(*bytes > 0, |pin| (pin.id, pin.root) == (*id, *root)),
    }
}
