//! Target file of `ringway fetch`. The content is written beside it, and replaces it in one step.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process;

use ringway::internal::landing::{Existing, Flushed, HostDisk, Names, UnnamedFile};
use ringway::internal::take_over_access;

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
    Beside(Replacement),
}

/// New file in the folder of the target.
struct Replacement {
    staging: UnnamedFile<HostDisk>,
    /// Path of the target without links.
    path: PathBuf,
    former: Option<File>,
}

impl<'a> Target<'a> {
    pub(super) fn new(path: &'a Path, appends: bool) -> Self {
        Self { path, appends, opened: None }
    }

    /// Makes the content durable under the target's name.
    pub(super) fn finish(mut self) -> io::Result<()> {
        let finished = self.take_opened().and_then(|opened| match opened {
            Opened::Itself(file) if file.metadata()?.is_file() => file.sync_all(),
            Opened::Itself(_) => Ok(()),
            Opened::Beside(replacement) => replacement.land(),
        });
        finished.map_err(|error| self.named(error))
    }

    fn opened(&mut self) -> io::Result<&mut Opened> {
        let opened = self.take_opened()?;
        Ok(self.opened.insert(opened))
    }

    fn take_opened(&mut self) -> io::Result<Opened> {
        self.opened.take().map_or_else(|| self.open(), Ok)
    }

    fn open(&self) -> io::Result<Opened> {
        let mut options = OpenOptions::new();
        options.create(true).mode(0o600).write(true).append(self.appends).truncate(!self.appends);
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
        match Replacement::new(path, former) {
            Err(error) if exists && is_fixed(&error) => {
                warn_in_place(self.path, &error);
                options.open(self.path).map(Opened::Itself)
            }
            replacement => replacement.map(Opened::Beside),
        }
    }

    fn named(&self, error: io::Error) -> io::Error {
        ringway::Error::from(error).context(self.path.display()).into()
    }
}

impl Write for Target<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.opened().and_then(|opened| match opened {
            Opened::Itself(file) => file.write(bytes),
            Opened::Beside(replacement) => replacement.staging.file.write(bytes),
        });
        written.map_err(|error| self.named(error))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Replacement {
    fn new(path: PathBuf, former: Option<File>) -> io::Result<Self> {
        let random = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), process::id());
        let temporary = path.with_file_name(format!(".ringway-fetch-{random:016x}"));
        // Nobody else may read the content, unless it gets the access rights of a former file.
        let staging = UnnamedFile::create(&mut HostDisk::default(), temporary, 0o600)?;
        Ok(Self { staging, path, former })
    }

    fn land(self) -> io::Result<()> {
        if let Some(former) = &self.former {
            take_over_access(&self.staging.file, former)?;
        }
        let Flushed { name, file } = self.staging.flush()?;
        let mut disk = HostDisk::default();
        let mut names = Names::in_known_folders();
        let renamed = names.give(&mut disk, name, &self.path, Existing::Replace);
        if let Err(error) = &renamed
            && is_fixed(error)
            && let Some(former) = self.former
        {
            warn_in_place(&self.path, error);
            return overwrite(former, file);
        }
        renamed?;
        // A user may have the right to write to a folder, and not to open it.
        let opened = File::open(self.path.parent().unwrap_or(&self.path));
        if opened.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied) {
            return Ok(());
        }
        names.flush(&mut disk).map_err(|failed| failed.error)
    }
}

/// Gives a file the content of another one, durably.
fn overwrite(mut former: File, mut new: File) -> io::Result<()> {
    new.rewind()?;
    let bytes = io::copy(&mut new, &mut former)?;
    former.set_len(bytes)?;
    former.sync_all()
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

/// Returns whether an error says that no other file can get the name: the folder is closed, or the file is mounted.
fn is_fixed(error: &io::Error) -> bool {
    [ErrorKind::PermissionDenied, ErrorKind::ReadOnlyFilesystem, ErrorKind::ResourceBusy]
        .contains(&error.kind())
}

fn warn_in_place(path: &Path, error: &io::Error) {
    tracing::warn!(path = %path.display(), %error, "the file cannot be replaced in one step; it is overwritten");
}
