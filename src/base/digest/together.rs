//! Digests of several segments that are in memory as a whole. The segments share the kernel's lanes, which one small
//! segment cannot fill. Neighbours of similar lengths fill them best.

use crate::base::digest::tree::Prefix;
use crate::base::digest::{Kernel, chunk_digests, root_digest};
use crate::base::ids::Digest;
use crate::base::limits::CHUNK_BYTES;

/// Returns the root of each content's digest tree.
#[must_use]
pub fn root_digests(kernel: Kernel, contents: &[&[u8]]) -> Vec<Digest> {
    let chunks = Vec::from_iter(contents.iter().flat_map(|content| content.chunks(CHUNK_BYTES)));
    let mut digests = vec![Digest::default(); chunks.len()];
    chunk_digests(kernel, &chunks, &mut digests);
    let mut roots = Vec::with_capacity(contents.len());
    let mut rest = &digests[..];
    for content in contents {
        let (own, later) = rest.split_at(content.len().div_ceil(CHUNK_BYTES));
        roots.push(root_digest(content.len() as u64, own));
        rest = later;
    }
    roots
}

/// Returns the plain SHA-256 of each content.
#[must_use]
pub fn flat_digests(kernel: Kernel, contents: &[&[u8]]) -> Vec<Digest> {
    let mut digests = vec![Digest::default(); contents.len()];
    kernel.hash(Prefix::Empty, contents, &mut digests);
    digests
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::digest::TreeAndFlat;
    use crate::base::limits::LEAF_BYTES;

    #[test]
    fn contents_that_share_lanes_have_the_digests_that_each_has_alone() {
        let bytes = Vec::from_iter((0..CHUNK_BYTES + 300).map(|at| (at % 251) as u8));
        // The lengths cover each kind of padding, empty contents in a full set of lanes, and contents without lanes.
        let lens = [0; 17]
            .into_iter()
            .chain(0..130)
            .chain(LEAF_BYTES - 8..LEAF_BYTES + 8)
            .chain([CHUNK_BYTES + 1, 0]);
        let contents = Vec::from_iter(lens.enumerate().map(|(start, len)| &bytes[start..start + len]));
        let alone = contents.iter().map(|content| {
            let mut hasher = TreeAndFlat::new(Kernel::Ring);
            hasher.update(content);
            let (tree, flat) = hasher.finish();
            (tree.root, flat)
        });
        let (roots, flats): (Vec<Digest>, Vec<Digest>) = alone.unzip();
        for kernel in Kernel::present() {
            assert!(root_digests(kernel, &contents) == roots, "{kernel}");
            assert!(flat_digests(kernel, &contents) == flats, "{kernel}");
        }
    }
}
