//! Target file of `ringway fetch`. The content is written beside it, and replaces it in one step.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Seek, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process;

use ringway::internal::take_over_access;
use rustix::fs::{AtFlags, CWD, linkat};

/// Number of links that the kernel follows in one path.
const LINKS_MAX: usize = 40;

/// File for the content. It is opened at the first verified byte, so a fetch that gets none leaves it as it was.
pub(super) struct Target<'a> {
    path: &'a Path,
    /// Whether the content continues the file.
    appends: bool,
    opened: Option<Opened>,
}

enum Opened {
    /// The content goes to the target itself, which is appended to, or is a device or a pipe.
    Itself(File),
    /// The content goes to a new file.
    Beside(Draft),
}

/// New file in the folder of the target. Where it can, it has no name before it is complete, so a kill leaves nothing.
struct Draft {
    file: File,
    /// Path of the target without links.
    path: PathBuf,
    temporary: PathBuf,
    is_named: bool,
    former: Option<File>,
}

impl<'a> Target<'a> {
    pub(super) fn new(path: &'a Path, appends: bool) -> Self {
        Self { path, appends, opened: None }
    }

    /// Makes the content durable under the target's name.
    pub(super) fn finish(mut self) -> io::Result<()> {
        let finished = self.opened().and_then(|opened| match opened {
            Opened::Itself(file) if file.metadata()?.is_file() => file.sync_all(),
            Opened::Itself(_) => Ok(()),
            Opened::Beside(draft) => draft.replace(),
        });
        finished.map_err(|error| self.named(&error))
    }

    fn opened(&mut self) -> io::Result<&mut Opened> {
        let opened = self.opened.take().map_or_else(|| self.open(), Ok)?;
        Ok(self.opened.insert(opened))
    }

    fn open(&self) -> io::Result<Opened> {
        let mut options = OpenOptions::new();
        options.create(true).write(true).append(self.appends).truncate(!self.appends);
        let is_special = fs::metadata(self.path).is_ok_and(|facts| !facts.is_file());
        let Some(path) = resolve(self.path).filter(|_| !self.appends && !is_special) else {
            return options.open(self.path).map(Opened::Itself);
        };
        // A file that the user may not write is not replaced either.
        let former = match OpenOptions::new().write(true).open(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            opened => Some(opened?),
        };
        let exists = former.is_some();
        match Draft::new(path, former) {
            Err(error) if exists && is_fixed(&error) => {
                warn_in_place(self.path, &error);
                options.open(self.path).map(Opened::Itself)
            }
            draft => draft.map(Opened::Beside),
        }
    }

    fn named(&self, error: &io::Error) -> io::Error {
        io::Error::new(error.kind(), format!("{}: {error}", self.path.display()))
    }
}

impl Write for Target<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.opened().and_then(|opened| match opened {
            Opened::Itself(file) | Opened::Beside(Draft { file, .. }) => file.write(bytes),
        });
        written.map_err(|error| self.named(&error))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Draft {
    fn new(path: PathBuf, former: Option<File>) -> io::Result<Self> {
        let random = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), process::id());
        let temporary = path.with_file_name(format!(".ringway-fetch-{random:016x}"));
        let mut options = OpenOptions::new();
        options.read(true).write(true).mode(if former.is_some() { 0o600 } else { 0o666 });
        let (file, is_named) = match options.clone().custom_flags(libc::O_TMPFILE).open(folder_of(&path)) {
            Ok(file) if descriptor_path(&file).exists() => (file, false),
            Ok(_) | Err(_) => (options.create_new(true).open(&temporary)?, true),
        };
        Ok(Self { file, path, temporary, is_named, former })
    }

    fn replace(&mut self) -> io::Result<()> {
        if let Some(former) = &self.former {
            take_over_access(&self.file, former)?;
        }
        if !self.is_named {
            linkat(CWD, descriptor_path(&self.file), CWD, &self.temporary, AtFlags::SYMLINK_FOLLOW)?;
            self.is_named = true;
        }
        self.file.sync_all()?;
        match (fs::rename(&self.temporary, &self.path), &mut self.former) {
            (Ok(()), _) => self.is_named = false,
            (Err(error), Some(former)) if is_fixed(&error) => {
                warn_in_place(&self.path, &error);
                self.file.rewind()?;
                let bytes = io::copy(&mut self.file, former)?;
                return former.set_len(bytes).and_then(|()| former.sync_all());
            }
            (Err(error), _) => return Err(error),
        }
        match File::open(folder_of(&self.path)) {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(()),
            folder => folder?.sync_all(),
        }
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if self.is_named {
            let _stays = fs::remove_file(&self.temporary);
        }
    }
}

/// Follows the links of a path whose file need not exist. Returns `None` for a path that names no file in a folder, or
/// that names an open descriptor, as `/dev/stdout` does.
fn resolve(path: &Path) -> Option<PathBuf> {
    let mut path = std::path::absolute(path).ok()?;
    for _ in 0..LINKS_MAX {
        let folder = fs::canonicalize(path.parent()?).ok().filter(|folder| !folder.starts_with("/proc"))?;
        let name = path.file_name().filter(|_| !path.as_os_str().as_encoded_bytes().ends_with(b"/"))?;
        match fs::read_link(&path) {
            Ok(target) => path = folder.join(target),
            Err(_) => return Some(folder.join(name)),
        }
    }
    None
}

fn folder_of(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

fn descriptor_path(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

/// Returns whether an error says that no other file can get the name: the folder is closed, or the file is mounted.
fn is_fixed(error: &io::Error) -> bool {
    [ErrorKind::PermissionDenied, ErrorKind::ReadOnlyFilesystem, ErrorKind::ResourceBusy]
        .contains(&error.kind())
}

fn warn_in_place(path: &Path, error: &io::Error) {
    tracing::warn!(path = %path.display(), %error, "the file cannot be replaced in one step; it is overwritten");
}
