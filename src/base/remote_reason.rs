//! Reads the refusals that other nodes send as a text only. No other code searches a message.

/// Words with which every version refuses a snapshot that its disk has no room for.
pub(crate) const NO_ROOM: &str = "the disk has room for";
/// Words with which every version refuses a request if its program takes none.
pub(crate) const NOT_SERVED: &str = "serves no requests";
/// Words with which version 0.1.19 tells of a full disk: `ENOSPC`, `EDQUOT`, and the reserve of the disk.
const DISK_FULL: [&str; 3] = ["(os error 28)", "(os error 122)", "; delete files, or add space"];

/// Reason of another node's refusal that has no kind.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RemoteReason {
    /// The member has no room for a snapshot.
    NoRoom,
    /// The member's program takes no requests.
    NotServed,
    /// The disk of the node is full.
    DiskFull,
    /// Any other reason.
    Other,
}

impl RemoteReason {
    /// Reads the text of a refusal. A path in the text may mislead it, so it is not for an answer with a kind.
    #[must_use]
    pub fn decode(text: &str) -> Self {
        if text.contains(NO_ROOM) {
            Self::NoRoom
        } else if text.contains(NOT_SERVED) {
            Self::NotServed
        } else if DISK_FULL.iter().any(|words| text.contains(words)) {
            Self::DiskFull
        } else {
            Self::Other
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_texts_of_the_last_release_are_read() {
        for (text, reason) in [
            ("a snapshot of 9 bytes is announced, the disk has room for 8", RemoteReason::NoRoom),
            ("the engine of this node serves no requests", RemoteReason::NotServed),
            ("the engine of this node is busy", RemoteReason::Other),
            ("a: No space left on device (os error 28)", RemoteReason::DiskFull),
            ("a: Disk quota exceeded (os error 122)", RemoteReason::DiskFull),
            ("the disk of this node is full; delete files, or add space", RemoteReason::DiskFull),
            ("a: No such file or directory (os error 2)", RemoteReason::Other),
        ] {
            assert_eq!(RemoteReason::decode(text), reason, "{text}");
        }
    }
}
