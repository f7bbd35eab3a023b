//! Records that the engines have written and that each file must have.
//!
//! The shard's log tells when a file ends and which file an opening belongs to. All other facts come from the answers
//! that engines get. Writers are compared in the order of their epochs, whenever their answers came.

use std::collections::{BTreeMap, BTreeSet};

use ringway::limits::GENERATION_INDEX_LEAP;
use ringway::manifest::State;
use ringway::{LogIndex, NodeId};

use crate::nodes::checks::Found;
use crate::nodes::tails::{found, record};

use super::PATHS;

/// One of the files that have had a path.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct FileId {
    pub path: &'static str,
    /// Number of earlier files of this path.
    pub ordinal: u32,
}

/// One opening of a file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WriterId {
    pub file: FileId,
    pub epoch: u64,
    pub node: NodeId,
}

/// State of a path in the manifest.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Listing {
    #[default]
    Absent,
    Growing(LogIndex),
    Sealed,
}

#[derive(Default)]
struct Name {
    listing: Listing,
    ordinal: u32,
    /// Number of calls of `remove_tail` that have not ended a file.
    removals: u32,
}

/// Facts about one writer. Each list has the numbers of records, from the file's beginning.
#[derive(Default)]
struct Tenure {
    began: Vec<u32>,
    acknowledged: Vec<u32>,
    /// Fewest records to which the writer has cut the file.
    cut_to: Option<usize>,
    /// Content that the writer has asked to seal.
    sealing: Option<Vec<u32>>,
}

#[derive(Default)]
pub struct Ledger {
    applied: LogIndex,
    names: BTreeMap<&'static str, Name>,
    epochs: BTreeMap<(&'static str, u64), FileId>,
    tenures: BTreeMap<WriterId, Tenure>,
    sealed: BTreeMap<FileId, (NodeId, Vec<u32>)>,
    /// Ended files that an engine has to delete by itself, with its node.
    left: BTreeSet<(FileId, NodeId)>,
    /// File of each record, and the record before it.
    records: Vec<(FileId, Option<u32>)>,
}

/// Returns the bytes of these records.
pub fn bytes_of(records: &[u32]) -> Vec<u8> {
    records.iter().flat_map(|number| record(*number)).collect()
}

impl Ledger {
    /// Notes the manifest after an entry of the log.
    pub fn applied(&mut self, state: &State) -> Result<(), Found> {
        let index = state.applied();
        if index <= self.applied {
            return Ok(());
        }
        self.applied = index;
        for path in PATHS {
            let now = match (state.growing(path), state.by_path(path)) {
                (Some(file), _) => Listing::Growing(file.id),
                (None, Some(_)) => Listing::Sealed,
                (None, None) => Listing::Absent,
            };
            let name = self.names.entry(path).or_default();
            let before = std::mem::replace(&mut name.listing, now);
            if before != now && before != Listing::Absent && now != Listing::Sealed {
                name.ordinal += 1;
                if before != Listing::Sealed {
                    let unasked = || found("ends", format!("{path} ends at {index} without a call"));
                    name.removals = name.removals.checked_sub(1).ok_or_else(unasked)?;
                }
            }
            let file = self.present(path);
            self.epochs.extend(state.growing(path).map(|listed| ((path, listed.epoch), file)));
            if let Some(entry) = state.by_path(path).filter(|_| before != now) {
                self.is_sealed(file, entry.origin, entry.bytes)?;
            }
        }
        Ok(())
    }

    fn is_sealed(&mut self, file: FileId, origin: NodeId, bytes: u64) -> Result<(), Found> {
        let own = self.tenures_of(file).filter(|(writer, _)| writer.node == origin);
        let asked = own.filter_map(|(_, tenure)| tenure.sealing.as_ref());
        let Some(content) = asked.filter(|content| bytes_of(content).len() as u64 == bytes).last() else {
            return Err(found("seals", format!("{origin} has not asked to seal {bytes} bytes of {file:?}")));
        };
        self.sealed.insert(file, (origin, content.clone()));
        self.left.insert((file, origin));
        self.due(file).map(drop)
    }

    /// Returns the writer of an epoch. An epoch that no manifest has shown counts for the first file of its path.
    pub fn writer(&self, path: &'static str, epoch: u64, node: NodeId) -> WriterId {
        let file = self.epochs.get(&(path, epoch)).copied().unwrap_or(FileId { path, ordinal: 0 });
        WriterId { file, epoch, node }
    }

    /// Notes the records with which a writer begins.
    pub fn opened(&mut self, writer: WriterId, records: &[u32]) -> Result<(), Found> {
        if let Some(other) = records.iter().find(|number| self.file_of(**number) != writer.file) {
            let of = self.file_of(*other);
            return Err(found("ended_records", format!("{writer:?} begins with record {other} of {of:?}")));
        }
        self.check_order(None, records, &format!("{writer:?}"))?;
        self.tenures.insert(writer, Tenure { began: records.to_vec(), ..Tenure::default() });
        self.due(writer.file).map(drop)
    }

    /// Returns the number of a new record.
    pub fn append(&mut self, file: FileId, after: Option<u32>) -> u32 {
        self.records.push((file, after));
        self.records.len() as u32
    }

    pub fn acknowledged(&mut self, writer: WriterId, records: &[u32]) -> Result<(), Found> {
        let tenure = self.tenure(writer);
        if records.len() <= tenure.acknowledged.len() {
            return Ok(());
        }
        tenure.acknowledged = records.to_vec();
        let late = |lacks: Found| found("late_acknowledgement", format!("to {writer:?}: {}", lacks.what));
        self.due(writer.file).map(drop).map_err(late)
    }

    /// Notes that a writer gives up all but its first records.
    pub fn cuts(&mut self, writer: WriterId, kept: usize) {
        let tenure = self.tenure(writer);
        tenure.acknowledged.truncate(kept);
        tenure.cut_to = Some(tenure.cut_to.map_or(kept, |before| before.min(kept)));
    }

    pub fn seals(&mut self, writer: WriterId, records: &[u32]) {
        self.tenure(writer).sealing = Some(records.to_vec());
    }

    pub fn removes(&mut self, path: &'static str, node: NodeId) {
        self.names.entry(path).or_default().removals += 1;
        self.left.insert((self.present(path), node));
    }

    /// Notes that a node no longer knows which of its engine's files grow.
    pub fn forgets(&mut self, node: NodeId) {
        let files =
            self.tenures.keys().filter(|writer| writer.node == node).map(|writer| (writer.file, node));
        self.left.extend(files);
    }

    /// Returns whether a record is part of an ended file that stays with a node's engine.
    pub fn is_left(&self, record: u32, node: NodeId) -> bool {
        let file = self.file_of(record);
        self.has_ended(file) && self.left.contains(&(file, node))
    }

    /// Returns the records that every later opening has. Checks that the openings and the seal so far had theirs.
    pub fn due(&self, file: FileId) -> Result<&[u32], Found> {
        let lacks = |checker, who: String, has: &[u32], due: &[u32]| {
            let at = has.iter().zip(due).take_while(|(one, other)| one == other).count();
            let (has, all) = (has.len(), due.len());
            found(
                checker,
                format!("{who} lacks record {}; it has {has}, and {all} are acknowledged", due[at]),
            )
        };
        let mut due: &[u32] = &[];
        for (writer, tenure) in self.tenures_of(file) {
            if !tenure.began.starts_with(due) {
                return Err(lacks("acknowledged_records", format!("{writer:?}"), &tenure.began, due));
            }
            due = &due[..tenure.cut_to.unwrap_or(usize::MAX).min(due.len())];
            if tenure.acknowledged.len() > due.len() {
                due = &tenure.acknowledged;
            }
        }
        match self.sealed.get(&file) {
            Some((_, content)) if content.starts_with(due) => Ok(content),
            Some((node, content)) => {
                Err(lacks("seals", format!("the seal of {file:?} by {node}"), content, due))
            }
            None => Ok(due),
        }
    }

    /// Checks that each record comes after the one that its engine had before it.
    pub fn check_order(&self, mut last: Option<u32>, records: &[u32], whose: &str) -> Result<(), Found> {
        for number in records {
            if self.records[*number as usize - 1].1 != last {
                return Err(found("one_order", format!("{whose} has record {number} after {last:?}")));
            }
            last = Some(*number);
        }
        Ok(())
    }

    /// Returns the file that has a path now, or will have it next.
    pub fn present(&self, path: &'static str) -> FileId {
        FileId { path, ordinal: self.names.get(path).map_or(0, |name| name.ordinal) }
    }

    pub fn listing(&self, path: &str) -> Listing {
        self.names.get(path).map(|name| name.listing).unwrap_or_default()
    }

    pub fn has_ended(&self, file: FileId) -> bool {
        self.present(file.path) != file || self.listing(file.path) == Listing::Sealed
    }

    /// Returns whether an engine has opened the present file of a path, and the manifest does not list it.
    pub fn is_unlisted(&self, path: &'static str) -> bool {
        self.listing(path) == Listing::Absent && self.tenures_of(self.present(path)).next().is_some()
    }

    /// Returns whether no engine has cut or removed the file of a record.
    pub fn stays(&self, record: u32) -> bool {
        let file = self.file_of(record);
        self.present(file.path) == file && self.tenures_of(file).all(|(_, tenure)| tenure.cut_to.is_none())
    }

    /// Returns whether a recovery may have dropped a record that a reader has got in this epoch. The survivor has only
    /// the records that were acknowledged to an engine. An opening makes further ones durable on a majority.
    pub fn may_have_gone_by_recovery(&self, record: u32, epoch: u64) -> Result<bool, Found> {
        let file = self.file_of(record);
        let generation = |epoch: u64| epoch / GENERATION_INDEX_LEAP;
        let is_recovered =
            self.epochs.iter().any(|((_, later), of)| *of == file && generation(*later) > generation(epoch));
        Ok(is_recovered && !self.due(file)?.contains(&record))
    }

    fn file_of(&self, record: u32) -> FileId {
        self.records[record as usize - 1].0
    }

    pub fn sealed_by(&self, file: FileId) -> Option<NodeId> {
        self.sealed.get(&file).map(|(node, _)| *node)
    }

    fn tenure(&mut self, writer: WriterId) -> &mut Tenure {
        self.tenures.get_mut(&writer).expect("the writer has opened its file")
    }

    fn tenures_of(&self, file: FileId) -> impl Iterator<Item = (&WriterId, &Tenure)> {
        self.tenures.iter().filter(move |(writer, _)| writer.file == file)
    }
}
