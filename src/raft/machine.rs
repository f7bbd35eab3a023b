//! Replicated state machines: commands change the state in log order, identically on every replica. `Machine` has two
//! implementations, a shard's manifest and the cluster's state.

use std::fmt;

use rkyv::util::AlignedVec;

use crate::base::ids::LogIndex;
use crate::base::limits::{ENTRY_BYTES_MAX, SNAPSHOT_BYTES_MAX};
use crate::state::cluster::{self, ClusterState};
use crate::state::manifest::{self, Installer, Replaced, SnapshotWriter, State};

use super::payload::{CommandBytes, CommandFormat};

/// Number of entries of a replaced manifest that are freed in one turn. That takes half a millisecond; a million
/// entries at once take 0.9 s.
const SHED_ENTRIES: usize = 512;

/// State that is replicated by a group.
pub trait Machine: Sized + fmt::Debug + 'static {
    /// Result of applying one command, for the `Hook` on this node.
    type Effect;
    /// View of the state at one index, from which a snapshot is written.
    type Frozen: 'static;
    /// State that is being built from the parts of a snapshot.
    type Incoming;
    /// Reason for which a snapshot is refused.
    type Refused: std::error::Error + 'static;

    /// Largest possible size of a snapshot in bytes.
    const SNAPSHOT_BYTES_MAX: u64 = SNAPSHOT_BYTES_MAX;

    /// Returns the state before the first entry.
    fn empty() -> Self;

    /// Applies the command of the log entry at `index`.
    fn apply(&mut self, index: LogIndex, command: &CommandBytes) -> Self::Effect;

    /// Returns the bytes that the proposer receives.
    fn outcome(effect: &Self::Effect) -> Vec<u8>;

    /// Advances the state past an entry without a command.
    fn pass(&mut self, index: LogIndex);

    /// Notes that the members of the group have changed at the last applied index.
    fn change_members(&mut self) {}

    /// Notes that a recovery continues the state in another log.
    fn begin_generation(&mut self) {}

    /// Returns the index of the last applied entry.
    fn applied(&self) -> LogIndex;

    /// Begins a snapshot of the current state.
    fn freeze(&mut self) -> Self::Frozen;

    /// Returns the next part of a snapshot, or `None` after the last one.
    ///
    /// # Errors
    /// `Replaced` if the state was replaced since `freeze`.
    fn next_part(&self, frozen: &mut Self::Frozen) -> Result<Option<AlignedVec<16>>, Replaced>;

    /// Returns a state that has no parts yet, to install a snapshot.
    fn incoming() -> Self::Incoming;

    /// Adds the next part of a snapshot.
    ///
    /// # Errors
    /// The part is not the one that was due.
    fn push_part(incoming: Self::Incoming, part: &[u8]) -> Result<Self::Incoming, Self::Refused>;

    /// Returns the state once all parts were added.
    ///
    /// # Errors
    /// Parts are missing.
    fn finish(incoming: Self::Incoming) -> Result<Self, Self::Refused>;

    /// Frees a part of a replaced state, in a short piece of work. Returns whether more may be left to free.
    fn shed(&mut self) -> bool {
        false
    }
}

/// Change of a state, as reported to the `Hook`.
#[derive(Debug)]
pub enum Applied<'a, M: Machine> {
    /// A command was applied.
    Command {
        /// Index of its entry.
        index: LogIndex,
        /// Result of the command.
        effect: M::Effect,
        /// State after the command.
        state: &'a M,
    },
    /// An entry without a command was skipped.
    Passed {
        /// Index of the entry.
        index: LogIndex,
    },
    /// The state was replaced by a snapshot.
    Installed {
        /// State from the snapshot.
        state: &'a M,
        /// State that was replaced.
        previous: &'a M,
    },
}

impl Machine for State {
    type Effect = manifest::Effect;
    type Frozen = SnapshotWriter;
    type Incoming = Installer;
    type Refused = manifest::SnapshotError;

    fn empty() -> Self {
        Self::new()
    }

    fn apply(&mut self, index: LogIndex, command: &CommandBytes) -> manifest::Effect {
        if let Some((from, to)) = command.jumped_from().zip(command.time()) {
            self.jump(index, from, to);
        }
        self.dated(index, command.time(), command.switches(), |state| match command.format() {
            CommandFormat::V1 => Self::apply(state, index, command),
            // Levels 2, 6 and 11 have no command for a shard. No bytes are no command, which is refused.
            CommandFormat::V2 | CommandFormat::V6 | CommandFormat::V11 => Self::apply(state, index, &[]),
            CommandFormat::V3 => state.apply_v3(index, command),
            CommandFormat::V5 => state.apply_v5(index, command),
            CommandFormat::V7 => state.apply_v7(index, command),
            CommandFormat::V9 | CommandFormat::V9Inline => state.apply_v9(index, command),
            CommandFormat::V10 => state.apply_v10(index, command),
            CommandFormat::V13 | CommandFormat::V13Inline => state.apply_v13(index, command),
            CommandFormat::V16 | CommandFormat::V16Inline => state.apply_v16(index, command),
            CommandFormat::V20 => state.apply_v20(index, command),
        })
    }

    fn outcome(effect: &manifest::Effect) -> Vec<u8> {
        effect.outcome.encode().to_vec()
    }

    fn pass(&mut self, index: LogIndex) {
        Self::pass(self, index);
    }

    fn change_members(&mut self) {
        Self::change_members(self);
    }

    fn begin_generation(&mut self) {
        self.end_era();
    }

    fn applied(&self) -> LogIndex {
        Self::applied(self)
    }

    fn freeze(&mut self) -> SnapshotWriter {
        Self::freeze(self)
    }

    fn next_part(&self, frozen: &mut SnapshotWriter) -> Result<Option<AlignedVec<16>>, Replaced> {
        frozen.next_part(self)
    }

    fn incoming() -> Installer {
        Installer::new()
    }

    fn push_part(incoming: Installer, part: &[u8]) -> Result<Installer, manifest::SnapshotError> {
        incoming.push(part)
    }

    fn finish(incoming: Installer) -> Result<Self, manifest::SnapshotError> {
        incoming.finish()
    }

    fn shed(&mut self) -> bool {
        Self::shed(self, SHED_ENTRIES)
    }
}

/// Cluster state that is being installed. Its snapshot has a single part.
#[derive(Debug)]
pub struct IncomingCluster(Option<ClusterState>);

/// Reason for which a snapshot of the cluster state is refused.
#[derive(Debug, thiserror::Error)]
pub enum ClusterRefused {
    /// The part is not a valid cluster state.
    #[error(transparent)]
    Part(cluster::SnapshotError),
    /// The snapshot has no part, or more than one.
    #[error("a cluster's snapshot has one part")]
    Parts,
}

impl Machine for ClusterState {
    type Effect = cluster::Effect;
    /// The snapshot as a whole, because the state is small.
    type Frozen = Option<AlignedVec<16>>;
    type Incoming = IncomingCluster;
    type Refused = ClusterRefused;

    /// Enough for the head and the single part.
    const SNAPSHOT_BYTES_MAX: u64 = 3 * ENTRY_BYTES_MAX as u64;

    fn empty() -> Self {
        Self::new()
    }

    fn apply(&mut self, index: LogIndex, command: &CommandBytes) -> cluster::Effect {
        match command.format() {
            CommandFormat::V1 => Self::apply(self, index, command),
            CommandFormat::V2 => self.apply_v2(index, command),
            // These formats have no command for the cluster. No bytes are no command, which is refused.
            CommandFormat::V3
            | CommandFormat::V7
            | CommandFormat::V9Inline
            | CommandFormat::V10
            | CommandFormat::V13
            | CommandFormat::V13Inline
            | CommandFormat::V16
            | CommandFormat::V16Inline
            | CommandFormat::V20 => self.apply_v2(index, &[]),
            CommandFormat::V5 => self.apply_v5(index, command),
            CommandFormat::V6 => self.apply_v6(index, command),
            CommandFormat::V9 => self.apply_v9(index, command),
            CommandFormat::V11 => self.apply_v11(index, command),
        }
    }

    fn outcome(effect: &cluster::Effect) -> Vec<u8> {
        effect.outcome.encode().to_vec()
    }

    fn pass(&mut self, index: LogIndex) {
        Self::pass(self, index);
    }

    fn applied(&self) -> LogIndex {
        Self::applied(self)
    }

    fn freeze(&mut self) -> Option<AlignedVec<16>> {
        Some(self.snapshot())
    }

    fn next_part(&self, frozen: &mut Option<AlignedVec<16>>) -> Result<Option<AlignedVec<16>>, Replaced> {
        Ok(frozen.take())
    }

    fn incoming() -> IncomingCluster {
        IncomingCluster(None)
    }

    fn push_part(incoming: IncomingCluster, part: &[u8]) -> Result<IncomingCluster, ClusterRefused> {
        if incoming.0.is_some() {
            return Err(ClusterRefused::Parts);
        }
        Self::install(part).map(|state| IncomingCluster(Some(state))).map_err(ClusterRefused::Part)
    }

    fn finish(incoming: IncomingCluster) -> Result<Self, ClusterRefused> {
        incoming.0.ok_or(ClusterRefused::Parts)
    }
}
