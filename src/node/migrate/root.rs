//! Lifts a data root at its first start with this build.

use futures_util::future::join_all;

use crate::base::ids::NodeId;
use crate::base::wire::PROTOCOL;
use crate::net::transport::{Peer, Transport, TransportOptions};
use crate::node::later_generation::{ANSWER_TIMEOUT, Unanswered};
use crate::node::root::generation::RootGeneration;
use crate::node::root::identity::Identity;
use crate::node::root::layout::lock_root;
use crate::node::state::core_parts::CoreParts;
use crate::node::state::level_keeper::tell_promise;
use crate::shard::types::error::OpenError;
use crate::state::cluster::Level;
use crate::uring::{Dir, File, timeout};

/// Returns the identity of a root that has to be lifted. The opening reports one that is unreadable or another node's.
async fn old_identity(parts: &CoreParts, root: &Dir) -> Option<Identity> {
    let config = &parts.config;
    let identity = Identity::load(root).await.ok()??;
    let identity = identity.expect(config.cluster, config.node, config.shards).ok()?;
    (Level::FIRST..Level::PREVIOUS).contains(&identity.level).then_some(identity)
}

/// Lifts the root if it is old, and returns its lock then. The first core is open before the others begin, so they find
/// a lifted root.
///
/// # Errors
/// `OlderMember`, with the root unchanged, if the operator seems to try an upgrade without a stop.
pub(crate) async fn lift_root(parts: &CoreParts, root: &Dir) -> Result<Option<File>, OpenError> {
    let Some(identity) = old_identity(parts, root).await else { return Ok(None) };
    if let Some(node) = older_member(parts, root, &identity).await {
        return Err(OpenError::OlderMember { node });
    }
    let path = &parts.config.root;
    let lock = lock_root(path, root).await?;
    // Another process may have had the root meanwhile.
    if let Some(identity) = old_identity(parts, root).await {
        let promised = identity.promise(root, Level::BUILD).await;
        tell_promise(
            &identity,
            &promised.map_err(|error| OpenError::root(path, error.is_disk_full(), &error))?,
        );
    }
    Ok(Some(lock))
}

/// Returns a member that runs an older build, unless another one runs this build. Safety does not rest on the answer.
async fn older_member(parts: &CoreParts, root: &Dir, identity: &Identity) -> Option<NodeId> {
    let config = &parts.config;
    let generation = RootGeneration::load(root).await.ok().flatten();
    let lineage = generation.map(|stored| stored.lineage).unwrap_or_default();
    let cluster = Some(lineage.wire_id(config.cluster));
    let options =
        TransportOptions::new(cluster, Some(config.node), identity.incarnation, parts.secrets.clone());
    let transport = Transport::new(options);
    let ask = async |(node, address)| {
        let peer = timeout(ANSWER_TIMEOUT, transport.identify(Peer { node: Some(node), address })).await;
        Some((peer.ok()?.ok()?.version, node))
    };
    let members = Unanswered::all(config, root, &lineage).await.into_members();
    let answers = join_all(members.into_iter().map(ask)).await;
    transport.shut_down();
    let (protocol, node) = answers.into_iter().flatten().max()?;
    (protocol < PROTOCOL.into()).then_some(node)
}
