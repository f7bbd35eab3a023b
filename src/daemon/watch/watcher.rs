//! Compares a watched directory with the manifest, and commits the difference. Whatever it leaves out is a problem.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::mem;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use ringway::engine::{
    Change, ChangeError, ChangeOptions, Durability, Engine, Facts, NewSegment, NoAnswer, Problem,
    ProblemKind, ProblemReporter, Shard, ShardError,
};
use ringway::ids::{Digest, ShardId};
use ringway::internal::cuts::{self, Rules};
use ringway::internal::{Attributes, Outline, holds_buckets, is_cut_file};

use super::damage::Damage;
use super::deletions::{Directory, Hold, each_segment, is_file};
use super::foreign::ForeignFiles;
use super::leaving;
use super::mass_deletion::{EarlierSizes, Observed, RecentDeletions, Weight};
use super::outlines::{self, Outlines};
use super::own_outline::Compared;
use super::owners::{Owners, memory_file};
use super::problems::{EXCLUDE, change_failed, not_registered, nothing_registered};
use super::scan::{Modes, Scan, Scanner, below};
use super::{BARRIER_TIMEOUT, COMMIT_TIMEOUT, Known, facts, folders};
use crate::daemon::new_file::write_anew;

/// Interval between two checks of a directory.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of changes in a batch. All its files are digested before it is committed.
const BATCH_MAX: usize = 256;
/// Pause before a refused file is tried again, and between two look-ups of the held paths.
const RETRY: Duration = Duration::from_secs(3);
/// Longest time for which deletions wait while further files vanish.
const VANISHING_MAX: Duration = Duration::from_secs(60);
/// Distance in nanoseconds from which on a file's time counts as lying in the future.
const FUTURE: i128 = 60 * 1_000_000_000;
/// Inodes of a known file that has to be registered again: after a write or a rename, and for another reason.
const WRITTEN: u64 = 0;
const DOUBTED: u64 = 1;
/// Extension of the file that has the generation of the shard.
const GENERATION: &str = "generation";

/// A directory to watch.
#[derive(Debug)]
pub(crate) struct Watched {
    pub(crate) shard: u32,
    /// Time without a write after which a file is sealed.
    pub(crate) quiet: Duration,
    pub(crate) rules: Rules,
    /// Whether a mass deletion waits for an operator.
    pub(crate) holds_deletions: bool,
}

struct Watcher {
    shard: Shard,
    node: u64,
    /// Quiet time of the section, and that of the present check.
    configured_quiet: Duration,
    quiet: Duration,
    holds_deletions: bool,
    directory: Arc<Directory>,
    /// File that stores `known` across restarts. Without it, the files are digested again.
    memory: PathBuf,
    known: Known,
    /// Generation of the shard that `known` describes. A file beside `memory` has it, unless it is 0.
    generation: u64,
    /// Whether `known` differs from its file.
    is_unstored: bool,
    /// File that stores the held deletions, and its content.
    record: (PathBuf, Hold),
    scanner: Scanner,
    foreign: ForeignFiles,
    owners: Owners,
    /// Whether the manifest has to be read, because it may have files of a former watcher.
    has_new_owners: bool,
    damage: Damage,
    /// Modes of the last scan.
    modes: Option<Modes>,
    /// Files that this process has registered without attributes. A node that starts learns the level a little later.
    bare: BTreeSet<String>,
    /// Time of the present check. All waits count from such times, so that those of one check end together.
    now: Instant,
    /// Files that were written to within the quiet time, whatever their time of modification says, and when.
    written: BTreeMap<String, Instant>,
    /// Whether the last check has left nothing to wait for.
    is_settled: bool,
    /// Registered files that are no longer there and are not held, and when that was first seen.
    missing: BTreeMap<String, Instant>,
    /// Files that could not be registered, with the time of the attempt and the reason.
    refused: BTreeMap<String, (Instant, String)>,
    recent: RecentDeletions,
    earlier: EarlierSizes,
    /// Time at which the manifest was last read.
    looked_up: Option<Instant>,
    held_problem: ProblemReporter,
    engine: Engine,
}

/// Segment of the manifest, as this node has it.
#[derive(Clone, Copy)]
struct Registered {
    /// Whether this node registered it, or has taken it over.
    is_own: bool,
    is_taken_over: bool,
    /// Whether this node has its verified file.
    is_here: bool,
    bytes: u64,
    root: Option<Digest>,
    attributes: Option<Attributes>,
}

type Manifest = BTreeMap<String, Registered>;
/// Path with the file that it gets, or `None` for a deletion, and the change for that.
type Planned = (String, Option<Facts>, Change);

/// Watches directories until the node stops, each on a thread of its own.
pub(crate) fn start(engine: &Engine, watched: Vec<Watched>) -> io::Result<()> {
    outlines::start(engine, &watched.iter().map(|one| one.shard).collect())?;
    for Watched { shard: id, quiet, rules, holds_deletions } in watched {
        let root = &engine.config().root;
        let memory = memory_file(root, id);
        let record = root.join(format!("held-deletions-{id:04}.json"));
        let known = fs::read(&memory).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let generation = fs::read_to_string(memory.with_extension(GENERATION)).unwrap_or_default();
        let shard = engine.shard(ShardId(id)).map_err(io::Error::other)?;
        let directory = Directory::open(id, rules, &record, Outlines::new(engine, shard.clone(), true));
        let stored = directory.hold().clone();
        let mut watcher = Watcher {
            scanner: Scanner::new(shard.clone(), Arc::clone(&directory), memory.with_extension("mounts")),
            shard,
            node: engine.config().node.0,
            configured_quiet: quiet,
            quiet,
            holds_deletions,
            directory,
            memory,
            known: known.unwrap_or_default(),
            generation: generation.parse().unwrap_or_default(),
            is_unstored: false,
            record: (record, stored),
            foreign: ForeignFiles::default(),
            owners: Owners::default(),
            has_new_owners: false,
            damage: Damage::default(),
            modes: None,
            bare: BTreeSet::new(),
            now: Instant::now(),
            written: BTreeMap::new(),
            is_settled: false,
            missing: BTreeMap::new(),
            refused: BTreeMap::new(),
            recent: RecentDeletions::default(),
            earlier: EarlierSizes::default(),
            looked_up: None,
            held_problem: engine.problem_reporter(),
            engine: engine.clone(),
        };
        let (engine, reporter) = (engine.clone(), engine.problem_reporter());
        let run = move || {
            // A shard that is not open may come back, so only the node's answer counts.
            while !matches!(engine.heard().wait(), Err(NoAnswer::Stopped)) {
                watcher.follow_level();
                if let Some(problems) = watcher.look() {
                    reporter.set(problems.into_iter().map(|problem| problem.in_shard(ShardId(id))));
                }
                thread::sleep(LOOK_INTERVAL);
            }
        };
        thread::Builder::new().name("ringway-watch".to_owned()).spawn(run)?;
    }
    Ok(())
}

impl Watcher {
    fn has_level_risen(&self) -> bool {
        !self.scanner.has_outlines && self.engine.level().wait().is_ok_and(|now| now.level >= Outline::LEVEL)
    }

    fn follow_level(&mut self) {
        if self.has_level_risen() {
            (self.scanner.has_outlines, self.is_settled) = (true, false);
            mem::take(&mut self.bare).iter().for_each(|path| self.note_changed(path));
        }
    }

    /// Makes a registered file count as changed.
    fn note_changed(&mut self, path: &str) {
        if let Some((_, inode, _)) = self.known.get_mut(path) {
            (*inode, self.is_unstored) = ((*inode).min(DOUBTED), true);
        }
    }

    /// Follows the nodes that have watched the directory before.
    fn follow_owners(&mut self) {
        if self.owners.follow(&self.engine, self.shard.id()) {
            (self.has_new_owners, self.is_settled) = (true, false);
        }
        let Ok(mut outlines) = self.directory.outlines.try_lock() else { return };
        let origins = outlines.listed.iter().flatten().map(|(_, origin)| origin.0);
        self.owners.others.extend(origins.filter(|origin| *origin != self.node));
        outlines.take_over(&self.owners.former);
    }

    /// Registers the changes since the last check. Returns what it has left out, or `None` if nothing has changed.
    fn look(&mut self) -> Option<Vec<Problem>> {
        let (began, is_leaving) = (Instant::now(), self.directory.leaving.is_asked());
        self.quiet =
            if is_leaving { self.configured_quiet.min(leaving::QUIET) } else { self.configured_quiet };
        self.is_settled &= !is_leaving && !self.damage.is_named();
        self.follow_owners();
        self.is_settled &= !self.directory.outlines.try_lock().is_ok_and(|mut outlines| outlines.follow());
        let (is_changed, open) = (self.scanner.is_due(), self.shard.check_open().wait());
        if self.is_settled && !is_changed && open.is_ok() && self.shard.generation().0 == self.generation {
            return None;
        }
        // The shard of a node that is being removed moves away after its files were registered.
        let is_elsewhere = matches!(open, Err(ShardError::Elsewhere(_)));
        let (mut problems, mut unregistered) =
            (Vec::new(), (!is_elsewhere).then(|| "the directory".to_owned()));
        self.is_settled = false;
        self.publish_hold();
        if let Err(ShardError::Elsewhere(holders)) = open {
            // The node removes the files that it had fetched.
            self.missing.clear();
            problems.push(nothing_registered(&ChangeError::Elsewhere(holders)));
        } else if cuts::has_cuts(&self.shard) == Ok(true) {
            let remedy =
                "give the section `[register.N]` the `engine` or `markers` of the other nodes, or remove it";
            problems.push(not_registered("the shard is replicated as cuts", remedy));
        } else if holds_buckets(&self.engine, self.shard.id()).wait() == Ok(true) {
            problems.push(not_registered("the shard holds buckets", "give `[register.N]` another shard"));
        } else if let Some(scan) = self.scanner.scan(&self.known, &mut problems) {
            self.now = Instant::now();
            self.note_written(&scan);
            self.foreign.note(&scan, &self.known);
            problems.extend(self.future_times(&scan));
            self.note_gone(&scan);
            let compared = self.compare(&scan);
            let is_closed =
                |(path, found): &(&String, &Facts)| self.is_new(path, **found) && !self.scanner.is_open(path);
            unregistered = is_leaving
                .then(|| scan.files.iter().find(is_closed))
                .flatten()
                .map(|(path, _)| format!("the file {path:?}"));
            let is_compared = compared.is_ok();
            self.is_settled = is_compared && !self.is_waiting(&scan);
            problems.extend(compared.err().map(|error| change_failed(&error, &self.engine, self.shard.id())));
            problems.extend(self.publish_outline(&scan, is_compared));
            let removals = self.foreign.removals(&self.shard, &self.known);
            problems.extend(removals.unwrap_or_else(|error| vec![nothing_registered(&error)]));
        }
        self.publish_hold();
        self.remember();
        self.is_settled &= !self.is_unstored && !self.foreign.has_removals();
        for (path, (_, why)) in &self.refused {
            let remedy = self.damage.remedy(path).or(self.foreign.remedy(path));
            problems.push(not_registered(why, remedy.unwrap_or(EXCLUDE)).at_path(path));
        }
        problems.extend(self.damage.problems(&self.shard));
        if is_leaving {
            self.directory.leaving.answer(began, unregistered);
        }
        Some(problems)
    }

    fn note_gone(&self, scan: &Scan) {
        let Ok(mut outlines) = self.directory.outlines.try_lock() else { return };
        if let Err(error) = outlines.note_gone(&self.engine, scan, &self.known) {
            tracing::warn!(shard = self.shard.id().0, %error, "the trash may lack deleted folders and links");
        }
    }

    /// Registers the links and the empty folders. None is deleted unless the deletions of files were judged.
    fn publish_outline(&mut self, scan: &Scan, is_compared: bool) -> Option<Problem> {
        let holds =
            !is_compared || !self.directory.hold().files.is_empty() || !self.shard.directory().is_dir();
        let (known, received, now, quiet) = (&self.known, &self.foreign.received, self.now, self.quiet);
        let published = match self.directory.outlines.try_lock() {
            _ if !self.scanner.has_outlines => Ok(true),
            Ok(mut outlines) => outlines.publish(&Compared { scan, known, received, now, quiet, holds }),
            Err(_) => Ok(false),
        };
        self.is_settled &= matches!(published, Ok(true));
        let why = format!("links and empty folders: {}", published.err().filter(|_| is_compared)?);
        Some(not_registered(&why, "correct that; the node tries again every second"))
    }

    /// Makes the files count as changed that have another mode than at the last scan, or after a start in the manifest.
    fn note_modes(&mut self, scan: &Scan) -> Result<(), ChangeError> {
        if !self.scanner.has_outlines || self.modes.as_ref() == Some(&scan.modes) {
            return Ok(());
        }
        let mut manifest = Manifest::new();
        if self.modes.is_none() && !self.known.is_empty() {
            if self.shard.are_registered(Vec::new(), BARRIER_TIMEOUT).wait().is_err() {
                return Ok(());
            }
            manifest = self.manifest()?;
        }
        let before = self.modes.replace(scan.modes.clone()).unwrap_or_default();
        for (path, known) in &mut self.known {
            let was = before.get(known).copied().or_else(|| Some(manifest.get(path)?.attributes?.mode));
            if was.zip(scan.modes.get(known)).is_some_and(|(was, now)| was != *now) {
                (known.1, self.is_unstored) = (known.1.min(DOUBTED), true);
            }
        }
        Ok(())
    }

    /// Returns whether a file has got its name or its metadata within the quiet time.
    fn has_just_come(&self, path: &str) -> bool {
        let changed =
            |found: fs::Metadata| i128::from(found.ctime()) * 1_000_000_000 + i128::from(found.ctime_nsec());
        let found = fs::symlink_metadata(self.shard.directory().join(path));
        found.is_ok_and(|found| (self.quiet_since()..wall_clock()).contains(&changed(found)))
    }

    /// Returns whether a later check has work to do even if the directory stays as it is.
    fn is_waiting(&self, scan: &Scan) -> bool {
        !self.missing.is_empty()
            || self.has_new_owners
            || (self.scanner.has_outlines && self.modes.is_none())
            || !self.directory.hold().files.is_empty()
            || !self.record.1.files.is_empty()
            || scan.files.iter().any(|(path, found)| self.is_new(path, *found))
    }

    /// Makes the files count as changed that were written to, also those that have their old size and time again.
    fn note_written(&mut self, scan: &Scan) {
        self.written.extend(scan.written.iter().map(|path| (path.clone(), self.now)));
        self.written.retain(|path, at| scan.files.contains_key(path) && self.now - *at < self.quiet);
        let moved =
            scan.written.iter().flat_map(|folder| below(&self.known, folder)).map(|(path, _)| path.clone());
        for path in scan.written.union(&scan.arrived).chain(&Vec::from_iter(moved)) {
            let Some((known, found)) = self.known.get_mut(path).zip(scan.files.get(path)) else { continue };
            if scan.written.contains(path) || *known != facts(*found) {
                (known.1, self.is_unstored) = (WRITTEN, true);
            }
        }
        self.damage.follow(&scan.files);
    }

    /// Returns a problem for each new file that would have to wait for its time of modification.
    fn future_times(&self, scan: &Scan) -> Vec<Problem> {
        let (why, soon) = ("its time of modification lies in the future", wall_clock() + FUTURE);
        let future =
            scan.files.iter().filter(|(path, found)| found.modified > soon && self.is_new(path, **found));
        future
            .map(|(path, _)| not_registered(why, "correct the clock, or touch the file").at_path(path))
            .collect()
    }

    fn is_new(&self, path: &str, found: Facts) -> bool {
        [&self.known, &self.foreign.received].iter().all(|files| files.get(path) != Some(&facts(found)))
    }

    /// Returns the latest time of modification with which a file is sealed now.
    fn quiet_since(&self) -> i128 {
        wall_clock() - i128::try_from(self.quiet.as_nanos()).unwrap_or(i128::MAX)
    }

    /// Makes the files count as changed whose registration or update a recovery of the shard may have lost. Another
    /// file that the manifest lacks was deleted on purpose.
    fn follow_recovery(&mut self) -> Result<(), ChangeError> {
        let generation = self.shard.generation().0;
        if generation != self.generation {
            // Until then, the manifest may lack paths that the new generation has.
            self.shard.are_registered(Vec::new(), BARRIER_TIMEOUT).wait()?;
            let list = self.memory.with_file_name(format!("only-here.{}", self.shard.id().group().folder()));
            let (manifest, lost) = (self.manifest()?, fs::read_to_string(list).unwrap_or_default());
            let lost: BTreeSet<&str> = lost.lines().collect();
            for (path, (_, inode, _)) in &mut self.known {
                if lost.contains(path.as_str()) || manifest.get(path).is_some_and(|one| one.is_own) {
                    *inode = (*inode).min(DOUBTED);
                }
            }
            (self.generation, self.is_unstored) = (generation, true);
        }
        Ok(())
    }

    fn compare(&mut self, scan: &Scan) -> Result<(), ChangeError> {
        self.follow_recovery()?;
        self.note_modes(scan)?;
        let is_refused = |path: &String| scan.files.get(path).is_some_and(|found| self.is_new(path, *found));
        let ended: Vec<String> = self.refused.keys().filter(|path| !is_refused(path)).cloned().collect();
        ended.iter().for_each(|path| _ = self.refused.remove(path));
        let is_unknown =
            |path: &String| !self.known.contains_key(path) && !self.foreign.received.contains_key(path);
        let unknown = scan.files.iter().filter(|(path, _)| is_unknown(path));
        self.earlier.note(unknown.map(|(path, found)| (path, found.bytes)), wall_clock());
        let quiet_since = self.quiet_since();
        let is_sealed = |(path, found): &(&String, &Facts)| {
            let rests = self.refused.get(*path).is_some_and(|(at, _)| at.elapsed() < RETRY);
            let is_quiet = found.modified <= quiet_since && !self.written.contains_key(*path);
            is_quiet && !rests && self.is_new(path, **found)
        };
        let sealed: Vec<(&String, &Facts)> = scan.files.iter().filter(is_sealed).collect();
        self.note_missing(scan);
        let is_due = self.missing.values().any(|since| self.now - *since >= self.quiet);
        let is_hold_due = {
            let hold = self.directory.hold();
            let is_old = self.looked_up.is_none_or(|at| at.elapsed() >= RETRY);
            !hold.confirmed.is_empty() || (!hold.files.is_empty() && is_old)
        };
        if sealed.is_empty() && !is_due && !is_hold_due && !self.has_new_owners {
            return Ok(());
        }
        let mut manifest = self.manifest()?;
        self.take_over(scan, &manifest);
        let mut gone = if is_due { self.judge(scan, &manifest, !sealed.is_empty()) } else { Vec::new() };
        self.publish_hold();
        if self.forget_foreign(&manifest, false) {
            // After a start, the manifest lacks the paths whose entries are not applied again yet.
            self.shard.are_registered(Vec::new(), BARRIER_TIMEOUT).wait()?;
            manifest = self.manifest()?;
            self.forget_foreign(&manifest, true);
        }
        gone.extend(self.directory.hold().confirmed.iter().cloned());
        // A file may have come since the directory was read.
        gone.retain(|path| manifest.get(path).is_some_and(|one| one.is_own) && !is_file(&self.shard, path));
        let mut rest = self.plan(&sealed, &scan.modes, gone, &manifest)?;
        // The next check would register all of these files again, with their attributes.
        while !rest.is_empty() && !self.has_level_risen() {
            let more = rest.split_off(rest.len().min(BATCH_MAX));
            self.batch(rest)?;
            rest = more;
        }
        Ok(())
    }

    /// Adds the files of former watchers to the known ones. The next check finds those that have changed or gone.
    fn take_over(&mut self, scan: &Scan, manifest: &Manifest) {
        self.has_new_owners = false;
        for (path, one) in manifest.iter().filter(|(_, one)| one.is_own && one.is_taken_over && one.is_here) {
            let Some(Attributes { modified, .. }) = one.attributes.filter(|_| !self.known.contains_key(path))
            else {
                continue;
            };
            let received = self.foreign.received.get(path).copied();
            // A file that has landed since the scan is not in it.
            if scan.files.contains_key(path) || !is_file(&self.shard, path) {
                self.known.insert(path.clone(), received.unwrap_or((one.bytes, DOUBTED, modified)));
                self.foreign.forget(path);
                (self.is_unstored, self.has_new_owners) = (true, true);
            }
        }
    }

    /// Notes which registered files are away, and ends the hold of those that are back.
    fn note_missing(&mut self, scan: &Scan) {
        let mut hold = self.directory.hold();
        let Hold { files, confirmed, .. } = &mut *hold;
        let holds = self.holds_deletions || scan.files.is_empty();
        files.retain(|path, _| {
            holds && !scan.files.contains_key(path) && self.directory.rules.filter().selects(path)
        });
        confirmed.retain(|path| files.contains_key(path));
        let is_missing = |path: &&String| {
            scan.lacks(path) && !files.contains_key(*path) && self.directory.rules.filter().selects(path)
        };
        let since = |path: &String| (path.clone(), self.missing.get(path).copied().unwrap_or(self.now));
        self.missing = self.known.keys().filter(is_missing).map(since).collect();
    }

    /// Returns the paths to delete now, or holds them. A file has to be away for the quiet time. An engine writes a
    /// merged file before it removes the old ones, so by then the merged file is complete and goes into the same batch.
    fn judge(&mut self, scan: &Scan, manifest: &Manifest, is_registering: bool) -> Vec<String> {
        let (now, quiet_since, mut hold) = (wall_clock(), self.quiet_since(), self.directory.hold());
        let mut gone: BTreeMap<&String, Weight> = BTreeMap::new();
        for (path, since) in &mut self.missing {
            let Some(&(bytes, _, modified)) = self.known.get(path) else { continue };
            if !manifest.get(path).is_some_and(|one| one.is_own && one.is_here) {
                // A node that has lost its disk fetches its own files again. Nobody has deleted those on their way.
                *since = self.now;
            } else if !hold.files.is_empty() && modified <= hold.since {
                hold.files.insert(path.clone(), bytes);
            } else {
                gone.insert(path, Weight { bytes, modified });
            }
        }
        let mut observed = Observed { gone: gone.values().copied().collect(), ..Observed::default() };
        let mut emptied: BTreeSet<&str> =
            gone.keys().map(|path| folders(path).last().unwrap_or("")).collect();
        for (path, found) in &scan.files {
            let weight = Weight { bytes: found.bytes, modified: found.modified };
            if manifest.contains_key(path) {
                observed.registered.push(weight);
                folders(path).chain([""]).for_each(|folder| _ = emptied.remove(folder));
            } else if !self.refused.contains_key(path) {
                let is_quiet = found.modified <= quiet_since;
                let bytes = if is_quiet { found.bytes } else { self.earlier.gained(path, found.bytes) };
                observed.new.push(Weight { bytes, ..weight });
            }
        }
        observed.has_emptied_folder = !emptied.is_empty();
        if self.recent.is_mass_deletion(&observed, now) && (self.holds_deletions || scan.files.is_empty()) {
            hold.since = now;
            hold.files.extend(gone.into_iter().map(|(path, file)| (path.clone(), file.bytes)));
            self.recent = RecentDeletions::default();
            return Vec::new();
        }
        let gone: Vec<String> = gone.into_keys().cloned().collect();
        let away = |path: &String| self.now - self.missing[path];
        // A removal that is still going on is judged as a whole.
        let is_vanishing = gone.iter().any(|path| away(path) < self.quiet)
            && gone.iter().all(|path| away(path) < self.quiet + VANISHING_MAX);
        if is_vanishing && !is_registering {
            return Vec::new();
        }
        gone.into_iter().filter(|path| away(path) >= self.quiet).collect()
    }

    /// Returns whether the manifest lacks a missing or held path, or has it from another node. With `forgets`, the
    /// watcher forgets these paths.
    fn forget_foreign(&mut self, manifest: &Manifest, forgets: bool) -> bool {
        let mut hold = self.directory.hold();
        let is_foreign = |path: &&String| !manifest.get(*path).is_some_and(|one| one.is_own);
        let foreign: Vec<String> =
            self.missing.keys().chain(hold.files.keys()).filter(is_foreign).cloned().collect();
        for path in foreign.iter().filter(|_| forgets) {
            self.is_unstored |= self.known.remove(path).is_some();
            self.missing.remove(path);
            hold.files.remove(path);
            hold.confirmed.remove(path);
        }
        !foreign.is_empty()
    }

    /// Returns the segments in the manifest.
    fn manifest(&mut self) -> Result<Manifest, ChangeError> {
        tracing::debug!(shard = self.shard.id().0, "reads the manifest");
        let mut paths = Manifest::new();
        each_segment(&self.shard, &mut |one| {
            let attributes = Attributes::among(&one.labels);
            // The files of an embedder have no attributes, and stay its own. Objects have no origin.
            let is_other =
                attributes.is_some() && ![0, self.node].contains(&one.origin) && !is_cut_file(&one.path);
            self.owners.others.extend(is_other.then_some(one.origin));
            let is_taken_over = is_other
                && self.owners.former.contains(&one.origin)
                && (one.here || self.known.contains_key(&one.path));
            let (is_own, root) = (one.origin == self.node || is_taken_over, one.root.parse().ok());
            paths.insert(
                one.path,
                Registered { is_own, is_taken_over, is_here: one.here, bytes: one.bytes, root, attributes },
            );
        })?;
        self.looked_up = Some(Instant::now());
        Ok(paths)
    }

    /// Returns the changes in their order. Deletions come last, unless they are in the way of a new path.
    fn plan(
        &mut self,
        sealed: &[(&String, &Facts)],
        modes: &Modes,
        gone: Vec<String>,
        manifest: &Manifest,
    ) -> Result<Vec<Planned>, ChangeError> {
        let (mut puts, mut foreign) = (Vec::new(), Vec::new());
        let objects =
            self.shard.objects_among(sealed.iter().map(|(path, _)| (*path).clone()).collect()).wait()?;
        for (path, found) in sealed.iter().map(|(path, found)| ((*path).clone(), **found)) {
            let mut file = NewSegment { facts: Some(found), ..NewSegment::at(&path) };
            if let Some(mode) = modes.get(&facts(found)).filter(|_| self.scanner.has_outlines) {
                file = file.with_attributes(*mode, found.modified);
            }
            match manifest.get(&path) {
                Some(one) if one.is_own && self.is_damaged(&path, found, one) => {
                    let why = "it has the registered size and time, and other bytes".to_owned();
                    self.refused.insert(path, (Instant::now(), why));
                }
                Some(one) if one.is_own => puts.push((path, Some(found), Change::Update(file))),
                Some(_) => foreign.push((path, found)),
                // A file lands with an old time, also from the own log after a start, and may have been deleted since.
                None if objects.contains(&path) || self.has_just_come(&path) => {}
                None => puts.push((path, Some(found), Change::Register(file))),
            }
        }
        let differing = self.foreign.compare(&self.shard, &foreign)?;
        foreign.iter().for_each(|(path, _)| _ = self.refused.remove(path));
        self.refused.extend(differing.into_iter().map(|(path, why)| (path, (Instant::now(), why))));
        let files: BTreeSet<&str> = sealed.iter().map(|(path, _)| path.as_str()).collect();
        let parents: BTreeSet<&str> = files.iter().flat_map(|path| folders(path)).collect();
        let is_in_the_way =
            |path: &String| parents.contains(path.as_str()) || folders(path).any(|at| files.contains(at));
        let (first, last): (Vec<String>, Vec<String>) = gone.into_iter().partition(is_in_the_way);
        let delete = |path: String| (path.clone(), None, Change::delete(path, "gone from the directory"));
        Ok(first.into_iter().map(delete).chain(puts).chain(last.into_iter().map(delete)).collect())
    }

    /// Returns whether a file has other bytes than its segment, although nothing shows that an engine has changed it.
    fn is_damaged(&mut self, path: &str, found: Facts, registered: &Registered) -> bool {
        let known = self.known.get(path);
        let modified = registered.attributes.map(|one| one.modified).or(known.map(|known| known.2));
        (registered.bytes, modified) == (found.bytes, Some(found.modified))
            && known.is_none_or(|known| known.1 != WRITTEN)
            && registered.root.is_some_and(|root| self.damage.is_damaged(&self.shard, (path, found), root))
    }

    /// Commits some changes together. A file that cannot be registered now is left for a later check.
    fn batch(&mut self, mut changes: Vec<Planned>) -> Result<(), ChangeError> {
        while !changes.is_empty() {
            let asked = changes.iter().map(|(_, _, change)| change.clone()).collect();
            let options = ChangeOptions { durability: Durability::Committed, timeout: COMMIT_TIMEOUT };
            let Err(error) = self.shard.batch(asked, options).wait() else {
                tracing::info!(shard = self.shard.id().0, changes = changes.len(), "files are registered");
                self.committed(changes);
                return Ok(());
            };
            let at = if let ChangeError::Refused { ordinal: Some(ordinal), .. } = &error {
                Some(*ordinal as usize)
                    .filter(|at| changes.get(*at).is_some_and(|(_, file, _)| file.is_some()))
            } else if let ChangeError::Changed { path }
            | ChangeError::File { path, .. }
            | ChangeError::Path { path, .. } = &error
            {
                changes.iter().position(|(of, ..)| of == path)
            } else {
                None
            };
            let Some(at) = at else { return Err(error) };
            let (path, ..) = changes.remove(at);
            tracing::debug!(%error, path, "the file is not registered now");
            if !matches!(error, ChangeError::Changed { .. }) {
                self.refused.insert(path, (Instant::now(), error.to_string()));
            }
        }
        Ok(())
    }

    fn committed(&mut self, changes: Vec<Planned>) {
        let (mut hold, mut grown) = (self.directory.hold(), 0_u64);
        for (path, found, _) in changes {
            self.refused.remove(&path);
            self.foreign.forget(&path);
            self.bare.remove(&path);
            self.bare.extend((found.is_some() && !self.scanner.has_outlines).then(|| path.clone()));
            if let Some(found) = found {
                let before = self.known.insert(path, facts(found)).map_or(0, |(bytes, ..)| bytes);
                grown = grown.saturating_add(found.bytes.saturating_sub(before));
                continue;
            }
            hold.confirmed.remove(&path);
            let was_held = hold.files.remove(&path).is_some();
            if let Some((bytes, _, modified)) = self.known.remove(&path).filter(|_| !was_held) {
                self.recent.deleted(Weight { bytes, modified }, wall_clock());
            }
        }
        self.recent.grown(grown);
        self.is_unstored = true;
    }

    /// Records the held deletions if they have changed, and reports them.
    fn publish_hold(&mut self) {
        let hold = self.directory.hold();
        let (record, stored) = &mut self.record;
        let mut unrecorded = String::new();
        if stored.files != hold.files {
            match hold.store(record) {
                Ok(()) => *stored = hold.clone(),
                Err(error) => unrecorded = format!(" (a restart may forget the hold: {error})"),
            }
        }
        let id = self.shard.id();
        self.held_problem.set(hold.files.keys().next().map(|first| {
            let (files, bytes) = (hold.files.len(), hold.files.values().map(|bytes| u128::from(*bytes)).sum::<u128>());
            let message = format!(
                "files have vanished from the directory, and are not deleted on any node: {files} with {bytes} bytes, \
                 such as {first:?}{unrecorded}"
            );
            let remedy = format!(
                "mount the disk if it is missing; on this node, `ringway deletions discard --shard {id}` brings the \
                 files back, and `ringway deletions confirm --shard {id}` deletes them"
            );
            Problem::new(ProblemKind::DeletionsHeld, message, remedy).in_shard(id)
        }));
    }

    fn remember(&mut self) {
        if !self.is_unstored {
            return;
        }
        let new = self.memory.with_extension("new");
        let bytes = serde_json::to_vec(&self.known).expect("plain values serialise");
        let note_generation = |()| match self.generation {
            0 if !self.memory.with_extension(GENERATION).exists() => Ok(()),
            generation => fs::write(self.memory.with_extension(GENERATION), generation.to_string()),
        };
        let written = write_anew(&new, &bytes, 0o666);
        match written.and_then(|_| fs::rename(&new, &self.memory)).and_then(note_generation) {
            Ok(()) => self.is_unstored = false,
            Err(error) => {
                tracing::debug!(%error, "what is registered is not kept; a restart digests it again")
            }
        }
    }
}

/// Returns the nanoseconds since 1970.
fn wall_clock() -> i128 {
    i128::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos())
        .unwrap_or_default()
}
