//! Part of a single copy in a comparison: gives its digests, takes sound bytes, and remembers which bytes are no
//! witness.

use std::ops::Range;

use super::end::sealed_history;
use super::mend::read;
use super::receive::{Answer, decode_begin};
use super::state::{Tails, disk, unopened};
use super::tail::Tail;
use crate::base::digest::{Kernel, TreeHasher};
use crate::base::ids::Digest;
use crate::base::limits::{CHUNK_BYTES, TAIL_PIECE_BYTES};
use crate::base::log_target;
use crate::base::wire::Tail as Step;
use crate::shard::types::tail::TailError;
use crate::state::manifest::Entry;
use crate::store::segment::growing;
use crate::uring::{Buffer, Errno, File, yield_now};

/// Number of bytes that one digest covers at most. A slow disk reads them within the time for an answer.
pub(super) const SPAN_BYTES: u64 = 4 * CHUNK_BYTES as u64;
pub(super) const PIECE_BYTES: u64 = TAIL_PIECE_BYTES as u64;

impl Tails {
    /// Answers `TailStep::Digest`. It does not take the turn, so that appends go on.
    pub(super) async fn serve_digest(&self, step: &Step<'_>) -> Option<Answer> {
        let (path, history) = decode_begin(step.bytes)?;
        let unreadable = || Answer::done(Vec::new());
        let Some(tail) = self.get(path.as_str()) else {
            return (!self.unread.borrow().is_empty()).then(unreadable);
        };
        let end = tail.common(&history).min(step.end).min(step.at.saturating_add(SPAN_BYTES));
        let (end, is_witness) = tail.state.borrow().unconfirmed().first_part(&(step.at..end));
        let Some(digest) = digest_of(self.replica.store.kernel(), &tail, step.at..end).await else {
            return (step.at < end).then(unreadable);
        };
        let bytes = [&digest.0[..], &[u8::from(is_witness)]].concat();
        (tail.common(&history) >= end).then(|| Answer { received: end, ..Answer::done(bytes) })
    }

    /// Takes `TailStep::Unconfirmed`. The mark is durable before the bytes come.
    pub(super) async fn take_unconfirmed(&self, step: &Step<'_>) -> Option<()> {
        let tail = self.get(decode_begin(step.bytes)?.0.as_str())?;
        let _turn = tail.turn().await;
        (!tail.is_gone.get()).then_some(())?;
        tail.state.borrow_mut().add_unconfirmed(step.at..step.end);
        tail.flush().await.ok()
    }

    /// Takes `TailStep::Confirmed`. The next record says so.
    pub(super) fn take_confirmed(&self, step: &Step<'_>) -> Option<()> {
        let (path, history) = decode_begin(step.bytes)?;
        self.get(path.as_str())?.confirm(&history, step.at..step.end);
        Some(())
    }

    /// Returns whether a private copy has other bytes than the segment at its path, in the history that both have.
    pub(super) async fn differs_from_segment(&self, tail: &Tail, entry: &Entry) -> Result<bool, TailError> {
        let store = &self.replica.store;
        tail.restore().await.map_err(disk)?;
        let (copy, common) = {
            let state = tail.state.borrow();
            let common = sealed_history(entry).map_or(0, |sealed| state.copy.history.common(&sealed));
            (state.file.clone().filter(|_| !state.is_writer && common > 0), common)
        };
        let Some(copy) = copy else { return Ok(false) };
        let segment = match growing::open_sealed(store, &tail.path).await {
            Err(error) if error.errno == Errno::NOT_FOUND => return Ok(false),
            opened => opened.map_err(disk)?,
        };
        // The copy may have become the segment.
        if copy.stat().await.map_err(disk)?.inode == segment.stat().await.map_err(disk)?.inode {
            return Ok(false);
        }
        let digest = async |file| digest_in(store.kernel(), tail, file, 0..common).await;
        Ok(digest(&copy).await != digest(&segment).await)
    }

    /// Takes `TailStep::Replace`.
    pub(super) async fn take_replacement(&self, step: &Step<'_>) -> Option<()> {
        let count =
            usize::try_from(step.end.checked_sub(step.at).filter(|count| *count <= PIECE_BYTES)?).ok()?;
        let (begin, sound) = step.bytes.split_at(step.bytes.len().checked_sub(count)?);
        let (path, history) = decode_begin(begin)?;
        let tail = self.get(path.as_str())?;
        let _turn = tail.turn().await;
        (tail.common(&history) >= step.end).then_some(())?;
        self.replace_bytes(&tail, step.at, sound).await.ok()
    }

    /// Replaces bytes of a copy, and keeps the former ones in the quarantine. The caller has the turn.
    pub(super) async fn replace_bytes(&self, tail: &Tail, at: u64, sound: &[u8]) -> Result<(), TailError> {
        if let Some(odd) = read(tail, at, sound.len()).await {
            let kept = self.replica.store.quarantine.keep_outvoted(&tail.path, at, &odd).await;
            tail.note("repaired", &kept);
            kept.map_err(unopened)?;
        }
        // The write would extend a file that its engine has truncated.
        if !has_bytes(tail, at + sound.len() as u64).await? {
            return Ok(());
        }
        tail.mended_to.update(|end| end.max(at + sound.len() as u64));
        self.overwrite(tail, at, sound).await.map_err(unopened)?;
        tracing::warn!(
            target: log_target::GROWING,
            shard = %self.replica.id, path = %tail.path, offset = at, bytes = sound.len(),
            "bytes of a growing file differed from the other copies; they are replaced, and kept in the quarantine"
        );
        Ok(())
    }
}

/// Returns the digest of bytes of a copy. Returns `None` if there are none, or they cannot be read.
pub(super) async fn digest_of(kernel: Kernel, tail: &Tail, range: Range<u64>) -> Option<Digest> {
    let file = tail.state.borrow().file.clone().filter(|_| !range.is_empty())?;
    digest_in(kernel, tail, &file, range).await
}

async fn digest_in(
    kernel: Kernel,
    tail: &Tail,
    file: &File,
    Range { start, end }: Range<u64>,
) -> Option<Digest> {
    let piece = |at: u64| usize::try_from(end - at).unwrap_or(usize::MAX).min(CHUNK_BYTES);
    let mut hasher = TreeHasher::new(kernel);
    let mut buffer = Buffer::heap(piece(start));
    for at in (start..end).step_by(CHUNK_BYTES) {
        let (count, back) = tail.read_at(file, buffer, piece(at), at).await;
        (count == Ok(piece(at))).then_some(())?;
        hasher.update(&back.memory()[..piece(at)]);
        buffer = back;
        yield_now().await;
    }
    Some(hasher.finish().root)
}

/// Returns whether the file of a copy reaches an offset.
pub(super) async fn has_bytes(tail: &Tail, end: u64) -> Result<bool, TailError> {
    let Some(file) = tail.state.borrow().file.clone() else { return Ok(false) };
    Ok(file.stat().await.map_err(disk)?.bytes >= end)
}
