//! Pseudorandom generator of a simulated world: xoshiro256** from a 64-bit seed (Blackman and Vigna, 2018). All chance
//! in a run comes from it.

use std::ops::RangeInclusive;

use ringway::Nanos;

/// Seeded generator. The same seed gives the same numbers on every machine.
#[derive(Clone, Debug)]
pub struct Rng([u64; 4]);

/// Probability in millionths.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Chance(pub u32);

impl Chance {
    /// Probability of an event that never happens.
    pub const NEVER: Self = Self(0);
    /// Probability of an event that always happens.
    pub const ALWAYS: Self = Self(1_000_000);

    /// Returns a probability of `count` per cent.
    #[must_use]
    pub const fn percent(count: u32) -> Self {
        Self(count * 10_000)
    }
}

impl Rng {
    /// Returns the generator of a seed.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        // splitmix64 spreads the seed, so that neighbouring seeds give unrelated sequences.
        let mut spread = support::chance::Chance(seed);
        Self(std::array::from_fn(|_| spread.u64()))
    }

    /// Returns 64 random bits.
    pub fn word(&mut self) -> u64 {
        let s = &mut self.0;
        let out = s[1].wrapping_mul(5).rotate_left(7).wrapping_mul(9);
        let t = s[1] << 17;
        s[2] ^= s[0];
        s[3] ^= s[1];
        s[1] ^= s[2];
        s[0] ^= s[3];
        s[2] ^= t;
        s[3] = s[3].rotate_left(45);
        out
    }

    /// Returns a number from 0 to `bound` - 1.
    ///
    /// # Panics
    /// If `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        assert!(bound > 0, "nothing to draw from");
        ((u128::from(self.word()) * u128::from(bound)) >> 64) as u64
    }

    /// Returns an index into a list of `len` elements.
    pub fn index(&mut self, len: usize) -> usize {
        self.below(len as u64) as usize
    }

    /// Returns a number of the range, both ends included.
    pub fn within(&mut self, range: RangeInclusive<u64>) -> u64 {
        let (low, high) = range.into_inner();
        low + self.below((high - low).saturating_add(1).max(1))
    }

    /// Returns a time between two, both included.
    pub fn time(&mut self, range: (Nanos, Nanos)) -> Nanos {
        Nanos(self.within(range.0.0..=range.1.0.max(range.0.0)))
    }

    /// Draws whether an event of this probability happens.
    pub fn happens(&mut self, chance: Chance) -> bool {
        // An event that is switched off draws no number, so that the switch changes nothing else in the run.
        chance.0 > 0 && self.below(1_000_000) < u64::from(chance.0)
    }

    /// Returns true or false, each with probability 1/2.
    pub fn coin(&mut self) -> bool {
        self.word() >> 63 == 1
    }

    /// Fills `out` with random bytes.
    pub fn fill(&mut self, out: &mut [u8]) {
        for part in out.chunks_mut(8) {
            let word = self.word().to_le_bytes();
            part.copy_from_slice(&word[..part.len()]);
        }
    }
}
