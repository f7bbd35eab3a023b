//! Names of a log's files, and the steps that create one.

use crate::base::ids::{GroupId, LogIndex, Term};
use crate::uring::{Ballast, Buffer, Core, Dir, Errno, File, OpenOptions, Reach};

use super::record::{BLOCK_BYTES, Kind, Record, Stamp, head_payload};

/// Name of a file that has no head yet.
pub(super) const NEW: &str = "log.new";
/// Part of the room on the disk that one file takes at most.
const ROOM_PART: u64 = 8;

/// Returns a file's name. Files are numbered and not named by their first entry, because after a truncation two files
/// can begin with the same entry.
pub(super) fn name(number: u64) -> String {
    format!("log-{number:016x}.ring")
}

/// Returns the number of a log file, or `None` if the name is not one of a log file.
pub(super) fn number(name: &[u8]) -> Option<u64> {
    let text = std::str::from_utf8(name).ok()?;
    let digits = text.strip_prefix("log-")?.strip_suffix(".ring")?;
    let number = u64::from_str_radix(digits, 16).ok()?;
    (self::name(number) == text).then_some(number)
}

/// File that the log is writing to.
#[derive(Debug)]
pub(super) struct Active {
    pub(super) file: File,
    pub(super) number: u64,
    pub(super) salt: u32,
    /// Offset of the next batch.
    pub(super) offset: u64,
    /// Size that the file has blocks for.
    pub(super) bytes: u64,
}

impl Active {
    pub(super) fn has_no_batch(&self) -> bool {
        self.offset == BLOCK_BYTES as u64
    }
}

/// Origin of a new file's blocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Blocks {
    Free,
    Ballast,
}

/// Returns the size of the next file, which is smaller than `most` while the disk is short of space.
pub(super) async fn next_size(most: u64) -> u64 {
    let Some(space) = Core::current().ballast().space().await else { return most };
    let part = space.room(Reach::ToReserve).bytes / ROOM_PART;
    (part - part % Ballast::FILE_BYTES).max(Ballast::FILE_BYTES).min(most)
}

/// Steps that create a log file. A file that has its final name has its head.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CreateStep {
    /// Removes the remains of an earlier attempt.
    Discard,
    /// Creates the file under a name that recovery discards.
    Make,
    /// Allocates the file's blocks, so that appending does not change its size.
    Allocate,
    /// Writes the head record.
    WriteHead,
    /// Makes the head record durable.
    SyncHead,
    /// Gives the file its final name.
    Rename,
    /// Makes the name durable.
    SyncDirectory,
}

/// Order of the steps.
pub const CREATE: [CreateStep; 7] = [
    CreateStep::Discard,
    CreateStep::Make,
    CreateStep::Allocate,
    CreateStep::WriteHead,
    CreateStep::SyncHead,
    CreateStep::Rename,
    CreateStep::SyncDirectory,
];

impl CreateStep {
    /// Returns whether `create` can start over after this step has failed. It cannot after a failed flush.
    pub(super) fn leaves_nothing(self) -> bool {
        match self {
            Self::Discard | Self::Make | Self::Allocate | Self::WriteHead | Self::Rename => true,
            Self::SyncHead | Self::SyncDirectory => false,
        }
    }

    pub(super) fn doing(self) -> &'static str {
        match self {
            Self::Discard => "discard",
            Self::Make => "make",
            Self::Allocate => "allocate",
            Self::WriteHead => "write the head of",
            Self::SyncHead => "flush the head of",
            Self::Rename => "name",
            Self::SyncDirectory => "flush the name of",
        }
    }
}

/// Creates file `number`. Its first batch will have the number `first_batch`.
pub(super) async fn create(
    dir: &Dir,
    group: GroupId,
    number: u64,
    first_batch: u64,
    file_bytes: u64,
    blocks: Blocks,
) -> Result<Active, (CreateStep, Errno)> {
    let salt = u32::from_le_bytes(Core::current().random());
    let mut file = None;
    for step in CREATE {
        let made = file.as_ref();
        let done = match (step, made) {
            (CreateStep::Discard, _) => dir.remove(NEW).await,
            (CreateStep::Make, _) => make(dir, file_bytes, blocks).await.map(|made| file = Some(made)),
            (CreateStep::Allocate, Some(_))
                if blocks == Blocks::Ballast && file_bytes <= Ballast::FILE_BYTES =>
            {
                Ok(())
            }
            (CreateStep::Allocate, Some(made)) => allocate(made, 0, file_bytes).await,
            (CreateStep::WriteHead, Some(made)) => write_head(made, group, number, salt, first_batch).await,
            (CreateStep::SyncHead, Some(made)) => made.sync_data().await,
            (CreateStep::Rename, _) => dir.rename(NEW, dir, &name(number)).await,
            (CreateStep::SyncDirectory, _) => dir.sync().await,
            (CreateStep::Allocate | CreateStep::WriteHead | CreateStep::SyncHead, None) => {
                unreachable!("the recipe makes the file first")
            }
        };
        done.map_err(|errno| (step, errno))?;
    }
    let file = file.expect("the recipe has made it");
    Ok(Active { file, number, salt, offset: BLOCK_BYTES as u64, bytes: file_bytes })
}

async fn make(dir: &Dir, bytes: u64, blocks: Blocks) -> Result<File, Errno> {
    match blocks {
        Blocks::Free => open(dir, NEW, Access::Make).await,
        Blocks::Ballast if Core::current().ballast().take(dir, NEW, bytes).await => {
            open(dir, NEW, Access::Write).await
        }
        Blocks::Ballast => Err(Errno::NO_SPACE),
    }
}

/// Purpose for which a file is opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Access {
    Read,
    Write,
    /// Creates the file, which must not exist yet.
    Make,
}

/// Opens a file with `O_DIRECT`, past the page cache, if the file system supports it.
pub(super) async fn open(dir: &Dir, name: &str, access: Access) -> Result<File, Errno> {
    let write = access != Access::Read;
    let new = access == Access::Make;
    let options = OpenOptions { write, create: new, exclusive: new, direct: true, ..OpenOptions::default() };
    match dir.open(name, options).await {
        Err(Errno::INVALID) => {
            // A file system that refuses O_DIRECT may have created the file already.
            dir.open(name, OpenOptions { direct: false, exclusive: false, ..options }).await
        }
        other => other,
    }
}

/// Allocates all blocks of a log file that has `before` bytes now, if the file system supports it.
pub(super) async fn allocate(file: &File, before: u64, file_bytes: u64) -> Result<(), Errno> {
    match file.take_room(file_bytes, before).await {
        Err(Errno::NOT_SUPPORTED) => Ok(()),
        other => other,
    }
}

async fn write_head(
    file: &File,
    group: GroupId,
    number: u64,
    salt: u32,
    first_batch: u64,
) -> Result<(), Errno> {
    let mut buffer = Buffer::heap(BLOCK_BYTES);
    let payload = head_payload(salt, first_batch);
    let head = Record { kind: Kind::Head, term: Term(0), index: LogIndex(number), payload: &payload };
    head.encode(Stamp { group, salt: 0 }, buffer.memory_mut());
    file.write_at(buffer, 0..BLOCK_BYTES, 0).await.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_reads_back_and_others_are_refused() {
        for n in [0, 1, 0xabc, u64::MAX] {
            assert_eq!(number(name(n).as_bytes()), Some(n));
        }
        for other in
            ["log-1.ring", "log.new", "log-000000000000000G.ring", "log-00000000000000AB.ring", "vote"]
        {
            assert_eq!(number(other.as_bytes()), None, "{other}");
        }
    }
}
