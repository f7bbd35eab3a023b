//! Types of the public API, and the requests that carry them from the handles to the cores.

pub(super) mod change;
pub(super) mod copies;
pub(super) mod duties;
pub(super) mod error;
pub(super) mod health;
pub(super) mod lookup;
pub(super) mod members;
pub(super) mod placement;
pub(super) mod presence;
pub(super) mod registrar;
pub(super) mod reply;
pub(super) mod request;
pub(super) mod status;
pub(super) mod status_counters;
pub(super) mod status_gather;
pub(super) mod sync;
pub(super) mod view_error;
