//! Checked codec for fixed-width little-endian integers and length-prefixed bytes. Bad input gives an error, not a
//! panic.

/// Reads values from the front of a byte slice. Every read is checked, and [`Reader::finish`] fails if bytes are left.
#[derive(Clone, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Returns a reader at the first byte.
    #[must_use]
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// Returns the number of unread bytes.
    #[must_use]
    pub fn left(&self) -> usize {
        self.rest.len()
    }

    /// Returns the next `count` bytes without a copy.
    ///
    /// # Errors
    /// `Truncated`.
    #[inline]
    pub fn take(&mut self, count: usize) -> Result<&'a [u8], CodecError> {
        let split = self.rest.split_at_checked(count);
        let (taken, rest) = split.ok_or(CodecError::Truncated { needed: count, left: self.rest.len() })?;
        self.rest = rest;
        Ok(taken)
    }

    /// Returns the next `N` bytes.
    ///
    /// # Errors
    /// `Truncated`.
    #[inline]
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], CodecError> {
        let split = self.rest.split_first_chunk::<N>();
        let (taken, rest) = split.ok_or(CodecError::Truncated { needed: N, left: self.rest.len() })?;
        self.rest = rest;
        Ok(*taken)
    }

    /// Reads an integer of one byte.
    ///
    /// # Errors
    /// `Truncated`.
    #[inline]
    pub fn u8(&mut self) -> Result<u8, CodecError> {
        self.array().map(u8::from_le_bytes)
    }

    /// Reads an integer of two bytes.
    ///
    /// # Errors
    /// `Truncated`.
    #[inline]
    pub fn u16(&mut self) -> Result<u16, CodecError> {
        self.array().map(u16::from_le_bytes)
    }

    /// Reads an integer of four bytes.
    ///
    /// # Errors
    /// `Truncated`.
    #[inline]
    pub fn u32(&mut self) -> Result<u32, CodecError> {
        self.array().map(u32::from_le_bytes)
    }

    /// Reads an integer of eight bytes.
    ///
    /// # Errors
    /// `Truncated`.
    #[inline]
    pub fn u64(&mut self) -> Result<u64, CodecError> {
        self.array().map(u64::from_le_bytes)
    }

    /// Reads a count of four bytes, at most `max`, and checks that so many items of `item_bytes` each follow it. A
    /// caller that allocates memory for the items therefore allocates no more than has arrived.
    ///
    /// # Errors
    /// `Truncated` or `TooLong`.
    pub fn count(&mut self, item_bytes: usize, max: usize) -> Result<usize, CodecError> {
        let found = usize::try_from(self.u32()?).unwrap_or(usize::MAX);
        if found > max {
            return Err(CodecError::TooLong { max, found });
        }
        let needed = found.saturating_mul(item_bytes);
        if needed > self.left() {
            return Err(CodecError::Truncated { needed, left: self.left() });
        }
        Ok(found)
    }

    /// Reads length-prefixed bytes, at most `max` of them.
    ///
    /// # Errors
    /// `Truncated` or `TooLong`.
    pub fn bytes(&mut self, max: usize) -> Result<&'a [u8], CodecError> {
        let count = self.count(1, max)?;
        self.take(count)
    }

    /// Skips padding of `count` zero bytes.
    ///
    /// # Errors
    /// `Truncated` or `Padding`.
    pub fn zeros(&mut self, count: usize) -> Result<(), CodecError> {
        match self.take(count)?.iter().all(|byte| *byte == 0) {
            true => Ok(()),
            false => Err(CodecError::Padding),
        }
    }

    /// Checks that no bytes are left.
    ///
    /// # Errors
    /// `Trailing` if bytes are left.
    pub fn finish(self) -> Result<(), CodecError> {
        match self.rest.len() {
            0 => Ok(()),
            bytes => Err(CodecError::Trailing { bytes }),
        }
    }
}

/// Returns the `N` bytes at offset `at` of a fixed layout.
///
/// # Panics
/// If the layout ends before them. Callers use constant offsets.
#[must_use]
#[inline]
pub fn field_at<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    *bytes[at..].first_chunk().expect("the layout has the field")
}

/// Appends values to a vector that its owner reuses. Once the vector has grown, writing allocates nothing.
#[derive(Debug)]
pub struct Writer<'b> {
    out: &'b mut Vec<u8>,
}

impl<'b> Writer<'b> {
    /// Returns a writer that appends to `out`.
    pub fn new(out: &'b mut Vec<u8>) -> Self {
        Self { out }
    }

    /// Appends bytes unchanged.
    #[inline]
    pub fn put(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
    }

    /// Appends an integer of one byte.
    pub fn u8(&mut self, value: u8) {
        self.put(&value.to_le_bytes());
    }

    /// Appends an integer of two bytes.
    pub fn u16(&mut self, value: u16) {
        self.put(&value.to_le_bytes());
    }

    /// Appends an integer of four bytes.
    pub fn u32(&mut self, value: u32) {
        self.put(&value.to_le_bytes());
    }

    /// Appends an integer of eight bytes.
    pub fn u64(&mut self, value: u64) {
        self.put(&value.to_le_bytes());
    }

    /// Appends a count of four bytes, at most `max`.
    ///
    /// # Errors
    /// `TooLong`.
    pub fn count(&mut self, count: usize, max: usize) -> Result<(), CodecError> {
        match u32::try_from(count) {
            Ok(short) if count <= max => {
                self.u32(short);
                Ok(())
            }
            Ok(_) | Err(_) => Err(CodecError::TooLong { max, found: count }),
        }
    }

    /// Appends length-prefixed bytes, at most `max` of them.
    ///
    /// # Errors
    /// `TooLong`.
    pub fn bytes(&mut self, bytes: &[u8], max: usize) -> Result<(), CodecError> {
        self.count(bytes.len(), max)?;
        self.put(bytes);
        Ok(())
    }

    /// Appends padding of `count` zero bytes.
    pub fn zeros(&mut self, count: usize) {
        self.out.resize(self.out.len() + count, 0);
    }
}

/// Reason why bytes cannot be decoded, or a value cannot be encoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CodecError {
    /// The bytes end before the field does.
    #[error("needs {needed} bytes, {left} are left")]
    Truncated {
        /// Bytes that the field needs.
        needed: usize,
        /// Bytes that are left.
        left: usize,
    },
    /// Bytes follow the last field.
    #[error("{bytes} bytes follow the last field")]
    Trailing {
        /// Number of bytes after the last field.
        bytes: usize,
    },
    /// A list or a string is longer than its limit.
    #[error("has length {found}, at most {max} is allowed")]
    TooLong {
        /// Greatest length.
        max: usize,
        /// Length of the list or string.
        found: usize,
    },
    /// A code has no meaning in this version.
    #[error("no {of} has code {found}")]
    Unknown {
        /// Name of the enumeration that the code belongs to.
        of: &'static str,
        /// Unknown code.
        found: u16,
    },
    /// Text is not UTF-8.
    #[error("is not UTF-8")]
    NotUtf8,
    /// Padding is not zero.
    #[error("padding is not zero")]
    Padding,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_reads_what_a_writer_wrote() {
        let mut out = vec![0xff];
        let mut writer = Writer::new(&mut out);
        writer.u8(1);
        writer.u16(0x0203);
        writer.u32(0x0405_0607);
        writer.u64(0x0809_0a0b_0c0d_0e0f);
        writer.bytes(b"abc", 3).unwrap();
        writer.zeros(2);
        let mut reader = Reader::new(&out[1..]);
        assert_eq!(reader.u8(), Ok(1));
        assert_eq!(reader.u16(), Ok(0x0203));
        assert_eq!(reader.u32(), Ok(0x0405_0607));
        assert_eq!(reader.u64(), Ok(0x0809_0a0b_0c0d_0e0f));
        assert_eq!(reader.bytes(3), Ok(&b"abc"[..]));
        assert_eq!(reader.zeros(2), Ok(()));
        assert_eq!(reader.finish(), Ok(()));
    }

    #[test]
    fn a_length_past_its_bound_or_past_the_bytes_is_refused() {
        let bytes = [4, 0, 0, 0, 1, 2, 3];
        assert_eq!(Reader::new(&bytes).bytes(3), Err(CodecError::TooLong { max: 3, found: 4 }));
        assert_eq!(Reader::new(&bytes).bytes(4), Err(CodecError::Truncated { needed: 4, left: 3 }));
        let huge = [0xff; 8];
        let found = Reader::new(&huge).count(32, usize::MAX);
        assert_eq!(found, Err(CodecError::Truncated { needed: 0xffff_ffff * 32, left: 4 }));
        let mut out = Vec::new();
        let refused = Writer::new(&mut out).bytes(b"abcd", 3);
        assert_eq!(refused, Err(CodecError::TooLong { max: 3, found: 4 }));
        assert!(out.is_empty());
    }

    #[test]
    fn trailing_bytes_and_used_padding_are_refused() {
        let mut reader = Reader::new(&[0, 1, 2]);
        assert_eq!(reader.clone().finish(), Err(CodecError::Trailing { bytes: 3 }));
        assert_eq!(reader.zeros(2), Err(CodecError::Padding));
        assert_eq!(Reader::new(&[0]).u16(), Err(CodecError::Truncated { needed: 2, left: 1 }));
    }
}
