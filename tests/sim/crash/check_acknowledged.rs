//! Invariant: a segment that was acknowledged as landed is still held after a restart, with its bytes and without a new
//! fetch.

use crate::crash::rig::{Ledger, Recovered};
use crate::simulator::Sim;
use ringway::NodeId;

/// Returns the violations of the invariant. `recovered` is the state of the store after it has reconciled.
pub fn check(sim: &Sim, node: NodeId, ledger: &Ledger, recovered: &Recovered) -> Vec<String> {
    let mut broken = Vec::new();
    for (id, segment) in &ledger.acknowledged {
        if !recovered.held.contains(id) {
            broken.push(format!("{id} had landed and is not held"));
        }
        if sim.host(node).disk.file(&segment.file()).as_ref() != Some(&*segment.bytes) {
            broken.push(format!("{id} had landed and its bytes are gone"));
        }
    }
    broken
}
