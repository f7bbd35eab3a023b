//! Files of the held segments. `reader` and `version` open them, `place` lets another core do so, and `stat` and
//! `identify` tell whether they have changed. `damage` collects those that have.

mod damage;
pub(super) mod identify;
pub(super) mod place;
pub(super) mod reader;
mod stat;
mod state;
pub(super) mod version;

pub use state::Files;
