//! CRC-32 of a file that is written at any offsets, from the written bytes alone.

use crc32fast::{Hasher, hash};

/// CRC-32 that a file has if its disk has changed nothing.
#[derive(Debug, Default)]
pub(super) struct WrittenSum {
    crc: u32,
    bytes: u64,
}

impl WrittenSum {
    /// Adds a write. `before` begins with the file's former bytes at that offset, as far as it had any. If the disk has
    /// changed these, the sum is no longer that of the file.
    pub(super) fn write(&mut self, offset: u64, before: &[u8], written: &[u8]) {
        if written.is_empty() {
            return;
        }
        let (replacing, appended) = written.split_at(self.overlap(offset, written.len()));
        if !replacing.is_empty() {
            // A CRC is linear: equally long texts differ by the CRC of their difference, moved to its place.
            let difference = hash(&before[..replacing.len()]) ^ hash(replacing);
            self.crc ^= moved(difference, self.bytes - offset - replacing.len() as u64);
        }
        if offset > self.bytes {
            // A hole has zeros. The CRC's register is the inverse of its value.
            self.crc = !moved(!self.crc, offset - self.bytes);
        }
        let mut sum = Hasher::new_with_initial(self.crc);
        sum.update(appended);
        self.crc = sum.finalize();
        self.bytes = self.bytes.max(offset + written.len() as u64);
    }

    /// Returns how many bytes of a write replace earlier ones.
    pub(super) fn overlap(&self, offset: u64, bytes: usize) -> usize {
        usize::try_from(self.bytes.saturating_sub(offset)).unwrap_or(usize::MAX).min(bytes)
    }

    pub(super) fn crc(&self) -> u32 {
        self.crc
    }
}

/// Returns the register of a CRC after so many further zeros.
fn moved(register: u32, bytes: u64) -> u32 {
    let mut sum = Hasher::new_with_initial(register);
    sum.combine(&Hasher::new_with_initial_len(0, bytes));
    sum.finalize()
}
