//! Lets a core without the store write the pieces of a draft. The draft still takes the room, and flushes the file.

use std::ops::Range;

use crate::base::limits::IO_ALIGNMENT;
use crate::store::segment::holes::content_of;
use crate::uring::{Buffer, Dir, Errno, File, OpenOptions};

/// Absolute folder and name of a draft. Another file may get the name once the draft is dropped.
#[derive(Clone, Debug)]
pub(crate) struct DraftPlace {
    pub(super) folder: String,
    pub(super) name: String,
    pub(super) is_direct: bool,
}

/// Facts of a piece that its draft needs instead of the bytes.
pub(crate) struct PieceShape {
    pub(super) offset: u64,
    pub(super) bytes: usize,
    /// Bytes with the padding.
    pub(super) span: usize,
    /// Part of the span that has other bytes than zeros.
    pub(super) content: Range<usize>,
}

impl DraftPlace {
    /// Opens the file that has the draft's name. It is the draft's if the draft still exists afterwards.
    pub(crate) async fn open(&self) -> Result<File, Errno> {
        let options = OpenOptions { write: true, direct: self.is_direct, ..OpenOptions::default() };
        Dir::open_root(&self.folder).await?.open(&self.name, options).await
    }

    pub(crate) fn shape_of(&self, offset: u64, piece: &[u8]) -> PieceShape {
        PieceShape::of(offset, piece, self.is_direct)
    }
}

impl PieceShape {
    pub(super) fn of(offset: u64, piece: &[u8], is_direct: bool) -> Self {
        let span = piece.len().next_multiple_of(if is_direct { IO_ALIGNMENT } else { 1 });
        Self { offset, bytes: piece.len(), span, content: content_of(piece, span) }
    }
}

/// Writes to a draft that keeps its file closed. The kernel may forget an error of writeback while no process has the
/// file open, so a write to the page cache is flushed.
pub(crate) async fn write_alone(
    file: &File,
    buffer: Buffer,
    part: Range<usize>,
    offset: u64,
) -> Result<(), Errno> {
    file.write_at(buffer, part, offset).await.0?;
    if file.is_direct() { Ok(()) } else { file.sync_segment().await }
}
