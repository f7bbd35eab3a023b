//! Content of a file in an archive. It has the bytes of a `Vec<u8>`, and is validated by its bounds alone.
//!
//! rkyv validates a vector element by element. Without LTO that is a call for each byte, which took an eighth of the
//! CPU time of small puts.

#![expect(unsafe_code, reason = "rkyv's traits for a validation of our own")]

use std::ops::Deref;

use rkyv::bytecheck::CheckBytes;
use rkyv::rancor::{Fallible, Source};
use rkyv::ser::{Allocator, Writer};
use rkyv::validation::{ArchiveContext, ArchiveContextExt};
use rkyv::vec::{ArchivedVec, VecResolver};
use rkyv::with::{ArchiveWith, DeserializeWith, SerializeWith};
use rkyv::{Place, Portable, RelPtr};

/// Wrapper for a field of the type `Vec<u8>`: `#[rkyv(with = AsContent)]`.
pub struct AsContent;

/// Archived form of such a field.
#[derive(Portable)]
#[repr(transparent)]
pub struct ArchivedContent(ArchivedVec<u8>);

const _: () = assert!(size_of::<ArchivedContent>() == size_of::<RelPtr<[u8]>>());
const _: () = assert!(align_of::<ArchivedContent>() == align_of::<RelPtr<[u8]>>());

impl Deref for ArchivedContent {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.0.as_slice()
    }
}

// SAFETY: a vector is valid if its elements are inside of the archive, unclaimed and valid. `in_subtree` checks the
// first two as it does for `ArchivedVec`, and every byte is a valid `u8`.
unsafe impl<C: Fallible<Error: Source> + ArchiveContext + ?Sized> CheckBytes<C> for ArchivedContent {
    unsafe fn check_bytes(value: *const Self, context: &mut C) -> Result<(), C::Error> {
        // SAFETY: the caller's pointer is aligned, and has initialised bytes for a `Self`. rkyv's format stores a
        // vector and a pointer to a slice alike, as an offset and a length. All values of these integers are valid.
        let bytes = unsafe { &*value.cast::<RelPtr<[u8]>>() };
        context.in_subtree(bytes.as_ptr_wrapping(), |_| Ok(()))
    }
}

impl ArchiveWith<Vec<u8>> for AsContent {
    type Archived = ArchivedContent;
    type Resolver = VecResolver;

    fn resolve_with(field: &Vec<u8>, resolver: VecResolver, out: Place<ArchivedContent>) {
        // SAFETY: `ArchivedContent` is a transparent wrapper of this type.
        ArchivedVec::resolve_from_slice(field, resolver, unsafe { out.cast_unchecked() });
    }
}

impl<S: Fallible + Allocator + Writer + ?Sized> SerializeWith<Vec<u8>, S> for AsContent {
    fn serialize_with(field: &Vec<u8>, serializer: &mut S) -> Result<VecResolver, S::Error> {
        ArchivedVec::serialize_from_slice(field, serializer)
    }
}

impl<D: Fallible + ?Sized> DeserializeWith<ArchivedContent, Vec<u8>, D> for AsContent {
    fn deserialize_with(field: &ArchivedContent, _: &mut D) -> Result<Vec<u8>, D::Error> {
        Ok(field.to_vec())
    }
}

#[cfg(test)]
mod tests {
    use rkyv::{Archive, Deserialize, Serialize};

    use super::AsContent;
    use crate::base::wire::chance::Chance;
    use crate::base::wire::{decode_value, encode_value};

    #[derive(Archive, Serialize, Deserialize)]
    struct Plain(Vec<u8>, Vec<u8>);

    #[derive(Archive, Serialize, Deserialize)]
    struct Wrapped(#[rkyv(with = AsContent)] Vec<u8>, #[rkyv(with = AsContent)] Vec<u8>);

    #[test]
    fn content_is_encoded_accepted_and_refused_as_a_vector_is() {
        let mut chance = Chance(1);
        let mut accepted = 0;
        for round in 0..5000 {
            let [one, other] = [(); 2].map(|()| Vec::from_iter((0..chance.below(20)).map(|at| at as u8)));
            let mut bytes = encode_value(&Plain(one.clone(), other.clone()));
            assert_eq!(*bytes, *encode_value(&Wrapped(one, other)), "round {round}");
            // The last sixteen bytes have the offsets and the lengths.
            let at = bytes.len() - 1 - chance.below(16) as usize;
            bytes[at] = bytes[at].wrapping_add([1, 255, chance.below(256) as u8][round % 3]);
            let plain = decode_value::<Plain>(&bytes).ok().map(|Plain(one, other)| (one, other));
            let wrapped = decode_value::<Wrapped>(&bytes).ok().map(|Wrapped(one, other)| (one, other));
            assert_eq!(plain, wrapped, "round {round}");
            accepted += usize::from(plain.is_some());
        }
        assert!((100..4000).contains(&accepted), "{accepted} were accepted");
    }
}
