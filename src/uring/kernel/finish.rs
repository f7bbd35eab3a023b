//! Converts the kernel's results to outcomes of operations.

use crate::uring::errno::Errno;
use crate::uring::op::{FileKind, Op, OpenOptions, Outcome, Stat, unix_nanos};

use super::flight::{Flight, Kept};
use super::sys;

/// Bit in the notification of a zero-copy send: the kernel copied the bytes (IORING_NOTIF_USAGE_ZC_COPIED).
const COPIED: u32 = 1 << 31;

/// Converts a result of the kernel. A negative result is an error number.
fn value(result: i32) -> Result<u32, Errno> {
    u32::try_from(result).map_err(|_| Errno(-result))
}

/// Returns the outcome of a zero-copy send's first answer.
pub(super) fn sent(result: i32) -> Result<Outcome, Errno> {
    value(result).map(|bytes| Outcome::Count(bytes as usize))
}

/// Returns the outcome of a flight's last answer.
pub(super) fn outcome(flight: &Flight, result: i32, is_notification: bool) -> Result<Outcome, Errno> {
    match &flight.op {
        Op::SendZeroCopy { .. } if is_notification => {
            // The result is not an error number here, but the bits of a report.
            Ok(Outcome::Notified { copied: result.cast_unsigned() & COPIED != 0 })
        }
        Op::Receive { .. } => received(flight, result),
        Op::Read { .. } | Op::Write { .. } | Op::Send { .. } | Op::SendZeroCopy { .. } => sent(result),
        Op::OpenRoot { .. } => value(result).map(|_| Outcome::Opened(result)),
        Op::Open { options, .. } => {
            value(result)?;
            opened(result, *options).map(Outcome::Opened)
        }
        Op::Accept { .. } => accepted(flight, result),
        Op::Connect { .. } => connected(flight, result),
        Op::StatName { .. } => {
            value(result)?;
            let Kept::Facts(facts) = &flight.kept else { unreachable!("a stat keeps its facts") };
            Ok(Outcome::Stat(stat(facts)))
        }
        Op::Close { .. }
        | Op::Sync { .. }
        | Op::Allocate { .. }
        | Op::Truncate { .. }
        | Op::Rename { .. }
        | Op::Link { .. }
        | Op::Unlink { .. }
        | Op::RemoveDir { .. }
        | Op::Room { .. } => value(result).map(|_| Outcome::Done),
        Op::Create { .. }
        | Op::MakeDir { .. }
        | Op::CreateWhole { .. }
        | Op::SetMode { .. }
        | Op::SetAttributes { .. }
        | Op::StatNames { .. }
        | Op::SyncAll { .. }
        | Op::ReadSmall { .. }
        | Op::List { .. }
        | Op::Stat { .. }
        | Op::Space { .. }
        | Op::Lock { .. }
        | Op::Resident { .. }
        | Op::Unwritten { .. }
        | Op::Map { .. }
        | Op::Reflink { .. }
        | Op::SendFile { .. }
        | Op::Shutdown { .. }
        | Op::Listen { .. } => unreachable!("{:?} does not go to the ring", flight.op),
    }
}

/// Clears the O_NONBLOCK with which a file was opened. Closes the file if that fails.
pub(super) fn opened(raw: i32, options: OpenOptions) -> Result<i32, Errno> {
    if options.directory {
        return Ok(raw);
    }
    match sys::set_status(raw, options.direct) {
        Ok(()) => Ok(raw),
        Err(errno) => {
            sys::close(raw);
            Err(errno)
        }
    }
}

/// Returns the number of bytes received in all. An error after the first bytes is reported by the next receive.
fn received(flight: &Flight, result: i32) -> Result<Outcome, Errno> {
    let Kept::Received(before, _) = &flight.kept else { unreachable!("a receive keeps its count") };
    match value(result) {
        Ok(bytes) => Ok(Outcome::Count(before + bytes as usize)),
        Err(_) if *before > 0 => Ok(Outcome::Count(*before)),
        Err(errno) => Err(errno),
    }
}

fn accepted(flight: &Flight, result: i32) -> Result<Outcome, Errno> {
    value(result)?;
    let Kept::From(from) = &flight.kept else { unreachable!("an accept keeps its address") };
    let Some(from) = from.socket() else {
        sys::close(result);
        return Err(Errno::INVALID);
    };
    sys::set_nodelay(result);
    Ok(Outcome::Accepted(result, from))
}

fn connected(flight: &Flight, result: i32) -> Result<Outcome, Errno> {
    let Kept::To(raw, _) = &flight.kept else { unreachable!("a connect keeps its socket") };
    match value(result) {
        Ok(_) => Ok(Outcome::Opened(*raw)),
        Err(errno) => {
            sys::close(*raw);
            Err(errno)
        }
    }
}

/// Converts the kernel's metadata of a file.
pub(super) fn stat(facts: &libc::statx) -> Stat {
    let kind = match u32::from(facts.stx_mode) & libc::S_IFMT {
        libc::S_IFREG => FileKind::Regular,
        libc::S_IFDIR => FileKind::Directory,
        libc::S_IFLNK => FileKind::Symlink,
        _ => FileKind::Other,
    };
    Stat {
        kind,
        bytes: facts.stx_size,
        device: u64::from(facts.stx_dev_major) << 32 | u64::from(facts.stx_dev_minor),
        inode: facts.stx_ino,
        modified: unix_nanos(facts.stx_mtime.tv_sec, facts.stx_mtime.tv_nsec),
        changed: unix_nanos(facts.stx_ctime.tv_sec, facts.stx_ctime.tv_nsec),
        born: (facts.stx_mask & libc::STATX_BTIME != 0 && facts.stx_btime.tv_sec != 0)
            .then(|| unix_nanos(facts.stx_btime.tv_sec, facts.stx_btime.tv_nsec)),
        links: facts.stx_nlink,
        mode: u32::from(facts.stx_mode) & 0o7777,
        owner: facts.stx_uid,
        group: facts.stx_gid,
    }
}
