//! Questions of the endpoint to the daemon of its node.

use std::net::IpAddr;

use crate::handles::engine::Engine;

/// Functions that tell whether clients should come to this node.
#[derive(Clone, Copy)]
pub struct Readiness {
    /// Returns whether the node has begun to stop.
    pub is_stopping: fn(&Engine) -> bool,
    /// Answers a probe from an address, or gives the reason why clients should stay away. It may block.
    pub probe: fn(&Engine, Option<IpAddr>) -> Result<(), String>,
}
