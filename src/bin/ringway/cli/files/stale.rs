//! `--allow-stale`: lets a command take the state of a node that cannot find out what is current.

use clap::Args;

use crate::cli::client::endpoint::RequestError;
use crate::cli::process::log;

/// Permission to read an old state.
#[derive(Args, Clone, Copy, Debug, Default)]
pub(super) struct AllowStale {
    /// Take the node's own state if the shard has no leader. It may lack acknowledged changes.
    #[arg(long)]
    allow_stale: bool,
}

impl AllowStale {
    /// Asks for the current state, and then for a stale one if that is allowed. `request` gets whether it takes one.
    pub(super) fn ask<T>(self, request: impl Fn(bool) -> Result<T, RequestError>) -> Result<T, RequestError> {
        match request(false) {
            Err(error) if self.allow_stale && error.is_passing() && !error.is_given_up() => request(true),
            answered => answered,
        }
    }
}

/// Says that no leader has confirmed an answer. That also holds for each answer of a node of version 0.1.19.
pub(super) fn warn_of_stale(shard: u32) {
    log::say(&format!(
        "no leader of shard {shard} has confirmed the answer: it may lack acknowledged changes"
    ));
}
