//! Permissions of the files that a store gives a final name.
//!
//! A node's segments without attributes have mode 0600, objects 0400, and `staging/` has 0700.
//! The destination of a pull is for other users too, and follows cp(1):
//! - A new file or folder has the mode of its original, less the umask. It inherits from its folder.
//! - An update keeps the mode, the owner, the group and the ACL of the older file.
//!
//! A file inherits when it is created, and a rename changes nothing. So a file is created in its final folder if that
//! passes on something else than `staging/`. See kernel-notes/inheritance.md.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::rc::Rc;

use crate::base::ids::SegmentId;
use crate::base::limits::PAGE_ENTRIES_MAX;
use crate::base::log_target;
use crate::store::segment::path::{PRIVATE_FOLDER, parent_folder};
use crate::store::segment::want::Want;
use crate::uring::{AccessRules, Acl, Dir, Errno, File, FileKind, Inheritance};

use super::state::Permissions;

/// Returns the permission bits of an original: of a file by its id, or of a folder by its path.
type Originals = (Box<dyn Fn(SegmentId) -> Option<u32>>, Box<dyn Fn(&str) -> Option<u32>>);

/// State of a store whose files get their permissions as copies do.
pub(super) struct Modes {
    umask: u32,
    staging: Rc<Inheritance>,
    /// Inheritance of the final folders that were looked at.
    folders: RefCell<BTreeMap<String, Rc<Inheritance>>>,
    originals: RefCell<Option<Originals>>,
}

impl Permissions {
    /// Makes new files and folders get their permissions by this mask, and learns what `staging/` passes on.
    pub(in crate::store::segment) fn set_umask(&self, umask: u32) {
        let path = Path::new(&self.disk.options.private).join(PRIVATE_FOLDER).join("staging");
        let staging = Rc::new(Inheritance::of(&path).unwrap_or_default());
        self.modes.get_or_init(|| Modes {
            umask,
            staging,
            folders: RefCell::default(),
            originals: RefCell::default(),
        });
    }

    /// Sets the functions that return the modes of the originals of new files and folders. The defaults are 0600 and
    /// 0700. The call has no effect before `follow_umask`.
    pub fn find_modes_by(
        &self,
        of_file: impl Fn(SegmentId) -> Option<u32> + 'static,
        of_folder: impl Fn(&str) -> Option<u32> + 'static,
    ) {
        if let Some(modes) = self.modes.get() {
            modes.originals.replace(Some((Box::new(of_file), Box::new(of_folder))));
        }
    }

    /// Returns the mode with which a staging file is created. For most files that is their final one.
    pub(in crate::store::segment) fn staged_mode(&self, id: SegmentId) -> u32 {
        let is_new = || !self.occupied.borrow().contains(&id) && self.attributes_of(id).is_none();
        self.modes.get().filter(|_| is_new()).map_or(0o600, |modes| modes.of_file(id))
    }

    /// Returns whether a file that is created in `staging/` inherits the same as in its final folder.
    pub(in crate::store::segment) fn inherits_in_staging(&self, want: &Want) -> bool {
        let root = &self.disk.options.segments_root;
        self.modes.get().is_none_or(|modes| {
            modes.inheritance(root, want.path.folder()).is_ok_and(|found| found == modes.staging)
        })
    }

    /// Sets the permissions of a staged file, which has the access `staged` and is about to get a name in `folder`.
    pub(in crate::store::segment) async fn set_access(
        &self,
        want: &Want,
        file: &File,
        is_resumed: bool,
        staged: Access,
        folder: &Dir,
    ) -> Result<(), Errno> {
        let Some(modes) = self.modes.get() else { return Ok(()) };
        let name = want.path.name();
        let is_occupied = self.occupied.borrow().contains(&want.id);
        let older = if is_occupied { folder.stat_name(name).await.ok() } else { None };
        let older = older.filter(|older| older.kind == FileKind::Regular);
        let inherited = modes.inheritance(&self.disk.options.segments_root, want.path.folder())?;
        let given = self.attributes_of(want.id).map(|attributes| attributes.mode_of_copy());
        let (owner, group) = match older {
            Some(older) => (older.owner, older.group),
            None => (staged.owner, inherited.group.unwrap_or(staged.group)),
        };
        let (mode, acl) = match (given, older) {
            (None, Some(older)) => {
                let path = Path::new(&self.disk.options.segments_root).join(want.path.as_str());
                // The bits of the group may be the mask of an ACL that cannot be read.
                Acl::at(&path).map_or((older.mode & 0o707, None), |acl| (older.mode & 0o777, acl))
            }
            (None, None) => {
                (inherited.mode_of_new(modes.of_file(want.id), modes.umask), inherited.acl.clone())
            }
            (Some(mode), _) => (mode, inherited.acl.clone()),
        };
        // An earlier pull may have staged the content for another folder.
        if is_resumed || acl != inherited.acl || (owner, group) != (staged.owner, staged.group) {
            return Ok(AccessRules { owner, group, mode, acl }.give_to(&file.duplicate()?)?);
        }
        if mode != given.unwrap_or(staged.mode)
            && let Err(errno) = file.set_mode(mode, None).await
        {
            tracing::debug!(target: log_target::SEGMENT, name, %errno, "the file system takes no mode");
        }
        Ok(())
    }

    /// Opens the folder with this path, which is in `above`, and makes it if it is absent.
    pub(in crate::store::segment) async fn make_one(&self, above: &Dir, path: &str) -> Result<Dir, Errno> {
        let name = path.rsplit_once('/').map_or(path, |(_, name)| name);
        let Some(modes) = self.modes.get() else { return above.make_dir(name).await };
        let original = modes.originals.borrow().as_ref().and_then(|(_, of_folder)| of_folder(path));
        above.make_dir_with_mode(name, original.unwrap_or(0) | 0o700).await
    }
}

impl Modes {
    fn of_file(&self, id: SegmentId) -> u32 {
        self.originals.borrow().as_ref().and_then(|(of_file, _)| of_file(id)).unwrap_or(0o600) & 0o777
    }

    /// Returns what a folder passes on. A missing folder is going to pass on the same as the folder above it.
    fn inheritance(&self, root: &str, folder: &str) -> io::Result<Rc<Inheritance>> {
        let mut known = self.folders.borrow_mut();
        if let Some(found) = known.get(folder) {
            return Ok(Rc::clone(found));
        }
        if known.len() >= PAGE_ENTRIES_MAX {
            known.clear();
        }
        let look = |at: &str| match known.get(at) {
            Some(found) => Some(Ok(Rc::clone(found))),
            None => match Inheritance::of(&Path::new(root).join(at)) {
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => None,
                found => Some(found.map(Rc::new)),
            },
        };
        let nearest = upwards(folder).find_map(|at| Some(look(at)?.map(|found| (at, found))));
        let (at, found) = nearest.transpose()?.unwrap_or_default();
        known.extend([at, folder].map(|path| (path.to_owned(), Rc::clone(&found))));
        Ok(found)
    }
}

/// Owner, group and mode of a file.
#[derive(Clone, Copy, Default)]
pub(in crate::store::segment) struct Access {
    pub(in crate::store::segment) owner: u32,
    pub(in crate::store::segment) group: u32,
    pub(in crate::store::segment) mode: u32,
}

/// Returns a folder and those above it, up to the root.
pub(in crate::store::segment) fn upwards(folder: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(folder), |at| (!at.is_empty()).then(|| parent_folder(at)))
}
