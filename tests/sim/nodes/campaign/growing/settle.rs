//! Checkers of growing files for the time after the last fault.

use ringway::NodeId;
use ringway::growing_rules::log_path;
use ringway::status::{Problem, ProblemKind, TailStatus};

use crate::nodes::campaign::plan::Item;
use crate::nodes::campaign::run::{FOREVER, Run};
use crate::nodes::checks::Found;
use crate::nodes::tails::{file_at, found, tails_folder};

use super::SHARD;
use super::journals::JOURNAL;
use super::ledger::{Listing, bytes_of};
use super::logs::LOG;

impl Run {
    /// Checks the files without their writers, and then lets the engines seal them.
    pub fn settle_growing(&mut self) -> Result<(), Found> {
        self.soon(Self::ended_copy)?;
        self.soon(|run| {
            Ok(run.logs.unread().map(|last| found("readers", format!("no reader comes to {last}"))))
        })?;
        self.tell(format_args!("the engines seal all files"));
        self.abandoned.clear();
        // A node that keeps a copy of a shard which others hold learns nothing new.
        let holders = self.cluster.holders(SHARD);
        for reader in self.readers.iter_mut().filter(|reader| !holders.contains(&reader.node)) {
            reader.node = holders.iter().copied().next().expect("a shard has holders");
        }
        let last = self.logs.last();
        self.soon(|run| {
            let mut writers = std::mem::take(&mut run.writers);
            writers.iter_mut().for_each(|writer| run.seal(writer));
            run.writers = writers;
            let open =
                run.paths().into_iter().find(|path| run.ledger.borrow().listing(path) != Listing::Sealed);
            let open = open.or((run.plan.has(Item::Log) && run.logs.last() == last).then_some(LOG));
            Ok(open.map(|path| found("opens", format!("no engine can open {path} and go on"))))
        })?;
        if self.plan.has(Item::Journal) {
            self.settle_journal()?;
        }
        self.paths().into_iter().chain([LOG]).for_each(|path| self.abandon(path, FOREVER));
        self.soon(|run| Ok(run.other_content()?.or(run.ended_copy()?)))
    }

    /// Checks that the journal takes a further commit, and that every holder then reads all of it.
    fn settle_journal(&mut self) -> Result<(), Found> {
        let before = self.journals.commits;
        self.soon(|run| {
            Ok((run.journals.commits == before).then(|| found("journal", "no writer commits".to_owned())))
        })?;
        let due = self.journals.last;
        self.soon(|run| Ok(run.journals.unread(&run.cluster.holders(SHARD), due)))
    }

    /// Returns the sealed files, each with the node whose engine owns it.
    pub fn sealers(&self) -> Vec<(&'static str, NodeId)> {
        let ledger = self.ledger.borrow();
        self.paths()
            .into_iter()
            .filter_map(|path| Some((path, ledger.sealed_by(ledger.present(path))?)))
            .collect()
    }

    /// Lets the engines remove their sealed files that were deleted since. Ringway leaves an engine's file to it.
    pub fn remove_deleted(&mut self, sealers: &[(&str, NodeId)]) {
        for (path, node) in sealers.iter().filter(|(path, _)| self.copies.root(SHARD, path).is_none()) {
            let (name, disk) = (file_at(path), &mut self.cluster.sim.host(*node).disk);
            if disk.absolute(name.as_bytes()).is_ok() {
                disk.remove(&name);
            }
        }
    }

    /// Finds a holder that lacks acknowledged bytes of a growing file.
    pub fn lacking_copy(&mut self) -> Result<Option<Found>, Found> {
        for path in self.growing() {
            let last = self.journals.last;
            let due = match path.starts_with(LOG) {
                true => self.logs.due(&path),
                false if path == log_path(&format!("{JOURNAL}/wal"), last.file) => last.offset,
                false => 0,
            };
            for node in self.cluster.holders(SHARD).into_iter().filter(|_| due > 0) {
                let listed = self.listed_on(node)?.into_iter().find(|tail| tail.path == path);
                if listed.as_ref().is_none_or(|tail| tail.durable < due) {
                    return Ok(Some(found(
                        "copies",
                        format!("node {node} lacks some of {due} bytes: {listed:?}"),
                    )));
                }
            }
        }
        for path in self.paths() {
            if self.ledger.borrow().is_unlisted(path) {
                return Ok(Some(found("copies", format!("the manifest does not list {path}"))));
            }
            if !matches!(self.ledger.borrow().listing(path), Listing::Growing(_)) {
                continue;
            }
            let due = bytes_of(self.ledger.borrow().due(self.ledger.borrow().present(path))?);
            for node in self.cluster.holders(SHARD).into_iter().filter(|_| !due.is_empty()) {
                let listed = self.listed_on(node)?.into_iter().find(|tail| tail.path == path);
                let host = self.cluster.sim.host(node);
                let mut names = host.disk.paths(&tails_folder()).into_iter().chain([file_at(path)]);
                let has = names.any(|name| host.disk.file(&name).is_some_and(|copy| copy.starts_with(&due)));
                if !has || listed.as_ref().is_none_or(|tail| tail.durable < due.len() as u64) {
                    let what = format!("node {node} lacks some of {} bytes of {path}: {listed:?}", due.len());
                    return Ok(Some(found("copies", what)));
                }
            }
        }
        Ok(None)
    }

    /// Accepts the loss of a file that the engine of its only voter has emptied. After a crash before `Tail::cut`, the
    /// node cannot tell that from a loss, and reports it until an engine opens the file.
    pub fn accept_emptied(&mut self) {
        let Some(leader) = self.cluster.leader_of(SHARD.group()) else { return };
        let Some((shard, (_, handle))) = self.cluster.shard(leader, SHARD).zip(self.handle(leader, SHARD))
        else {
            return;
        };
        for path in self.paths() {
            let is_alone =
                shard.group().machine().borrow().growing(path).is_some_and(|file| file.voters.len() == 1);
            let is_empty = {
                let ledger = self.ledger.borrow();
                ledger.due(ledger.present(path)).is_ok_and(|records| records.is_empty())
            };
            let is_lost = |(_, one): &(NodeId, Problem)| {
                one.kind == ProblemKind::FileLost && one.path.as_deref() == Some(path)
            };
            if is_alone && is_empty && self.problems().iter().any(is_lost) {
                self.keep(None, handle.admin().accept_tail_loss(path));
            }
        }
    }

    /// Returns whether a growing file has no acknowledged byte. No status tells whether its copies are complete.
    pub fn has_empty_file(&self) -> bool {
        let ledger = self.ledger.borrow();
        self.paths().into_iter().any(|path| {
            matches!(ledger.listing(path), Listing::Growing(_))
                && ledger.due(ledger.present(path)).is_ok_and(|records| records.is_empty())
        })
    }

    /// Returns the paths of the growing files that the shard's leader knows.
    fn growing(&self) -> Vec<String> {
        let leader = self.cluster.leader_of(SHARD.group()).and_then(|node| self.cluster.shard(node, SHARD));
        let machine = leader.map(|shard| shard.group().machine());
        machine.map_or_else(Vec::new, |state| {
            state.borrow().all_growing().map(|file| file.path.clone()).collect()
        })
    }

    fn listed_on(&mut self, node: NodeId) -> Result<Vec<TailStatus>, Found> {
        let Some((_, shard)) = self.handle(node, SHARD) else { return Ok(Vec::new()) };
        Ok(self.answer(shard.admin().tails())?.map(|listed| listed.tails).unwrap_or_default())
    }

    /// Finds a copy or a record of a file that has ended.
    fn ended_copy(&mut self) -> Result<Option<Found>, Found> {
        for node in self
            .cluster
            .nodes()
            .into_iter()
            .filter(|node| !self.keeps_own_files(*node, SHARD))
            .collect::<Vec<_>>()
        {
            let listed = self.listed_on(node)?;
            let growing = self.growing();
            let names = self.cluster.sim.host(node).disk.paths(&tails_folder());
            let count = |end| names.iter().filter(|name| name.ends_with(end)).count();
            if listed.iter().any(|tail| !growing.contains(&tail.path))
                || count(".data").max(count(".record")).max(count(".engine")) > listed.len()
            {
                return Ok(Some(found("ended_copies", format!("node {node} has {listed:?} and {names:?}"))));
            }
        }
        Ok(None)
    }

    /// Finds a holder or a reader that does not have the sealed bytes.
    fn other_content(&self) -> Result<Option<Found>, Found> {
        for path in self.paths() {
            let ledger = self.ledger.borrow();
            let sealed = bytes_of(ledger.due(ledger.present(path))?);
            let differs = |node: &NodeId| {
                self.cluster.sim.host(*node).disk.file(&file_at(path)).as_ref() != Some(&sealed)
            };
            if let Some(node) = self.cluster.holders(SHARD).into_iter().find(differs) {
                return Ok(Some(found("one_content", format!("node {node} has other bytes under {path}"))));
            }
            let mut readers = self.readers.iter().filter(|reader| reader.path == path);
            if let Some(reader) = readers.find(|reader| !reader.is_at_end || reader.content != sealed) {
                let (node, place, all) = (reader.node, reader.place, sealed.len());
                return Ok(Some(found(
                    "readers",
                    format!("the reader of {path} on {node} is at {place} of {all}"),
                )));
            }
        }
        Ok(None)
    }
}
