//! Loop of a watched directory: scans it when it may have changed, and reports each file that is left out.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use std::{fs, io, mem};

use super::busy::Busy;
use super::damage::Damage;
use super::deletions::Directory;
use super::foreign::ForeignFiles;
use super::leaving;
use super::outlines::{self, Outlines};
use super::own_outline::Compared;
use super::owners::Owners;
use super::plan::Plan;
use super::problems::{EXCLUDE, change_failed, not_registered, nothing_registered};
use super::records::{HeldRecord, Memory, memory_file};
use super::scan::{Modes, Scan, Scanner, changed_at};
use crate::base::config::NodeConfig;
use crate::base::error::{Classified, Error, ErrorKind};
use crate::base::ids::ShardId;
use crate::base::job::Job;
use crate::base::problems::{Problem, ProblemReporter};
use crate::daemon::clock::since_epoch;
use crate::daemon::presets;
use crate::flows::cut_format::saved::has_cuts;
use crate::flows::cuts::Rules;
use crate::flows::directory::walk::Facts;
use crate::handles::custody::{doubt_files, leave_files_to_engine, watch_files};
use crate::handles::duties::known_bucket_shards;
use crate::handles::engine::Engine;
use crate::handles::shard::Shard;
use crate::shard::types::change::ChangeError;
use crate::shard::types::presence::ShardError;
use crate::shard::types::reply::NoAnswer;
use crate::store::blocking::new_file::sync_folder;
use crate::store::blocking::paths::entries_below;

/// Interval between two checks of a directory.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Distance in nanoseconds from which on a file's time counts as lying in the future.
const FUTURE: i128 = 60 * 1_000_000_000;

/// A directory to watch.
#[derive(Debug)]
pub struct Watched {
    pub shard: u32,
    /// Time without a write after which a file is sealed.
    pub quiet: Duration,
    pub rules: Rules,
    /// Whether a mass deletion waits for an operator.
    pub(crate) holds_deletions: bool,
}

/// Watcher of one directory.
pub(super) struct Watcher {
    engine: Engine,
    pub(super) shard: Shard,
    pub(super) node: u64,
    /// Quiet time of the section.
    configured_quiet: Duration,
    pub(super) directory: Arc<Directory>,
    pub(super) plan: Plan,
    pub(super) memory: Memory,
    pub(super) held: HeldRecord,
    pub(super) scanner: Scanner,
    pub(super) foreign: ForeignFiles,
    pub(super) owners: Owners,
    /// Whether the manifest has to be read, because it may have files of a former watcher.
    pub(super) has_new_owners: bool,
    pub(super) damage: Damage,
    busy: Busy,
    /// Modes of the last scan.
    pub(super) modes: Option<Modes>,
    pub(super) folder_modes: BTreeMap<String, u32>,
    /// Whether a scan of this process has searched for the writes from before its start.
    has_scanned: bool,
    /// Known files that may have been written to before the start, until the manifest is up to date.
    pub(super) unseen: Vec<String>,
    /// Time of the next search for files that a watcher without a record has registered, until one was complete.
    pub(super) recall_at: Option<Instant>,
    /// Whether the last check has left nothing to wait for.
    is_settled: bool,
    /// Time at which the manifest was last read.
    pub(super) looked_up: Option<Instant>,
}

/// Starts a job for each watched directory, and one for the outlines of the other shards. A commit waits for its
/// time-out, unless the node is shut down.
pub fn start(engine: &Engine, watched: Vec<Watched>) -> io::Result<Vec<Job>> {
    let mut jobs = vec![outlines::start(engine, &watched.iter().map(|one| one.shard).collect())?];
    for one in watched {
        let mut watcher = Watcher::new(engine, one)?;
        let reporter = engine.problem_reporter();
        jobs.push(Job::periodic("ringway-watch", POLL_INTERVAL, move |_| watcher.poll(&reporter))?);
    }
    Ok(jobs)
}

/// Returns the shards whose directories this node has watched, and no longer watches, each with its record.
pub fn former_shards(node: &NodeConfig, watched: &[Watched]) -> Vec<(ShardId, PathBuf)> {
    let unwatched = (0..node.shards).filter(|shard| watched.iter().all(|one| one.shard != *shard));
    let records = unwatched.map(|shard| (ShardId(shard), memory_file(&node.root, shard)));
    records.filter(|(_, record)| record.exists()).collect()
}

/// Forgets that this node has watched a directory, because an engine registers files there. A former watcher would
/// remove the files of deleted paths, and these are the engine's now.
pub(crate) fn end_former_watch(engine: &Engine, shard: &Shard) -> io::Result<()> {
    let record = memory_file(&engine.config().root, shard.id().0);
    if !record.exists() {
        return Ok(());
    }
    // The record stays until the store knows, because only the record makes the next registration tell it.
    match leave_files_to_engine(shard).wait() {
        Ok(()) => {}
        // The registration reports a shard that is not open.
        Err(NoAnswer::Stopped) => return Ok(()),
        Err(busy @ NoAnswer::Busy) => return Err(io::Error::other(busy)),
    }
    fs::remove_file(record)
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })?;
    sync_folder(&engine.config().root)
}

impl Watcher {
    fn new(engine: &Engine, watched: Watched) -> io::Result<Self> {
        let Watched { shard: id, quiet, rules, holds_deletions } = watched;
        let root = &engine.config().root;
        let (memory, known) = Memory::load(root, ShardId(id));
        let shard = engine.shard(ShardId(id)).map_err(io::Error::other)?;
        let file = root.join(format!("held-deletions-{id:04}.json"));
        let directory = Directory::open(engine, id, rules, &file, Outlines::new(engine, shard.clone(), true));
        let stored = directory.hold().clone();
        Ok(Self {
            engine: engine.clone(),
            scanner: Scanner::new(
                shard.clone(),
                Arc::clone(&directory),
                memory.file.with_extension("mounts"),
            ),
            held: HeldRecord { shard: shard.id(), file, stored, problem: engine.problem_reporter() },
            shard,
            node: engine.config().node.0,
            configured_quiet: quiet,
            directory,
            recall_at: known.is_empty().then(Instant::now),
            plan: Plan::new(known, quiet, holds_deletions, Instant::now()),
            memory,
            foreign: ForeignFiles::default(),
            owners: Owners::default(),
            has_new_owners: false,
            damage: Damage::default(),
            busy: Busy::default(),
            modes: None,
            folder_modes: BTreeMap::new(),
            has_scanned: false,
            unseen: Vec::new(),
            is_settled: false,
            looked_up: None,
        })
    }

    fn poll(&mut self, reporter: &ProblemReporter) -> ControlFlow<()> {
        // A shard that is not open may come back, so only the node's answer counts.
        if matches!(self.engine.admin().heard().wait(), Err(NoAnswer::Stopped)) {
            return ControlFlow::Break(());
        }
        if let Some(problems) = self.check() {
            reporter.set(problems.into_iter().map(|problem| problem.in_shard(self.shard.id())));
        }
        ControlFlow::Continue(())
    }

    /// Follows the nodes that have watched the directory before.
    fn follow_owners(&mut self) {
        if self.owners.follow(&self.engine, self.shard.id()) {
            (self.has_new_owners, self.is_settled) = (true, false);
        }
        // The check finds a shard that is not open.
        let _told = watch_files(&self.shard, &self.owners.former, &self.owners.active).wait();
        let Some(mut outlines) = self.directory.outlines.try_lock() else { return };
        let origins = outlines.listed.iter().flatten().map(|(_, origin)| origin.0);
        self.owners.others.extend(origins.filter(|origin| *origin != self.node));
        outlines.take_over(&self.owners.former);
    }

    /// Registers the changes since the last check. Returns what it has left out, or `None` if nothing has changed.
    fn check(&mut self) -> Option<Vec<Problem>> {
        let began = Instant::now();
        let is_leaving = self.directory.leaving.is_asked();
        self.plan.quiet =
            if is_leaving { self.configured_quiet.min(leaving::QUIET) } else { self.configured_quiet };
        self.is_settled &= !is_leaving;
        if is_leaving {
            self.scanner.walk_next();
        }
        self.follow_owners();
        self.is_settled &= !self.directory.outlines.try_lock().is_some_and(|mut outlines| outlines.follow());
        let is_changed = self.scanner.is_due();
        let open = self.shard.admin().check_open().wait();
        if self.is_settled
            && !is_changed
            && open.is_ok()
            && self.shard.admin().generation().0 == self.memory.generation
        {
            return None;
        }
        // The shard of a node that is being removed moves away after its files were registered.
        let is_elsewhere = matches!(open, Err(ShardError::Elsewhere(_)));
        let mut problems = Vec::new();
        let mut unregistered = (!is_elsewhere).then(|| "the directory".to_owned());
        let mut cause = ErrorKind::Conflict;
        let scanned_at = SystemTime::now();
        let mut has_news = None;
        self.is_settled = false;
        self.held.publish(&self.directory.hold());
        if let Err(ShardError::Elsewhere(holders)) = open {
            // The node removes the files that it had fetched.
            self.plan.missing.clear();
            problems.push(nothing_registered(&ChangeError::Elsewhere(holders)));
        } else if has_cuts(&self.shard) == Ok(true) {
            let remedy =
                "give the section `[register.N]` the `engine` or `markers` of the other nodes, or remove it";
            problems.push(not_registered("the shard is replicated as cuts", remedy));
        } else if known_bucket_shards(&self.engine).wait().is_ok_and(|all| all.contains(&self.shard.id())) {
            problems.push(not_registered("the shard holds buckets", "give `[register.N]` another shard"));
        } else if let Some(scan) = self.scanner.scan(&self.plan.known, &mut problems)
            && !self.is_of_engine(&scan, &mut problems)
        {
            self.note_scan(&scan);
            self.tell_doubts(&scan);
            problems.extend(self.future_times(&scan));
            self.note_gone(&scan);
            let compared = self.compare(&scan);
            self.tell_doubts(&scan);
            let is_compared = compared.is_ok();
            cause = compared.as_ref().err().map_or(cause, Classified::kind);
            let new = Vec::from_iter(
                scan.files.iter().filter(|(path, found)| self.is_new(path, **found)).map(|(path, _)| path),
            );
            unregistered = new.first().copied().or(scan.lacking.as_ref()).map(|path| format!("{path:?}"));
            self.damage.retain(|path, _| new.binary_search_by_key(&path, |one| one.as_str()).is_ok());
            self.busy.note(new.into_iter(), self.plan.now);
            problems.extend(is_compared.then(|| self.busy_files(&scan)).into_iter().flatten());
            has_news = is_compared.then_some(!scan.written.is_empty() || !scan.arrived.is_empty());
            self.is_settled = is_compared && !self.is_waiting(&scan) && self.recall_at.is_none();
            problems.extend(compared.err().map(|error| change_failed(&error, &self.engine, self.shard.id())));
            problems.extend(self.publish_outline(&scan, is_compared));
            unregistered = unregistered.or_else(|| self.unpublished(&scan));
            let removals = self.foreign.removals(&self.shard, &self.plan.known);
            problems.extend(removals.unwrap_or_else(|error| vec![nothing_registered(&error)]));
        }
        self.held.publish(&self.directory.hold());
        self.store(scanned_at, has_news);
        self.is_settled &= !self.plan.is_unstored && !self.foreign.has_removals();
        for (path, (_, why)) in self.plan.refused.iter().filter(|(path, _)| !self.damage.has(path)) {
            let remedy = self.foreign.remedy(path);
            problems.push(not_registered(why, remedy.unwrap_or_else(|| EXCLUDE.into())).at_path(path));
        }
        problems.extend(self.damage.problems());
        if is_leaving {
            self.directory.leaving.answer(began, unregistered.map(|what| Error::new(cause, what)));
        }
        Some(problems)
    }

    fn note_scan(&mut self, scan: &Scan) {
        self.plan.now = Instant::now();
        self.plan.note_written(scan);
        self.damage
            .retain(|path, found| scan.files.get(path) == Some(&found) && !scan.written.contains(path));
        self.foreign.note(scan, &self.plan.known);
        let is_first = !mem::replace(&mut self.has_scanned, true);
        let Some(to) = self.memory.complete_to.filter(|_| is_first || scan.has_overflow) else { return };
        // No call sets the time of a file's last change back. It shows a write under the old size and time.
        let to = to.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos().cast_signed();
        for path in scan.files.keys() {
            if changed_at(&self.shard, path).is_some_and(|at| at >= to) {
                self.unseen.extend(self.plan.known.contains_key(path).then(|| path.clone()));
                self.foreign.doubt(path);
            }
        }
    }

    /// Tells the store of the registered files that may have a user's bytes. A scrub would take these for rot.
    fn tell_doubts(&self, scan: &Scan) {
        let is_doubted = |(path, found): &(&String, &Facts)| {
            self.plan.known.contains_key(*path) && self.is_new(path, **found)
        };
        let changed = scan.files.iter().filter(is_doubted).map(|(path, _)| path);
        let doubted = BTreeSet::from_iter(changed.chain(&self.unseen).chain(self.foreign.doubted()).cloned());
        // A shard that opens again doubts all files, until the next scan.
        let _told = doubt_files(&self.shard, doubted).wait();
    }

    /// Returns whether the files are those of a known engine, and adds the problem. Single files of an engine make a
    /// replica that may not open.
    fn is_of_engine(&self, scan: &Scan, problems: &mut Vec<Problem>) -> bool {
        let Some(engine) = presets::recognise(&scan.top_names()) else { return false };
        let why = format!("the directory has the files of {engine}, which depend on each other");
        let remedy = format!(
            "set `engine = \"{engine}\"` in [register.{}], as docs/engines.md describes",
            self.shard.id()
        );
        problems.push(not_registered(&why, remedy));
        true
    }

    /// Returns a problem for each file that has been unregistered for several quiet times, and has no other one.
    fn busy_files(&self, scan: &Scan) -> Vec<Problem> {
        let soon = wall_clock() + FUTURE;
        let overdue = self.busy.overdue(self.configured_quiet, self.plan.now);
        let overdue = overdue
            .filter(|path| !self.plan.refused.contains_key(*path) && scan.files[*path].modified <= soon);
        let mut files = Vec::from_iter(overdue.map(|path| (path.clone(), scan.files[path])));
        if !files.is_empty() {
            // Another node may replace its file as often.
            let mut are_stored =
                self.shard.are_stored_files(files.clone()).wait().unwrap_or_default().into_iter();
            files.retain(|(path, _)| {
                are_stored.next() != Some(Some(true)) || self.plan.known.contains_key(path)
            });
        }
        let why = "it is never quiet, so the other nodes lack its latest content";
        let remedy = "let its program begin a new file now and then, lower `quiet_seconds`, or add the path to \
                      `exclude` in the section `[register.N]`";
        files.iter().map(|(path, _)| not_registered(why, remedy).at_path(path)).collect()
    }

    /// Returns a link or an empty folder that the outline lacks.
    fn unpublished(&self, scan: &Scan) -> Option<String> {
        let outlines = self.directory.outlines.try_lock()?;
        let is_new = |path: &&String| {
            scan.shapes.contains_key(*path) && entries_below(&self.plan.known, path).next().is_none()
        };
        outlines.differing.keys().find(is_new).map(|path| format!("{path:?}"))
    }

    /// Stores the known files if they have changed. `has_news` is `None` after a check that has compared nothing.
    fn store(&mut self, scanned_at: SystemTime, has_news: Option<bool>) {
        let was_unstored = self.plan.is_unstored;
        self.plan.is_unstored = was_unstored && !self.memory.store(&self.plan.known);
        let is_complete = !self.plan.is_unstored && self.unseen.is_empty() && !self.foreign.has_doubts();
        if let Some(has_news) = has_news.filter(|_| is_complete) {
            self.memory.note_scan(scanned_at, has_news || was_unstored);
        }
    }

    fn note_gone(&self, scan: &Scan) {
        let Some(mut outlines) = self.directory.outlines.try_lock() else { return };
        if let Err(error) = outlines.note_gone(scan, &self.plan.known) {
            tracing::warn!(shard = self.shard.id().0, %error, "the trash may lack deleted folders and links");
        }
    }

    /// Registers the links and the empty folders. None is deleted unless the deletions of files were judged.
    fn publish_outline(&mut self, scan: &Scan, is_compared: bool) -> Option<Problem> {
        let holds =
            !is_compared || !self.directory.hold().files.is_empty() || !self.shard.directory().is_dir();
        let known = &self.plan.known;
        let received = &self.foreign.received;
        let now = self.plan.now;
        let quiet = self.plan.quiet;
        let published = match self.directory.outlines.try_lock() {
            Some(mut outlines) => outlines.publish(&Compared { scan, known, received, now, quiet, holds }),
            None => Ok(false),
        };
        self.is_settled &= matches!(published, Ok(true));
        let why = format!("links and empty folders: {}", published.err().filter(|_| is_compared)?);
        Some(not_registered(&why, "correct that; the node tries again every second"))
    }

    /// Returns whether a later check has work to do even if the directory stays as it is.
    fn is_waiting(&self, scan: &Scan) -> bool {
        !self.plan.missing.is_empty()
            || self.has_new_owners
            || !self.unseen.is_empty()
            || self.modes.is_none()
            || !self.directory.hold().files.is_empty()
            || !self.held.stored.files.is_empty()
            || scan.files.iter().any(|(path, found)| self.is_new(path, *found))
    }

    /// Returns a problem for each new file that would have to wait for its time of modification.
    fn future_times(&self, scan: &Scan) -> Vec<Problem> {
        let why = "its time of modification lies in the future";
        let soon = wall_clock() + FUTURE;
        let future =
            scan.files.iter().filter(|(path, found)| found.modified > soon && self.is_new(path, **found));
        future
            .map(|(path, _)| not_registered(why, "correct the clock, or touch the file").at_path(path))
            .collect()
    }

    fn is_new(&self, path: &str, found: Facts) -> bool {
        self.plan.is_new(path, found, &self.foreign.received)
    }
}

/// Returns the nanoseconds since 1970.
pub(super) fn wall_clock() -> i128 {
    since_epoch().as_nanos().cast_signed()
}
