//! Notes of the files that have writers. `unreported` keeps them.

use std::collections::BTreeMap;

use crate::base::ids::Nanos;

/// Files of the writer's directory that a process may write to without a notification.
#[derive(Default)]
pub(super) struct Unclosed {
    pub(super) files: BTreeMap<String, Evidence>,
    /// Whether a write through a mapping changes the time of a flushed file. `None` before the first file.
    pub(super) is_timed: Option<bool>,
    /// Whether the files that were open before this tenure are known.
    pub(super) has_probed: bool,
    /// Earliest time of the next survey for a commit.
    pub(super) survey_at: Nanos,
}

/// Way to tell whether a file still has the content of its capture.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Evidence {
    Bytes,
    Time,
}

impl Unclosed {
    /// Returns whether a capture of the file may be outdated, whatever its metadata says.
    pub(super) fn needs_reading(&self, path: &str) -> bool {
        self.files.get(path) == Some(&Evidence::Bytes)
    }
}
