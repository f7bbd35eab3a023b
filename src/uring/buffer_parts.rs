//! Division of slab buffers into parts, which serve as small buffers without memory of their own.

use crate::limits::LEAF_BYTES;

/// Size of a part in bytes.
pub(super) const PART_BYTES: usize = LEAF_BYTES;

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

    /// Whether buffers are divided at all.
    pub(super) fn may_divide(&self) -> bool {
        self.all > 0
    }

    /// Takes a free part of a buffer that is already divided.
    pub(super) fn take(&mut self) -> Option<(u16, u8)> {
        self.divided.iter_mut().find(|buffer| buffer.free > 0).map(Divided::take)
    }

    /// Divides a buffer and takes its first part.
    pub(super) fn divide(&mut self, slot: u16) -> (u16, u8) {
        let mut buffer = Divided { slot, free: self.all };
        let first = buffer.take();
        self.divided.push(buffer);
        first
    }

    /// Returns a part. The result is true if the buffer is whole again.
    pub(super) fn take_back(&mut self, slot: u16, part: u8) -> bool {
        let at = self
            .divided
            .iter()
            .position(|buffer| buffer.slot == slot)
            .expect("a part is of a divided buffer");
        self.divided[at].free |= 1 << part;
        let is_whole = self.divided[at].free == self.all;
        if is_whole {
            self.divided.swap_remove(at);
        }
        is_whole
    }
}

impl Divided {
    fn take(&mut self) -> (u16, u8) {
        let part = self.free.trailing_zeros();
        self.free &= self.free - 1;
        (self.slot, u8::try_from(part).expect("a place has at most 64 parts"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_split_buffer_is_free_only_when_its_last_part_is_returned() {
        let mut parts = FreeParts::of(4 * PART_BYTES);
        assert!(parts.may_divide() && parts.take().is_none());
        let mut out = vec![parts.divide(7)];
        out.extend(std::iter::from_fn(|| parts.take()));
        assert_eq!(out, [(7, 0), (7, 1), (7, 2), (7, 3)]);
        assert!(!parts.take_back(7, 2) && !parts.take_back(7, 0));
        assert_eq!(parts.take(), Some((7, 0)));
        let home: Vec<bool> = [3, 0, 1].map(|part| parts.take_back(7, part)).into();
        assert_eq!((home, parts.take()), (vec![false, false, true], None));
    }

    #[test]
    fn a_small_buffer_is_not_split_and_a_large_one_has_at_most_64_parts() {
        assert!(!FreeParts::of(PART_BYTES + 4096).may_divide());
        let mut parts = FreeParts::of(100 * PART_BYTES);
        let first = parts.divide(0);
        assert_eq!(std::iter::once(first).chain(std::iter::from_fn(|| parts.take())).count(), 64);
    }
}
