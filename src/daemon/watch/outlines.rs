//! Gives a shard's directory the links and the empty folders of the outlines in its manifest, and removes them again.
//!
//! An outline belongs to the node that has registered it, as a file does. A watcher lands its own outline once, after a
//! restore or the loss of its disk. From then on its directory decides (`own_outline`).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::fs;
use std::io::{self, Read};
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::BARRIER_TIMEOUT;
use super::folder_modes::close_folders;
use crate::base::ids::{NodeId, ShardId};
use crate::base::job::Job;
use crate::base::problems::{Problem, ProblemKind, ProblemReporter};
use crate::flows::cut_format::saved::has_cuts;
use crate::handles::engine::Engine;
use crate::handles::shard::Shard;
use crate::shard::types::lookup::{SegmentFilter, SegmentInfo};
use crate::shard::types::presence::ShardError;
use crate::shard::types::reply::NoAnswer;
use crate::store::blocking::new_file::replace_durably;
use crate::store::blocking::outline::{Outline, Shape};
use crate::store::blocking::paths::folders;
use crate::store::blocking::placer::FilePlacer;

/// Shortest interval between two checks of a shard.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Interval for each shard and for each entry, which is some hundred times the cost of its check.
const INTERVAL_EACH: Duration = Duration::from_millis(10);
const INTERVAL_MAX: Duration = Duration::from_secs(600);
/// Delay before entries are checked again that have just changed. The store removes a folder with its last file.
const RECHECK_DELAY: Duration = Duration::from_secs(2);

pub(super) type Failure = Box<dyn std::error::Error>;
type Entries = BTreeSet<(String, Shape)>;

/// Record in `.ringway`, so that it is lost with the directory's disk.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Default)]
pub(super) struct Memory {
    /// Entries that this node may have made for other nodes.
    pub(super) landed: Entries,
    /// Own outlines that the directory has had.
    pub(super) own: BTreeSet<String>,
    /// Folders that have had entries of other nodes. Such a folder is no work of the engine here when it is left empty.
    pub(super) foreign_folders: BTreeSet<String>,
}

/// Outlines of one shard on this node.
pub(super) struct Outlines {
    pub(super) shard: Shard,
    /// This node, if it watches the directory.
    watcher: Option<NodeId>,
    /// Nodes that have watched it before, and whose outlines count as this node's own.
    former: BTreeSet<u64>,
    /// Folders and links of the last scan.
    pub(super) last_shapes: BTreeMap<String, Shape>,
    pub(super) memory: Memory,
    /// Paths and origins of the outlines that were read. `None` while the manifest may have others.
    pub(super) listed: Option<Vec<(String, NodeId)>>,
    pub(super) own: Outline,
    foreign: Entries,
    /// Paths at which the directory differs from `own`, and since when.
    pub(super) differing: BTreeMap<String, Instant>,
    check_at: Instant,
    /// Whether the modes of the folders were compared with the labels of their files, and the problem of that.
    has_closed_folders: bool,
    open_folders: ProblemReporter,
    reporter: ProblemReporter,
}

/// Starts the job that lands the outlines of the shards without a watcher.
pub(super) fn start(engine: &Engine, watched: &BTreeSet<u32>) -> io::Result<Job> {
    let ids = (0..engine.config().shards).filter(|id| !watched.contains(id));
    let shards = ids.filter_map(|id| engine.shard(ShardId(id)).ok());
    let mut all: Vec<Outlines> = shards.map(|shard| Outlines::new(engine, shard, false)).collect();
    let engine = engine.clone();
    Job::periodic("ringway-outline", interval_for(all.len()), move |signal| {
        if all.is_empty() || matches!(signal.wait(engine.admin().heard()), Some(Err(NoAnswer::Stopped))) {
            return ControlFlow::Break(());
        }
        for outlines in all.iter_mut().take_while(|_| !signal.is_stopped()) {
            outlines.follow();
        }
        ControlFlow::Continue(())
    })
}

fn interval_for(count: usize) -> Duration {
    INTERVAL_EACH.mul_f64(count as f64).clamp(INTERVAL_MIN, INTERVAL_MAX)
}

impl Outlines {
    pub(super) fn new(engine: &Engine, shard: Shard, is_watched: bool) -> Self {
        Self {
            shard,
            watcher: is_watched.then_some(engine.config().node),
            former: BTreeSet::new(),
            last_shapes: BTreeMap::new(),
            memory: Memory::default(),
            listed: None,
            own: Outline::default(),
            foreign: Entries::new(),
            differing: BTreeMap::new(),
            check_at: Instant::now(),
            has_closed_folders: is_watched,
            open_folders: engine.problem_reporter(),
            reporter: engine.problem_reporter(),
        }
    }

    /// Lands what has changed, and now and then what is missing. Returns whether the outlines have changed.
    pub(super) fn follow(&mut self) -> bool {
        let Some(found) = self.find() else { return false };
        if !self.has_closed_folders {
            let closed = close_folders(&self.shard);
            self.has_closed_folders = matches!(closed, Ok(true));
            self.open_folders.set(closed.err().map(|error| {
                let message = format!("a folder is more open than its original: {error}");
                let remedy = "let the node's user change its mode; the node tries again";
                Problem::new(ProblemKind::FileBlocked, message, remedy).in_shard(self.shard.id())
            }));
        }
        let is_new = self.listed != Some(names(&found));
        if !is_new && (self.memory.landed.is_empty() || Instant::now() < self.check_at) {
            return false;
        }
        let landed = match if is_new { self.read(found) } else { Ok(true) } {
            Ok(true) => self.land(),
            Ok(false) => return false,
            Err(error) => Err(error),
        };
        let problems = landed.unwrap_or_else(|error| {
            self.listed = None;
            vec![self.problem(&error)]
        });
        let longest = if is_new || !problems.is_empty() { RECHECK_DELAY } else { INTERVAL_MAX };
        self.check_at = Instant::now() + interval_for(self.foreign.len()).min(longest);
        self.reporter.set(problems);
        is_new
    }

    /// Makes the selected entries of this node's own outline again. Returns those that fail, with the reasons.
    pub(super) fn bring_back(&mut self, selects: &dyn Fn(&str) -> bool) -> io::Result<Vec<(String, String)>> {
        self.differing.clear();
        let is_missing = |path: &str| fs::symlink_metadata(self.shard.directory().join(path)).is_err();
        let mut placer = FilePlacer::open(self.shard.directory())?;
        let mut failed = Vec::new();
        for (path, shape) in self.own.0.iter().filter(|(path, _)| selects(path) && is_missing(path)) {
            failed.extend(
                placer.place_shape(path, shape, &|_| false).err().map(|why| (path.clone(), why.to_string())),
            );
        }
        placer.flush().map(|()| failed)
    }

    /// Changes the record, durably.
    pub(super) fn remember(&mut self, change: impl FnOnce(&mut Memory)) -> Result<(), Failure> {
        let mut memory = self.memory.clone();
        let record = self.record();
        change(&mut memory);
        if memory != self.memory {
            let stored = replace_durably(&record, &serde_json::to_vec(&memory)?, 0o600);
            stored.map_err(|error| format!("{}: {error}", record.display()))?;
            self.memory = memory;
        }
        Ok(())
    }

    /// Returns the paths of this node's own outlines.
    pub(super) fn own_paths(&self) -> BTreeSet<String> {
        let own = self.listed.iter().flatten().filter(|(_, origin)| self.is_own(*origin));
        own.map(|(path, _)| path.clone()).collect()
    }

    /// Takes the outlines of these nodes over.
    pub(super) fn take_over(&mut self, former: &BTreeSet<u64>) {
        if self.former != *former {
            // The directory has had their entries, so one that is missing now was deleted.
            let had =
                self.listed.take().into_iter().flatten().filter(|(_, origin)| former.contains(&origin.0));
            let _landed_again = self.remember(|memory| memory.own.extend(had.map(|(path, _)| path)));
            self.former.clone_from(former);
        }
    }

    fn is_own(&self, origin: NodeId) -> bool {
        Some(origin) == self.watcher || self.former.contains(&origin.0)
    }

    fn record(&self) -> PathBuf {
        self.shard.directory().with_file_name(".ringway").join("outlines.json")
    }

    /// Returns the outlines of the manifest, or `None` while the shard does not answer.
    fn find(&self) -> Option<Vec<SegmentInfo>> {
        match self.shard.find(SegmentFilter::prefix(Outline::PREFIX), None).or_elsewhere().wait() {
            Ok(found) => Some(found.segments),
            Err(ShardError::Elsewhere(holders)) if holders.is_away() => Some(Vec::new()),
            Err(_) => None,
        }
    }

    /// Reads the outlines. Returns false if the shard lacks a leader or a file, which are problems of their own.
    fn read(&mut self, found: Vec<SegmentInfo>) -> Result<bool, Failure> {
        let stored = fs::read(self.record()).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        (self.listed, self.memory) = (None, stored.unwrap_or_default());
        let listed = names(&found);
        // After a start, the manifest goes through earlier outlines again.
        if (!found.is_empty() || self.memory != Memory::default()) && !self.is_current(&listed) {
            return Ok(false);
        }
        (self.own, self.foreign) = Default::default();
        for SegmentInfo { path, root, origin, .. } in found {
            let Ok(segment) = self.shard.open_within(&*path, INTERVAL_MIN).wait() else { return Ok(false) };
            let mut bytes = Vec::new();
            segment.file.take(Outline::BYTES_MAX).read_to_end(&mut bytes)?;
            let outline =
                Outline::decode(&bytes, root).ok_or(format!("{path} is damaged; scrub the shard"))?;
            match self.is_own(origin) {
                true => self.own.0.extend(outline.0),
                false => self.foreign.extend(outline.0),
            }
        }
        self.listed = Some(listed);
        Ok(true)
    }

    fn is_current(&self, listed: &[(String, NodeId)]) -> bool {
        let is_away =
            matches!(self.shard.admin().check_open().wait(), Err(ShardError::Elsewhere(to)) if to.is_away());
        (is_away || self.shard.are_registered(Vec::new(), BARRIER_TIMEOUT).wait().is_ok())
            && self.find().is_some_and(|now| names(&now) == listed)
    }

    fn land(&mut self) -> Result<Vec<Problem>, Failure> {
        if has_cuts(&self.shard) == Ok(true) {
            // The keeper of the cuts manages all names now.
            return self.remember(|memory| *memory = Memory::default()).map(|()| Vec::new());
        }
        let own = self.own_paths();
        if !own.is_subset(&self.memory.own) {
            if let Some((path, why)) = self.bring_back(&|_| true)?.first() {
                return Err(format!("{path:?}: {why}").into());
            }
            self.remember(|memory| memory.own = own)?;
        }
        if self.foreign.is_empty() && self.memory.landed.is_empty() {
            return Ok(Vec::new());
        }
        let outdated: Entries = self.memory.landed.difference(&self.foreign).cloned().collect();
        let mut kept = self.foreign.clone();
        let mut problems = Vec::new();
        self.remember(|memory| memory.landed.extend(kept.iter().cloned()))?;
        let mut placer = FilePlacer::open(self.shard.directory())?;
        for (path, shape) in outdated.iter().rev() {
            if let Err(error) = self.remove(&mut placer, path, shape) {
                problems.push(self.problem(&error).at_path(path));
                kept.insert((path.clone(), shape.clone()));
            }
        }
        for (path, shape) in &self.foreign {
            let is_outdated = |found: &Shape| at(&outdated, path).any(|old| old == found);
            if let Err(error) = placer.place_shape(path, shape, &is_outdated) {
                problems.push(self.problem(&error).at_path(path));
                kept.extend(at(&outdated, path).map(|old| (path.clone(), old.clone())));
            }
        }
        placer.flush()?;
        self.remember(|memory| memory.landed = kept).map(|()| problems)
    }

    /// Removes an entry and the folders that this leaves empty, unless an outline or a file needs them.
    fn remove(&self, placer: &mut FilePlacer, path: &str, shape: &Shape) -> io::Result<()> {
        let above: Vec<_> = folders(path).map(|folder| (folder, &Shape::Folder(0))).collect();
        for (path, shape) in [(path, shape)].into_iter().chain(above.into_iter().rev()) {
            let is_folder = matches!(shape, Shape::Folder(_));
            let mut wanted = at(&self.foreign, path).chain(self.own.0.get(path));
            let below = || self.shard.find(SegmentFilter::prefix(format!("{path}/")), None).wait();
            if wanted.any(|other| matches!(other, Shape::Folder(_)) == is_folder)
                || (is_folder && below().is_ok_and(|found| !found.segments.is_empty()))
                || !placer.remove_shape(path, shape)?
            {
                break;
            }
        }
        Ok(())
    }

    fn problem(&self, why: &dyn Display) -> Problem {
        let message = format!("a link or an empty folder of the shard is not in place: {why}");
        let remedy = "move the obstacle away, or check the disk and the rights of the node's user";
        Problem::new(ProblemKind::FileBlocked, message, remedy).in_shard(self.shard.id())
    }
}

fn names(found: &[SegmentInfo]) -> Vec<(String, NodeId)> {
    found.iter().map(|one| (one.path.clone(), one.origin)).collect()
}

/// Returns the entries with one path.
pub(super) fn at<'a>(entries: &'a Entries, path: &'a str) -> impl Iterator<Item = &'a Shape> {
    let from = entries.range((path.to_owned(), Shape::Folder(0))..);
    from.take_while(move |(other, _)| other == path).map(|(_, shape)| shape)
}
