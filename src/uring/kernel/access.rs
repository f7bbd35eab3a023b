//! Access rules of files: POSIX ACLs, and what a folder passes on to new files. See kernel-notes/inheritance.md.

use std::fs::{File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;

use rustix::fs::{XattrFlags, fgetxattr, fremovexattr, fsetxattr, lgetxattr};
use rustix::io::Errno;

use super::sync_all::project_of;

const ACCESS: &str = "system.posix_acl_access";
const DEFAULT: &str = "system.posix_acl_default";
/// Size of an ACL with 31 entries, and the largest size of an extended attribute.
const USUAL_BYTES: usize = 252;
const BYTES_MAX: usize = 64 << 10;
/// Tags of the entries that correspond to a mode.
const OWNER: u16 = 0x01;
const GROUP: u16 = 0x04;
const MASK: u16 = 0x10;
const OTHERS: u16 = 0x20;

/// POSIX ACL in the form of its extended attribute.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Acl(Vec<u8>);

impl Acl {
    /// Reads the ACL of a path, whose last name is not followed.
    pub(crate) fn at(path: &Path) -> io::Result<Option<Self>> {
        Self::read(|value| lgetxattr(path, ACCESS, value))
    }

    /// Reads the ACL of an open file or folder.
    pub(crate) fn of(file: &File) -> io::Result<Option<Self>> {
        Self::read(|value| fgetxattr(file, ACCESS, value))
    }

    /// Returns the bits of a mode that are no more than an ACL's mask: the rights that the file's own group lacks. An
    /// ACL that cannot be read leaves the group none.
    pub(crate) fn denied_to_group(read: io::Result<Option<Self>>) -> u32 {
        let rights = read.map_or(0, |acl| acl.map_or(7, |acl| acl.rights(GROUP).unwrap_or(0)));
        (7 & !rights) << 3
    }

    fn read(get: impl Fn(&mut [u8]) -> Result<usize, Errno>) -> io::Result<Option<Self>> {
        let read_into = |value: &mut [u8]| get(value).map(|bytes| Self(value[..bytes].to_vec()));
        let read = match read_into(&mut [0; USUAL_BYTES]) {
            Err(Errno::RANGE) => read_into(&mut vec![0; BYTES_MAX]),
            read => read,
        };
        match read {
            Err(Errno::NODATA | Errno::NOTSUP) => Ok(None),
            read => Ok(Some(read?)),
        }
    }

    /// Returns the permission bits that correspond to the ACL.
    fn mode(&self) -> u32 {
        let classes = [self.rights(OWNER), self.rights(MASK).or(self.rights(GROUP)), self.rights(OTHERS)];
        classes.iter().fold(0, |mode, rights| (mode << 3) | rights.unwrap_or(0))
    }

    /// Returns the rights of the entry with a tag. After a version of 4 bytes, each entry has a tag, rights and an id.
    fn rights(&self, tag: u16) -> Option<u32> {
        let entry =
            self.0.get(4..)?.as_chunks::<8>().0.iter().find(|entry| entry[..2] == tag.to_le_bytes())?;
        Some(u32::from(entry[2] & 7))
    }
}

/// Properties that a folder passes on to the files and folders that are created in it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Inheritance {
    /// Group of a folder with the setgid bit.
    pub(crate) group: Option<u32>,
    /// Default ACL.
    pub(crate) acl: Option<Acl>,
    /// Project quota.
    pub(crate) project: Option<u32>,
}

impl Inheritance {
    /// Reads the properties of a folder.
    pub(crate) fn of(folder: &Path) -> io::Result<Self> {
        let folder = OpenOptions::new().read(true).custom_flags(libc::O_DIRECTORY).open(folder)?;
        let facts = folder.metadata()?;
        Ok(Self {
            group: (facts.mode() & libc::S_ISGID != 0).then(|| facts.gid()),
            acl: Acl::read(|value| fgetxattr(&folder, DEFAULT, value))?,
            project: project_of(&folder),
        })
    }

    /// Returns the permission bits of a file that is created with `mode`. A default ACL takes the place of the umask.
    pub(crate) fn mode_of_new(&self, mode: u32, umask: u32) -> u32 {
        mode & self.acl.as_ref().map_or(!umask, Acl::mode)
    }
}

/// Access rules of a file.
#[derive(Debug)]
pub(crate) struct AccessRules {
    pub(crate) owner: u32,
    pub(crate) group: u32,
    pub(crate) mode: u32,
    pub(crate) acl: Option<Acl>,
}

impl AccessRules {
    /// Gives the rules to a file of this process that other users cannot reach yet. Only root can set another owner. If
    /// the group cannot be set, the file's group gets no more rights than other users have.
    pub(crate) fn give_to(&self, file: &File) -> io::Result<()> {
        let has_group =
            unless_refused(fchown(file, None, Some(self.group)))? || file.metadata()?.gid() == self.group;
        match &self.acl {
            Some(acl) => fsetxattr(file, ACCESS, &acl.0, XattrFlags::empty())?,
            None => unless_refused(fremovexattr(file, ACCESS).map_err(io::Error::from)).map(drop)?,
        }
        let mode = if has_group { self.mode } else { self.mode & (0o707 | ((self.mode & 7) << 3)) };
        unless_refused(file.set_permissions(Permissions::from_mode(mode)))?;
        unless_refused(fchown(file, Some(self.owner), None)).map(drop)
    }
}

/// Gives a new file the owner, the group, the permission bits and the ACL of the file that it is going to replace.
///
/// # Errors
/// The ACL cannot be read or stored, or a quota is used up.
pub fn take_over_access(new: &File, former: &File) -> io::Result<()> {
    let facts = former.metadata()?;
    let owner = facts.uid();
    let group = facts.gid();
    let mode = facts.mode() & 0o777;
    AccessRules { owner, group, mode, acl: Acl::of(former)? }.give_to(new)
}

/// Returns whether a change was made. It is no error if the process may not make it, or the file system cannot.
fn unless_refused(changed: io::Result<()>) -> io::Result<bool> {
    let refusals = [libc::EPERM, libc::EACCES, libc::EINVAL, libc::EOPNOTSUPP, libc::ENOSYS, libc::ENODATA];
    match changed {
        Err(error) if error.raw_os_error().is_some_and(|errno| refusals.contains(&errno)) => Ok(false),
        changed => changed.map(|()| true),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_acl_has_the_mode_of_its_mask_and_a_truncated_one_grants_nothing_more() {
        for seed in 0..500_u32 {
            let [owner, named, group, mask, others, has_mask] =
                [0, 3, 6, 9, 12, 15].map(|shift| (crc32fast::hash(&seed.to_le_bytes()) >> shift) & 7);
            let has_mask = has_mask > 1;
            let mut value = 2_u32.to_le_bytes().to_vec();
            for (tag, rights) in [(OWNER, owner), (2, named), (GROUP, group), (MASK, mask), (OTHERS, others)]
            {
                if has_mask || ![2, MASK].contains(&tag) {
                    value.extend((u32::from(tag) | (rights << 16)).to_le_bytes());
                    value.extend(seed.to_le_bytes());
                }
            }
            let acl = Acl(value);
            let middle = if has_mask { mask } else { group };
            assert_eq!(acl.mode(), (owner << 6) | (middle << 3) | others, "seed {seed}");
            let truncated = Acl(acl.0[..seed as usize % acl.0.len()].to_vec());
            let [denied, denied_by_truncated] =
                [acl, truncated].map(|acl| Acl::denied_to_group(Ok(Some(acl))));
            assert_eq!((denied, denied_by_truncated & denied), ((7 - group) << 3, denied), "seed {seed}");
        }
    }
}
