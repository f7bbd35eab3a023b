//! SHA-256 in one or two lanes with the SHA extensions of x86-64. Each round waits for the result of the one before it.
//! A second message uses that waiting time.
//!
//! If the processor has AVX-512 too, the schedule is computed without `sha256msg1`. On Intel's cores, that instruction
//! competes with the rounds for one port (kernel-notes/sha256-lanes.md).
//!
//! This file contains the compression function of FIPS 180-4 for each lane. `lanes.rs` handles padding, lengths and the
//! choice of lanes. The code is unsafe for three reasons only: calls of functions that need these processor features,
//! loads through pointers, and inline assembly.

#![expect(unsafe_code, reason = "instructions that only some processors have, loads through pointers, text")]
#![expect(clippy::needless_range_loop, reason = "one index walks several arrays; the compiler unrolls it")]

use std::arch::asm;
use std::arch::x86_64::*;

use crate::base::digest::lanes::{BlockBytes, K, State};

/// Proof that this processor has the instructions.
#[derive(Clone, Copy)]
pub(in crate::base::digest) struct ShaNi {
    /// Whether the processor also has the AVX-512 instructions for registers of 128 bits.
    rotates: bool,
}

impl ShaNi {
    /// Returns the proof if the processor has the instructions.
    pub(in crate::base::digest) fn detect() -> Option<Self> {
        let there = is_x86_feature_detected!("sha")
            && is_x86_feature_detected!("ssse3")
            && is_x86_feature_detected!("sse4.1");
        let rotates = is_x86_feature_detected!("avx512f") && is_x86_feature_detected!("avx512vl");
        there.then_some(Self { rotates })
    }

    /// Returns a proof that does not use AVX-512, as on a processor that lacks it.
    #[cfg(test)]
    pub(in crate::base::digest) fn plainly(self) -> Self {
        Self { rotates: false }
    }

    /// Compresses all blocks of every lane into its state. All lanes must have the same number of blocks.
    pub(in crate::base::digest) fn compress<const N: usize>(
        self,
        states: &mut [State; N],
        lanes: &[&[BlockBytes]; N],
    ) {
        let count = lanes.first().map_or(0, |lane| lane.len());
        assert!(lanes.iter().all(|lane| lane.len() == count), "lanes of unequal length");
        if self.rotates {
            // SAFETY: `self` can only come from `detect`, which has checked all five features.
            unsafe { compress::<N, true>(states, lanes, count) }
        } else {
            // SAFETY: `self` can only come from `detect`, which has checked all three features.
            unsafe { compress::<N, false>(states, lanes, count) }
        }
    }
}

#[inline]
#[target_feature(enable = "sha,ssse3,sse4.1")]
fn load(bytes: &[u8; 16]) -> __m128i {
    // SAFETY: a reference to 16 bytes is readable for 16 bytes, and this load needs no alignment.
    unsafe { _mm_loadu_si128(bytes.as_ptr().cast()) }
}

/// Converts the state to the two registers that the instructions need: `abef` and `cdgh`, with the first letter in the
/// highest word.
#[inline]
#[target_feature(enable = "sha,ssse3,sse4.1")]
fn halves(state: &State) -> (__m128i, __m128i) {
    let word = |n: usize| state[n].cast_signed();
    (_mm_set_epi32(word(0), word(1), word(4), word(5)), _mm_set_epi32(word(2), word(3), word(6), word(7)))
}

#[inline]
#[target_feature(enable = "sha,ssse3,sse4.1")]
fn whole(abef: __m128i, cdgh: __m128i) -> State {
    [
        _mm_extract_epi32::<3>(abef).cast_unsigned(),
        _mm_extract_epi32::<2>(abef).cast_unsigned(),
        _mm_extract_epi32::<3>(cdgh).cast_unsigned(),
        _mm_extract_epi32::<2>(cdgh).cast_unsigned(),
        _mm_extract_epi32::<1>(abef).cast_unsigned(),
        _mm_extract_epi32::<0>(abef).cast_unsigned(),
        _mm_extract_epi32::<1>(cdgh).cast_unsigned(),
        _mm_extract_epi32::<0>(cdgh).cast_unsigned(),
    ]
}

/// Computes the first part of four schedule words: the words of sixteen rounds before, each with the term of the word
/// after it. `sha256msg1` does so in one instruction, and AVX-512 rotations give the same result.
///
/// The rotations are inline assembly, because a function that is compiled for AVX-512 may copy its arrays through wide
/// registers. While one of these is in use, a switch between SSE and AVX instructions costs hundreds of cycles
/// (kernel-notes/sha256-lanes.md).
#[inline]
#[target_feature(enable = "sha,ssse3,sse4.1")]
fn begun<const ROTATES: bool>(words: __m128i, next: __m128i) -> __m128i {
    if !ROTATES {
        return _mm_sha256msg1_epu32(words, next);
    }
    let sum: __m128i;
    // SAFETY: the assembly uses registers only. Only `compress::<_, true>` gets here, whose caller has checked for
    // AVX-512.
    unsafe {
        asm!(
            "vpalignr {sum}, {next}, {words}, 4",
            "vprord {seven}, {sum}, 7",
            "vprord {eighteen}, {sum}, 18",
            "vpsrld {sum}, {sum}, 3",
            "vpternlogd {sum}, {seven}, {eighteen}, 0x96",
            "vpaddd {sum}, {sum}, {words}",
            words = in(xmm_reg) words,
            next = in(xmm_reg) next,
            sum = out(xmm_reg) sum,
            seven = out(xmm_reg) _,
            eighteen = out(xmm_reg) _,
            options(pure, nomem, nostack, preserves_flags)
        );
    }
    sum
}

/// Clears the upper halves of the vector registers. After that, no wide register is in use, whatever code ran before.
#[inline]
fn narrow_registers() {
    // SAFETY: the assembly changes registers only, and lists them. Only `compress::<_, true>` gets here, on processors
    // with AVX.
    unsafe {
        asm!(
            "vzeroupper",
            out("xmm0") _, out("xmm1") _, out("xmm2") _, out("xmm3") _,
            out("xmm4") _, out("xmm5") _, out("xmm6") _, out("xmm7") _,
            out("xmm8") _, out("xmm9") _, out("xmm10") _, out("xmm11") _,
            out("xmm12") _, out("xmm13") _, out("xmm14") _, out("xmm15") _,
            options(nomem, nostack, preserves_flags)
        );
    }
}

/// Computes rounds `4 * $i` to `4 * $i + 3` of every lane, with the instructions of the lanes interleaved. Between the
/// two halves, while the rounds wait for each other, the macro replaces the current schedule words with those of
/// sixteen rounds later.
macro_rules! four_rounds {
    ($abef:ident, $cdgh:ident, $w:ident, $rotates:ident, $($i:literal)*) => { $(
        let key = |word: usize| K[4 * $i + word].cast_signed();
        let keys = _mm_set_epi32(key(3), key(2), key(1), key(0));
        let mut sums = [keys; N];
        for lane in 0..N {
            sums[lane] = _mm_add_epi32($w[lane][$i & 3], keys);
        }
        for lane in 0..N {
            $cdgh[lane] = _mm_sha256rnds2_epu32($cdgh[lane], $abef[lane], sums[lane]);
        }
        if $i < 12 {
            for lane in 0..N {
                let late = $w[lane][($i + 2) & 3];
                let later = $w[lane][($i + 3) & 3];
                let begun = begun::<$rotates>($w[lane][$i & 3], $w[lane][($i + 1) & 3]);
                let begun = _mm_add_epi32(begun, _mm_alignr_epi8::<4>(later, late));
                $w[lane][$i & 3] = _mm_sha256msg2_epu32(begun, later);
            }
        }
        for lane in 0..N {
            let high = _mm_shuffle_epi32::<0x0e>(sums[lane]);
            $abef[lane] = _mm_sha256rnds2_epu32($abef[lane], $cdgh[lane], high);
        }
    )* };
}

#[target_feature(enable = "sha,ssse3,sse4.1")]
fn compress<const N: usize, const ROTATES: bool>(
    states: &mut [State; N],
    lanes: &[&[BlockBytes]; N],
    count: usize,
) {
    if ROTATES {
        narrow_registers();
    }
    // The words of a message are big-endian, so the bytes of each word are reversed.
    let order = _mm_set_epi64x(0x0c0d_0e0f_0809_0a0b, 0x0405_0607_0001_0203);
    let mut abef = [order; N];
    let mut cdgh = [order; N];
    for lane in 0..N {
        (abef[lane], cdgh[lane]) = halves(&states[lane]);
    }
    for at in 0..count {
        let before = (abef, cdgh);
        let mut w = [[order; 4]; N];
        for lane in 0..N {
            let (quarters, _) = lanes[lane][at].as_chunks::<16>();
            for i in 0..4 {
                w[lane][i] = _mm_shuffle_epi8(load(&quarters[i]), order);
            }
        }
        four_rounds!(abef, cdgh, w, ROTATES, 0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);
        for lane in 0..N {
            abef[lane] = _mm_add_epi32(abef[lane], before.0[lane]);
            cdgh[lane] = _mm_add_epi32(cdgh[lane], before.1[lane]);
        }
    }
    for lane in 0..N {
        states[lane] = whole(abef[lane], cdgh[lane]);
    }
}
