//! Restores files from the trashes of the cluster into their shard: places each in the directory and registers it, or
//! makes an object of it again.

use std::collections::BTreeSet;
use std::fs::{DirBuilder, File};
use std::io::Read;
use std::os::unix::fs::DirBuilderExt;
use std::time::{Duration, Instant};

use super::kept;
use super::selection::TrashSelection;
use super::shapes::{MODE_LOST, deleted_shapes, missing_folders, place_shapes};
use super::source::{OCCUPIED, Pieces, UNMATCHED, chosen, load, place, why_overwritten};
use crate::base::buckets::bucket_of;
use crate::base::error::{Error, ErrorKind};
use crate::base::ids::{Nanos, SegmentId, ShardId, UnixNanos};
use crate::base::problems::{Action, advice};
use crate::flows::cut_format::saved::has_cuts;
use crate::flows::restore::{FirstPut, Outcome, Step, Writer};
use crate::handles::admin::EngineAdmin;
use crate::handles::engine::Engine;
use crate::handles::shard::Shard;
use crate::node::root::layout::beside;
use crate::shard::types::buckets::{BucketVersion, version_id};
use crate::shard::types::change::{Change, ChangeError, ChangeOptions, Durability, NewSegment};
use crate::shard::types::lookup::{SegmentFilter, SegmentInfo};
use crate::shard::types::trash::{TrashError, TrashListing, TrashRestored, TrashedFile};
use crate::state::manifest::kept_path;
use crate::store::blocking::placer::{FilePlacer, Placed};
use crate::store::records::Facts;
use crate::store::segment::{PRIVATE_FOLDER, SegmentVersion, TRASH_FOLDER, TrashCause, is_cut_file};
use crate::uring::block_on;

/// Number of files that are committed at once.
const BATCH: usize = 128;
/// Number of quarantined files that the result names.
const NAMED_MAX: usize = 1000;
/// Time for the shard's leader to answer.
const WITHIN: Nanos = Nanos::from_secs(30);

/// Step that follows after a file has its place in the directory.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    /// The path is registered.
    Register,
    /// The path has newer content, and is updated.
    Update,
    /// The path has this content, which the node lacks. The node takes the file by itself.
    Return,
    /// The next cut takes the file.
    Cut,
}

/// One restore into a shard.
struct Restore<'a> {
    engine: &'a Engine,
    shard: &'a Shard,
    selection: &'a TrashSelection,
    placer: FilePlacer,
    has_cuts: bool,
    done: TrashRestored,
}

impl EngineAdmin<'_> {
    /// Brings the selected files back into a shard, from the trash of any member, with their labels. Each file is
    /// verified before it gets its name, and is then registered by this node; an object is put again, with its time.
    /// The call returns when a majority has the files. A file that is registered and that this
    /// node lacks gets its content, so that a lost file returns.
    ///
    /// The call blocks. It goes on after a file that fails, and may be repeated.
    ///
    /// # Errors
    /// This node does not hold the shard or the writer lease, the shard has no leader, or another node's engine owns
    /// the directory. Files that were restored before stay.
    pub fn restore_trashed(
        self,
        id: ShardId,
        selection: &TrashSelection,
    ) -> Result<TrashRestored, TrashError> {
        let shard = self.engine.shard(id).map_err(TrashError::failed)?;
        // Deletions that were acknowledged before the call are in the listing after this.
        let is_writable = shard.are_registered(Vec::new(), WITHIN).wait();
        let (TrashListing { files, unasked, mut watched_by, .. }, overwritten) =
            chosen(self.engine, id, selection)?;
        if watched_by.contains(&self.engine.config().node.0) || shard.writer().is_some() {
            watched_by.clear();
        }
        let names = Vec::from_iter(files.iter().map(TrashedFile::name));
        let silent = Vec::from_iter(unasked.iter().map(|one| one.node));
        let shapes =
            watched_by.is_empty().then(|| deleted_shapes(self.engine, id, &silent, selection, &names));
        let (shapes, has_lost) = shapes.transpose()?.unwrap_or_default();
        let unmatched = selection.unmatched(&names, &shapes);
        let mut done = TrashRestored { unasked, watched_by, ..TrashRestored::default() };
        overwritten.into_iter().for_each(|path| done.fail(path, why_overwritten(self.engine.tools())));
        let is_wanted = |file: &TrashedFile| file.cause != TrashCause::GivenUp || selection.names(file);
        let has_work = files.iter().any(is_wanted) || !shapes.0.is_empty();
        if !has_work && unmatched.is_empty() && (files.is_empty() || is_writable.is_err()) {
            return Ok(done);
        }
        is_writable?;
        for path in unmatched {
            match registered(&shard, &path)?.or(first_with(&shard, &format!("{path}/"))?) {
                Some(_) => done.present += 1,
                None if has_cuts(&shard)? => {
                    let why = advice!(
                        "{UNMATCHED}; it gets there a minute after its deletion, unless {} shows it",
                        Action::ListDeletions(id)
                    );
                    done.fail(path, why.text(self.engine.tools()));
                }
                None => done.fail(path, UNMATCHED),
            }
        }
        if has_work && !done.watched_by.is_empty() {
            return Err(TrashError::Watched { nodes: done.watched_by });
        }
        // The directory itself may have been removed. The node then has to open the new one.
        let _exists = DirBuilder::new().mode(0o700).create(shard.directory());
        shard.admin().restore_missing_files(Vec::new(), WITHIN).wait().map_err(TrashError::disk)?;
        let mut placer = FilePlacer::open(shard.directory()).map_err(TrashError::disk)?;
        let has_cuts = has_cuts(&shard)?;
        if self.engine.duties().admit(id, false).is_ok() {
            place_shapes(&mut placer, shard.directory(), &shapes, files.is_empty(), &mut done);
            placer.flush().map_err(TrashError::disk)?;
        } else if files.is_empty() {
            shapes.0.into_keys().for_each(|path| done.fail(path, "ask the node with the writer lease"));
        }
        let unknown = if has_lost { missing_folders(shard.directory(), &names) } else { BTreeSet::new() };
        let mut restore = Restore { engine: self.engine, has_cuts, shard: &shard, selection, placer, done };
        files.chunks(BATCH).try_for_each(|batch| restore.batch(batch))?;
        let made = unknown.into_iter().filter(|folder| shard.directory().join(folder).is_dir());
        made.for_each(|folder| restore.done.fail(folder, MODE_LOST));
        Ok(restore.done)
    }
}

impl Restore<'_> {
    fn batch(&mut self, files: &[TrashedFile]) -> Result<(), TrashError> {
        let paths = files.iter().map(TrashedFile::name).collect();
        let are_registered = self.shard.are_registered(paths, WITHIN).wait()?;
        let growing: BTreeSet<String> =
            self.shard.admin().tails().wait()?.tails.into_iter().map(|tail| tail.path).collect();
        let engine = self.engine;
        let mut changes = Vec::new();
        let mut returned = Vec::new();
        let mut objects = Vec::new();
        let mut present = Vec::new();
        for (file, is_registered) in files.iter().zip(are_registered) {
            let now = if is_registered { registered(self.shard, &file.path)? } else { None };
            // An earlier call may have ended before a majority had the file.
            present.extend(
                now.iter()
                    .filter(|now| now.here && now.root.to_string() == file.root)
                    .map(|now| now.path.clone()),
            );
            let replaces = now.as_ref().map(|now| now.id);
            let Some(way) = self.way(file, now, growing.contains(&file.path)) else { continue };
            // No file is placed that this node may not register.
            if way != Way::Return
                && let Err(lease) = engine.duties().admit(self.shard.id(), false)
            {
                return Err(ChangeError::NotHolder { epoch: lease.epoch, holder: lease.holder }.into());
            }
            if let (Some(put_at), Way::Register | Way::Update) = (file.put_at, way) {
                objects.push((file, step_of(file, put_at, replaces)));
                continue;
            }
            let new =
                NewSegment { tier: file.tier, labels: file.labels.clone(), ..NewSegment::at(&file.path) };
            match (self.place(file), way) {
                (Ok(_), Way::Register) => changes.push((file, Change::Register(new))),
                (Ok(_), Way::Update) => changes.push((file, Change::Update(new))),
                (Ok(Placed::Written), Way::Cut) => self.done.restored += 1,
                (Ok(Placed::Present), Way::Cut) => self.done.present += 1,
                (Ok(_), Way::Return) => returned.push(file),
                (Err(why), _) => self.done.fail_with(file.name(), why),
            }
        }
        self.placer.flush().map_err(TrashError::disk)?;
        if !changes.is_empty() && self.register(&changes)?.is_err() {
            // One refused file refuses its batch.
            changes.chunks(1).try_for_each(|one| self.register_alone(one))?;
        }
        self.put(&objects)?;
        present.extend(self.wait_for_returned(returned));
        let registered = changes.iter().map(|(file, _)| file.path.clone()).chain(present).collect();
        Ok(self.shard.wait_for_majority(registered).wait()?)
    }

    /// Places a file. No trash would get a file that is not registered, so the quarantine gets it if it is replaced.
    fn place(&mut self, file: &TrashedFile) -> Result<Placed, Error> {
        let engine = self.engine;
        let sets_aside = self.selection.overwrite && !self.is_stored(&file.path);
        let quarantine = || beside(self.shard.directory()).join(PRIVATE_FOLDER).join("quarantine");
        self.placer.quarantine = sets_aside.then(quarantine);
        let placed =
            place(&mut self.placer, file, self.selection.overwrite, &|node| open(engine, file, node));
        if self.placer.quarantine.take().is_none() && sets_aside && self.done.quarantined.len() < NAMED_MAX {
            self.done.quarantined.push(file.path.clone());
        }
        placed
    }

    /// Returns whether a path has the very file of its segment.
    fn is_stored(&self, path: &str) -> bool {
        let Ok(found) = self.shard.directory().join(path).symlink_metadata() else { return false };
        let stored = self.shard.are_stored_files(vec![(path.to_owned(), Facts::of(&found))]).wait();
        stored.is_ok_and(|stored| stored == [Some(true)])
    }

    /// Registers one file. It may have been the copy of the deleted segment, which the node has removed since.
    fn register_alone(&mut self, one: &[(&TrashedFile, Change)]) -> Result<(), TrashError> {
        let engine = self.engine;
        let file = one[0].0;
        if !self.placer.has_file(&file.path) {
            if let Err(why) = place(&mut self.placer, file, false, &|node| open(engine, file, node)) {
                self.done.fail_with(file.name(), why);
                return Ok(());
            }
            self.placer.flush().map_err(TrashError::disk)?;
        }
        if let Err(error) = self.register(one)? {
            self.done.fail(file.name(), format!("it is in the directory, and not registered: {error}"));
        }
        Ok(())
    }

    /// Puts objects again, and notes each that does not come.
    fn put(&mut self, objects: &[(&TrashedFile, Step)]) -> Result<(), ChangeError> {
        let engine = self.engine;
        let mut writer = Writer::new(self.shard.within(WITHIN), None);
        for (position, (file, step)) in objects.iter().enumerate() {
            block_on(writer.reserve(step))?;
            let Some(version) = step.content() else {
                match file.pending && file.bytes > 0 {
                    true => {
                        self.done.fail_with(file.name(), Error::new(ErrorKind::Unavailable, kept::UNHELD))
                    }
                    false => writer.add(position, step.clone(), None),
                }
                continue;
            };
            match load(writer.shard(), file, version, &|node| open(engine, file, node))? {
                Ok(payload) => writer.add(position, step.clone(), Some(payload)),
                Err(why) => self.done.fail_with(file.name(), why),
            }
        }
        block_on(writer.flush())?;
        for (position, outcome) in writer.take_outcomes() {
            let path = objects[position].0.path.clone();
            match outcome {
                Outcome::Done => self.done.restored += 1,
                Outcome::Changed => self.done.fail(path, OCCUPIED),
                Outcome::Refused(error) => self.done.fail(path, error.to_string()),
            }
        }
        Ok(())
    }

    /// Waits until this node has taken the files of lost segments. Returns the paths of those that it has.
    fn wait_for_returned(&mut self, returned: Vec<&TrashedFile>) -> Vec<String> {
        let mut taken = Vec::new();
        let until = Instant::now() + Duration::from(WITHIN);
        for file in returned {
            match self.shard.open_within(&*file.path, until.saturating_duration_since(Instant::now())).wait()
            {
                Ok(_) => taken.push(file.path.clone()),
                Err(error) => self.done.fail(file.name(), format!("the node has not taken it yet: {error}")),
            }
        }
        self.done.restored += taken.len() as u64;
        taken
    }

    /// Returns the way to bring a file back. `now` is the segment that has the path. Files that need no way, or have
    /// none, are counted.
    fn way(&mut self, file: &TrashedFile, now: Option<SegmentInfo>, grows: bool) -> Option<Way> {
        // The shard has gone on without the node that gave this copy up.
        let is_wanted = file.cause != TrashCause::GivenUp || self.selection.names(file);
        let refusal = match now {
            Some(now) if now.root.to_string() == file.root && now.here => {
                self.done.present += u64::from(is_wanted);
                return None;
            }
            Some(now) if now.root.to_string() == file.root => return Some(Way::Return),
            _ if !is_wanted => return None,
            _ if file.path.is_empty() || is_cut_file(&file.path) => {
                "no node knows its path any more; restore it to a directory".to_owned()
            }
            // A registration would end the growing file on every node.
            _ if grows => "a growing file has its path; restore it to a directory".to_owned(),
            None if self.has_cuts && self.shard.writer().is_some() => return Some(Way::Cut),
            None if self.has_cuts => {
                "ask the node with the writer lease, or restore it to a directory".to_owned()
            }
            None => return Some(Way::Register),
            Some(_) if !self.selection.overwrite => OCCUPIED.to_owned(),
            // A repeated restore would otherwise bring back the version that the first one has replaced.
            Some(_) if file.cause == TrashCause::Replaced && self.selection.segment.is_none() => {
                format!("name the segment that is to replace it; the last one was {}", file.segment)
            }
            Some(now) if file.put_at.is_none() && now.here && !self.is_pinned(&now) => format!(
                "this node cannot keep the version that it would replace; ask the node that has registered that one, \
                 or delete the path and then restore the segment {}",
                file.segment
            ),
            Some(_) => return Some(Way::Update),
        };
        self.done.fail(file.name(), refusal);
        None
    }

    /// Returns whether the file of a segment has a second name on this node, so that it outlives the loss of its path.
    fn is_pinned(&self, segment: &SegmentInfo) -> bool {
        let version = SegmentVersion { id: segment.id, root: segment.root };
        beside(self.shard.directory()).join(PRIVATE_FOLDER).join("pins").join(version.to_string()).exists()
    }

    /// Commits changes. The inner error is one that a single file may cause.
    fn register(
        &mut self,
        changes: &[(&TrashedFile, Change)],
    ) -> Result<Result<(), ChangeError>, TrashError> {
        let batch = changes.iter().map(|(_, change)| change.clone());
        // The batch waits for a majority at its end.
        let options = ChangeOptions::durable(Durability::Committed).within(WITHIN);
        let Err(error) = self.shard.batch(batch, options).wait() else {
            self.done.restored += changes.len() as u64;
            return Ok(Ok(()));
        };
        if is_of_file(&error) { Ok(Err(error)) } else { Err(error.into()) }
    }
}

/// Returns the step that gives the path of an object its content, its labels and its time again. A kept version
/// is copied.
fn step_of(file: &TrashedFile, put_at: u64, replaces: Option<SegmentId>) -> Step {
    let TrashedFile { path, root, bytes, labels, tier, .. } = file.clone();
    let version = BucketVersion { path, id: (0, 0), root, bytes, labels };
    let step = Step::put_again(version.clone(), FirstPut { at: UnixNanos(put_at), tier }, replaces);
    let kept = file.kept_as.as_deref().and_then(SegmentId::parse).zip(bucket_of(&file.path));
    let Some((id, bucket)) = kept else { return step };
    let source = BucketVersion { path: kept_path(bucket, id), id: version_id(id), ..version };
    Step { wanted: Some(source), is_copy: true, ..step }
}

/// Returns whether a single file of a batch may cause an error.
fn is_of_file(error: &ChangeError) -> bool {
    matches!(
        error,
        ChangeError::Path { .. }
            | ChangeError::File { .. }
            | ChangeError::Changed { .. }
            | ChangeError::Refused { .. }
            | ChangeError::ConditionFailed { .. }
    )
}

/// Opens a file in a member's trash. This node's own file stays readable if the trash drops it meanwhile.
fn open<'a>(engine: &'a Engine, file: &'a TrashedFile, node: u64) -> Box<dyn Read + 'a> {
    let segments = engine.config().segments_dir(ShardId(file.shard));
    let folder = beside(&segments).join(PRIVATE_FOLDER).join(TRASH_FOLDER);
    let own = file.version().filter(|_| node == engine.config().node.0);
    match own.and_then(|version| File::open(folder.join(version.to_string())).ok()) {
        Some(opened) => Box::new(opened.take(file.bytes)),
        None => Box::new(Pieces::new(engine, file, node)),
    }
}

fn registered(shard: &Shard, path: &str) -> Result<Option<SegmentInfo>, TrashError> {
    Ok(first_with(shard, path)?.filter(|first| first.path == path))
}

fn first_with(shard: &Shard, prefix: &str) -> Result<Option<SegmentInfo>, TrashError> {
    Ok(shard
        .find(SegmentFilter::prefix(prefix), None)
        .or_elsewhere()
        .wait()
        .map_err(ChangeError::from)?
        .segments
        .into_iter()
        .next())
}
