//! Digest kernels, and the choice of one.
//!
//! A kernel hashes whole leaves. These are independent messages of one length, which SIMD lanes can hash together.
//! The flat digests of several segments share lanes in the same way. `ring` hashes everything else in one stream: the
//! levels above the leaves, parts of a leaf, and a single flat digest. The upper levels are short, with 16 digests for
//! each chunk, and 32 bytes for each chunk in the root. See kernel-notes/sha256-lanes.md.

use std::fmt;
use std::str::FromStr;

#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
use crate::base::digest::lanes::in_pairs;
#[cfg(target_arch = "aarch64")]
use crate::base::digest::lanes_aarch64::ArmSha2;
#[cfg(target_arch = "x86_64")]
use crate::base::digest::lanes_avx2::Avx2;
#[cfg(target_arch = "x86_64")]
use crate::base::digest::lanes_avx512::Avx512;
#[cfg(target_arch = "x86_64")]
use crate::base::digest::lanes_sha_ni::ShaNi;
#[cfg(target_arch = "x86_64")]
use crate::base::digest::lanes_wide::{in_eights, in_sixteens};
use crate::base::digest::tree::{Prefix, one_by_one};
use crate::base::ids::{Digest, Nanos};
use crate::base::limits::{CHUNK_LEAVES, LEAF_BYTES};

/// Implementation of the leaf digest. All kernels compute the same digests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kernel {
    /// `ring` with one stream. This kernel is portable, and uses SHA-NI or the ARMv8 instructions where the processor
    /// has them.
    Ring,
    /// Two streams at once with the SHA extensions of x86-64.
    ShaNi,
    /// Eight leaves at once in AVX2 registers. Fewer leaves are hashed as by `Ring`.
    Avx2,
    /// Sixteen leaves at once in AVX-512 registers. Fewer leaves are hashed as by `ShaNi`, or by `Ring` if the
    /// processor lacks the SHA extensions.
    Avx512,
    /// Two streams at once with the SHA-2 instructions of ARMv8.
    ArmSha2,
}

/// Bytes of each leaf in the trial at start.
const TRIAL_LEAF_BYTES: usize = 16 * 1024;
/// Rounds of the trial, of which the best one of each kernel counts. The whole trial takes about 2 ms.
const TRIAL_ROUNDS: usize = 4;
/// Bytes of each leaf in a short first trial. It spares an unoptimised build 0.4 s in the vector kernels.
const SCREENING_LEAF_BYTES: usize = 128;
/// Multiple of the shortest time in the first trial above which a kernel is out.
const SCREENING_FACTOR: u64 = 10;

impl Kernel {
    /// All kernels, the simplest first. This machine may lack some of them.
    pub const ALL: &[Self] = &[Self::Ring, Self::ShaNi, Self::Avx2, Self::Avx512, Self::ArmSha2];

    /// Returns whether this machine supports the kernel. For an unsupported kernel, `leaves` uses `Ring`.
    #[must_use]
    pub fn is_present(self) -> bool {
        match self {
            Self::Ring => true,
            #[cfg(target_arch = "x86_64")]
            Self::ShaNi => ShaNi::detect().is_some(),
            #[cfg(target_arch = "x86_64")]
            Self::Avx2 => Avx2::detect().is_some(),
            #[cfg(target_arch = "x86_64")]
            Self::Avx512 => Avx512::detect().is_some(),
            #[cfg(target_arch = "aarch64")]
            Self::ArmSha2 => ArmSha2::detect().is_some(),
            #[cfg(not(target_arch = "x86_64"))]
            Self::ShaNi | Self::Avx2 | Self::Avx512 => false,
            #[cfg(not(target_arch = "aarch64"))]
            Self::ArmSha2 => false,
        }
    }

    /// Returns the kernels that this machine supports.
    pub fn present() -> impl Iterator<Item = Self> {
        Self::ALL.iter().copied().filter(|kernel| kernel.is_present())
    }

    /// Measures all kernels with `clock` and returns the one that hashes sixteen leaves in the least time.
    pub fn fastest(mut clock: impl FnMut() -> Nanos) -> Self {
        let screened = Self::best_times(Self::present(), SCREENING_LEAF_BYTES, &mut clock);
        let limit = screened.iter().map(|(nanos, _)| nanos.saturating_mul(SCREENING_FACTOR)).min();
        let close = screened.into_iter().filter(|(nanos, _)| Some(*nanos) <= limit).map(|(_, kernel)| kernel);
        let best =
            Self::best_times(close, TRIAL_LEAF_BYTES, &mut clock).into_iter().min_by_key(|(nanos, _)| *nanos);
        best.map_or(Self::Ring, |(_, kernel)| kernel)
    }

    /// Tries the kernels by turns, and returns the shortest time of each.
    fn best_times(
        kernels: impl Iterator<Item = Self>,
        leaf_bytes: usize,
        clock: &mut impl FnMut() -> Nanos,
    ) -> Vec<(u64, Self)> {
        let mut times: Vec<_> = kernels.map(|kernel| (u64::MAX, kernel)).collect();
        for _ in 0..TRIAL_ROUNDS {
            for (nanos, kernel) in &mut times {
                *nanos = kernel.trial(leaf_bytes, clock).min(*nanos);
            }
        }
        times
    }

    /// Measures the kernel with `clock` and returns the bytes that one core hashes per second.
    pub fn rate(self, mut clock: impl FnMut() -> Nanos) -> u64 {
        let nanos = (0..TRIAL_ROUNDS)
            .map(|_| self.trial(TRIAL_LEAF_BYTES, &mut clock))
            .min()
            .unwrap_or_default()
            .max(1);
        let bytes = u64::try_from(TRIAL_LEAF_BYTES * CHUNK_LEAVES).expect("usize fits u64");
        bytes.saturating_mul(Nanos::SECOND.0) / nanos
    }

    /// Returns the nanoseconds that the kernel takes for sixteen leaves.
    fn trial(self, leaf_bytes: usize, clock: &mut impl FnMut() -> Nanos) -> u64 {
        let bytes = vec![0x5a; leaf_bytes];
        let leaves: [&[u8]; CHUNK_LEAVES] = [&bytes; CHUNK_LEAVES];
        let mut out = [Digest::default(); CHUNK_LEAVES];
        let begun = clock();
        self.leaves(&leaves, &mut out);
        clock().0.saturating_sub(begun.0)
    }

    /// Returns the name in configuration and status.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ring => "ring",
            Self::ShaNi => "sha-ni",
            Self::Avx2 => "avx2",
            Self::Avx512 => "avx512",
            Self::ArmSha2 => "arm-sha2",
        }
    }

    /// Returns the kernel itself if this machine supports it.
    ///
    /// # Errors
    /// If the machine does not support the kernel.
    pub fn require(self) -> Result<Self, AbsentKernel> {
        if self.is_present() { Ok(self) } else { Err(AbsentKernel { kernel: self }) }
    }

    /// Hashes leaves of 1 to `LEAF_BYTES` bytes each, and writes their digests to `out` in the same order. The leaves
    /// may belong to several chunks or segments, so that a caller can fill all lanes.
    pub fn leaves(self, leaves: &[&[u8]], out: &mut [Digest]) {
        assert_eq!(leaves.len(), out.len(), "one digest for each leaf");
        for leaf in leaves {
            assert!((1..=LEAF_BYTES).contains(&leaf.len()), "a leaf of {} bytes", leaf.len());
        }
        self.hash(Prefix::Leaf, leaves, out);
    }

    /// Hashes messages of any lengths, and writes their digests to `out` in the same order.
    pub(in crate::base::digest) fn hash(self, prefix: Prefix, messages: &[&[u8]], out: &mut [Digest]) {
        match self {
            Self::Ring => {}
            #[cfg(target_arch = "x86_64")]
            Self::ShaNi => {
                if let Some(lanes) = ShaNi::detect() {
                    return in_pairs(lanes, prefix, messages, out);
                }
            }
            #[cfg(target_arch = "x86_64")]
            Self::Avx2 => {
                if let Some(lanes) = Avx2::detect() {
                    return in_eights(lanes, prefix, messages, out);
                }
            }
            #[cfg(target_arch = "x86_64")]
            Self::Avx512 => {
                if let Some(lanes) = Avx512::detect() {
                    return in_sixteens(lanes, prefix, messages, out);
                }
            }
            #[cfg(target_arch = "aarch64")]
            Self::ArmSha2 => {
                if let Some(lanes) = ArmSha2::detect() {
                    return in_pairs(lanes, prefix, messages, out);
                }
            }
            #[cfg(not(target_arch = "x86_64"))]
            Self::ShaNi | Self::Avx2 | Self::Avx512 => {}
            #[cfg(not(target_arch = "aarch64"))]
            Self::ArmSha2 => {}
        }
        one_by_one(prefix, messages, out);
    }
}

impl fmt::Display for Kernel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Error for a name that no kernel has.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub struct UnknownKernel {
    /// Unknown name.
    pub name: String,
}

impl fmt::Display for UnknownKernel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "no digest kernel is named {:?}; there are:", self.name)?;
        Kernel::ALL.iter().try_for_each(|kernel| write!(f, " {kernel}"))
    }
}

/// Error for a kernel that this machine does not support.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub struct AbsentKernel {
    /// Requested kernel.
    pub kernel: Kernel,
}

impl fmt::Display for AbsentKernel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "this machine has no digest kernel {}; it has:", self.kernel)?;
        Kernel::present().try_for_each(|kernel| write!(f, " {kernel}"))
    }
}

impl FromStr for Kernel {
    type Err = UnknownKernel;

    fn from_str(name: &str) -> Result<Self, UnknownKernel> {
        let found = Self::ALL.iter().find(|kernel| kernel.name() == name);
        found.copied().ok_or_else(|| UnknownKernel { name: name.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::config::DIGEST_KERNELS;

    #[test]
    fn a_kernel_reads_its_own_name_and_no_other() {
        for kernel in Kernel::ALL {
            assert_eq!(kernel.to_string().parse(), Ok(*kernel));
        }
        let refused = "sse2".parse::<Kernel>().unwrap_err();
        assert_eq!(
            refused.to_string(),
            "no digest kernel is named \"sse2\"; there are: ring sha-ni avx2 avx512 arm-sha2"
        );
    }

    #[test]
    fn the_configuration_knows_every_kernel_by_name() {
        assert!(DIGEST_KERNELS.iter().copied().eq(Kernel::ALL.iter().map(|kernel| kernel.name())));
    }

    #[test]
    fn the_kernel_with_the_shortest_trial_is_the_one_chosen() {
        for (wanted, slower) in Kernel::present().flat_map(|kernel| [(kernel, 2), (kernel, 1000)]) {
            // This clock advances by one while the wanted kernel runs, and by more while others run.
            let order: Vec<Kernel> = Kernel::present().collect();
            let mut readings = 0;
            let mut now = 0;
            let chosen = Kernel::fastest(|| {
                let runs = order[readings / 2 % order.len()];
                now += if readings % 2 == 1 && runs != wanted { slower } else { 1 };
                readings += 1;
                Nanos(now)
            });
            let fully_tried = if slower > SCREENING_FACTOR { 1 } else { order.len() };
            assert_eq!((chosen, readings), (wanted, 2 * TRIAL_ROUNDS * (order.len() + fully_tried)));
        }
    }

    #[test]
    fn a_kernel_that_the_machine_lacks_is_refused_by_name_and_digests_nothing_wrong() {
        for kernel in Kernel::ALL {
            match kernel.require() {
                Ok(found) => assert_eq!(found, *kernel),
                Err(error) => assert!(error.to_string().contains(kernel.name()), "{error}"),
            }
        }
        assert_eq!(
            AbsentKernel { kernel: Kernel::Avx512 }.to_string().split("; it has: ring").next(),
            Some("this machine has no digest kernel avx512")
        );
    }

    #[test]
    #[should_panic(expected = "a leaf of 65537 bytes")]
    fn a_leaf_past_its_size_is_a_bug() {
        let bytes = vec![0; LEAF_BYTES + 1];
        Kernel::Ring.leaves(&[&bytes], &mut [Digest::default()]);
    }
}
