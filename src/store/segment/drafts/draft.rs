//! Writes the content of one stream into a draft, and makes it durable by one flush.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;
use std::rc::Rc;

use crate::base::broken::{self, Broken};
use crate::base::digest::VerifiedChunks;
use crate::base::ids::{LogIndex, Nanos};
use crate::base::limits::{CHUNK_BYTES, IO_ALIGNMENT};
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk_error::{DiskError, Doing};
use crate::store::segment::locks::Locks;
use crate::store::segment::path::PRIVATE_FOLDER;
use crate::uring::{
    Buffer, Core, Dir, DiskFull, Errno, File, Grant, OpenOptions, Permit, Priority, Reach, Room, Task,
};

use super::folder::{DRAFTS_FOLDER, Drafts};
use super::place::{DraftPlace, PieceShape, write_alone};
use super::table::{Arrival, DraftName, Links, Phase, Whole};

/// Most bytes that are allocated ahead of a stream, which never gets more than it has sent. Direct writes that extend a
/// file run one at a time, and on a worker (kernel-notes/direct-io.md).
const AHEAD_BYTES_MAX: u64 = 16 << 20;
/// Drafts of a store that stay open without spare descriptors. Each slow client has a draft on every holder.
const OPEN_MIN: usize = 16;

/// Source of a draft's content.
enum Origin {
    Stream,
    Join,
    /// The private file with this name.
    Private(String),
}

/// Way to the file of a draft.
#[derive(Default)]
enum Access {
    /// The file stays open. It counts among those of its store, and may have a spare descriptor.
    Open { file: File, _counted: Rc<()>, _spare: Option<Permit> },
    /// The file is opened for each write.
    Closed,
    /// The file takes no writes.
    #[default]
    Ended,
}

/// File that takes the content of one stream. Dropping the value ends the stream.
pub struct Draft {
    drafts: Rc<Drafts>,
    name: DraftName,
    expected_bytes: Option<u64>,
    /// Identity of the private file that the draft is a link to.
    adopted: Option<Identity>,
    access: RefCell<Access>,
    is_direct: bool,
    /// Flush of the draft's name.
    named: Cell<Option<Task<Result<(), Errno>>>>,
    /// Length up to which the file has its room.
    allocated: Cell<u64>,
    allocating: Locks<()>,
    began: Nanos,
    /// How far the writes may go. It is decided only when room is short.
    reach: Cell<Option<Reach>>,
    /// End of the furthest piece. The file is shorter if it ends in a hole.
    end: Cell<u64>,
    has_holes: Cell<bool>,
    /// Offsets of the writes that have begun and have not succeeded.
    unwritten: RefCell<BTreeSet<u64>>,
}

impl Drafts {
    /// Creates an empty draft, and begins to flush its name.
    ///
    /// # Errors
    /// The disk is full or could not hold the expected bytes, or a disk operation fails.
    pub async fn create_draft(self: &Rc<Self>, expected_bytes: Option<u64>) -> Result<Draft, DiskError> {
        self.begin_draft(expected_bytes, Origin::Stream).await
    }

    /// Returns whether a stream of so many bytes would fit, after all that gives way to it.
    pub(crate) async fn could_hold(&self, bytes: u64) -> bool {
        self.space.could_hold(bytes, Reach::BeforeReserve).await
            || (!self.may_be_part(Core::current().now()).await
                && self.space.could_hold(bytes, Reach::ToReserve).await)
    }

    /// Creates a draft that this node fills from its own files. That may go on long after the object's commit.
    pub(crate) async fn create_joined_draft(self: &Rc<Self>, bytes: u64) -> Result<Draft, DiskError> {
        self.begin_draft(Some(bytes), Origin::Join).await
    }

    /// Makes a private file a draft, and returns its length too. The private name stays the caller's.
    ///
    /// # Errors
    /// A disk operation fails, or a flush of this file has failed before.
    pub async fn adopt_draft(self: &Rc<Self>, private_name: &str) -> Result<(Draft, u64), DiskError> {
        let draft = self.begin_draft(None, Origin::Private(private_name.to_owned())).await?;
        let bytes = draft.adopted.map_or(0, |identity| identity.bytes);
        Ok((draft, bytes))
    }

    /// A stream does not tell whether it brings a part, so it counts as one while uploads are in use.
    async fn may_be_part(&self, began: Nanos) -> bool {
        let asking = self.has_uploads.borrow().as_ref().map(|has_uploads| has_uploads(began));
        match asking {
            Some(asking) => asking.await,
            None => false,
        }
    }

    async fn begin_draft(
        self: &Rc<Self>,
        expected_bytes: Option<u64>,
        origin: Origin,
    ) -> Result<Draft, DiskError> {
        let began = Core::current().now();
        let is_join = matches!(origin, Origin::Join);
        let arrival = Arrival { expected_bytes, is_join, began, progressed: Some(began) };
        let name = self.table.borrow_mut().begin(arrival);
        let draft = Draft {
            drafts: Rc::clone(self),
            name,
            expected_bytes,
            adopted: None,
            access: RefCell::default(),
            is_direct: false,
            named: Cell::default(),
            allocated: Cell::default(),
            allocating: Locks::default(),
            began,
            reach: Cell::default(),
            end: Cell::default(),
            has_holes: Cell::default(),
            unwritten: RefCell::default(),
        };
        // The task ends even if the caller gives up, so that the removal comes after the creation.
        let opened = Core::current().spawn(Priority::Urgent, draft.open(origin)).await;
        opened.unwrap_or(Err(Errno::CANCELED)).map_err(self.failed_draft(Doing::Create, name))
    }
}

impl Draft {
    /// Writes the buffer's content at an aligned offset. The buffer has zeros up to the next aligned length.
    ///
    /// # Errors
    /// The disk is full, or a disk operation fails. `finish` fails unless such a write, or a dropped one, is repeated.
    pub async fn write(&self, offset: u64, buffer: Buffer) -> Result<(), DiskError> {
        let piece = PieceShape::of(offset, buffer.filled(), self.is_direct);
        let write = async |open: Option<File>, part: Range<usize>| {
            let at = offset + part.start as u64;
            match open {
                Some(file) => file.write_at(buffer, part, at).await.0,
                None => Box::pin(self.open_and_write(buffer, part, at)).await,
            }
        };
        self.write_by(piece, write).await
    }

    /// Returns what another core needs to write to the file.
    pub(crate) fn place(&self) -> DraftPlace {
        let folder = format!("{}/{PRIVATE_FOLDER}/{DRAFTS_FOLDER}", self.drafts.base.disk.options.private);
        DraftPlace { folder, name: self.name.to_string(), is_direct: self.is_direct }
    }

    /// Takes the room for a piece, and has `write` write a part of it. That gets the file, unless the draft keeps it
    /// closed.
    pub(crate) async fn write_by(
        &self,
        piece: PieceShape,
        write: impl AsyncFnOnce(Option<File>, Range<usize>) -> Result<(), Errno>,
    ) -> Result<(), DiskError> {
        let PieceShape { offset, span, .. } = piece;
        let open = if matches!(*self.access.borrow(), Access::Closed) { None } else { Some(self.file()?) };
        let failed = |errno| DiskError { offset, ..self.failed(Doing::Write)(errno) };
        let end = offset + span as u64;
        let part = self.part_to_write(piece);
        if part.is_empty() {
            self.note_progress();
            return Ok(());
        }
        self.unwritten.borrow_mut().insert(offset);
        if let Some(file) = &open
            && self.is_direct
            && end > self.allocated.get()
            && end >= CHUNK_BYTES as u64
        {
            Box::pin(self.allocate_ahead(file, offset, end)).await;
        }
        let _room = match end > self.allocated.get() {
            true => self.grant(Room::of_bytes(span as u64)).await.map_err(failed)?,
            false => None,
        };
        let _permit = self.drafts.base.disk.options.scheduler.bulk(part.len()).await;
        write(open, part).await.map_err(failed)?;
        self.unwritten.borrow_mut().remove(&offset);
        self.note_progress();
        Ok(())
    }

    /// Makes the draft durable as the content that these chunks describe. All writes have to have ended.
    ///
    /// # Errors
    /// A write is missing, or a disk operation fails. The draft is destroyed then.
    pub async fn finish(&self, chunks: VerifiedChunks) -> Result<(), DiskError> {
        let drafts = &self.drafts;
        let root = chunks.root();
        // A second flush would not report the error of the first one, whose caller may have given up.
        let access = self.access.take();
        if matches!(access, Access::Ended) {
            let is_finished = self.whole().is_some_and(|whole| whole.chunks.root() == root);
            return if is_finished { Ok(()) } else { Err(self.failed(Doing::SyncData)(Errno::CANCELED)) };
        }
        drafts.table.borrow_mut().note_progress(self.name, None);
        let identity = match self.flush(access, chunks.len()).await {
            Ok(identity) => identity,
            Err(error) => {
                let _tried_again = Box::pin(self.drafts.remove_draft(self.name)).await;
                return Err(error);
            }
        };
        let whole = Rc::new(Whole { name: self.name, chunks, identity, is_flushed: true });
        drafts.table.borrow_mut().change(self.name, |row| {
            if matches!(row.phase, Phase::Arriving(_)) {
                row.phase = Phase::Whole(whole);
            }
        });
        drafts.changed.notify();
        if let Some(offer) = &*drafts.on_finished.borrow() {
            offer(root);
        }
        Ok(())
    }

    /// Promises to keep the draft for an entry with this `since`. Returns false if it is unfinished or damaged.
    #[must_use]
    pub fn confirm(&self, since: LogIndex) -> bool {
        let is_whole = self.whole().is_some();
        if is_whole {
            self.drafts.table.borrow_mut().change(self.name, |row| row.promise.confirm(since));
        }
        is_whole
    }

    /// Notes that the proposer has no entry for this stream after an index, and proposes no more.
    pub fn release(&self, decided_by: LogIndex) {
        self.drafts.table.borrow_mut().change(self.name, |row| row.promise.release(decided_by));
    }

    /// Returns so many bytes from an aligned offset on, or fewer if the file ends. They are not verified.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn read(&self, offset: u64, bytes: usize) -> Result<Buffer, DiskError> {
        let drafts = &self.drafts;
        let file = match self.file() {
            Ok(file) => file,
            Err(_) => drafts.open_streamed(self.name, self.expected_bytes.unwrap_or(u64::MAX)).await?,
        };
        let span = if file.is_direct() { bytes.next_multiple_of(IO_ALIGNMENT) } else { bytes };
        let (read, mut buffer) =
            file.read_at(Core::current().slab().spare_or_scratch(span), 0..span, offset).await;
        let count = read.map_err(|errno| DiskError { offset, ..self.failed(Doing::Read)(errno) })?.min(bytes);
        let filled = count.max(self.end.get().saturating_sub(offset).min(bytes as u64) as usize);
        buffer.memory_mut()[count..filled.next_multiple_of(IO_ALIGNMENT)].fill(0);
        buffer.set_filled(filled);
        Ok(buffer)
    }

    /// Returns the file of a draft that is open. That of a join is, until it is finished.
    pub(super) fn file(&self) -> Result<File, DiskError> {
        match &*self.access.borrow() {
            Access::Open { file, .. } => Ok(file.clone()),
            Access::Closed | Access::Ended => Err(self.failed(Doing::Write)(Errno::CANCELED)),
        }
    }

    /// Notes that bytes have arrived, so that an object of this length is not fetched yet.
    pub(super) fn note_progress(&self) {
        self.drafts.table.borrow_mut().note_progress(self.name, Some(Core::current().now()));
    }

    pub(super) fn failed(&self, doing: Doing) -> impl FnOnce(Errno) -> DiskError {
        self.drafts.failed_draft(doing, self.name)
    }

    /// Returns the draft if it is finished, and still known to have the content of its stream.
    fn whole(&self) -> Option<Rc<Whole>> {
        let table = self.drafts.table.borrow();
        match &table.row(self.name).filter(|row| !row.is_doubted)?.phase {
            Phase::Whole(whole) => Some(Rc::clone(whole)),
            Phase::Arriving(_) | Phase::Unhashed(_) | Phase::Void => None,
        }
    }

    /// Grants room. Nothing gives way to a piece if the rest of the content cannot fit any more.
    async fn grant(&self, need: Room) -> Result<Option<Grant<'_>>, Errno> {
        let Some(reserve) = self.drafts.space.reserve() else { return Ok(None) };
        if self.reach.get().is_none() {
            if let Some(granted) = reserve.grant(need, Reach::BeforeReserve).await {
                return Ok(Some(granted));
            }
            let may_be_part = self.drafts.may_be_part(self.began).await;
            self.reach.set(Some(if may_be_part { Reach::BeforeReserve } else { Reach::ToReserve }));
        }
        let reach = self.reach.get().unwrap_or(Reach::BeforeReserve);
        if let Some(granted) = reserve.grant(need, reach).await {
            return Ok(Some(granted));
        }
        let told = self.expected_bytes.filter(|_| !self.has_holes.get()).unwrap_or(0);
        let rest = told.saturating_sub(self.end.get().max(self.allocated.get()));
        if !Box::pin(self.drafts.space.could_hold(rest, reach)).await {
            return Err(Errno::NO_SPACE);
        }
        self.drafts.space.grant(need, reach).await
    }

    async fn open(mut self, origin: Origin) -> Result<Self, Errno> {
        // A join may share the blocks of its parts, and a small content asks for all of its room at once.
        if let (Origin::Stream, Some(bytes)) = (&origin, self.expected_bytes)
            && bytes > CHUNK_BYTES as u64
            && !Box::pin(self.drafts.could_hold(bytes)).await
        {
            return Err(Errno::NO_SPACE);
        }
        let (dir, sync) = self.drafts.make_drafts_folder().await?;
        let opened = match &origin {
            Origin::Private(private) => self.link(&dir, private).await,
            Origin::Stream | Origin::Join => self.create(&dir).await,
        };
        if matches!(opened, Err(Errno::NOT_FOUND)) && dir.stat().await.is_ok_and(|stat| stat.links == 0) {
            // Somebody has removed the folder. The next draft makes another one.
            self.drafts.open.take();
        }
        let file = opened?;
        self.is_direct = file.is_direct();
        self.access.replace(self.keep_open(file, &origin));
        if !broken::is(Broken::DraftNameUnflushed) {
            self.named.set(Some(Core::current().spawn(Priority::Urgent, async move { sync.sync().await })));
        }
        Ok(self)
    }

    /// Keeps a new file open if there is a descriptor for it. Half of the spare ones are left to landings.
    fn keep_open(&self, file: File, origin: &Origin) -> Access {
        let count = &self.drafts.open_files;
        let spare = Core::current().spare_descriptors().clone();
        let _spare = match origin {
            Origin::Stream if Rc::strong_count(count) <= OPEN_MIN => None,
            Origin::Stream if spare.free() > spare.taken() => Some(spare.take()),
            Origin::Stream => return Access::Closed,
            Origin::Join | Origin::Private(_) => None,
        };
        Access::Open { file, _counted: Rc::clone(count), _spare }
    }

    async fn open_again(&self) -> Result<File, Errno> {
        let options = OpenOptions { write: true, direct: self.is_direct, ..OpenOptions::default() };
        self.drafts.dir()?.open(&self.name.to_string(), options).await
    }

    async fn open_and_write(&self, buffer: Buffer, part: Range<usize>, offset: u64) -> Result<(), Errno> {
        write_alone(&self.open_again().await?, buffer, part, offset).await
    }

    async fn create(&self, dir: &Dir) -> Result<File, Errno> {
        let name = self.name.to_string();
        let is_direct = self.drafts.base.disk.goes_direct(self.expected_bytes.unwrap_or(u64::MAX));
        let small = self.expected_bytes.filter(|bytes| is_direct && *bytes <= CHUNK_BYTES as u64);
        let room = small.unwrap_or(0).next_multiple_of(IO_ALIGNMENT as u64);
        let _room = self.grant(Room::of_file(room)).await?;
        if is_direct {
            match dir.create(&name, true, room).await {
                Err(Errno::INVALID) => self.drafts.base.disk.note_direct_refused(),
                created => return created.inspect(|_| self.allocated.set(room)),
            }
        }
        dir.create(&name, false, 0).await
    }

    async fn link(&mut self, dir: &Dir, private: &str) -> Result<File, Errno> {
        let drafts = &self.drafts;
        let name = self.name.to_string();
        drafts.private_files.folder.link(private, dir, &name).await?;
        let (file, stat) = dir.open_with_stat(&name, OpenOptions::default()).await?;
        if drafts.unflushed.borrow().get(&stat.inode) == Some(&stat.into()) {
            return Err(Errno::IO);
        }
        drafts.table.borrow_mut().change(self.name, |row| {
            if let Phase::Arriving(arrival) = &mut row.phase {
                arrival.expected_bytes = Some(stat.bytes);
            }
        });
        self.expected_bytes = Some(stat.bytes);
        self.adopted = Some(stat.into());
        Ok(file)
    }

    /// Returns the part of a piece that is written. From its first piece of zeros on, a large draft keeps holes.
    fn part_to_write(&self, piece: PieceShape) -> Range<usize> {
        let PieceShape { offset, bytes, span, content } = piece;
        let is_new = offset >= self.end.get();
        self.end.set(self.end.get().max(offset + bytes as u64));
        if !is_new || self.expected_bytes.is_some_and(|bytes| bytes <= CHUNK_BYTES as u64) {
            return 0..span;
        }
        self.has_holes.set(self.has_holes.get() || content.is_empty());
        if self.has_holes.get() { content } else { 0..span }
    }

    /// Allocates room beyond a write. If the disk refuses that, the write asks for its own room.
    async fn allocate_ahead(&self, file: &File, offset: u64, end: u64) {
        let _one = self.allocating.lock(()).await;
        let ahead = (end + end.min(AHEAD_BYTES_MAX)).min(self.expected_bytes.unwrap_or(u64::MAX));
        let to = ahead.next_multiple_of(IO_ALIGNMENT as u64);
        if end <= self.allocated.get() || to <= end || self.has_holes.get() {
            return;
        }
        // The trash does not give way to bytes that may never come.
        let _room = match self.drafts.space.reserve() {
            Some(reserve) => match reserve.grant(Room::of_bytes(to - offset), Reach::BeforeReserve).await {
                None => return,
                granted => granted,
            },
            None => None,
        };
        if DiskFull::if_room(file.allocate(offset.max(self.allocated.get())..to)).await.is_ok() {
            self.allocated.set(to);
        }
    }

    /// Cuts the padding off, and makes content and name durable.
    async fn flush(&self, access: Access, bytes: u64) -> Result<Identity, DiskError> {
        let file = match &access {
            Access::Open { file, .. } => file.clone(),
            Access::Closed | Access::Ended => self.open_again().await.map_err(self.failed(Doing::Open))?,
        };
        let mut stat = file.stat().await.map_err(self.failed(Doing::Stat))?;
        let has_changed =
            self.adopted.is_some_and(|adopted| adopted != stat.into() || adopted.bytes != bytes);
        if stat.bytes.max(self.end.get()) < bytes || has_changed || !self.unwritten.borrow().is_empty() {
            return Err(self.failed(Doing::Write)(Errno::IO));
        }
        if stat.bytes != bytes {
            file.truncate(bytes).await.map_err(self.failed(Doing::Truncate))?;
            stat = file.stat().await.map_err(self.failed(Doing::Stat))?;
        }
        let synced = match self.adopted {
            _ if broken::is(Broken::DraftUnflushed) => Ok(()),
            Some(identity) => self.flush_adopted(file, identity).await,
            None => file.sync_segment().await,
        };
        if !broken::is(Broken::DraftFlushErrorIgnored) {
            synced.map_err(self.failed(Doing::SyncData))?;
        }
        if let Some(named) = self.named.take() {
            named.await.unwrap_or(Err(Errno::CANCELED)).map_err(self.failed(Doing::SyncFolder))?;
        }
        if stat.links > 2 {
            // The private file is the draft of another stream too, or has landed already.
            self.drafts.table.borrow_mut().change(self.name, |row| row.links = Links::Unknown);
        }
        Ok(stat.into())
    }

    /// Flushes a file that outlives the draft. A failure is remembered even if the caller gives up.
    async fn flush_adopted(&self, file: File, identity: Identity) -> Result<(), Errno> {
        let drafts = Rc::clone(&self.drafts);
        let flush = async move {
            let note = |_: &Errno| _ = drafts.unflushed.borrow_mut().insert(identity.inode, identity);
            file.sync_segment().await.inspect_err(note)
        };
        Core::current().spawn(Priority::Urgent, flush).await.unwrap_or(Err(Errno::CANCELED))
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        let name = self.name;
        let is_unfinished = self.drafts.table.borrow_mut().change(name, |row| {
            row.has_stream = false;
            matches!(row.phase, Phase::Arriving(_))
        });
        if let Some(core) = Core::try_current().filter(|_| is_unfinished == Some(true)) {
            let drafts = Rc::clone(&self.drafts);
            drop(core.spawn(Priority::Bulk, async move { drafts.remove_draft(name).await }));
        }
        self.drafts.changed.notify();
    }
}

impl fmt::Debug for Draft {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Draft({})", self.name)
    }
}
