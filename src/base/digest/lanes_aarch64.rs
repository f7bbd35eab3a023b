//! SHA-256 in one or two lanes with the SHA-2 instructions of ARMv8. Each round waits for the result of the one before
//! it. A second message uses that waiting time.
//!
//! This file contains the compression function of FIPS 180-4 for each lane. `lanes.rs` handles padding, lengths and the
//! choice of lanes. The code is unsafe for two reasons only: calls of functions that need these processor features, and
//! loads through pointers.

#![expect(unsafe_code, reason = "instructions that only some processors have, and loads through pointers")]
#![expect(clippy::needless_range_loop, reason = "one index walks several arrays; the compiler unrolls it")]

use std::arch::aarch64::*;
use std::arch::is_aarch64_feature_detected;

use crate::base::digest::lanes::{BlockBytes, K, State};

/// Proof that this processor has the instructions.
#[derive(Clone, Copy)]
pub(in crate::base::digest) struct ArmSha2(());

impl ArmSha2 {
    /// Returns the proof if the processor has the instructions.
    pub(in crate::base::digest) fn detect() -> Option<Self> {
        let there = is_aarch64_feature_detected!("sha2") && is_aarch64_feature_detected!("neon");
        there.then_some(Self(()))
    }

    /// Compresses all blocks of every lane into its state. All lanes must have the same number of blocks.
    pub(in crate::base::digest) fn compress<const N: usize>(
        self,
        states: &mut [State; N],
        lanes: &[&[BlockBytes]; N],
    ) {
        let count = lanes.first().map_or(0, |lane| lane.len());
        assert!(lanes.iter().all(|lane| lane.len() == count), "lanes of unequal length");
        // SAFETY: `self` can only come from `detect`, which has checked both features.
        unsafe { compress(states, lanes, count) }
    }
}

#[inline]
#[target_feature(enable = "neon,sha2")]
fn load(bytes: &[u8; 16]) -> uint8x16_t {
    // SAFETY: a reference to 16 bytes is readable for 16 bytes, and this load needs no alignment.
    unsafe { vld1q_u8(bytes.as_ptr()) }
}

#[inline]
#[target_feature(enable = "neon,sha2")]
fn load_words(words: &[u32; 4]) -> uint32x4_t {
    // SAFETY: a reference to 4 words is readable for 16 bytes, and this load needs no alignment.
    unsafe { vld1q_u32(words.as_ptr()) }
}

#[inline]
#[target_feature(enable = "neon,sha2")]
fn store_words(words: &mut [u32; 4], from: uint32x4_t) {
    // SAFETY: a unique reference to 4 words is writable for 16 bytes, and this store needs no alignment.
    unsafe { vst1q_u32(words.as_mut_ptr(), from) }
}

/// Computes rounds `4 * $i` to `4 * $i + 3` of every lane, with the instructions of the lanes interleaved. The macro
/// also replaces the current schedule words with those of sixteen rounds later.
macro_rules! four_rounds {
    ($abcd:ident, $efgh:ident, $w:ident, $($i:literal)*) => { $(
        let keys = load_words(&[K[4 * $i], K[4 * $i + 1], K[4 * $i + 2], K[4 * $i + 3]]);
        let mut sums = [keys; N];
        for lane in 0..N {
            sums[lane] = vaddq_u32($w[lane][$i & 3], keys);
        }
        if $i < 12 {
            for lane in 0..N {
                let begun = vsha256su0q_u32($w[lane][$i & 3], $w[lane][($i + 1) & 3]);
                let late = $w[lane][($i + 2) & 3];
                let later = $w[lane][($i + 3) & 3];
                $w[lane][$i & 3] = vsha256su1q_u32(begun, late, later);
            }
        }
        let before = $abcd;
        for lane in 0..N {
            $abcd[lane] = vsha256hq_u32($abcd[lane], $efgh[lane], sums[lane]);
        }
        for lane in 0..N {
            $efgh[lane] = vsha256h2q_u32($efgh[lane], before[lane], sums[lane]);
        }
    )* };
}

#[target_feature(enable = "neon,sha2")]
fn compress<const N: usize>(states: &mut [State; N], lanes: &[&[BlockBytes]; N], count: usize) {
    let zero = vdupq_n_u32(0);
    let mut abcd = [zero; N];
    let mut efgh = [zero; N];
    for lane in 0..N {
        let (halves, _) = states[lane].as_chunks::<4>();
        (abcd[lane], efgh[lane]) = (load_words(&halves[0]), load_words(&halves[1]));
    }
    for at in 0..count {
        let begun = (abcd, efgh);
        let mut w = [[zero; 4]; N];
        for lane in 0..N {
            let (quarters, _) = lanes[lane][at].as_chunks::<16>();
            for i in 0..4 {
                // The words of a message are big-endian, so the bytes of each word are reversed.
                w[lane][i] = vreinterpretq_u32_u8(vrev32q_u8(load(&quarters[i])));
            }
        }
        four_rounds!(abcd, efgh, w, 0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);
        for lane in 0..N {
            abcd[lane] = vaddq_u32(abcd[lane], begun.0[lane]);
            efgh[lane] = vaddq_u32(efgh[lane], begun.1[lane]);
        }
    }
    for lane in 0..N {
        let (halves, _) = states[lane].as_chunks_mut::<4>();
        store_words(&mut halves[0], abcd[lane]);
        store_words(&mut halves[1], efgh[lane]);
    }
}
