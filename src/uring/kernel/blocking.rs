//! Jobs that may block. They run on a helper thread of the ring, never on the core.

use std::ffi::CStr;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::thread;

use crate::uring::errno::Errno;
use crate::uring::map::Mapping;
use crate::uring::op::{CName, Name, NameFilter, Outcome, Owner, SmallRead, Space, Stat, Synced};

use super::finish::stat;
use super::helper::Work;
use super::read_small::read_small;
use super::space::space;
use super::sync_all::sync_all;
use super::sys;

/// Job for a helper thread. It names descriptors by number, because the ring keeps the operation that holds them.
#[derive(Clone, Debug)]
pub(super) enum Job {
    Create {
        dir: i32,
        name: CName,
        direct: bool,
        room: u64,
        mode: u32,
    },
    RenameNew {
        from: (i32, CName),
        to: (i32, CName),
    },
    Link {
        from: (i32, CName),
        to: (i32, CName),
    },
    Stats {
        dir: i32,
        names: Arc<[CName]>,
    },
    List {
        dir: i32,
        filter: Option<Arc<dyn NameFilter>>,
    },
    Space {
        dir: i32,
        commits: bool,
    },
    ReadSmall {
        dir: i32,
        path: CName,
        most: u64,
    },
    SyncAll {
        files: Vec<(i32, Option<u64>)>,
        unwritten_max: u64,
    },
    Lock {
        file: i32,
    },
    Map {
        file: i32,
        bytes: u64,
    },
    Reflink {
        from: i32,
        to: i32,
        offset: u64,
    },
    SetMode {
        file: i32,
        mode: u32,
        owner: Option<(u32, u32)>,
    },
    SetAttributes {
        file: i32,
        owner: Owner,
        mode: u32,
        modified: Option<i128>,
    },
    /// Used only where the kernel has no IORING_OP_FTRUNCATE.
    Truncate {
        file: i32,
        bytes: u64,
    },
}

/// Result of a job, in a form that can be sent to another thread.
pub(super) enum Reply {
    Done,
    Count(usize),
    Stat(Stat),
    Opened(i32),
    Small(i32, Box<SmallRead>),
    Stats(Vec<Result<Stat, Errno>>),
    Names(Vec<Name>),
    Synced(Vec<Synced>),
    Space(Space),
    LateSpace(Space),
    Mapped(Option<memmap2::Mmap>),
}

impl Work for Job {
    fn run(self) -> Result<Reply, Errno> {
        match self {
            Self::Create { dir, name, direct, room, mode } => {
                create(dir, &name, direct, room, mode).map(Reply::Opened)
            }
            Self::RenameNew { from, to } => {
                sys::rename_new(from.0, &from.1, to.0, &to.1).map(|()| Reply::Done)
            }
            Self::Link { from, to } => sys::link(from.0, &from.1, to.0, &to.1).map(|()| Reply::Done),
            Self::Stats { dir, names } => Ok(Reply::Stats(stats(dir, &names))),
            Self::List { dir, filter } => list(dir, filter.as_deref()).map(Reply::Names),
            Self::Space { dir, commits } => space(dir, commits),
            Self::SyncAll { files, unwritten_max } => Ok(Reply::Synced(sync_all(&files, unwritten_max))),
            Self::ReadSmall { dir, path, most } => {
                read_small(dir, &path, most).map(|(raw, read)| Reply::Small(raw, read))
            }
            Self::Lock { file } => sys::lock(file).map(|()| Reply::Done),
            Self::Map { file, bytes } => map(file, bytes).map(Reply::Mapped),
            Self::Reflink { from, to, offset } => sys::reflink(from, to, offset).map(|()| Reply::Done),
            Self::SetMode { file, mode, owner } => {
                if let Some((user, group)) = owner {
                    // Only root may give a file away. Setting an owner clears bits of the mode, so it comes first.
                    let _refused = sys::set_owner(file, user, group);
                }
                sys::set_mode(file, mode).map(|()| Reply::Done)
            }
            Self::SetAttributes { file, owner: (user, group), mode, modified } => {
                if user.or(group).is_some() {
                    sys::set_owner(file, user.unwrap_or(u32::MAX), group.unwrap_or(u32::MAX))?;
                }
                sys::set_mode(file, mode)?;
                modified.map_or(Ok(()), |time| sys::set_modified(file, time)).map(|()| Reply::Done)
            }
            Self::Truncate { file, bytes } => sys::truncate(file, bytes).map(|()| Reply::Done),
        }
    }
}

impl Reply {
    pub(super) fn outcome(self) -> Outcome {
        match self {
            Self::Done => Outcome::Done,
            Self::Count(bytes) => Outcome::Count(bytes),
            Self::Stat(stat) => Outcome::Stat(stat),
            Self::Opened(raw) => Outcome::Opened(raw),
            Self::Stats(stats) => Outcome::Stats(stats),
            Self::Synced(results) => Outcome::Synced(results),
            Self::Small(raw, read) => Outcome::Small(raw, read),
            Self::Names(names) => Outcome::Names(names),
            Self::Space(space) => Outcome::Space(space),
            Self::LateSpace(space) => Outcome::LateSpace(space),
            Self::Mapped(Some(map)) => Outcome::Mapped(Mapping::mapped(map)),
            Self::Mapped(None) => Outcome::Mapped(Mapping::owned(Box::default())),
        }
    }
}

/// Creates a file with allocated blocks. A failed call leaves no file.
fn create(dir: i32, name: &CStr, direct: bool, room: u64, mode: u32) -> Result<i32, Errno> {
    let made = match sys::create(dir, name, direct, mode) {
        Ok(raw) => with_room(raw, room),
        // The refused attempt may have created the name (open(2), O_DIRECT).
        Err(Errno::INVALID) => Err(Errno::INVALID),
        Err(errno) => return Err(errno),
    };
    if made.is_err() {
        let _stays_if_the_disk_fails = sys::unlink(dir, name);
    }
    made
}

fn with_room(raw: i32, room: u64) -> Result<i32, Errno> {
    match sys::allocate(raw, room) {
        // Callers would take INVALID for a refusal of direct I/O.
        Ok(()) | Err(Errno::NOT_SUPPORTED | Errno::INVALID) => Ok(raw),
        Err(errno) => {
            sys::close(raw);
            Err(errno)
        }
    }
}

/// Maps a sealed file and reads its pages in. MAP_POPULATE would not report an unreadable page, and a later access
/// would raise SIGBUS. MADV_POPULATE_READ reports it now. See kernel-notes/mappings.md.
fn map(file: i32, bytes: u64) -> Result<Option<memmap2::Mmap>, Errno> {
    let bytes = usize::try_from(bytes).map_err(|_| Errno::NO_MEMORY)?;
    if bytes == 0 {
        return Ok(None);
    }
    let mut options = memmap2::MmapOptions::new();
    options.len(bytes);
    // SAFETY: the caller maps sealed files only. Nothing writes or truncates one while it is mapped (op.rs, `Op::Map`).
    let map = unsafe { options.map(file) }?;
    match map.advise(memmap2::Advice::PopulateRead).map_err(Errno::from) {
        Ok(()) => Ok(Some(map)),
        // A page could not be read, or the file is shorter than it was.
        Err(Errno(libc::EFAULT | libc::EHWPOISON)) => Err(Errno::IO),
        Err(errno) => Err(errno),
    }
}

/// Number of bytes of directory records that one call reads.
const RECORDS_BYTES: usize = 64 * 1024;
/// Smallest number of names for which a second thread is worth its start. A look-up takes 2 us, a start 20.
const STATS_SHARED_MIN: usize = 256;

/// Lists a directory, which may have a million names. The names are sorted by their first bytes, which are contiguous
/// in memory. The results are then created in sorted order.
fn list(dir: i32, filter: Option<&dyn NameFilter>) -> Result<Vec<Name>, Errno> {
    let own = sys::reopen_directory(dir)?;
    let mut listed = Vec::new();
    let mut text = Vec::new();
    let mut records = vec![0; RECORDS_BYTES];
    loop {
        if filter.is_some_and(NameFilter::is_given_up) {
            return Err(Errno::CANCELED);
        }
        let filled = sys::read_directory(own.as_raw_fd(), &mut records)?;
        if filled == 0 {
            break;
        }
        let mut rest = &records[..filled];
        while !rest.is_empty() {
            let (record, after) = split_record(rest).ok_or(Errno::IO)?;
            rest = after;
            let is_taken = || filter.is_some_and(|filter| filter.take(record.name.to_bytes()));
            if record.name != c"." && record.name != c".." && !is_taken() {
                listed.push(Listed::new(own.as_raw_fd(), &record, &mut text)?);
            }
        }
    }
    filter.inspect(|filter| filter.end());
    let key = |listed: &Listed| (listed.beginning, &text[listed.place.clone()]);
    listed.sort_unstable_by(|one, other| key(one).cmp(&key(other)));
    let name =
        |of: Listed| Name { bytes: text[of.place].to_vec(), is_dir: of.is_dir, is_special: of.is_special };
    Ok(listed.into_iter().map(name).collect())
}

/// Name that was read from a directory.
struct Listed {
    /// First 32 bytes of the name as two numbers, padded with zeroes. No name contains a zero. Numbers are compared
    /// faster than bytes.
    beginning: [u128; 2],
    /// Range of the whole name in the text buffer.
    place: Range<usize>,
    is_dir: bool,
    is_special: bool,
}

impl Listed {
    fn new(dir: i32, record: &Record<'_>, text: &mut Vec<u8>) -> Result<Self, Errno> {
        let (is_dir, is_regular) = kind(dir, record)?;
        let bytes = record.name.to_bytes();
        let start = text.len();
        text.extend_from_slice(bytes);
        let mut padded = [[0; 16]; 2];
        let some = bytes.len().min(32);
        padded.as_flattened_mut()[..some].copy_from_slice(&bytes[..some]);
        let beginning = padded.map(u128::from_be_bytes);
        Ok(Self { beginning, place: start..text.len(), is_dir, is_special: !is_dir && !is_regular })
    }
}

/// Returns whether the record is a directory, and whether it is a regular file.
fn kind(dir: i32, record: &Record<'_>) -> Result<(bool, bool), Errno> {
    Ok(match record.kind {
        libc::DT_DIR => (true, false),
        libc::DT_REG => (false, true),
        // Some file systems do not report the kind.
        libc::DT_UNKNOWN => {
            let mode = sys::mode_of(dir, record.name)? & libc::S_IFMT;
            (mode == libc::S_IFDIR, mode == libc::S_IFREG)
        }
        _ => (false, false),
    })
}

/// Reads the metadata of each name. If there are many, a second thread takes half of them.
fn stats(dir: i32, names: &[CName]) -> Vec<Result<Stat, Errno>> {
    let stats_of = |names: &[CName]| -> Vec<_> {
        names.iter().map(|name| sys::facts_of(dir, name).map(|facts| stat(&facts))).collect()
    };
    if names.len() < STATS_SHARED_MIN {
        return stats_of(names);
    }
    let (here, beside) = names.split_at(names.len() / 2);
    thread::scope(|scope| {
        let named = thread::Builder::new().name("ringway-helper".to_owned());
        let looking = named.spawn_scoped(scope, || stats_of(beside));
        let mut stats = stats_of(here);
        let looked = looking.ok().and_then(|looking| looking.join().ok());
        stats.extend(looked.unwrap_or_else(|| stats_of(beside)));
        stats
    })
}

struct Record<'a> {
    kind: u8,
    name: &'a CStr,
}

/// Layout of linux_dirent64 (getdents64(2)): inode and offset of 8 bytes each, the record's length, its kind, its name.
const LENGTH_AT: usize = 16;
const KIND_AT: usize = 18;
const NAME_AT: usize = 19;

fn split_record(bytes: &[u8]) -> Option<(Record<'_>, &[u8])> {
    let length = bytes.get(LENGTH_AT..KIND_AT)?;
    let length = usize::from(u16::from_ne_bytes(length.try_into().ok()?));
    let (record, rest) = bytes.split_at_checked(length)?;
    let name = CStr::from_bytes_until_nul(record.get(NAME_AT..)?).ok()?;
    Some((Record { kind: *record.get(KIND_AT)?, name }, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_that_does_not_fit_its_buffer_is_refused() {
        let mut bytes = vec![0; 24];
        bytes[LENGTH_AT] = 24;
        bytes[KIND_AT] = libc::DT_REG;
        bytes[NAME_AT] = b'a';
        let (record, rest) = split_record(&bytes).expect("a whole record");
        assert_eq!((record.kind, record.name, rest.len()), (libc::DT_REG, c"a", 0));
        bytes[LENGTH_AT] = 25;
        assert!(split_record(&bytes).is_none(), "longer than the buffer");
        bytes[LENGTH_AT] = 20;
        assert!(split_record(&bytes).is_none(), "its name does not end");
        bytes[LENGTH_AT] = 0;
        assert!(split_record(&bytes).is_none(), "an empty record would be read for ever");
    }
}
