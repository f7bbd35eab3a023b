//! Repairs objects by their root. One file is mended, and all names of the damaged one are linked to it. So a repair
//! takes the room of one file, however many keys and kept versions share it.

use std::rc::Rc;

use super::state::Health;
use crate::base::broken::{self, Broken};
use crate::base::ids::SegmentId;
use crate::shard::replica::segment_want;
use crate::state::manifest::Entry;
use crate::store::segment::reuse::{self, OtherFile, SoundFile};
use crate::store::segment::{Shared, Want};
use crate::uring::yield_now;

/// Names that land together. They share their flushes, and each has a file open.
const NAMES_TOGETHER: usize = 16;

impl Health {
    /// Lets a damaged segment wait for a sound file with its root. Returns false if the segment shares no file.
    pub(super) fn mend_by_root(&self, entry: &Entry) -> bool {
        let is_taken = entry.is_object()
            && !broken::is(Broken::RepairedByName)
            && reuse::give_up_shareable(&self.replica.store, entry.id);
        if is_taken {
            self.replication.mending.borrow_mut().add(entry.id, entry.root);
        }
        is_taken
    }

    /// Looks after the waiting objects of one content at a time, until the shard stops.
    pub(super) async fn mend_forever(self: Rc<Self>) {
        while !self.replica.is_stopped() {
            let waiting = self.replica.changed.until(|| self.replication.mending.borrow().next_due()).await;
            Box::pin(self.mend(&waiting)).await;
            self.replica.changed.notify();
            yield_now().await;
        }
    }

    /// Takes one step for the objects of a content: it finds further damaged names, links some, or has one fetched.
    async fn mend(&self, waiting: &[SegmentId]) {
        let first = waiting.iter().copied().find(|id| !id.is_kept()).unwrap_or(waiting[0]);
        let Some((entry, want)) = self.listed(first) else {
            return self.replication.mending.borrow_mut().remove(first);
        };
        let has_moved = match reuse::check_other_file(&self.replica.store, &want, waiting).await {
            OtherFile::Sound(sound) => self.link_all(&sound, waiting).await,
            OtherFile::Damaged { names, is_same_file } => {
                self.join_repair(&entry, &names);
                // Files that share damaged blocks may be many, and each check reads a whole one.
                is_same_file
            }
            OtherFile::None => false,
        };
        if !has_moved && self.replication.mending.borrow_mut().make_pilot(first) {
            self.fetch_damaged(&entry).await;
        }
    }

    /// Begins the repair of the other names of a damaged file.
    fn join_repair(&self, found: &Entry, names: &[SegmentId]) {
        tracing::warn!(
            shard = %self.replica.id, segment = %found.id, names = names.len(),
            "further segments share the damage; they are repaired with it"
        );
        for (entry, _) in names.iter().filter_map(|id| self.listed(*id)) {
            if self.replication.begin_repair(&entry) {
                self.found(entry.id, entry.path().as_str(), 0);
                self.replication.mending.borrow_mut().add(entry.id, entry.root);
            }
        }
    }

    /// Makes the waiting objects names of a sound file. Returns whether any has landed.
    async fn link_all(&self, sound: &SoundFile, waiting: &[SegmentId]) -> bool {
        let store = &self.replica.store;
        let mut has_landed = false;
        // A file that takes no further link is copied once, and the copy serves the next names.
        let mut is_copied = false;
        for names in waiting.chunks(NAMES_TOGETHER) {
            let mut landings = Vec::new();
            for id in names {
                let is_wanted = !is_copied && self.replication.is_repairing(*id);
                let Some((_, want)) = self.listed(*id).filter(|_| is_wanted) else { continue };
                match sound.stage(store, &want).await {
                    Ok((landing, shared)) => {
                        is_copied = shared == Shared::Copied;
                        landings.push(landing);
                    }
                    Err(error) => tracing::debug!(%error, segment = %id, "a damaged name is not linked yet"),
                }
            }
            for landed in store.lander.land_all(landings).await {
                match landed {
                    Ok(landed) => {
                        has_landed = true;
                        self.replication.relinked(landed.id, landed.len);
                    }
                    Err(error) => tracing::debug!(%error, "a damaged name is not replaced yet"),
                }
            }
            if is_copied || self.replica.is_stopped() {
                break;
            }
        }
        has_landed
    }

    fn listed(&self, id: SegmentId) -> Option<(Rc<Entry>, Want)> {
        let entry = self.replica.manifest().entry(&id).cloned()?;
        segment_want(&entry).map(|want| (entry, want))
    }
}
