//! Lists the trashes of a cluster and copies their files to a directory, through a node or through a client of one.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use super::kept;
use super::selection::TrashSelection;
use super::shapes::{deleted_shapes, is_outline, place_shapes};
use crate::base::error::{Error, ErrorKind};
use crate::base::ids::{Digest, SegmentId, ShardId};
use crate::base::problems::{Action, Tools, advice};
use crate::flows::restore::{LoadError, Payload};
use crate::handles::shard::Shard;
use crate::shard::types::buckets::BucketVersion;
use crate::shard::types::change::ChangeError;
use crate::shard::types::trash::{TrashError, TrashListing, TrashRestored, TrashedFile};
use crate::store::blocking::new_file::have_private_directory;
use crate::store::blocking::placer::{FilePlacer, PlaceError, Placed, Wanted};
use crate::store::segment::Attributes;
use crate::uring::block_on;

/// Longest wait for files that nodes are still to move to their trash. That takes half a second by default.
pub(super) const PENDING_TIME: Duration = Duration::from_secs(5);
pub(super) const PENDING_PAUSE: Duration = Duration::from_millis(200);

/// Reason why a path was not restored although it was asked for.
pub(super) const UNMATCHED: &str = "no trash that answered has this path";

/// Returns the reason why the earlier version of an object was not restored.
pub(super) fn why_overwritten(tools: Tools) -> String {
    let advice = advice!(
        "it was overwritten, and the earlier version is not brought back; name that with `--segment`, or give a bucket \
         its time with {}",
        Action::RestoreBucket
    );
    advice.text(tools)
}

/// Access to the trashes of all members of a cluster. [`Engine`](crate::Engine) has it. All calls block.
pub trait TrashSource {
    /// Returns a page of a shard's files, after the position `next` of the page before. The members in `skipped` are
    /// not asked.
    ///
    /// # Errors
    /// The node did not answer, or the shard or the position does not exist.
    fn trash_page(
        &self,
        shard: ShardId,
        after: Option<&str>,
        skipped: &[u64],
    ) -> Result<TrashListing, TrashError>;

    /// Returns up to 1 MiB of a file in a member's trash, from an offset. The file is named by its shard, its
    /// segment and its root. The bytes are not verified.
    ///
    /// # Errors
    /// The member did not answer, or cannot read the file.
    fn read_trashed(
        &self,
        node: u64,
        version: (ShardId, SegmentId, Digest),
        offset: u64,
    ) -> Result<Vec<u8>, TrashError>;

    /// Returns whether the node has an admin endpoint, so that a report may advise commands.
    #[doc(hidden)]
    fn has_endpoint(&self) -> bool {
        true
    }

    /// Returns the selected files of a shard.
    ///
    /// # Errors
    /// The errors of `trash_page`.
    fn trashed(&self, shard: ShardId, selection: &TrashSelection) -> Result<TrashListing, TrashError> {
        let mut all = TrashListing::default();
        loop {
            let skipped: Vec<u64> = all.unasked.iter().map(|unasked| unasked.node).collect();
            let page = self.trash_page(shard, all.next.as_deref(), &skipped)?;
            all.files
                .extend(page.files.into_iter().filter(|file| selection.selects(file) && !is_outline(file)));
            all.unasked.extend(page.unasked);
            // Only the pages of notes tell the watchers.
            if !all.next.is_some_and(|position| position.starts_with(kept::POSITION)) {
                all.watched_by = page.watched_by;
            }
            (all.next, all.shards) = (page.next, page.shards);
            if all.next.is_none() {
                kept::drop_doubles(&mut all.files);
                return Ok(all);
            }
        }
    }

    /// Copies the selected files of a shard to a directory, which is created if there are any. Each file is verified
    /// before it gets its name. The call goes on after a file that fails, and may be repeated.
    ///
    /// A new or empty directory gets mode 0700. Files and folders without a recorded mode get 0600 and 0700.
    ///
    /// # Errors
    /// The errors of `trash_page`, or the directory cannot be used.
    fn restore_trashed_to(
        &self,
        shard: ShardId,
        selection: &TrashSelection,
        directory: &Path,
    ) -> Result<TrashRestored, TrashError> {
        let (TrashListing { files, unasked, .. }, overwritten) = chosen(self, shard, selection)?;
        let names = Vec::from_iter(files.iter().map(TrashedFile::name));
        let silent = Vec::from_iter(unasked.iter().map(|one| one.node));
        let (shapes, _) = deleted_shapes(self, shard, &silent, selection, &names)?;
        let mut done = TrashRestored { unasked, ..TrashRestored::default() };
        let matched = [names, Vec::from_iter(overwritten.iter().cloned())].concat();
        selection.unmatched(&matched, &shapes).into_iter().for_each(|path| done.fail(path, UNMATCHED));
        let tools = Tools::of_node(self.has_endpoint());
        overwritten.into_iter().for_each(|path| done.fail(path, why_overwritten(tools)));
        if files.is_empty() && shapes.0.is_empty() {
            return Ok(done);
        }
        let refused = |error: io::Error| TrashError::disk(Error::from(error).context(directory.display()));
        let opened = have_private_directory(directory).and_then(|()| FilePlacer::open_for_copies(directory));
        let mut placer = opened.map_err(refused)?;
        place_shapes(&mut placer, directory, &shapes, files.is_empty(), &mut done);
        for file in &files {
            match place(&mut placer, file, selection.overwrite, &|node| {
                Box::new(Pieces::new(self, file, node))
            }) {
                Ok(Placed::Written) => done.restored += 1,
                Ok(Placed::Present) => done.present += 1,
                Err(why) => done.fail_with(file.name(), why),
            }
        }
        placer.flush().map_err(refused)?;
        Ok(done)
    }
}

/// Returns the versions that a restore brings back, and the overwritten objects that it leaves out. Waits a moment for
/// versions that are on their way to a trash.
pub(super) fn chosen<S: TrashSource + ?Sized>(
    source: &S,
    shard: ShardId,
    selection: &TrashSelection,
) -> Result<(TrashListing, BTreeSet<String>), TrashError> {
    let began = Instant::now();
    loop {
        let listing = source.trashed(shard, selection)?;
        let files = selection.choose(listing.files.clone());
        if began.elapsed() >= PENDING_TIME || !files.iter().any(|file| file.pending) {
            let overwritten = selection.overwritten(&listing.files, &files);
            return Ok((TrashListing { files, ..listing }, overwritten));
        }
        thread::sleep(PENDING_PAUSE);
    }
}

/// Places a file, with the content of the first of its nodes that has it undamaged.
pub(super) fn place<'a>(
    placer: &mut FilePlacer,
    file: &TrashedFile,
    overwrite: bool,
    open: &dyn Fn(u64) -> Box<dyn Read + 'a>,
) -> Result<Placed, Error> {
    let wanted = wanted(file)?;
    let name = file.name();
    let offers_overwrite = !overwrite && placer.has_file(&name);
    let mut attempt = |content: &mut dyn Read| match overwrite {
        true => placer.replace(&name, wanted, content),
        false => placer.place_with(&name, wanted, content),
    };
    from_any_node(file, open, offers_overwrite, &mut attempt)
}

/// Returns the content of an object for a put, from the first of its nodes that has it undamaged. The inner error says
/// why none has.
pub(super) fn load<'a>(
    shard: &Shard,
    file: &TrashedFile,
    version: &BucketVersion,
    open: &dyn Fn(u64) -> Box<dyn Read + 'a>,
) -> Result<Result<Payload, Error>, ChangeError> {
    let mut attempt = |content: &mut dyn Read| match block_on(Payload::load(shard, version, content)) {
        Ok(payload) => Ok(Ok(payload)),
        Err(LoadError::Read(error)) => Err(PlaceError::Read(error)),
        Err(LoadError::Damaged) => Err(PlaceError::Damaged),
        Err(LoadError::Write(error)) => Ok(Err(error)),
    };
    match from_any_node(file, open, false, &mut attempt) {
        Ok(written) => written.map(Ok),
        Err(why) => Ok(Err(why)),
    }
}

fn wanted(file: &TrashedFile) -> Result<Wanted, Error> {
    let root = file.version().ok_or_else(|| Error::new(ErrorKind::Other, "the listing is not valid"))?.root;
    Ok(Wanted { root, bytes: file.bytes, attributes: Attributes::among(&file.labels) })
}

fn from_any_node<'a, T>(
    file: &TrashedFile,
    open: &dyn Fn(u64) -> Box<dyn Read + 'a>,
    offers_overwrite: bool,
    attempt: &mut dyn FnMut(&mut dyn Read) -> Result<T, PlaceError>,
) -> Result<T, Error> {
    let mut refusals = Vec::new();
    for node in &file.nodes {
        match attempt(&mut open(*node)) {
            Err(error @ (PlaceError::Damaged | PlaceError::Read(_))) => {
                refusals.push(format!("node {node}: {error}"))
            }
            Err(PlaceError::Occupied) if offers_overwrite => {
                return Err(Error::new(ErrorKind::Conflict, OCCUPIED));
            }
            placed => return Ok(placed?),
        }
    }
    if !refusals.is_empty() {
        return Err(Error::new(ErrorKind::Other, refusals.join("; ")));
    }
    // The path may have the content all the same.
    attempt(&mut io::empty()).map_err(|_| match file.pending {
        true if file.kept_as.is_some() => Error::new(ErrorKind::Unavailable, kept::UNHELD),
        true => Error::new(ErrorKind::Unavailable, "readers still hold the file; repeat the restore later"),
        false => Error::new(
            ErrorKind::NotFound,
            "every trash that answered has dropped the file; look in a backup",
        ),
    })
}

/// Reason why a path with newer content was not restored.
pub(super) const OCCUPIED: &str =
    "a newer file has its place; restore it to an empty directory, or overwrite that file";

/// Content of a file in a member's trash, read piece by piece.
pub(super) struct Pieces<'a, S: ?Sized> {
    source: &'a S,
    file: &'a TrashedFile,
    node: u64,
    offset: u64,
    piece: io::Cursor<Vec<u8>>,
}

impl<'a, S: ?Sized> Pieces<'a, S> {
    pub(super) fn new(source: &'a S, file: &'a TrashedFile, node: u64) -> Self {
        Self { source, file, node, offset: 0, piece: io::Cursor::default() }
    }
}

impl<S: TrashSource + ?Sized> Read for Pieces<'_, S> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.piece.position() == self.piece.get_ref().len() as u64 && self.offset < self.file.bytes {
            let version = self.file.version().ok_or(io::ErrorKind::InvalidData)?;
            let version = (ShardId(self.file.shard), version.id, version.root);
            let piece =
                self.source.read_trashed(self.node, version, self.offset).map_err(io::Error::other)?;
            self.offset += piece.len() as u64;
            self.piece = io::Cursor::new(piece);
        }
        self.piece.read(out)
    }
}
