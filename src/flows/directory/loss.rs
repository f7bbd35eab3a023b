//! Measure of a loss of files, for cuts and for watched directories. Pure.

/// Size below which a single file is no large loss.
const SINGLE_BYTES_MIN: u128 = 1 << 20;

/// Files that a directory has lost.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Loss {
    /// Sum of their sizes.
    pub bytes: u128,
    /// Number of the files.
    pub files: u64,
}

impl Loss {
    /// Time in nanoseconds within which deletions count as one loss.
    pub const WINDOW: i128 = 15 * 60 * 1_000_000_000;

    /// Returns the loss of files with these sizes.
    pub fn of(sizes: impl IntoIterator<Item = u64>) -> Self {
        sizes.into_iter().fold(Self::default(), |sum, bytes| sum.plus(Self { bytes: bytes.into(), files: 1 }))
    }

    /// Returns whether more is lost than remains.
    #[must_use]
    pub fn exceeds(self, remaining: u128) -> bool {
        self.counts() && self.bytes > remaining
    }

    /// Returns whether the loss has at least `of / parts` bytes.
    pub(crate) fn is_part(self, parts: u128, of: u128) -> bool {
        self.counts() && self.bytes * parts >= of
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        Self { bytes: self.bytes + other.bytes, files: self.files + other.files }
    }

    fn counts(self) -> bool {
        self.files > 1 || self.bytes >= SINGLE_BYTES_MIN
    }
}
