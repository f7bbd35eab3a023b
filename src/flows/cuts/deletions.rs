//! An operator's decisions about a kept cut, or about a directory that gives no cut.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::control::{CutAnswer, CutRequest, Shown};
use super::garbage::Cause;
use super::host::{Host, Kind};
use super::keeper::Keeper;
use super::kept::Kept;
use super::order::Order;
use super::rules::Class;
use super::tenure::Tenure;
use super::trouble::{Trouble, restore_files};
use crate::base::ids::ShardId;
use crate::base::log_target;
use crate::flows::cut_format::format::{Content, Entry, Head, Keeping};
use crate::store::blocking::paths::folders;

/// Result of an operator's requests, which are answered after the next cut.
pub(super) struct Decision {
    /// Whether the directory gives cuts, so that the requests concern the kept cuts.
    gives_cuts: bool,
    /// Answer to a `Discard`.
    discarded: CutAnswer,
}

impl<H: Host> Keeper<H> {
    /// Notes whether the directory gives no cut, and the files that a confirmation would delete then.
    pub(super) fn note_refusal(&mut self, gives_no_cut: bool) {
        self.status.gives_no_cut = gives_no_cut;
        if gives_no_cut {
            let held = self.gone_files().map(|(path, entry)| (path.clone(), entry.bytes())).collect();
            self.status.held = Arc::new(held);
        }
    }

    /// Returns the files of the last cut that the listing lacks.
    pub(super) fn gone_files(&self) -> impl Iterator<Item = (&String, &Entry)> {
        let gone = self.differing.iter().filter(|path| !self.listing.entries.contains_key(*path));
        gone.filter_map(|path| self.tree.entries.get_key_value(path))
            .filter(|(_, entry)| entry.lineage().is_some())
    }

    /// Notes the staged files that a `Discard` is about to bring back.
    pub(super) fn note_returning(&mut self) {
        if self.is_asked(CutRequest::Discard) {
            let files = self.staged.iter().filter(|(_, one)| one.entry.lineage().is_some());
            let lacking =
                files.map(|(path, _)| path).filter(|path| !self.listing.entries.contains_key(*path));
            Arc::make_mut(&mut self.status.returned).extend(lacking.cloned());
        }
    }

    /// Answers the lists, also after a turn with trouble. A former writer answers once it has landed a cut.
    pub(super) async fn answer_lists(&mut self, trouble: Option<&Trouble>) {
        if self.is_asked(CutRequest::List) && !matches!(trouble, Some(Trouble::Outdated)) {
            let read = self.read_kept().await.map(|()| None).map_err(|trouble| trouble.to_string());
            self.answer(|request| request == CutRequest::List, &read);
        }
    }

    /// Prepares the next cut for an operator's requests.
    pub(super) async fn decide(&mut self, tenure: &mut Tenure) -> Result<Decision, Trouble> {
        tenure.is_confirmed = false;
        // The end of one kept cut needs no further cut.
        while self.named_cut(CutRequest::Confirm).is_some() {
            let answer = self.confirm_kept(tenure).await?;
            self.answer(|request| request == CutRequest::Confirm, &answer);
        }
        let [confirms, discards] =
            [CutRequest::Confirm, CutRequest::Discard].map(|request| self.is_asked(request));
        if !confirms && !discards && self.host.now() < self.verify_at {
            return Ok(Decision { gives_cuts: false, discarded: Ok(None) });
        }
        tenure.captured.clear();
        self.look()?;
        let is_bare = tenure.was_bare || self.is_bare();
        let gives_cuts = !is_bare && !self.status.gives_no_cut;
        let mut answer = Ok(None);
        let is_outdated = self.shown().is_some_and(|shown| shown.gives_no_cut == gives_cuts);
        if is_outdated {
            self.answer(|request| request == CutRequest::Confirm, &Err(Shown::CHANGED.to_owned()));
            if self.is_asked(CutRequest::Confirm) {
                return Box::pin(self.decide(tenure)).await;
            }
        }
        // An operator who only wants the space of kept cuts accepts nothing else.
        tenure.is_confirmed = confirms && !is_outdated && !gives_cuts;
        match self.tree.head.filter(|_| discards) {
            Some(_) if !gives_cuts && self.named_cut(CutRequest::Discard).is_some() => {
                let why = "the directory gives no cut; correct that first, or use `--to DIR`";
                self.answer(|request| request == CutRequest::Discard, &Err(why.to_owned()));
            }
            Some(_) if is_bare => self.land_anew()?,
            Some(head) => {
                self.bring_back(head, &|_, _| false).await?;
                match gives_cuts {
                    true => answer = self.discard_kept(head).await?,
                    false => self.answer(|request| request == CutRequest::Discard, &Ok(None)),
                }
            }
            None => self.verify(false).await?,
        }
        Ok(Decision { gives_cuts, discarded: answer })
    }

    /// Answers the requests. `lack` says what the last cut lacks.
    pub(super) async fn answer_after_cut(
        &mut self,
        tenure: &mut Tenure,
        lack: Option<String>,
        Decision { gives_cuts, discarded }: Decision,
    ) -> Result<(), Trouble> {
        if self.is_asked(CutRequest::Wait) {
            let lack = if lack.is_none() { self.first_stale().await } else { lack };
            self.refuse_waits(lack);
            self.answer(|request| request == CutRequest::Wait, &Ok(self.status.landed));
        }
        if self.is_asked(CutRequest::Confirm) {
            let answer = if gives_cuts { self.confirm_kept(tenure).await? } else { Ok(self.status.landed) };
            self.answer(|request| request == CutRequest::Confirm, &answer);
        }
        if self.is_asked(CutRequest::Discard) && gives_cuts {
            let tended = self.tend_kept(tenure).await;
            self.answer(|request| request == CutRequest::Discard, &discarded);
            return tended;
        }
        Ok(())
    }

    /// Returns the number of the cut that the first such request names.
    pub(super) fn named_cut(&self, request: CutRequest) -> Option<u64> {
        self.requests.iter().find(|one| one.request == request)?.about.cut
    }

    /// Returns the list that the first confirmation answers.
    pub(super) fn shown(&self) -> Option<&Shown> {
        self.requests.iter().find(|one| one.request == CutRequest::Confirm)?.about.shown.as_ref()
    }

    /// Gives a captured cut up if it would delete a file under a confirmation whose list lacks that file.
    pub(super) fn refuse_unshown(&mut self, tenure: &mut Tenure) -> Result<(), Trouble> {
        let Some(shown) = self.shown().filter(|_| tenure.is_confirmed) else { return Ok(()) };
        let Some((path, _)) = self.gone_files().find(|(path, _)| !shown.held.contains_key(*path)) else {
            return Ok(());
        };
        let trouble = Trouble::at(path, "it has gone too, and is not confirmed", restore_files());
        tenure.is_confirmed = false;
        tenure.captured.clear();
        self.answer(|request| request == CutRequest::Confirm, &Err(Shown::CHANGED.to_owned()));
        Err(trouble)
    }

    /// Ends the named cut, or all of them. Of these, a list spares each cut with a lost file that it lacks.
    async fn confirm_kept(&mut self, tenure: &mut Tenure) -> Result<CutAnswer, Trouble> {
        // A cut that cannot be read goes too.
        let _is_read = self.read_kept().await;
        let named = self.named_cut(CutRequest::Confirm);
        let is_meant = |segment: &String| {
            Keeping::parse(segment)
                .is_some_and(|(_, head)| named.is_none_or(|cut| cut == head.summary.number))
        };
        let mut meant =
            Vec::from_iter(self.keeping_segments().await?.into_iter().map(|one| one.path).filter(is_meant));
        if let Some(cut) = named.filter(|_| meant.is_empty()) {
            return Ok(Err(unknown(self.shard.id(), cut)));
        }
        if let Some(shown) = self.shown().and_then(|shown| shown.kept.as_ref()) {
            let is_listed = |one: &Kept| shown.iter().any(|cut| cut.cut == one.head().summary);
            let is_shown = |one: &Kept| {
                // No list has the cuts that wait for further losses. They share the files of a listed one.
                (one.keeping == Keeping::Former || is_listed(one))
                    && one.lost.keys().all(|path| shown.iter().any(|cut| cut.files.contains_key(path)))
            };
            if self.kept.listed().into_iter().any(|one| is_listed(one) && !is_shown(one)) {
                return Ok(Err(Shown::CHANGED.to_owned()));
            }
            let is_numbered = |segment: &String| {
                Keeping::parse(segment)
                    .is_some_and(|(_, head)| shown.iter().any(|cut| cut.cut == head.summary))
            };
            meant.retain(|segment| self.kept.all.get(segment).map_or_else(|| is_numbered(segment), is_shown));
        }
        for segment in meant {
            self.has_losses |= !self.kept.all.contains_key(&segment);
            self.end_kept(tenure, &segment, Cause::Confirmed).await?;
        }
        Ok(Ok(self.status.landed))
    }

    /// Gives the files of a kept cut their names again. The next cut takes them with the pieces that they had.
    async fn discard_kept(&mut self, head: Head) -> Result<CutAnswer, Trouble> {
        self.read_kept().await?;
        let listed = self.kept.listed();
        let named = self.named_cut(CutRequest::Discard);
        let chosen = match named {
            Some(cut) => listed.into_iter().find(|one| one.head().summary.number == cut),
            // A removal that has lasted for several cuts leaves several kept ones.
            None => listed.into_iter().rev().reduce(|chosen, earlier| {
                if earlier.covers(chosen) && self.returning(earlier).1.is_none() { earlier } else { chosen }
            }),
        };
        let Some(kept) = chosen else {
            return Ok(named.map_or(Ok(None), |cut| Err(unknown(self.shard.id(), cut))));
        };
        let cut = kept.head().summary;
        let (wanted, obstacle) = self.returning(kept);
        tracing::info!(
            target: log_target::CUTS,
            shard = %self.shard.id(),
            cut = cut.number,
            paths = wanted.len(),
            "files of a kept cut return"
        );
        self.stage_all(head, &wanted, true).await?;
        let lost = wanted.keys().find(|path| !self.staged.contains_key(*path));
        let obstacle = obstacle.or(lost.map(|path| format!("no node has {path:?}")));
        self.look()?;
        self.staged.retain(|path, _| !self.listing.entries.contains_key(path));
        let files = self.staged.values().filter(|one| one.entry.lineage().is_some()).count();
        self.place_all(&Order::default())?;
        Ok(obstacle.map_or(Ok(Some(cut)), |why| {
            let command = format!(
                "ringway deletions discard --shard {} --cut {} --to DIR",
                self.shard.id(),
                cut.number
            );
            Err(format!(
                "files that are back: {files}; {why}; `{command}` copies the whole cut to another directory"
            ))
        }))
    }

    /// Returns the entries of a kept cut that can return, and the reason why one of the others cannot.
    fn returning(&self, kept: &Kept) -> (BTreeMap<String, Entry>, Option<String>) {
        let is_written = |path: &&String| {
            let stat = &self.listing.entries[*path];
            let entry = kept.tree.entries.get(*path);
            stat.kind == Kind::File
                && entry.is_none_or(|of| (of.bytes(), of.modified) != (stat.bytes, stat.modified))
        };
        let written = self.listing.marked.keys().find(is_written);
        let mut wanted = BTreeMap::new();
        let mut obstacle = None;
        for (path, entry) in &kept.tree.entries {
            let is_marked = self.rules.class(path) != Class::Data
                && (entry.content != Content::Folder || self.rules.unit(path).is_some());
            let is_taken = |at: &str| self.listing.entries.contains_key(at) && !self.listing.is_folder(at);
            let why = if self.listing.entries.contains_key(path) {
                let is_back = || {
                    self.memory.known(path, &self.listing.entries[path]).map(|known| known.lineage)
                        == entry.lineage()
                };
                if !kept.lost.contains_key(path) || is_back() {
                    continue;
                }
                format!("another file has the path {path:?}")
            } else if folders(path).any(is_taken) || self.listing.hides(path).is_some() {
                format!("another file is in the way of {path:?}")
            } else if let Some(written) = written.filter(|_| is_marked) {
                format!("{path:?} does not return, because the engine has written {written:?} since")
            } else if !kept.has(path, entry) {
                format!(
                    "{path:?} was overwritten in place or deleted as a segment, so only a trash may have it"
                )
            } else {
                wanted.insert(path.clone(), Entry { is_held: false, ..entry.clone() });
                continue;
            };
            obstacle.get_or_insert(why);
        }
        (wanted, obstacle)
    }
}

fn unknown(shard: ShardId, cut: u64) -> String {
    format!("the cut {cut} is not kept; `ringway deletions list --shard {shard}` shows those that are")
}
