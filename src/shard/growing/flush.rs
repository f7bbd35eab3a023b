//! Files of a copy: makes the copy and its record durable, and notices bytes that the copy has lost.

use futures_util::future::join;

use super::folder::MARKER;
use super::tail::Tail;
use crate::base::broken::{self, Broken};
use crate::base::digest::{Kernel, TreeHasher};
use crate::base::limits::{CHUNK_BYTES, TAIL_JOURNAL_IDLE, TAIL_SLOT_BYTES};
use crate::base::log_target;
use crate::state::growing_rules::{History, REDO_START, RedoEntry, TailRecord, Term, Unflushed};
use crate::store::records::replace;
use crate::uring::{Buffer, Core, Errno, File, OpenOptions, yield_now};

/// Ending of a first record that has not got its name yet.
pub(super) const UNFINISHED: &str = ".record.new";

impl Tail {
    /// Writes the bytes to the copy's file that a start has found in the record. The copy has no file until this has
    /// succeeded. The next flush makes the bytes durable there. The caller has the turn.
    pub(super) async fn restore(&self) -> Result<(), Errno> {
        let Some((file, bytes)) = self.state.borrow().unrestored.clone() else { return Ok(()) };
        let at = self.state.borrow().durable - bytes.len() as u64;
        if !broken::is(Broken::TailBytesForgotten) {
            let written = file.write_at(Buffer::from_bytes(&bytes), 0..bytes.len(), at).await.0;
            self.note("restored", &written);
            written?;
        }
        let mut state = self.state.borrow_mut();
        (state.file, state.unrestored) = (Some(file), None);
        Ok(())
    }

    /// Writes bytes to the copy's file. With `durable_in`, the copy ends after them in this term, and the redo log
    /// gets an entry at the same time. Returns whether the copy is durable then. The caller has the turn.
    pub(super) async fn write(&self, at: u64, bytes: &[u8], durable_in: Option<Term>) -> Result<bool, Errno> {
        self.assert_turn();
        let file =
            self.state.borrow().file.clone().filter(|_| !self.state.borrow().has_failed).ok_or(Errno::IO)?;
        self.state.borrow_mut().unflushed.written(at, bytes);
        let entry = async {
            let Some(term) = durable_in else { return Ok(false) };
            self.add_entry(term, at + bytes.len() as u64).await
        };
        let write = async {
            match bytes.is_empty() {
                true => Ok(()),
                false => file.write_at(Buffer::from_bytes(bytes), 0..bytes.len(), at).await.0,
            }
        };
        let (is_durable, written) = join(entry, write).await;
        let done = written.and(is_durable);
        if done.is_err() {
            let mut state = self.state.borrow_mut();
            state.unflushed = Unflushed::Unknown;
            state.redo.close();
        }
        if done.is_err() || !bytes.is_empty() {
            self.note("written", &done);
        }
        done
    }

    /// Reads bytes of the copy without the turn. The last batch of an owned file may be in memory only.
    pub(super) async fn read_at(
        &self,
        file: &File,
        mut buffer: Buffer,
        bytes: usize,
        at: u64,
    ) -> (Result<usize, Errno>, Buffer) {
        let mut stored = bytes;
        if let Some(arriving) = &self.state.borrow().arriving {
            let from = arriving.from.offset.max(at);
            let end = at + bytes as u64;
            if from < end && end <= arriving.to.offset {
                let index = |offset: u64| usize::try_from(offset).expect("the bytes are in memory");
                stored = index(from - at);
                let kept = &arriving.bytes[index(from - arriving.from.offset)..];
                buffer.memory_mut()[stored..bytes].copy_from_slice(&kept[..bytes - stored]);
            }
        }
        let (count, buffer) = file.read_at(buffer, 0..stored, at).await;
        (count.map(|count| if count == stored { bytes } else { count }), buffer)
    }

    /// Returns whether a flush would free the redo log's blocks or record news, and no append has come for a while.
    /// `is_over` tells that none will come.
    pub(super) fn may_rest(&self, is_over: bool) -> bool {
        let state = self.state.borrow();
        let has_work = state.redo.has_blocks() || state.recorded_majority < state.majority();
        let is_idle = || is_over || Core::current().now().since(state.flushed_at) >= TAIL_JOURNAL_IDLE;
        has_work && !state.has_failed && !self.is_gone.get() && is_idle()
    }

    /// Makes the copy and its record durable, and frees the redo log's blocks. The caller has the turn.
    pub(super) async fn flush(&self) -> Result<(), Errno> {
        self.flush_with(false).await
    }

    /// Makes the copy durable by a new record. With `is_busy`, more appends follow: the redo log keeps its blocks. The
    /// caller has the turn.
    pub(super) async fn flush_with(&self, is_busy: bool) -> Result<(), Errno> {
        self.assert_turn();
        if self.state.borrow().has_failed {
            return Err(Errno::IO); // A second flush would report success for bytes that are lost.
        }
        let flushed = match self.flush_all(is_busy).await {
            Ok(()) => self.mark().await,
            failed => failed,
        };
        self.note("made durable", &flushed);
        flushed
    }

    /// Adds the unflushed bytes up to `end` to the redo log. Returns false if the redo log cannot take them.
    async fn add_entry(&self, term: Term, end: u64) -> Result<bool, Errno> {
        let (range, place, buffer, majority) = {
            let state = self.state.borrow();
            let (Some(bytes), Some(listing)) = (state.unflushed.up_to(end), state.listing) else {
                return Ok(false);
            };
            let range = end - bytes.len() as u64..end;
            let place = state.redo.place(state.copy.promised, term, &range);
            let Some(place) = place.filter(|_| !state.is_writer) else { return Ok(false) };
            let majority = state.majority().min(range.start);
            let mut buffer = Buffer::heap(place.len());
            let salt = listing.salt;
            let number = state.number;
            buffer.append(&RedoEntry { salt, number, at: range.start, majority, bytes }.encode());
            (range, place, buffer, majority)
        };
        let Some(file) = self.redo_file().await else { return Ok(false) };
        let written = file.write_durably(buffer, 0..place.len(), place.start as u64).await.0;
        let mut state = self.state.borrow_mut();
        match written {
            // A record takes the entry's place. The slots have their blocks, so it needs no space.
            Err(errno) if errno.is_disk_full() || errno.is_shortage() => return Ok(false),
            Err(errno) => {
                state.has_failed = true;
                return Err(errno);
            }
            Ok(()) => state.redo.add(&range, &place),
        }
        (state.unflushed, state.recorded_majority) = (Unflushed::None, majority);
        state.flushed_at = Core::current().now();
        Ok(true)
    }

    /// Returns the record's file. The first entry opens it for direct I/O, with which a durable write needs no worker.
    async fn redo_file(&self) -> Option<File> {
        let file = self.state.borrow().record.clone()?;
        if file.is_direct() || self.state.borrow().redo.has_blocks() {
            return Some(file);
        }
        let options = OpenOptions { write: true, direct: true, ..OpenOptions::default() };
        let file = self.folder.open(&format!("{}.record", self.name), options).await.unwrap_or(file);
        self.state.borrow_mut().record = Some(file.clone());
        Some(file)
    }

    /// Returns the next record. No entry follows until it is durable.
    fn next_record(&self) -> TailRecord {
        let mut state = self.state.borrow_mut();
        state.redo.close();
        let majority = state.majority();
        if let Some(listing) = &mut state.listing {
            listing.majority = majority;
            if listing.salt == 0 {
                listing.salt = u64::from_le_bytes(Core::current().random()).max(1);
            }
        }
        let path = self.path.as_str().to_owned();
        let copy = state.copy.clone();
        let is_writer = state.is_writer;
        let number = state.number + 1;
        TailRecord { number, copy, is_writer, path, last_bytes: Vec::new(), listing: state.listing }
    }

    async fn flush_all(&self, is_busy: bool) -> Result<(), Errno> {
        let record = self.next_record();
        let file = self.state.borrow().file.clone();
        let record_file = self.state.borrow().record.clone();
        // After a failed flush, the page cache may have bytes that the disk lacks. A failed write may be repeated.
        let distrust = |errno| {
            self.state.borrow_mut().has_failed = true;
            errno
        };
        if let Some(file) = file {
            if !(broken::is(Broken::TailRedoLogDropped) && self.state.borrow().redo.has_blocks()) {
                file.sync_data().await.map_err(distrust)?;
            }
            self.state.borrow_mut().unflushed = Unflushed::None;
        }
        let mut slot = record.encode();
        slot.resize(TAIL_SLOT_BYTES, 0);
        match record_file {
            Some(file) => {
                file.write_at(Buffer::from_bytes(&slot), 0..slot.len(), record.offset()).await.0?;
                file.sync_data().await.map_err(distrust)?;
                if !is_busy && self.state.borrow().redo.has_blocks() {
                    // Blocks that stay have entries of earlier records, which no start takes.
                    let _harmless = file.truncate(REDO_START as u64).await;
                    self.state.borrow_mut().redo.release();
                }
            }
            None => self.create_record(&slot).await?,
        }
        let mut state = self.state.borrow_mut();
        // An entry cannot tell that a copy is whole again.
        if record.listing.is_some_and(|listing| !listing.is_partial) {
            state.redo.begin(&record.copy);
        }
        state.recorded_majority = record.listing.map_or(0, |listing| listing.majority);
        state.number = record.number;
        (state.durable, state.flushed_at) = (record.copy.history.len(), Core::current().now());
        drop(state);
        self.changed.notify();
        Ok(())
    }

    /// Creates the record with its first slot. The file gets its name when it is durable, so that a record without a
    /// valid slot is a damaged one.
    async fn create_record(&self, slot: &[u8]) -> Result<(), Errno> {
        let mut created = None;
        let both = async |file: &File| {
            created = Some(file.clone());
            Ok([&[0; TAIL_SLOT_BYTES], slot].concat())
        };
        replace(&self.folder, &format!("{}.record", self.name), both).await?;
        self.state.borrow_mut().record = created;
        Ok(())
    }

    /// Gives up bytes that the engine has truncated from its file without a word. Other replicas may still have them.
    pub(super) async fn claim_only_what_is_there(&self) -> Result<(), Errno> {
        let file = self.state.borrow().is_writer.then(|| self.state.borrow().file.clone());
        let found = match file {
            Some(Some(file)) => file.stat().await?.bytes,
            Some(None) => 0,
            None => return Ok(()),
        };
        if found < self.state.borrow().copy.history.len() {
            self.is_short(found);
        }
        Ok(())
    }

    /// Notes that the copy's file has only so many bytes.
    pub(super) fn is_short(&self, found: u64) {
        let mut state = self.state.borrow_mut();
        let known = state.copy.history.len();
        tracing::warn!(
            target: log_target::GROWING,
            path = %self.path,
            found,
            known,
            "the copy of a growing file is shorter than its record says"
        );
        state.copy.history = state.copy.history.prefix(found);
        state.durable = state.durable.min(found);
        state.truncated_to(found);
        state.set_partial(true);
        state.rewrites += 1;
    }

    /// Gives up the bytes after those of `kept`, durably. The caller may then overwrite them. After a crash, the record
    /// would otherwise claim the new bytes as those of the earlier writer.
    pub(super) async fn give_up_after(&self, kept: History) -> Result<(), Errno> {
        {
            let mut state = self.state.borrow_mut();
            state.truncated_to(kept.len());
            state.durable = state.durable.min(kept.len());
            (state.copy.history, state.coming) = (kept, None);
            state.rewrites += 1;
        }
        self.flush().await
    }

    /// Hashes the first `len` bytes of the copy again, after bytes were truncated or after a restart.
    pub(super) async fn hash_again(&self, kernel: Kernel, len: u64) -> Result<(), Errno> {
        let file = self.state.borrow().file.clone();
        let mut hasher = TreeHasher::new(kernel);
        let mut buffer = Buffer::heap(CHUNK_BYTES);
        while let Some(file) = file.as_ref().filter(|_| hasher.len() < len) {
            let bytes = usize::try_from(len - hasher.len()).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
            let (count, back) = file.read_at(buffer, 0..bytes, hasher.len()).await;
            if count? < bytes {
                return Err(Errno::IO);
            }
            hasher.update(&back.memory()[..bytes]);
            buffer = back;
            yield_now().await;
        }
        self.state.borrow_mut().hasher = Some(hasher);
        Ok(())
    }

    /// Removes the files of a tail that has ended. The caller has the turn.
    pub(super) async fn remove_files(&self) -> Result<(), Errno> {
        self.assert_turn();
        if !self.state.borrow().has_record() {
            self.folder.remove(&format!("{}{UNFINISHED}", self.name)).await?;
        }
        self.folder.remove(&format!("{}{MARKER}", self.name)).await?;
        self.folder.remove(&self.data()).await?;
        // On a file system without a journal, the record could go first. A start would take the files that are left for
        // a loss.
        self.folder.sync().await?;
        self.folder.remove(&format!("{}.record", self.name)).await?;
        self.folder.sync().await
    }
}
