//! Finds the content of one version of a segment on this disk, also after its path has got another file.

use std::ops::Range;

use crate::base::digest::{ChunkList, Kernel, VerifiedChunks, root_digest};
use crate::base::limits::{CLOSE_ASIDE_BYTES_MIN, INLINE_FILE_BYTES_MAX, IO_ALIGNMENT};
use crate::store::segment::digests::hash::SHORT_BYTES_MAX;
use crate::store::segment::digests::lanes::Lanes;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk::look::identity_of;
use crate::store::segment::disk_error::{Doing, failed_at};
use crate::store::segment::inventory::record::Record;
use crate::store::segment::path::{PRIVATE_FOLDER, RelativePath};
use crate::store::segment::want::Want;
use crate::uring::{Buffer, Errno, File};

use super::reader::ReadError;
use super::state::Files;

/// Length with which a file is opened for the page cache. An engine reads the same blocks again and again.
const NEVER_DIRECT: u64 = 0;

/// Open file with the content of a version.
#[derive(Debug)]
pub struct VersionFile {
    file: File,
    path: RelativePath,
    /// Identity of the file when it was verified.
    pub identity: Identity,
    /// Absolute paths at which the file may exist.
    pub places: Vec<String>,
}

impl Files {
    /// Opens the version's own file, or else that of another segment with the same content.
    ///
    /// `verified` is an identity with which the version's file was verified earlier. Without it, a file that has lost
    /// its record is hashed, because an engine may have written its next content into that very file.
    ///
    /// # Errors
    /// This disk does not have the content, or a disk operation fails.
    pub async fn open_version(
        &self,
        want: &Want,
        verified: Option<Identity>,
    ) -> Result<VersionFile, ReadError> {
        let own = self.base.inventory.record(want.id).filter(|record| record.root == want.root);
        if let Some(own) = &own
            && let Some(found) = self.open_recorded(own).await?
        {
            return Ok(found);
        }
        // A version gets its pin before it loses its name.
        let verified = own.as_ref().map(|own| own.identity).or(verified);
        if let Some(found) = Box::pin(self.open_pin(want, verified)).await? {
            return Ok(found);
        }
        if let Some(own) = &own {
            self.mark_suspect(own);
        }
        let twin = self.base.inventory.table().with_root(want.root).next().cloned();
        self.open_recorded(&twin.ok_or(ReadError::NotHeld)?).await?.ok_or(ReadError::NotHeld)
    }

    /// Returns the chunk list of an open version.
    ///
    /// # Errors
    /// The file is damaged, or a disk operation fails.
    pub async fn version_chunks(&self, want: &Want, open: &VersionFile) -> Result<VerifiedChunks, ReadError> {
        if let Some(chunks) = self.base.digests.read_list(want.version()).await {
            return Ok(chunks);
        }
        // The file may be that of another segment with the same content.
        let twin = self.base.inventory.table().with_root(want.root).next().map(Record::version);
        if let Some(twin) = twin.filter(|twin| twin.id != want.id)
            && let Some(chunks) = self.base.digests.read_list(twin).await
        {
            return Ok(chunks);
        }
        self.hash_version(want, &open.file).await
    }

    async fn hash_version(&self, want: &Want, file: &File) -> Result<VerifiedChunks, ReadError> {
        let tree =
            self.base.digests.tree(&(file.clone(), file.is_direct()), want.path.as_str(), want.len).await?;
        let expected = want.root;
        let found = tree.root;
        ChunkList::from(tree).verify(expected).map_err(|_| ReadError::Damaged { expected, found })
    }

    async fn open_recorded(&self, record: &Record) -> Result<Option<VersionFile>, ReadError> {
        let places = self.places_of(record.id, record.root).map(|(places, _)| places).unwrap_or_default();
        let opened = self.open_record(&Record { len: NEVER_DIRECT, ..record.clone() }, false).await?;
        let Some((file, _)) = opened else { return Ok(None) };
        let found = VersionFile::new(file, &record.path, places).await?;
        Ok(Some(found).filter(|found| found.identity == record.identity))
    }

    async fn open_pin(
        &self,
        want: &Want,
        verified: Option<Identity>,
    ) -> Result<Option<VersionFile>, ReadError> {
        if !self.pins.may_be_pinned(&want.version()) {
            return Ok(None);
        }
        let name = want.version().to_string();
        let opened = self.base.disk.open_best(&self.pins.folder, &name, NEVER_DIRECT, false).await?;
        let Some((file, _)) = opened else { return Ok(None) };
        let place = format!("{}/{PRIVATE_FOLDER}/pins/{name}", self.base.disk.options.private);
        let found = VersionFile::new(file, &want.path, vec![place]).await?;
        let is_known = self.base.inventory.table().known(want.id).is_some();
        let is_sound = match verified {
            // Rot does not change the identity.
            _ if self.base.inventory.is_suspect(want.id) => false,
            Some(identity) if identity == found.identity => true,
            _ if is_known || found.identity.bytes != want.len => false,
            _ => self.hash_version(want, &found.file).await.is_ok(),
        };
        Ok(is_sound.then_some(found))
    }
}

impl VersionFile {
    async fn new(file: File, path: &RelativePath, places: Vec<String>) -> Result<Self, ReadError> {
        let identity = identity_of(&file, path.as_str()).await?;
        Ok(Self::with_identity(file, path, identity, places))
    }

    pub(super) fn with_identity(
        file: File,
        path: &RelativePath,
        identity: Identity,
        places: Vec<String>,
    ) -> Self {
        if identity.bytes >= CLOSE_ASIDE_BYTES_MIN {
            file.close_aside();
        }
        Self { file, path: path.clone(), identity, places }
    }

    /// Returns whether a version is short, and yet so long that `read_short` saves time.
    pub(crate) fn is_short(want: &Want) -> bool {
        (INLINE_FILE_BYTES_MAX + 1..=SHORT_BYTES_MAX).contains(&want.len)
    }

    /// Appends the whole of a short version to `out`, which is hashed together with those of other reads. Returns false
    /// and appends nothing if the content is damaged.
    pub(crate) async fn read_short(
        &self,
        want: &Want,
        lanes: &Lanes,
        kernel: Kernel,
        out: &mut Vec<u8>,
    ) -> Result<bool, ReadError> {
        let mut content = if out.is_empty() { std::mem::take(out) } else { Vec::new() };
        self.read(0, 0..want.len as usize, &mut content).await?;
        let digested = lanes.digest(kernel, Buffer::of_vector(content), false).await;
        let (chunk, _, content) =
            digested.ok_or_else(|| failed_at(Doing::Read, &want.path, 0)(Errno::CANCELED))?;
        let is_sound = root_digest(want.len, &[chunk]) == want.root;
        match is_sound {
            true if out.is_empty() => *out = content.into_vector(),
            true => out.extend_from_slice(content.filled()),
            false => {}
        }
        Ok(is_sound)
    }

    /// Returns the open file.
    pub(crate) fn file(&self) -> &File {
        &self.file
    }

    /// Appends the bytes `part` of the chunk at `offset` to `out`. The bytes are not hashed. The kernel reads into
    /// `out` itself, which a dropped call leaves empty.
    ///
    /// # Errors
    /// The file has changed, or a disk operation fails. Nothing is appended then.
    pub async fn read(&self, offset: u64, part: Range<usize>, out: &mut Vec<u8>) -> Result<(), ReadError> {
        if self.file.is_direct() {
            return Box::pin(self.read_direct(offset, part, out)).await;
        }
        let span = out.len()..out.len() + part.len();
        let offset = offset + part.start as u64;
        out.resize(span.end, 0);
        let (read, buffer) =
            self.file.read_at(Buffer::of_vector(std::mem::take(out)), span.clone(), offset).await;
        *out = buffer.into_vector();
        self.check_read(read, part.len(), offset).await.inspect_err(|_| out.truncate(span.start))
    }

    async fn read_direct(&self, offset: u64, part: Range<usize>, out: &mut Vec<u8>) -> Result<(), ReadError> {
        let first = part.start / IO_ALIGNMENT * IO_ALIGNMENT;
        let span = part.end.next_multiple_of(IO_ALIGNMENT) - first;
        let offset = offset + first as u64;
        let (read, buffer) = self.file.read_at(Buffer::scratch(span), 0..span, offset).await;
        self.check_read(read, part.end - first, offset).await?;
        out.extend_from_slice(&buffer.memory()[part.start - first..part.end - first]);
        Ok(())
    }

    /// Checks that a read has returned the `needed` bytes, and that the file is unchanged.
    async fn check_read(
        &self,
        read: Result<usize, Errno>,
        needed: usize,
        offset: u64,
    ) -> Result<(), ReadError> {
        let count = read.map_err(failed_at(Doing::Read, &self.path, offset))?;
        let found = identity_of(&self.file, self.path.as_str()).await?;
        if found != self.identity || count < needed {
            return Err(ReadError::Changed { expected: self.identity, found: Some(found) });
        }
        Ok(())
    }
}
