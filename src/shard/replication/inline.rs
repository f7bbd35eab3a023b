//! Lands small files whose content is in this node's own log. Other nodes are asked only for a file that the
//! disk has refused several times. If they serve it, the log does not keep its entry any longer.
//!
//! Empty objects land in the same rounds, although their entries carry nothing.

use std::collections::BTreeMap;
use std::rc::Rc;

use futures_util::stream::{FuturesUnordered, StreamExt};

use super::past::logged_id;
use super::state::Replication;
use crate::base::config::Work;
use crate::base::digest::{Kernel, TreeHasher};
use crate::base::ids::{Digest, LogIndex, SegmentId};
use crate::base::limits::{BACKOFF, INLINE_CHANGES_MAX, INLINE_FILE_BYTES_MAX};
use crate::net::transfer::{Failure, Fetched};
use crate::raft::{CommandBytes, CommandFormat};
use crate::shard::replica::segment_want;
use crate::state::manifest::{CommandV7, CommandV9, CommandV13, CommandV16, Entry, InlineFile};
use crate::store::segment::Want;
use crate::uring::{Buffer, Core, Permit, deadline, sleep, yield_now};

/// Files of one round, and rounds at a time. One round is written while another waits for the disk.
const ROUND_FILES_MAX: usize = 512;
const ROUNDS_MAX: usize = 2;

/// Segment whose content was found in the log.
type Found = (Rc<Entry>, Want, Buffer);

impl Replication {
    /// Returns whether the log of this node has the content of a segment.
    pub(crate) fn is_inline(&self, entry: &Entry) -> bool {
        (1..=INLINE_FILE_BYTES_MAX).contains(&entry.bytes)
            && self.replica.group().has_files(logged_id(entry).index)
    }

    /// Returns whether other replicas may have got the content of a segment from their logs.
    pub(super) fn may_be_inline(&self, entry: &Entry) -> bool {
        let is_small = (1..=INLINE_FILE_BYTES_MAX).contains(&entry.bytes);
        is_small && self.replica.members().len() > 1
    }

    /// Returns a segment's file from the log, if the log has it.
    pub(crate) async fn inline_file(&self, entry: &Entry) -> Option<InlineFile> {
        let command = self.replica.group().command_with_files(entry.id.index).await?;
        files_in(&command).remove(&entry.id.ordinal)
    }

    /// Returns the content of a segment from the log, also if the manifest has removed the segment.
    pub(crate) async fn logged_content(&self, id: SegmentId) -> Option<Buffer> {
        content_in(&self.replica.group().command_with_files(id.index).await?, id.ordinal)
    }

    /// Lands a segment from the log a little later. Returns false if the log does not have its content.
    pub(super) fn land_from_log(&self, entry: &Entry) -> bool {
        if self.is_inline(entry) {
            let index = logged_id(entry).index;
            self.inline_memory.borrow_mut().keep(index, || self.replica.group().cached_command(index));
        } else if !(entry.bytes == 0 && entry.is_object() && self.installed().lacks_by_entry(entry.id)) {
            // A walk may find a million empty objects. In this queue, they would hold up all puts.
            return false;
        }
        self.inline.borrow_mut().add(entry.id);
        if self.inline.borrow().waiting() >= ROUND_FILES_MAX {
            self.end_gathering(entry.id.index);
        }
        self.inline_due.notify();
        true
    }

    pub(super) async fn land_from_log_forever(self: Rc<Self>) {
        let mut backoff = BACKOFF;
        let spare = Core::current().spare_descriptors().clone();
        while !self.replica.is_stopped() {
            let due = self.inline_due.until(|| {
                let most = (INLINE_CHANGES_MAX + spare.free()).min(ROUND_FILES_MAX);
                let ids = self.inline.borrow().due(Core::current().now(), most);
                (!ids.is_empty() || self.replica.is_stopped()).then_some(ids)
            });
            let next_attempt = self.inline.borrow().next_attempt();
            let ids = match next_attempt {
                Some(at) => deadline(at, due).await.unwrap_or_default(),
                None => due.await,
            };
            if let Some(first) = ids.iter().min().filter(|first| self.is_gathered(**first)) {
                self.gather(*first).await;
                continue;
            }
            if self.land_rounds(ids).await {
                backoff.reset();
                continue;
            }
            // The disk is full, which holds for all files.
            sleep(backoff.next_delay()).await;
        }
    }

    /// Lands these segments, and further whole rounds for as long as there are any. Returns false if the disk is full.
    async fn land_rounds(self: &Rc<Self>, ids: Vec<SegmentId>) -> bool {
        let spare = Core::current().spare_descriptors().clone();
        let descriptors = |count| Vec::from_iter((0..count).map(|_| spare.take()));
        let round = async |ids: Vec<SegmentId>, _descriptors: Vec<Permit>| {
            self.in_round.borrow_mut().extend(&ids);
            let is_written = self.land_found(self.read_from_log(&ids).await).await;
            ids.iter().for_each(|id| _ = self.in_round.borrow_mut().remove(id));
            let first = self.inline.borrow().fresh_after(None).next();
            self.inline_memory.borrow_mut().drop_before(first.map(|id| id.index));
            (ids.len(), is_written)
        };
        let mut last = ids.iter().max().copied();
        let mut taken = ids.len();
        let mut is_written = true;
        let first = round(ids, descriptors(taken.saturating_sub(INLINE_CHANGES_MAX)));
        if taken < ROUND_FILES_MAX {
            return first.await.1;
        }
        let mut rounds = FuturesUnordered::from_iter([first]);
        loop {
            while is_written
                && rounds.len() < ROUNDS_MAX
                && spare.free() >= ROUND_FILES_MAX
                && !self.replica.is_stopped()
            {
                let queue = self.inline.borrow();
                let ids = Vec::from_iter(queue.fresh_after(last).take(ROUND_FILES_MAX));
                if ids.len() < ROUND_FILES_MAX
                    || last.is_some_and(|last| queue.has_others_to(last, taken, Core::current().now()))
                {
                    break;
                }
                (last, taken) = (ids.last().copied(), taken + ids.len());
                rounds.push(round(ids, descriptors(ROUND_FILES_MAX)));
            }
            let Some((count, has_room)) = rounds.next().await else { return is_written };
            (taken, is_written) = (taken - count, is_written && has_room);
        }
    }

    /// Reads the contents of segments from the log. A segment whose content is not there is fetched.
    async fn read_from_log(&self, ids: &[SegmentId]) -> Vec<Found> {
        let mut found = Vec::with_capacity(ids.len());
        let mut last: Option<(LogIndex, BTreeMap<u32, Buffer>)> = None;
        for (count, id) in (1_usize..).zip(ids) {
            if count.is_multiple_of(INLINE_CHANGES_MAX) {
                yield_now().await;
            }
            let entry = self.replica.manifest().entry(id).cloned();
            let entry = entry.filter(|entry| !self.replica.store.is_held(entry.id, entry.root));
            let want = entry.as_deref().and_then(segment_want);
            let (Some(entry), Some(want)) = (entry, want) else {
                self.inline.borrow_mut().remove(*id);
                continue;
            };
            // The key of a version may have landed since the version was queued.
            if id.is_kept() && self.land_by_link(&entry) {
                self.inline.borrow_mut().remove(*id);
                continue;
            }
            if self.is_left_to_fetch(*id) {
                self.inline.borrow_mut().fail(*id, Core::current().now());
                continue;
            }
            if entry.bytes == 0 {
                found.push((entry, want, Buffer::from_bytes(&[])));
                continue;
            }
            let logged = logged_id(&entry);
            if last.as_ref().is_none_or(|(index, _)| *index != logged.index) {
                let mut command = self.inline_memory.borrow().get(logged.index);
                if command.is_none() {
                    command = self.replica.group().command_with_files(logged.index).await;
                }
                last = command.map(|command| (logged.index, contents_in(&command)));
            }
            let file = last.as_mut().and_then(|(_, files)| files.remove(&logged.ordinal));
            match file {
                Some(content) => {
                    if entry.is_object() && self.lacks(*id) {
                        // This entry keeps the content now. Equal puts would otherwise keep each other's for ever.
                        self.awaited.borrow_mut().keep_in_log(logged, entry.root);
                    }
                    found.push((entry, want, content));
                }
                None if self.replica.manifest().has_removed(id) => self.inline.borrow_mut().remove(*id),
                // The entry of a put may have the only content, and may be readable the next time.
                None if entry.is_object() && last.is_none() && self.is_inline(&entry) => {
                    self.inline.borrow_mut().fail(*id, Core::current().now());
                    self.fetch_from_others(&entry, Work::CatchUp);
                }
                None => {
                    self.inline.borrow_mut().remove(*id);
                    if !self.land_object(&entry) {
                        self.fetch_from_others(&entry, Work::CatchUp);
                    }
                }
            }
        }
        found
    }

    /// Returns whether the fetch of a refused segment is in progress, or is served and refused like the log's content.
    fn is_left_to_fetch(&self, id: SegmentId) -> bool {
        let driver = self.driver().filter(|_| self.inline.borrow().is_refused(id));
        driver.is_some_and(|driver| driver.with_plan(|plan| plan.source_of(id).is_some()))
            || self.is_served_by_others(id)
    }

    /// Returns whether another node holds a refused segment, and only this disk has made the latest fetch fail.
    fn is_served_by_others(&self, id: SegmentId) -> bool {
        self.driver().is_some_and(|driver| driver.with_plan(|plan| plan.is_blocked(id)))
            && self.is_offered(id)
    }

    /// Returns false if the disk is full. A segment that the disk refuses waits for another attempt.
    async fn land_found(self: &Rc<Self>, found: Vec<Found>) -> bool {
        let Some(driver) = self.driver().filter(|_| !found.is_empty()) else { return true };
        let mut entries = BTreeMap::new();
        let mut files = Vec::with_capacity(found.len());
        for (entry, want, content) in found {
            if entry.origin == self.replica.node {
                self.replica.store.lander.expect_engine_file(entry.id);
            }
            if entry.is_object()
                && let Err(error) = Box::pin(self.replica.store.removal.clear_way(&want)).await
            {
                tracing::debug!(%error, segment = %entry.id, "a renamed file stays in the way");
            }
            entries.insert(entry.id, entry);
            files.push((want, content));
        }
        let mut is_written = true;
        for (id, done) in driver.fetcher().land_contents(files).await {
            let Some(entry) = entries.get(&id) else { continue };
            self.note_disk_space(id, done.map(drop));
            match done {
                Err(Failure::DiskFull) => {
                    is_written = false;
                    continue;
                }
                Err(Failure::Disk) => {
                    self.inline.borrow_mut().fail(id, Core::current().now());
                    if self.inline.borrow().is_refused(id) && self.lacks(id) {
                        self.fetch_from_others(entry, Work::CatchUp);
                    }
                    continue;
                }
                Ok(fetched) => {
                    if driver.with_plan(|plan| plan.contains(id)) {
                        driver.forget(id);
                    }
                    if fetched == Fetched::Landed {
                        self.stats.landed.count();
                        // These bytes were received in the log.
                        let received = if entry.origin == self.replica.node { 0 } else { entry.bytes };
                        self.stats.bytes_fetched.add(received);
                    }
                    self.landed_or_removed(id);
                }
                Err(_) if self.replica.manifest().has_removed(&id) => {}
                Err(_) => self.fetch_from_others(entry, Work::CatchUp),
            }
            self.inline.borrow_mut().remove(id);
        }
        is_written
    }

    /// Returns the first index that the log has to keep, because files of its entries are not durable here yet.
    pub(crate) fn first_kept_in_log(&self) -> Option<LogIndex> {
        if self.is_deriving() {
            return Some(LogIndex(0)); // the missing segments are not known yet
        }
        let is_kept = |(id, bytes): &(SegmentId, u64)| {
            (1..=INLINE_FILE_BYTES_MAX).contains(bytes)
                && self.replica.group().has_files(id.index)
                && !self.is_known_absent_from_log(*id)
                && !self.is_left_to_others(*id)
        };
        let missing = self.installed().missing().find(is_kept).map(|(id, _)| id.index);
        let unsynced = self.replica.store.inventory.first_unsynced().map(|id| id.index);
        let removed = self.first_to_rescue().map(|id| id.index);
        missing.into_iter().chain(unsynced).chain(removed).chain(self.first_logged_for_objects()).min()
    }

    /// Returns whether the log need not keep the content of a missing segment, because this node can fetch it.
    pub(super) fn is_left_to_others(&self, id: SegmentId) -> bool {
        // A log that filled the disk could not take the deletions that free it.
        let lacks_room = self.is_full.get() || self.replica.is_reserve_reached();
        self.is_served_by_others(id) || (lacks_room && self.have_others(&[id]))
    }

    /// Returns whether a missing object has no content in its entry, although other files of that entry have.
    fn is_known_absent_from_log(&self, id: SegmentId) -> bool {
        let root = self.replica.manifest().entry(&id).map(|entry| entry.root);
        root.is_some_and(|root| self.awaited.borrow().is_sourceless(id, root))
    }

    /// Returns the number of small files that wait to be written from the log, and have not failed.
    pub(crate) fn waiting_in_log(&self) -> usize {
        self.inline.borrow().waiting() + self.rescues.borrow().len()
    }

    /// Returns whether the content of a segment may be here although the inventory has no record of it yet.
    pub(crate) fn is_near(&self, entry: &Entry) -> bool {
        let is_pinning = self.pinning.borrow().contains(&entry.id) && !self.has_other_content(entry.id);
        let is_queued =
            self.inline.borrow().contains(&entry.id) || self.linking.queue.borrow().contains(&entry.id);
        is_pinning || is_queued || self.may_have_source(entry)
    }
}

/// Returns the root of a small file's content.
pub(super) fn root_of(kernel: Kernel, content: &[u8]) -> Digest {
    let mut hasher = TreeHasher::with_chunks(kernel, 1);
    hasher.update(content);
    hasher.finish().root
}

/// Returns the contents of a command's small files, by the positions of their registrations.
fn contents_in(command: &CommandBytes) -> BTreeMap<u32, Buffer> {
    let mut contents = BTreeMap::new();
    visit_files(command, &mut |ordinal, content| drop(contents.insert(ordinal, Buffer::from_bytes(content))));
    contents
}

/// Returns the content of one small file of a command.
pub(super) fn content_in(command: &CommandBytes, wanted: u32) -> Option<Buffer> {
    let mut found = None;
    visit_files(command, &mut |ordinal, content| {
        if ordinal == wanted {
            found = Some(Buffer::from_bytes(content));
        }
    });
    found
}

fn visit_files(command: &CommandBytes, look: &mut dyn FnMut(u32, &[u8])) {
    let visit = if command.format() == CommandFormat::V7 {
        CommandV7::visit_files
    } else if command.format() == CommandFormat::V9Inline {
        CommandV9::visit_files
    } else if command.format() == CommandFormat::V13Inline {
        CommandV13::visit_files
    } else {
        CommandV16::visit_files
    };
    visit(command, look);
}

/// Returns the small files of a command, by the positions of their registrations.
pub(super) fn files_in(command: &CommandBytes) -> BTreeMap<u32, InlineFile> {
    let files = if command.format() == CommandFormat::V7 {
        CommandV7::files
    } else if command.format() == CommandFormat::V9Inline {
        CommandV9::files
    } else if command.format() == CommandFormat::V13Inline {
        CommandV13::files
    } else {
        CommandV16::files
    };
    files(command).into_iter().map(|file| (file.ordinal, file)).collect()
}
