//! Keeper of one directory: follows the directory and the manifest, and decides whether to land cuts or to make them.

use std::collections::{BTreeMap, BTreeSet};
use std::future::{pending, poll_fn};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};

use super::control::{CutAnswer, CutControl, CutRequest, CutStatus, Waiting};
use super::files::present;
use super::garbage::{DELETED, Garbage, OVERWRITTEN, REPLACED};
use super::host::{At, Disk, Host, Kind};
use super::kept::KeptCuts;
use super::listing::{Listing, Seen};
use super::logs::EndedLogs;
use super::memory::{Memory, Position, Watched};
use super::rocksdb::Options;
use super::rules::Rules;
use super::stage::Staged;
use super::trouble::{COMMIT, FROM_BACKUP, Trouble, on, on_memory};
use super::unclosed::Unclosed;
use crate::base::ids::Nanos;
use crate::base::limits::{GENERATION_INDEX_LEAP, PROPOSE_TIMEOUT};
use crate::base::problems::{Action, Problem, ProblemKind, ProblemReporter, advice};
use crate::flows::cut_format::format::{Content, Entry, Head, Patterns};
use crate::flows::cut_format::tree::Tree;
use crate::handles::engine::Engine;
use crate::handles::shard::Shard;
use crate::node::state::section::HandOverDelay;
use crate::shard::types::error::EventsError;
use crate::shard::types::event::{Event, EventKind};
use crate::shard::types::lookup::SegmentFilter;
use crate::shard::types::presence::ShardError;
use crate::shard::types::reply::Reply;
use crate::state::cluster::{LeaseId, OfferedDirectory, WriterOffer};
use crate::store::segment::is_cut_file;

/// Longest time between two checks of the lease and of the engine.
pub(super) const TICK: Nanos = Nanos::from_millis(100);
/// Pause after a failed attempt.
pub(super) const RETRY: Nanos = Nanos::from_millis(250);
/// Shortest time between two rounds. An engine that writes without a pause would otherwise keep a core busy.
pub(super) const BREATH: Nanos = Nanos::from_millis(5);
/// Further looks before a directory counts as one that has lost its markers.
const BARE_LOOKS: usize = 2;
/// Interval of the checks for which no notification comes.
const CHECK: Nanos = Nanos::from_secs(2);

/// Time for which a cut shows that an engine works. The leader looks at the offers several times in it.
const RECENT: Nanos = Nanos::from_secs(1);

/// Failed rounds after which a node that cannot begin a tenure lets the lease go. Its directory stays as it is.
const FAILED_ROUNDS_MAX: u64 = 40;

/// Size from which on files without a marker may be an engine's data. A reader leaves less.
const UNMARKED_BYTES_MIN: u64 = 1 << 20;

/// Configuration of a node whose engine may write the directory.
#[derive(Debug)]
pub struct Section {
    /// Patterns of the engine's files.
    pub rules: Rules,
    /// Patterns of `exclude` that do not hold for the last cut, after the engine's end.
    pub in_last_cut: Vec<String>,
    /// Whether the last cut before a large loss is kept.
    pub holds_deletions: bool,
    /// Time for which such a cut is kept.
    pub keeps_for: Nanos,
}

/// Whether the spare files of appended markers follow these.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Spares {
    Current,
    /// A marker may have grown or gone.
    Due,
    /// The last attempt has failed, and the log has said so.
    Failing,
}

pub(super) struct Keeper<H: Host> {
    pub(super) host: H,
    pub(super) engine: Engine,
    pub(super) shard: Shard,
    pub(super) control: CutControl,
    /// Patterns of the section, and whether it holds deletions.
    pub(super) section: Option<(Patterns, bool)>,
    /// Patterns of `exclude` that do not hold for the last cut.
    pub(super) in_last_cut: Vec<String>,
    /// Rules of the listing: those of the section for an engine on this node, and otherwise those of the cut.
    pub(super) rules: Rc<Rules>,
    pub(super) listing: Listing,
    pub(super) tree: Tree,
    pub(super) memory: Memory,
    pub(super) watched: Watched,
    pub(super) unclosed: Unclosed,
    pub(super) options: Options,
    /// Paths at which the listing and the tree differ.
    pub(super) differing: BTreeSet<String>,
    /// Paths of earlier cuts, with the times of their removal.
    pub(super) leaving: BTreeMap<String, Nanos>,
    /// Time for which this node keeps a cut.
    pub(super) keeps_for: Nanos,
    pub(super) kept: KeptCuts,
    pub(super) garbage: Garbage,
    /// Inode of each appended file, and the checksum of its ends, as of the last cut.
    pub(super) appended: BTreeMap<String, (u64, u32)>,
    /// Open logs of the engine, with their inodes.
    pub(super) logs: BTreeMap<String, (<H::Disk as Disk>::File, u64)>,
    pub(super) ended_logs: EndedLogs,
    pub(super) spares: Spares,
    /// Whether the disk may have the plan of an unfinished landing.
    pub(super) has_plan: bool,
    /// Path that is staged as a copy, whatever its class.
    pub(super) unlinked: Option<String>,
    /// Whether all files may have got new inodes, as in a move to another disk.
    pub(super) may_be_moved: bool,
    /// Files whose damaged bytes went to the quarantine.
    pub(super) damaged: BTreeSet<String>,
    /// Time of the next search for rotten files.
    pub(super) verify_at: Nanos,
    /// Whether the manifest may have another head, and whether it may have files under their own names.
    pub(super) has_news: bool,
    pub(super) has_plain: bool,
    /// Whether a hidden segment was deleted, and not by this keeper.
    pub(super) has_losses: bool,
    /// Whether the disk may have captured pieces. A power cut can bring removed ones back.
    pub(super) has_captures: bool,
    /// Whether the staging folder may have files, which a power cut can bring back too.
    pub(super) has_staged: bool,
    /// Whether a step may have ended between its changes of names and their flush, by an error or with its process.
    pub(super) has_unflushed_names: bool,
    /// Whether segments were deleted since the last sweep, and the earliest time of the next one.
    pub(super) has_deletions: bool,
    pub(super) sweep_at: Nanos,
    /// Entries that an attempt has staged before its cut was outdated.
    pub(super) staged: BTreeMap<String, Staged>,
    /// Delay of a hand-over until the next tenure. The directory may have commits that are in no cut.
    pub(super) starting: Option<HandOverDelay>,
    pub(super) status: CutStatus,
    pub(super) requests: Vec<Waiting>,
    /// Reporters for the present attempt, for what a cut leaves out, and for the quarantine.
    failure: ProblemReporter,
    pub(super) left_out: ProblemReporter,
    pub(super) set_aside: ProblemReporter,
    /// Next events of the shard. `None` until the shard is open, and its manifest is current.
    events: Option<Reply<Vec<Event>, EventsError>>,
    pub(super) offered: OfferedDirectory,
    /// Lost pieces that an operator has given up.
    pub(super) given_up: BTreeSet<String>,
    /// Lost pieces that an operator may give up, while the keeper waits for one.
    pub(super) lost: Option<Arc<BTreeMap<String, u64>>>,
    /// Inode of the directory, and the time of the next check.
    root: Option<u64>,
    check_at: Nanos,
    failed_rounds: u64,
    /// Number that rises with each recovery of the shard or the cluster, because the log indexes leap.
    pub(super) generation: u64,
    /// Generation in which the last head was committed.
    pub(super) head_generation: u64,
    /// Cut with lost files that the directory has gone on without.
    pub(super) abandoned: Option<Head>,
    /// Epoch in which this node has made its last cut for a hand-over.
    pub(super) released: Option<u64>,
}

/// Looks after the directory of a shard until the future is dropped. Without a section, the node only lands cuts.
pub async fn keep(engine: Engine, control: CutControl, section: Option<Section>, host: impl Host) {
    let mut rounds = pin!(make_rounds(Box::new(Keeper::new(engine, control.clone(), section, host))));
    poll_fn(|context| {
        control.lock().poll_edges += 1;
        let polled = rounds.as_mut().poll(context);
        control.lock().poll_edges += 1;
        polled
    })
    .await;
}

async fn make_rounds(mut keeper: Box<Keeper<impl Host>>) {
    loop {
        match Box::pin(keeper.round()).await {
            Ok(()) => {
                keeper.failed_rounds = 0;
                keeper.report(None);
                keeper.rest(if keeper.section.is_some() { TICK } else { RETRY }).await;
            }
            Err(Trouble::Outdated) => {
                keeper.has_news = true;
                keeper.sleep(BREATH).await;
            }
            Err(trouble) => {
                (keeper.has_news, keeper.offered) = (true, OfferedDirectory::Unknown);
                keeper.starting.take_if(|delay| delay.is_asked() && keeper.failed_rounds > FAILED_ROUNDS_MAX);
                keeper.failed_rounds += 1;
                keeper.report(Some(&trouble));
                keeper.sleep(RETRY).await;
            }
        }
    }
}

impl<H: Host> Keeper<H> {
    fn new(engine: Engine, control: CutControl, section: Option<Section>, host: H) -> Self {
        Self {
            host,
            shard: control.shard.clone(),
            starting: section.as_ref().map(|_| control.shard.delay_hand_over()),
            control,
            section: section.as_ref().map(|one| (one.rules.patterns().clone(), one.holds_deletions)),
            in_last_cut: section.as_ref().map(|one| one.in_last_cut.clone()).unwrap_or_default(),
            keeps_for: section.as_ref().map_or(Nanos(0), |one| one.keeps_for),
            rules: Rc::new(
                section.map_or_else(|| Rules::new(Patterns::default()).expect("no pattern"), |one| one.rules),
            ),
            listing: Listing::default(),
            tree: Tree::default(),
            memory: Memory::default(),
            watched: Watched::default(),
            unclosed: Unclosed::default(),
            options: Options::default(),
            differing: BTreeSet::new(),
            leaving: BTreeMap::new(),
            kept: KeptCuts::default(),
            garbage: Garbage::default(),
            appended: BTreeMap::new(),
            logs: BTreeMap::new(),
            ended_logs: EndedLogs::default(),
            spares: Spares::Due,
            has_plan: true,
            unlinked: None,
            may_be_moved: false,
            damaged: BTreeSet::new(),
            verify_at: Nanos::default(),
            has_news: true,
            has_plain: true,
            has_losses: false,
            has_captures: true,
            has_staged: true,
            has_unflushed_names: true,
            has_deletions: true,
            sweep_at: Nanos::default(),
            staged: BTreeMap::new(),
            status: CutStatus::default(),
            requests: Vec::new(),
            failure: engine.problem_reporter(),
            left_out: engine.problem_reporter(),
            set_aside: engine.problem_reporter(),
            engine,
            events: None,
            offered: OfferedDirectory::Unknown,
            given_up: BTreeSet::new(),
            lost: None,
            root: None,
            failed_rounds: 0,
            generation: 0,
            head_generation: 0,
            abandoned: None,
            check_at: Nanos::default(),
            released: None,
        }
    }

    async fn round(&mut self) -> Result<(), Trouble> {
        self.finish_plan(self.events.is_some())?;
        self.take_requests();
        if self.events.is_none() && !self.open().await? {
            self.answer(|_| true, &Err("this node does not hold the shard".to_owned()));
            return Ok(());
        }
        if self.memory.position.writer.is_none() {
            self.starting = None;
        }
        self.check().await?;
        self.remove_captures()?;
        let epoch = self.shard.writer().filter(|_| self.section.is_some());
        if epoch.is_some() {
            self.barrier().await?;
        }
        if self.has_news || epoch.is_some() {
            self.load().await?;
        }
        if epoch.is_none() && self.is_asked(CutRequest::List) {
            self.follow(&self.tree.patterns.clone())?;
            let read = self.read_kept().await.map(|()| None).map_err(|trouble| trouble.to_string());
            (self.status.kept, self.kept) = (self.kept.status(), KeptCuts::default());
            self.answer(|request| request == CutRequest::List, &read);
        }
        let Some(head) = self.tree.head else { return self.round_without_cut(epoch).await };
        if self.memory.position.has(&head) {
            Box::pin(self.mend(epoch.is_some())).await?;
        } else {
            Box::pin(self.land(head)).await?;
        }
        self.remove_staged()?;
        (self.status.landed, self.status.has_caught_up) = (Some(head.summary), true);
        self.offered = OfferedDirectory::Replica;
        let _repeated_later = self.sweep_if_due().await;
        match epoch {
            Some(epoch) => Box::pin(self.write(epoch)).await,
            None => self.answer_without_lease(),
        }
    }

    async fn round_without_cut(&mut self, epoch: Option<u64>) -> Result<(), Trouble> {
        self.remove_staged()?;
        (self.status.landed, self.status.has_caught_up) = (None, true);
        if let Some(patterns) = self.section_patterns() {
            self.follow(&patterns)?;
            self.look()?;
            self.offered =
                if self.has_engine_files() { OfferedDirectory::HasFiles } else { OfferedDirectory::Empty };
        }
        match epoch {
            Some(epoch) => Box::pin(self.write(epoch)).await,
            None => self.answer_without_lease(),
        }
    }

    /// Returns whether the directory has a claim to the first cut. A reader that finds no marker may leave small files.
    fn has_engine_files(&self) -> bool {
        let files = self.listing.entries.values().filter(|stat| !stat.is_folder());
        self.listing.markers > 0
            || files.fold(0, |sum, stat| stat.bytes.saturating_add(sum)) >= UNMARKED_BYTES_MIN
    }

    /// Begins to follow the shard. Returns false if other nodes hold it.
    async fn open(&mut self) -> Result<bool, Trouble> {
        match self.shard.admin().check_open().await {
            Err(ShardError::Elsewhere(holders)) if holders.is_away() => {
                (self.status.has_caught_up, self.starting) = (true, None);
                self.remove_staged()?;
                self.look()?;
                let remedy = "let the readers use another node, and remove the files";
                let why = format!("{holders}, so {} stays as it was", self.shard.directory().display());
                let is_empty = self.listing.entries.values().all(|stat| stat.is_folder());
                // The shard comes to a node with the first files.
                let has_first_files = self.status.last.is_none() && self.has_engine_files();
                self.offered =
                    if has_first_files { OfferedDirectory::HasFiles } else { OfferedDirectory::Empty };
                let stale = Trouble::new(why, remedy).problem(false).filter(|_| !is_empty);
                self.left_out.set(stale.map(|problem| problem.in_shard(self.shard.id())));
                return Ok(false);
            }
            open => open.map_err(Trouble::of_shard)?,
        }
        // After a start, the manifest goes through earlier cuts again.
        self.barrier().await?;
        let cursor = self.shard.events_now().await.map_err(Trouble::of_shard)?;
        self.memory = Memory::load(self.host.disk()).map_err(on_memory)?;
        self.watched = Watched::load(self.host.disk()).map_err(on_memory)?;
        self.begin_anew();
        (self.events, self.has_news, self.has_plain) = (Some(self.shard.events(cursor)), true, true);
        Ok(true)
    }

    /// Checks now and then that the directory is the same, and what the quarantine has.
    pub(super) async fn check(&mut self) -> Result<(), Trouble> {
        if self.events.is_none() {
            return Err(Trouble::Outdated);
        }
        let root = present(self.host.disk().stat(At::Directory(""))).map_err(on(""))?;
        if root.as_ref().is_some_and(|stat| stat.kind != Kind::Folder { is_mount: false }) {
            let remedy = "unmount it; mount a disk on the folder above the directory";
            return Err(Trouble::new("another file system covers the directory", remedy));
        }
        let root = root.map(|stat| stat.inode);

        if root.is_none() || root != self.root {
            // The store opens a directory that was made again. With any path, it also makes a missing one.
            self.shard
                .admin()
                .restore_missing_files(vec![Head::prefix()], PROPOSE_TIMEOUT)
                .await
                .map_err(Trouble::of_shard)?;
            (self.root, self.listing.is_whole, self.listing.has_looked) = (root, false, false);
            self.may_be_moved = true;
        }
        self.tend_spares();
        if self.host.now() >= self.check_at {
            (self.check_at, self.has_news) = (self.host.now().plus(CHECK), true);
            self.report_quarantine();
            if self.status.is_writer {
                self.host.disk().fill_ballast();
            }
        }
        Ok(())
    }

    /// Waits until the manifest has every committed change.
    pub(super) async fn barrier(&mut self) -> Result<(), Trouble> {
        self.shard.are_registered(Vec::new(), PROPOSE_TIMEOUT).await.map(drop).map_err(Trouble::of_shard)
    }

    pub(super) async fn last_head(&mut self) -> Result<Option<Head>, Trouble> {
        let found =
            self.shard.find(SegmentFilter::prefix(Head::prefix()), None).await.map_err(Trouble::of_shard)?;
        let last = found.segments.iter().rev().find_map(|one| Some((Head::parse(&one.path)?, one.id.index)));
        let (head, index) = last.unzip();
        self.head_generation = index.map_or(0, |index| index.0 / GENERATION_INDEX_LEAP);
        self.generation = found.index.0 / GENERATION_INDEX_LEAP;
        self.status.last = head.map(|head| head.summary);
        Ok(head)
    }

    /// Makes the last cut the tree.
    async fn load(&mut self) -> Result<(), Trouble> {
        self.has_news = false;
        let number = |head: Option<Head>| head.map(|one| one.summary.number);
        let mut head = self.last_head().await?;
        if head != self.tree.head && number(head) <= number(self.tree.head) {
            // Only a recovery or a restore leads back. A shard that has just opened again merely seems to.
            self.barrier().await?;
            head = self.last_head().await?;
        }
        if head == self.tree.head {
            return Ok(());
        }
        let Some(head) = head else {
            self.tree = Tree::default();
            self.begin_anew();
            return Ok(());
        };
        let has_gone_on =
            self.memory.position.writer.is_some() && self.memory.position.landed == Some(head.record);
        let may_go_on = has_gone_on || self.is_survivor_behind(head);
        let open =
            async |keeper: &mut Self, record: &str| keeper.await_segment(head, record, may_go_on).await;
        let Some(records) = self.read_records(head, self.tree.chain.last().copied(), open).await? else {
            if !may_go_on {
                return Err(Trouble::new("a record of the last cut is lost", FROM_BACKUP));
            }
            self.tree = Tree::default();
            (self.tree.head, self.tree.patterns) = (Some(head), self.section_patterns().unwrap_or_default());
            return self.go_on_without("a record");
        };
        self.tree.advance(head, records).into_iter().for_each(|path| self.compare(path));
        Ok(())
    }

    /// Records that the directory has the cut of the tree.
    pub(super) fn store_position(&mut self, writer: Option<u64>) -> Result<(), Trouble> {
        let (landed, number) = self.tree.head.map(|head| (head.record, head.summary.number)).unzip();
        let position = Position { landed, number: number.unwrap_or(0), generation: self.generation, writer };
        self.memory.move_to(self.host.disk(), position).map_err(on_memory)
    }

    /// Returns the patterns of the section.
    pub(super) fn section_patterns(&self) -> Option<Patterns> {
        self.section.as_ref().map(|(patterns, _)| patterns.clone())
    }

    /// Returns whether a large loss leaves a kept cut, by this node's section.
    pub(super) fn holds_deletions(&self) -> bool {
        self.section.as_ref().is_some_and(|(_, holds)| *holds)
    }

    /// Makes the listing obey other patterns.
    pub(super) fn follow(&mut self, patterns: &Patterns) -> Result<(), Trouble> {
        if self.rules.patterns() != patterns {
            let rules = Rules::new(patterns.clone()).map_err(|why| Trouble::new(why, "upgrade this node"))?;
            self.rules = Rc::new(rules);
            self.begin_anew();
        }
        Ok(())
    }

    /// Makes the next look compare every path.
    pub(super) fn begin_anew(&mut self) {
        (self.listing, self.differing) = (Listing::default(), self.tree.entries.keys().cloned().collect());
        self.leaving.clear();
        self.options = Options::default();
    }

    /// Works on many files as one pass (`Disk::keep_folders`). The work must not look.
    pub(super) fn in_pass<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        self.host.disk().keep_folders(true);
        let done = work(self);
        self.host.disk().keep_folders(false);
        done
    }

    /// Brings the listing up to date, and returns its changes.
    pub(super) fn look(&mut self) -> Result<BTreeMap<String, Seen>, Trouble> {
        let mut changes = self.look_once()?;
        // A look during a compaction may miss both the old markers and the new one.
        for _ in 0..BARE_LOOKS {
            if changes.is_empty() || !self.is_bare() {
                break;
            }
            for (path, seen) in self.look_once()? {
                changes.entry(path).and_modify(|before| *before = seen.max(*before)).or_insert(seen);
            }
        }
        if changes.keys().any(|path| !self.listing.entries.contains_key(path) && self.has_spares(path)) {
            self.spares = Spares::Due;
        }
        Ok(changes)
    }

    fn look_once(&mut self) -> Result<BTreeMap<String, Seen>, Trouble> {
        let began = self.host.wall();
        self.listing.watched_until = self.watched.until.filter(|_| self.memory.position.writer.is_some());
        let changes = self.listing.look(&mut self.host, &self.rules)?;
        self.note_look(began);
        for (path, seen) in &changes {
            self.note_change(path, *seen);
            self.options.note_change(path);
        }
        if self.section.is_some() {
            self.options.read(&self.listing, self.host.disk(), self.shard.directory());
        }
        Ok(changes)
    }

    /// Notes whether the listing and the tree differ at a path. The node's user always gets its rights.
    pub(super) fn compare(&mut self, path: String) {
        let is_same = match (self.listing.entries.get(&path), self.tree.entries.get(&path)) {
            (Some(stat), Some(entry)) => match &entry.content {
                Content::File { .. } => {
                    stat.mode | 0o400 == entry.mode | 0o400 && self.has_file(&path, entry)
                }
                Content::Folder => {
                    stat.is_folder()
                        && stat.mode | 0o700 == entry.mode | 0o700
                        && self.memory.known(&path, stat).is_some()
                }
                Content::Link(target) => stat.kind == Kind::Link(target.as_bytes().into()),
            },
            (stat, entry) => stat.is_none() && entry.is_none(),
        };
        if is_same {
            self.differing.remove(&path);
            self.listing.written.remove(&path);
        } else {
            self.differing.insert(path);
        }
    }

    /// Returns whether the directory has the content of an entry.
    pub(super) fn has_file(&self, path: &str, entry: &Entry) -> bool {
        let stat = self.listing.entries.get(path).filter(|stat| stat.bytes == entry.bytes());
        stat.and_then(|stat| self.memory.known(path, stat))
            .is_some_and(|known| Some(known.lineage) == entry.lineage())
    }

    /// Reports the changes that no cut takes, because this node lacks the lease. A wait for them goes on.
    fn answer_without_lease(&mut self) -> Result<(), Trouble> {
        let is_change = |path: &&String| {
            !self.leaving.contains_key(*path)
                && !self.listing.is_folder(path)
                && !self.tree.held.sizes().contains_key(*path)
                && !self.rules.is_rewritten(path)
        };
        let first = self.differing.iter().find(is_change).cloned();
        self.status.uncut_since = first.as_ref().map(|_| self.status.uncut_since.unwrap_or(self.host.wall()));
        self.left_out.set(first.as_ref().map(|path| {
            if self.tree.head.is_none() && self.listing.markers == 0 {
                let message = format!("the directory has files, such as {path:?}, and no marker yet");
                return Problem::new(ProblemKind::NotRegistered, message, COMMIT).in_shard(self.shard.id());
            }
            let message = format!("the directory has changes, such as {path:?}, and this node lacks the writer lease");
            let remedy = advice!(
                "stop the engine here, or give this node the lease with {}; the next cut of another node moves the \
                 changes to the quarantine",
                Action::HandOver { lease: "writer", shard: Some(self.shard.id()), to: self.engine.config().node }
            );
            Problem::advising(ProblemKind::NotRegistered, message, remedy).in_shard(self.shard.id())
        }));
        if first.is_none() && self.memory.position.writer.is_some() {
            self.refuse_waits(self.first_left_out(&BTreeSet::new()));
            self.answer(|request| request == CutRequest::Wait, &Ok(self.status.landed));
        }
        let waits = first.is_some() && self.section.is_some();
        let refusal = Err(self.with_writer("this node does not hold the shard's writer lease"));
        // The survivor of a recovery is about to get the lease.
        let confirms = waits && self.abandoned == self.tree.head;
        let stays =
            |request| (request == CutRequest::Wait && waits) || (request == CutRequest::Confirm && confirms);
        self.answer(|request| !stays(request) && request != CutRequest::List, &refusal);
        self.memory.store(self.host.disk()).map_err(on_memory)
    }

    /// Adds the holder of the writer lease to a refusal, if that is another node.
    pub(super) fn with_writer(&self, why: &str) -> String {
        let holder = self.shard.duties.tenure(LeaseId::writer(self.shard.id())).holder;
        let other = holder.filter(|node| *node != self.engine.config().node);
        other.map_or_else(|| why.to_owned(), |node| format!("{why}; ask node {node}"))
    }

    /// Takes the new requests. A look has to follow before a wait is answered.
    pub(super) fn take_requests(&mut self) {
        self.requests.retain(|one| !one.replier.is_abandoned());
        let new = std::mem::take(&mut self.control.lock().requests);
        let has_wait = new.iter().any(|one| one.request == CutRequest::Wait);
        if !self.is_asked(CutRequest::Discard) && new.iter().any(|one| one.request == CutRequest::Discard) {
            self.status.returned = Arc::default();
        }
        self.requests.extend(new);
        if has_wait {
            self.survey();
        }
    }

    pub(super) fn is_asked(&self, request: CutRequest) -> bool {
        self.requests.iter().any(|one| one.request == request)
    }

    /// Answers requests. One with another cut or list than the first of its kind waits. A path has to be in the cut.
    pub(super) fn answer(&mut self, is_due: impl Fn(CutRequest) -> bool, answer: &CutAnswer) {
        self.publish();
        let named =
            [CutRequest::Confirm, CutRequest::Discard].map(|request| (request, self.named_cut(request)));
        let shown = self.shown().cloned();
        let is_due = |one: &mut Waiting| {
            is_due(one.request)
                && (one.request != CutRequest::Confirm || one.about.shown == shown)
                && named.iter().all(|(request, cut)| one.request != *request || one.about.cut == *cut)
        };
        for Waiting { about, replier, .. } in Vec::from_iter(self.requests.extract_if(.., is_due)) {
            let lack = about.paths.iter().filter(|_| answer.is_ok()).find_map(|path| self.lacks(path));
            replier.answer(Ok(lack.map_or_else(|| answer.clone(), Err)));
        }
    }

    pub(super) fn report(&self, trouble: Option<&Trouble>) {
        let problem = trouble.and_then(|trouble| trouble.problem(self.status.is_writer));
        self.failure.set(problem.map(|problem| problem.in_shard(self.shard.id())));
    }

    pub(super) fn publish(&mut self) {
        self.status.gives_no_cut &= self.status.is_writer;
        if !self.status.gives_no_cut {
            self.status.held =
                if self.status.is_writer { Arc::clone(self.tree.held.sizes()) } else { Arc::default() };
        }
        if self.status.is_writer {
            self.status.kept = self.kept.status();
        }
        self.status.has_all_kept = self.status.is_writer && self.kept.is_whole;
        if self.offered != OfferedDirectory::Unknown && self.status.last.is_some() && self.events.is_some() {
            self.offered = OfferedDirectory::Replica;
        } else if self.status.is_writer && self.has_engine_files() {
            self.offered = OfferedDirectory::HasFiles;
        }
        let has_runner = {
            let mut shared = self.control.lock();
            shared.status = self.status.clone();
            if let Some(lost) = &self.lost {
                shared.status.held = Arc::clone(lost);
            }
            !shared.is_failing && !shared.is_withdrawn && (shared.runners > 0 || self.shows_engine())
        };
        if self.section.is_some() {
            self.shard.offer_writer(WriterOffer { directory: self.offered, has_runner });
        }
    }

    /// Returns whether an engine works here without a runner. The writer sees that by commits. A node that has lost the
    /// lease sees it by a wait for commits that go on from the last cut.
    fn shows_engine(&self) -> bool {
        let own_cut = self.status.last.filter(|cut| cut.node == self.engine.config().node);
        let is_uncut = self.status.uncut_since.is_some();
        if self.status.is_writer {
            is_uncut || own_cut.is_some_and(|cut| self.host.wall().abs_diff(cut.time) < RECENT.0.into())
        } else {
            is_uncut && own_cut.is_some() && self.is_asked(CutRequest::Wait)
        }
    }

    /// Waits for a future, at most for some time.
    pub(super) async fn within<F: Future + Unpin>(
        &mut self,
        time: Nanos,
        future: &mut F,
    ) -> Option<F::Output> {
        self.publish();
        let until = self.host.now().plus(time);
        poll_fn(|context| {
            self.take_events(context);
            self.host.wake_at(until, false);
            let polled = Pin::new(&mut *future).poll(context).map(Some);
            if polled.is_pending() && self.host.now() >= until { Poll::Ready(None) } else { polled }
        })
        .await
    }

    pub(super) async fn sleep(&mut self, time: Nanos) {
        self.within(time, &mut pending::<()>()).await;
    }

    /// Waits until the directory or the head may have changed, or a request has come.
    pub(super) async fn rest(&mut self, time: Nanos) {
        self.publish();
        let now = self.host.now();
        let is_looking = self.listing.is_whole;
        poll_fn(|context| {
            self.take_events(context);
            let is_changed = is_looking && self.host.has_changes(self.rules.filter());
            let mut shared = self.control.lock();
            shared.waker = Some(context.waker().clone());
            let is_due =
                is_changed || (self.has_news && self.events.is_some()) || !shared.requests.is_empty();
            let until = now.plus(if is_due { BREATH } else { time });
            self.host.wake_at(until, is_looking && !is_due);
            if self.host.now() >= until { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    fn take_events(&mut self, context: &mut Context<'_>) {
        while let Some(Poll::Ready(events)) = self.events.as_mut().map(|next| Pin::new(next).poll(context)) {
            let cursor = match &events {
                Ok(events) => events.last().map(|last| last.cursor),
                Err(EventsError::Gap { now }) => {
                    self.has_deletions = true;
                    (self.has_news, self.has_plain, self.verify_at) = (true, true, Nanos::default());
                    Some(*now)
                }
                Err(_) => None,
            };
            self.events = cursor.map(|cursor| self.shard.events(cursor));
            for Event { segment, what, .. } in events.unwrap_or_default() {
                let Some(path) = segment.map(|segment| segment.path) else { continue };
                self.has_news |= what == EventKind::Registered && path.starts_with(&Head::prefix());
                self.has_plain |= what == EventKind::Registered && !is_cut_file(&path);
                if let EventKind::Deleted { reason } = &what {
                    self.has_deletions = true;
                    self.has_losses |=
                        is_cut_file(&path) && ![DELETED, OVERWRITTEN, REPLACED].contains(&reason.as_str());
                }
                if what == EventKind::Repaired {
                    self.verify_at = Nanos::default();
                }
            }
        }
    }
}

impl<H: Host> Drop for Keeper<H> {
    fn drop(&mut self) {
        self.shard.offer_writer(WriterOffer::default());
        let mut shared = self.control.lock();
        (shared.is_stopped, shared.permit) = (true, None);
        shared.requests.clear();
    }
}
