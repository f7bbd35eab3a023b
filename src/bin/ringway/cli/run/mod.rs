//! `ringway run`: supervises an engine while its node permits it. `daemon::cuts::runners` has the node's side.
//!
//! - `runner` starts and stops the engine.
//! - `link` is the connection to the node, and checks that the token could make another one.
//! - `signals` passes signals on to the engine.

mod link;
pub(crate) mod runner;
mod signals;
