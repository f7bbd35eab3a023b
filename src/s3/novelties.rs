//! Things that the log names once, so that an operator learns what clients ask for in vain.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use super::record::REQUEST_LOG;
use super::wire::operation::Operation;

/// Most texts of each kind, and the characters that count of each.
const TEXTS_MAX: usize = 100;
const CHARS_MAX: usize = 200;

pub(super) struct Novelties {
    kind: &'static str,
    seen: Mutex<BTreeSet<String>>,
}

impl Novelties {
    pub(super) fn of(kind: &'static str) -> Self {
        Self { kind, seen: Mutex::new(BTreeSet::new()) }
    }

    /// Notes a text. Returns whether the log should get it.
    pub(super) fn is_new(&self, text: &str) -> bool {
        let mut seen = self.seen.lock();
        let is_new = seen.len() < TEXTS_MAX && seen.insert(format!("{text:.CHARS_MAX$}"));
        if is_new && seen.len() == TEXTS_MAX {
            tracing::info!(target: REQUEST_LOG, "S3 names only the first {TEXTS_MAX} {}", self.kind);
        }
        is_new
    }

    /// Logs the name of an unknown header or parameter once. Its value may be a secret.
    pub(super) fn note_ignored(&self, kind: &str, name: &str, operation: Operation, key: &str) {
        if self.is_new(name) {
            let name = format!("{name:.CHARS_MAX$}");
            tracing::info!(target: REQUEST_LOG, name, key, "S3 ignores an unknown {kind} of {operation}");
        }
    }
}
