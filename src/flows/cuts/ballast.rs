//! Allocated files from which a cut gets its records on a full disk. Only a committed cut frees what the engine has
//! deleted. A file is renamed into use, because an engine that retries would take its blocks (decision D44).

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use crate::store::blocking::new_file::write_anew;

/// Private folder of the files, their number, and the size of each.
const FOLDER: &str = "cuts/ballast";
const FILES: usize = 16;
const FILE_BYTES: usize = 64 << 10;
/// Free space below which no file is made.
const FREE_MIN: u64 = 8 << 20;

/// Makes the missing files if there is room.
pub(super) fn fill(private: &Path) -> io::Result<()> {
    let folder = private.join(FOLDER);
    let missing = (0..FILES).map(|number| folder.join(number.to_string())).filter(|path| !is_whole(path));
    for path in missing {
        let space = rustix::fs::statvfs(private)?;
        if space.f_bavail.saturating_mul(space.f_frsize) < FREE_MIN {
            break;
        }
        fs::create_dir_all(&folder)?;
        // After a power cut, the name may lead to a record.
        write_anew(&path, &vec![0xb5; FILE_BYTES], 0o600)?;
    }
    Ok(())
}

/// Frees the blocks for this number of bytes.
pub(super) fn release(private: &Path, bytes: usize) -> io::Result<()> {
    files(private).take(bytes.div_ceil(FILE_BYTES)).try_for_each(fs::remove_file)
}

/// Gives a file this content, and returns its path below the private folder.
pub(super) fn take(private: &Path, bytes: &[u8]) -> io::Result<String> {
    release(private, bytes.len().saturating_sub(FILE_BYTES))?;
    let path = files(private).next().ok_or(io::ErrorKind::StorageFull)?;
    let file = File::options().write(true).open(&path)?;
    file.write_all_at(bytes, 0).and_then(|()| file.set_len(bytes.len() as u64))?;
    Ok(format!("{FOLDER}/{}", path.file_name().unwrap_or_default().display()))
}

fn files(private: &Path) -> impl Iterator<Item = PathBuf> {
    let folder = private.join(FOLDER);
    (0..FILES).map(move |number| folder.join(number.to_string())).filter(|path| is_whole(path))
}

fn is_whole(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|found| (found.len(), found.nlink()) == (FILE_BYTES as u64, 1))
}
