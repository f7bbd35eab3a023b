//! Encoding of commands and their outcomes as rkyv archives.
//!
//! The archives have no header of their own, because the log record or frame around them has one.

use rkyv::api::high::{HighDeserializer, HighSerializer, HighValidator};
use rkyv::bytecheck::CheckBytes;
use rkyv::rancor;
use rkyv::ser::allocator::ArenaHandle;
use rkyv::util::AlignedVec;
use rkyv::{Archive, Deserialize, Portable, Serialize};

use crate::base::limits::ENTRY_BYTES_MAX;

/// Alignment of an encoded value.
pub const VALUE_ALIGNMENT: usize = 16;

/// Encoded value.
pub type ValueBytes = AlignedVec<VALUE_ALIGNMENT>;

/// Reason why bytes are not a value of the requested type.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DecodeError {
    /// There are more bytes than an entry may have.
    #[error("{bytes} bytes are more than the {ENTRY_BYTES_MAX} of an entry")]
    TooLong {
        /// Number of bytes.
        bytes: usize,
    },
    /// The bytes did not pass rkyv's validation.
    #[error("the bytes are not of this format: {why}")]
    Invalid {
        /// Text of rkyv's error.
        why: String,
    },
}

impl DecodeError {
    fn invalid(error: rancor::Error) -> Self {
        Self::Invalid { why: error.to_string() }
    }
}

/// Encodes a value.
#[must_use]
pub fn encode_value<T>(value: &T) -> ValueBytes
where
    T: for<'a> Serialize<HighSerializer<ValueBytes, ArenaHandle<'a>, rancor::Error>>,
{
    encode_value_in(value, 0)
}

/// Encodes a value as `encode_value` does, in memory that begins with this capacity.
pub fn encode_value_in<T>(value: &T, capacity: usize) -> ValueBytes
where
    T: for<'a> Serialize<HighSerializer<ValueBytes, ArenaHandle<'a>, rancor::Error>>,
{
    rkyv::api::high::to_bytes_in(value, AlignedVec::with_capacity(capacity))
        .expect("serialising plain values into memory has no way to fail")
}

/// Validates an encoded value and returns it in place. `scratch` is used only if `bytes` are not aligned.
///
/// # Errors
/// If the bytes are not such a value, or are more than an entry may have.
pub fn access_value<'a, A>(bytes: &'a [u8], scratch: &'a mut ValueBytes) -> Result<&'a A, DecodeError>
where
    A: Portable + for<'b> CheckBytes<HighValidator<'b, rancor::Error>>,
{
    if bytes.len() > ENTRY_BYTES_MAX {
        return Err(DecodeError::TooLong { bytes: bytes.len() });
    }
    rkyv::access::<A, rancor::Error>(aligned(bytes, scratch)).map_err(DecodeError::invalid)
}

/// Decodes a value into a type of its own.
///
/// # Errors
/// Returns the errors of [`access_value`].
pub fn decode_value<T>(bytes: &[u8]) -> Result<T, DecodeError>
where
    T: Archive,
    T::Archived: for<'b> CheckBytes<HighValidator<'b, rancor::Error>>
        + Deserialize<T, HighDeserializer<rancor::Error>>,
{
    let mut scratch = AlignedVec::new();
    let archived = access_value::<T::Archived>(bytes, &mut scratch)?;
    rkyv::deserialize::<T, rancor::Error>(archived).map_err(DecodeError::invalid)
}

/// Returns `bytes` themselves if they are aligned, or otherwise a copy in `scratch`.
pub fn aligned<'a>(bytes: &'a [u8], scratch: &'a mut ValueBytes) -> &'a [u8] {
    if bytes.as_ptr().addr().is_multiple_of(VALUE_ALIGNMENT) {
        return bytes;
    }
    scratch.clear();
    scratch.extend_from_slice(bytes);
    scratch
}
