//! One replica of a tail.

use crate::base::ids::NodeId;

use super::history::History;

/// Epoch, and the node that writes in it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Ballot {
    /// Number of the epoch.
    pub epoch: u64,
    /// Node that opened the tail.
    pub node: NodeId,
}

/// Copy of a tail on one node. Whoever changes it makes the change durable before answering.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Copy {
    /// Latest epoch that the node has promised. Writers of earlier ones are refused.
    pub promised: Ballot,
    /// Bytes that the node has.
    pub history: History,
}

impl Copy {
    /// Refuses all earlier epochs from now on.
    ///
    /// # Errors
    /// The node has promised this epoch to another writer, or a later one. Returns that ballot.
    pub fn promise(&mut self, ballot: Ballot) -> Result<(), Ballot> {
        if ballot != self.promised && ballot.epoch <= self.promised.epoch {
            return Err(self.promised);
        }
        self.promised = ballot;
        Ok(())
    }

    /// Begins to follow a writer: keeps only the bytes that the writer has too. Returns their number.
    ///
    /// # Errors
    /// Those of `promise`.
    pub fn follow(&mut self, ballot: Ballot, writer: &History) -> Result<u64, Ballot> {
        self.promise(ballot)?;
        let common = self.history.common(writer);
        self.history = writer.prefix(common);
        Ok(common)
    }

    /// Takes the writer's bytes up to an offset.
    ///
    /// # Errors
    /// The node has promised another epoch since. Returns that ballot.
    pub fn take(&mut self, ballot: Ballot, writer: &History) -> Result<(), Ballot> {
        if ballot != self.promised {
            return Err(self.promised);
        }
        self.history = writer.clone();
        Ok(())
    }
}
