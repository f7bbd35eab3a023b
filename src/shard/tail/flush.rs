//! Files of a copy: makes the copy and its record durable, and notices bytes that the copy has lost.

use crate::broken::{self, Broken};
use crate::digest::{Kernel, TreeHasher};
use crate::journal::replace;
use crate::limits::{CHUNK_BYTES, TAIL_SLOT_BYTES};
use crate::tail::{History, TailRecord, Unflushed};
use crate::uring::{Buffer, Core, Errno, File, yield_now};

use crate::shard::tail::state::Tail;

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

    /// Makes the copy and its record durable. The caller has the turn.
    pub(super) async fn flush(&self) -> Result<(), Errno> {
        self.flush_with(false).await
    }

    /// Makes the copy durable. With `may_carry`, the record may carry a few unflushed bytes instead of a flush of the
    /// copy's file. The caller has the turn.
    pub(super) async fn flush_with(&self, may_carry: bool) -> Result<(), Errno> {
        if self.state.borrow().has_failed {
            return Err(Errno::IO); // A second flush would report success for bytes that are lost.
        }
        let flushed = self.flush_all(may_carry).await;
        self.note("made durable", &flushed);
        flushed
    }

    async fn flush_all(&self, may_carry: bool) -> Result<(), Errno> {
        let (file, record_file, record, carrying) = {
            let state = self.state.borrow();
            let (path, last_bytes) = (self.path.as_str().to_owned(), Vec::new());
            let (copy, is_writer, number) = (state.copy.clone(), state.is_writer, state.number + 1);
            let record = TailRecord { number, copy, is_writer, path, last_bytes, listing: state.listing };
            let carried =
                state.unflushed.up_to(record.copy.history.len()).filter(|_| may_carry && !is_writer);
            let carrying = carried.map(|bytes| TailRecord { last_bytes: bytes.to_vec(), ..record.clone() });
            (state.file.clone(), state.record.clone(), record, carrying)
        };
        // After a failed flush, the page cache may have bytes that the disk lacks. A failed write may be repeated.
        let distrust = |errno| {
            self.state.borrow_mut().has_failed = true;
            errno
        };
        let carrying = carrying.map(|record| record.encode()).filter(|bytes| bytes.len() <= TAIL_SLOT_BYTES);
        if let Some(file) = file.filter(|_| carrying.is_none()) {
            file.sync_data().await.map_err(distrust)?;
            self.state.borrow_mut().unflushed = Unflushed::None;
        }
        let mut slot = carrying.unwrap_or_else(|| record.encode());
        slot.resize(TAIL_SLOT_BYTES, 0);
        match record_file {
            Some(file) => {
                file.write_at(Buffer::from_bytes(&slot), 0..slot.len(), record.offset()).await.0?;
                file.sync_data().await.map_err(distrust)?;
            }
            None => self.create_record(&slot).await?,
        }
        let mut state = self.state.borrow_mut();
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

    /// Gives up bytes that the engine has cut off its file without a word. Other replicas may still have them.
    pub(super) async fn claim_only_what_is_there(&self) -> Result<(), Errno> {
        let file = Some(self.state.borrow().file.clone()).filter(|_| self.state.borrow().is_writer);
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
        tracing::warn!(path = %self.path, found, known, "the copy of a growing file is shorter than its record says");
        state.copy.history = state.copy.history.prefix(found);
        state.durable = state.durable.min(found);
        state.set_partial(true);
        state.cuts += 1;
    }

    /// Gives up the bytes after those of `kept`, durably. The caller may then overwrite them. After a crash, the record
    /// would otherwise claim the new bytes as those of the earlier writer.
    pub(super) async fn give_up_after(&self, kept: History) -> Result<(), Errno> {
        {
            let mut state = self.state.borrow_mut();
            state.is_cut(kept.len());
            state.durable = state.durable.min(kept.len());
            (state.copy.history, state.coming) = (kept, None);
            state.cuts += 1;
        }
        self.flush().await
    }

    /// Hashes the first `len` bytes of the copy again, after bytes were cut off or after a restart.
    pub(super) async fn hash_again(&self, kernel: Kernel, len: u64) -> Result<(), Errno> {
        let file = self.state.borrow().file.clone();
        let (mut hasher, mut buffer) = (TreeHasher::new(kernel), Buffer::heap(CHUNK_BYTES));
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
        self.folder.remove(&self.data()).await?;
        self.folder.remove(&format!("{}.record", self.name)).await?;
        self.folder.sync().await
    }
}
