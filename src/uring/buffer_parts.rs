//! Division of slab buffers into parts, which serve as small buffers without memory of their own.

use crate::limits::LEAF_BYTES;

/// Size of a part in bytes.
pub(super) const PART_BYTES: usize = LEAF_BYTES;

/// Free parts of all divided buffers.
pub(super) struct Cuts {
    /// Bit mask with one bit for each part of a whole buffer.
    all: u64,
    cut: Vec<Cut>,
}

struct Cut {
    slot: u16,
    /// Bit mask of the free parts. At least one part is lent.
    free: u64,
}

impl Cuts {
    /// Creates the table for buffers of `buffer_bytes`. Buffers with fewer than two parts are not divided.
    pub(super) fn of(buffer_bytes: usize) -> Self {
        let parts = (buffer_bytes / PART_BYTES).min(64);
        let all = if parts < 2 { 0 } else { u64::MAX >> (64 - parts) };
        Self { all, cut: Vec::new() }
    }

    /// Whether buffers are divided at all.
    pub(super) fn may_cut(&self) -> bool {
        self.all > 0
    }

    /// Takes a free part of a buffer that is already divided.
    pub(super) fn take(&mut self) -> Option<(u16, u8)> {
        self.cut.iter_mut().find(|cut| cut.free > 0).map(Cut::take)
    }

    /// Divides a buffer and takes its first part.
    pub(super) fn cut(&mut self, slot: u16) -> (u16, u8) {
        let mut cut = Cut { slot, free: self.all };
        let first = cut.take();
        self.cut.push(cut);
        first
    }

    /// Returns a part. The result is true if the buffer is whole again.
    pub(super) fn take_back(&mut self, slot: u16, part: u8) -> bool {
        let at = self.cut.iter().position(|cut| cut.slot == slot).expect("a part is of a place that is cut");
        self.cut[at].free |= 1 << part;
        let is_whole = self.cut[at].free == self.all;
        if is_whole {
            self.cut.swap_remove(at);
        }
        is_whole
    }
}

impl Cut {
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
        let mut cuts = Cuts::of(4 * PART_BYTES);
        assert!(cuts.may_cut() && cuts.take().is_none());
        let mut out = vec![cuts.cut(7)];
        out.extend(std::iter::from_fn(|| cuts.take()));
        assert_eq!(out, [(7, 0), (7, 1), (7, 2), (7, 3)]);
        assert!(!cuts.take_back(7, 2) && !cuts.take_back(7, 0));
        assert_eq!(cuts.take(), Some((7, 0)));
        let home: Vec<bool> = [3, 0, 1].map(|part| cuts.take_back(7, part)).into();
        assert_eq!((home, cuts.take()), (vec![false, false, true], None));
    }

    #[test]
    fn a_small_buffer_is_not_split_and_a_large_one_has_at_most_64_parts() {
        assert!(!Cuts::of(PART_BYTES + 4096).may_cut());
        let mut cuts = Cuts::of(100 * PART_BYTES);
        let first = cuts.cut(0);
        assert_eq!(std::iter::once(first).chain(std::iter::from_fn(|| cuts.take())).count(), 64);
    }
}
