//! Deletions that a watched directory holds back: their record on the disk, and the route that ends the hold.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use super::leaving::Leaving;
use super::outlines::Outlines;
use crate::base::ids::ShardId;
use crate::daemon::http::{Refusal, conflict, not_found, unavailable};
use crate::flows::cuts::{Rules, Shown};
use crate::flows::undelete::restore_folders;
use crate::handles::custody::returned_files;
use crate::handles::engine::Engine;
use crate::handles::shard::Shard;
use crate::shard::types::absence::MissingFiles;
use crate::shard::types::presence::ShardError;
use crate::shard::types::status::SegmentStatus;
use crate::store::blocking::new_file::replace_durably;
use crate::store::segment::is_cut_file;

/// Number of segments in one page of a manifest, and of paths in an answer.
const PAGE: usize = 1000;
/// Interval at which a request polls whether the watcher has committed the deletions.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Time for files that have to be fetched again, unless a request gives one.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(60);

/// Watched directories of a node, by shard.
#[derive(Default)]
struct Directories(Mutex<BTreeMap<u32, Arc<Directory>>>);

/// Part of a watcher that requests use too.
pub(super) struct Directory {
    pub(super) rules: Rules,
    pub(super) leaving: Leaving,
    hold: Mutex<Hold>,
    pub(super) outlines: Mutex<Outlines>,
}

/// Deletions that wait for an operator.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Default)]
pub(super) struct Hold {
    /// Time at which the hold began, in nanoseconds since 1970.
    pub(super) since: i128,
    /// Size of each file.
    pub(super) files: BTreeMap<String, u64>,
    /// Paths whose deletion an operator has confirmed.
    #[serde(skip)]
    pub(super) confirmed: BTreeSet<String>,
}

/// Request about the held deletions of a shard.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DeletionsBody {
    /// Number of the shard.
    pub shard: u32,
    /// Action on the deletions.
    pub action: DeletionsAction,
    /// Time for the commit of the deletions, or for files that have to be fetched.
    pub timeout_millis: u64,
    /// Number of a kept cut.
    #[serde(default)]
    pub cut: Option<u64>,
    /// Id of the list that `confirm` answers. If that list has changed, the answer is 409. An empty id is for kept cuts
    /// that cannot be listed.
    #[serde(default)]
    pub list_id: Option<String>,
}

/// Action on held deletions.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum DeletionsAction {
    /// Changes nothing.
    List,
    /// Deletes the paths on every node.
    Confirm,
    /// Brings the files back.
    Discard,
}

/// Files that are held, were deleted, or are back.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DeletionsReport {
    /// Number of files that are held back, were deleted, or are back.
    pub files: u64,
    /// First 1000 paths.
    pub paths: Vec<String>,
    /// Kept cuts, the oldest first.
    pub cuts: Vec<KeptReport>,
    /// Whether the directory gives no cut. The files are those that it has lost then, and not those of the kept cuts.
    pub gives_no_cut: bool,
    /// Id of the listed or confirmed list, which changes with its files. `None` after a discard.
    pub list_id: Option<String>,
}

/// Cut that is kept after a large loss.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct KeptReport {
    /// Number of the cut.
    pub cut: u64,
    /// Age of the cut.
    pub age_millis: u64,
    /// Path that the head of the cut had, which names its last record.
    pub head: String,
    /// Whether only an operator ends it.
    pub is_held: bool,
    /// Number of its files that the last cut lacks.
    pub files: u64,
    /// Size of these files.
    pub bytes: u64,
    /// First 1000 paths of these files.
    pub paths: Vec<String>,
}

impl DeletionsBody {
    /// Refuses a confirmation that answers another list than the present one.
    pub(crate) fn check_list(&self, present: &str) -> Result<(), Refusal> {
        let is_other = self.list_id.as_ref().is_some_and(|id| id != present);
        if is_other { Err(conflict(Shown::CHANGED)) } else { Ok(()) }
    }
}

impl DeletionsReport {
    pub(crate) const PATHS_MAX: usize = PAGE;

    /// Returns the report about these paths.
    pub fn of(mut paths: Vec<String>) -> Self {
        let files = paths.len() as u64;
        paths.truncate(PAGE);
        Self { files, paths, cuts: Vec::new(), gives_no_cut: false, list_id: None }
    }

    /// Returns the id of a whole list. Another build may give another id, which only costs a further question.
    pub(crate) fn id_of(list: &impl Hash) -> String {
        format!("{:016x}", BuildHasherDefault::<DefaultHasher>::default().hash_one(list))
    }
}

impl Directory {
    /// Makes a directory known to requests, with the hold that an earlier start has recorded.
    pub(super) fn open(
        engine: &Engine,
        shard: u32,
        rules: Rules,
        record: &Path,
        outlines: Outlines,
    ) -> Arc<Self> {
        // Without the record, the watcher judges the missing files again.
        let hold = fs::read(record).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let hold = Mutex::new(hold.unwrap_or_default());
        let outlines = Mutex::new(outlines);
        let directory = Arc::new(Self { rules, leaving: Leaving::default(), hold, outlines });
        engine.local::<Directories>().0.lock().insert(shard, Arc::clone(&directory));
        directory
    }

    pub(super) fn hold(&self) -> MutexGuard<'_, Hold> {
        self.hold.lock()
    }

    pub(super) fn all(engine: &Engine) -> BTreeMap<u32, Arc<Self>> {
        engine.local::<Directories>().0.lock().clone()
    }

    fn of(engine: &Engine, shard: u32) -> Option<Arc<Self>> {
        engine.local::<Directories>().0.lock().get(&shard).cloned()
    }

    /// Confirms the deletions that are held now, and waits until they are committed.
    fn confirm(&self, args: &DeletionsBody, timeout: Duration) -> Result<Vec<String>, Refusal> {
        let began = Instant::now();
        let paths = self.hold().files.keys().cloned().collect::<Vec<_>>();
        args.check_list(&DeletionsReport::id_of(&paths))?;
        self.hold().confirmed.extend(paths.iter().cloned());
        loop {
            let mut hold = self.hold();
            let left = paths.iter().filter(|path| hold.files.contains_key(*path)).count();
            if left == 0 {
                return Ok(paths);
            }
            if began.elapsed() >= timeout {
                hold.confirmed.clear();
                let text = "`ringway status` says why, then confirm them again";
                return Err(unavailable(format!(
                    "{left} of {} deletions are not committed yet; {text}",
                    paths.len()
                )));
            }
            drop(hold);
            thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Hold {
    /// Replaces the record of the hold, durably.
    pub(super) fn store(&self, record: &Path) -> io::Result<()> {
        if self.files.is_empty() {
            return fs::remove_file(record)
                .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) });
        }
        replace_durably(record, &serde_json::to_vec(self).expect("plain values serialise"), 0o600)
    }
}

/// Returns whether this node registers the files of a shard one by one.
pub(crate) fn is_watched(engine: &Engine, shard: u32) -> bool {
    Directory::of(engine, shard).is_some()
}

/// Answers a request about held deletions.
pub fn answer(engine: &Engine, args: &DeletionsBody) -> Result<DeletionsReport, Refusal> {
    let shard = args.shard;
    let timeout = Duration::from_millis(args.timeout_millis);
    let directory = Directory::of(engine, shard).ok_or_else(|| {
        not_found(format!(
            "this node has no section [register.{shard}]; ask the node that watches the directory"
        ))
    })?;
    if args.cut.is_some() {
        return Err(conflict(format!(
            "the section [register.{shard}] has no markers, so the shard has no cuts"
        )));
    }
    let paths = match args.action {
        DeletionsAction::List => directory.hold().files.keys().cloned().collect(),
        DeletionsAction::Confirm => directory.confirm(args, timeout)?,
        DeletionsAction::Discard => {
            let done = discard_within(engine, shard, &|_| true, timeout)?;
            if let Some((path, why)) = done.failed.first() {
                let back = done.restored.len();
                let failed = done.failed.len();
                return Err(conflict(format!(
                    "{back} files are back and {failed} are not, such as {path:?}: {why}"
                )));
            }
            done.restored
        }
    };
    let list_id = (args.action != DeletionsAction::Discard).then(|| DeletionsReport::id_of(&paths));
    Ok(DeletionsReport { list_id, ..DeletionsReport::of(paths) })
}

/// Brings back the files that have vanished from a watched directory and that the manifest still has, whether their
/// deletion is held yet or not. Does nothing if this node does not watch the shard.
pub fn discard(engine: &Engine, shard: u32, selects: &dyn Fn(&str) -> bool) -> Result<MissingFiles, Refusal> {
    discard_within(engine, shard, selects, DISCARD_TIMEOUT)
}

fn discard_within(
    engine: &Engine,
    shard: u32,
    selects: &dyn Fn(&str) -> bool,
    timeout: Duration,
) -> Result<MissingFiles, Refusal> {
    let Some(directory) = Directory::of(engine, shard) else { return Ok(MissingFiles::default()) };
    let shard = engine.shard(ShardId(shard)).map_err(not_found)?;
    directory.hold().confirmed.retain(|path| !selects(path));
    let mut paths = Vec::new();
    let listed = each_segment(&shard, &mut |segment| {
        let is_meant = directory.rules.filter().selects(&segment.path) && selects(&segment.path);
        if is_meant && !is_cut_file(&segment.path) && !is_file(&shard, &segment.path) {
            paths.push(segment.path);
        }
    });
    match listed {
        Err(ShardError::Elsewhere(holders)) if holders.is_away() => return Ok(MissingFiles::default()),
        listed => listed.map_err(unavailable)?,
    }
    // Without the lock, the watcher would delete the links as soon as the files are back.
    let mut outlines = directory.outlines.lock();
    let is_missing =
        |path: &&String| selects(path) && shard.directory().join(path).symlink_metadata().is_err();
    let missing = Vec::from_iter(paths.iter().chain(outlines.own.0.keys().filter(is_missing)).cloned());
    if let Some(Err(error)) = (!missing.is_empty()).then(|| restore_folders(engine, shard.id(), &missing)) {
        tracing::debug!(%error, "the folders get the usual modes");
    }
    // Files that have come back by themselves stay, and their problems end.
    let returned = returned_files(&shard).wait().map_err(unavailable)?;
    paths.extend(returned.into_iter().filter(|path| selects(path) && is_file(&shard, path)));
    let mut done = shard.admin().restore_missing_files(paths, timeout).wait().map_err(unavailable)?;
    if !outlines.own.0.is_empty() {
        done.failed.extend(outlines.bring_back(selects).map_err(unavailable)?);
    }
    Ok(done)
}

/// Calls `take` with each segment of the manifest.
pub(super) fn each_segment(shard: &Shard, take: &mut dyn FnMut(SegmentStatus)) -> Result<(), ShardError> {
    let mut after = None;
    loop {
        let page = shard.segments(after, PAGE).or_elsewhere().wait()?;
        page.segments.into_iter().for_each(&mut *take);
        after = page.next;
        if after.is_none() {
            return Ok(());
        }
    }
}

/// Returns whether a path of the shard's directory is a regular file.
pub(super) fn is_file(shard: &Shard, path: &str) -> bool {
    fs::symlink_metadata(shard.directory().join(path)).is_ok_and(|found| found.is_file())
}
