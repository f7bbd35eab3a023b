//! Descriptors that a ring closes when it is dropped, and the process's limit of them.

use std::fs::File;
use std::io;

use crate::uring::errno::Errno;
use crate::uring::op::{Op, Outcome};

use super::call::borrowed;
use super::sys;

/// Limit of open files that processes have by default. Nothing is spared from it.
const USUAL: u64 = 1024;
const SPARE_MAX: u64 = 2048;

fn limits() -> libc::rlimit {
    let mut limits = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: `limits` is a live rlimit. A refusal leaves it as it is.
    unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limits) };
    limits
}

/// Raises the process's limit of open files as far as it may.
pub fn raise_open_files() {
    let most = limits().rlim_max;
    if most > 0 {
        // SAFETY: the argument lives through the call.
        unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &libc::rlimit { rlim_cur: most, rlim_max: most }) };
    }
}

/// Returns the process's limit of open files.
pub(crate) fn most() -> usize {
    usize::try_from(limits().rlim_cur).unwrap_or(usize::MAX)
}

/// Returns another descriptor of an open file.
pub(in crate::uring) fn duplicate(raw: i32) -> io::Result<File> {
    borrowed(raw).try_clone_to_owned().map(File::from)
}

/// Returns one core's part of a quarter of the descriptors that the process has above the usual limit.
pub(super) fn spare() -> usize {
    // SAFETY: the call takes no pointers.
    let cores = unsafe { libc::sysconf(libc::_SC_NPROCESSORS_ONLN) }.max(1) as u64;
    (limits().rlim_cur.saturating_sub(USUAL) / 4 / cores).min(SPARE_MAX) as usize
}

/// Descriptors that the ring opened or adopted, and that are still open. The kernel gives out the lowest free number,
/// so a flag for each number takes little room.
#[derive(Default)]
pub(super) struct Descriptors(Vec<bool>);

impl Descriptors {
    /// Records that an operation begins. A descriptor is removed when its close begins: the kernel may reuse the number
    /// before the close completes.
    pub(super) fn closing(&mut self, op: &Op) {
        if let Op::Close { raw, .. } = op {
            self.release(*raw);
        }
    }

    /// Records that an operation has completed. A descriptor whose close was cancelled is added again.
    pub(super) fn track(&mut self, op: &Op, result: &Result<Outcome, Errno>) {
        if let (Op::Close { raw, .. }, Err(Errno::CANCELED)) = (op, result) {
            self.adopt(*raw);
        }
        self.opened(result);
    }

    /// Adds the descriptor of a result, if the result has one.
    pub(super) fn opened(&mut self, result: &Result<Outcome, Errno>) {
        if let Ok(Some(raw)) = result.as_ref().map(Outcome::descriptor) {
            self.adopt(raw);
        }
    }

    pub(super) fn release(&mut self, raw: i32) {
        if let Some(is_open) = self.0.get_mut(raw.cast_unsigned() as usize) {
            *is_open = false;
        }
    }

    pub(super) fn adopt(&mut self, raw: i32) {
        let index = usize::try_from(raw).expect("a descriptor is not negative");
        self.0.resize(self.0.len().max(index + 1), false);
        self.0[index] = true;
    }

    pub(super) fn close_all(&mut self) {
        for (raw, _) in (0..).zip(std::mem::take(&mut self.0)).filter(|(_, is_open)| *is_open) {
            sys::close(raw);
        }
    }
}
