//! Content of a put: bytes in memory, a private file, or a stream.

use std::fs::{File, OpenOptions};
use std::io::{self, IoSlice, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::{fs, mem};

use super::change::ChangeError;
use super::reply::Replier;
use super::written_sum::WrittenSum;
use crate::base::log_target;
use crate::uring::MailSender;

/// Content of a put. Bytes, texts, a [`NewFile`] and a reference to a [`PutStream`](crate::PutStream) convert
/// into it.
#[derive(Debug)]
pub struct Content(pub(crate) PutContent);

/// File that no reader sees until it is put. It is removed when the value is dropped, and after a crash.
///
/// Writes are not buffered. The put makes them durable, and no clone of the descriptor may write after that.
///
/// The put fails if the disk has changed the written bytes. That check ends with [`as_file`](Self::as_file).
#[derive(Debug)]
pub struct NewFile {
    pub(crate) name: PrivateFile,
    file: File,
    /// Offset of the next write.
    position: u64,
    /// Checksum of the written bytes, and whether these are known to be the whole file.
    sum: WrittenSum,
    is_summed: AtomicBool,
}

impl NewFile {
    pub(crate) fn open(name: PrivateFile) -> Result<Self, ChangeError> {
        match OpenOptions::new().read(true).write(true).open(name.path()) {
            Ok(file) => Ok(Self {
                name,
                file,
                position: 0,
                sum: WrittenSum::default(),
                is_summed: AtomicBool::new(true),
            }),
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
        self.is_summed.store(false, Ordering::Relaxed);
        &self.file
    }
}

impl Write for NewFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        if !*self.is_summed.get_mut() {
            return self.file.write_vectored(slices);
        }
        let wanted: usize = slices.iter().map(|slice| slice.len()).sum();
        let mut before = vec![0; self.sum.overlap(self.position, wanted)];
        self.file.read_exact_at(&mut before, self.position)?;
        let count = self.file.write_vectored(slices)?;
        let mut done = 0;
        for slice in slices {
            let written = &slice[..slice.len().min(count - done)];
            self.sum.write(self.position, before.get(done..).unwrap_or_default(), written);
            self.position += written.len() as u64;
            done += written.len();
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Seek for NewFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.position = self.file.seek(to)?;
        Ok(self.position)
    }
}

impl From<NewFile> for Content {
    fn from(mut file: NewFile) -> Self {
        file.name.arrival = file.is_summed.into_inner().then_some(file.sum.crc());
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

/// Content of a put.
pub(crate) enum PutContent {
    Bytes(Vec<u8>),
    File(PrivateFile),
    Streamed(Arc<OpenStream>),
    /// A stream that may lack bytes. Its commit is refused with this reason.
    Incomplete {
        why: String,
    },
}

/// Stream that runs on a core of the node. It ends when this value is dropped.
pub(crate) struct OpenStream {
    pub(crate) id: StreamName,
    /// Folder of the shard's private files, which tells the shard and the node.
    pub(crate) folder: String,
    /// Bytes that the put appends, unless an earlier put has ended the content.
    pub(crate) last_piece: OnceLock<Arc<Vec<u8>>>,
    /// Mailbox of the core that runs the stream.
    pub(crate) writes: MailSender<StreamWrite>,
    /// Mailbox of the shard's core, which keeps the stream for as long as this sender exists.
    pub(crate) _held: MailSender<StreamWrite>,
}

/// Random name by which a commit finds its stream.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StreamName(pub(crate) [u8; 16]);

/// Bytes that a writer has given away.
pub(crate) type Piece = Box<dyn AsRef<[u8]> + Send>;

/// Next bytes of a stream.
pub(crate) struct StreamWrite {
    pub(crate) pieces: Vec<Piece>,
    pub(crate) replier: Replier<Result<(), ChangeError>>,
}

/// Name of a private file. Dropping the value removes the file.
#[derive(Debug)]
pub(crate) struct PrivateFile {
    pub(crate) folder: String,
    pub(crate) name: String,
    /// CRC-32 of the content before it went to the disk. The pass that digests the content compares it.
    pub(crate) arrival: Option<u32>,
}

/// Logs damage to a private file in this folder. Returns the error for its put.
pub(crate) fn report_damage(folder: &str) -> ChangeError {
    tracing::error!(
        target: log_target::TYPES,
        folder,
        "the disk has lost or changed bytes of a put, which fails; check this disk"
    );
    let why = "the node's disk has lost or changed bytes since they arrived; send the whole object again";
    ChangeError::Disk { why: why.to_owned() }
}

impl PutContent {
    pub(crate) fn memory_bytes(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::File(_) | Self::Streamed(_) | Self::Incomplete { .. } => 0,
        }
    }
}

impl std::fmt::Debug for PutContent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Bytes(bytes) => write!(f, "{} bytes", bytes.len()),
            Self::File(file) => write!(f, "{}", file.path().display()),
            Self::Streamed(_) => f.write_str("a stream"),
            Self::Incomplete { .. } => f.write_str("an incomplete stream"),
        }
    }
}

impl PrivateFile {
    pub(crate) fn path(&self) -> PathBuf {
        Path::new(&self.folder).join(&self.name)
    }

    /// Returns the name, which the caller has to remove. A core does that without blocking.
    pub(crate) fn into_name(mut self) -> String {
        mem::take(&mut self.name)
    }
}

impl Drop for PrivateFile {
    fn drop(&mut self) {
        if !self.name.is_empty()
            && let Err(error) = fs::remove_file(self.path())
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(
                target: log_target::TYPES,
                %error,
                name = %self.name,
                "the private file of a put is removed at the next start"
            );
        }
    }
}
