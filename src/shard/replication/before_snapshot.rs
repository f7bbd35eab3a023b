//! Saves the small objects that this node has in its log only, before a snapshot from the leader replaces that log.
//!
//! This node may be one of the majority that has acknowledged such a put, even if it has not applied the entry. Each
//! content gets a pin under the id that it has in the snapshot, and the object lands from there as from any file.

use std::collections::BTreeMap;
use std::rc::Rc;

use futures_util::future::join_all;

use super::inline::{files_in, root_of};
use super::state::Replication;
use crate::base::broken::{self, Broken};
use crate::base::ids::{Digest, LogIndex, SegmentId};
use crate::base::limits::INLINE_FILE_BYTES_MAX;
use crate::state::manifest::{Entry, State};
use crate::store::segment::SegmentVersion;
use crate::uring::yield_now;

/// Contents that are written at a time. They share their flushes.
const WRITES_MAX: usize = 32;

impl Replication {
    /// Lets the group save such objects from now on.
    pub(crate) fn keep_puts_before_snapshots(self: &Rc<Self>) {
        let this = Rc::downgrade(self);
        self.replica.group().before_replacing_log(Rc::new(move |state: &State| {
            let work = this.upgrade().and_then(|this| Some((this.logged_for(state)?, this)));
            Box::pin(async move {
                let Some(((from, wanted), this)) = work else { return Ok(()) };
                let ids = Vec::from_iter(wanted.values().copied());
                match this.save_logged(from, wanted).await {
                    // A full disk may need the snapshot's deletions to get space.
                    Err(why) if !this.have_others(&ids) => Err(format!(
                        "the log has the content of puts that cannot be saved before the snapshot: {why}"
                    )),
                    Ok(()) | Err(_) => Ok(()),
                }
            })
        }));
    }

    /// Returns the first entry whose files may not have landed, and the small objects of a snapshot that are not here.
    fn logged_for(&self, snapshot: &State) -> Option<(LogIndex, BTreeMap<Digest, SegmentId>)> {
        let unapplied = LogIndex(self.replica.manifest().applied().0 + 1);
        let from = self.first_kept_in_log().map_or(unapplied, |kept| kept.min(unapplied));
        let from =
            self.replica.group().next_with_files(from).filter(|_| !broken::is(Broken::SnapshotDropsPuts))?;
        let is_wanted = |entry: &&Rc<Entry>| {
            let is_small = (1..=INLINE_FILE_BYTES_MAX).contains(&entry.bytes);
            is_small && entry.is_object() && !self.replica.store.is_held(entry.id, entry.root)
        };
        Some((from, snapshot.entries(None).filter(is_wanted).map(|entry| (entry.root, entry.id)).collect()))
    }

    async fn save_logged(
        &self,
        mut from: LogIndex,
        mut wanted: BTreeMap<Digest, SegmentId>,
    ) -> Result<(), String> {
        let mut found = Vec::new();
        while let Some(index) = self.replica.group().next_with_files(from).filter(|_| !wanted.is_empty()) {
            match self.replica.group().command_with_files(index).await {
                Some(command) => found.extend(files_in(&command).into_values().filter_map(|file| {
                    let root = root_of(self.replica.store.kernel(), &file.content);
                    Some((SegmentVersion { id: wanted.remove(&root)?, root }, file.content))
                })),
                None if self.replica.group().has_files(index) => {
                    return Err(format!("entry {index} cannot be read"));
                }
                None => {}
            }
            if found.len() >= WRITES_MAX {
                self.save_contents(std::mem::take(&mut found)).await?;
            }
            from = LogIndex(index.0 + 1);
            yield_now().await;
        }
        self.save_contents(found).await
    }

    async fn save_contents(&self, contents: Vec<(SegmentVersion, Vec<u8>)>) -> Result<(), String> {
        for some in contents.chunks(WRITES_MAX) {
            let pins = some
                .iter()
                .map(|(version, content)| self.replica.store.private_files.pin_content(*version, content));
            let pinned: Result<(), _> = join_all(pins).await.into_iter().collect();
            pinned.map_err(|error| error.to_string())?;
        }
        Ok(())
    }
}
