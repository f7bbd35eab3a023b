//! Steps of a landing. `staging` takes the first ones, and `landing` the others.

/// Steps of landing, in their order. Once a step is done, the state that it describes holds whatever happens next.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Step {
    /// The staging file exists and its space is allocated.
    Staged,
    /// Every chunk was verified and written at its offset. The last one is padded to the alignment of direct I/O.
    Written,
    /// The file has the segment's exact length, and its attributes.
    Truncated,
    /// The content is durable (fdatasync), and so is the intent in the inventory to hold the segment.
    DataSynced,
    /// The chunk list is durable in `digests/`.
    ListDurable,
    /// The file has its final name. The names of folders that were created for it were made durable before.
    Renamed,
    /// The file's name is durable (fsync of its folder).
    DirSynced,
    /// The record in the inventory is durable, so the segment is held.
    Recorded,
}

impl Step {
    /// All steps, in their order.
    pub const ALL: [Self; 8] = [
        Self::Staged,
        Self::Written,
        Self::Truncated,
        Self::DataSynced,
        Self::ListDurable,
        Self::Renamed,
        Self::DirSynced,
        Self::Recorded,
    ];
}
