//! Last bytes of a copy, which are not durable yet. If they are few, the record or its redo log stores them. One flush
//! then makes an append durable.

use crate::base::limits::TAIL_ENTRY_BYTES_MAX;

/// Bytes that were written to a copy's file since the file's last flush, or since the redo log's last entry.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Unflushed {
    /// The bytes are too many for a record, or they are not known.
    #[default]
    Unknown,
    /// All bytes are durable.
    None,
    /// The copy is durable up to `at`, and these bytes follow.
    Kept {
        /// Offset of the first byte.
        at: u64,
        /// The bytes.
        bytes: Vec<u8>,
    },
}

impl Unflushed {
    /// Notes a write to the file.
    pub fn written(&mut self, offset: u64, more: &[u8]) {
        match self {
            _ if more.is_empty() => {}
            Self::None if more.len() <= TAIL_ENTRY_BYTES_MAX => {
                *self = Self::Kept { at: offset, bytes: more.to_vec() };
            }
            Self::Kept { at, bytes }
                if *at + bytes.len() as u64 == offset && bytes.len() + more.len() <= TAIL_ENTRY_BYTES_MAX =>
            {
                bytes.extend_from_slice(more);
            }
            Self::Unknown | Self::None | Self::Kept { .. } => *self = Self::Unknown,
        }
    }

    /// Returns the unflushed bytes before the offset `len`. Returns `None` if only a flush of the file makes them
    /// durable.
    #[must_use]
    pub fn up_to(&self, len: u64) -> Option<&[u8]> {
        match self {
            Self::Unknown => None,
            Self::None => Some(&[]),
            Self::Kept { at, bytes } => bytes.get(..usize::try_from(len.saturating_sub(*at)).ok()?),
        }
    }
}
