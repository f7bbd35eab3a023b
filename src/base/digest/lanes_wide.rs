//! Hashing of eight or sixteen leaves at once: the choice of leaves that are hashed together, and leaves of different
//! lengths.
//!
//! This file contains safe code only. The compression functions are in `lanes_avx512.rs` and `lanes_avx2.rs`.

use crate::base::digest::lanes::{BlockBytes, Tail, digest_of, in_pairs, state_after};
use crate::base::digest::lanes_avx2::{Avx2, EIGHT};
use crate::base::digest::lanes_avx512::{Avx512, WIDE};
use crate::base::digest::lanes_sha_ni::ShaNi;
use crate::base::digest::tree::{BLOCK_BYTES, Prefix, one_by_one};
use crate::base::ids::Digest;

/// Fewest leaves for which sixteen lanes are faster than pairs. The number counts leaves as long as the longest one.
/// Nine whole leaves take the same time either way (kernel-notes/sha256-lanes.md).
const WIDE_LEAVES_MIN: usize = 10;
/// Fewest leaves for which lanes are faster than one stream without the SHA extensions, counted in the same way. Eight
/// lanes are over three times as fast as one stream, and sixteen lanes over eight times.
const WIDE_LEAVES_MIN_ALONE: usize = 3;

/// Hashes up to `N` leaves of any lengths, one in each lane. All lanes advance together by the length of the shortest
/// unfinished leaf. A lane that has finished, or has no leaf, repeats the work of another lane.
pub(in crate::base::digest) fn wide<const N: usize>(
    compress: impl Fn(&mut [[u32; N]; 8], &[&[BlockBytes]; N]),
    prefix: Prefix,
    leaves: &[&[u8]],
    out: &mut [Digest],
) {
    assert!(leaves.len() <= N && leaves.len() == out.len(), "{} leaves in {N} lanes", leaves.len());
    let leaf = |lane: usize| leaves.get(lane).copied().unwrap_or_default();
    let (start, before) = state_after(prefix);
    let tails: [Tail; N] = std::array::from_fn(|lane| Tail::new(before, leaf(lane)));
    let mut states = start.map(|word| [word; N]);
    let mut rest: [&[BlockBytes]; N] = std::array::from_fn(|lane| leaf(lane).as_chunks().0);
    let mut in_tail = [false; N];
    let mut left = leaves.len();
    while left > 0 {
        for (lane, rest) in rest.iter_mut().enumerate().take(leaves.len()) {
            if rest.is_empty() && !in_tail[lane] {
                (*rest, in_tail[lane]) = (tails[lane].blocks(), true);
            }
        }
        let going = rest.iter().filter(|rest| !rest.is_empty());
        let shortest = going.min_by_key(|rest| rest.len()).copied().unwrap_or_default();
        let mut feed = rest;
        for blocks in &mut feed {
            *blocks = blocks.get(..shortest.len()).unwrap_or(shortest);
        }
        compress(&mut states, &feed);
        for (lane, rest) in rest.iter_mut().enumerate().filter(|(_, rest)| !rest.is_empty()) {
            *rest = &rest[shortest.len()..];
            if rest.is_empty() && in_tail[lane] {
                let [a, b, c, d, e, f, g, h] = &states;
                out[lane] =
                    digest_of([a[lane], b[lane], c[lane], d[lane], e[lane], f[lane], g[lane], h[lane]]);
                left -= 1;
            }
        }
    }
}

/// Hashes up to `N` leaves at a time in lanes where that is faster, and all other leaves with `narrow`. The longest
/// leaf determines the time of all lanes. So lanes are faster if the leaves together are at least as long as `enough`
/// leaves of that length.
fn in_wide<const N: usize>(
    compress: impl Fn(&mut [[u32; N]; 8], &[&[BlockBytes]; N]),
    enough: usize,
    narrow: impl Fn(Prefix, &[&[u8]], &mut [Digest]),
    prefix: Prefix,
    leaves: &[&[u8]],
    out: &mut [Digest],
) {
    let blocks = |leaf: &&[u8]| leaf.len().div_ceil(BLOCK_BYTES);
    let mut left = 0;
    let mut at = 0;
    while at < leaves.len() {
        let window = &leaves[at..leaves.len().min(at + N)];
        let longest = window.iter().map(blocks).max().unwrap_or_default();
        if window.iter().map(blocks).sum::<usize>() < enough * longest {
            at += 1;
            continue;
        }
        narrow(prefix, &leaves[left..at], &mut out[left..at]);
        wide(&compress, prefix, window, &mut out[at..at + window.len()]);
        at += window.len();
        left = at;
    }
    narrow(prefix, &leaves[left..], &mut out[left..]);
}

/// Hashes leaves in sixteen lanes as `in_wide` does, and the others in pairs or one by one.
pub(in crate::base::digest) fn in_sixteens(
    lanes: Avx512,
    prefix: Prefix,
    leaves: &[&[u8]],
    out: &mut [Digest],
) {
    let compress =
        |states: &mut [[u32; WIDE]; 8], blocks: &[&[BlockBytes]; WIDE]| lanes.compress(states, blocks);
    match ShaNi::detect() {
        Some(pairs) => {
            let narrow =
                |prefix: Prefix, leaves: &[&[u8]], out: &mut [Digest]| in_pairs(pairs, prefix, leaves, out);
            in_wide(compress, WIDE_LEAVES_MIN, narrow, prefix, leaves, out);
        }
        None => in_wide(compress, WIDE_LEAVES_MIN_ALONE, one_by_one, prefix, leaves, out),
    }
}

/// Hashes leaves in eight lanes as `in_wide` does, and the others one by one.
pub(in crate::base::digest) fn in_eights(lanes: Avx2, prefix: Prefix, leaves: &[&[u8]], out: &mut [Digest]) {
    let compress =
        |states: &mut [[u32; EIGHT]; 8], blocks: &[&[BlockBytes]; EIGHT]| lanes.compress(states, blocks);
    in_wide(compress, WIDE_LEAVES_MIN_ALONE, one_by_one, prefix, leaves, out);
}

#[cfg(test)]
#[path = "lanes_wide_tests.rs"]
mod tests;
