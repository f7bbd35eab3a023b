//! Division of slab buffers into parts, which serve as small buffers without memory of their own.

use crate::base::limits::LEAF_BYTES;

/// Size of a part in bytes.
const PART_BYTES: usize = LEAF_BYTES;

/// Free parts of all divided buffers.
pub(super) struct FreeParts {
    /// Bit mask with one bit for each part of a whole buffer.
    all: u64,
    divided: Vec<Divided>,
}

struct Divided {
    slot: u16,
    /// Bit mask of the free parts. At least one part is lent.
    free: u64,
}

impl FreeParts {
    /// Creates the table for buffers of `buffer_bytes`. Buffers with fewer than two parts are not divided.
    pub(super) fn of(buffer_bytes: usize) -> Self {
        let parts = (buffer_bytes / PART_BYTES).min(64);
        let all = if parts < 2 { 0 } else { u64::MAX >> (64 - parts) };
        Self { all, divided: Vec::new() }
    }

    /// Returns the number of parts for `bytes`, unless they need more than half of a buffer.
    pub(super) fn count_for(&self, bytes: usize) -> Option<u8> {
        let count = u8::try_from(bytes.div_ceil(PART_BYTES).max(1)).ok()?;
        (u32::from(count) <= self.all.count_ones() / 2).then_some(count)
    }

    /// Takes `count` adjacent parts of a buffer that is already divided.
    pub(super) fn take(&mut self, count: u8) -> Option<(u16, Run)> {
        self.divided.iter_mut().find_map(|buffer| buffer.take(count))
    }

    /// Divides a buffer and takes its first parts.
    pub(super) fn divide(&mut self, slot: u16, count: u8) -> (u16, Run) {
        let run = Run { first: 0, count };
        self.divided.push(Divided { slot, free: self.all & !run.mask() });
        (slot, run)
    }

    /// Returns parts. The result is true if the buffer is whole again.
    pub(super) fn take_back(&mut self, slot: u16, run: Run) -> bool {
        let at = self
            .divided
            .iter()
            .position(|buffer| buffer.slot == slot)
            .expect("a part is of a divided buffer");
        self.divided[at].free |= run.mask();
        let is_whole = self.divided[at].free == self.all;
        if is_whole {
            self.divided.swap_remove(at);
        }
        is_whole
    }
}

impl Divided {
    fn take(&mut self, count: u8) -> Option<(u16, Run)> {
        let starts = (0..count).fold(self.free, |starts, next| starts & self.free >> next);
        let run = Run { first: u8::try_from(starts.trailing_zeros()).ok().filter(|_| starts > 0)?, count };
        self.free &= !run.mask();
        Some((self.slot, run))
    }
}

/// Adjacent parts of one buffer: at least one, and at most 32.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Run {
    first: u8,
    count: u8,
}

impl Run {
    pub(super) fn offset(self) -> usize {
        usize::from(self.first) * PART_BYTES
    }

    pub(super) fn bytes(self) -> usize {
        usize::from(self.count) * PART_BYTES
    }

    fn mask(self) -> u64 {
        ((1 << self.count) - 1) << self.first
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_split_buffer_is_free_only_when_its_last_part_is_returned() {
        let run = |first, count| Run { first, count };
        let mut parts = FreeParts::of(4 * PART_BYTES);
        assert_eq!(parts.take(1), None);
        let mut out = vec![parts.divide(7, 1)];
        out.extend(std::iter::from_fn(|| parts.take(1)));
        assert_eq!(out, [0, 1, 2, 3].map(|first| (7, run(first, 1))));
        assert!(!parts.take_back(7, run(2, 1)) && !parts.take_back(7, run(0, 1)));
        assert_eq!(parts.take(2), None, "the free parts are not adjacent");
        assert!(!parts.take_back(7, run(1, 1)));
        assert_eq!(parts.take(2), Some((7, run(0, 2))));
        let home = [run(3, 1), run(0, 2)].map(|run| parts.take_back(7, run));
        assert_eq!((home, parts.take(1)), ([false, true], None));
    }

    #[test]
    fn a_small_buffer_is_not_split_and_a_large_one_has_at_most_64_parts() {
        assert_eq!(FreeParts::of(PART_BYTES + 4096).count_for(1), None);
        let mut parts = FreeParts::of(100 * PART_BYTES);
        let counts = [0, PART_BYTES + 1, 32 * PART_BYTES, 32 * PART_BYTES + 1, usize::MAX];
        assert_eq!(counts.map(|bytes| parts.count_for(bytes)), [Some(1), Some(2), Some(32), None, None]);
        let first = parts.divide(0, 32);
        assert_eq!(std::iter::once(first).chain(std::iter::from_fn(|| parts.take(1))).count(), 33);
    }
}
