//! Digest of one file of a served directory. The digest is valid only if nothing wrote to the file while it was read.
//! Every later write must also change the file's metadata (kernel-notes/file-times.md).

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::fs::{SeekFrom, seek};

use crate::base::digest::{ChunkList, Tree, TreeHasher, VerifiedChunks};
use crate::base::limits::{CHUNK_BYTES, HOLES_SKIPPED_BYTES_MIN, SEGMENT_BYTES_MAX};
use crate::base::log_target;
use crate::flows::directory::entry::attributes_of;
use crate::flows::directory::left_out::LeftOutReason;
use crate::flows::directory::survey::is_swapped;
use crate::net::transfer::Stamp;
use crate::store::blocking::digests::{each_chunk_of, kernel};
use crate::store::segment::Attributes;
use crate::uring::{Acl, flush_mappings};

/// Highest number of attempts at a file that changes while it is read.
const ATTEMPTS_MAX: usize = 3;
/// Size in bytes above which a file is read only once: it would change again while it is read.
const RETRIED_BYTES_MAX: u64 = 64 << 20;
/// Time that is longer than a tick of the clock that file times come from. Two writes within a tick may leave the same
/// times.
const TICK: Duration = Duration::from_millis(20);
/// Tick of a file system that stores whole seconds.
const SECONDS_TICK: Duration = Duration::from_secs(2);

/// Digest of a file.
#[derive(Debug)]
pub(super) struct FileDigest {
    /// Metadata of the file before and after it was read.
    pub(crate) stamp: Stamp,
    pub(crate) chunks: VerifiedChunks,
    /// Whether every later write changes the metadata. If not, the digest must not be used for a later list.
    pub(crate) lasts: bool,
    /// Time and mode, without the bits that are only an ACL's mask. A change of the ACL changes the stamp.
    pub(crate) attributes: Attributes,
}

/// Outcome of one attempt.
enum Attempt {
    Done(FileDigest),
    /// No entry has the name any more.
    Gone,
    /// The file was replaced or written to; its size in bytes.
    Changed(u64),
}

/// Digests the file at `path` below `root`. Returns none if no entry has the name any more. `is_over` ends the read.
///
/// # Errors
/// The reason why the file is left out.
pub(super) fn digest_file(
    root: &Path,
    path: &str,
    is_over: &dyn Fn() -> bool,
) -> Result<Option<FileDigest>, LeftOutReason> {
    for _ in 0..ATTEMPTS_MAX {
        match attempt(&root.join(path), is_over) {
            Ok(Attempt::Done(digest)) => return Ok(Some(digest)),
            Ok(Attempt::Gone) => return Ok(None),
            Ok(Attempt::Changed(bytes)) if bytes > RETRIED_BYTES_MAX => break,
            Ok(Attempt::Changed(_)) => {}
            Err(error) => {
                tracing::warn!(target: log_target::COPY, path, %error, "cannot be read");
                return Err(LeftOutReason::Unreadable);
            }
        }
    }
    Err(LeftOutReason::Changing)
}

fn attempt(path: &Path, is_over: &dyn Fn() -> bool) -> io::Result<Attempt> {
    let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK;
    let file = match OpenOptions::new().read(true).custom_flags(flags).open(path) {
        Ok(file) => file,
        Err(error) if is_swapped(&error) => {
            let exists = fs::symlink_metadata(path).is_ok();
            return Ok(if exists { Attempt::Changed(0) } else { Attempt::Gone });
        }
        Err(error) => return Err(error),
    };
    if !file.metadata()?.is_file() {
        return Ok(Attempt::Changed(0));
    }
    let changes_are_seen = flush_mappings(&file)?;
    let (stamp, is_settled) = settled(&file)?;
    let content = UntilOver { content: &file, is_over };
    let tree = match (HOLES_SKIPPED_BYTES_MIN..=SEGMENT_BYTES_MAX).contains(&stamp.bytes) {
        true => hash_sparse(content, stamp.bytes)?,
        false => hash(content, stamp.bytes)?,
    };
    let denied_to_group = Acl::denied_to_group(Acl::of(&file));
    let facts = file.metadata()?;
    let is_same = |facts: &fs::Metadata| Stamp::from(facts) == stamp;
    if tree.len != stamp.bytes || !is_same(&facts) || !fs::symlink_metadata(path).as_ref().is_ok_and(is_same)
    {
        return Ok(Attempt::Changed(stamp.bytes));
    }
    let root = tree.root;
    match ChunkList::from(tree).verify(root) {
        Ok(chunks) => {
            let lasts = changes_are_seen && is_settled;
            let mut attributes = attributes_of(&facts);
            attributes.mode &= !denied_to_group;
            Ok(Attempt::Done(FileDigest { stamp, chunks, lasts, attributes }))
        }
        Err(error) => Err(io::Error::new(io::ErrorKind::FileTooLarge, error.to_string())),
    }
}

/// Waits until the file's ctime is older than a tick. Returns the metadata, and whether it is: the ctime may lie in the
/// future, or change all the time.
fn settled(file: &File) -> io::Result<(Stamp, bool)> {
    let mut stamp = Stamp::from(&file.metadata()?);
    for _ in 0..ATTEMPTS_MAX {
        let tick = if stamp.changed.0.is_multiple_of(1_000_000_000) { SECONDS_TICK } else { TICK };
        let changed = UNIX_EPOCH + Duration::from_nanos(stamp.changed.0);
        let Ok(age) = SystemTime::now().duration_since(changed) else { return Ok((stamp, false)) };
        let Some(rest) = tick.checked_sub(age) else { return Ok((stamp, true)) };
        thread::sleep(rest);
        stamp = Stamp::from(&file.metadata()?);
    }
    Ok((stamp, false))
}

/// Hashes a file of `bytes` bytes. The read ends one byte later at most, because a growing file has no end.
fn hash(content: impl Read, bytes: u64) -> io::Result<Tree> {
    let mut hasher = TreeHasher::new(kernel());
    each_chunk_of(&mut content.take(bytes.saturating_add(1)), bytes, |bytes| hasher.update(bytes))?;
    Ok(hasher.finish())
}

/// Hashes the first `bytes` bytes of a file, and does not read the chunks that lie in holes.
fn hash_sparse(mut reader: UntilOver<'_>, bytes: u64) -> io::Result<Tree> {
    let file = reader.content;
    let chunk = CHUNK_BYTES as u64;
    let mut hasher = TreeHasher::new(kernel());
    while hasher.len() < bytes {
        let data = match seek(file, SeekFrom::Data(hasher.len())) {
            Ok(data) => data.clamp(hasher.len(), bytes),
            Err(rustix::io::Errno::NXIO) => bytes,
            Err(_) => hasher.len(), // the file system does not tell
        };
        hasher.add_zeros((data - hasher.len()) / chunk);
        let hole = seek(file, SeekFrom::Hole(data)).unwrap_or(bytes);
        let end = hole.max(data + 1).next_multiple_of(chunk).min(bytes);
        seek(file, SeekFrom::Start(hasher.len()))?;
        let count = end - hasher.len();
        each_chunk_of(&mut (&mut reader).take(count), count, |bytes| hasher.update(bytes))?;
        if hasher.len() < end {
            break; // the file was truncated meanwhile
        }
    }
    Ok(hasher.finish())
}

/// A reader that fails when its owner has to end.
struct UntilOver<'a> {
    content: &'a File,
    is_over: &'a dyn Fn() -> bool,
}

impl Read for UntilOver<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if (self.is_over)() {
            return Err(io::Error::other("serve was stopped"));
        }
        self.content.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{FileExt, symlink};

    use super::*;

    fn digested(root: &Path, name: &str) -> Result<Option<FileDigest>, LeftOutReason> {
        digest_file(root, name, &|| false)
    }

    /// A file that grew as fast as it was read used to be read for ever.
    #[test]
    fn a_file_that_grows_without_end_is_read_to_one_byte_past_its_size() {
        assert_eq!(hash(io::repeat(7), 100_000).expect("no disk").len, 100_001);
    }

    #[test]
    fn a_file_has_the_same_digest_whether_its_holes_are_read_or_not() {
        let places = [0, (1 << 20) - 2, 3 << 20, (5 << 20) - 4];
        for case in 0..32 {
            let file = tempfile::tempfile().expect("a file");
            let bytes = (5 << 20) + case / 16 * 777;
            for (_, at) in (0..).zip(places).filter(|(bit, _)| case >> bit & 1 == 1) {
                file.write_all_at(b"data", at).expect("written");
            }
            file.set_len(bytes).expect("ours");
            let read = hash(&file, bytes).expect("readable");
            let skipped = hash_sparse(UntilOver { content: &file, is_over: &|| false }, bytes);
            assert_eq!(skipped.expect("readable"), read, "case {case}");
        }
    }

    #[test]
    fn a_path_that_is_no_longer_a_regular_file_is_neither_followed_nor_waited_for() {
        let dir = tempfile::tempdir().expect("a directory");
        let root = dir.path();
        fs::write(root.join("file"), "file").expect("written");
        rustix::fs::mkfifoat(rustix::fs::CWD, root.join("fifo"), 0o600.into()).expect("made");
        symlink("file", root.join("link")).expect("made");
        assert!(matches!(digested(root, "file"), Ok(Some(_))));
        assert!(matches!(digested(root, "gone"), Ok(None)));
        for name in ["fifo", "link"] {
            assert!(matches!(digested(root, name), Err(LeftOutReason::Changing)), "{name}");
        }
    }

    /// Both writes of a file within one tick left the same size and times.
    #[test]
    fn a_write_after_the_digest_changes_the_metadata_however_soon_it_comes() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("file");
        for round in 0..20_u8 {
            fs::write(&path, [round; 100]).expect("written");
            let digest = digested(dir.path(), "file").expect("readable").expect("there");
            fs::write(&path, [round + 100; 100]).expect("written");
            let after = Stamp::from(&fs::metadata(&path).expect("there"));
            assert!(!digest.lasts || after != digest.stamp, "round {round}");
        }
    }

    #[test]
    fn a_read_ends_when_serve_is_stopped() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join("file"), "file").expect("written");
        let ended = digest_file(dir.path(), "file", &|| true);
        assert!(matches!(ended, Err(LeftOutReason::Unreadable)), "{ended:?}");
    }
}
