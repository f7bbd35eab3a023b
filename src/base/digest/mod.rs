//! SHA-256 digests of segments: the tree, the flat digest, and the kernels that compute them.
//!
//! A segment is hashed in three levels: leaves of 64 KiB, chunks of 16 leaves, and the root.
//! - `tree` defines the levels and hashes whole buffers or a stream, and `flat` computes the plain SHA-256 in the same
//!   pass.
//! - `together` computes both digests for several small segments at once.
//! - `kernel` chooses how leaves are hashed. `lanes`, `lanes_wide` and the files for each instruction set hash several
//!   leaves at once.
//! - `chunks` checks a chunk list against its root, and `sidecar` stores the list on disk.
//! - `leaves` verifies a part of a chunk.
//!
//! A segment's root depends on its length and on every byte. A [`VerifiedChunks`] exists only after its list was
//! checked against a root. Hashing allocates nothing except for lists of digests. The module is pure: it uses no I/O,
//! no clock and no randomness. docs/internals/formats.md specifies the bytes of every digest and of the sidecar.

mod chunks;
mod flat;
mod kernel;
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
mod lanes;
#[cfg(target_arch = "aarch64")]
mod lanes_aarch64;
#[cfg(target_arch = "x86_64")]
mod lanes_avx2;
#[cfg(target_arch = "x86_64")]
mod lanes_avx512;
#[cfg(target_arch = "x86_64")]
mod lanes_sha_ni;
#[cfg(target_arch = "x86_64")]
mod lanes_wide;
mod leaves;
mod sidecar;
mod together;
mod tree;

pub use chunks::{
    ChunkError, ChunkList, ChunkListError, VerifiedChunks, chunk_bytes, chunk_count, chunk_offset,
};
pub use flat::{FlatHasher, TreeAndFlat};
pub use kernel::{AbsentKernel, Kernel, UnknownKernel};
pub(crate) use leaves::{LEAF_RECORD_BYTES, LeafRecords, Leaves, leaves_around};
pub use sidecar::{SidecarError, sidecar_bytes, sidecar_decode, sidecar_encode};
pub use together::{flat_digests, root_digests};
pub use tree::{ChunkHasher, Tree, TreeHasher, chunk_digest, chunk_digests, root_digest, zeros_digest};
