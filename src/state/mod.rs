//! State machines and rules. They do no I/O, and read neither a clock nor random numbers.
//!
//! | module | content | runs in |
//! |---|---|---|
//! | `manifest` | the replicated state of a shard | `raft/` |
//! | `cluster` | the replicated state of the cluster, and the plans that follow from it | `node/control/` |
//! | `growing_rules` | who has which bytes of a growing file, and who writes next | `shard/growing/` |
//! | `health_rules` | when a segment is read again, and whether manifests agree | `shard/health/` |

pub mod cluster;
pub mod growing_rules;
pub mod health_rules;
pub mod manifest;
