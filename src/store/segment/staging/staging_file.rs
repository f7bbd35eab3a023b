//! Staging file of one segment. [`Staging`] writes the chunks, and knows which of them are written and durable, and
//! whether a write is in progress.

use std::cell::{Cell, LazyCell, RefCell};
use std::fmt;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use crate::base::digest::{VerifiedChunks, chunk_offset};
use crate::base::ids::{Nanos, SegmentId};
use crate::base::limits::{CHUNK_BYTES, IO_ALIGNMENT};
use crate::base::log_target;
use crate::store::segment::disk::bytes::{write_all, write_file};
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk_error::{DiskError, Doing, failed, failed_at};
use crate::store::segment::holes::{content_of, has_holes};
use crate::store::segment::hooks::{Edge, Sabotage};
use crate::store::segment::locks::{Locked, Locks};
use crate::store::segment::path::RelativePath;
use crate::store::segment::step::Step;
use crate::store::segment::want::Want;
use crate::uring::{Buffer, Core, Errno, File, Notify, Priority};

use super::bitmap::{Bits, MapHead, map_encode, moment};
use super::error::WriteError;
use super::handle::WithBuffer;
use super::state::StagingArea;

/// State that a landing and the readers of its staging file share.
pub struct Staging {
    pub(super) area: Rc<StagingArea>,
    pub(in crate::store::segment) want: Want,
    pub(in crate::store::segment) chunks: VerifiedChunks,
    pub(in crate::store::segment) file: File,
    pub(in crate::store::segment) direct: bool,
    /// Whether the file was created without a name.
    pub(in crate::store::segment) is_unnamed: bool,
    /// Whether the content was durable before it was staged.
    pub(in crate::store::segment) is_flushed: bool,
    pub(in crate::store::segment) state: RefCell<Progress>,
    pub(in crate::store::segment) is_ruined: Cell<bool>,
    /// Whether the fully written file has exactly the segment's length, so that it needs no truncation.
    pub(in crate::store::segment) is_exact: Cell<bool>,
    /// Whether the segment's zeros are left as holes, which take no space.
    has_holes: bool,
    list_durable: Cell<bool>,
    names_durable: Cell<bool>,
    map: RefCell<Option<File>>,
    /// Whether an earlier attempt has created the file. A map of that attempt may exist, whether it is trusted or not.
    pub(in crate::store::segment) is_resumed: Cell<bool>,
    pub(in crate::store::segment) one_checkpoint: LazyCell<Locks<()>>,
    /// Number of other cores that may be writing.
    pub(in crate::store::segment) lent: Cell<u32>,
    /// Notified when a write has ended, on this core or another one.
    pub(in crate::store::segment) quiet: Notify,
    /// Time at which a chunk was last written. Before the first chunk this is the time at which the staging began.
    pub(in crate::store::segment) progress: Cell<Nanos>,
    /// Notified when a chunk was written, and when none will be written any more. It outlives the landing for tasks
    /// that still wait.
    pub(in crate::store::segment) more: Rc<Notify>,
    /// Lock that allows one landing for each segment. It is held for as long as any work on the landing is in progress.
    _claim: Locked<SegmentId>,
}

/// Chunks of the staging file by their state.
#[derive(Debug)]
pub(in crate::store::segment) struct Progress {
    /// Written chunks.
    pub(in crate::store::segment) written: Bits,
    /// Chunks that are being written.
    pub(in crate::store::segment) writing: Vec<u32>,
    /// Number of chunks in the durable map; `None` if the map has other chunks.
    pub(in crate::store::segment) kept: Option<u32>,
}

impl Staging {
    pub(in crate::store::segment) fn new(
        area: Rc<StagingArea>,
        want: Want,
        chunks: VerifiedChunks,
        file: File,
        direct: bool,
        claim: Locked<SegmentId>,
    ) -> Self {
        let written = Bits::none(chunks.chunk_count());
        let has_holes = has_holes(area.base.disk.options.kernel, &chunks);
        Self {
            area,
            want,
            chunks,
            file,
            direct,
            is_unnamed: false,
            is_flushed: false,
            state: RefCell::new(Progress { written, writing: Vec::new(), kept: Some(0) }),
            is_ruined: Cell::new(false),
            is_exact: Cell::new(false),
            has_holes,
            list_durable: Cell::new(false),
            names_durable: Cell::new(false),
            map: RefCell::new(None),
            is_resumed: Cell::new(false),
            one_checkpoint: LazyCell::default(),
            lent: Cell::new(0),
            quiet: Notify::default(),
            progress: Cell::new(Core::current().now()),
            more: Rc::default(),
            _claim: claim,
        }
    }

    /// Returns the header of a map for the file in its current state.
    pub(in crate::store::segment) async fn map_head(&self) -> Result<MapHead, DiskError> {
        let stat = self.file.stat().await.map_err(failed(Doing::Stat, &self.want.path))?;
        let moment = moment(self.area.base.disk.options.boot, &Identity::from(stat));
        Ok(MapHead { version: self.want.version(), len: self.want.len, moment })
    }

    /// Returns the number of bytes of a chunk, and of the span that is read or written for it.
    fn spans(&self, index: u32) -> (usize, usize) {
        spans(&self.chunks, self.direct, index)
    }

    /// Writes a verified chunk that is marked as being written, as soon as the scheduler admits it.
    pub(in crate::store::segment) async fn put(
        self: Rc<Self>,
        index: u32,
        buffer: Buffer,
    ) -> WithBuffer<WriteError> {
        let _permit = self.area.base.disk.options.scheduler.bulk(self.span(index)).await;
        self.put_admitted(index, buffer).await
    }

    /// Returns the number of bytes that are written for a chunk.
    pub(in crate::store::segment) fn span(&self, index: u32) -> usize {
        self.spans(index).1
    }

    /// Writes a verified chunk that is marked as being written, and that the scheduler has admitted.
    pub(in crate::store::segment) async fn put_admitted(
        &self,
        index: u32,
        buffer: Buffer,
    ) -> WithBuffer<WriteError> {
        self.area.base.disk.hooks.reach(Step::Written, Edge::Before).await;
        let holes = self.leaves_holes();
        let (bytes, span) = self.spans(index);
        let (result, buffer) = write_chunk(&self.file, bytes, span, holes, index, buffer).await;
        if result.is_ok() {
            self.state.borrow_mut().written.insert(index);
            self.progressed();
        }
        self.area.base.disk.hooks.reach(Step::Written, Edge::After).await;
        self.state.borrow_mut().writing.retain(|other| *other != index);
        self.quiet.notify();
        let at = chunk_offset(index);
        (result.map_err(|errno| failed_at(Doing::Write, &self.want.path, at)(errno).into()), buffer)
    }

    /// Returns the place of a chunk in the file, for reading it.
    pub(in crate::store::segment) fn stretch(&self, index: u32) -> Stretch {
        let (bytes, span) = self.spans(index);
        Stretch { file: self.file.clone(), path: self.want.path.clone(), index, bytes, span }
    }

    /// Reads the bytes at a chunk's place in the file.
    pub(in crate::store::segment) async fn read(&self, index: u32, buffer: Buffer) -> WithBuffer<WriteError> {
        self.stretch(index).read(buffer).await
    }

    /// Notes that a chunk was written, and notifies the tasks that wait for it.
    pub(in crate::store::segment) fn progressed(&self) {
        self.progress.set(Core::current().now());
        self.more.notify();
    }

    /// Marks all chunks as written, for a file that shares its content with a verified one.
    pub(in crate::store::segment) fn fill(&self) {
        let mut state = self.state.borrow_mut();
        (0..self.chunks.chunk_count()).for_each(|index| state.written.insert(index));
        drop(state);
        self.progressed();
    }

    /// Returns whether a checkpoint of this attempt or an earlier one may have made a map.
    pub(in crate::store::segment) fn has_map(&self) -> bool {
        self.is_resumed.get() || self.map.borrow().is_some()
    }

    /// Waits until no write is in progress. This includes writes that their callers gave up, and those of other cores.
    pub(in crate::store::segment) async fn quiet(&self) {
        let is_quiet = || self.state.borrow().writing.is_empty() && self.lent.get() == 0;
        self.quiet.until(|| is_quiet().then_some(())).await;
    }

    /// Writes a checkpoint: the data, the chunk list, the bitmap and their names, in this order.
    pub(in crate::store::segment) async fn keep(&self, bits: &Bits) -> Result<(), DiskError> {
        let sync = |file: File| async move {
            file.sync_segment().await.map_err(failed(Doing::SyncData, &self.want.path))
        };
        if !self.area.base.disk.hooks.sabotaged(Sabotage::BitBeforeData) {
            sync(self.file.clone()).await?;
        }
        self.write_list().await?;
        let bytes = map_encode(&self.map_head().await?, bits);
        let name = self.want.version().map();
        let map = self.map.borrow().clone();
        if let Some(map) = map {
            write_all(&map, &name, &bytes, 0).await?;
            sync(map).await?;
        } else {
            let map = write_file(&self.area.folder, &name, &bytes).await?;
            *self.map.borrow_mut() = Some(map);
        }
        if !self.names_durable.replace(true) {
            self.area.folder.sync().await.map_err(failed(Doing::SyncFolder, "staging"))?;
        }
        Ok(())
    }

    /// Returns whether the segment is written with holes.
    pub(in crate::store::segment) fn has_holes(&self) -> bool {
        self.has_holes
    }

    /// Returns whether zeros are left out when a chunk is written. A file of an earlier attempt may have other bytes in
    /// their place, so there the zeros are written.
    pub(in crate::store::segment) fn leaves_holes(&self) -> bool {
        self.has_holes && !self.is_resumed.get()
    }

    /// Returns whether a new staging file will have the exact length. That is so if no chunk is padded and no more
    /// space was allocated.
    pub(in crate::store::segment) fn will_be_exact(&self) -> bool {
        let len = self.want.len;
        len.is_multiple_of(IO_ALIGNMENT as u64) || (!self.direct && len <= CHUNK_BYTES as u64)
    }

    /// Continues with the map of an earlier attempt.
    pub(in crate::store::segment) fn set_map(&self, map: File) {
        *self.map.borrow_mut() = Some(map);
    }

    /// Makes the chunk list durable, once. A segment of one chunk needs none, because its list follows from its
    /// content.
    pub(in crate::store::segment) async fn write_list(&self) -> Result<(), DiskError> {
        if self.list_durable.get() || self.chunks.chunk_count() <= 1 {
            return Ok(());
        }
        self.area.base.digests.write_list(self.want.version(), &self.chunks).await?;
        self.list_durable.set(true);
        Ok(())
    }

    /// Marks this staging file as ruined for good, and removes it.
    pub(in crate::store::segment) async fn throw_away(&self) {
        self.is_ruined.set(true);
        self.more.notify();
        self.quiet().await;
        let version = self.want.version();
        // The page cache may show content that the disk does not have, which not even a hash would notice. The file is
        // therefore removed before it is used again.
        self.area.distrusted.borrow_mut().insert(version);
        if let Err(error) = self.area.unlink_staged(version).await {
            tracing::warn!(
                target: log_target::SEGMENT, %error, "an untrusted staging file could not be removed yet"
            );
        }
    }
}

/// Returns the number of bytes of a chunk, and of the span that is read or written for it.
pub(super) fn spans(chunks: &VerifiedChunks, direct: bool, index: u32) -> (usize, usize) {
    let bytes = chunks.chunk_bytes(index).expect("the index was checked against the list");
    (bytes, if direct { bytes.next_multiple_of(IO_ALIGNMENT) } else { bytes })
}

/// Writes a verified chunk to its place. With `holes`, the zeros at its ends are not written. The caller holds a permit
/// of the scheduler.
pub(super) async fn write_chunk(
    file: &File,
    bytes: usize,
    span: usize,
    holes: bool,
    index: u32,
    mut buffer: Buffer,
) -> (Result<(), Errno>, Buffer) {
    buffer.memory_mut()[bytes..span].fill(0); // nothing of an earlier use of the buffer reaches the disk
    let part = if holes { content_of(&buffer.memory()[..bytes], span) } else { 0..span };
    let offset = chunk_offset(index) + part.start as u64;
    file.write_at(buffer, part, offset).await
}

impl Drop for Staging {
    fn drop(&mut self) {
        self.area.landings.borrow_mut().remove(&self.want.id);
        self.more.notify();
    }
}

/// Place of a chunk in the staging file. The chunk can be read from there even if the landing ends meanwhile.
pub(in crate::store::segment) struct Stretch {
    file: File,
    path: RelativePath,
    index: u32,
    bytes: usize,
    /// Number of bytes that are read for the chunk.
    span: usize,
}

impl Stretch {
    /// Reads the chunk.
    pub(in crate::store::segment) async fn read(self, buffer: Buffer) -> WithBuffer<WriteError> {
        let Self { file, path, index, bytes, span } = self;
        let at = chunk_offset(index);
        let (result, mut buffer) = file.read_at(buffer, 0..span, at).await;
        match result {
            Ok(count) if count >= bytes => {
                buffer.set_filled(bytes);
                (Ok(()), buffer)
            }
            Ok(_) => (Err(WriteError::Missing { index }), buffer),
            Err(errno) => (Err(failed_at(Doing::Read, &path, at)(errno).into()), buffer),
        }
    }
}

impl fmt::Debug for Staging {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.state.borrow();
        let count = self.chunks.chunk_count();
        write!(
            f,
            "Staging({} as {:?}, {} of {count} chunks)",
            self.want.id,
            self.want.path,
            state.written.len()
        )
    }
}

type Running = Pin<Box<dyn Future<Output = WithBuffer<WriteError>>>>;

/// Write that continues to its end if its caller drops it, so that nothing writes to a file that has landed.
pub(super) struct Write {
    running: Option<Running>,
}

impl Write {
    /// Returns the write of a verified chunk that is marked as being written.
    pub(in crate::store::segment) fn of(staging: Rc<Staging>, index: u32, buffer: Buffer) -> Self {
        Self { running: Some(Box::pin(staging.put(index, buffer))) }
    }
}

impl Future for Write {
    type Output = WithBuffer<WriteError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let running = self.running.as_mut().expect("a finished write is not polled");
        let polled = running.as_mut().poll(context);
        if polled.is_ready() {
            self.running = None;
        }
        polled
    }
}

impl Drop for Write {
    fn drop(&mut self) {
        if let (Some(running), Some(core)) = (self.running.take(), Core::try_current()) {
            drop(core.spawn(Priority::Bulk, running));
        }
    }
}
