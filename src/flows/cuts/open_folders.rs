//! Folders that stay open during one pass over many files, so that a call on a file is one system call.

use std::collections::VecDeque;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;

/// A step uses at most two folders, and a pass takes its files folder by folder.
const FOLDERS_MAX: usize = 4;

/// Open folders, the last used one first. Between two passes there is none, so a disk can be unmounted.
#[derive(Default, Debug)]
pub(super) struct OpenFolders(Option<VecDeque<OpenFolder>>);

#[derive(Debug)]
struct OpenFolder {
    is_private: bool,
    path: String,
    descriptor: Arc<OwnedFd>,
}

impl OpenFolders {
    /// Begins or ends a pass.
    pub(super) fn keep(&mut self, keeps: bool) {
        self.0 = keeps.then(VecDeque::new);
    }

    /// Returns a folder. Calls `open` unless this pass has done so before.
    pub(super) fn get(
        &mut self,
        is_private: bool,
        path: &str,
        open: impl FnOnce() -> io::Result<OwnedFd>,
    ) -> io::Result<Arc<OwnedFd>> {
        let Some(all) = &mut self.0 else { return open().map(Arc::new) };
        let found = all.iter().position(|one| one.is_private == is_private && one.path == path);
        let folder = match found.and_then(|at| all.remove(at)) {
            Some(folder) => folder,
            None => OpenFolder { is_private, path: path.to_owned(), descriptor: Arc::new(open()?) },
        };
        let descriptor = Arc::clone(&folder.descriptor);
        all.truncate(FOLDERS_MAX - 1);
        all.push_front(folder);
        Ok(descriptor)
    }

    /// Closes the folders at and below a path that the pass renames or removes.
    pub(super) fn forget(&mut self, is_private: bool, path: &str) {
        let is_gone = |one: &OpenFolder| {
            one.is_private == is_private
                && one.path.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        if let Some(all) = &mut self.0 {
            all.retain(|one| !is_gone(one));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    #[test]
    fn a_pass_opens_a_folder_once_and_keeps_only_the_last_ones() {
        let mut folders = OpenFolders::default();
        let opens = |folders: &mut OpenFolders, is_private: bool, path: &str| {
            let mut has_opened = false;
            let open = || {
                has_opened = true;
                File::open("/").map(OwnedFd::from)
            };
            folders.get(is_private, path, open).expect("opened");
            has_opened
        };
        assert!(opens(&mut folders, false, "a") && opens(&mut folders, false, "a"), "no pass has begun");
        folders.keep(true);
        assert!(opens(&mut folders, false, "a") && opens(&mut folders, true, "a"));
        for number in 0..FOLDERS_MAX {
            assert!(opens(&mut folders, false, &number.to_string()) && !opens(&mut folders, false, "a"));
        }
        assert!(opens(&mut folders, true, "a"));
    }
}
