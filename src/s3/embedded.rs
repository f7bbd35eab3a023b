//! Tells the members that run inside of another program from those that run this one.

use crate::base::ids::{Nanos, NodeId};
use crate::handles::engine::Engine;
use crate::handles::router::RouteError;

/// Returns whether a member is known to be embedded.
pub(crate) async fn is_embedded(engine: &Engine, node: NodeId) -> bool {
    let read = engine.admin().read_at(node, Vec::new(), Nanos::from_secs(1)).await;
    read == Err(RouteError::NotServed)
}
