//! Turns the copy of a growing file into a segment when the file is registered. The copy has the segment's bytes and
//! digests already.

use std::rc::Rc;

use super::end::{End, is_unconfirmed};
use super::state::{AGAIN, Tails};
use super::tail::Tail;
use super::witness::digest_of;
use crate::base::ids::Nanos;
use crate::base::log_target;
use crate::state::manifest::Entry;
use crate::store::segment::{DiskError, LandError, LandGrownError, Want, growing};
use crate::uring::{Errno, timeout};

/// Time for which the next of the last bytes may still arrive from the writer.
const LAST_BYTES: Nanos = Nanos::from_secs(1);

/// Copy of a growing file that this node has at the path of a new segment.
pub(crate) enum Grown {
    /// There is none, or it is the engine's own file.
    Absent,
    /// The copy may be that of a later file. `on_sealed` reports the segment once that is decided.
    Doubted,
    Here(GrownCopy),
}

/// Copy that may become a segment.
pub(crate) struct GrownCopy {
    tails: Rc<Tails>,
    tail: Rc<Tail>,
}

/// Result of landing a copy.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Landing {
    Landed,
    /// The copy has not landed, and stays until the segment is here. It may be the last one.
    Kept,
    /// The copy has ended without becoming the segment.
    Ended,
}

impl GrownCopy {
    /// Waits for the writer's last bytes, and lands the copy.
    pub(crate) async fn land(&self, entry: &Rc<Entry>, want: &Want) -> Landing {
        self.tails.land_tail(&self.tail, entry, want).await
    }

    pub(crate) fn has_bytes(&self, len: u64) -> bool {
        self.tail.state.borrow().copy.history.len() >= len
    }

    /// Pauses after a landing that has failed. Returns whether the copy should be tried again.
    pub(crate) async fn is_due_again(&self, is_unlisted: impl Fn() -> bool) -> bool {
        let replica = &self.tails.replica;
        let is_over = || self.tail.is_gone.get() || replica.is_stopped() || is_unlisted();
        timeout(AGAIN, replica.changed.until(|| is_over().then_some(()))).await.is_err() && !is_over()
    }
}

impl Tails {
    /// Moves the copies of growing files to the trash, because this node gives the shard up.
    pub(crate) async fn move_to_trash(&self) -> Result<(), DiskError> {
        for tail in self.all() {
            self.move_copy_to_trash(&tail).await;
            // No engine removes this file, and its record goes with the shard.
            if tail.is_owned() && tail.state.borrow().is_writer {
                growing::give_up_growing(&self.replica.store, &tail.path).await?;
            }
        }
        Ok(())
    }

    /// Moves a private copy to the trash, if the node has one.
    pub(super) async fn move_copy_to_trash(&self, tail: &Tail) {
        let is_writer = tail.state.borrow().is_writer;
        let len = tail.state.borrow().durable;
        if !is_writer && len > 0 {
            self.replica.store.trash.move_grown_to_trash(&tail.path, len, &tail.folder, &tail.data()).await;
        }
    }

    /// Returns the copy from which a new segment of another node can land, and ends its writer.
    pub(crate) fn copy_for(self: &Rc<Self>, entry: &Entry) -> Grown {
        let Some(tail) = self.get(entry.path().as_str()) else { return Grown::Absent };
        if !tail.precedes(entry.id.index) {
            self.doubt_tail(&tail, None);
            return Grown::Doubted;
        }
        tail.stop_writer(false);
        let is_engines = tail.state.borrow().is_writer && !tail.exceeds(entry) && !tail.is_owned();
        if is_engines && !is_unconfirmed(entry) {
            Grown::Absent
        } else {
            Grown::Here(GrownCopy { tails: Rc::clone(self), tail })
        }
    }

    async fn land_tail(self: &Rc<Self>, tail: &Rc<Tail>, entry: &Rc<Entry>, want: &Want) -> Landing {
        let has_all = || (tail.state.borrow().copy.history.len() >= want.len).then_some(());
        let mut before = None;
        while before.replace(tail.state.borrow().coming) != Some(tail.state.borrow().coming)
            && timeout(LAST_BYTES, tail.changed.until(has_all)).await.is_err()
        {}
        let turn = tail.turn().await;
        if tail.state.borrow().is_writer && !tail.is_gone.get() {
            // If the disk refuses a private copy, the landing moves the file to the quarantine.
            if tail.is_owned() {
                // This node has named the file for a seal that did not win.
                let _fetched = self.have_copy(tail, 0).await;
            } else if is_unconfirmed(entry) && tail.claim_only_what_is_there().await.is_ok() {
                // The record has to name the private copy, so that a start compares it too.
                if self.have_copy(tail, tail.place().offset).await.is_ok() {
                    let _reported = tail.flush().await;
                }
            }
        }
        let is_usable = !tail.is_gone.get() && !tail.state.borrow().is_writer && !tail.exceeds(entry);
        let is_landed = is_usable && self.land_copy(tail, entry, want).await;
        // A copy that has not become staged data may be the last one. It ends when the segment is here.
        let is_kept = is_usable
            && !is_landed
            && !matches!(tail.folder.stat_name(&tail.data()).await, Err(Errno::NOT_FOUND));
        if !is_kept {
            // Steps that still wait for the turn find that the copy is gone.
            self.end_tail(tail, End::Registered(Rc::clone(entry)));
        }
        drop(turn);
        if !is_usable {
            // The file that is set aside may have the segment's name. If the disk refuses, the landing moves it.
            let _either = timeout(LAST_BYTES, self.until_ended(want.path.as_str())).await;
        }
        if is_landed {
            Landing::Landed
        } else if is_kept {
            Landing::Kept
        } else {
            Landing::Ended
        }
    }

    /// Returns whether the copy has landed as the segment. The caller has the turn.
    async fn land_copy(&self, tail: &Tail, entry: &Entry, want: &Want) -> bool {
        if tail.restore().await.is_err() {
            return false;
        }
        // A fetch would overwrite staged bytes that differ, and these may be the sound ones.
        if is_unconfirmed(entry)
            && Box::pin(digest_of(self.replica.store.kernel(), tail, 0..want.len)).await != Some(want.root)
        {
            return false;
        }
        let hasher = tail.state.borrow().hasher.clone().filter(|hasher| hasher.len() == want.len);
        let chunks = hasher.map(|hasher| hasher.finish().into());
        match growing::land_grown(&self.replica.store, want, &tail.folder, &tail.data(), chunks).await {
            Ok(_) | Err(LandGrownError::Land(LandError::Held)) => true,
            Err(error) => {
                tracing::info!(
                    target: log_target::GROWING,
                    %error, shard = %self.replica.id, segment = %want.id,
                    "a growing file is fetched after all"
                );
                tail.note("landed", &Err::<(), _>(error));
                false
            }
        }
    }
}
