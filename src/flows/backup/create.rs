//! Makes a backup: holds a version of each shard, and copies the content that the directory lacks. Every byte of a
//! segment is verified by its digest.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use std::{fmt, thread};

use time::UtcDateTime;

use super::copier::{Copier, entry, groups};
use super::directory::{Backups, Catalog};
use super::document::{Document, Entry, ShardPart, VERSION, name_of};
use super::error::{BackupError, NodeError};
use super::growing::GrowingReader;
use super::prune::prune;
use super::report::{BackupGap, BackupReport, GapKind, GrowingFile};
use super::rules::Keep;
use super::source::{BackupSource, HeldShard, SourceFile, SourceVersion};
use super::writer::{COPIERS, HOLDERS, Writer};
use crate::base::ids::{Digest, ShardId};
use crate::base::log_target;

/// Number of versions of a shard that are tried while its growing files are truncated or removed.
const VERSIONS: u32 = 8;
/// Interval at which the held versions are used, so that they do not end.
pub(super) const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// Options of a backup. By default it has every shard, and removes no backup.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct BackupOptions {
    shards: BTreeSet<ShardId>,
    keep: Keep,
    allows_stale: bool,
    progress: Option<Arc<dyn Fn(u64, u64) + Send + Sync>>,
}

impl BackupOptions {
    /// Backs up these shards only. An empty list means all.
    #[must_use]
    pub fn shards(self, shards: impl IntoIterator<Item = ShardId>) -> Self {
        Self { shards: shards.into_iter().collect(), ..self }
    }

    /// Keeps this number of backups of each shard, at least one, and removes older ones of the same founding.
    #[must_use]
    pub fn keep(self, count: u32) -> Self {
        Self { keep: Keep { count: Some(count), ..self.keep }, ..self }
    }

    /// Keeps the backups of this number of days, and removes older ones of the same founding. The longest interval
    /// between two backups does not count, because it may be a jump of the clock.
    #[must_use]
    pub fn keep_days(self, days: u32) -> Self {
        Self { keep: Keep { days: Some(days), ..self.keep }, ..self }
    }

    /// Takes the node's newest version of a shard if no leader confirms the present one. That version may lack
    /// acknowledged changes, so it replaces no other backup.
    #[must_use]
    pub fn allow_stale(self, allows_stale: bool) -> Self {
        Self { allows_stale, ..self }
    }

    /// Reports the copied bytes and the bytes to copy, from several threads.
    #[must_use]
    pub fn on_progress(self, progress: impl Fn(u64, u64) + Send + Sync + 'static) -> Self {
        Self { progress: Some(Arc::new(progress)), ..self }
    }
}

impl fmt::Debug for BackupOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { shards, keep, allows_stale, progress: _ } = self;
        let mut fields = f.debug_struct("BackupOptions");
        fields
            .field("shards", shards)
            .field("keep", keep)
            .field("allows_stale", allows_stale)
            .finish_non_exhaustive()
    }
}

/// Shard that the source holds for this backup.
pub(super) struct Held<'a> {
    pub(super) shard: u32,
    version: SourceVersion,
    is_stale: bool,
    pub(super) handle: Box<dyn HeldShard + 'a>,
    /// Reason why the source no longer holds the version.
    pub(super) ended: OnceLock<String>,
    /// Growing files that were copied.
    grown: Vec<Entry>,
    /// Growing files that the backup lacks.
    lacking: Vec<BackupGap>,
}

/// Content for a backup.
#[derive(Default)]
struct Content {
    /// SHA-256 of the content that the directory has, by the root of its digest tree.
    stored: BTreeMap<Digest, String>,
    /// Stored files that this run has copied.
    copied: Vec<Entry>,
    /// Stored files that a failed run has copied, or that this run has written over equal content.
    resumed: Vec<Entry>,
    failed: BTreeMap<Digest, (GapKind, String)>,
}

impl Content {
    /// Adds growing files, which are read before their digests are known.
    fn add_grown(&mut self, listed: &BTreeSet<String>, grown: &[&Entry]) {
        let (known, new): (Vec<_>, Vec<_>) = grown.iter().partition(|entry| listed.contains(&*entry.sha256));
        self.resumed.extend(known.into_iter().map(|entry: &&Entry| (*entry).clone()));
        self.copied.extend(new.into_iter().map(|entry| (*entry).clone()));
    }
}

impl Backups {
    /// Backs a running cluster up while writes go on, each shard as it was at one moment. Only segments that the
    /// directory lacks are copied. A growing file is copied with at least all that was acknowledged before the call.
    /// The directory is created if it is missing.
    ///
    /// # Errors
    /// [`BackupError::Incomplete`] if a backup was made that lacks shards or files. After any other error, a repeated
    /// call continues with the files that were copied.
    pub fn create(
        dir: impl AsRef<Path>,
        source: &dyn BackupSource,
        options: &BackupOptions,
    ) -> Result<BackupReport, BackupError> {
        create(dir.as_ref(), source, options)
    }
}

fn create(
    dir: &Path,
    source: &dyn BackupSource,
    options: &BackupOptions,
) -> Result<BackupReport, BackupError> {
    super::directory::refuse_url(dir)?;
    let cluster = source.describe()?;
    if let Some(shard) = options.shards.iter().find(|shard| !cluster.shards.contains(shard)) {
        return Err(BackupError::Request { why: format!("the cluster has no shard {}", shard.0) });
    }
    let is_chosen = |shard: &ShardId| options.shards.is_empty() || options.shards.contains(shard);
    let shards: Vec<ShardId> = cluster.shards.iter().copied().filter(is_chosen).collect();
    let mut writer = Writer::open(dir)?;
    let catalog = writer.backups.catalog()?;
    let listed = catalog.backups.iter().flat_map(|backup| backup.document.entries());
    writer.listed = listed.map(|entry| entry.sha256.clone()).collect();
    let mut document = Document {
        version: VERSION,
        cluster: cluster.cluster,
        founding: cluster.founding,
        incarnations: cluster.incarnations,
        settings: cluster.settings,
        ..Document::default()
    };
    let slots: Vec<OnceLock<Held<'_>>> = shards.iter().map(|_| OnceLock::new()).collect();
    let held = || slots.iter().filter_map(OnceLock::get);
    let mut given_up = Vec::new();
    let mut content = while_kept_alive(&slots, || {
        // All versions are held before the first segment is copied, so that they are as close in time as possible.
        let done = in_parallel(shards.len(), HOLDERS, |copier, at| {
            let mut given_up = Vec::new();
            let held = hold_with_growing(source, shards[at], options, &writer, copier, &mut given_up)?;
            Ok((held.map(|one| drop(slots[at].set(one))).err(), given_up))
        })?;
        for (gap, entries) in done {
            document.missing.extend(gap);
            given_up.extend(entries);
        }
        gather(&writer, &catalog, &held().collect::<Vec<_>>(), options)
    })?;
    held().for_each(|held| add_shard(&mut document, held, &content));
    if document.shards.is_empty() {
        return Err(BackupError::NoShard(document.missing));
    }
    drop(slots);
    let grown: Vec<&Entry> = document.entries().filter(|entry| entry.growing).collect();
    content.add_grown(&writer.listed, &grown);
    writer.leftovers.append(&mut given_up);
    let name = number_and_name(&mut document, &writer.backups, catalog);
    writer.finish(&name, &document, &content.copied.iter().chain(&content.resumed).collect::<Vec<_>>())?;
    if shards == cluster.shards
        && document.is_complete()
        && let Err(error) = source.record_complete(&name)
    {
        tracing::warn!(target: log_target::ENGINE, "the metrics of the node may not show this backup: {error}");
    }
    let mut report = BackupReport {
        backup: name,
        number: document.number.unwrap_or_default(),
        files: document.entries().count(),
        bytes: document.bytes(),
        files_copied: content.copied.len(),
        bytes_copied: content.copied.iter().map(|entry| entry.bytes).sum(),
        stale: document.shards.iter().filter(|part| part.stale).map(|part| part.shard).collect(),
        growing_included: document.growing_included().collect(),
        missing: document.missing,
        growing: document.growing,
        ..BackupReport::default()
    };
    prune(&writer, options.keep, &mut report)?;
    if report.missing.is_empty() { Ok(report) } else { Err(BackupError::Incomplete(Box::new(report))) }
}

/// Holds a version of a shard, and copies its growing files. `given_up` gets the stored files of versions that were
/// of no use. The inner error is the reason why the backup lacks the shard.
fn hold_with_growing<'a>(
    source: &'a dyn BackupSource,
    shard: ShardId,
    options: &BackupOptions,
    writer: &Writer,
    copier: usize,
    given_up: &mut Vec<Entry>,
) -> Result<Result<Held<'a>, BackupGap>, BackupError> {
    let mut versions = 0;
    'version: loop {
        versions += 1;
        let mut held = match hold(source, shard, options.allows_stale) {
            Ok(held) => held,
            Err(error @ NodeError::Unauthorized(_)) => return Err(error.into()),
            // Silence may be that of this shard's holders alone.
            Err(error) => {
                return Ok(Err(BackupGap::new(shard.0, None, GapKind::Unavailable, error)));
            }
        };
        let handle = &*held.handle;
        let mut reader = GrowingReader { source, shard, handle, writer, copier, used: Instant::now() };
        for end in &held.version.growing_ends {
            let (copied, may_pass) = match &end.absent {
                Some(why) => (Err(why.clone()), end.is_replaced),
                None => (reader.copy(end)?, true),
            };
            match copied {
                Ok(entry) => held.grown.push(entry),
                Err(_) if may_pass && versions < VERSIONS => {
                    handle.release();
                    given_up.append(&mut held.grown);
                    continue 'version;
                }
                Err(why) => {
                    held.lacking.push(BackupGap::new(shard.0, Some(&end.path), GapKind::Unavailable, why));
                }
            }
        }
        return Ok(Ok(held));
    }
}

fn hold(source: &dyn BackupSource, shard: ShardId, allows_stale: bool) -> Result<Held<'_>, NodeError> {
    let (is_stale, (version, handle)) = match source.hold(shard, false) {
        Err(NodeError::Unavailable(_) | NodeError::Refused(_)) if allows_stale => {
            (true, source.hold(shard, true)?)
        }
        held => (false, held?),
    };
    let ended = OnceLock::new();
    let grown = Vec::new();
    let lacking = Vec::new();
    Ok(Held { shard: shard.0, version, is_stale, handle, ended, grown, lacking })
}

/// Uses each held version now and then during the work. One shard may take longer than an unused version lives.
fn while_kept_alive<T>(slots: &[OnceLock<Held<'_>>], work: impl FnOnce() -> T) -> T {
    thread::scope(|scope| {
        let (_running, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            while ended.recv_timeout(KEEP_ALIVE) == Err(RecvTimeoutError::Timeout) {
                // A version that has ended fails the next copy from it.
                slots.iter().filter_map(OnceLock::get).for_each(|held| drop(held.handle.keep_alive()));
            }
        });
        work()
    })
}

/// Does jobs on several threads, and returns their results in order. A job gets the number of its thread and its own.
/// No job begins after the first error.
fn in_parallel<T: Send>(
    jobs: usize,
    threads: usize,
    job: impl Fn(usize, usize) -> Result<T, BackupError> + Sync,
) -> Result<Vec<T>, BackupError> {
    let next = AtomicUsize::new(0);
    let work = |thread: usize| {
        let taken =
            std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed)).take_while(|at| *at < jobs);
        let done: Result<Vec<_>, _> = taken.map(|at| job(thread, at).map(|done| (at, done))).collect();
        done.inspect_err(|_| next.store(jobs, Ordering::Relaxed))
    };
    let mut all = Vec::new();
    thread::scope(|scope| {
        let work = &work;
        let threads: Vec<_> =
            (0..threads.min(jobs)).map(|thread| scope.spawn(move || work(thread))).collect();
        let mut ended = threads.into_iter().map(|thread| thread.join().expect("a job does not panic"));
        ended.try_for_each(|done| done.map(|done| all.extend(done)))
    })?;
    all.sort_unstable_by_key(|(at, _)| *at);
    Ok(all.into_iter().map(|(_, done)| done).collect())
}

/// Finds the content of the held versions in the directory, and copies the rest.
fn gather(
    writer: &Writer,
    catalog: &Catalog,
    held: &[&Held<'_>],
    options: &BackupOptions,
) -> Result<Content, BackupError> {
    let listed = catalog.backups.iter().flat_map(|backup| backup.document.entries());
    let listed: BTreeMap<&str, &Entry> = listed.map(|entry| (entry.root.as_str(), entry)).collect();
    let left: BTreeMap<&str, &Entry> =
        writer.leftovers.iter().map(|entry| (entry.root.as_str(), entry)).collect();
    // Several files may have the same content, and the node may lack some of them.
    let mut files: BTreeMap<Digest, Vec<(&Held<'_>, &SourceFile)>> = BTreeMap::new();
    for held in held {
        held.version.files.iter().for_each(|file| files.entry(file.root).or_default().push((held, file)));
    }
    let mut content = Content::default();
    let mut wanted = Vec::new();
    for (root, same) in files {
        let text = root.to_string();
        let is_trusted = |entry: &&&Entry| !left.contains_key(text.as_str()) && writer.backups.has(entry);
        if let Some(entry) = listed.get(text.as_str()).filter(is_trusted) {
            content.stored.insert(root, entry.sha256.clone());
        } else if let Some(entry) =
            left.get(text.as_str()).filter(|entry| writer.backups.verify(entry).is_ok())
        {
            // A run that failed has not made its files durable, so they were read again.
            content.stored.insert(root, entry.sha256.clone());
            content.resumed.push((*entry).clone());
        } else {
            wanted.push(*same.iter().find(|(_, file)| file.absent.is_none()).unwrap_or(&same[0]));
        }
    }
    let done = AtomicU64::new(0);
    let total = wanted.iter().map(|(_, file)| file.bytes).sum();
    let groups = groups(wanted);
    let results = in_parallel(groups.len(), COPIERS, |number, at| {
        let (held, files) = &groups[at];
        let copied = Copier { writer, number, held }.copy_group(files);
        let bytes: u64 = files.iter().map(|file| file.bytes).sum();
        let done = done.fetch_add(bytes, Ordering::Relaxed) + bytes;
        options.progress.iter().for_each(|progress| progress(done, total));
        copied
    })?;
    for (root, copied) in results.into_iter().flatten() {
        match copied {
            Ok(entry) => {
                content.stored.insert(root, entry.sha256.clone());
                content.copied.push(entry);
            }
            Err(why) => drop(content.failed.insert(root, why)),
        }
    }
    Ok(content)
}

fn add_shard(document: &mut Document, held: &Held<'_>, content: &Content) {
    let Held { shard, version, is_stale, grown, lacking, .. } = held;
    let mut segments = Vec::new();
    for file in &version.files {
        if let Some(sha256) = content.stored.get(&file.root) {
            segments.push(entry(file, sha256.clone()));
        } else {
            let (kind, why) = &content.failed[&file.root];
            document.missing.push(BackupGap::new(*shard, Some(&file.path), *kind, why));
        }
    }
    segments.extend(grown.iter().cloned());
    document.missing.extend(lacking.iter().cloned());
    let included: BTreeSet<&String> = grown.iter().map(|entry| &entry.path).collect();
    let left_out = version.growing.iter().filter(|path| !included.contains(path));
    document.growing.extend(left_out.map(|path| GrowingFile { shard: *shard, path: path.clone() }));
    document.shards.push(ShardPart { shard: *shard, index: version.index.0, stale: *is_stale, segments });
}

/// Gives a document the next number of the directory, and returns its name: the time, with the number if that is taken.
fn number_and_name(document: &mut Document, backups: &Backups, catalog: Catalog) -> String {
    let numbers = catalog.backups.iter().filter_map(|backup| backup.document.number);
    let number = numbers.fold(backups.mark().last, u64::max).saturating_add(1);
    let time = name_of(UtcDateTime::now());
    // A name of this second may have been removed already, and must not mean another backup now.
    let is_second_used = catalog.backups.iter().any(|backup| backup.name.starts_with(&time));
    let numbered = (number..=u64::MAX).map(|more| format!("{time}-{more}"));
    let mut names = (!is_second_used).then(|| time.clone()).into_iter().chain(numbered);
    let is_free = |name: &String| backups.document_path(name).symlink_metadata().is_err();
    let name = names.find(is_free).unwrap_or_else(|| format!("{time}-0"));
    let unnumbered = catalog.backups.into_iter().filter(|backup| backup.document.number.is_none());
    document.follows = unnumbered.map(|backup| backup.name).collect();
    (document.number, document.name) = (Some(number), Some(name.clone()));
    name
}
