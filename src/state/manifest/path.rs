//! Safe paths: the only parser through which paths enter a manifest.
//!
//! A [`SafePath`] is relative, canonical UTF-8. Joined to a directory, it names exactly one location inside of it.
//! Paths are parsed before a proposal, when a command is applied and when a snapshot is installed. An unsafe path
//! therefore never becomes a file name.

use std::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use crate::base::limits::{PATH_BYTES_MAX, PATH_COMPONENT_BYTES_MAX};

/// Path component that is reserved for Ringway at every depth.
pub const RESERVED_COMPONENT: &str = ".ringway";

/// Folder of the hidden paths, which have the content of large puts until a majority has it.
pub const PUTS_FOLDER: &str = ".ringway-puts";

/// Parsed path. Its type proves that the path may be joined to a directory.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SafePath<'a>(&'a str);

/// Reason why a path is refused. `at` is an offset in bytes from the start of the path.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize, thiserror::Error)]
pub enum PathError {
    /// The path is empty.
    #[error("the path is empty")]
    Empty,
    /// The path has more than `PATH_BYTES_MAX` bytes.
    #[error("the path has {bytes} bytes, more than {PATH_BYTES_MAX}")]
    TooLong {
        /// Length of the path in bytes.
        bytes: u64,
    },
    /// The path is not UTF-8.
    #[error("the path is not UTF-8 from byte {at}")]
    NotUtf8 {
        /// Offset of the first invalid byte.
        at: u32,
    },
    /// The path begins with `/`.
    #[error("the path is absolute; give it relative to the shard's directory")]
    Absolute,
    /// The path begins with a scheme and `://`.
    #[error("the path begins with a scheme")]
    Scheme,
    /// The path begins with a drive letter and `:`.
    #[error("the path begins with a drive letter")]
    DriveLetter,
    /// The path contains a NUL byte.
    #[error("the path has a NUL at byte {at}")]
    Nul {
        /// Offset of the byte.
        at: u32,
    },
    /// The path contains a control character.
    #[error("the path has a control character at byte {at}")]
    Control {
        /// Offset of the character.
        at: u32,
    },
    /// The path contains two slashes in a row.
    #[error("the path has an empty component at byte {at}")]
    EmptyComponent {
        /// Offset of the second slash.
        at: u32,
    },
    /// The path ends with `/`.
    #[error("the path ends with a slash; it must name a file")]
    TrailingSlash,
    /// The path contains a component `.`.
    #[error("the path has a component '.' at byte {at}")]
    Current {
        /// Offset of the component.
        at: u32,
    },
    /// The path contains a component `..`.
    #[error("the path has a component '..' at byte {at}")]
    Parent {
        /// Offset of the component.
        at: u32,
    },
    /// The path contains the component that is reserved for Ringway.
    #[error("the name {RESERVED_COMPONENT} at byte {at} is reserved")]
    Reserved {
        /// Offset of the component.
        at: u32,
    },
    /// A component has more than `PATH_COMPONENT_BYTES_MAX` bytes.
    #[error("the component at byte {at} has {bytes} bytes, more than {PATH_COMPONENT_BYTES_MAX}")]
    ComponentTooLong {
        /// Offset of the component.
        at: u32,
        /// Length of the component in bytes.
        bytes: u32,
    },
}

impl<'a> SafePath<'a> {
    /// Parses text.
    ///
    /// # Errors
    /// The path breaks a rule. The error names the first violation and its offset.
    pub fn parse(text: &'a str) -> Result<Self, PathError> {
        if text.is_empty() {
            return Err(PathError::Empty);
        }
        if text.len() > PATH_BYTES_MAX {
            return Err(PathError::TooLong { bytes: text.len() as u64 });
        }
        check_start(text)?;
        check_characters(text)?;
        let mut at = 0;
        for component in text.as_bytes().split(|byte| *byte == b'/') {
            check_component(component, at, text.len())?;
            at += component.len() + 1;
        }
        Ok(Self(text))
    }

    /// Parses bytes from a directory listing or a peer.
    ///
    /// # Errors
    /// The path breaks a rule. The error names the first violation and its offset.
    pub fn parse_bytes(bytes: &'a [u8]) -> Result<Self, PathError> {
        if bytes.len() > PATH_BYTES_MAX {
            return Err(PathError::TooLong { bytes: bytes.len() as u64 });
        }
        let text = std::str::from_utf8(bytes)
            .map_err(|error| PathError::NotUtf8 { at: offset(error.valid_up_to()) })?;
        Self::parse(text)
    }

    /// Returns a path of the state without parsing it again.
    pub(super) fn known(text: &'a str) -> Self {
        debug_assert_eq!(Self::parse(text), Ok(Self(text)), "an unparsed path is in the state");
        Self(text)
    }

    /// Returns the path as text, with `/` between the components.
    #[must_use]
    pub fn as_str(self) -> &'a str {
        self.0
    }

    /// Returns the components, outermost first. There is at least one.
    pub fn components(self) -> impl Iterator<Item = &'a str> {
        self.0.split('/')
    }
}

impl fmt::Display for SafePath<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

/// Returns whether a path lies in `PUTS_FOLDER`, at any depth.
#[must_use]
pub fn is_below_puts(path: &str) -> bool {
    path.strip_prefix(PUTS_FOLDER).is_some_and(|rest| rest.starts_with('/'))
}

/// Returns the hidden path for these random bytes.
#[must_use]
pub fn hidden_path(random: [u8; 16]) -> String {
    format!("{PUTS_FOLDER}/{:032x}", u128::from_le_bytes(random))
}

/// Returns whether a path is one of `hidden_path`. Readers do not see such a segment.
#[must_use]
pub fn is_hidden(path: &str) -> bool {
    let name = path.strip_prefix(PUTS_FOLDER).and_then(|rest| rest.strip_prefix('/'));
    name.is_some_and(|name| name.len() == 32 && name.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// Converts an offset in a path of at most `PATH_BYTES_MAX` bytes.
fn offset(at: usize) -> u32 {
    u32::try_from(at).unwrap_or(u32::MAX)
}

fn check_start(text: &str) -> Result<(), PathError> {
    if text.starts_with('/') {
        return Err(PathError::Absolute);
    }
    let bytes = text.as_bytes();
    let of_scheme = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.');
    let behind = bytes.iter().position(|byte| !of_scheme(byte)).unwrap_or(bytes.len());
    if bytes[0].is_ascii_alphabetic() && bytes[behind..].starts_with(b"://") {
        return Err(PathError::Scheme);
    }
    match bytes {
        [letter, b':', ..] if letter.is_ascii_alphabetic() => Err(PathError::DriveLetter),
        _ => Ok(()),
    }
}

fn check_characters(text: &str) -> Result<(), PathError> {
    // The loop has no early exit, so that the compiler can vectorise it.
    if text.bytes().fold(true, |all, byte| all & byte.is_ascii_graphic()) {
        return Ok(());
    }
    match text.char_indices().find(|(_, c)| c.is_control()) {
        None => Ok(()),
        Some((at, '\0')) => Err(PathError::Nul { at: offset(at) }),
        Some((at, _)) => Err(PathError::Control { at: offset(at) }),
    }
}

fn check_component(component: &[u8], at: usize, path_bytes: usize) -> Result<(), PathError> {
    match component {
        b"" if at == path_bytes => Err(PathError::TrailingSlash),
        b"" => Err(PathError::EmptyComponent { at: offset(at) }),
        b"." => Err(PathError::Current { at: offset(at) }),
        b".." => Err(PathError::Parent { at: offset(at) }),
        reserved if reserved == RESERVED_COMPONENT.as_bytes() => Err(PathError::Reserved { at: offset(at) }),
        long if long.len() > PATH_COMPONENT_BYTES_MAX => {
            Err(PathError::ComponentTooLong { at: offset(at), bytes: offset(long.len()) })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_relative_paths_are_taken_as_they_are() {
        for path in ["a", "db/cpu/2026/10/05/14/cpu_1.parquet", "a b/ü/..c/.hidden", "a/b:c", "x\\y", "ab:c"]
        {
            let safe = SafePath::parse(path).expect(path);
            assert_eq!(safe.as_str(), path);
            assert_eq!(safe.components().collect::<Vec<_>>().join("/"), path);
        }
    }

    #[test]
    fn every_unsafe_path_is_refused_with_its_reason_and_position() {
        let cases = [
            ("", PathError::Empty),
            ("/a", PathError::Absolute),
            ("//a", PathError::Absolute),
            ("s3://bucket/key", PathError::Scheme),
            ("file:///etc/passwd", PathError::Scheme),
            ("C:/a", PathError::DriveLetter),
            ("c:", PathError::DriveLetter),
            ("a/b\0c", PathError::Nul { at: 3 }),
            ("a\nb", PathError::Control { at: 1 }),
            ("a/\u{7f}", PathError::Control { at: 2 }),
            ("ü\u{85}", PathError::Control { at: 2 }),
            ("a//b", PathError::EmptyComponent { at: 2 }),
            ("a/1://b", PathError::EmptyComponent { at: 5 }),
            ("a/", PathError::TrailingSlash),
            (".", PathError::Current { at: 0 }),
            ("a/./b", PathError::Current { at: 2 }),
            ("..", PathError::Parent { at: 0 }),
            ("a/../b", PathError::Parent { at: 2 }),
            ("a/..", PathError::Parent { at: 2 }),
            (".ringway/x", PathError::Reserved { at: 0 }),
            ("a/.ringway", PathError::Reserved { at: 2 }),
        ];
        for (path, error) in cases {
            assert_eq!(SafePath::parse(path), Err(error), "{path:?}");
        }
        assert_eq!(SafePath::parse_bytes(b"ab\xff"), Err(PathError::NotUtf8 { at: 2 }));
    }

    #[test]
    fn the_length_limits_are_exact_to_the_byte() {
        let component = "x".repeat(255);
        assert!(SafePath::parse(&component).is_ok());
        let long = format!("a/{component}x");
        assert_eq!(SafePath::parse(&long), Err(PathError::ComponentTooLong { at: 2, bytes: 256 }));
        let full = format!("{}a", "x/".repeat(2047)) + "b";
        assert_eq!(full.len(), 4096);
        assert!(SafePath::parse(&full).is_ok());
        assert_eq!(SafePath::parse(&format!("{full}c")), Err(PathError::TooLong { bytes: 4097 }));
        assert_eq!(SafePath::parse_bytes(&[0xff; 5000]), Err(PathError::TooLong { bytes: 5000 }));
    }
}
