//! Invariant: chunks that a checkpoint has saved are not fetched again.

use crate::crash::rig::{Ledger, Recovered};

/// Returns the violations of the invariant.
pub fn check(ledger: &Ledger, recovered: &Recovered) -> Vec<String> {
    let mut broken = Vec::new();
    for (version_name, missing) in &recovered.missing {
        let kept = ledger.kept.get(version_name).cloned().unwrap_or_default();
        let again: Vec<u32> = missing.intersection(&kept).copied().collect();
        if !again.is_empty() {
            broken.push(format!("chunks {again:?} of {} were kept and are fetched again", version_name.id));
        }
    }
    broken
}
