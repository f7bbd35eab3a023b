//! Opens a log in four steps: reads all files, refuses damage, drops the torn tail, and makes the rest durable before
//! it is trusted.

use crate::base::ids::GroupId;
use crate::uring::{Buffer, Dir, Errno, File};

use super::error::LogOpenError;
use super::files::{self, Access, Active};
use super::replay::{Found, Replay};

/// Smallest free space of the last file with which it is written on.
const ROOM_SHARE_MIN: u64 = 8;
/// Size of one read in bytes.
const READ_BYTES: usize = 1024 * 1024;

fn disk(doing: &'static str, file: &str) -> impl FnOnce(Errno) -> LogOpenError {
    let file = file.to_owned();
    move |errno| LogOpenError::Disk { doing, file, errno }
}

/// Reads a log and changes nothing.
pub(super) async fn read(dir: &Dir, group: GroupId) -> Result<Replay, LogOpenError> {
    let names = dir.list().await.map_err(disk("list", "its directory"))?;
    let mut numbers: Vec<u64> = names.iter().filter_map(|name| files::number(&name.bytes)).collect();
    numbers.sort_unstable();
    let mut replay = Replay::new();
    let mut bytes = Vec::new();
    for number in numbers {
        let name = files::name(number);
        // Past the page cache: after a failed flush the cache holds data that the disk does not have.
        let file = files::open(dir, &name, Access::Read).await.map_err(disk("open", &name))?;
        read_all(&file, &mut bytes).await.map_err(disk("read", &name))?;
        replay.file(group, number, &name, &bytes)?;
    }
    replay.finish()
}

/// Replaces the content of `all` by that of the file.
async fn read_all(file: &File, all: &mut Vec<u8>) -> Result<(), Errno> {
    let bytes = usize::try_from(file.stat().await?.bytes).map_err(|_| Errno::INVALID)?;
    all.clear();
    all.reserve(bytes);
    let mut buffer = Buffer::heap(READ_BYTES);
    while all.len() < bytes {
        let (count, back) = file.read_at(buffer, 0..READ_BYTES, all.len() as u64).await;
        buffer = back;
        match count? {
            0 => break,
            count => all.extend_from_slice(&buffer.memory()[..count]),
        }
    }
    Ok(())
}

/// Makes the files match the replay. Returns the last file for further writes if it has space.
pub(super) async fn repair(
    dir: &Dir,
    replay: &Replay,
    file_bytes: u64,
) -> Result<Option<Active>, LogOpenError> {
    let Some((last, sealed)) = replay.files.split_last() else { return Ok(None) };
    if let Some(before) = sealed.last() {
        // Rotation seals a full file only after the next file has its name, so a crash may have left this one unsealed.
        seal(dir, *before).await?;
    }
    let name = files::name(last.number);
    if last.torn > 0 {
        let file = name.as_str();
        let offset = last.end;
        let bytes = last.torn;
        tracing::warn!(
            file,
            offset,
            bytes,
            "the last write was never finished; what there is of it is cut off"
        );
    }
    let file = files::open(dir, &name, Access::Write).await.map_err(disk("open", &name))?;
    file.truncate(last.end).await.map_err(disk("cut", &name))?;
    write_again(&file, last.last_batch, last.end).await.map_err(disk("write", &name))?;
    let bytes = files::next_size(file_bytes).await;
    let has_room = last.end + bytes / ROOM_SHARE_MIN <= bytes
        && match files::allocate(&file, last.end, bytes).await {
            // The next file can come from the ballast.
            Err(errno) if errno.is_disk_full() => false,
            allocated => allocated.map(|()| true).map_err(disk("allocate", &name))?,
        };
    file.sync_data().await.map_err(disk("flush", &name))?;
    dir.sync().await.map_err(disk("flush", "its directory"))?;
    let active = Active { file, number: last.number, salt: last.salt, offset: last.end, bytes };
    Ok(has_room.then_some(active))
}

/// Writes the last batch again with the same bytes. If its flush had failed, nothing else would bring it to the disk.
async fn write_again(file: &File, start: u64, end: u64) -> Result<(), Errno> {
    let bytes = usize::try_from(end - start).map_err(|_| Errno::INVALID)?;
    if bytes == 0 {
        return Ok(());
    }
    let (count, buffer) = file.read_at(Buffer::heap(bytes), 0..bytes, start).await;
    if count? != bytes {
        return Err(Errno::IO);
    }
    match file.write_at(buffer, 0..bytes, start).await.0 {
        // Only copy on write needs space here, and leaves the old blocks as they are. The direct read has found the
        // batch in them, and the caller's flush empties the disk's cache.
        Err(errno) if errno.is_disk_full() && file.is_direct() => Ok(()),
        written => written,
    }
}

async fn seal(dir: &Dir, found: Found) -> Result<(), LogOpenError> {
    if found.bytes <= found.end {
        return Ok(());
    }
    let name = files::name(found.number);
    let file = files::open(dir, &name, Access::Write).await.map_err(disk("open", &name))?;
    file.truncate(found.end).await.map_err(disk("cut", &name))?;
    file.sync_data().await.map_err(disk("flush", &name))
}
