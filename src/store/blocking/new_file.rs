//! Creates and replaces files by blocking calls. A `mode` is that of open(2), so the umask applies.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;

use super::host_disk::HostDisk;
use super::landing::{have_directory, replace_file};
use crate::base::log_target;

/// Creates an empty file. A file that has the name loses it, and keeps its content: after a power cut, the name may be
/// a link to another file (kernel-notes/fsync-and-rename.md).
fn create_anew(path: &Path, mode: u32) -> io::Result<File> {
    match create_new(path, mode) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            fs::remove_file(path).and_then(|()| create_new(path, mode))
        }
        created => created,
    }
}

/// Creates a file as `create_anew` does, and writes its content without a flush.
pub fn write_anew(path: &Path, content: &[u8], mode: u32) -> io::Result<File> {
    let mut file = create_anew(path, mode)?;
    file.write_all(content).map(|()| file)
}

/// Creates a file that does not exist yet, and flushes its content. The folder is not flushed.
pub fn create_flushed(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let mut file = create_new(path, mode)?;
    file.write_all(content)?;
    file.sync_all()
}

/// Gives a file other content. After a power cut, the file has its former content or this one.
pub fn replace_durably(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let mut disk = HostDisk::default();
    let temporary = path.with_extension("new");
    let mut names = replace_file(&mut disk, path, &temporary, mode, |file| file.write_all(content))?;
    names.flush(&mut disk).map_err(|failed| failed.error)
}

/// Writes a file under a temporary name, flushes it, and renames it to `path`. The folder is not flushed.
pub fn replace_flushed(
    path: &Path,
    temporary: &Path,
    mode: u32,
    write: impl FnOnce(&mut File) -> io::Result<()>,
) -> io::Result<()> {
    replace_file(&mut HostDisk::default(), path, temporary, mode, write).map(drop)
}

/// Creates a directory for copies whose own directory may have been private. An empty one that exists is closed to
/// other users too, where its owner and its file system allow that. A directory with entries is as its user wants it.
pub fn have_private_directory(directory: &Path) -> io::Result<()> {
    have_directory(&mut HostDisk::default(), directory)?;
    if fs::read_dir(directory)?.next().is_none() {
        close_folder(directory);
    }
    Ok(())
}

/// Takes the rights of other users to a folder away, where its owner and its file system allow that.
pub(crate) fn close_folder(folder: &Path) {
    let closed = |facts: fs::Metadata| fs::Permissions::from_mode(facts.permissions().mode() & !0o077);
    if let Err(error) = fs::metadata(folder).and_then(|facts| fs::set_permissions(folder, closed(facts))) {
        tracing::warn!(
            target: log_target::COPY, %error, folder = %folder.display(), "the folder stays open to other users"
        );
    }
}

/// Makes the names in a folder durable.
pub fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

fn create_new(path: &Path, mode: u32) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(mode).open(path)
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_file_that_also_has_the_name_keeps_its_content() {
        let dir = tempfile::tempdir().expect("a directory");
        let document = dir.path().join("document");
        let new = dir.path().join("new");
        fs::write(&document, "earlier").expect("written");
        fs::hard_link(&document, &new).expect("linked");
        write_anew(&new, b"later", 0o666).expect("written");
        assert_eq!(
            [document, new].map(|path| fs::read_to_string(path).expect("there")),
            ["earlier", "later"]
        );
    }

    #[test]
    fn a_file_that_also_has_the_temporary_name_keeps_its_content() {
        let dir = tempfile::tempdir().expect("a directory");
        let segment = dir.path().join("segment");
        let state = dir.path().join("state");
        fs::write(&segment, "data").expect("written");
        fs::hard_link(&segment, state.with_extension("new")).expect("linked");
        replace_durably(&state, b"state", 0o600).expect("replaced");
        assert_eq!([segment, state].map(|path| fs::read_to_string(path).expect("there")), ["data", "state"]);
    }
}
