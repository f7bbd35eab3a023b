//! Creates a file under a temporary name.

use std::fs::{self, File};
use std::io;
use std::path::Path;

/// Creates an empty file. A file that has the name loses it, and keeps its content: after a power cut, the name may be
/// a link to another file (kernel-notes/fsync-and-rename.md).
pub(crate) fn create_anew(path: &Path) -> io::Result<File> {
    match File::create_new(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            fs::remove_file(path).and_then(|()| File::create_new(path))
        }
        created => created,
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn a_file_that_also_has_the_name_keeps_its_content() {
        let dir = tempfile::tempdir().expect("a directory");
        let (document, new) = (dir.path().join("document"), dir.path().join("new"));
        fs::write(&document, "earlier").expect("written");
        fs::hard_link(&document, &new).expect("linked");
        create_anew(&new).and_then(|mut file| file.write_all(b"later")).expect("written");
        assert_eq!(
            [document, new].map(|path| fs::read_to_string(path).expect("there")),
            ["earlier", "later"]
        );
    }
}
