//! Conversion of the pointers that callers pass. All unsafe operations of the interface are here.

use std::ffi::{CStr, c_char, c_void};

use super::Fault;

/// Reads a text that the caller passes.
pub(super) fn text<'a>(name: &str, pointer: *const c_char) -> Result<&'a str, Fault> {
    if pointer.is_null() {
        return Err(Fault::invalid(format!("{name} is null")));
    }
    // SAFETY: by the rules of the interface, it points to a text that ends with a zero byte and outlives the call.
    let text = unsafe { CStr::from_ptr(pointer) };
    text.to_str().map_err(|_| Fault::invalid(format!("{name} is not UTF-8")))
}

/// Returns the bytes that the caller passes. Null is allowed for none.
pub(super) fn bytes<'a>(name: &str, pointer: *const c_void, length: usize) -> Result<&'a [u8], Fault> {
    if length == 0 {
        return Ok(&[]);
    }
    required(name, pointer.cast_mut())?;
    if isize::try_from(length).is_err() {
        return Err(Fault::invalid(format!("{name} cannot have {length} bytes")));
    }
    // SAFETY: by the rules of the interface, it points to so many bytes, which outlive the call.
    Ok(unsafe { std::slice::from_raw_parts(pointer.cast(), length) })
}

/// Copies bytes to an offset in the caller's buffer, which is not null and has room for them.
pub(super) fn store_bytes(buffer: *mut c_void, offset: usize, bytes: &[u8]) {
    let place = buffer.cast::<u8>().wrapping_add(offset);
    // SAFETY: by the rules of the interface, the buffer has the length that the caller gave, and is not Ringway's.
    unsafe { place.copy_from_nonoverlapping(bytes.as_ptr(), bytes.len()) };
}

/// Returns the value behind a handle, for the time of the call.
pub(super) fn borrowed<'a, T: Sync>(name: &str, handle: *const T) -> Result<&'a T, Fault> {
    // SAFETY: by the rules of the interface, it is null or a handle that nobody has freed.
    unsafe { handle.as_ref() }.ok_or_else(|| Fault::invalid(format!("{name} is null")))
}

/// Makes a handle of a value.
pub(super) fn handle<T>(value: T) -> *mut T {
    Box::into_raw(Box::new(value))
}

/// Takes the value of a handle back. Returns `None` for null.
pub(super) fn freed<T>(handle: *mut T) -> Option<Box<T>> {
    if handle.is_null() {
        return None;
    }
    // SAFETY: by the rules of the interface, `handle` has made it, and the caller uses it for the last time.
    Some(unsafe { Box::from_raw(handle) })
}

/// Stores a result where the caller wants it. Null means that it is not wanted.
pub(super) fn store<T>(place: *mut T, value: T) {
    if !place.is_null() {
        // SAFETY: by the rules of the interface, it points to memory for a value of this type.
        unsafe { place.write(value) };
    }
}

/// Checks the place for a result that the caller has to free or close. Such a result would leak without a place.
pub(super) fn required<T>(name: &str, place: *mut T) -> Result<(), Fault> {
    if place.is_null() { Err(Fault::invalid(format!("{name} is null"))) } else { Ok(()) }
}
