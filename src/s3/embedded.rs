//! Tells the members that run inside of another program from those that run this one.

use crate::base::ids::{Nanos, NodeId};
use crate::handles::engine::Engine;
use crate::handles::router::RouteError;

/// Words with which every version refuses a request if its program takes none. Only the text crosses the network.
const NOT_SERVED: &str = "serves no requests";

/// Returns whether a request has failed because its member is embedded.
pub(crate) fn is_not_served(error: &RouteError) -> bool {
    matches!(error, RouteError::Failed { why } if why.contains(NOT_SERVED))
}

/// Returns whether a member is known to be embedded.
pub(crate) async fn is_embedded(engine: &Engine, node: NodeId) -> bool {
    let read = engine.admin().read_at(node, Vec::new(), Nanos::from_secs(1)).await;
    read.is_err_and(|error| is_not_served(&error))
}
