//! Growing files in a recovery. Their bytes are outside of the logs, so the furthest copy of each is chosen by itself,
//! as a new writer would choose it. A copy with bytes that the new generation lacks is reported, and never cut.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::taken::Extent;
use crate::base::config::NodeConfig;
use crate::base::ids::{LogIndex, NodeId, ShardId};
use crate::node::offline::growing::{StoppedCopy, StoppedShard};
use crate::node::offline::stopped_root::RootError;
use crate::shard::growing::sealed_history;
use crate::state::growing_rules::{Ballot, History, Listing, TailRecord};
use crate::state::manifest::State;

/// Reason for a copy in the quarantine.
pub(crate) const LEFT: &str =
    "the cluster was recovered without appends that this node had, which may be acknowledged";

/// Growing file in a recovery.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct RecoveryFile {
    /// Shard of the file.
    pub shard: ShardId,
    /// Path of the file.
    pub path: String,
    /// Number of bytes that are taken over. `None` if the generation lacks the file, or did not tell.
    pub bytes: Option<u64>,
    /// Root whose copy is taken over. `None` if no given root has one, or if the recovery was on another node.
    pub root: Option<PathBuf>,
    /// Copies with bytes that are not taken over. These may be acknowledged appends.
    pub further: Vec<FurtherCopy>,
}

/// Copy of a growing file with bytes that a recovery does not take over.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct FurtherCopy {
    /// Member that has answered with the copy.
    pub node: Option<NodeId>,
    /// Root with the record of the copy, if no member has answered with it.
    pub root: Option<PathBuf>,
    /// Length of the copy.
    pub bytes: u64,
}

/// Decisions about the growing files of one shard.
pub(crate) struct Plan {
    shard: ShardId,
    own: StoppedShard,
    files: BTreeMap<String, Planned>,
}

/// Decision about one path.
#[derive(Default)]
struct Planned {
    /// Extent that the generation has. `None` if it has no such growing file.
    taken: Option<Extent>,
    best: Option<StoppedCopy>,
    /// Copy of the recovered node, and whether it has to go to the quarantine.
    own: Option<(StoppedCopy, bool)>,
    further: Vec<FurtherCopy>,
}

impl Plan {
    /// Compares the copies on all roots, and those of members that answered, with a manifest whose log ends at `end`.
    /// The manifest gets the files whose openings its log lacks. No root is changed.
    pub(crate) async fn new(
        config: &NodeConfig,
        roots: &[PathBuf],
        shard: ShardId,
        end: LogIndex,
        state: &mut State,
        answered: &[(NodeId, Extent)],
    ) -> Result<Self, RootError> {
        let own = StoppedShard::own(config, shard);
        let mut copies: BTreeMap<String, Vec<StoppedCopy>> = BTreeMap::new();
        // Of equal copies the last one is chosen, so the node's own one is the last.
        for root in roots.iter().map(|root| StoppedShard::copied(root, shard)).chain([own.clone()]) {
            for copy in root.copies().await? {
                copies.entry(copy.record.path.clone()).or_default().push(copy);
            }
        }
        let answered = || answered.iter().filter(|(_, extent)| extent.shard == shard);
        let listed = state.all_growing().map(|file| &file.path);
        for path in listed.chain(answered().map(|(_, extent)| &extent.path)) {
            copies.entry(path.clone()).or_default();
        }
        let mut files = BTreeMap::new();
        for (path, copies) in copies {
            let mut planned = choose(shard, &path, &copies, end, state);
            for copy in copies {
                let extent = Extent::of(shard, &copy);
                let is_further = is_further(&extent, planned.taken.as_ref(), end, Some(state));
                if is_further {
                    let root = Some(copy.shard.root.clone());
                    let bytes = extent.history.len();
                    planned.further.push(FurtherCopy { node: None, root, bytes });
                }
                // A later file of the path may replace this one without the segment that it had become.
                let is_other = planned.taken.as_ref().is_some_and(|taken| !taken.is_same_file(&extent));
                if copy.shard == own {
                    let is_damaged = !copy.is_whole && planned.taken.is_some();
                    planned.own = Some((copy, is_further || is_other || is_damaged));
                }
            }
            files.insert(path, planned);
        }
        for (node, extent) in answered() {
            let planned = files.entry(extent.path.clone()).or_default();
            if is_further(extent, planned.taken.as_ref(), end, Some(state)) {
                planned.further.push(FurtherCopy {
                    node: Some(*node),
                    root: None,
                    bytes: extent.history.len(),
                });
            }
        }
        Ok(Self { shard, own, files })
    }

    /// Gives the node's root the chosen copies, and returns their extents. The call can be repeated.
    pub(crate) async fn carry_out(self) -> Result<Vec<Extent>, RootError> {
        let mut extents = Vec::new();
        for (path, Planned { taken, best, own, .. }) in self.files {
            let own = match own {
                Some((own, true)) => own.set_aside(LEFT).await.map(|()| None)?,
                own => own.map(|(own, _)| own),
            };
            let Some(taken) = taken else { continue };
            let mut record = best.as_ref().map_or_else(|| empty_record(path), |best| best.record.clone());
            // This copy is all that the generation has, so its promise counts.
            let listing = record.listing.unwrap_or_default();
            record.listing = taken.id.map(|id| Listing { id, is_partial: false, ..listing });
            let promised = own.as_ref().map_or(Ballot::default(), |own| own.record.copy.promised);
            record.copy.promised = record.copy.promised.max(promised);
            match best.as_ref().filter(|best| best.shard == self.own) {
                Some(best) if best.record == record => {}
                Some(best) => best.rewrite(&record).await?,
                None => self.own.put(&record, best.as_ref(), own.as_ref()).await?,
            }
            extents.push(taken);
        }
        Ok(extents)
    }

    /// Returns the files that are taken over, and those of which something is not.
    pub(crate) fn report(self) -> impl Iterator<Item = RecoveryFile> {
        let shard = self.shard;
        let files = self.files.into_iter().filter(|(_, one)| one.taken.is_some() || !one.further.is_empty());
        files.map(move |(path, Planned { taken, best, further, .. })| {
            let bytes = taken.map(|taken| taken.history.len());
            let root = best.map(|best| best.shard.root);
            RecoveryFile { shard, path, bytes, root, further }
        })
    }
}

/// Chooses the file that a path has in the new generation, and its furthest copy.
fn choose(shard: ShardId, path: &str, copies: &[StoppedCopy], end: LogIndex, state: &mut State) -> Planned {
    let unknown = copies.iter().filter(|copy| copy.id().is_some_and(|id| id > end));
    if let Some(copy) = unknown.max_by_key(|copy| (copy.id(), copy.record.copy.promised)) {
        let Ballot { epoch, node } = copy.record.copy.promised;
        let Listing { id, is_owned, .. } = copy.record.listing.unwrap_or_default();
        state.list_recovered(path, id, epoch, node, is_owned);
    }
    let id = state.growing(path).map(|file| file.id);
    let is_candidate = |copy: &&StoppedCopy| match copy.id() {
        Some(own) => Some(own) == id,
        None => state.by_path(path).is_none() && *copy.history() != History::default(),
    };
    let whole = copies.iter().filter(is_candidate).filter(|copy| copy.is_whole);
    let best = whole.max_by_key(|copy| copy.history().rank()).cloned();
    let history = best.as_ref().map(|best| best.history().clone()).or(id.map(|_| History::default()));
    let taken = history.map(|history| Extent { shard, path: path.to_owned(), id, history });
    Planned { taken, best, ..Planned::default() }
}

/// Returns whether a copy has bytes that a generation lacks, and that a writer may have acknowledged. The generation
/// has taken over `taken` under the copy's path, and a log up to `end`.
pub(crate) fn is_further(
    copy: &Extent,
    taken: Option<&Extent>,
    end: LogIndex,
    state: Option<&State>,
) -> bool {
    if let Some(taken) = taken.filter(|taken| taken.is_same_file(copy)) {
        return copy.history.exceeds(&taken.history);
    }
    match (copy.id, state.and_then(|state| state.by_path(&copy.path))) {
        // The log has the end of every file that it has opened and no longer lists.
        (Some(id), _) => id > end && !copy.history.is_empty(),
        (None, Some(entry)) => match sealed_history(entry) {
            Some(sealed) => copy.history.exceeds(&sealed),
            None => copy.history.len() > entry.bytes,
        },
        (None, None) => !copy.history.is_empty(),
    }
}

fn empty_record(path: String) -> TailRecord {
    let copy = crate::state::growing_rules::Copy::default();
    TailRecord { number: 1, copy, is_writer: false, path, last_bytes: Vec::new(), listing: None }
}
