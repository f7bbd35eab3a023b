//! Adapter for engines that do not report their files. It scans the engine's directory repeatedly, and turns the
//! difference between two states of it, called cuts, into one batch: files added, updated and deleted.
//!
//! A cut is consistent if the engine does not change its sealed files while the cut is taken. The engine has to flush
//! before that. The seal rule leaves out the files to which it will still write. The adapter accepts a cut only if two
//! successive scans agree.
//!
//! The paths of the shard's growing files are left out whatever the seal rule says. Only their writers register them.
//! So are the files of a `Log`, also when they are sealed, and the paths of objects.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fmt, fs, io};

use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::{LogIndex, Nanos};
use crate::base::limits::{BATCH_OPERATIONS_MAX, CUT_SCANS_MAX, PAGE_ENTRIES_MAX};
use crate::base::log_target;
use crate::flows::directory::mass_deletion::{EarlierSizes, Observed, RecentDeletions, Weight};
use crate::flows::directory::walk::{Facts, Skipped, Walk, walk};
use crate::handles::custody::{adapt_files, expect_adapter, removed_files};
use crate::handles::shard::Shard;
use crate::shard::types::change::{Change, ChangeError, ChangeOptions, Committed, NewSegment};
use crate::shard::types::reply::NoAnswer;
use crate::state::growing_rules::is_log_file;
use crate::uring::Errno;

/// Rule by which a file counts as sealed.
pub enum SealRule {
    /// Every file is sealed: the engine was told to flush, and nothing writes.
    All,
    /// A file is sealed when nothing has written to it for this time.
    Quiet(Duration),
    /// A file is sealed if the engine's function returns true for its relative path.
    Named(Box<dyn Fn(&str) -> bool + Send>),
}

/// Adapter that turns the changes of an engine's directory into batches.
pub struct DirectoryAdapter {
    root: PathBuf,
    rule: SealRule,
    known: BTreeMap<String, Known>,
    /// Paths whose deletions were last taken out of a cut. The log has named them.
    spared: BTreeSet<String>,
    /// Paths of the shard's growing files, as last seen.
    growing: BTreeSet<String>,
    /// Generation of the shard that `known` describes. `None` before the adapter has seen the shard.
    generation: Option<LogIndex>,
    recent: RecentDeletions,
    earlier: EarlierSizes,
    /// Paths of the last mass deletion, which `commit` has refused.
    held: BTreeSet<String>,
    /// Paths of mass deletions that the caller wants.
    confirmed: BTreeSet<String>,
}

/// Path that the manifest has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Known {
    /// The file was not on this node yet. It is on its way, so its absence does not mean that the engine deleted it.
    Expected,
    /// The file is or was here. `None` if the adapter has not seen it.
    Here(Option<Facts>),
}

/// Consistent state of the directory, as the difference to the last committed state.
#[derive(Debug)]
pub struct DirectoryDiff {
    /// Changes to commit as one batch. Empty if nothing changed.
    pub changes: Vec<Change>,
    /// Files left out because they are not sealed yet, or have the paths of growing files.
    pub unsealed: Vec<String>,
    /// Entries that are never replicated, such as links.
    pub skipped: Vec<Skipped>,
    after: BTreeMap<String, Known>,
    /// Unsealed files that the manifest does not have.
    coming: BTreeMap<String, Facts>,
}

/// Error of taking a cut.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryScanError {
    /// The directory cannot be read.
    #[error("{0}")]
    Read(#[source] io::Error),
    /// The directory changed during every scan.
    #[error("the directory changed during every scan; hold the engine still for a cut")]
    Restless,
    /// The cut has more changes than one batch may have.
    #[error("{changes} changes since the last cut; one batch takes {BATCH_OPERATIONS_MAX}")]
    TooLarge {
        /// Number of changes.
        changes: usize,
    },
}

impl Classified for DirectoryScanError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Read(error) => ErrorKind::of_io(error),
            Self::Restless | Self::TooLarge { .. } => ErrorKind::Conflict,
        }
    }

    fn errno(&self) -> Option<i32> {
        Errno::behind(self).map(|errno| errno.0)
    }
}

convertible!(DirectoryScanError);

impl DirectoryAdapter {
    /// Returns an adapter for the directory of a shard. It begins with the paths that the manifest has on this node. A
    /// file that this node is still fetching does not count as deleted, unless the engine has removed it.
    ///
    /// # Errors
    /// The node did not answer, or the shard is not open on it.
    /// [`ShardAdmin::check_open`](crate::admin::ShardAdmin::check_open) then says where the shard is.
    pub async fn of(shard: &Shard, rule: SealRule) -> Result<Self, NoAnswer> {
        expect_adapter(shard).await?;
        let mut known = known_paths(shard).await?;
        note_removed(shard, &mut known).await;
        let growing = growing_paths(shard).await?;
        // The manifest of a recovered shard may still be empty here, so `commit` reads it again.
        Ok(Self { known, growing, generation: Some(LogIndex(0)), ..Self::new(shard.directory(), rule, []) })
    }

    /// Returns an adapter for the directory `root`. The manifest has the paths `registered` already.
    #[must_use]
    pub fn new(
        root: impl Into<PathBuf>,
        rule: SealRule,
        registered: impl IntoIterator<Item = String>,
    ) -> Self {
        let known = registered.into_iter().map(|path| (path, Known::Here(None))).collect();
        Self {
            root: root.into(),
            rule,
            known,
            spared: BTreeSet::new(),
            growing: BTreeSet::new(),
            generation: None,
            recent: RecentDeletions::default(),
            earlier: EarlierSizes::default(),
            held: BTreeSet::new(),
            confirmed: BTreeSet::new(),
        }
    }

    /// Returns the paths whose deletions [`spare_awaited`](Self::spare_awaited) or `commit` has taken out of the last
    /// cut. These files come back, because the node cannot know that the engine has removed them. If it has, remove
    /// them again when they are back.
    #[must_use]
    pub fn spared(&self) -> &BTreeSet<String> {
        &self.spared
    }

    /// Returns the path of the directory.
    #[must_use]
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Takes a cut. Collect its changes into a `Batch`, commit that, and call `committed`. The next cut repeats the
    /// changes of a cut that was not committed. Where shards move, disks are replaced or files grow, call
    /// [`spare_awaited`](Self::spare_awaited) before the commit. Only [`commit`](Self::commit) refuses a mass deletion.
    ///
    /// # Errors
    /// The directory cannot be read, changes during every scan, or has more changes than one batch can hold.
    pub fn cut(&self) -> Result<DirectoryDiff, DirectoryScanError> {
        let mut last = walk(&self.root).map_err(DirectoryScanError::Read)?;
        for _ in 0..CUT_SCANS_MAX {
            let next = walk(&self.root).map_err(DirectoryScanError::Read)?;
            if self.sealed(&next).0 == self.sealed(&last).0 {
                return self.difference(next);
            }
            last = next;
        }
        Err(DirectoryScanError::Restless)
    }

    /// Takes a cut and commits it as one batch: all of its changes or none. Returns `None` if nothing has changed.
    /// After a recovery of the shard, the cut is compared with the recovered manifest.
    ///
    /// # Errors
    /// No cut could be taken, the cut is a [mass deletion](CommitError::MassDeletion), or its batch has failed. The
    /// next call starts from the last committed state, and waits again for the files that no majority had.
    pub async fn commit(
        &mut self,
        shard: &Shard,
        options: ChangeOptions,
    ) -> Result<Option<Committed>, CommitError> {
        let generation = shard.admin().generation();
        if *self.generation.get_or_insert(generation) != generation {
            shard.are_registered(Vec::new(), options.timeout).await.map_err(CommitError::Change)?;
            self.known = known_paths(shard).await.map_err(|why| CommitError::Change(why.into()))?;
            self.generation = Some(generation);
        }
        self.growing = growing_paths(shard).await.map_err(|why| CommitError::Change(why.into()))?;
        note_removed(shard, &mut self.known).await;
        let mut diff = self.cut().map_err(CommitError::Cut)?;
        self.spare_awaited(shard, &mut diff, options.timeout).await.map_err(CommitError::Change)?;
        let now = i128::try_from(wall_clock()).unwrap_or(i128::MAX);
        let gone = self.judge_deletions(shard, &diff, now).await?;
        if diff.changes.is_empty() {
            self.committed(diff);
            return Ok(None);
        }
        let answer = shard.batch(diff.changes.clone(), options).await;
        if matches!(answer, Ok(_) | Err(ChangeError::NotOnMajority { .. })) {
            gone.into_iter().for_each(|file| self.recent.deleted(file, now));
            self.recent.grown(self.growth(&diff));
            self.confirmed.clear();
            if answer.is_err() {
                // The next cut updates these files, and so waits for their copies again.
                let files = diff.changes.iter().filter(|change| !matches!(change, Change::Delete { .. }));
                diff.after.extend(files.map(|change| (change.path().to_owned(), Known::Here(None))));
            }
            self.committed(diff);
        }
        answer.map(Some).map_err(CommitError::Change)
    }

    /// Lets the next commit delete the paths of the last [`CommitError::MassDeletion`]. Files that have vanished since
    /// are judged anew.
    pub fn confirm_deletions(&mut self) {
        self.confirmed.append(&mut self.held);
        self.recent = RecentDeletions::default();
    }

    /// Takes the deletions out of a cut whose files this node is still fetching. A node removes the files that it had
    /// fetched when their shard moves away, and fetches them again when the shard returns. `commit` does this itself.
    ///
    /// The call also takes the growing files out, of this cut and of the next ones.
    ///
    /// # Errors
    /// No leader has confirmed the manifest in time, or other nodes hold the shard.
    pub async fn spare_awaited(
        &mut self,
        shard: &Shard,
        diff: &mut DirectoryDiff,
        timeout: impl Into<Nanos>,
    ) -> Result<(), ChangeError> {
        let deleted = |change: &Change| match change {
            Change::Delete { path, .. } => Some(path.clone()),
            Change::Register(_) | Change::Update(_) => None,
        };
        let paths: Vec<String> = diff.changes.iter().filter_map(deleted).collect();
        // After this answer, the node also knows every growing file that another node has opened.
        let registered = match diff.changes.is_empty() {
            true => Vec::new(),
            false => shard.are_registered(paths.clone(), timeout.into()).await?,
        };
        // Without changes, a shard that other nodes hold is no error.
        let _told = adapt_files(shard).await;
        self.growing = growing_paths(shard).await?;
        self.leave_growing(diff);
        leave_objects(shard, diff).await?;
        if paths.is_empty() {
            self.spared.clear();
            return Ok(());
        }
        let verified = shard.verified_at(paths.clone()).or_elsewhere().await?;
        let absent = paths.iter().zip(&verified).filter(|(_, verified)| verified.is_none());
        let removed =
            removed_files(shard, absent.map(|(path, _)| path.clone()).collect()).or_elsewhere().await?;
        let mut spared = BTreeSet::new();
        for ((path, is_registered), verified) in paths.into_iter().zip(registered).zip(verified) {
            // A file may have landed since the cut was taken.
            let has_come = || fs::symlink_metadata(self.root.join(&path)).is_ok_and(|found| found.is_file());
            if is_registered && ((verified.is_none() && !removed.contains(&path)) || has_come()) {
                diff.after.extend(self.known.get(&path).map(|known| (path.clone(), *known)));
                spared.insert(path);
            }
        }
        diff.changes.retain(|change| deleted(change).is_none_or(|path| !spared.contains(&path)));
        if let Some(path) = spared.difference(&self.spared).next() {
            let shard = shard.id().0;
            let files = spared.len();
            tracing::warn!(
                target: log_target::ENGINE,
                shard,
                files,
                ?path,
                "missing files are fetched again, and are not deleted"
            );
        }
        self.spared = spared;
        Ok(())
    }

    /// Notes that the changes of a cut are in the manifest. The next cut starts from that state.
    pub fn committed(&mut self, diff: DirectoryDiff) {
        self.known = diff.after;
    }

    /// Refuses a cut that is a mass deletion, by the rule of watched directories. Returns its unconfirmed deletions.
    async fn judge_deletions(
        &mut self,
        shard: &Shard,
        diff: &DirectoryDiff,
        now: i128,
    ) -> Result<Vec<Weight>, CommitError> {
        self.earlier.note(diff.coming.iter().map(|(path, facts)| (path, facts.bytes)), now);
        let deleted = diff.changes.iter().filter(|change| matches!(change, Change::Delete { .. }));
        let deleted: BTreeSet<&str> = deleted.map(Change::path).collect();
        self.held.retain(|path| deleted.contains(path.as_str()));
        self.confirmed.retain(|path| deleted.contains(path.as_str()));
        if deleted.len() == self.confirmed.len() {
            return Ok(Vec::new());
        }
        let listed = listed_files(shard).await.map_err(|why| CommitError::Change(why.into()))?;
        let weight = |known: Option<&Known>, path: &String| match known {
            Some(Known::Here(Some(facts))) => Weight { bytes: facts.bytes, modified: facts.modified },
            Some(Known::Here(None) | Known::Expected) | None => {
                Weight { bytes: listed.get(path).map_or(0, |file| file.bytes), modified: 0 }
            }
        };
        let is_gone = |path: &&String| deleted.contains(path.as_str()) && !self.confirmed.contains(*path);
        let gone = Vec::from_iter(listed.keys().filter(is_gone));
        let (staying, new): (Vec<_>, Vec<_>) = diff.after.keys().partition(|path| listed.contains_key(*path));
        let gained = |(path, facts): (&String, &Facts)| Weight {
            bytes: self.earlier.gained(path, facts.bytes),
            modified: facts.modified,
        };
        let present = |path: &&String| weight(diff.after.get(*path), path);
        let mut observed = Observed {
            gone: gone.iter().map(|path| weight(self.known.get(*path), path)).collect(),
            registered: staying.iter().map(present).collect(),
            new: new.iter().map(present).chain(diff.coming.iter().map(gained)).collect(),
            ..Observed::default()
        };
        observed.note_folders(gone.iter().copied(), staying.into_iter());
        // Later writes end no refusal. An engine that starts anew in an emptied directory would confirm the deletion.
        if self.held.is_empty() && !self.recent.is_mass_deletion(&observed, now) {
            return Ok(observed.gone);
        }
        self.held = gone.iter().copied().cloned().collect();
        let bytes = observed.gone.iter().map(|file| file.bytes).sum();
        Err(CommitError::MassDeletion { paths: self.held.iter().cloned().collect(), bytes })
    }

    /// Returns the bytes by which the new and the changed files of a cut have grown.
    fn growth(&self, diff: &DirectoryDiff) -> u64 {
        let grown = |change: &Change| match (self.known.get(change.path()), diff.after.get(change.path())) {
            (None, Some(Known::Here(Some(now)))) => now.bytes,
            (Some(Known::Here(Some(was))), Some(Known::Here(Some(now)))) => {
                now.bytes.saturating_sub(was.bytes)
            }
            _ => 0,
        };
        diff.changes.iter().map(grown).sum()
    }

    /// Takes the changes of growing files out of a cut. The manifest has no segment under their paths.
    fn leave_growing(&self, diff: &mut DirectoryDiff) {
        for change in diff.changes.extract_if(.., |change| self.growing.contains(change.path())) {
            diff.after.remove(change.path());
            if let Change::Register(file) | Change::Update(file) = change {
                diff.unsealed.push(file.path);
            }
        }
    }

    fn sealed(&self, walk: &Walk) -> (BTreeMap<String, Facts>, Vec<String>) {
        let mut sealed = BTreeMap::new();
        let mut unsealed = Vec::new();
        for found in walk.files.iter().filter(|found| !is_log_file(&found.path)) {
            if !self.growing.contains(&found.path) && self.is_sealed(&found.path, found.facts) {
                sealed.insert(found.path.clone(), found.facts);
            } else {
                unsealed.push(found.path.clone());
            }
        }
        (sealed, unsealed)
    }

    fn is_sealed(&self, path: &str, facts: Facts) -> bool {
        match &self.rule {
            SealRule::All => true,
            SealRule::Named(says) => says(path),
            SealRule::Quiet(length) => {
                let quiet_since = u128::try_from(facts.modified).unwrap_or_default() + length.as_nanos();
                wall_clock() >= quiet_since
            }
        }
    }

    fn difference(&self, walk: Walk) -> Result<DirectoryDiff, DirectoryScanError> {
        let (sealed, unsealed) = self.sealed(&walk);
        let mut changes = Vec::new();
        let mut after: BTreeMap<String, Known> = BTreeMap::new();
        for (path, facts) in &sealed {
            let file = NewSegment { facts: Some(*facts), ..NewSegment::at(path) };
            let now = Known::Here(Some(*facts));
            match self.known.get(path) {
                None => changes.push(Change::Register(file)),
                Some(known) if *known != now => changes.push(Change::Update(file)),
                Some(_) => {}
            }
            after.insert(path.clone(), now);
        }
        for (path, known) in &self.known {
            if sealed.contains_key(path) || is_log_file(path) {
                continue;
            }
            // If the engine is writing the file again, the manifest keeps the last sealed content.
            if unsealed.contains(path) || *known == Known::Expected {
                after.insert(path.clone(), *known);
            } else {
                changes.push(Change::delete(path, "gone from the directory"));
            }
        }
        if changes.len() > BATCH_OPERATIONS_MAX {
            return Err(DirectoryScanError::TooLarge { changes: changes.len() });
        }
        let is_coming =
            |path: &String| !after.contains_key(path) && !self.growing.contains(path) && !is_log_file(path);
        let coming = walk.files.into_iter().filter(|found| is_coming(&found.path));
        let coming = coming.map(|found| (found.path, found.facts)).collect();
        Ok(DirectoryDiff { changes, unsealed, skipped: walk.skipped, after, coming })
    }
}

/// Segment of the manifest.
struct Listed {
    bytes: u64,
    is_here: bool,
}

/// Returns the nanoseconds since 1970.
fn wall_clock() -> u128 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos()
}

/// Returns the paths of the manifest.
async fn known_paths(shard: &Shard) -> Result<BTreeMap<String, Known>, NoAnswer> {
    let known = |file: Listed| if file.is_here { Known::Here(None) } else { Known::Expected };
    Ok(listed_files(shard).await?.into_iter().map(|(path, file)| (path, known(file))).collect())
}

/// Returns the segments of the manifest by their paths.
async fn listed_files(shard: &Shard) -> Result<BTreeMap<String, Listed>, NoAnswer> {
    let mut listed = BTreeMap::new();
    let mut after = None;
    loop {
        let page = shard.segments(after, PAGE_ENTRIES_MAX).await?;
        let files = page.segments.into_iter();
        listed.extend(files.map(|file| (file.path, Listed { bytes: file.bytes, is_here: file.here })));
        after = page.next;
        if after.is_none() {
            return Ok(listed);
        }
    }
}

/// Ends the wait for the expected files that were here, and that the engine has removed.
async fn note_removed(shard: &Shard, known: &mut BTreeMap<String, Known>) {
    let expected = known.iter().filter(|(_, known)| **known == Known::Expected);
    let removed = removed_files(shard, expected.map(|(path, _)| path.clone()).collect()).await;
    // Without an answer, the files stay expected until the next commit.
    known.extend(removed.unwrap_or_default().into_iter().map(|path| (path, Known::Here(None))));
}

/// Returns the paths of the growing files. A former writer's file counts until the sealed segment has replaced it.
async fn growing_paths(shard: &Shard) -> Result<BTreeSet<String>, NoAnswer> {
    Ok(shard.admin().tails().await?.tails.into_iter().map(|tail| tail.path).collect())
}

/// Takes the paths of objects out of a cut. A scan may show an older version, which must not replace the object.
async fn leave_objects(shard: &Shard, diff: &mut DirectoryDiff) -> Result<(), ChangeError> {
    if diff.changes.is_empty() {
        return Ok(());
    }
    let paths = diff.changes.iter().map(|change| change.path().to_owned()).collect();
    let objects = shard.objects_among(paths).or_elsewhere().await?;
    diff.changes.retain(|change| !objects.contains(change.path()));
    Ok(())
}

impl fmt::Debug for DirectoryAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DirectoryAdapter({}, {} paths)", self.root.display(), self.known.len())
    }
}

/// Error of committing a cut.
#[derive(Debug, thiserror::Error)]
pub enum CommitError {
    /// No cut could be taken.
    #[error(transparent)]
    Cut(DirectoryScanError),
    /// The batch has failed.
    #[error(transparent)]
    Change(ChangeError),
    /// More than half of the bytes have vanished, and no compaction explains that. Nothing was committed, and the other
    /// nodes keep the files. Call [`DirectoryAdapter::confirm_deletions`] if they are to go, or
    /// [`ShardAdmin::restore_missing_files`](crate::admin::ShardAdmin::restore_missing_files) to get them back.
    #[error(
        "most of the directory has vanished, so nothing was committed: {} files with {bytes} bytes; call \
         `DirectoryAdapter::confirm_deletions` to delete them, or `ShardAdmin::restore_missing_files` to get them back",
        paths.len()
    )]
    MassDeletion {
        /// Paths of the vanished files.
        paths: Vec<String>,
        /// Sum of their sizes.
        bytes: u64,
    },
}

impl Classified for CommitError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Cut(error) => error.kind(),
            Self::Change(error) => error.kind(),
            Self::MassDeletion { .. } => ErrorKind::Conflict,
        }
    }

    fn errno(&self) -> Option<i32> {
        Errno::behind(self).map(|errno| errno.0)
    }
}

convertible!(CommitError);

#[cfg(test)]
mod tests {
    use super::*;

    /// Describes each change of a cut in a few words.
    fn words(diff: &DirectoryDiff) -> Vec<String> {
        let word = |change: &Change| match change {
            Change::Register(sealed) => format!("register {}", sealed.path),
            Change::Update(sealed) => format!("update {}", sealed.path),
            Change::Delete { path, .. } => format!("delete {path}"),
        };
        diff.changes.iter().map(word).collect()
    }

    #[test]
    fn cuts_carry_what_was_added_updated_and_deleted_and_nothing_twice() {
        let dir = tempfile::tempdir().expect("a directory");
        let write = |name: &str, text: &str| fs::write(dir.path().join(name), text).expect("written");
        let mut adapter = DirectoryAdapter::new(dir.path(), SealRule::All, []);
        write("a", "1");
        write("b", "1");
        let first = adapter.cut().expect("still");
        assert_eq!(words(&first), ["register a", "register b"]);
        adapter.committed(first);
        assert!(adapter.cut().expect("still").changes.is_empty());
        write("a", "22");
        fs::remove_file(dir.path().join("b")).expect("removed");
        write("c", "1");
        let expected = ["update a", "register c", "delete b"];
        assert_eq!(words(&adapter.cut().expect("still")), expected, "what was not committed comes again");
        let second = adapter.cut().expect("still");
        assert_eq!(words(&second), expected);
        adapter.committed(second);
        assert!(adapter.cut().expect("still").changes.is_empty());
    }

    #[test]
    fn a_file_that_is_written_to_is_left_out_and_its_last_content_stays() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join("log"), "growing").expect("written");
        let quiet = SealRule::Quiet(Duration::from_secs(3600));
        let adapter = DirectoryAdapter::new(dir.path(), quiet, ["log".to_owned()]);
        let diff = adapter.cut().expect("still");
        assert!(diff.changes.is_empty(), "{:?}", diff.changes);
        assert_eq!(diff.unsealed, ["log"]);
    }

    /// Regression test: a node that had lost its disk deleted the files that it had not fetched again yet.
    #[test]
    fn a_file_that_is_on_its_way_is_not_deleted_and_counts_once_it_is_here() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut adapter = DirectoryAdapter::new(dir.path(), SealRule::All, []);
        adapter.known.insert("a".to_owned(), Known::Expected);
        let diff = adapter.cut().expect("still");
        assert!(diff.changes.is_empty(), "{:?}", diff.changes);
        adapter.committed(diff);
        fs::write(dir.path().join("a"), "1").expect("written");
        let diff = adapter.cut().expect("still");
        assert_eq!(words(&diff), ["update a"], "the manifest finds that nothing has changed");
        adapter.committed(diff);
        fs::remove_file(dir.path().join("a")).expect("removed");
        assert_eq!(words(&adapter.cut().expect("still")), ["delete a"]);
    }

    #[test]
    fn paths_that_the_manifest_has_already_are_updated_not_registered() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join("a"), "1").expect("written");
        let adapter = DirectoryAdapter::new(dir.path(), SealRule::All, ["a".to_owned(), "gone".to_owned()]);
        assert_eq!(words(&adapter.cut().expect("still")), ["update a", "delete gone"]);
    }
}
