//! Entries that a source has and does not replicate. The source lists them all the same, so that a pull does not delete
//! copies of them.

use std::fmt;

/// Entry that the source has and does not replicate.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct LeftOut {
    /// Path relative to the served directory, with unprintable bytes escaped.
    pub path: String,
    /// Reason.
    pub reason: LeftOutReason,
}

/// Reason why a source does not replicate an entry. [`fmt::Display`] gives it in words.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(rename_all = "snake_case"))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum LeftOutReason {
    /// A symbolic link.
    Symlink,
    /// A FIFO, socket or device.
    Special,
    /// The name is not UTF-8, or it has control characters.
    Name,
    /// The source's user may not read it, or its disk fails.
    Unreadable,
    /// The file changed while it was read.
    Changing,
    /// A folder that holds a `.ringway` or cuts: the destination of a pull, a node's root, or an engine's directory.
    Replica,
    /// A reason that only a newer release knows.
    Other,
    /// A symbolic link whose target may be outside of the tree. Only a pull with `archive` gives this reason.
    OutsideLink,
}

impl LeftOutReason {
    /// The reasons with their codes in a list (docs/internals/formats.md).
    const CODES: [(Self, u8); 6] = [
        (Self::Symlink, 1),
        (Self::Special, 2),
        (Self::Name, 3),
        (Self::Unreadable, 4),
        (Self::Changing, 5),
        (Self::Replica, 6),
    ];

    pub(crate) fn code(self) -> u8 {
        Self::CODES.iter().find(|(reason, _)| *reason == self).map_or(u8::MAX, |(_, code)| *code)
    }

    pub(crate) fn of_code(code: u8) -> Self {
        Self::CODES.iter().find(|(_, known)| *known == code).map_or(Self::Other, |(reason, _)| *reason)
    }
}

impl fmt::Display for LeftOutReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Symlink => "a symbolic link",
            Self::OutsideLink => "a symbolic link that may lead out of the tree",
            Self::Special => "neither a regular file nor a directory",
            Self::Name => "the name is not UTF-8 or has control characters",
            Self::Unreadable => "the source cannot read it",
            Self::Changing => "it changed while the source read it",
            Self::Replica => {
                "the folder holds a .ringway or cuts: it is the destination of a pull, or a node's"
            }
            Self::Other => "the source gives a reason that this release does not know",
        })
    }
}

/// Entry that was left out, with the bytes of its path.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Omitted {
    /// Path relative to the served directory.
    pub(crate) path: Vec<u8>,
    /// Reason.
    pub(crate) reason: LeftOutReason,
}

impl Omitted {
    /// Returns the path for people, with unprintable bytes escaped.
    pub(crate) fn shown(&self) -> String {
        match std::str::from_utf8(&self.path) {
            Ok(path) if !path.chars().any(char::is_control) => path.to_owned(),
            _ => self.path.escape_ascii().to_string(),
        }
    }
}

impl From<&Omitted> for LeftOut {
    fn from(omitted: &Omitted) -> Self {
        Self { path: omitted.shown(), reason: omitted.reason }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_comes_back_from_its_code_and_an_unknown_code_is_another_reason() {
        for (reason, code) in LeftOutReason::CODES {
            assert_eq!((reason.code(), LeftOutReason::of_code(code)), (code, reason));
        }
        assert_eq!(LeftOutReason::of_code(99), LeftOutReason::Other);
    }
}
