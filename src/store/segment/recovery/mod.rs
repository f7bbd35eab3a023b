//! Start of a store. `start` reads the private folders and checks the records. `decision_table` says what becomes of
//! each file, and `reconcile` compares the result with the manifest.

mod archive;
mod decision_table;
pub(super) mod forget;
mod recognise;
pub(super) mod reconcile;
pub(super) mod start;
mod state;
mod verify_found;

pub use state::Reconciler;
