//! Work of the node with the writer lease: decides when to make a cut, and deletes the segments that no cut needs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::capture::{CAPTURED, Captured};
use super::commit::{BATCH_MAX, DELETED, REPLACED};
use super::control::CutRequest;
use super::files::{empty_private, present};
use super::format::Id;
use super::host::{At, Disk, Host};
use super::keeper::{Keeper, RETRY, TICK};
use super::listing::UNREADABLE;
use super::memory::Position;
use super::paths::join;
use super::rules::Class;
use super::trouble::{EXCLUDE, RESTORE, Trouble, on};
use crate::engine::HandOverDelay;
use crate::engine::types::change::Change;
use crate::engine::types::lookup::{SegmentFilter, SegmentInfo};
use crate::ids::Nanos;
use crate::limits::PROPOSE_TIMEOUT;
use crate::problems::{Problem, ProblemKind};
use crate::segment::{CUTS_FOLDER, is_cut_file};

/// Time for which the manifest keeps the segments of a former cut. A slow replica still works towards it.
const RETENTION: Nanos = Nanos::from_secs(60);
/// Data and deletions without a new marker wait until the directory has been quiet for so long, but not for ever.
const DATA_QUIET: Nanos = Nanos::from_secs(1);
const DATA_WAIT_MAX: Nanos = Nanos::from_secs(30);
/// Pause after a cut, which limits their rate.
const PAUSE: Nanos = Nanos::from_millis(20);

/// Segment of a former cut.
pub(super) struct Garbage {
    pub(super) since: Nanos,
    pub(super) path: String,
    pub(super) reason: &'static str,
}

pub(super) struct Tenure {
    epoch: u64,
    /// Number of the engine's permission to write.
    permit: u64,
    hand_over: HandOverDelay,
    last_id: Id,
    pub(super) captured: BTreeMap<String, Captured>,
    /// Inode of each appended file, and the checksum of its ends, as of the last cut.
    pub(super) appended: BTreeMap<String, (u64, u32)>,
    pub(super) unreadable: BTreeSet<String>,
    pub(super) garbage: VecDeque<Garbage>,
    /// Hidden files that no replica can use. They may be registered.
    pub(super) useless: BTreeSet<String>,
    /// Times of the last change in the directory, and of the last cut that has left no data out.
    pub(super) changed_at: Nanos,
    whole_at: Nanos,
    /// Bytes that cuts have deleted since the engine's last commit.
    pub(super) vanished: u128,
    /// Whether the directory has been without markers since the last cut.
    pub(super) was_bare: bool,
    /// Whether an operator accepts the directory as it is.
    pub(super) is_confirmed: bool,
}

impl Tenure {
    pub(super) fn next_id(&mut self) -> Id {
        self.last_id.serial += 1;
        self.last_id
    }
}

impl<H: Host> Keeper<H> {
    /// Makes cuts for as long as this node holds the lease. The directory has the last cut, or has gone on from it.
    pub(super) async fn write(&mut self, epoch: u64) -> Result<(), Trouble> {
        let Some(mut tenure) = self.take_over(epoch).await? else { return Ok(()) };
        tracing::info!(shard = %self.shard.id(), epoch, "this node makes the cuts of the directory");
        self.status.is_writer = true;
        loop {
            match Box::pin(self.turn(&mut tenure)).await {
                Ok(()) => {
                    self.report(None);
                    self.rest(TICK).await;
                }
                Err(Trouble::Outdated) => break,
                Err(trouble) => {
                    self.report(Some(&trouble));
                    self.sleep(RETRY).await;
                }
            }
        }
        (self.status.is_writer, self.control.lock().permit) = (false, None);
        tracing::info!(shard = %self.shard.id(), epoch, "this node makes no more cuts");
        self.left_out.clear();
        Err(Trouble::Outdated)
    }

    async fn take_over(&mut self, epoch: u64) -> Result<Option<Tenure>, Trouble> {
        let hand_over = self.shard.delay_hand_over();
        let Some((patterns, _)) = self.section.clone() else { return Ok(None) };
        if hand_over.is_asked() && self.released == Some(epoch) {
            return Ok(None);
        }
        if !self.leaving.is_empty() {
            self.sleep(self.engine.config().transfer.delete_grace.min(Nanos::SECOND)).await;
            self.look()?;
            self.remove_due(true)?;
        }
        self.follow(&patterns)?;
        self.plain_segments().await?;
        self.sweep().await?;
        let (now, writer) =
            (self.host.now(), self.memory.position.writer.unwrap_or_else(|| self.host.random()));
        let mut tenure = Tenure {
            epoch,
            permit: self.host.random(),
            hand_over,
            last_id: Id { writer, serial: self.host.random() >> 1 },
            captured: BTreeMap::new(),
            appended: BTreeMap::new(),
            unreadable: BTreeSet::new(),
            garbage: VecDeque::new(),
            useless: BTreeSet::new(),
            changed_at: now,
            whole_at: now,
            vanished: 0,
            was_bare: false,
            is_confirmed: false,
        };
        let needed = self.tree.segments();
        let is_unneeded = |one: &SegmentInfo| is_cut_file(&one.path) && !needed.contains(&one.path);
        for SegmentInfo { path, here, .. } in self.segments(&is_unneeded).await?.into_iter().rev() {
            // Without a head, a restore may still bring one for these segments.
            match here || self.tree.head.is_none() {
                true => tenure.garbage.push_back(Garbage { since: now, path, reason: DELETED }),
                false => _ = tenure.useless.insert(path),
            }
        }
        if self.shard.writer() != Some(epoch) || self.last_head().await? != self.tree.head {
            return Err(Trouble::Outdated);
        }
        let (landed, number) = self.tree.head.map(|head| (head.record, head.summary.number)).unzip();
        let position = Position { landed, number: number.unwrap_or(0), writer: Some(writer) };
        self.memory.move_to(self.host.disk(), position).map_err(on(".ringway/cuts"))?;
        Ok(Some(tenure))
    }

    /// Ends the tenure without the lease, and stops the engine for a hand-over.
    pub(super) fn check_lease(&self, tenure: &Tenure) -> Result<(), Trouble> {
        self.control.lock().permit = (!tenure.hand_over.is_asked()).then_some((tenure.epoch, tenure.permit));
        if self.shard.writer() == Some(tenure.epoch) { Ok(()) } else { Err(Trouble::Outdated) }
    }

    async fn turn(&mut self, tenure: &mut Tenure) -> Result<(), Trouble> {
        self.check_lease(tenure)?;
        let is_stopped = self.control.lock().permit.is_none();
        let is_last = is_stopped && !self.host.has_engine();
        self.check().await?;
        if std::mem::take(&mut self.has_news) && self.last_head().await? != self.tree.head {
            return Err(Trouble::Outdated);
        }
        self.take_requests();
        if self.is_asked(CutRequest::Discard) || self.host.now() >= self.verify_at {
            tenure.captured.clear();
            self.look()?;
            match self.tree.head.filter(|_| self.is_asked(CutRequest::Discard)) {
                Some(head) => self.bring_back(head, false).await?,
                None => self.verify(false).await?,
            }
        }
        tenure.is_confirmed = self.is_asked(CutRequest::Confirm);
        let cut = self.cut(tenure, is_last || !self.requests.is_empty()).await;
        self.report_left_out(tenure);
        if is_last
            && self.control.permit().is_none()
            && (cut.is_ok() || (self.listing.is_whole && self.listing.markers == 0))
        {
            self.released = Some(tenure.epoch);
            return Err(Trouble::Outdated);
        }
        if matches!(cut, Err(Trouble::Outdated)) {
            return cut;
        }
        cut.and(self.collect(tenure).await)
    }

    /// Makes a cut if one is due, and answers the requests.
    async fn cut(&mut self, tenure: &mut Tenure, is_asked: bool) -> Result<(), Trouble> {
        let changes = self.look()?;
        self.forget_captured(tenure, changes, false)?;
        let (mut has_any, mut has_commit, mut has_log, now) = (false, false, false, self.host.now());
        for path in self.differing.iter().chain(self.tree.held.keys()) {
            let (stat, class) = (self.listing.entries.get(path), self.rules.class(path));
            has_any |= stat.is_some() || !self.tree.held.contains_key(path) || tenure.is_confirmed;
            let has_grown =
                |inode| class == Class::Log && tenure.appended.get(path).is_some_and(|was| was.0 == inode);
            match stat.filter(|_| class != Class::Data) {
                Some(stat) if has_grown(stat.inode) => has_log = true,
                Some(_) => has_commit = true,
                None => {}
            }
        }
        let since = self.status.uncut_since.unwrap_or(self.host.wall());
        self.status.uncut_since = (has_commit || has_log).then_some(since);
        let is_quiet = now.since(tenure.changed_at.max(tenure.whole_at)) >= DATA_QUIET;
        let takes_data = is_asked || has_commit || is_quiet || now.since(tenure.whole_at) >= DATA_WAIT_MAX;
        if !has_any || !self.has_markers(tenure)? {
            (tenure.whole_at, tenure.was_bare) = (now, false);
            tenure.unreadable.clear();
        } else if takes_data || has_log {
            self.make_cut(tenure, takes_data, has_commit).await?;
        }
        if is_asked {
            let unreadable =
                self.listing.skipped.iter().find(|(_, why)| **why == UNREADABLE).map(|(path, _)| path);
            if let Some(path) = tenure.unreadable.first().or(unreadable) {
                let refusal = Err(format!("the cut lacks {path:?}: {UNREADABLE}"));
                self.answer(|request| request == CutRequest::Wait, &refusal);
            }
            self.answer(|_| true, &Ok(self.status.landed));
        }
        Ok(())
    }

    async fn make_cut(
        &mut self,
        tenure: &mut Tenure,
        takes_data: bool,
        has_commit: bool,
    ) -> Result<(), Trouble> {
        if tenure.captured.is_empty() {
            empty_private(self.host.disk(), CAPTURED).map_err(on(CAPTURED))?;
        }
        if takes_data {
            tenure.unreadable.clear();
        }
        // Captures of an attempt that has failed may have markers.
        let takes_data = takes_data || !tenure.captured.is_empty();
        let has_data = self.capture(tenure, takes_data)?;
        if !self.has_markers(tenure)? {
            return Ok(());
        }
        let (deletions, bytes) = if has_data { self.deletions(tenure)? } else { Default::default() };
        let has_steps = !deletions.is_empty() || !tenure.captured.is_empty();
        if has_steps {
            Box::pin(self.commit(tenure, deletions)).await?;
        }
        if has_data {
            let vanished = if has_commit || tenure.is_confirmed { 0 } else { tenure.vanished + bytes };
            (tenure.whole_at, tenure.was_bare, tenure.vanished) = (self.host.now(), false, vanished);
        }
        self.status.uncut_since = None;
        if has_steps && self.requests.is_empty() {
            self.sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Returns whether the directory can give a cut. One that has never had a file needs none.
    fn has_markers(&self, tenure: &mut Tenure) -> Result<bool, Trouble> {
        if self.listing.markers > 0 || tenure.is_confirmed {
            return Ok(true);
        }
        if self.tree.entries.values().any(|entry| entry.lineage().is_some()) {
            tenure.was_bare = true;
            return Err(Trouble::new("it has none of its markers", RESTORE));
        }
        match self.listing.entries.iter().find(|(_, stat)| !stat.is_folder()) {
            Some(_) => Err(Trouble::new(
                "it has no marker yet",
                "let the engine commit, or correct `engine` and `markers`",
            )),
            None => Ok(false),
        }
    }

    fn report_left_out(&self, tenure: &Tenure) {
        let unreadable = tenure.unreadable.iter().map(|path| (path, &UNREADABLE));
        let skipped = self.listing.skipped.iter().chain(unreadable).map(|(path, why)| {
            let path =
                if path.contains(char::is_control) { path.escape_debug().to_string() } else { path.clone() };
            Problem::new(ProblemKind::NotRegistered, format!("not registered: {why}"), EXCLUDE).at_path(path)
        });
        let held = self.tree.held.keys().next().map(|first| {
            let count = self.tree.held.len();
            let message = format!(
                "files have vanished from the directory, and stay in the cuts: {count}, such as {first:?}"
            );
            Problem::new(ProblemKind::DeletionsHeld, message, RESTORE)
        });
        self.left_out.set(skipped.chain(held).map(|problem| problem.in_shard(self.shard.id())));
    }

    /// Deletes the segments whose time has come. A head and a record go before their pieces.
    async fn collect(&mut self, tenure: &mut Tenure) -> Result<(), Trouble> {
        while !tenure.useless.is_empty() {
            let paths = Vec::from_iter(tenure.useless.iter().rev().take(BATCH_MAX).cloned());
            self.delete(paths.iter().map(|path| Change::delete(path, REPLACED)).collect()).await?;
            for path in paths {
                present(self.host.disk().remove(At::Directory(&path))).map_err(on(&path))?;
                tenure.useless.remove(&path);
            }
        }
        if self.tree.head.is_none() {
            return Ok(());
        }
        let now = self.host.now();
        // The garbage of one second shares an entry.
        if tenure.garbage.front().is_some_and(|first| now.since(first.since) > RETENTION.plus(Nanos::SECOND))
        {
            let due =
                tenure.garbage.iter().take(BATCH_MAX).take_while(|one| now.since(one.since) > RETENTION);
            let changes = Vec::from_iter(due.map(|one| Change::delete(&one.path, one.reason)));
            let count = changes.len();
            self.delete(changes).await?;
            tenure.garbage.drain(..count);
        }
        if self.has_plain {
            let (waiting, covered): (Vec<_>, Vec<_>) =
                self.plain_segments().await?.into_iter().partition(|path| self.differing.contains(path));
            for paths in covered.chunks(BATCH_MAX / 2) {
                self.delete(paths.iter().map(|path| Change::delete(path, "cuts have the file")).collect())
                    .await?;
            }
            self.has_plain = !waiting.is_empty();
        }
        Ok(())
    }

    /// Returns the files that were registered under the engine's own names. The store would go on writing these names.
    async fn plain_segments(&self) -> Result<Vec<String>, Trouble> {
        let plain = self.segments(&|one| !is_cut_file(&one.path) && self.rules.selects(&one.path)).await?;
        // A node removes its copy of another node's file together with the segment.
        if let Some(SegmentInfo { path, origin, .. }) =
            plain.iter().find(|one| one.origin != self.engine.config().node)
        {
            let remedy =
                "hand the writer lease to that node, or restore a backup into an empty shard on this one";
            return Err(Trouble::at(path, format!("node {origin} has registered it without a cut"), remedy));
        }
        Ok(plain.into_iter().map(|one| one.path).collect())
    }

    async fn segments(&self, is_wanted: &dyn Fn(&SegmentInfo) -> bool) -> Result<Vec<SegmentInfo>, Trouble> {
        let (mut found, mut after) = (Vec::new(), None);
        loop {
            let page = self.shard.find(SegmentFilter::All, after).await.map_err(Trouble::of_shard)?;
            found.extend(page.segments.into_iter().filter(is_wanted));
            after = page.next;
            if after.is_none() {
                return Ok(found);
            }
        }
    }

    /// Removes the hidden files that this node has made and that the manifest does not have.
    pub(super) async fn sweep(&mut self) -> Result<(), Trouble> {
        let Some(own) = self.memory.position.writer.map(|writer| format!("{writer:016x}-")) else {
            return Ok(());
        };
        empty_private(self.host.disk(), CAPTURED).map_err(on(CAPTURED))?;
        let names = present(self.host.disk().list(At::Directory(CUTS_FOLDER))).map_err(on(CUTS_FOLDER))?;
        let names = names.into_iter().flatten().filter_map(|name| String::from_utf8(name).ok());
        let (paths, needed) = (names.map(|name| join(CUTS_FOLDER, &name)), self.tree.segments());
        for paths in Vec::from_iter(paths.filter(|path| path.contains(&own) && !needed.contains(path)))
            .chunks(BATCH_MAX)
        {
            let listed = self
                .shard
                .are_registered(paths.to_vec(), PROPOSE_TIMEOUT)
                .await
                .map_err(Trouble::of_shard)?;
            for (path, _) in paths.iter().zip(listed).filter(|(_, is_listed)| !is_listed) {
                present(self.host.disk().remove(At::Directory(path))).map_err(on(path))?;
            }
        }
        Ok(())
    }
}
