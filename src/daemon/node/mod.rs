//! Node that is started from its configuration file. `ringway node` and embedders make the same call.
//!
//! - `options` has the settings that the file lacks, and `handle` the value that the caller holds.
//! - `lifecycle` is the thread that owns the node's parts. It starts them in order, and stops them in order.
//! - `start` waits for the node's own name and for older members, and `founding` founds the cluster.
//! - `reload` applies a changed configuration, and renews certificates and access keys.
//! - `shutdown` hands the work of a stopping node over, and waits for its clients.
//! - `ending` tells the caller that the node cannot go on.

mod ending;
mod founding;
mod handle;
mod lifecycle;
mod options;
mod reload;
mod shutdown;
mod start;

pub use handle::{Node, start};
pub use options::Options;
pub use start::{choose_host, wait_for_config};
