//! Saves the small objects that this node has in its log only, before a snapshot from the leader replaces that log.
//!
//! This node may be one of the majority that has acknowledged such a put, even if it has not applied the entry. Each
//! content gets a pin under the id that it has in the snapshot, and the object lands from there as from any file.

use std::collections::BTreeMap;
use std::rc::Rc;

use futures_util::future::join_all;

use super::inline::{files_in, root_of};
use crate::broken::{self, Broken};
use crate::ids::{Digest, LogIndex, NodeId, SegmentId};
use crate::limits::INLINE_FILE_BYTES_MAX;
use crate::manifest::{Entry, State};
use crate::segment::SegmentVersion;
use crate::shard::context::{Inner, Shard};
use crate::uring::yield_now;

/// Contents that are written at a time. They share their flushes.
const WRITES_MAX: usize = 32;

impl Shard {
    /// Lets the group save such objects from now on.
    pub(in crate::shard) fn keep_puts_before_snapshots(&self) {
        let shard = Rc::downgrade(&self.0);
        self.group().before_replacing_log(Rc::new(move |state: &State| {
            let work = shard.upgrade().and_then(|shard| Some((shard.logged_for(state)?, shard)));
            Box::pin(async move {
                let Some(((from, wanted), shard)) = work else { return Ok(()) };
                let ids = Vec::from_iter(wanted.values().copied());
                match shard.save_logged(from, wanted).await {
                    // A full disk may need the snapshot's deletions to get space.
                    Err(why) if !shard.have_others(&ids) => Err(format!(
                        "the log has the content of puts that cannot be saved before the snapshot: {why}"
                    )),
                    Ok(()) | Err(_) => Ok(()),
                }
            })
        }));
    }
}

impl Inner {
    /// Returns the first entry whose files may not have landed, and the small objects of a snapshot that are not here.
    fn logged_for(&self, snapshot: &State) -> Option<(LogIndex, BTreeMap<Digest, SegmentId>)> {
        let unapplied = LogIndex(self.group().machine().borrow().applied().0 + 1);
        let from = self.first_kept_in_log().map_or(unapplied, |kept| kept.min(unapplied));
        let from = self.group().next_with_files(from).filter(|_| !broken::is(Broken::SnapshotDropsPuts))?;
        let is_wanted = |entry: &&Rc<Entry>| {
            let is_small = (1..=INLINE_FILE_BYTES_MAX).contains(&entry.bytes);
            is_small && entry.is_object() && !self.store.is_held(entry.id, entry.root)
        };
        Some((from, snapshot.entries(None).filter(is_wanted).map(|entry| (entry.root, entry.id)).collect()))
    }

    /// Returns whether a majority of the voters has announced each of these segments, without this node.
    pub(super) fn have_others(&self, ids: &[SegmentId]) -> bool {
        let (Some(driver), sets) = (self.replication.driver.get(), self.group().voter_sets()) else {
            return false;
        };
        driver.with_sources(|sources| {
            let has = |node: &NodeId, id| sources.announced(*node).is_some_and(|told| told.holds(id));
            let is_safe = |id: &SegmentId| {
                sets.iter().all(|set| {
                    set.iter().filter(|node| **node != self.node && has(node, *id)).count() > set.len() / 2
                })
            };
            ids.iter().all(is_safe)
        })
    }

    async fn save_logged(
        &self,
        mut from: LogIndex,
        mut wanted: BTreeMap<Digest, SegmentId>,
    ) -> Result<(), String> {
        let mut found = Vec::new();
        while let Some(index) = self.group().next_with_files(from).filter(|_| !wanted.is_empty()) {
            match self.group().command_with_files(index).await {
                Some(command) => found.extend(files_in(&command).into_values().filter_map(|file| {
                    let root = root_of(self.store.kernel(), &file.content);
                    Some((SegmentVersion { id: wanted.remove(&root)?, root }, file.content))
                })),
                None if self.group().has_files(index) => return Err(format!("entry {index} cannot be read")),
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
            let pins = some.iter().map(|(version, content)| self.store.pin_content(*version, content));
            let pinned: Result<(), _> = join_all(pins).await.into_iter().collect();
            pinned.map_err(|error| error.to_string())?;
        }
        Ok(())
    }
}
