//! Verifies the content of a restored object while it arrives. A large one goes to the holders meanwhile.

use std::io::{self, Read};

use crate::base::ids::Digest;
use crate::base::limits::CHUNK_BYTES;
use crate::handles::piece_stream::PieceStream;
use crate::handles::shard::Shard;
use crate::shard::types::buckets::BucketVersion;
use crate::shard::types::change::ChangeError;
use crate::shard::types::content::Content;
use crate::store::blocking::digests::RootHasher;

/// Size up to which a content waits in memory, so that it shares the flushes of its batch.
pub(super) const MEMORY_BYTES_MAX: u64 = 4 << 20;

/// Content that is arriving. Dropping the value discards it on all nodes.
pub(crate) struct Incoming {
    root: String,
    expected_bytes: u64,
    received_bytes: u64,
    hasher: RootHasher,
    sink: Sink,
}

/// Content that has the size and the root of its version. Only [`Incoming::finish`] makes one.
pub(crate) struct Payload {
    pub(super) root: Digest,
    sink: Sink,
}

enum Sink {
    Memory(Vec<u8>),
    Stream(PieceStream),
}

/// Reason why a reader has given no payload.
pub(crate) enum LoadError {
    Read(io::Error),
    /// The bytes are not those of the version.
    Damaged,
    /// The shard does not take the bytes.
    Write(ChangeError),
}

impl Incoming {
    pub(crate) async fn begin(shard: &Shard, version: &BucketVersion) -> Result<Self, ChangeError> {
        let sink = match version.bytes {
            bytes @ ..=MEMORY_BYTES_MAX => Sink::Memory(Vec::with_capacity(bytes as usize)),
            bytes => Sink::Stream(PieceStream::begin(shard, Some(bytes)).await?),
        };
        Ok(Self {
            root: version.root.clone(),
            expected_bytes: version.bytes,
            received_bytes: 0,
            hasher: RootHasher::default(),
            sink,
        })
    }

    /// Adds the next bytes.
    pub(crate) async fn write(
        &mut self,
        piece: impl AsRef<[u8]> + Send + 'static,
    ) -> Result<(), ChangeError> {
        self.received_bytes += piece.as_ref().len() as u64;
        self.hasher.update(piece.as_ref());
        match &mut self.sink {
            Sink::Memory(bytes) => bytes.extend_from_slice(piece.as_ref()),
            Sink::Stream(stream) => stream.write(vec![piece]).await?,
        }
        Ok(())
    }

    /// Returns the content, unless it is not that of the version.
    pub(crate) fn finish(self) -> Option<Payload> {
        let root = self.hasher.finish();
        let is_right = self.received_bytes == self.expected_bytes && root.to_string() == self.root;
        is_right.then_some(Payload { root, sink: self.sink })
    }

    /// Returns the number of bytes that have not arrived yet.
    pub(crate) fn missing_bytes(&self) -> u64 {
        self.expected_bytes.saturating_sub(self.received_bytes)
    }
}

impl Payload {
    /// Takes the content of a version from a reader, which may block.
    pub(crate) async fn load(
        shard: &Shard,
        version: &BucketVersion,
        reader: &mut dyn Read,
    ) -> Result<Self, LoadError> {
        let mut incoming = Incoming::begin(shard, version).await.map_err(LoadError::Write)?;
        while incoming.missing_bytes() > 0 {
            let bytes = incoming.missing_bytes().min(CHUNK_BYTES as u64);
            let mut piece = Vec::with_capacity(bytes as usize);
            if reader.take(bytes).read_to_end(&mut piece).map_err(LoadError::Read)? == 0 {
                break;
            }
            incoming.write(piece).await.map_err(LoadError::Write)?;
        }
        incoming.finish().ok_or(LoadError::Damaged)
    }

    /// Returns the content for one attempt of a put.
    pub(super) fn content(&self) -> Content {
        match &self.sink {
            Sink::Memory(bytes) => bytes.clone().into(),
            Sink::Stream(stream) => stream.content(),
        }
    }
}
