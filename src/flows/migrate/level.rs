//! Tells whether a cluster may still have members of the last release, which keep the past of buckets in their trash.

use crate::handles::engine::Engine;
use crate::node::state::request::read_control;
use crate::shard::types::change::ChangeError;
use crate::state::cluster::Level;

/// Checks that the cluster has the level of this build. The call blocks.
pub(crate) fn check_new_formats(engine: &Engine) -> Result<(), ChangeError> {
    let has = read_control(engine.first_core(), |control| control.group.state().has_new_formats()).wait()?;
    if has { Ok(()) } else { Err(ChangeError::NeedsLevel { level: Level::BUILD.0 }) }
}
