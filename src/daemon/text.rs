//! Decodes text files as editors save them.

use std::io;

/// Returns the text of a file. UTF-16, which some editors write, is refused with what to do.
pub fn decode(bytes: Vec<u8>) -> io::Result<String> {
    if bytes.starts_with(b"\xff\xfe") || bytes.starts_with(b"\xfe\xff") {
        return Err(io::Error::other("the file is UTF-16; save it as UTF-8"));
    }
    String::from_utf8(bytes).map_err(|error| io::Error::other(error.utf8_error()))
}
