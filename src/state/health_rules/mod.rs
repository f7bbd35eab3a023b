//! Decisions about the health of replicas: which segment is read again next, and whether two manifests agree. This
//! module does no I/O. `shard/health/` performs what it decides.

mod comparison;
mod schedule;
mod verified;
mod versions;

pub use comparison::{Comparisons, Parted};
pub use schedule::{PASS_PAUSES, ScrubSchedule};
pub use verified::{NAME as VERIFIED, VerifiedTimes};
pub use versions::{ParseVersionError, VersionOrder, VersionVector};
