//! Opens the verified file of a segment, wherever it is.

use std::fs::{File, Metadata, OpenOptions};
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags, openat};

use crate::base::ids::UnixNanos;
use crate::node::calls::find::Located;
use crate::store::segment::Identity;
use crate::uring::DESCRIPTORS;

/// Opens the first file that is the verified one.
pub(crate) fn open_verified(located: &Located) -> Result<File, String> {
    let mut why = String::new();
    for place in &located.places {
        match open(place, located.identity).and_then(|file| Ok((identity_of(&file.metadata()?), file))) {
            Ok((found, file)) => match located.identity.filter(|expected| *expected != found) {
                None => return Ok(file),
                Some(expected) => {
                    why = format!("{}: {found}; verified was {expected}", place.display());
                }
            },
            Err(error) => why = format!("{}: {error}", place.display()),
        }
    }
    Err(why)
}

/// Opens a place for reading. A file without a pin may have lost its name, and is then reached by the node's
/// descriptor.
fn open(place: &Path, expected: Option<Identity>) -> io::Result<File> {
    let with = |flags, path: &Path| OpenOptions::new().read(true).custom_flags(flags).open(path);
    if !place.starts_with(DESCRIPTORS) {
        // `O_NONBLOCK`: opening a FIFO in the file's place would wait for a writer. It has no effect on a regular file.
        return open_at_any_depth(place, OFlags::NOFOLLOW | OFlags::NONBLOCK);
    }
    // The number may belong to another file by now. `O_PATH` has no effect on that file, and none on its locks.
    let found = with(libc::O_PATH, place)?;
    if Some(identity_of(&found.metadata()?)) != expected {
        return Err(io::ErrorKind::NotFound.into());
    }
    with(0, &Path::new(DESCRIPTORS).join(found.as_raw_fd().to_string()))
}

/// Opens a path for reading. The longest key and the shard's directory together exceed `PATH_MAX`, so such a path is
/// resolved in parts.
fn open_at_any_depth(path: &Path, flags: OFlags) -> io::Result<File> {
    let mut above = None::<OwnedFd>;
    let mut part = PathBuf::new();
    let open = |above: &Option<OwnedFd>, part: &Path, flags| {
        openat(above.as_ref().map_or(CWD, AsFd::as_fd), part, flags | OFlags::CLOEXEC, Mode::empty())
    };
    for name in path {
        if part.as_os_str().len() + 1 + name.len() >= libc::PATH_MAX as usize {
            above = Some(open(&above, &part, OFlags::PATH | OFlags::DIRECTORY)?);
            part.clear();
        }
        part.push(name);
    }
    Ok(open(&above, &part, flags | OFlags::RDONLY)?.into())
}

pub(super) fn identity_of(facts: &Metadata) -> Identity {
    let device = facts.dev();
    let nanos = i128::from(facts.mtime()) * 1_000_000_000 + i128::from(facts.mtime_nsec());
    Identity {
        device: u64::from(libc::major(device)) << 32 | u64::from(libc::minor(device)),
        inode: facts.ino(),
        bytes: facts.size(),
        modified: UnixNanos(u64::try_from(nanos).unwrap_or_default()),
    }
}
