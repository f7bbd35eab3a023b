//! A replicated state machine for tests. It keeps the digest of every command by its index, so that lost, repeated or
//! reordered commands show.

use std::collections::BTreeMap;

use ringway::LogIndex;
use ringway::manifest::Replaced;
use ringway::raft::{CommandBytes, Machine};
use rkyv::util::AlignedVec;

use crate::simulator::trace::hash;

/// Number of commands in one part of a snapshot.
const PART: usize = 64;

/// Digests of all commands.
#[derive(Clone, Debug, Default)]
pub struct Tape {
    applied: LogIndex,
    commands: BTreeMap<LogIndex, u64>,
    rolling: u64,
    /// Changes when a snapshot replaces the state. A view of an earlier state is then invalid.
    life: u64,
}

/// Effect of one command.
#[derive(Clone, Copy, Debug)]
pub struct Heard {
    /// Digest of the command.
    pub digest: u64,
    /// Digest of all commands up to and including this one.
    pub rolling: u64,
}

/// Frozen state that is being written to a snapshot.
pub struct View {
    tape: Tape,
    after: Option<LogIndex>,
    done: bool,
}

/// Error for a snapshot that is not one of this state machine.
#[derive(Debug, thiserror::Error)]
#[error("not a tape")]
pub struct NotATape;

/// Returns the digest of a command.
pub fn digest(command: &[u8]) -> u64 {
    hash(command)
}

impl Tape {
    /// Returns the digests of all commands, by index.
    pub fn commands(&self) -> &BTreeMap<LogIndex, u64> {
        &self.commands
    }

    /// Returns the digest of all commands.
    pub fn rolling(&self) -> u64 {
        self.rolling
    }

    fn add(&mut self, index: LogIndex, digest: u64) {
        self.rolling =
            hash(&[self.rolling.to_le_bytes(), index.0.to_le_bytes(), digest.to_le_bytes()].concat());
        let other = self.commands.insert(index, digest);
        assert!(other.is_none(), "entry {index} comes twice");
    }
}

impl Machine for Tape {
    type Effect = Heard;
    type Frozen = View;
    type Incoming = Tape;
    type Refused = NotATape;

    fn empty() -> Self {
        Self::default()
    }

    fn apply(&mut self, index: LogIndex, command: &CommandBytes) -> Heard {
        self.pass(index);
        let digest = digest(command);
        self.add(index, digest);
        Heard { digest, rolling: self.rolling }
    }

    fn outcome(effect: &Heard) -> Vec<u8> {
        effect.digest.to_le_bytes().to_vec()
    }

    fn pass(&mut self, index: LogIndex) {
        assert_eq!(index.0, self.applied.0 + 1, "entries come one behind the other");
        self.applied = index;
    }

    fn applied(&self) -> LogIndex {
        self.applied
    }

    fn freeze(&mut self) -> View {
        View { tape: self.clone(), after: None, done: false }
    }

    fn next_part(&self, frozen: &mut View) -> Result<Option<AlignedVec<16>>, Replaced> {
        if frozen.tape.life != self.life {
            return Err(Replaced);
        }
        if frozen.done {
            return Ok(None);
        }
        let from = frozen.after.map_or(LogIndex(0), |after| LogIndex(after.0 + 1));
        let mut part = AlignedVec::new();
        part.extend_from_slice(&frozen.tape.applied.0.to_le_bytes());
        let mut count = 0;
        for (index, digest) in frozen.tape.commands.range(from..).take(PART) {
            part.extend_from_slice(&index.0.to_le_bytes());
            part.extend_from_slice(&digest.to_le_bytes());
            frozen.after = Some(*index);
            count += 1;
        }
        frozen.done = count < PART;
        Ok(Some(part))
    }

    fn incoming() -> Tape {
        Tape::default()
    }

    fn push_part(mut incoming: Tape, part: &[u8]) -> Result<Tape, NotATape> {
        let mut words = part.as_chunks().0.iter().copied().map(u64::from_le_bytes);
        incoming.applied = LogIndex(words.next().ok_or(NotATape)?);
        while let Some(index) = words.next() {
            incoming.add(LogIndex(index), words.next().ok_or(NotATape)?);
        }
        Ok(incoming)
    }

    fn finish(mut incoming: Tape) -> Result<Self, NotATape> {
        incoming.life = incoming.applied.0 + 1;
        Ok(incoming)
    }
}
