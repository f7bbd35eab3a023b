//! Flat SHA-256 of a segment, which `sha256sum` prints and engines compute in memory. It is computed alone or in one
//! pass with the tree.

use ring::digest::{Context, SHA256};

use crate::base::digest::tree::end;
use crate::base::digest::{Kernel, Tree, TreeHasher};
use crate::base::ids::Digest;
use crate::base::limits::CHUNK_BYTES;

/// Hasher for the plain SHA-256 of a stream, without a domain block.
#[derive(Clone)]
pub struct FlatHasher {
    context: Context,
}

impl FlatHasher {
    /// Returns a hasher that has read no bytes.
    #[must_use]
    pub fn new() -> Self {
        Self { context: Context::new(&SHA256) }
    }

    /// Adds the next bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        self.context.update(bytes);
    }

    /// Returns the digest of all bytes that were added.
    #[must_use]
    pub fn finish(self) -> Digest {
        end(self.context)
    }
}

impl Default for FlatHasher {
    fn default() -> Self {
        Self::new()
    }
}

/// Hasher for the tree and the flat digest in one pass over the bytes.
#[derive(Clone)]
pub struct TreeAndFlat {
    tree: TreeHasher,
    flat: FlatHasher,
}

impl TreeAndFlat {
    /// Returns a hasher that has read no bytes.
    #[must_use]
    pub fn new(kernel: Kernel) -> Self {
        Self { tree: TreeHasher::new(kernel), flat: FlatHasher::new() }
    }

    /// Adds the next bytes. Both hashers read one chunk at a time, so that the second one finds it in the cache.
    pub fn update(&mut self, bytes: &[u8]) {
        for piece in bytes.chunks(CHUNK_BYTES) {
            self.tree.update(piece);
            self.flat.update(piece);
        }
    }

    /// Returns the tree and the flat digest of all bytes that were added.
    #[must_use]
    pub fn finish(self) -> (Tree, Digest) {
        (self.tree.finish(), self.flat.finish())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flat(bytes: &[u8]) -> String {
        let mut hasher = FlatHasher::new();
        hasher.update(bytes);
        hasher.finish().to_string()
    }

    // Examples of FIPS 180-4, as in NIST's SHA256ShortMsg and SHA256LongMsg.
    #[test]
    fn the_flat_digest_is_plain_sha_256() {
        let cases: [(&[u8], &str); 3] = [
            (b"", "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"),
            (b"abc", "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"),
            (
                b"abcdbcdecdefdefgefghfghighijhijkijkljklmklmnlmnomnopnopq",
                "248d6a61d20638b8e5c026930c3e6039a33ce45964ff2167f6ecedd419db06c1",
            ),
        ];
        for (bytes, expected) in cases {
            assert_eq!(flat(bytes), expected);
        }
        let million = vec![b'a'; 1_000_000];
        assert_eq!(flat(&million), "cdc76e5c9914fb9281a1c7e284d73e67f1809a48a497200e046d39ccc7112cd0");
    }

    #[test]
    fn one_pass_gives_what_two_passes_give() {
        let bytes: Vec<u8> = (0..3 * CHUNK_BYTES + 77).map(|i| (i % 251) as u8).collect();
        let mut both = TreeAndFlat::new(Kernel::Ring);
        let mut tree = TreeHasher::new(Kernel::Ring);
        for piece in bytes.chunks(1_300_000) {
            both.update(piece);
        }
        tree.update(&bytes);
        let (tree_of_both, flat_of_both) = both.finish();
        assert_eq!(tree_of_both, tree.finish());
        assert_eq!(flat_of_both.to_string(), flat(&bytes));
    }
}
