//! Tells whether a cluster may still have members of the last release, which keep the past of buckets in their trash.

use crate::handles::engine::Engine;
use crate::node::state::request::{Request, read_control};
use crate::shard::types::change::ChangeError;
use crate::state::cluster::Level;
use crate::uring::{MailSender, block_on};

/// Checks that the cluster has the level of this build. The call blocks.
pub(crate) fn check_new_formats(engine: &Engine) -> Result<(), ChangeError> {
    block_on(ask_new_formats(engine.first_core()))
}

/// Checks the same without blocking, by the first core of a node.
pub(crate) async fn ask_new_formats(first_core: &MailSender<Request>) -> Result<(), ChangeError> {
    let has = read_control(first_core, |control| control.group.state().has_new_formats()).await?;
    if has { Ok(()) } else { Err(ChangeError::NeedsLevel { level: Level::BUILD.0 }) }
}
