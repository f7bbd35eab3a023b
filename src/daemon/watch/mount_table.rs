//! Tells which changes of the mounts concern a directory. A host of containers mounts all the time.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::store::blocking::mounts::{self, Mount, TABLE};

pub(super) struct MountTable {
    /// The kernel marks this descriptor when the table changes.
    marked: File,
    /// Path of the directory, and the mounts above and below it.
    known: Option<(PathBuf, Vec<Mount>)>,
}

impl MountTable {
    pub(super) fn open() -> io::Result<Self> {
        Ok(Self { marked: File::open(TABLE)?, known: None })
    }

    /// Notes the mounts of a directory, before it is read.
    pub(super) fn note(&mut self, root: &File) {
        let path = fs::read_link(format!("/proc/self/fd/{}", root.as_raw_fd())).ok();
        self.known = path.and_then(|path| mounts_of(&path).map(|lines| (path, lines)));
    }

    /// Returns whether the directory may show other files since the last call. If it `was_read` meanwhile, every change
    /// counts, because the reader may have seen a mount that has gone again.
    pub(super) fn is_changed(&self, was_read: bool) -> bool {
        let differs = |(path, lines): &(PathBuf, Vec<Mount>)| mounts_of(path).as_ref() != Some(lines);
        poll(&mut [PollFd::new(&self.marked, PollFlags::PRI)], Some(&Timespec::default())) != Ok(0)
            && (was_read || self.known.as_ref().is_none_or(differs))
    }
}

fn mounts_of(directory: &Path) -> Option<Vec<Mount>> {
    Some(concerning(mounts::read().ok()?, directory))
}

/// Returns the mounts whose points are above or below a directory.
fn concerning(mut mounts: Vec<Mount>, directory: &Path) -> Vec<Mount> {
    mounts.retain(|mount| directory.starts_with(&mount.point) || mount.point.starts_with(directory));
    mounts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mounts_above_and_below_a_directory_concern_it() {
        let line = |point: &str| format!("36 35 98:0 / {point} rw - ext4 /dev/sda rw");
        let near = ["/", "/srv", r"/srv/a\040\134b", r"/srv/a\040\134b/c"].map(line);
        let far = ["/run/pod", "/srv/a", r"/srv/a\040\134bc"].map(line);
        let table = |lines: &[String]| mounts::parse(lines.join("\n").as_bytes()).expect("a table");
        assert_eq!(concerning(table(&[&far[..], &near].concat()), Path::new(r"/srv/a \b")), table(&near));
    }
}
