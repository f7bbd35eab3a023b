//! Growing files of a manifest, which exist from level 10 of the cluster on (decision D25). Their bytes stay outside of
//! the log. The log decides who writes a file, which nodes vote on its bytes, and when the file ends.
//!
//! The archived types never change. A change needs a new format version, with new types beside these.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};
use std::rc::Rc;

use rkyv::util::AlignedVec;
use rkyv::{Archive, Deserialize, Serialize, rancor};

use super::apply::Rules;
use super::changes::Effect;
use super::command::{self, ArchivedBatch, ArchivedOperation, Batch};
use super::outcome::{Outcome, Reason, Refusal};
use super::path::SafePath;
use super::state::State;
use crate::base::broken::{self, Broken};
use crate::base::ids::{Incarnation, LogIndex, NodeId, SessionId};
use crate::base::limits::{NODES_MAX, TAILS_MAX};
use crate::base::wire::{DecodeError, ValueBytes, access_value, encode_value};

/// Highest epoch that a command may name, so that epochs never overflow.
const EPOCH_MAX: u64 = 1 << 62;
/// Number of epochs that a recovery leaves out. The lost part of the log may have given them to writers.
const EPOCH_LEAP: u64 = 1 << 32;

/// Nodes whose copies count, with their incarnations, in order of their ids.
pub type Voters = Vec<(NodeId, Incarnation)>;

/// Entry of a growing file.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct GrowingFile {
    /// Path relative to the shard's directory.
    pub path: String,
    /// Log index of the first opening. A later file of the same path has another one.
    pub id: LogIndex,
    /// Log index of the last opening or move.
    pub changed_at: LogIndex,
    /// Epoch of the last opening.
    pub epoch: u64,
    /// Node of the last opening.
    pub writer: NodeId,
    /// Epoch in which the last engine began to write. 0 if no engine has opened the file since it has an entry.
    pub engine_epoch: u64,
    /// Voters of the file. Appends count on their copies, and elections on their promises.
    pub voters: Voters,
    /// Number of voters that have each acknowledged append at least. `None` is a majority.
    pub survives_on: Option<u32>,
    /// Whether Ringway owns the file, so that no engine reads or writes it.
    pub is_owned: bool,
}

/// Command that exists from level 10 of the cluster on.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum CommandV10 {
    /// Begins an epoch of a file, and creates its entry if there is none.
    Open(Opening),
    /// Registers a growing file as a segment, unless it was opened again.
    Seal {
        /// Epoch of the writer.
        epoch: u64,
        /// Batch with the registration alone.
        batch: Batch,
    },
    /// Ends a file without a segment. The command changes nothing if there is no such file.
    Remove {
        /// Number of the proposal.
        ticket: Ticket,
        /// Path of the file.
        path: String,
    },
    /// Gives a file other voters, or another `survives_on`. A majority of them has every acknowledged byte.
    Move {
        /// Path of the file.
        path: String,
        /// Value of `GrowingFile::changed_at` that the file must have.
        seen: LogIndex,
        /// New voters.
        voters: Voters,
        /// New value of `GrowingFile::survives_on`.
        survives_on: Option<u32>,
    },
    /// Names the voters to which the writers shall move their files.
    Aim(Voters),
}

/// Opening of a growing file.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct Opening {
    /// Path of the file.
    pub path: String,
    /// Node that opens the file.
    pub node: NodeId,
    /// Kind of the writer.
    pub opener: Opener,
    /// Number of the proposal. Only a completion has none, so only a completion passes the fence of the writer lease.
    pub ticket: Option<Ticket>,
    /// Epoch that the new one must exceed. Copies from before level 10 have promised epochs that the log does not know.
    pub above: u64,
    /// Voters of the shard's group, which become those of a new entry.
    pub voters: Voters,
    /// Whether Ringway owns the file. A completion leaves that as it is.
    pub is_owned: bool,
}

/// Kind of a writer, with the condition of its opening. `seen` is the epoch that the file must have, or 0 for no entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum Opener {
    /// An engine begins to write.
    Engine {
        /// If set, some file must have this `engine_epoch`.
        next_to: Option<u64>,
    },
    /// An engine goes on after an opening that has added no bytes.
    Resumed {
        /// Epoch that the file must have.
        seen: u64,
        /// Epoch in which the engine began.
        engine_epoch: u64,
    },
    /// A node completes the copies of a file without a writer.
    Completion {
        /// Epoch that the file must have.
        seen: u64,
    },
}

/// Number of a proposal in its session, as a `Batch` has it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct Ticket {
    /// Session of the proposer.
    pub session: SessionId,
    /// Number of the proposal.
    pub number: u64,
    /// Low-water mark of the session.
    pub low_water: u64,
}

/// Growing files of a manifest.
#[derive(Debug, Default)]
pub(super) struct Growing {
    files: BTreeMap<String, Rc<GrowingFile>>,
    /// Voters on which all files should be. Empty while there is no file.
    aim: Voters,
    /// Epoch of the last opening of any file.
    last_epoch: u64,
    /// Log index of the last change since the state was created or installed.
    changed_at: LogIndex,
}

/// Growing files in a snapshot.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct GrowingRecord {
    /// Files in order of their paths.
    files: Vec<GrowingFile>,
    aim: Voters,
    last_epoch: u64,
}

impl CommandV10 {
    /// Returns the bytes to propose.
    #[must_use]
    pub fn encode(&self) -> ValueBytes {
        encode_value(self)
    }

    /// Returns the node on whose behalf a command changes the manifest, as `Command::proposer` does. A command that
    /// names no node counts as one of `sender`.
    ///
    /// # Errors
    /// The bytes are not a command of this format, or there are too many.
    pub fn proposer(bytes: &[u8], sender: NodeId) -> Result<Option<NodeId>, DecodeError> {
        let mut scratch = ValueBytes::new();
        let owner = |ticket: &ArchivedTicket| ticket.session.native().node();
        Ok(match access_value::<ArchivedCommandV10>(bytes, &mut scratch)? {
            ArchivedCommandV10::Open(opening) => Some(opening.node.native())
                .filter(|node| opening.ticket.as_ref().is_none_or(|ticket| owner(ticket) == *node)),
            ArchivedCommandV10::Seal { batch, .. } => batch.proposer(),
            ArchivedCommandV10::Remove { ticket, .. } => Some(owner(ticket)),
            ArchivedCommandV10::Move { .. } | ArchivedCommandV10::Aim(_) => Some(sender),
        })
    }

    /// Returns the paths that a command seals or removes. Returns `None` for all other bytes.
    #[must_use]
    pub fn changed_paths(bytes: &[u8]) -> Option<Vec<String>> {
        let mut scratch = ValueBytes::new();
        match access_value::<ArchivedCommandV10>(bytes, &mut scratch).ok()? {
            ArchivedCommandV10::Seal { batch, .. } => Some(batch.changed_paths()),
            ArchivedCommandV10::Remove { path, .. } => Some(vec![path.to_string()]),
            ArchivedCommandV10::Open(_) | ArchivedCommandV10::Move { .. } | ArchivedCommandV10::Aim(_) => {
                None
            }
        }
    }
}

impl State {
    /// Applies a command of level 10 that the log carries at `index`. If the bytes are not a command, only the index
    /// advances.
    ///
    /// # Panics
    /// If `index` is not greater than the last index applied. Such an entry would be applied twice.
    pub fn apply_v10(&mut self, index: LogIndex, command: &[u8]) -> Effect {
        self.pass(index);
        let mut scratch = AlignedVec::new();
        let archived = match access_value::<ArchivedCommandV10>(command, &mut scratch) {
            Ok(ArchivedCommandV10::Seal { epoch, batch }) => {
                return self.admit_batch(index, batch, |state| state.seal(index, epoch.to_native(), batch));
            }
            Ok(archived) => archived,
            Err(error) => return Effect::new(Outcome::Refused(command::refusal(&error))),
        };
        match rkyv::deserialize::<CommandV10, rancor::Error>(archived) {
            Ok(CommandV10::Open(opening)) => match (opening.ticket, opening.opener) {
                (Some(ticket), _) => self.admit(index, ticket, |state| effect(index, state.open(opening))),
                (None, Opener::Completion { .. }) => effect(index, self.open(opening)),
                (None, _) => effect(index, Err(Refusal::Undecodable)),
            },
            Ok(CommandV10::Remove { ticket, path }) => {
                self.admit(index, ticket, |state| effect(index, Ok(state.growing.end(&path, index))))
            }
            Ok(CommandV10::Move { path, seen, voters, survives_on }) => {
                effect(index, self.growing.move_file(index, &path, seen, voters, survives_on))
            }
            Ok(CommandV10::Aim(voters)) => effect(index, self.growing.set_aim(index, voters)),
            Ok(CommandV10::Seal { .. }) | Err(_) => effect(index, Err(Refusal::Undecodable)),
        }
    }

    /// Returns the growing file at this path.
    #[must_use]
    pub fn growing(&self, path: &str) -> Option<&Rc<GrowingFile>> {
        self.growing.files.get(path)
    }

    /// Returns the growing files in order of their paths.
    pub fn all_growing(&self) -> impl Iterator<Item = &Rc<GrowingFile>> {
        self.growing.files.values()
    }

    /// Returns whether the last engine of some growing file has begun in this epoch.
    pub(super) fn has_engine_epoch(&self, epoch: u64) -> bool {
        self.all_growing().any(|file| file.engine_epoch == epoch)
    }

    /// Returns the voters to which the writers shall move their files. Empty while there is no file.
    #[must_use]
    pub fn aim(&self) -> &Voters {
        &self.growing.aim
    }

    /// Returns whether the last applied entry has changed a growing file or the aim.
    #[must_use]
    pub fn has_changed_growing(&self) -> bool {
        self.growing.changed_at == self.applied
    }

    /// Makes a node the only voter of every growing file, because the cluster is recovered from that node.
    pub fn recover_growing(&mut self, node: NodeId, incarnation: Incarnation) {
        let growing = &mut self.growing;
        for file in growing.files.values_mut().map(Rc::make_mut) {
            (file.voters, file.survives_on) = (vec![(node, incarnation)], None);
            growing.aim.clone_from(&file.voters);
        }
        if growing.last_epoch > 0 {
            growing.last_epoch += EPOCH_LEAP;
        }
    }

    /// Lists a file whose first opening, at `id`, the log of a recovery lacks. The file replaces an earlier growing one
    /// of its path, and is left out if anything else is in its way. `recover_growing` has to follow.
    pub fn list_recovered(&mut self, path: &str, id: LogIndex, epoch: u64, writer: NodeId, is_owned: bool) {
        let is_free = self.growing(path).map_or_else(|| self.check_new(path).is_ok(), |file| file.id < id);
        if is_free && id.0 < EPOCH_MAX && epoch < EPOCH_MAX {
            let path = path.to_owned();
            let epoch = epoch.max(id.0 + 1);
            let voters = Vec::new();
            let changed_at = id;
            let engine_epoch = 0;
            let survives_on = None;
            let file = GrowingFile {
                path,
                id,
                changed_at,
                epoch,
                writer,
                engine_epoch,
                voters,
                survives_on,
                is_owned,
            };
            self.growing.last_epoch = self.growing.last_epoch.max(epoch);
            self.growing.files.insert(file.path.clone(), Rc::new(file));
        }
    }

    fn open(&mut self, opening: Opening) -> Result<bool, Refusal> {
        let Opening { path, node, opener, above, voters, is_owned, .. } = opening;
        if !are_valid(&voters) || above > EPOCH_MAX {
            return Err(Refusal::Undecodable);
        }
        let index = self.applied;
        let before = self.growing(&path).cloned();
        if before.is_none() {
            self.check_new(&path)?;
        }
        let epoch = self.growing.last_epoch.max(index.0).max(above) + 1;
        let (last, last_engine) = before.as_ref().map_or((0, 0), |file| (file.epoch, file.engine_epoch));
        let engine_epoch = match opener {
            Opener::Engine { next_to } if next_to.is_none_or(|other| self.has_engine_epoch(other)) => epoch,
            Opener::Resumed { seen, engine_epoch } if seen == last => engine_epoch,
            Opener::Completion { seen } if seen == last => last_engine,
            Opener::Engine { .. } | Opener::Resumed { .. } | Opener::Completion { .. } => {
                return Err(Refusal::Outdated);
            }
        };
        let growing = &mut self.growing;
        if growing.files.is_empty() {
            growing.aim.clone_from(&voters);
        }
        let is_owned = match opener {
            Opener::Completion { .. } => before.as_ref().is_some_and(|file| file.is_owned),
            Opener::Engine { .. } | Opener::Resumed { .. } => is_owned,
        };
        let (id, voters, survives_on) =
            before.map_or((index, voters, None), |file| (file.id, file.voters.clone(), file.survives_on));
        let changed_at = index;
        let writer = node;
        let file =
            GrowingFile { path, id, changed_at, epoch, writer, engine_epoch, voters, survives_on, is_owned };
        growing.files.insert(file.path.clone(), Rc::new(file));
        (growing.last_epoch, growing.changed_at) = (epoch, index);
        Ok(true)
    }

    /// Checks that a new growing file can be sealed under this path.
    fn check_new(&self, path: &str) -> Result<(), Refusal> {
        let refused = |reason| Refusal::Operation { ordinal: 0, reason };
        let safe = SafePath::parse(path).map_err(|error| refused(Reason::Path(error)))?;
        match (self.by_path(path), self.obstacle(safe)) {
            (Some(entry), _) => Err(refused(Reason::AlreadyExists { id: entry.id })),
            (None, Some(by)) => Err(refused(Reason::Obstructed { by })),
            (None, None) if self.growing.obstructs(path) => Err(refused(Reason::Growing)),
            (None, None) if self.growing.files.len() >= TAILS_MAX => Err(Refusal::GrowingFull),
            (None, None) => Ok(()),
        }
    }

    fn seal(&mut self, index: LogIndex, epoch: u64, batch: &ArchivedBatch) -> Effect {
        let [ArchivedOperation::Register(new)] = &batch.operations[..] else {
            return effect(index, Err(Refusal::Undecodable));
        };
        let is_latest = |file: &&Rc<GrowingFile>| file.epoch == epoch || broken::is(Broken::TailSealUnfenced);
        let Some(file) = self.growing(&new.path).filter(is_latest).cloned() else {
            return effect(index, Err(Refusal::Outdated));
        };
        self.growing.files.remove(&file.path);
        let sealed = self.perform_if(index, batch, &[], Rules::First);
        self.growing.files.insert(file.path.clone(), file);
        if matches!(sealed.outcome, Outcome::Applied { .. }) {
            self.growing.end(&new.path, index);
        }
        sealed
    }
}

impl Growing {
    /// Returns whether a file has this path.
    pub(super) fn has(&self, path: &str) -> bool {
        self.files.contains_key(path)
    }

    /// Returns whether a file has this path, is a directory of it, or needs it as a directory.
    pub(super) fn obstructs(&self, path: &str) -> bool {
        if self.files.is_empty() {
            return false;
        }
        let directory = format!("{path}/");
        let next = self.files.range::<str, _>((Included(directory.as_str()), Unbounded)).next();
        next.is_some_and(|(inside, _)| inside.starts_with(&directory))
            || directory.match_indices('/').any(|(end, _)| self.has(&directory[..end]))
    }

    /// Returns the record for a snapshot, or `None` if no file was ever opened.
    pub(super) fn record(&self) -> Option<GrowingRecord> {
        let files = self.files.values().map(|file| GrowingFile::clone(file)).collect();
        (self.last_epoch > 0).then(|| GrowingRecord {
            files,
            aim: self.aim.clone(),
            last_epoch: self.last_epoch,
        })
    }

    /// Returns the files of a snapshot at `index`, or `None` if they break a rule.
    pub(super) fn restore(record: &ArchivedGrowingRecord, index: LogIndex) -> Option<Self> {
        let GrowingRecord { files, aim, last_epoch } = rkyv::deserialize::<_, rancor::Error>(record).ok()?;
        let has_aim = if files.is_empty() { aim.is_empty() } else { are_valid(&aim) };
        (has_aim && files.len() <= TAILS_MAX && (1..2 * EPOCH_MAX).contains(&last_epoch)).then_some(())?;
        let mut growing = Self { aim, last_epoch, ..Self::default() };
        for file in files {
            let is_dated = LogIndex(0) < file.id && file.id <= file.changed_at && file.changed_at <= index;
            let is_free = SafePath::parse(&file.path).is_ok() && !growing.obstructs(&file.path);
            let has_voters = are_valid(&file.voters) && file.survives_on != Some(0);
            (is_dated && is_free && has_voters && (1..=last_epoch).contains(&file.epoch)).then_some(())?;
            growing.files.insert(file.path.clone(), Rc::new(file));
        }
        Some(growing)
    }

    /// Ends a file. Returns whether there was one.
    fn end(&mut self, path: &str, index: LogIndex) -> bool {
        let was_there = self.files.remove(path).is_some();
        if self.files.is_empty() {
            self.aim.clear();
        }
        self.changed_at = index;
        was_there
    }

    fn move_file(
        &mut self,
        index: LogIndex,
        path: &str,
        seen: LogIndex,
        voters: Voters,
        survives_on: Option<u32>,
    ) -> Result<bool, Refusal> {
        if !are_valid(&voters) || survives_on == Some(0) {
            return Err(Refusal::Undecodable);
        }
        let file = self.files.get_mut(path).filter(|file| file.changed_at == seen);
        let file = Rc::make_mut(file.ok_or(Refusal::Outdated)?);
        (file.voters, file.survives_on, file.changed_at) = (voters, survives_on, index);
        self.changed_at = index;
        Ok(true)
    }

    fn set_aim(&mut self, index: LogIndex, voters: Voters) -> Result<bool, Refusal> {
        if !are_valid(&voters) {
            return Err(Refusal::Undecodable);
        }
        let is_new = !self.files.is_empty() && self.aim != voters;
        if is_new {
            (self.aim, self.changed_at) = (voters, index);
        }
        Ok(is_new)
    }
}

fn are_valid(voters: &Voters) -> bool {
    (1..=NODES_MAX).contains(&voters.len()) && voters.is_sorted_by(|one, next| one.0 < next.0)
}

/// Returns the effect of a command that changes no segment. `done` tells whether it has changed anything.
fn effect(index: LogIndex, done: Result<bool, Refusal>) -> Effect {
    Effect::new(done.map_or_else(Outcome::Refused, |has_changed| Outcome::Applied {
        index,
        changed: u32::from(has_changed),
        unchanged: u32::from(!has_changed),
    }))
}
