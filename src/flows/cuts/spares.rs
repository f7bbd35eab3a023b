//! Keeps an appended marker current for readers that hold it open, such as a secondary instance of RocksDB.
//!
//! The marker's name must go from one cut to the next in one step, so a landing replaces the file. A reader of the
//! replaced file would never see another byte. So two files take turns under the name. Both have private names too, and
//! each is extended while it is the *spare*, the one without the marker's name.

use std::io::{self, ErrorKind};
use std::ops::Range;

use super::files::{STAGING, copy, make_private, present, reads, remove_private, staged_path};
use super::host::{At, Disk, Host, Kind, Stat};
use super::keeper::{Keeper, Spares};
use super::rules::Class;
use super::stage::seal;
use crate::base::log_target;
use crate::flows::cut_format::format::Entry;
use crate::store::blocking::paths::{join, parent};

/// Private folder with a folder for each marker, under its path. The names of the files in it are their inodes.
const SPARES: &str = "cuts/spares";

impl<H: Host> Keeper<H> {
    /// Returns whether a path has spares.
    pub(super) fn has_spares(&self, path: &str) -> bool {
        self.rules.is_appended(path) && self.rules.class(path) != Class::Log
    }

    /// Gives the `named` file of a marker its private name. Extends a spare, and stages it in place of the new copy.
    pub(super) fn stage_spare(&mut self, path: &str, named: &Stat, entry: &Entry) -> io::Result<()> {
        self.spares = Spares::Due;
        let disk = self.host.disk();
        let folder = join(SPARES, path);
        let own = join(&folder, &named.inode.to_string());
        if present(disk.stat(At::Private(&own)))?.is_none() {
            make_private(disk, &folder)?;
            match disk.link_path(At::Directory(path), At::Private(&own)) {
                // Where the node may not link the file, it may not write to it either.
                Err(error)
                    if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::Unsupported) => {}
                linked => linked?,
            }
        }
        let staged = staged_path(path);
        let Some(spare) = extend_all(disk, path, At::Private(&staged), named.inode)?.pop() else {
            return Ok(());
        };
        if let Err(error) = seal(disk, At::Private(&spare), entry) {
            // A second flush would report success for bytes that are lost.
            return remove_private(disk, &spare).and(Err(error));
        }
        let link = join(STAGING, "spare");
        remove_private(disk, &link)?;
        disk.link_path(At::Private(&spare), At::Private(&link))?;
        disk.rename(At::Private(&link), At::Private(&staged))
    }

    /// Extends the spares that are behind their markers, and removes those without one. A failure stops no cut, because
    /// a cut may free the disk.
    pub(super) fn tend_spares(&mut self) {
        if self.spares == Spares::Current || self.rules.patterns().appended.is_empty() {
            return;
        }
        let Err(error) = tend_below(self.host.disk(), "") else {
            self.spares = Spares::Current;
            return;
        };
        if self.spares == Spares::Due {
            let shard = self.shard.id();
            tracing::warn!(
                target: log_target::CUTS,
                %shard,
                %error,
                "readers that hold a marker open may lag; the node tries again"
            );
        }
        self.spares = Spares::Failing;
    }
}

/// Lets the spares at a path of the directory, or below it, follow their markers.
fn tend_below(disk: &mut impl Disk, path: &str) -> io::Result<()> {
    let folder = if path.is_empty() { SPARES.to_owned() } else { join(SPARES, path) };
    let Some(names) = present(disk.list(At::Private(&folder)))? else { return Ok(()) };
    let Some(found) = present(disk.stat(At::Directory(path)))? else { return remove_private(disk, &folder) };
    let mut is_behind = false;
    for name in names {
        let name = String::from_utf8_lossy(&name);
        let private = join(&folder, &name);
        let stat = disk.stat(At::Private(&private))?;
        match (&found.kind, &stat.kind) {
            (Kind::Folder { .. }, Kind::Folder { .. }) => tend_below(disk, &join(path, &name))?,
            (Kind::File, Kind::File) => is_behind |= stat.inode != found.inode && stat.bytes < found.bytes,
            _ => remove_private(disk, &private)?,
        }
    }
    if is_behind {
        // A power cut must not give the name back to a file that is half extended.
        disk.sync(At::Directory(parent(path)))?;
        extend_all(disk, path, At::Directory(path), found.inode)?;
    }
    Ok(())
}

/// Gives each spare the bytes of a file that it lacks, and returns their private paths. Removes a spare with other
/// bytes, or one that cannot be extended. `named` is the inode that has the marker's name.
fn extend_all<D: Disk>(disk: &mut D, path: &str, from: At<'_>, named: u64) -> io::Result<Vec<String>> {
    let folder = join(SPARES, path);
    let (source, whole) = disk.open(from)?;
    let mut extended = Vec::new();
    for name in present(disk.list(At::Private(&folder)))?.unwrap_or_default() {
        let spare = join(&folder, &String::from_utf8_lossy(&name));
        let Some((file, stat)) = present(disk.open(At::Private(&spare)))? else { continue };
        if stat.inode == named {
            continue;
        }
        let is_writable = stat.mode & 0o200 != 0;
        if !is_writable || stat.bytes > whole.bytes || !begins_alike(disk, &file, &source, stat.bytes) {
            remove_private(disk, &spare)?;
            continue;
        }
        match extend(disk, &spare, &file, &source, stat.bytes..whole.bytes) {
            Ok(()) => extended.push(spare),
            Err(error) if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {
                return Err(error);
            }
            Err(error) => {
                tracing::warn!(
                    target: log_target::CUTS,
                    path,
                    %error,
                    "a reader that holds this marker open has to open it again"
                );
                remove_private(disk, &spare)?;
            }
        }
    }
    Ok(extended)
}

/// Appends a range of the source to a spare, which is open as `file`.
fn extend<D: Disk>(
    disk: &mut D,
    spare: &str,
    file: &D::File,
    source: &D::File,
    range: Range<u64>,
) -> io::Result<()> {
    // A copy of the replica by `cp -al` would get a marker that names files which it lacks.
    if !range.is_empty() && disk.name_count(file)? > 1 {
        return Err(io::Error::other("its former file has a hard link elsewhere"));
    }
    copy(disk, source, range, At::Private(spare))
}

/// Returns whether two files have the same first bytes, and these can be read.
fn begins_alike<D: Disk>(disk: &mut D, one: &D::File, other: &D::File, bytes: u64) -> bool {
    reads(0..bytes).all(|range| {
        let ones = disk.read(one, range.clone()).ok();
        ones.is_some() && ones == disk.read(other, range).ok()
    })
}
