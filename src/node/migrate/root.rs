//! Lifts a data root at its first start with this build.

use std::net::SocketAddr;

use futures_util::future::join_all;

use crate::base::ids::{GroupId, NodeId};
use crate::net::transport::{DialError, Peer, PeerIdentity, RefusedCode, Transport, TransportOptions};
use crate::node::later_generation::{ANSWER_TIMEOUT, Unanswered};
use crate::node::root::generation::RootGeneration;
use crate::node::root::identity::Identity;
use crate::node::root::layout::lock_root;
use crate::node::state::core_parts::CoreParts;
use crate::node::state::level_keeper::tell_promise;
use crate::raft::StoppedGroup;
use crate::shard::types::error::OpenError;
use crate::state::cluster::{ClusterState, Level};
use crate::uring::{Dir, Errno, File, timeout};

/// Returns the identity of a root that has to be lifted. The opening reports one that is unreadable or another node's.
async fn old_identity(parts: &CoreParts, root: &Dir) -> Option<Identity> {
    let config = &parts.config;
    let identity = Identity::load(root).await.ok()??;
    let identity = identity.expect(config.cluster, config.node, config.shards).ok()?;
    let is_low = (Level::FIRST..Level::PREVIOUS).contains(&identity.level);
    (is_low && has_old_cluster(root, identity.level).await).then_some(identity)
}

/// Older builds also wrote the first level into a new root, and promised the level of its cluster only some time later.
async fn has_old_cluster(root: &Dir, promised: Level) -> bool {
    let state = match root.open_dir(&GroupId::CLUSTER.folder()).await {
        Ok(dir) => StoppedGroup::peek(&dir, GroupId::CLUSTER).await.ok().map(StoppedGroup::into_machine),
        Err(errno) => (errno == Errno::NOT_FOUND).then(ClusterState::new),
    };
    // The opening reports a log that cannot be read.
    state.is_none_or(
        |state| if state.cluster().is_some() { !state.is_lifted() } else { promised > Level::FIRST },
    )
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
        tell_promise(&identity, &promised.map_err(|error| OpenError::root(path, error))?);
    }
    Ok(Some(lock))
}

/// Returns a member that runs an older build, unless another one is lifted. Safety does not rest on the answer.
async fn older_member(parts: &CoreParts, root: &Dir, identity: &Identity) -> Option<NodeId> {
    let config = &parts.config;
    let generation = RootGeneration::load(root).await.ok().flatten();
    let lineage = generation.map(|stored| stored.lineage).unwrap_or_default();
    let members = Unanswered::all(config, root, &lineage).await.into_members();
    let greet_as = async |level: Level| {
        let cluster = Some(lineage.wire_id(config.cluster));
        let options =
            TransportOptions::new(cluster, Some(config.node), identity.incarnation, parts.secrets.clone());
        let transport = Transport::new(TransportOptions { protocol: level.protocol(), ..options });
        let greet = async |&(node, address): &(NodeId, SocketAddr)| {
            timeout(ANSWER_TIMEOUT, transport.identify(Peer { node: Some(node), address })).await.ok()
        };
        let answers = join_all(members.iter().map(greet)).await;
        transport.shut_down();
        Vec::from_iter(answers.into_iter().flatten())
    };
    let peers = Vec::from_iter(greet_as(Level::BUILD).await.into_iter().flatten());
    let is_older = |peer: &PeerIdentity| peer.version < Level::BUILD.protocol().into();
    let older = peers.iter().find(|peer| is_older(peer))?.node;
    // This build also runs on roots that admit the older ones. Only a lifted node refuses their protocol.
    let refuses = |answer: &Result<_, DialError>| {
        answer.as_ref().is_err_and(|error| error.refusal() == Some(RefusedCode::Version))
    };
    let is_one_lifted = !peers.iter().all(is_older) && greet_as(Level::PREVIOUS).await.iter().any(refuses);
    older.filter(|_| !is_one_lifted)
}
