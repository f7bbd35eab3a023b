//! Keeps an object that is deleted or replaced before it lands. The version gets a pin from its draft, from the log, or
//! from the source of a copy. From there it serves its readers and enters the trash, as any replaced version does.

use std::rc::Rc;

use futures_util::future::join_all;

use super::inline::root_of;
use super::state::Replication;
use super::trash_notes::note_of;
use crate::base::broken::{self, Broken};
use crate::base::config::Work;
use crate::base::ids::{Nanos, SegmentId};
use crate::base::limits::{INLINE_FILE_BYTES_MAX, LOG_ROOM_INTERVAL};
use crate::shard::replica::segment_want;
use crate::state::manifest::Entry;
use crate::store::segment::{DiskError, Past, SegmentVersion, TrashCause, reuse};
use crate::uring::{Priority, sleep};

/// Versions that get their pins at a time. They share their flushes.
const RESCUES_MAX: usize = 32;
/// Pause while all versions are in landings that may still succeed.
const PAUSE: Nanos = Nanos::from_millis(5);

/// Removed version whose content this node has, although it has no file of it.
#[derive(Clone)]
pub(super) struct Rescue {
    pub(super) entry: Rc<Entry>,
    cause: TrashCause,
    past: Past,
    /// Whether the removal is new. A start applies removals again whose files have left the trash long ago.
    is_new: bool,
}

impl Replication {
    /// Has a removed object kept, if it has no file and its content is here.
    pub(super) fn rescue(&self, entry: &Rc<Entry>, cause: TrashCause, past: Past) {
        let store = &self.replica.store;
        if !entry.is_object()
            || entry.id.is_kept()
            || store.inventory.root_of(entry.id).is_some()
            || broken::is(Broken::UnlandedVersionDropped)
        {
            return;
        }
        let is_live = self.work_of_applied() == Work::Live;
        // The note of a bucket's version tells whether a start or a catch-up has met its removal before.
        let is_for_bucket = past.life().is_some() && store.trash.trash_wants(&note_of(entry, cause, past));
        let is_read = self.is_pinned(entry.id);
        let is_logged = if is_for_bucket {
            // A start applies entries before the shard has its group, which knows the log.
            entry.bytes <= INLINE_FILE_BYTES_MAX
        } else {
            is_live && (is_read || store.trash.has_trash()) && (entry.bytes == 0 || self.is_inline(entry))
        };
        let is_copy = is_for_bucket && store.inventory.may_have_content(entry.root);
        let is_wanted = is_read || !(entry.is_interim() || store.trash.skips_trash(entry.id));
        if !is_wanted || !(is_logged || is_copy || store.drafts.may_have_draft(entry.root, entry.bytes)) {
            return;
        }
        if entry.is_interim() {
            store.trash.skip_trash(entry.id, true);
        }
        let mut rescues = self.rescues.borrow_mut();
        if let Some(this) = self.this.upgrade().filter(|_| rescues.is_empty() && !self.replica.is_stopped()) {
            self.replica.spawn(Priority::Bulk, async move { this.rescue_all().await });
        }
        rescues.insert(
            entry.id,
            Rescue { entry: Rc::clone(entry), cause, past, is_new: is_live || is_for_bucket },
        );
    }

    /// Gives all such versions their pins.
    pub(super) async fn rescue_all(&self) {
        while !self.rescues.borrow().is_empty() {
            let is_due = |one: &&Rescue| self.replica.is_stopped() || !self.is_arriving(one.entry.id);
            let due =
                Vec::from_iter(self.rescues.borrow().values().filter(is_due).take(RESCUES_MAX).cloned());
            if due.is_empty() {
                sleep(PAUSE).await;
                continue;
            }
            let pinned = join_all(due.iter().map(|one| Box::pin(self.pin_unlanded(one)))).await;
            let mut is_short = false;
            for (Rescue { entry, cause, past, .. }, pinned) in due.into_iter().zip(pinned) {
                if pinned.as_ref().is_err_and(|error| error.errno.is_shortage()) && !self.replica.is_stopped()
                {
                    is_short = true;
                    continue;
                }
                self.rescues.borrow_mut().remove(&entry.id);
                if let Err(error) = pinned {
                    self.replica.store.trash.report_untrashed(&error);
                }
                self.expect_in_trash(&entry, cause, past);
                if !self.replica.is_stopped() && self.has_file_of(&entry) {
                    self.remove(entry.id);
                }
            }
            self.replica.changed.notify();
            if is_short {
                sleep(LOG_ROOM_INTERVAL).await;
            }
        }
    }

    /// Returns whether a removed version is about to get a pin.
    pub(crate) fn is_being_rescued(&self, id: SegmentId) -> bool {
        self.rescues.borrow().contains_key(&id)
    }

    pub(super) fn first_to_rescue(&self) -> Option<SegmentId> {
        self.rescues.borrow().keys().next().copied()
    }

    async fn pin_unlanded(&self, rescue: &Rescue) -> Result<(), DiskError> {
        let store = &self.replica.store;
        let want = segment_want(&rescue.entry).filter(|want| store.inventory.root_of(want.id).is_none());
        let Some(want) = want else { return Ok(()) };
        // The trash takes nothing from the reserve, and readers have the log.
        if store.drafts.pin_from_draft(&want, rescue.is_new).await?
            || !rescue.is_new
            || self.replica.is_stopped()
            || self.replica.is_reserve_reached()
        {
            return Ok(());
        }
        let logged = if self.is_inline(&rescue.entry) { self.logged_content(want.id).await } else { None };
        let content = logged.as_ref().map_or(&[][..], |content| content.filled());
        if root_of(store.kernel(), content) == want.root {
            store.private_files.pin_content(SegmentVersion { id: want.id, root: want.root }, content).await?;
        } else if rescue.past.life().is_some() {
            reuse::pin_from_content(store, &want).await?;
        }
        Ok(())
    }
}
