//! Restores a backup to a plain directory, or to a running node. That node registers the files of its shards, and
//! passes objects on to any shard. A restore goes on past every file that it cannot bring, never replaces a file, and
//! can be repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, TryLockError};
use std::io::{ErrorKind, Write};
use std::path::Path;

use super::claims::Claim;
use super::directory::{Backups, Catalog, refuse_url};
use super::document::{Backup, Document, Entry, ShardPart};
use super::error::{BackupError, NodeError};
use super::placing::{Destination, groups};
use super::regroup::by_shard;
use super::report::{BackupGap, BackupNote, GapKind, GrowingFile, RestoreReport, ShardLeft};
use super::settings::Settings;
use super::target::RestoreTarget;
use super::writer::flush_path;
use crate::base::buckets::{bucket_of, describes_bucket};
use crate::base::error::Classified;
use crate::base::ids::ShardId;
use crate::base::problems::{Action, ProblemKind, Tools, advice};
use crate::flows::backup::claims;
use crate::flows::cut_format::saved::is_head;
use crate::flows::restore::{GROWING, OTHER_CONTENT};
use crate::shard::types::change::NewSegment;
use crate::state::manifest::RESERVED_COMPONENT;
use crate::store::blocking::digests::open_regular;
use crate::store::blocking::host_disk::HostDisk;
use crate::store::blocking::landing::have_directory;
use crate::store::blocking::new_file::replace_flushed;
use crate::store::blocking::outline::Shape;
use crate::store::blocking::paths::with_folders;
use crate::store::blocking::placer::{FilePlacer, PlaceError, Placed};
use crate::store::segment::{Attributes, is_cut_file};

/// File with the digests of the restored files.
const SUMS: &str = "SHA256SUMS";
/// Name of that file while it is written.
const SUMS_UNFINISHED: &str = "SHA256SUMS.new";
/// Number of files that are registered at once.
const BATCH: usize = 256;

/// Options of a restore. By default it brings all files of the newest backup that has any.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RestoreOptions {
    backup: Option<String>,
    shards: BTreeSet<u32>,
    paths: BTreeSet<String>,
}

impl RestoreOptions {
    /// Restores the backup with this name.
    #[must_use]
    pub fn backup(self, name: impl Into<String>) -> Self {
        Self { backup: Some(name.into()), ..self }
    }

    /// Restores these shards only. An empty list means all.
    #[must_use]
    pub fn shards(self, shards: impl IntoIterator<Item = ShardId>) -> Self {
        Self { shards: shards.into_iter().map(|shard| shard.0).collect(), ..self }
    }

    /// Restores only these files, and the files below these folders. An empty list means all.
    #[must_use]
    pub fn paths(self, paths: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let plain = |path: &str| path.trim_start_matches("./").trim_end_matches('/').to_owned();
        Self { paths: paths.into_iter().map(|path| plain(path.as_ref())).collect(), ..self }
    }

    fn has_shard(&self, shard: u32) -> bool {
        self.shards.is_empty() || self.shards.contains(&shard)
    }

    fn has(&self, shard: u32, path: &str) -> bool {
        self.has_shard(shard)
            && (self.paths.is_empty() || with_folders(path).any(|one| self.paths.contains(one)))
    }

    fn files<'a>(&self, part: &'a ShardPart) -> Vec<&'a Entry> {
        let is_chosen = |entry: &&Entry| self.has(part.shard, &entry.path);
        // A key comes with its bucket, and an empty bucket by its name.
        let keys = part.segments.iter().filter(is_chosen).filter_map(|entry| bucket_of(&entry.path));
        let buckets = BTreeSet::from_iter(keys.chain(self.paths.iter().map(String::as_str)));
        let is_needed = |entry: &&Entry| {
            self.has_shard(part.shard)
                && describes_bucket(&entry.path).is_some_and(|name| buckets.contains(name))
        };
        part.segments.iter().filter(|entry| is_chosen(entry) || is_needed(entry)).collect()
    }

    /// Returns a shard or a path that was asked for, and that a backup does not know.
    fn unknown_to(&self, document: &Document) -> Option<String> {
        let is_known = |shard: u32| {
            document.shards.iter().any(|part| part.shard == shard)
                || document.missing.iter().any(|gap| gap.shard == shard)
        };
        if let Some(shard) = self.shards.iter().find(|shard| !is_known(**shard)) {
            return Some(format!("shard {shard}"));
        }
        let files = document.shards.iter().flat_map(|part| self.files(part)).map(|entry| entry.path.as_str());
        let gaps = document
            .missing
            .iter()
            .filter(|gap| self.has_shard(gap.shard))
            .filter_map(|gap| gap.path.as_deref());
        let mut unknown: BTreeSet<&str> = self.paths.iter().map(String::as_str).collect();
        for path in files.chain(gaps).flat_map(|path| with_folders(path).chain(describes_bucket(path))) {
            unknown.remove(path);
        }
        unknown.first().map(|path| format!("file or folder {path:?}"))
    }
}

/// Restore in progress. No run removes its backup meanwhile.
pub(super) struct Restore<'a> {
    pub(super) backups: &'a Backups,
    pub(super) report: RestoreReport,
    /// Paths that the present shard had before this restore.
    present: BTreeSet<String>,
    _lock: File,
    _claim: Option<Claim>,
}

impl Backups {
    /// Restores a backup to a running node. The node registers the files, and the other nodes get them from it. A file
    /// that was growing is a growing file again, and durable on a majority. New files and folders get the owner of the
    /// shard's directory.
    ///
    /// Objects also reach the shards of other nodes, if these were started from a configuration file.
    ///
    /// # Errors
    /// [`BackupError::PartlyRestored`] names the files and shards that did not come. After any error, a repeated call
    /// continues with the files that are there.
    pub fn restore(
        &self,
        target: &dyn RestoreTarget,
        options: &RestoreOptions,
    ) -> Result<RestoreReport, BackupError> {
        let (mut restore, document) = Restore::begin(self, options, false)?;
        let chosen = document.shards.iter().map(|part| (part, options.files(part))).collect();
        let parts = by_shard(target, &document.settings.clone().unwrap_or_default(), chosen)?
            .map_err(|why| BackupError::unusable(&self.document_path(&restore.report.backup), why))?;
        if let Some(saved) = &document.settings
            && let Some(cluster) = target.cluster_report()?
        {
            let present = Settings::new(&cluster, &target.placed_shards()?);
            let tools = Tools::of_node(target.has_endpoint());
            restore.report.differences = saved.differences(&present, |shard| options.has_shard(shard), tools);
        }
        parts.iter().try_for_each(|(shard, files)| restore.shard(target, ShardId(*shard), files))?;
        restore.end()
    }

    /// Restores a backup to a plain directory, with a folder for each shard and a file `SHA256SUMS`. The directory is
    /// missing, is empty, or has only paths of this backup.
    ///
    /// # Errors
    /// As [`restore`](Self::restore).
    pub fn restore_to(
        &self,
        dir: impl AsRef<Path>,
        options: &RestoreOptions,
    ) -> Result<RestoreReport, BackupError> {
        refuse_url(dir.as_ref())?;
        let (mut restore, document) = Restore::begin(self, options, true)?;
        restore.plain(dir.as_ref(), &document, options)?;
        restore.end()
    }
}

impl Backups {
    /// Keeps every run from removing a backup, for as long as the results exist.
    pub(super) fn hold(&self, name: &str) -> Result<(File, Option<Claim>), BackupError> {
        let path = self.document_path(name);
        let lock = open_regular(&path).map_err(BackupError::disk(&path))?;
        let (is_going, claim) = match lock.try_lock_shared() {
            Ok(()) => (false, None),
            Err(TryLockError::WouldBlock) => (true, None),
            // A directory that is only readable is restored without a claim.
            Err(TryLockError::Error(_)) => (false, Claim::new(&self.dir, claims::RESTORE).ok()),
        };
        if is_going || !path.exists() {
            return Err(BackupError::unusable(
                &path,
                "a newer backup replaces this one; run the restore again",
            ));
        }
        Ok((lock, claim))
    }
}

impl<'a> Restore<'a> {
    /// Returns the chosen document. It is unfolded with `unfolds`, and for a choice of paths.
    fn begin(
        backups: &'a Backups,
        options: &RestoreOptions,
        unfolds: bool,
    ) -> Result<(Self, Document), BackupError> {
        let (Backup { name, mut document }, mut report) = choose(backups, options)?;
        let (lock, claim) = backups.hold(&name)?;
        if unfolds && options.paths.is_empty() {
            backups.unfold(&mut document);
        }
        let is_chosen = |gap: &&BackupGap| {
            gap.path.as_ref().map_or(options.has_shard(gap.shard), |path| options.has(gap.shard, path))
        };
        report.backup = name;
        report.missing = document.missing.iter().filter(is_chosen).cloned().collect();
        report.growing =
            document.growing.iter().filter(|file| options.has(file.shard, &file.path)).cloned().collect();
        let stale = document.shards.iter().filter(|part| part.stale && options.has_shard(part.shard));
        report.stale = stale.map(|part| part.shard).collect();
        Ok((Self { backups, report, present: BTreeSet::new(), _lock: lock, _claim: claim }, document))
    }

    fn end(self) -> Result<RestoreReport, BackupError> {
        debug_assert!(self.report.files_present <= self.report.files, "present files count as restored");
        let RestoreReport { left, failed, missing, maybe_newer, .. } = &self.report;
        match left.is_empty() && failed.is_empty() && missing.is_empty() && maybe_newer.is_empty() {
            true => Ok(self.report),
            false => Err(BackupError::PartlyRestored(Box::new(self.report))),
        }
    }

    fn plain(
        &mut self,
        dir: &Path,
        document: &Document,
        options: &RestoreOptions,
    ) -> Result<(), BackupError> {
        let named = |part: &ShardPart, entry: &Entry| folder_of(part.shard) + &entry.path;
        let end = |entry: &Entry| if matches!(entry.shape(), Some(Shape::Folder(_))) { "/" } else { "" };
        let all = document
            .shards
            .iter()
            .flat_map(|part| part.segments.iter().map(move |entry| named(part, entry) + end(entry)));
        have_directory(&mut HostDisk::default(), dir).map_err(BackupError::disk(dir))?;
        refuse_other_files(dir, &all.collect())?;
        // The list also has the files that do not come, so that `sha256sum --check` fails for them.
        let mut sums = earlier_sums(dir)?;
        let mut placer = FilePlacer::open_for_copies(dir).map_err(BackupError::disk(dir))?;
        for part in &document.shards {
            for (path, sha256) in self.bring(&mut placer, dir, part.shard, &options.files(part))? {
                // A backslash begins the line of a name with signs that had to be escaped.
                let escaped = path.replace('\\', "\\\\").replace('\n', "\\n");
                sums.insert(format!("{}{}  {escaped}\n", if escaped == path { "" } else { "\\" }, sha256));
            }
            for entry in options.files(part).into_iter().filter(|entry| !end(entry).is_empty()) {
                if let Some(Attributes { modified, .. }) = Attributes::among(&entry.labels)
                    && let Err(error) = placer.date_folder(&named(part, entry), modified)
                {
                    self.fail(part.shard, entry, GapKind::of_refusal(Classified::kind(&error)), error);
                }
            }
        }
        placer.flush().map_err(BackupError::disk(dir))?;
        let mut sums: Vec<String> = sums.into_iter().collect();
        sums.sort_by(|one, other| {
            one.split_once("  ").map(|of| of.1).cmp(&other.split_once("  ").map(|of| of.1))
        });
        let unfinished = dir.join(SUMS_UNFINISHED);
        let path = dir.join(SUMS);
        let written =
            replace_flushed(&path, &unfinished, 0o600, |file| file.write_all(sums.concat().as_bytes()));
        written.map_err(BackupError::disk(&path))?;
        flush_path(dir)
    }

    /// Puts entries of an unfolded document into a directory. Returns the path and the SHA-256 of each file for which
    /// that is known.
    fn bring(
        &mut self,
        placer: &mut FilePlacer,
        dir: &Path,
        shard: u32,
        entries: &[&Entry],
    ) -> Result<Vec<(String, String)>, BackupError> {
        let folder = folder_of(shard);
        let failed_before = self.report.failed.len();
        let mut files = Vec::new();
        let mut sums = Vec::new();
        for entry in entries {
            let Some(shape) = entry.shape() else {
                files.push(*entry);
                continue;
            };
            if let Err(error) = placer.place_shape(&format!("{folder}{}", entry.path), shape, &|_| false) {
                let kind = if matches!(error, PlaceError::Occupied) {
                    GapKind::Occupied
                } else {
                    GapKind::of_refusal(error.kind())
                };
                self.fail(shard, entry, kind, format!("in {}, {error}", dir.display()));
            }
        }
        // A file of pieces is read for its digests just before it is written, so that the page cache still has it.
        for group in groups(&files) {
            let mut digested = Vec::new();
            for entry in group {
                match self.backups.digested(entry) {
                    Ok(entry) => digested.push(entry),
                    Err(why) => self.fail(shard, entry, GapKind::Damaged, why),
                }
            }
            let to = Destination { shard, dir, folder: &folder };
            for (entry, placed) in self.place(placer, to, &Vec::from_iter(&digested))? {
                self.report.files_present += usize::from(placed == Placed::Present);
                self.count(shard, entry);
            }
            sums.extend(digested.into_iter().map(|entry| (format!("{folder}{}", entry.path), entry.sha256)));
        }
        self.sort_failed(failed_before, entries);
        Ok(sums)
    }

    /// Restores a shard. Of one that the node lacks, it brings the objects, and notes the shard as left if other files
    /// are missing.
    fn shard(
        &mut self,
        target: &dyn RestoreTarget,
        shard: ShardId,
        files: &[&Entry],
    ) -> Result<(), BackupError> {
        let before = self.report.clone();
        let mut nodes = holders_elsewhere(target, shard)?;
        if nodes.is_none() {
            let Err(error) = self.fill_all(target, shard, files) else { return Ok(()) };
            // The shard may have moved meanwhile.
            nodes = holders_elsewhere(target, shard)?;
            if nodes.is_none() {
                return self.fail_shard(shard, error);
            }
        }
        self.report = before;
        let filled = self.fill_elsewhere(target, shard, nodes.unwrap_or_default(), files);
        filled.or_else(|error| self.fail_shard(shard, error))
    }

    /// Notes an error that concerns one shard. Any other one ends the restore.
    fn fail_shard(&mut self, shard: ShardId, error: BackupError) -> Result<(), BackupError> {
        let BackupError::Node(error) = error else { return Err(error) };
        let is_refused = matches!(error, NodeError::Refused(_) | NodeError::DiskFull(_));
        let kind = if is_refused { GapKind::of_refusal(error.kind()) } else { GapKind::Unavailable };
        self.report.failed.push(BackupGap::new(shard.0, None, kind, error.limited()?));
        Ok(())
    }

    /// Restores the objects of a shard that only these nodes hold. Its other files count if they are there already.
    fn fill_elsewhere(
        &mut self,
        target: &dyn RestoreTarget,
        shard: ShardId,
        nodes: Vec<u64>,
        files: &[&Entry],
    ) -> Result<(), BackupError> {
        let known = target.registered(shard).or_else(|error| error.limited().map(|_| BTreeMap::new()))?;
        // Only the node of an engine decides what comes into its directory.
        let has_engine = known.keys().any(|path| is_head(path)) || !target.watchers(shard).is_empty();
        let is_sent = |entry: &&Entry| is_object(target, entry) && !has_engine;
        let (objects, mut rest): (Vec<&Entry>, Vec<&Entry>) = files.iter().copied().partition(is_sent);
        let unsent = self.put_objects(target, shard, &objects)?;
        rest.extend(unsent.into_iter().flat_map(|unsent| unsent.entries));
        let paths = rest.iter().map(|entry| entry.path.clone()).collect();
        let mut is_restored = rest.is_empty() || !has_lost(target, shard, &paths)?;
        for entry in &rest {
            is_restored = is_restored
                && match known.get(&entry.path) {
                    Some(root) => *root == entry.root,
                    None => {
                        entry.growing
                            && reopen(target, shard, entry).or_else(|error| error.limited().map(|_| false))?
                    }
                };
        }
        match is_restored {
            true => rest.iter().for_each(|entry| self.count_as(shard.0, entry, true)),
            false => self.report.left.push(ShardLeft { shard: shard.0, nodes }),
        }
        Ok(())
    }

    /// Restores a shard that the node holds. The head of a cut comes last, and only if all of the cut has come.
    fn fill_all(
        &mut self,
        target: &dyn RestoreTarget,
        shard: ShardId,
        files: &[&Entry],
    ) -> Result<(), BackupError> {
        let refused =
            |why: &str| NodeError::Refused(format!("{why}; restore with `--to DIR`, and copy the files"));
        let hidden = files.iter().filter(|entry| is_cut_file(&entry.path));
        let hidden: BTreeMap<&str, &Entry> = hidden.map(|entry| (entry.path.as_str(), *entry)).collect();
        let known = target.registered(shard)?;
        self.present = known.keys().cloned().chain(target.growing(shard)?).collect();
        if known.keys().any(|path| is_head(path) && !hidden.contains_key(path.as_str())) {
            return Err(refused("the shard has a cut already").into());
        }
        let cut = self.backups.cut_among(&hidden).map_err(|why| refused(&why))?;
        let (made, files): (Vec<&Entry>, Vec<&Entry>) = files.iter().partition(|entry| entry.made.is_some());
        let why = "only a restore of the whole shard, or one with `--to DIR`, brings it";
        made.iter().for_each(|entry| self.fail(shard.0, entry, GapKind::Refused, why));
        let watchers = target.watchers(shard);
        if cut.is_none() && !watchers.is_empty() && !watchers.contains(&target.node_config().node.0) {
            let why = format!("the engine on node {} owns the directory; restore on that node", watchers[0]);
            return Err(NodeError::Refused(why).into());
        }
        let (heads, rest): (Vec<&Entry>, Vec<&Entry>) = files.iter().partition(|entry| is_head(&entry.path));
        let filled = self.fill(target, shard, &known, &rest);
        let Some(cut) = cut else { return filled };
        if let Err(BackupError::Node(NodeError::Refused(why))) = &filled {
            // No node gets the lease of an empty shard by itself.
            let hand_over =
                Action::HandOver { lease: "writer", shard: Some(shard), to: target.node_config().node };
            let why = advice!("{why}; {} gives this node the writer lease", hand_over);
            return Err(NodeError::Refused(why.text(Tools::of_node(target.has_endpoint()))).into());
        }
        filled?;
        let needed = cut.segments();
        let failed = self.report.failed.iter().filter(|gap| gap.shard == shard.0);
        if failed.filter_map(|gap| gap.path.as_ref()).any(|path| needed.contains(path))
            || !needed.iter().all(|path| hidden.contains_key(path.as_str()))
        {
            return Err(refused("the cut is not complete, so no node gets its files").into());
        }
        self.fill(target, shard, &known, &heads)
    }

    /// Puts the objects of a shard that the node holds. Places the other files in its directory, and registers them.
    fn fill(
        &mut self,
        target: &dyn RestoreTarget,
        shard: ShardId,
        known: &BTreeMap<String, String>,
        files: &[&Entry],
    ) -> Result<(), BackupError> {
        // The file of a listed object may be lost. It returns as any lost file does, so that the object keeps its id.
        let is_new_object = |entry: &&Entry| is_object(target, entry) && !known.contains_key(&entry.path);
        let (objects, files): (Vec<&Entry>, Vec<&Entry>) = files.iter().copied().partition(is_new_object);
        if let Some(unsent) = self.put_objects(target, shard, &objects)? {
            return Err(NodeError::Refused(unsent.why).into());
        } else if files.is_empty() {
            return Ok(());
        }
        let dir = target.node_config().segments_dir(shard);
        let mut placer = FilePlacer::open(&dir).map_err(BackupError::disk(&dir))?;
        // A file that was sealed since an earlier attempt is compared like any segment.
        let (growing, sealed): (Vec<&Entry>, Vec<&Entry>) =
            files.iter().partition(|entry| entry.growing && !known.contains_key(&entry.path));
        let to = Destination { shard: shard.0, dir: &dir, folder: "" };
        for batch in sealed.chunks(BATCH) {
            let mut plain = Vec::new();
            let growing = target.growing(shard)?;
            let failed_before = self.report.failed.len();
            for entry in batch {
                if known.get(&entry.path).is_some_and(|root| *root != entry.root) {
                    self.fail(shard.0, entry, GapKind::Occupied, OTHER_CONTENT);
                } else if growing.contains(&entry.path) {
                    self.fail(shard.0, entry, GapKind::Occupied, GROWING);
                } else {
                    plain.push(*entry);
                }
            }
            let placed = self.place(&mut placer, to, &plain)?;
            // The shard lists a lost file too, and this restore has brought it.
            for (entry, _) in placed.iter().filter(|(_, how)| *how == Placed::Written) {
                self.present.remove(&entry.path);
            }
            let placed = Vec::from_iter(placed.into_iter().map(|(entry, _)| entry));
            self.sort_failed(failed_before, batch);
            placer.flush().map_err(BackupError::disk(&dir))?;
            let paths = placed.iter().map(|entry| entry.path.clone()).collect();
            // The node takes the file of a listed object by itself.
            let (listed, placed): (Vec<&Entry>, Vec<&Entry>) =
                placed.into_iter().partition(|entry| is_object(target, entry));
            listed.iter().for_each(|entry| self.count(shard.0, entry));
            self.register(target, shard, &placed)?;
            target.wait_for_majority(shard, paths)?;
        }
        growing.into_iter().try_for_each(|entry| self.fill_growing(target, &mut placer, to, entry))
    }

    /// Puts a growing file into the directory of a shard, unless the path has one, and lets it grow again.
    fn fill_growing(
        &mut self,
        target: &dyn RestoreTarget,
        placer: &mut FilePlacer,
        to: Destination<'_>,
        entry: &Entry,
    ) -> Result<(), BackupError> {
        let shard = ShardId(to.shard);
        if !target.growing(shard)?.contains(&entry.path) {
            if self.place(placer, to, &[entry])?.is_empty() {
                return Ok(());
            }
            placer.flush().map_err(BackupError::disk(to.dir))?;
        }
        match reopen(target, shard, entry) {
            Ok(true) => self.count(shard.0, entry),
            Ok(false) => {
                let why = advice!(
                    "the shard has a growing file with other content under this path; remove that first ({}), or \
                     restore elsewhere",
                    Action::RemoveTail
                );
                self.fail(shard.0, entry, GapKind::Occupied, why.text(Tools::of_node(target.has_endpoint())));
            }
            Err(NodeError::Refused(why)) => self.refused(shard, entry, why)?,
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Notes that the node refuses a file. One reason for two files concerns the shard, such as a lease that another
    /// node holds, and is an error.
    fn refused(&mut self, shard: ShardId, entry: &Entry, why: String) -> Result<(), NodeError> {
        if self.report.failed.pop_if(|gap| gap.shard == shard.0 && gap.why == why).is_some() {
            return Err(NodeError::Refused(why));
        }
        self.fail(shard.0, entry, GapKind::Refused, why);
        Ok(())
    }

    /// Registers files together. If the node refuses that, finds the files that it accepts.
    fn register(
        &mut self,
        target: &dyn RestoreTarget,
        shard: ShardId,
        files: &[&Entry],
    ) -> Result<(), NodeError> {
        if files.is_empty() {
            return Ok(());
        }
        match (target.register_restored(shard, files.iter().map(|entry| new_segment(entry)).collect()), files)
        {
            (Ok(()), _) => files.iter().for_each(|file| self.count(shard.0, file)),
            (Err(NodeError::Refused(why)), [file]) => self.refused(shard, file, why)?,
            (Err(NodeError::Refused(_)), _) => {
                let (first, second) = files.split_at(files.len() / 2);
                self.register(target, shard, first)?;
                self.register(target, shard, second)?;
            }
            (Err(error), _) => return Err(error),
        }
        Ok(())
    }

    fn count(&mut self, shard: u32, entry: &Entry) {
        self.count_as(shard, entry, self.present.contains(&entry.path));
    }

    /// Counts a file as restored, and with `was_present` as one that was there already.
    pub(super) fn count_as(&mut self, shard: u32, entry: &Entry, was_present: bool) {
        if entry.growing {
            self.report.growing_included.push(GrowingFile { shard, path: entry.path.clone() });
        }
        self.report.files += 1;
        self.report.files_present += usize::from(was_present);
        self.report.bytes = self.report.bytes.saturating_add(entry.bytes);
    }

    pub(super) fn fail(&mut self, shard: u32, entry: &Entry, kind: GapKind, why: impl std::fmt::Display) {
        self.report.failed.push(BackupGap::new(shard, Some(&entry.path), kind, why));
    }
}

/// Returns whether an entry returns to a target as an object.
fn is_object(target: &dyn RestoreTarget, entry: &Entry) -> bool {
    entry.put_at.is_some() && !entry.growing && entry.made.is_none() && target.takes_objects()
}

/// Returns whether the holders of a shard report one of these files as lost. Only a restore on a holder brings it.
fn has_lost(
    target: &dyn RestoreTarget,
    shard: ShardId,
    paths: &BTreeSet<String>,
) -> Result<bool, BackupError> {
    let cluster = target.cluster_report().or_else(|error| error.limited().map(|_| None))?;
    let mut problems =
        cluster.iter().flat_map(|cluster| &cluster.members).flat_map(|member| &member.problems);
    Ok(problems.any(|one| {
        (one.kind, one.shard) == (ProblemKind::FileLost, Some(shard.0))
            && one.path.as_ref().is_none_or(|path| paths.contains(path))
    }))
}

/// Returns the folder of a shard in a plain directory, with a slash at its end.
fn folder_of(shard: u32) -> String {
    format!("shard-{shard:04}/")
}

/// Returns the lines of the list that an earlier restore has left in a directory. Refuses a list of another origin.
fn earlier_sums(dir: &Path) -> Result<BTreeSet<String>, BackupError> {
    let path = dir.join(SUMS);
    let bytes = match fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        read => read.map_err(BackupError::disk(&path))?,
    };
    let text = String::from_utf8_lossy(&bytes);
    let is_of_a_restore =
        |line: &str| line.split_once("  ").is_some_and(|(_, name)| name.starts_with("shard-"));
    if !text.lines().all(is_of_a_restore) {
        return Err(not_of_the_backup(dir, SUMS));
    }
    Ok(text.lines().map(|line| format!("{line}\n")).collect())
}

fn not_of_the_backup(dir: &Path, path: &str) -> BackupError {
    let why = format!("{}: the directory is not empty, and {path:?} is not of this backup", dir.display());
    BackupError::Request { why }
}

fn new_segment(entry: &Entry) -> NewSegment {
    let flat = entry.sha256.parse().ok();
    let labels = entry.labels.clone();
    NewSegment { flat, tier: entry.tier, labels, ..NewSegment::at(&entry.path) }
}

fn reopen(target: &dyn RestoreTarget, shard: ShardId, entry: &Entry) -> Result<bool, NodeError> {
    let root = entry.root.parse();
    let root = root.map_err(|_| NodeError::Refused("the document has no valid digest for it".to_owned()))?;
    target.reopen_restored(shard, &entry.path, entry.bytes, root)
}

/// Returns the backup to restore, and a report with the remarks about that choice.
fn choose(backups: &Backups, options: &RestoreOptions) -> Result<(Backup, RestoreReport), BackupError> {
    let Catalog { backups: mut all, mut unreadable } = backups.catalog()?;
    if !options.paths.is_empty() {
        all.iter_mut().for_each(|backup| backups.unfold(&mut backup.document));
    }
    let mut report = RestoreReport::default();
    // A path that was asked for may be a link or an empty folder.
    let counts = |entry: &Entry| entry.is_file() || options.paths.contains(&entry.path);
    let has_files =
        |backup: &Backup| backup.document.shards.iter().flat_map(|part| options.files(part)).any(counts);
    let at = match &options.backup {
        Some(name) => all.iter().position(|backup| backup.name == *name),
        // A scheduled backup may have met the empty cluster that waits for this restore.
        None => all.iter().rposition(has_files).or(all.len().checked_sub(1)),
    };
    let Some(at) = at else {
        let is_meant = |note: &&BackupNote| options.backup.as_ref().is_none_or(|name| *name == note.backup);
        return Err(match unreadable.iter().rfind(is_meant) {
            Some(note) => BackupError::unusable(&backups.dir, note),
            None => BackupError::NotFound {
                why: format!(
                    "{}: there is no such backup; `ringway backup list` names them",
                    options
                        .backup
                        .iter()
                        .fold(backups.dir.display().to_string(), |dir, name| format!("{dir}: {name:?}"))
                ),
            },
        });
    };
    let chosen = &all[at].document;
    if let Some(unknown) = options.unknown_to(chosen) {
        let other = all.iter().rfind(|backup| options.unknown_to(&backup.document).is_none());
        let hint = other.map(|other| format!("; backup {} has it", other.name)).unwrap_or_default();
        return Err(BackupError::Request { why: format!("backup {} has no {unknown}{hint}", all[at].name) });
    }
    if options.backup.is_none() {
        if let Some(whole) =
            all[..at].iter().rfind(|older| is_half_restored(chosen, &older.document, options))
        {
            let name = &all[at].name;
            let whole = &whole.name;
            let why = format!(
                "backup {name} has only a part of the files of backup {whole}, which is of another founding; it may \
                 have met an unfinished restore. Choose one with `--backup`"
            );
            return Err(BackupError::Request { why });
        }
        let mut remark = |among: &[Backup], why: &str, fits: &dyn Fn(&Document) -> bool| {
            let found = among.iter().rfind(|backup| fits(&backup.document));
            report.others.extend(found.map(|backup| BackupNote::new(&backup.name, why)));
        };
        let shards = |of: &Document| of.shards.iter().filter(|part| options.has_shard(part.shard)).count();
        remark(&all[at + 1..], "it is newer, and has none of the files", &|_| true);
        remark(&all[..at], "it is older, and complete", &|of| of.is_complete() && !chosen.is_complete());
        remark(&all[..at], "it is older, and has more shards", &|of| shards(of) > shards(chosen));
        let is_other = |of: &Document| of.shares_founding(chosen) == Some(false);
        remark(&all[..at], "it is older, and of another cluster or founding", &is_other);
        let last = backups.mark().last;
        let is_last_read = all.iter().any(|backup| backup.document.number.unwrap_or(0) >= last);
        unreadable.retain(|note| !is_last_read || note.backup > all[at].name);
        report.maybe_newer = unreadable;
    }
    Ok((all.swap_remove(at), report))
}

/// Returns whether a backup is of a new cluster that had got some of the files of an `older` backup, and not all.
fn is_half_restored(newer: &Document, older: &Document, options: &RestoreOptions) -> bool {
    let files = |of: &Document| -> BTreeSet<(Option<u32>, String, String)> {
        // A restore may have given the buckets other shards.
        let place = |shard| {
            Some(shard).filter(|shard| of.settings.iter().all(|all| !all.bucket_shards.contains(shard)))
        };
        let named = |shard, entry: &Entry| (shard, entry.path.clone(), entry.root.clone());
        let parts = of.shards.iter().map(|part| (place(part.shard), options.files(part)));
        parts.flat_map(|(shard, files)| files.into_iter().map(move |entry| named(shard, entry))).collect()
    };
    older.shares_founding(newer) == Some(false) && {
        let newer = files(newer);
        let older = files(older);
        newer.len() < older.len() && newer.is_subset(&older)
    }
}

/// Refuses a directory with a file that is not one of these. The result would mix two versions.
fn refuse_other_files(dir: &Path, paths: &BTreeSet<String>) -> Result<(), BackupError> {
    let mut folders = vec![String::new()];
    while let Some(folder) = folders.pop() {
        let here = dir.join(&folder);
        for entry in fs::read_dir(&here).map_err(BackupError::disk(&here))? {
            let entry = entry.map_err(BackupError::disk(&here))?;
            let path = format!("{folder}{}", entry.file_name().to_string_lossy());
            if [SUMS, SUMS_UNFINISHED, RESERVED_COMPONENT, "lost+found"].contains(&path.as_str())
                || paths.contains(&path)
            {
                continue;
            }
            let below = format!("{path}/");
            let is_ours = paths.range(below.clone()..).next().is_some_and(|next| next.starts_with(&below));
            if !is_ours || !entry.file_type().map_err(BackupError::disk(&here))?.is_dir() {
                return Err(not_of_the_backup(dir, &path));
            }
            folders.push(below);
        }
    }
    Ok(())
}

/// Returns the nodes that hold a shard if the target does not.
fn holders_elsewhere(target: &dyn RestoreTarget, shard: ShardId) -> Result<Option<Vec<u64>>, NodeError> {
    let report = target.placed_shards()?;
    let replicas = report.shard(shard).into_iter().flat_map(|placed| &placed.replicas);
    let taking = replicas.filter(|replica| matches!(replica.state.as_str(), "copying" | "present"));
    let nodes: Vec<u64> = taking.map(|replica| replica.node).collect();
    Ok((!nodes.is_empty() && !nodes.contains(&target.node_config().node.0)).then_some(nodes))
}
