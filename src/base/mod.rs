//! Plain values and pure functions that all other folders use, and background jobs. Nothing here does I/O.
//!
//! | module | content |
//! |---|---|
//! | `ids` | typed ids, log positions, times and digests |
//! | `error`, `remote_reason` | the error to which all others convert, and the refusals that come as a text |
//! | `limits` | the bounds that modules share, and their relations |
//! | `config` | the configuration of a node |
//! | `stats`, `problems`, `log_target` | counters, the list of problems, and the targets of log events |
//! | `broken` | faults that tests inject |
//! | `job`, `backoff` | background threads that end with their owners, and the delays between retries |
//! | `heap` | a hint for the allocator |
//! | `clocks` | the time on which the nodes agree |
//! | `buckets` | the paths of buckets, the time of a log, and ranges of notes (D46) |
//! | `text` | the decoding of the text files that people write |
//! | `wire` | frames and records as bytes |
//! | `digest` | the hash tree of a segment, and the SHA-256 kernels |

pub(crate) mod backoff;
pub mod broken;
pub(crate) mod buckets;
pub(crate) mod clocks;
pub mod config;
pub mod digest;
pub(crate) mod error;
pub(crate) mod heap;
pub mod ids;
pub(crate) mod job;
pub mod limits;
pub(crate) mod log_target;
pub(crate) mod problems;
pub(crate) mod remote_reason;
pub mod stats;
pub mod text;
pub mod wire;
