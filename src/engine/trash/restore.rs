//! Restores files from the trashes of the cluster into their shard: places each in the directory, and registers it.

use std::collections::BTreeSet;
use std::fs::{DirBuilder, File};
use std::io::Read;
use std::os::unix::fs::DirBuilderExt;
use std::time::{Duration, Instant};

use super::selection::TrashSelection;
use super::source::{OCCUPIED, Pieces, UNMATCHED, chosen, place};
use crate::cuts::has_cuts;
use crate::handles::admin::EngineAdmin;
use crate::handles::engine::Engine;
use crate::handles::shard::Shard;
use crate::host::placer::{FilePlacer, Placed};
use crate::ids::{Nanos, ShardId};
use crate::root::layout::beside;
use crate::segment::{PRIVATE_FOLDER, SegmentVersion, TRASH_FOLDER, TrashCause, is_cut_file};
use crate::types::change::{Change, ChangeError, ChangeOptions, NewSegment};
use crate::types::lookup::{SegmentFilter, SegmentInfo};
use crate::types::trash::{TrashError, TrashListing, TrashRestored, TrashedFile};

/// Number of files that are registered at once.
const BATCH: usize = 256;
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
    /// verified before it gets its name, and is then registered by this node. A file that is registered and that this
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
        let TrashListing { files, unasked, mut watched_by, .. } = chosen(self.engine, id, selection)?;
        if watched_by.contains(&self.engine.config().node.0) || shard.writer().is_some() {
            watched_by.clear();
        }
        let unmatched = selection.unmatched(&files);
        let mut done = TrashRestored { unasked, watched_by, ..TrashRestored::default() };
        let is_wanted = |file: &TrashedFile| file.cause != TrashCause::GivenUp || selection.names(file);
        let has_work = files.iter().any(is_wanted);
        if !has_work && unmatched.is_empty() && (files.is_empty() || is_writable.is_err()) {
            return Ok(done);
        }
        is_writable?;
        for path in unmatched {
            match registered(&shard, &path)?.or(first_with(&shard, &format!("{path}/"))?) {
                Some(_) => done.present += 1,
                None => done.fail(path, UNMATCHED),
            }
        }
        if has_work && !done.watched_by.is_empty() {
            return Err(TrashError::Watched { nodes: done.watched_by });
        }
        // Somebody may have removed the directory itself. The node then has to open the new one.
        let _exists = DirBuilder::new().mode(0o700).create(shard.directory());
        shard.restore_missing_files(Vec::new(), WITHIN).wait().map_err(TrashError::failed)?;
        let placer = FilePlacer::open(shard.directory()).map_err(TrashError::failed)?;
        let has_cuts = has_cuts(&shard)?;
        let mut restore = Restore { engine: self.engine, has_cuts, shard: &shard, selection, placer, done };
        files.chunks(BATCH).try_for_each(|batch| restore.batch(batch))?;
        Ok(restore.done)
    }
}

impl Restore<'_> {
    fn batch(&mut self, files: &[TrashedFile]) -> Result<(), TrashError> {
        let paths = files.iter().map(TrashedFile::name).collect();
        let are_registered = self.shard.are_registered(paths, WITHIN).wait()?;
        let growing: BTreeSet<String> =
            self.shard.tails().wait()?.tails.into_iter().map(|tail| tail.path).collect();
        let (engine, mut changes, mut returned) = (self.engine, Vec::new(), Vec::new());
        for (file, is_registered) in files.iter().zip(are_registered) {
            let now = if is_registered { registered(self.shard, &file.path)? } else { None };
            let Some(way) = self.way(file, now, growing.contains(&file.path)) else { continue };
            // No file is placed that this node may not register.
            if way != Way::Return
                && let Err(lease) = engine.duties().admit(self.shard.id(), false)
            {
                return Err(ChangeError::NotHolder { epoch: lease.epoch, holder: lease.holder }.into());
            }
            let new =
                NewSegment { tier: file.tier, labels: file.labels.clone(), ..NewSegment::at(&file.path) };
            match (
                place(&mut self.placer, file, self.selection.overwrite, &|node| open(engine, file, node)),
                way,
            ) {
                (Ok(_), Way::Register) => changes.push((file, Change::Register(new))),
                (Ok(_), Way::Update) => changes.push((file, Change::Update(new))),
                (Ok(Placed::Written), Way::Cut) => self.done.restored += 1,
                (Ok(Placed::Present), Way::Cut) => self.done.present += 1,
                (Ok(_), Way::Return) => returned.push(file),
                (Err(why), _) => self.done.fail(file.name(), why),
            }
        }
        self.placer.flush().map_err(TrashError::failed)?;
        if !changes.is_empty() && self.register(&changes)?.is_err() {
            // One refused file refuses its batch.
            for one in changes.chunks(1) {
                if let Err(error) = self.register(one)? {
                    self.done.fail(
                        one[0].0.name(),
                        format!("it is in the directory, and not registered: {error}"),
                    );
                }
            }
        }
        let until = Instant::now() + Duration::from(WITHIN);
        for file in returned {
            match self.shard.open_within(&*file.path, until.saturating_duration_since(Instant::now())).wait()
            {
                Ok(_) => self.done.restored += 1,
                Err(error) => self.done.fail(file.name(), format!("the node has not taken it yet: {error}")),
            }
        }
        Ok(())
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
            Some(now) if now.here && !self.is_pinned(&now) => format!(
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
        let batch = changes.iter().map(|(_, change)| change.clone()).collect();
        let Err(error) = self.shard.batch(batch, ChangeOptions::default().within(WITHIN)).wait() else {
            self.done.restored += changes.len() as u64;
            return Ok(Ok(()));
        };
        let is_of_file = matches!(
            error,
            ChangeError::Path { .. }
                | ChangeError::File { .. }
                | ChangeError::Changed { .. }
                | ChangeError::Refused { .. }
        );
        if is_of_file { Ok(Err(error)) } else { Err(error.into()) }
    }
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
