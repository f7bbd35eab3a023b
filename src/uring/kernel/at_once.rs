//! Operations that the core's own thread performs, because they wait for no disk. Their task goes on at once.

#![expect(clippy::wildcard_enum_match_arm, reason = "all other operations may wait")]

use std::io::IoSliceMut;

use rustix::io::{ReadWriteFlags, preadv2};

use crate::base::limits::INLINE_FILE_BYTES_MAX;
use crate::uring::errno::Errno;
use crate::uring::op::{Op, OpenOptions, Outcome};

use super::call::{borrowed, open};
use super::finish::stat;
use super::{page_cache, sys};

/// Answers a question about an open file.
pub(super) fn answer(op: &Op) -> Option<Result<Outcome, Errno>> {
    Some(match op {
        Op::Stat { file } => sys::facts(file.raw()).map(|facts| Outcome::Stat(stat(&facts))),
        Op::Resident { file, offset, bytes } => {
            page_cache::resident(file.raw(), *offset, *bytes).map(Outcome::Count)
        }
        Op::Unwritten { file } => page_cache::unwritten(file.raw()).map(Outcome::Count),
        _ => return None,
    })
}

/// Makes the attempt without waiting that io_uring would make on this thread too. Any failure is left to the ring.
pub(super) fn from_memory(op: &mut Op) -> Option<Result<Outcome, Errno>> {
    let outcome = match op {
        Op::Open { dir, path, options }
            if OpenOptions { directory: false, ..*options } == OpenOptions::default() =>
        {
            Outcome::Opened(open(dir.raw(), path, *options, libc::RESOLVE_CACHED).ok()?)
        }
        Op::Read { file, buffer, span, offset: 0 }
            if !file.direct.get() && span.len() as u64 <= INLINE_FILE_BYTES_MAX =>
        {
            let place = IoSliceMut::new(&mut buffer.memory_mut()[span.clone()]);
            Outcome::Count(preadv2(borrowed(file.raw()), &mut [place], 0, ReadWriteFlags::NOWAIT).ok()?)
        }
        _ => return None,
    };
    Some(Ok(outcome))
}
