//! Keeps the last cut before a large loss whole in the manifest (decision D41).
//!
//! A hidden segment names such a cut, and `garbage` spares its segments. The segment comes with the head that commits
//! the loss, so every later writer finds it.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use super::control::KeptCut;
use super::garbage::{Cause, REPLACED};
use super::host::Host;
use super::keeper::Keeper;
use super::loss::{Former, Formers};
use super::rules::{Class, Rules};
use super::tenure::Tenure;
use super::trouble::Trouble;
use crate::base::broken::{self, Broken};
use crate::base::log_target;
use crate::base::problems::{Action, advice};
use crate::flows::cut_format::format::{Entry, Head, Keeping};
use crate::flows::cut_format::tree::Tree;
use crate::flows::directory::loss::Loss;
use crate::shard::types::change::Change;
use crate::shard::types::error::LocateError;
use crate::shard::types::lookup::{SegmentFilter, SegmentInfo};
use crate::store::segment::is_cut_file;

/// Most cuts that are kept, and most that wait for further losses.
const KEPT_MAX: usize = 3;

/// Former cut whose segments stay.
pub(super) struct Kept {
    pub(super) keeping: Keeping,
    pub(super) tree: Rc<Tree>,
    /// Segments of the cut that the manifest has.
    pub(super) segments: BTreeSet<String>,
    /// Files that the last cut lacks, with their sizes, and the sum of these.
    pub(super) lost: Arc<BTreeMap<String, u64>>,
    loss: Loss,
}

/// Former cuts of a shard.
#[derive(Default)]
pub(super) struct KeptCuts {
    /// Cuts by the paths of their segments.
    pub(super) all: BTreeMap<String, Kept>,
    /// Whether `all` has every such segment of the manifest. Until then, no segment is deleted.
    pub(super) is_whole: bool,
    /// Whether cuts have come or have lost files since they were last compared.
    is_unranked: bool,
    pub(super) formers: Formers,
}

/// Effect of the next cut on the former ones.
#[derive(Default)]
pub(super) struct Losses {
    pub(super) formers: Option<Vec<Former>>,
    /// Paths of the segments that keep cuts from now on.
    pub(super) segments: Vec<String>,
}

/// Returns whether the file of an entry is lost when its path gets another entry. An engine replaces some markers all
/// the time, and appends to others.
pub(super) fn is_lost(rules: &Rules, path: &str, before: &Entry, now: Option<&Entry>) -> bool {
    let is_other = |now: &Entry| {
        now.lineage() != before.lineage()
            && (now.bytes(), now.modified) != (before.bytes(), before.modified)
            && !rules.is_appended(path)
            && (rules.class(path) == Class::Data || rules.series(path).is_some())
    };
    // The files of a last cut leave the next one, and stay in the directory.
    before.lineage().is_some()
        && !rules.filter().excludes(path)
        && now.filter(|now| now.lineage().is_some()).is_none_or(is_other)
}

impl Kept {
    pub(super) fn head(&self) -> Head {
        self.tree.head.expect("a kept cut has a head")
    }

    /// Returns whether the manifest has the pieces of an entry.
    pub(super) fn has(&self, path: &str, entry: &Entry) -> bool {
        entry.pieces().iter().all(|piece| self.segments.contains(&piece.path(path)))
    }

    /// Returns whether this cut has every file that only the other one has.
    pub(super) fn covers(&self, other: &Self) -> bool {
        other.lost.keys().all(|path| self.shares(other, path))
    }

    fn shares(&self, other: &Self, path: &str) -> bool {
        self.lost.contains_key(path)
            && self.tree.entries[path].lineage() == other.tree.entries[path].lineage()
    }

    /// Compares a path with the last cut. Returns whether that has changed the loss.
    fn compare(&mut self, rules: &Rules, last: &Tree, path: &str) -> bool {
        let Some(entry) = self.tree.entries.get(path) else { return false };
        let is_lost = is_lost(rules, path, entry, last.entries.get(path)) && self.has(path, entry);
        if is_lost == self.lost.contains_key(path) {
            return false;
        } else if is_lost {
            Arc::make_mut(&mut self.lost).insert(path.to_owned(), entry.bytes());
            self.loss = self.loss.plus(Loss::of([entry.bytes()]));
        } else {
            Arc::make_mut(&mut self.lost).remove(path);
            (self.loss.bytes, self.loss.files) =
                (self.loss.bytes - u128::from(entry.bytes()), self.loss.files - 1);
        }
        true
    }
}

impl KeptCuts {
    pub(super) fn needs(&self, segment: &str) -> bool {
        self.all.values().any(|one| one.segments.contains(segment)) && !broken::is(Broken::KeptCutCollected)
    }

    /// Returns the cuts that an operator sees, the oldest first.
    pub(super) fn listed(&self) -> Vec<&Kept> {
        let mut all = Vec::from_iter(self.all.values().filter(|one| one.keeping != Keeping::Former));
        all.sort_by_key(|one| one.head().summary.number);
        all
    }

    pub(super) fn status(&self) -> Vec<KeptCut> {
        Vec::from_iter(self.listed().into_iter().map(|one| KeptCut {
            cut: one.head().summary,
            head: one.head().path(),
            is_held: one.keeping == Keeping::Held,
            files: Arc::clone(&one.lost),
            bytes: u64::try_from(one.loss.bytes).unwrap_or(u64::MAX),
        }))
    }

    /// Follows the paths that the last cut has changed.
    pub(super) fn compare(&mut self, rules: &Rules, last: &Tree, paths: &[String]) {
        for one in self.all.values_mut() {
            paths.iter().for_each(|path| self.is_unranked |= one.compare(rules, last, path));
        }
    }

    /// Returns a cut that is one too many: an equal of a later one, or the one that alone holds the fewest bytes.
    fn surplus(&self) -> Option<String> {
        [Keeping::Kept, Keeping::Former].into_iter().find_map(|keeping| {
            let rivals = Vec::from_iter(self.all.iter().filter(|(_, one)| one.keeping == keeping));
            let is_twin = |one: &Kept, later: &Kept| later.lost.len() == one.lost.len() && later.covers(one);
            let alone = |one: &Kept| {
                let counts = |other: &&Kept| other.keeping >= keeping && !std::ptr::eq(*other, one);
                let is_alone =
                    |path: &String| !self.all.values().filter(counts).any(|other| other.shares(one, path));
                Loss::of(one.lost.iter().filter(|(path, _)| is_alone(path)).map(|(_, bytes)| *bytes))
            };
            let twin = rivals.windows(2).find(|two| is_twin(two[0].1, two[1].1)).map(|two| &two[0]);
            let least =
                || rivals.iter().filter(|_| rivals.len() > KEPT_MAX).min_by_key(|(_, one)| alone(one));
            twin.or_else(least).map(|(segment, _)| (*segment).clone())
        })
    }
}

impl<H: Host> Keeper<H> {
    /// Chooses the cuts to keep if the next one loses these files.
    pub(super) fn losses(&self, tenure: &mut Tenure, lost: &[(&str, u64)]) -> Losses {
        let is_judged = self.holds_deletions()
            && !lost.is_empty()
            && !tenure.is_confirmed
            && self.abandoned != self.tree.head;
        let Some(head) = self.tree.head.filter(|_| is_judged) else { return Losses::default() };
        if self.tree.held.need_kept_cut(lost) {
            return Losses {
                formers: Some(Vec::new()),
                segments: vec![Keeping::Held.path(head, tenure.next_id())],
            };
        }
        let last = Former { head, bytes: self.tree.bytes, loss: Loss::default(), ended: self.host.now() };
        let formers = self.kept.formers.after(last, lost);
        let segment = |one: Former| {
            let keeping = if one.loss.is_part(2, one.bytes) { Keeping::Kept } else { Keeping::Former };
            keeping.path(one.head, tenure.next_id())
        };
        Losses {
            segments: Formers::chosen(&formers).into_iter().map(segment).collect(),
            formers: Some(formers),
        }
    }

    /// Adds a cut. `segments` are those that the manifest has.
    pub(super) fn add_kept(&mut self, segment: String, tree: Rc<Tree>, segments: BTreeSet<String>) {
        let Some((keeping, _)) = Keeping::parse(&segment) else { return };
        let mut kept =
            Kept { keeping, tree: Rc::clone(&tree), segments, lost: Arc::default(), loss: Loss::default() };
        tree.entries.keys().for_each(|path| _ = kept.compare(&self.rules, &self.tree, path));
        self.kept.all.insert(segment, kept);
        self.kept.is_unranked = true;
    }

    /// Returns the segments that keep cuts.
    pub(super) async fn keeping_segments(&self) -> Result<Vec<SegmentInfo>, Trouble> {
        let mut all = Vec::new();
        for keeping in Keeping::ALL {
            all.extend(self.segments(SegmentFilter::prefix(keeping.prefix()), &|_| true).await?);
        }
        Ok(all)
    }

    /// Reads the cuts that the manifest keeps. One whose record is deleted counts as a cut without files.
    pub(super) async fn read_kept(&mut self) -> Result<(), Trouble> {
        if self.kept.is_whole || self.tree.head.is_none() {
            return Ok(());
        }
        let mut new = self.keeping_segments().await?;
        self.kept.all.retain(|segment, _| new.iter().any(|one| one.path == *segment));
        new.retain(|one| !self.kept.all.contains_key(&one.path));
        let listed = match new.is_empty() {
            true => BTreeSet::new(),
            false => self
                .segments(SegmentFilter::All, &|one| is_cut_file(&one.path))
                .await?
                .into_iter()
                .map(|one| one.path)
                .collect(),
        };
        for SegmentInfo { path, .. } in new {
            let Some((_, head)) = Keeping::parse(&path) else { continue };
            let open = async |keeper: &mut Self, record: &str| match keeper.open_segment(record).await {
                Err(LocateError::NotFound) => Ok(None),
                opened => opened.map(Some).map_err(|why| {
                    let remedy =
                        advice!("start the nodes that are down; {} gives it up", Action::ConfirmDeletions);
                    Trouble::new(
                        format!("the kept cut {} cannot be read: {why}", head.summary.number),
                        remedy,
                    )
                }),
            };
            let mut tree = Tree::default();
            let records = self.read_records(head, None, open).await?;
            tree.advance(head, records.unwrap_or_default());
            let mut segments = &tree.segments() & &listed;
            segments
                .retain(|path| self.garbage.all.get(path).is_none_or(|(_, cause)| *cause != Cause::Spoilt));
            self.add_kept(path, Rc::new(tree), segments);
        }
        self.kept.is_whole = true;
        Ok(())
    }

    /// Tells the node's clock which cuts are kept, and learns how long they were kept in earlier processes.
    async fn time_kept(&mut self) {
        if !self.kept.is_whole || self.garbage.kept_since.keys().eq(self.kept.all.keys()) {
            return;
        }
        let segments = Vec::from_iter(self.kept.all.keys().cloned());
        let mut ages = self.engine.ages_of(self.shard.id(), segments.clone()).await.into_iter();
        self.garbage.kept_since.retain(|segment, _| self.kept.all.contains_key(segment));
        for segment in segments {
            let before = ages.next().unwrap_or_default();
            self.garbage.kept_since.entry(segment).or_insert((self.host.now(), before));
        }
    }

    /// Keeps the cuts that have lost half by now, and ends those whose time is over or that are too many.
    pub(super) async fn tend_kept(&mut self, tenure: &mut Tenure) -> Result<(), Trouble> {
        self.read_kept().await?;
        self.time_kept().await;
        for segment in Vec::from_iter(self.kept.all.keys().cloned()) {
            let one = &self.kept.all[&segment];
            let since = self.garbage.kept_since.get(&segment);
            let age =
                since.map_or(0, |(met, before)| i128::from(self.host.now().since(*met).plus(*before).0));
            let lasts = match one.keeping {
                Keeping::Held => i128::MAX,
                _ if !self.holds_deletions() => i128::MIN,
                Keeping::Kept => self.keeps_for.0.into(),
                Keeping::Former => Loss::WINDOW,
            };
            if one.keeping == Keeping::Former
                && one.loss.is_part(2, one.tree.bytes)
                && !self.shard.lacks_space().await
            {
                let new = Keeping::Kept.path(one.head(), tenure.next_id());
                self.create(tenure, &new, b"\n")?;
                self.kept.is_whole = false;
                // The segment must stay if the entry is committed after all.
                tenure.useless.remove(&new);
                self.delete(vec![Change::register(&new), Change::delete(&segment, REPLACED)]).await?;
                let Some(one) = self.kept.all.remove(&segment) else { continue };
                self.kept.all.insert(new, Kept { keeping: Keeping::Kept, ..one });
                (self.kept.is_whole, self.kept.is_unranked) = (true, true);
            } else if one.lost.is_empty() || age >= lasts {
                self.end_kept(tenure, &segment, Cause::Deleted).await?;
            }
        }
        while let Some(segment) = self.kept.is_unranked.then(|| self.kept.surplus()).flatten() {
            self.end_kept(tenure, &segment, Cause::Deleted).await?;
        }
        self.kept.is_unranked = false;
        Ok(())
    }

    /// Gives the oldest cut up that no operator has to decide about.
    pub(super) async fn free_kept(&mut self, tenure: &mut Tenure) -> Result<(), Trouble> {
        let first = self.kept.all.iter().find(|(_, one)| one.keeping != Keeping::Held);
        let Some((segment, one)) = first.map(|(segment, one)| (segment.clone(), one)) else { return Ok(()) };
        let shard = self.shard.id();
        let cut = one.head().summary.number;
        let bytes = one.loss.bytes;
        tracing::warn!(
            target: log_target::CUTS,
            %shard,
            cut,
            bytes,
            "this disk or a majority is full, so a kept cut is given up early"
        );
        self.end_kept(tenure, &segment, Cause::Deleted).await
    }

    /// Deletes the segment that keeps a cut. The segments that only this cut has become garbage.
    pub(super) async fn end_kept(
        &mut self,
        tenure: &mut Tenure,
        segment: &str,
        cause: Cause,
    ) -> Result<(), Trouble> {
        let was_whole = std::mem::take(&mut self.kept.is_whole);
        self.delete(vec![Change::delete(segment, REPLACED)]).await?;
        self.kept.is_whole = was_whole;
        let Some(one) = self.kept.all.remove(segment) else { return Ok(()) };
        // A capture may have taken an entry of this cut.
        tenure.captured.clear();
        let needed = self.tree.segments();
        let now = self.host.now();
        one.segments.difference(&needed).for_each(|path| self.garbage.add(path.clone(), cause, now));
        if cause == Cause::Deleted && !one.lost.is_empty() {
            let gone = one.tree.entries.iter().filter(|(path, _)| !self.tree.entries.contains_key(*path));
            tenure.add_gone(gone.filter_map(|(path, entry)| Some((path.clone(), entry.shape()?))), now);
        }
        Ok(())
    }
}
