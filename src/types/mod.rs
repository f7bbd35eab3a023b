//! Options, results and errors of the public API. A `reply` carries a result from a core to any thread.

pub(crate) mod absence;
pub(crate) mod access;
pub(crate) mod batch;
pub(crate) mod caller;
pub(crate) mod change;
pub(crate) mod checkpoint;
pub(crate) mod condition;
pub(crate) mod content;
pub(crate) mod copies;
pub(crate) mod duties;
pub(crate) mod error;
pub(crate) mod event;
pub(crate) mod health;
pub(crate) mod log;
pub(crate) mod lookup;
pub(crate) mod members;
pub(crate) mod placement;
pub(crate) mod presence;
pub(crate) mod recovery;
pub(crate) mod registrar;
pub(crate) mod reply;
pub(crate) mod status;
pub(crate) mod status_counters;
pub(crate) mod sync;
pub(crate) mod tail;
pub(crate) mod trash;
