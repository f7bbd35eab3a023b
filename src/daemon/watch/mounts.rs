//! Finds the folders of a watched directory that no longer show the disk on which their files were registered.
//!
//! Such a folder has lost its disk, or another disk covers it. Its files are not deleted, and what it shows instead is
//! not their new content.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, StatxAttributes, StatxFlags, fstatvfs, makedev, statx};
use serde::{Deserialize, Serialize};

use crate::store::blocking::new_file::replace_durably;
use crate::store::blocking::paths::folders;

/// Identity of a mounted disk, which outlasts an unmount. The kernel gives the numbers of devices and mounts to the
/// next disk, so these identify none.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
struct Disk {
    /// Id of the file system, or its device if it has none.
    file_system: u64,
    /// Inode of the mounted folder, and the second in which it was made. These tell bind mounts apart.
    top: Option<(u64, i64)>,
}

/// Mount points that one walk has found, the root among them. The path of the root is empty.
#[derive(Default)]
pub(super) struct MountPoints(BTreeMap<String, Disk>);

impl MountPoints {
    /// Notes a folder, if it is a mount point or the root.
    pub(super) fn note(&mut self, path: &str, folder: &File) -> io::Result<()> {
        let found = statx(folder, "", AtFlags::EMPTY_PATH, StatxFlags::INO | StatxFlags::BTIME)?;
        let is_point = found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT);
        if is_point || path.is_empty() {
            let device = makedev(found.stx_dev_major, found.stx_dev_minor);
            let file_system = Some(fstatvfs(folder)?.f_fsid).filter(|id| *id != 0).unwrap_or(device);
            let top = is_point.then_some((found.stx_ino, found.stx_btime.tv_sec));
            self.0.insert(path.to_owned(), Disk { file_system, top });
        }
        Ok(())
    }
}

/// Disks on which the files of a directory were registered.
pub(super) struct Mounts {
    /// Disk of each mount point. `None` until the first walk, unless an earlier start has left a record.
    accepted: Option<BTreeMap<String, Disk>>,
    /// File that stores `accepted` without the root, which each start accepts as it is.
    record: PathBuf,
    is_unstored: bool,
}

impl Mounts {
    pub(super) fn open(record: PathBuf) -> Self {
        let accepted = fs::read(&record).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        Self { is_unstored: accepted.is_none(), accepted, record }
    }

    pub(super) fn record(&self) -> &Path {
        &self.record
    }

    /// Returns the folders that show another disk than the accepted one. `registered` returns the registered files
    /// below a folder, each with whether the folder shows it with its size and time. The present disk is accepted if it
    /// shows all of them. Some do not suffice: the disk from which they were copied has those too, and two new file
    /// systems may even give them the same inodes.
    pub(super) fn displaced<'a, Files: Iterator<Item = (&'a str, bool)>>(
        &mut self,
        MountPoints(points): &MountPoints,
        registered: impl Fn(&str) -> Files,
    ) -> Vec<String> {
        // A directory that is missing says nothing about its disks.
        let Some(root) = points.get("") else { return self.below_the_root() };
        let accepted = self.accepted.get_or_insert_with(|| points.clone());
        accepted.entry(String::new()).or_insert(*root);
        let all: BTreeSet<String> = accepted.keys().chain(points.keys()).cloned().collect();
        let mut displaced = Vec::new();
        for folder in &all {
            let before = accepted.get(folder);
            let now = points.get(folder);
            if before == now {
                continue;
            }
            // The files of a disk that is mounted further down say nothing about this one.
            let is_own =
                |path: &str| !folders(path).any(|above| above.len() > folder.len() && all.contains(above));
            let mut files = registered(folder).filter(|(path, _)| is_own(path));
            let has_moved = now.is_none() && points.values().any(|disk| Some(disk) == before);
            if has_moved || files.all(|(_, is_found)| is_found) {
                accepted.remove(folder);
                accepted.extend(now.map(|disk| (folder.clone(), *disk)));
                self.is_unstored = true;
            } else {
                displaced.push(folder.clone());
            }
        }
        displaced
    }

    fn below_the_root(&self) -> Vec<String> {
        self.accepted.iter().flat_map(BTreeMap::keys).filter(|path| !path.is_empty()).cloned().collect()
    }

    /// Returns whether the record has the accepted disks.
    pub(super) fn is_stored(&self) -> bool {
        !self.is_unstored
    }

    /// Writes the record if it is outdated.
    pub(super) fn store(&mut self) -> io::Result<()> {
        if let Some(mut accepted) = self.accepted.clone().filter(|_| self.is_unstored) {
            accepted.remove("");
            replace_durably(
                &self.record,
                &serde_json::to_vec(&accepted).expect("plain values serialise"),
                0o600,
            )?;
            self.is_unstored = false;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the displaced folders after a walk that has found these disks, and these of the registered files.
    fn walk(mounts: &mut Mounts, disks: &[(&str, u64)], found: &[&str]) -> Vec<String> {
        let disk = |(path, id): &(&str, u64)| ((*path).to_owned(), Disk { file_system: *id, top: None });
        let points = MountPoints(disks.iter().map(disk).collect());
        let registered = |folder: &str| {
            let is_below = |path: &&str| folder.is_empty() || folders(path).any(|above| above == folder);
            let files = ["file", "a/file", "a/b/file"].into_iter().filter(is_below);
            files.map(|path| (path, found.contains(&path))).collect::<Vec<_>>().into_iter()
        };
        let displaced = mounts.displaced(&points, registered);
        mounts.store().expect("written");
        displaced
    }

    #[test]
    fn a_folder_is_displaced_while_it_has_another_disk_than_when_its_files_were_last_found() {
        let dir = tempfile::tempdir().expect("a directory");
        let record = dir.path().join("mounts");
        // In each of three steps the folder has no disk or one of two, its file is found or not, and the node is
        // started again or not.
        for series in (0..12_u64.pow(3)).step_by(7) {
            let _absent = fs::remove_file(&record);
            let mut mounts = Mounts::open(record.clone());
            let mut accepted = None;
            for step in [series % 12, series / 12 % 12, series / 144] {
                let disk = step % 3;
                let is_found = step / 3 % 2 == 1;
                if step / 6 == 1 {
                    mounts = Mounts::open(record.clone());
                }
                accepted = accepted.filter(|_| !is_found).or(Some(disk));
                let disks = [("", 9), ("a/b", disk)];
                let displaced =
                    walk(&mut mounts, &disks[..=usize::from(disk > 0)], &["a/b/file"][..is_found.into()]);
                assert_eq!(displaced, ["a/b"][..usize::from(accepted != Some(disk))], "series {series}");
            }
        }
    }

    #[test]
    fn a_disk_further_down_vouches_for_no_other_and_a_disk_may_move() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut mounts = Mounts::open(dir.path().join("mounts"));
        assert_eq!(walk(&mut mounts, &[("", 1), ("a", 2), ("a/b", 3)], &[]), [""; 0]);
        assert_eq!(walk(&mut mounts, &[("", 1), ("a/b", 3)], &["a/b/file"]), ["a"]);
        assert_eq!(walk(&mut mounts, &[("", 1), ("c", 2), ("c/b", 3)], &[]), [""; 0]);
    }

    #[test]
    fn a_disk_with_copies_is_accepted_only_if_it_has_all() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut mounts = Mounts::open(dir.path().join("mounts"));
        assert_eq!(walk(&mut mounts, &[("", 1)], &[]), [""; 0]);
        assert_eq!(walk(&mut mounts, &[("", 1), ("a", 2)], &["a/file"]), ["a"]);
        assert_eq!(walk(&mut mounts, &[("", 1), ("a", 2)], &["a/file", "a/b/file"]), [""; 0]);
    }

    #[test]
    fn a_root_on_another_disk_is_displaced_until_a_start() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut mounts = Mounts::open(dir.path().join("mounts"));
        assert_eq!(walk(&mut mounts, &[("", 1), ("a", 2)], &[]), [""; 0]);
        assert_eq!(walk(&mut mounts, &[], &[]), ["a"], "the directory is missing");
        assert_eq!(walk(&mut mounts, &[("", 3), ("a", 2)], &["a/file"]), [""]);
        assert_eq!(walk(&mut Mounts::open(dir.path().join("mounts")), &[("", 3)], &[]), ["a"]);
    }
}
