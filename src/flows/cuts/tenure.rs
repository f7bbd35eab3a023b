//! Work of the node with the writer lease: lets the engine run, and decides when to make a cut.

use std::collections::{BTreeMap, BTreeSet};

use super::capture::{CAPTURED, Captured, ends};
use super::control::CutRequest;
use super::files::empty_private;
use super::host::{At, Disk, Host};
use super::keeper::{Keeper, RETRY, TICK};
use super::listing::{Seen, UNREADABLE, shown};
use super::logs::EndedLogs;
use super::rules::Class;
use super::trouble::{COMMIT, EXCLUDE, Trouble, on, rename_marker, restore_files, wait_for_cluster};
use super::unclosed::Unclosed;
use crate::base::broken::{self, Broken};
use crate::base::ids::Nanos;
use crate::base::log_target;
use crate::base::problems::{Problem, ProblemKind};
use crate::flows::cut_format::format::Id;
use crate::node::state::section::HandOverDelay;
use crate::shard::types::change::{ChangeError, Committed};
use crate::shard::types::reply::Reply;
use crate::state::cluster::LeaseId;
use crate::store::blocking::outline::{Outline, Shape};

/// Data and deletions without a new marker wait until the directory has been quiet for so long, but not for ever.
const DATA_QUIET: Nanos = Nanos::from_secs(1);
const DATA_WAIT_MAX: Nanos = Nanos::from_secs(30);
/// Pause after a cut, which limits their rate.
const PAUSE: Nanos = Nanos::from_millis(20);
/// Longest lapse of the lease that a cut on its way outlasts. A later cut takes the same files again.
const LAPSE_MAX: Nanos = Nanos::from_secs(30);

pub(super) struct Tenure {
    epoch: u64,
    /// Last time at which this node had the lease.
    held_at: Nanos,
    /// Number of the engine's permission to write.
    permit: u64,
    hand_over: HandOverDelay,
    last_id: Id,
    pub(super) captured: BTreeMap<String, Captured>,
    /// Files that the next cut copies, because a wait needs them and the engine still writes to them.
    pub(super) copied: BTreeSet<String>,
    pub(super) unreadable: BTreeSet<String>,
    /// Deleted folders and links that no segment tells the trash about yet.
    pub(super) gone: Outline,
    /// Time of the first of these deletions.
    pub(super) gone_at: Nanos,
    /// Last time at which the disks had room, or garbage that makes some.
    pub(super) full_since: Nanos,
    /// Hidden files that no replica can use. They may be registered.
    pub(super) useless: BTreeSet<String>,
    /// Batches that were on their way when their cut failed.
    pub(super) abandoned: Vec<Flight>,
    /// Times of the last change in the directory, and of the last cut that has left no data out.
    pub(super) changed_at: Nanos,
    whole_at: Nanos,
    /// Whether the directory has been without markers since the last cut.
    pub(super) was_bare: bool,
    /// Whether an operator accepts the directory as it is.
    pub(super) is_confirmed: bool,
    /// Whether the cuts have the files that only an ended engine gives, such as a log that it would replay.
    has_rest: bool,
}

/// Batch of registrations on its way to a majority.
pub(super) struct Flight {
    pub(super) paths: Vec<String>,
    pub(super) bytes: u64,
    pub(super) reply: Reply<Committed, ChangeError>,
    /// Pieces that the engine has written to, and that are not deleted yet.
    pub(super) spoilt: Vec<String>,
}

impl Tenure {
    pub(super) fn next_id(&mut self) -> Id {
        self.last_id.serial += 1;
        self.last_id
    }

    /// Notes deleted folders and links. `now` is the time at which their files have become garbage.
    pub(super) fn add_gone(&mut self, shapes: impl IntoIterator<Item = (String, Shape)>, now: Nanos) {
        if self.gone.0.is_empty() {
            self.gone_at = now;
        }
        self.gone.0.extend(shapes);
    }
}

impl<H: Host> Keeper<H> {
    /// Makes cuts for as long as this node holds the lease. The directory has the last cut, or has gone on from it.
    pub(super) async fn write(&mut self, epoch: u64) -> Result<(), Trouble> {
        let Some(mut tenure) = self.take_over(epoch).await? else { return Ok(()) };
        tracing::info!(
            target: log_target::CUTS,
            shard = %self.shard.id(),
            epoch,
            "this node makes the cuts of the directory"
        );
        (self.status.is_writer, self.starting, self.released) = (true, None, None);
        self.left_out.clear();
        loop {
            match Box::pin(self.turn(&mut tenure)).await {
                Ok(()) => {
                    self.report(None);
                    self.rest(TICK).await;
                }
                Err(Trouble::Outdated) => break,
                Err(trouble) => {
                    self.report(Some(&trouble));
                    if matches!(&trouble, Trouble::Failed { remedy, .. } if *remedy == rename_marker()) {
                        self.rest(TICK).await;
                    } else {
                        self.sleep(RETRY).await;
                    }
                }
            }
        }
        (self.status.is_writer, self.control.lock().permit) = (false, None);
        (self.logs, self.kept) = Default::default();
        tracing::info!(
            target: log_target::CUTS, shard = %self.shard.id(), epoch, "this node makes no more cuts"
        );
        self.starting = self.released.is_none().then_some(tenure.hand_over);
        self.left_out.clear();
        Err(Trouble::Outdated)
    }

    async fn take_over(&mut self, epoch: u64) -> Result<Option<Tenure>, Trouble> {
        let hand_over = self.shard.delay_hand_over();

        let Some(patterns) = self.section_patterns() else { return Ok(None) };
        if hand_over.is_asked() && self.released == Some(epoch) {
            return Ok(None);
        }
        if !self.leaving.is_empty() {
            self.sleep(self.engine.config().transfer.delete_grace.min(Nanos::SECOND)).await;
            self.look()?;
            self.remove_due(true)?;
        }
        self.follow(&patterns)?;

        self.sweep(false).await?;
        let now = self.host.now();
        let writer = self.new_writer();
        let mut tenure = Tenure {
            epoch,
            held_at: now,
            permit: self.host.random(),
            hand_over,
            last_id: Id { writer, serial: self.host.random() >> 1 },
            captured: BTreeMap::new(),
            copied: BTreeSet::new(),
            unreadable: BTreeSet::new(),
            gone: Outline::default(),
            gone_at: Nanos(0),
            full_since: now,
            useless: BTreeSet::new(),
            abandoned: Vec::new(),
            changed_at: now,
            whole_at: now,
            was_bare: false,
            is_confirmed: false,
            has_rest: false,
        };
        self.unclosed = Unclosed::default();
        self.take_logs_over()?;
        self.take_stock(&mut tenure).await?;
        // A node whose groups have just opened again may know neither of the next writer nor of its cuts.
        self.barrier().await?;
        if self.shard.writer() != Some(epoch) || self.last_head().await? != self.tree.head {
            return Err(Trouble::Outdated);
        }
        self.store_position(Some(writer))?;
        Ok(Some(tenure))
    }

    /// Opens the logs, and notes the appended files that are those of the last cut, so that only new bytes are sent.
    fn take_logs_over(&mut self) -> Result<(), Trouble> {
        if self.memory.position.writer.is_none()
            || self.tree.head.map(|head| head.record.writer) != self.memory.position.writer
        {
            (self.appended, self.ended_logs) = (BTreeMap::new(), EndedLogs::default());
        }
        self.look()?;
        self.logs.clear();
        self.open_logs(self.listing.marked.keys().rev().cloned().collect());
        // The engine may have gone on while this node made no cuts.
        let has_gone_on = self
            .differing
            .iter()
            .any(|path| self.rules.class(path) == Class::Log && !self.logs.contains_key(path));
        self.listing.gone_logs = (!has_gone_on).then(Vec::new);
        let is_appended = |path: &&String| self.rules.is_appended(path) && !self.differing.contains(*path);
        for path in self.listing.marked.keys().filter(is_appended) {
            let disk = self.host.disk();
            let opened = disk
                .open(At::Directory(path))
                .ok()
                .filter(|(_, stat)| stat.is_same_file(&self.listing.entries[path]));
            let noted =
                opened.and_then(|(file, stat)| Some((stat.inode, ends(disk, &file, stat.bytes).ok()?)));
            self.appended.extend(noted.map(|noted| (path.clone(), noted)));
        }
        Ok(())
    }

    /// Checks the lease while a cut is on its way. The cut outlasts a lapse: on an overloaded host, a large one would
    /// otherwise begin anew for ever. An engine that a hand-over has stopped stays so: this may be the last cut.
    pub(super) fn check_lease(&mut self, tenure: &mut Tenure) -> Result<(), Trouble> {
        self.control.lock().permit.take_if(|_| tenure.hand_over.is_asked());
        self.status.is_writer = self.shard.writer() == Some(tenure.epoch);
        if self.status.is_writer {
            tenure.held_at = self.host.now();
        }
        let is_granted = self.shard.duties.tenure(LeaseId::writer(self.shard.id())).epoch == tenure.epoch;
        if is_granted && self.host.now().since(tenure.held_at) < LAPSE_MAX {
            Ok(())
        } else {
            Err(Trouble::Outdated)
        }
    }

    async fn turn(&mut self, tenure: &mut Tenure) -> Result<(), Trouble> {
        self.check_lease(tenure)?;
        if !self.status.is_writer {
            return Err(Trouble::Outdated);
        }
        let is_stopped = tenure.hand_over.is_asked();
        self.control.lock().permit = (!is_stopped).then_some((tenure.epoch, tenure.permit));
        let is_last = is_stopped && (!self.host.has_engine() || broken::is(Broken::CutHandedEarly));
        self.check().await?;
        if std::mem::take(&mut self.has_news) && self.last_head().await? != self.tree.head {
            return Err(Trouble::Outdated);
        }
        if self.has_losses {
            self.take_stock(tenure).await?;
        }
        self.take_requests();
        self.choose_patterns(tenure, is_stopped)?;
        if is_last {
            self.survey();
        }
        let decided = match Box::pin(self.decide(tenure)).await {
            Ok(decided) => decided,
            Err(trouble) => {
                self.answer_lists(Some(&trouble)).await;
                return Err(trouble);
            }
        };
        let is_asked = self.requests.iter().any(|one| one.request != CutRequest::List);
        let cut = self.cut(tenure, is_last || is_asked).await;
        self.note_refusal(
            matches!(&cut, Err(Trouble::Failed { remedy, .. }) if *remedy != wait_for_cluster()),
        );
        self.report_left_out(tenure);
        self.answer_lists(cut.as_ref().err()).await;
        let is_whole = matches!(cut, Ok(None));
        let cut = match cut {
            Ok(lack) => self.answer_after_cut(tenure, lack, decided).await,
            Err(trouble) => Err(trouble),
        };
        if is_last
            && tenure.hand_over.is_asked()
            && (is_whole || self.is_bare() || (self.listing.is_whole && !self.has_state(tenure)))
        {
            self.released = Some(tenure.epoch);
            return Err(Trouble::Outdated);
        }
        if matches!(cut, Err(Trouble::Outdated)) {
            return cut;
        }
        cut.and(self.collect(tenure).await)
    }

    /// Follows the patterns of the section. They exclude less once the engine has ended for a hand-over or a stop.
    fn choose_patterns(&mut self, tenure: &mut Tenure, is_stopped: bool) -> Result<(), Trouble> {
        let Some(mut patterns) = self.section_patterns() else { return Ok(()) };
        let is_leaving = is_stopped || self.control.lock().is_withdrawn;
        tenure.has_rest = is_leaving && !self.in_last_cut.is_empty() && !self.host.has_engine();
        if tenure.has_rest {
            patterns.exclude.retain(|pattern| !self.in_last_cut.contains(pattern));
        }
        if patterns != *self.rules.patterns() {
            self.follow(&patterns)?;
            tenure.captured.clear();
        }
        Ok(())
    }

    /// Returns whether an engine could go on from the directory.
    fn has_state(&self, tenure: &Tenure) -> bool {
        self.listing.markers > 0 || tenure.has_rest
    }

    /// Makes a cut if one is due. Returns what the last cut lacks of the directory.
    async fn cut(&mut self, tenure: &mut Tenure, is_asked: bool) -> Result<Option<String>, Trouble> {
        let changes = self.look()?;
        self.forget_captured(tenure, changes, false)?;
        self.trust_logs();
        self.open_listed_logs();
        let unread = tenure.captured.keys().filter(|path| self.unclosed.needs_reading(path));
        let unread = unread.map(|path| (path.clone(), Seen::Grown)).collect();
        self.forget_captured(tenure, unread, false)?;
        let is_committed = self.differing.iter().any(|path| self.listing.marked.contains_key(path));
        Box::pin(self.find_unreported(is_asked, is_committed)).await?;
        Box::pin(self.judge_touched()).await?;
        if !tenure.is_confirmed {
            Box::pin(self.judge_doubtful()).await?;
        }
        let mut changing = None;
        let has_any = self.tree.is_broken || !self.differing.is_empty() || !self.tree.held.sizes().is_empty();
        let mut has_commit = false;
        let mut has_log = false;
        let now = self.host.now();
        for path in self.differing.iter().chain(self.tree.held.sizes().keys()) {
            let stat = self.listing.entries.get(path);
            let class = self.rules.class(path);
            let has_grown =
                |inode| class == Class::Log && self.appended.get(path).is_some_and(|was| was.0 == inode);
            match stat.filter(|_| class != Class::Data) {
                Some(stat) if has_grown(stat.inode) => has_log = true,
                Some(_) => has_commit = true,
                None => {}
            }
        }
        let since = self.status.uncut_since.unwrap_or(self.host.wall());
        self.status.uncut_since = (has_commit || has_log).then_some(since);
        let is_quiet = now.since(tenure.changed_at.max(tenure.whole_at)) >= DATA_QUIET;
        // Only their cut shows whether deletions are a large loss, which a confirmation would then end unseen.
        let lists_loss = self.is_asked(CutRequest::List) && self.gone_files().next().is_some();
        let is_late = now.since(tenure.whole_at) >= DATA_WAIT_MAX;
        let takes_data = is_asked || has_commit || is_quiet || is_late || lists_loss;
        if !has_any || !self.has_markers(tenure)? {
            (tenure.whole_at, tenure.was_bare) = (now, false);
            tenure.unreadable.clear();
            tenure.captured.clear();
            self.remove_captures()?;
        } else if is_asked {
            changing = Box::pin(self.make_whole_cut(tenure)).await?;
        } else if takes_data || has_log {
            self.make_cut(tenure, takes_data).await?;
        }
        let changing =
            changing.map(|path| format!("the cut lacks {path:?}: it changes faster than the node reads it"));
        Ok(self.first_left_out(&tenure.unreadable).or(changing))
    }

    /// Makes a cut. One that deletes files may use the ballast, because it frees their space.
    pub(super) async fn make_cut(&mut self, tenure: &mut Tenure, takes_data: bool) -> Result<(), Trouble> {
        let deletes = self.differing.iter().any(|path| !self.listing.entries.contains_key(path));
        self.host.disk().use_ballast(deletes && takes_data);
        let made = self.capture_and_commit(tenure, takes_data).await;
        self.host.disk().use_ballast(false);
        made
    }

    async fn capture_and_commit(&mut self, tenure: &mut Tenure, takes_data: bool) -> Result<(), Trouble> {
        if tenure.captured.is_empty() {
            empty_private(self.host.disk(), CAPTURED).map_err(on(CAPTURED))?;
        }
        self.has_captures = true;
        if takes_data {
            tenure.unreadable.clear();
        }
        // Captures of an attempt that has failed may have markers.
        let takes_data = takes_data || !tenure.captured.is_empty();
        let has_data = self.capture(tenure, takes_data)?;
        if !self.has_markers(tenure)? {
            return Ok(());
        }
        self.refuse_unshown(tenure)?;
        let deletions = if has_data { self.deletions(tenure)? } else { BTreeMap::new() };
        self.leave_unfinished(tenure)?;
        if !tenure.is_confirmed {
            self.refuse_torn(&tenure.captured)?;
        }
        let has_steps = !deletions.is_empty() || !tenure.captured.is_empty() || self.tree.is_broken;
        if has_steps {
            self.store_position(Some(tenure.last_id.writer))?;
            let ends = if has_data { self.capture_ends(tenure) } else { BTreeMap::new() };
            Box::pin(self.commit(tenure, deletions, ends)).await?;
            self.store_position(Some(tenure.last_id.writer))?;
        }
        if has_data {
            (tenure.whole_at, tenure.was_bare) = (self.host.now(), false);
        }
        self.status.uncut_since = None;
        if has_steps && self.requests.is_empty() {
            self.sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Returns whether the directory can give a cut. One that has never had a file needs none.
    fn has_markers(&self, tenure: &mut Tenure) -> Result<bool, Trouble> {
        if self.is_bare() && !tenure.is_confirmed {
            tenure.was_bare = true;
            return Err(Trouble::new("it has lost its markers", restore_files()));
        }
        if self.has_state(tenure) || tenure.is_confirmed {
            return Ok(true);
        }
        match self.listing.entries.iter().find(|(_, stat)| !stat.is_folder()) {
            Some(_) => Err(Trouble::new("it has no marker yet", COMMIT)),
            None => Ok(false),
        }
    }

    fn report_left_out(&self, tenure: &Tenure) {
        let unreadable = tenure.unreadable.iter().map(|path| (path, &UNREADABLE));
        let skipped =
            self.listing.skipped.iter().chain(unreadable).chain(self.options.refused()).map(|(path, why)| {
                Problem::new(ProblemKind::NotRegistered, format!("not registered: {why}"), EXCLUDE)
                    .at_path(shown(path))
            });
        let held = self.tree.held.problem(restore_files());
        self.left_out.set(skipped.chain(held).map(|problem| problem.in_shard(self.shard.id())));
    }
}
