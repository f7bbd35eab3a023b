//! Past of the buckets, which a manifest keeps from level 20 of the cluster on (decision D46).
//!
//! A batch that removes a key or the record of a bucket leaves a *version*: an object with the same content under a
//! path of its own. So the past is fetched, moved, scrubbed and recovered as all objects are. Only an entry forgets it.
//!
//! The *horizon* of a bucket is the entry from which on no version is missing. The state after a later entry `I` has
//! the live keys with ids up to `I`, and the versions that were born up to `I` and removed after it.
//!
//! - `version` has the path of a version, and what it remembers of its key.
//! - `state` has the horizons, the holds and the running time, and answers questions.
//! - `keep` adds the versions of a batch, and `forget` applies the `command`s that remove or hold them.
//! - `record` has the parts of a snapshot.

mod command;
mod forget;
mod keep;
mod record;
mod state;
#[cfg(test)]
mod test_log;
mod version;

pub use command::{CommandV20, Forget};
pub use forget::{FORGOTTEN_MAX, HOLD_LASTS};
pub(super) use record::{ArchivedKeptRecord, ArchivedPastPart, FrozenPast, KeptRecord, PastPart, PastRecord};
pub(super) use state::Past;
pub use state::{Ages, TICK_GAP_MAX};
#[cfg(test)]
pub(crate) use test_log::TestLog;
pub use version::{Kept, VERSIONS_PREFIX};
