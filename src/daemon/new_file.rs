//! Writes the small files in which the program keeps its own state.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Creates a file under a temporary name. A file that has this name is left unchanged, because it may have other names
/// too (kernel-notes/fsync-and-rename.md).
pub(crate) fn write_anew(path: &Path, content: &[u8], mode: u32) -> io::Result<File> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let mut file = File::options().write(true).create_new(true).mode(mode).open(path)?;
    file.write_all(content).map(|()| file)
}

/// Gives a file other content. After a power cut, the file has its former content or this one.
pub(crate) fn replace_durably(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let new = path.with_extension("new");
    write_anew(&new, content, mode)?.sync_all()?;
    fs::rename(&new, path)?;
    path.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_also_has_the_temporary_name_keeps_its_content() {
        let dir = tempfile::tempdir().expect("a directory");
        let (segment, state) = (dir.path().join("segment"), dir.path().join("state"));
        fs::write(&segment, "data").expect("written");
        fs::hard_link(&segment, state.with_extension("new")).expect("linked");
        replace_durably(&state, b"state", 0o600).expect("replaced");
        assert_eq!([segment, state].map(|path| fs::read_to_string(path).expect("there")), ["data", "state"]);
    }
}
