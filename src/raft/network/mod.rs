//! RPC to the other members of a group. Calls are numbered, and many share one stream.
//!
//! - `pool` opens one `channel` for each member and use; a channel is a stream with the calls that wait for answers.
//! - `client` implements openraft's network traits, and sends snapshots.
//! - `pipeline` keeps several appends in flight.

mod acknowledged;
mod channel;
mod client;
mod error;
mod pipeline;
mod pool;

pub use error::CallError;
pub use pool::Resolve;

pub(super) use pool::{ChannelUse, RpcPool};
