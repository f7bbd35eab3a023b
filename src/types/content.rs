//! Content of a put: bytes in memory, or a private file.

use std::fs::{File, OpenOptions};
use std::io::{self, IoSlice, Seek, SeekFrom, Write};

use super::change::ChangeError;
use crate::shard::{PrivateFile, PutContent};

/// Content of a put. Bytes, texts and a [`NewFile`] convert into it.
#[derive(Debug)]
pub struct Content(pub(crate) PutContent);

/// File that no reader sees until it is put. It is removed when the value is dropped, and after a crash.
///
/// Writes are not buffered. The put makes them durable, and no clone of the descriptor may write after that.
#[derive(Debug)]
pub struct NewFile {
    pub(crate) name: PrivateFile,
    file: File,
}

impl NewFile {
    pub(crate) fn open(name: PrivateFile) -> Result<Self, ChangeError> {
        match OpenOptions::new().read(true).write(true).open(name.path()) {
            Ok(file) => Ok(Self { name, file }),
            Err(error) => Err(ChangeError::Disk { why: format!("{}: {error}", name.path().display()) }),
        }
    }

    /// Closes the file, and returns its name.
    pub(crate) fn into_name(self) -> PrivateFile {
        self.name
    }

    /// Returns the file, which is open for reading and writing.
    #[must_use]
    pub fn as_file(&self) -> &File {
        &self.file
    }
}

impl Write for NewFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.file.write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Seek for NewFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}

impl From<NewFile> for Content {
    fn from(file: NewFile) -> Self {
        Self(PutContent::File(file.name))
    }
}

impl From<Vec<u8>> for Content {
    fn from(bytes: Vec<u8>) -> Self {
        Self(PutContent::Bytes(bytes))
    }
}

impl From<&[u8]> for Content {
    fn from(bytes: &[u8]) -> Self {
        bytes.to_vec().into()
    }
}

impl<const N: usize> From<&[u8; N]> for Content {
    fn from(bytes: &[u8; N]) -> Self {
        bytes.to_vec().into()
    }
}

impl From<String> for Content {
    fn from(text: String) -> Self {
        text.into_bytes().into()
    }
}

impl From<&str> for Content {
    fn from(text: &str) -> Self {
        text.as_bytes().into()
    }
}
