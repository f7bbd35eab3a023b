//! Files on this host's disks. Nothing here opens a connection.
//!
//! | module | content |
//! |---|---|
//! | `segment` | the segment files of one shard, on a core's ring |
//! | `records` | small durable records beside them, such as the registrar's queue and the events |
//! | `blocking` | plain files by blocking calls, for work on other threads than the cores |

pub(crate) mod blocking;
pub mod records;
pub mod segment;
