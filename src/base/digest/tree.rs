//! Tree digest of a segment: the digests of leaves, chunks and the root, computed from whole buffers or from a stream.
//!
//! Every hash begins with a domain block for its level, so that a digest of one level cannot replace one of another
//! level. A domain block has 64 bytes, which is one SHA-256 block. So the data stays aligned, and the state after the
//! domain block is computed only once.

use std::sync::{LazyLock, OnceLock};

use ring::digest::{Context, SHA256};

use crate::base::digest::{ChunkList, Kernel, LeafRecords, Leaves, VerifiedChunks};
use crate::base::ids::Digest;
use crate::base::limits::{CHUNK_BYTES, CHUNK_LEAVES, LEAF_BYTES};

/// Bytes of a domain block, which is one block of SHA-256.
pub const BLOCK_BYTES: usize = 64;
/// Version of the digest format, stored in the last four bytes of every domain block.
pub const DIGEST_VERSION: u32 = 1;

/// Level of a hash in the tree.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// Hash of up to `LEAF_BYTES` of content.
    Leaf,
    /// Hash of the digests of a chunk's leaves.
    Chunk,
    /// Hash of a segment's length and the digests of its chunks.
    Root,
}

impl Role {
    const fn text(self) -> &'static [u8] {
        match self {
            Self::Leaf => b"ringway segment leaf",
            Self::Chunk => b"ringway segment chunk",
            Self::Root => b"ringway segment root",
        }
    }
}

/// Returns the domain block of a level: its text, zeros, and the format version.
#[must_use]
pub const fn domain_block(role: Role) -> [u8; BLOCK_BYTES] {
    let mut block = [0; BLOCK_BYTES];
    let text = role.text();
    block.split_at_mut(text.len()).0.copy_from_slice(text);
    block.split_at_mut(BLOCK_BYTES - 4).1.copy_from_slice(&DIGEST_VERSION.to_le_bytes());
    block
}

/// States after each domain block. Cloning one copies its 200-odd bytes.
static BEGUN: LazyLock<[Context; 3]> = LazyLock::new(|| {
    [Role::Leaf, Role::Chunk, Role::Root].map(|role| {
        let mut context = Context::new(&SHA256);
        context.update(&domain_block(role));
        context
    })
});

/// Returns a hasher for this level that already contains the domain block.
#[inline]
pub(in crate::base::digest) fn begin(role: Role) -> Context {
    let [leaf, chunk, root] = &*BEGUN;
    match role {
        Role::Leaf => leaf.clone(),
        Role::Chunk => chunk.clone(),
        Role::Root => root.clone(),
    }
}

/// Returns the digest of all bytes in `context`.
#[inline]
pub(in crate::base::digest) fn end(context: Context) -> Digest {
    let digest = context.finish();
    Digest(digest.as_ref().try_into().expect("SHA-256 gives 32 bytes"))
}

/// Bytes that are hashed before each message of a kernel.
#[derive(Clone, Copy)]
pub(in crate::base::digest) enum Prefix {
    /// The domain block of a leaf.
    Leaf,
    /// No bytes: the digest is the plain SHA-256.
    Empty,
}

/// Hashes each leaf in one stream of `ring`.
pub(in crate::base::digest) fn one_by_one(prefix: Prefix, leaves: &[&[u8]], out: &mut [Digest]) {
    for (leaf, digest) in leaves.iter().zip(out) {
        let mut context = match prefix {
            Prefix::Leaf => begin(Role::Leaf),
            Prefix::Empty => Context::new(&SHA256),
        };
        context.update(leaf);
        *digest = end(context);
    }
}

pub(in crate::base::digest) fn chunk_of_leaves(leaves: &[Digest]) -> Digest {
    let mut context = begin(Role::Chunk);
    leaves.iter().for_each(|leaf| context.update(&leaf.0));
    end(context)
}

/// Returns the digest of one chunk of 1 to `CHUNK_BYTES` bytes.
#[must_use]
pub fn chunk_digest(kernel: Kernel, bytes: &[u8]) -> Digest {
    let mut digest = [Digest::default()];
    chunk_digests(kernel, &[bytes], &mut digest);
    digest[0]
}

/// Returns the digest of a whole chunk of zeros.
#[must_use]
pub fn zeros_digest(kernel: Kernel) -> Digest {
    static ZEROS: OnceLock<Digest> = OnceLock::new();
    *ZEROS.get_or_init(|| chunk_digest(kernel, &vec![0; CHUNK_BYTES]))
}

/// Computes the digests of chunks of 1 to `CHUNK_BYTES` bytes each, and writes them to `out` in the same order. The
/// chunks may belong to several segments. Small segments of one leaf each then fill the kernel's lanes together.
pub fn chunk_digests(kernel: Kernel, chunks: &[&[u8]], out: &mut [Digest]) {
    assert_eq!(chunks.len(), out.len(), "one digest for each chunk");
    for bytes in chunks {
        assert!((1..=CHUNK_BYTES).contains(&bytes.len()), "a chunk of {} bytes", bytes.len());
    }
    let mut ready: [&[u8]; CHUNK_LEAVES] = [&[]; CHUNK_LEAVES];
    let mut digests = [Digest::default(); CHUNK_LEAVES];
    let mut leaves = chunks.iter().flat_map(|bytes| bytes.chunks(LEAF_BYTES));
    // The chunk whose leaves are being hashed, and the number of its finished leaves.
    let mut open = begin(Role::Chunk);
    let mut chunk = 0;
    let mut done = 0;
    loop {
        let mut count = 0;
        for (slot, leaf) in ready.iter_mut().zip(&mut leaves) {
            *slot = leaf;
            count += 1;
        }
        if count == 0 {
            return;
        }
        kernel.leaves(&ready[..count], &mut digests[..count]);
        for leaf in &digests[..count] {
            open.update(&leaf.0);
            done += 1;
            if done == chunks[chunk].len().div_ceil(LEAF_BYTES) {
                out[chunk] = end(std::mem::replace(&mut open, begin(Role::Chunk)));
                (chunk, done) = (chunk + 1, 0);
            }
        }
    }
}

/// Returns the root of a segment of `len` bytes with these chunk digests.
#[must_use]
pub fn root_digest(len: u64, chunks: &[Digest]) -> Digest {
    let mut context = begin(Role::Root);
    context.update(&len.to_le_bytes());
    chunks.iter().for_each(|chunk| context.update(&chunk.0));
    end(context)
}

/// Hasher for one chunk that arrives in pieces. The hasher stores no content. A leaf that arrives in pieces is hashed
/// piece by piece, and whole leaves go to the kernel together.
#[derive(Clone)]
pub struct ChunkHasher {
    kernel: Kernel,
    leaves: [Digest; CHUNK_LEAVES],
    leaf_count: usize,
    open: Context,
    open_bytes: usize,
}

impl ChunkHasher {
    /// Returns a hasher for a chunk of which no byte has arrived.
    #[must_use]
    pub fn new(kernel: Kernel) -> Self {
        let leaves = [Digest::default(); CHUNK_LEAVES];
        Self { kernel, leaves, leaf_count: 0, open: begin(Role::Leaf), open_bytes: 0 }
    }

    /// Adds the bytes that belong to this chunk and returns the rest. The rest is empty unless the chunk is full.
    pub fn update<'a>(&mut self, mut bytes: &'a [u8]) -> &'a [u8] {
        while !bytes.is_empty() && self.leaf_count < CHUNK_LEAVES {
            bytes = if self.open_bytes == 0 && bytes.len() >= LEAF_BYTES {
                self.take_leaves(bytes)
            } else {
                self.take_piece(bytes)
            };
        }
        bytes
    }

    /// Returns the chunk's digest. The chunk must have at least one byte.
    #[must_use]
    pub fn finish(mut self) -> Digest {
        chunk_of_leaves(self.take())
    }

    /// Returns the number of bytes added so far.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.leaf_count * LEAF_BYTES + self.open_bytes
    }

    /// Returns whether the chunk has all of its bytes.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.leaf_count == CHUNK_LEAVES
    }

    /// Returns the digests of the leaves added so far and resets the hasher for the next chunk.
    fn take(&mut self) -> &[Digest] {
        assert!(self.bytes() > 0, "the digest of an empty chunk");
        if self.open_bytes > 0 {
            self.close_leaf();
        }
        let count = std::mem::take(&mut self.leaf_count);
        &self.leaves[..count]
    }

    fn take_leaves<'a>(&mut self, bytes: &'a [u8]) -> &'a [u8] {
        let count = (bytes.len() / LEAF_BYTES).min(CHUNK_LEAVES - self.leaf_count);
        let (whole, rest) = bytes.split_at(count * LEAF_BYTES);
        let mut leaves: [&[u8]; CHUNK_LEAVES] = [&[]; CHUNK_LEAVES];
        for (slot, leaf) in leaves.iter_mut().zip(whole.as_chunks::<LEAF_BYTES>().0) {
            *slot = leaf;
        }
        self.kernel.leaves(&leaves[..count], &mut self.leaves[self.leaf_count..self.leaf_count + count]);
        self.leaf_count += count;
        rest
    }

    fn take_piece<'a>(&mut self, bytes: &'a [u8]) -> &'a [u8] {
        let (piece, rest) = bytes.split_at(bytes.len().min(LEAF_BYTES - self.open_bytes));
        self.open.update(piece);
        self.open_bytes += piece.len();
        if self.open_bytes == LEAF_BYTES {
            self.close_leaf();
        }
        rest
    }

    fn close_leaf(&mut self) {
        let leaf = std::mem::replace(&mut self.open, begin(Role::Leaf));
        self.leaves[self.leaf_count] = end(leaf);
        self.leaf_count += 1;
        self.open_bytes = 0;
    }
}

/// Result of hashing a whole segment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Tree {
    /// Length of the segment in bytes.
    pub len: u64,
    /// Root digest, which identifies the segment.
    pub root: Digest,
    /// Digest of each chunk. An empty segment has none.
    pub chunks: Vec<Digest>,
}

impl From<Tree> for ChunkList {
    fn from(tree: Tree) -> Self {
        Self { len: tree.len, chunks: tree.chunks }
    }
}

/// Hasher for the tree of a segment that arrives as a stream, split at any positions. The caller keeps the length below
/// `SEGMENT_BYTES_MAX`.
#[derive(Clone)]
pub struct TreeHasher {
    chunk: ChunkHasher,
    chunks: Vec<Digest>,
    records: Option<LeafRecords>,
}

impl TreeHasher {
    /// Returns a hasher that has read no bytes.
    #[must_use]
    pub fn new(kernel: Kernel) -> Self {
        Self { chunk: ChunkHasher::new(kernel), chunks: Vec::new(), records: None }
    }

    /// Returns a hasher whose list has the digests of the leaves too.
    pub(crate) fn keeping_leaves(kernel: Kernel) -> Self {
        Self { records: Some(LeafRecords::default()), ..Self::new(kernel) }
    }

    /// Returns a hasher for a segment of known length, which allocates its chunk list only once.
    #[must_use]
    pub fn with_chunks(kernel: Kernel, chunk_count: u32) -> Self {
        let capacity = usize::try_from(chunk_count).expect("u32 fits usize on 64-bit Linux");
        Self { chunks: Vec::with_capacity(capacity), ..Self::new(kernel) }
    }

    /// Adds the next bytes of the segment.
    pub fn update(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            bytes = self.chunk.update(bytes);
            if self.chunk.is_full() {
                self.close_chunk();
            }
        }
    }

    /// Adds whole chunks of zeros.
    ///
    /// # Panics
    /// Panics if the bytes so far end inside of a chunk.
    pub fn add_zeros(&mut self, chunk_count: u64) {
        assert_eq!(self.chunk.bytes(), 0, "zeros begin with a chunk");
        self.chunks.extend((0..chunk_count).map(|_| zeros_digest(self.chunk.kernel)));
    }

    /// Returns the number of bytes added so far.
    #[must_use]
    pub fn len(&self) -> u64 {
        let whole = self.chunks.len() * CHUNK_BYTES;
        u64::try_from(whole + self.chunk.bytes()).expect("usize fits u64")
    }

    /// Returns whether no bytes were added.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the tree of all bytes that were added.
    #[must_use]
    pub fn finish(mut self) -> Tree {
        self.end()
    }

    /// Returns the chunk list of a content that is within the limit of a segment.
    pub(crate) fn finish_list(mut self) -> VerifiedChunks {
        let tree = self.end();
        let root = tree.root;
        let list = ChunkList::from(tree).verify(root).expect("a list hashes to its root");
        list.with_leaves(self.records.unwrap_or_default())
    }

    fn close_chunk(&mut self) {
        let leaves = self.chunk.take();
        if let Some(records) = &mut self.records {
            records.add(self.chunks.len(), &Leaves::of_digests(leaves).record());
        }
        self.chunks.push(chunk_of_leaves(leaves));
    }

    fn end(&mut self) -> Tree {
        let len = self.len();
        if self.chunk.bytes() > 0 {
            self.close_chunk();
        }
        Tree { len, root: root_digest(len, &self.chunks), chunks: std::mem::take(&mut self.chunks) }
    }
}

#[cfg(test)]
#[path = "tree_tests.rs"]
pub(in crate::base::digest) mod tests;
