//! Reads the files of secrets, keys and certificates.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::env;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

use parking_lot::Mutex;

use crate::base::error::{Error, ErrorKind};
use crate::base::text;
use crate::daemon::home;
use crate::embed::token::admin_token;
use crate::shard::types::error::OpenError;

/// Largest file with secrets, keys or certificates. The bundle of all public authorities has less than 1 MiB.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Reads the file of a secret. A file that other users can read is refused, as is a text that is not a secret.
pub fn read(path: &Path) -> Result<String, Error> {
    read_with_token(path).map(|(text, _)| text)
}

/// Reads the file of a secret like `read`. Returns also the token for admin endpoints that is derived from the secret.
pub fn read_with_token(path: &Path) -> Result<(String, String), Error> {
    let bad = |why: &dyn std::fmt::Display| {
        Error::new(ErrorKind::Config, format!("secret {}: {why}", path.display()))
    };
    let text = text::decode(&read_private("secret", path)?).strict().map_err(|error| bad(&error))?;
    let token = admin_token(&text)
        .map_err(|error| bad(&if let OpenError::Secret { why } = error { why } else { error.to_string() }))?;
    Ok((text, token))
}

/// Reads a file that other users may not read.
pub fn read_private(what: &str, path: &Path) -> Result<Vec<u8>, Error> {
    let bad = |why: &dyn std::fmt::Display| {
        Error::new(ErrorKind::Config, format!("{what} {}: {why}", path.display()))
    };
    let path = home::expand(Path::new(""), path, env::var_os("HOME"))
        .ok_or_else(|| bad(&format!("it is not {}", home::NOT_EXPANDED)))?;
    let facts = fs::metadata(&path).map_err(|error| bad(&error))?;
    if !facts.is_file() && !facts.file_type().is_fifo() {
        return Err(bad(&"not a regular file or a pipe"));
    }
    let mode = facts.mode() & 0o777;
    let is_credential = env::var_os("CREDENTIALS_DIRECTORY").is_some_and(|folder| path.starts_with(folder));
    if !is_private(mode, facts.uid() == 0 || is_credential) {
        return Err(bad(&format!("others may read or write it (mode {mode:04o}); chmod 600 it")));
    }
    read_file_or_pipe(&path).map_err(|error| bad(&error))
}

/// Reads a file or a pipe that others may read, such as one with certificates.
pub fn read_public(path: &Path) -> Result<Vec<u8>, Error> {
    read_file_or_pipe(path).map_err(|error| Error::new(ErrorKind::Config, error).context(path.display()))
}

/// Reads a whole file or pipe, or refuses it for its size.
fn read_file_or_pipe(path: &Path) -> io::Result<Vec<u8>> {
    let bytes = read_beginning(path, FILE_BYTES_MAX + 1)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        let most = FILE_BYTES_MAX >> 20;
        return Err(io::Error::other(format!("the file exceeds the limit of {most} MiB; shorten it")));
    }
    Ok(bytes)
}

/// Reads the beginning of a file. A pipe gives its content once, so the process keeps that for every later call.
fn read_beginning(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    /// Content of each pipe, by its device and its inode.
    static PIPES: Mutex<BTreeMap<(u64, u64), Vec<u8>>> = Mutex::new(BTreeMap::new());
    let read = || {
        let mut bytes = Vec::new();
        File::open(path)?.take(bytes_max).read_to_end(&mut bytes).map(|_| bytes)
    };
    let facts = fs::metadata(path)?;
    if !facts.file_type().is_fifo() {
        return read();
    }
    let mut pipes = PIPES.lock();
    Ok(match pipes.entry((facts.dev(), facts.ino())) {
        Entry::Occupied(known) => known.get().clone(),
        Entry::Vacant(new) => new.insert(read()?).clone(),
    })
}

/// Whether a file of this mode may hold a secret. systemd's credentials and Kubernetes' volumes give a service the file
/// by its group, which may read it only. A service cannot change the mode of such a file.
fn is_private(mode: u32, is_provided: bool) -> bool {
    let others = if is_provided { 0o037 } else { 0o077 };
    mode & others == 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::blocking::new_file::create_flushed;

    #[test]
    fn a_file_that_a_service_gets_may_be_read_by_its_group_and_by_nobody_else() {
        for mode in [0o600, 0o400] {
            assert!(is_private(mode, false) && is_private(mode, true), "{mode:o}");
        }
        for mode in [0o440, 0o640] {
            assert!(!is_private(mode, false) && is_private(mode, true), "{mode:o}");
        }
        for mode in [0o444, 0o604, 0o660, 0o602] {
            assert!(!is_private(mode, false) && !is_private(mode, true), "{mode:o}");
        }
    }

    #[test]
    fn a_secret_in_utf_16_without_a_mark_is_refused_with_what_to_do() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("wide");
        create_flushed(&path, b"0\x000\x00", 0o600).expect("written");
        assert!(read(&path).expect_err("UTF-16").to_string().contains("save it as UTF-8"));
    }

    #[test]
    fn a_secret_that_is_too_short_is_refused_with_the_name_of_its_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("brief");
        create_flushed(&path, b"abc\n", 0o600).expect("written");
        let error = read(&path).expect_err("too short");
        assert_eq!(error.kind(), ErrorKind::Config);
        let message = error.to_string();
        assert!(message.contains("brief") && message.contains("characters"), "{message}");
        assert!(!message.contains("abc"), "{message}");
    }
}
