//! Start of a store. `start` reads the private folders and checks the records. `decision_table` says what becomes of
//! each file, and `reconcile` compares the result with the manifest.

mod archive;
mod decision_table;
pub(super) mod forget;
mod recognise;
pub(super) mod reconcile;
pub(super) mod start;
mod verify_found;

pub use archive::{change_attributes, forget_unnamed};
pub use recognise::{
    mark_occupied, recognise_beside_pin, recognise_recorded, recognise_suspect, recognise_wanted,
};
pub use reconcile::{reconcile, settle_to};
pub(super) use start::{empty_checkpoints, find_pins, find_staged, look_at_records};
