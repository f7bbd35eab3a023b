//! Founds a cluster on request of the embedder, and gives that founding a random id (decision D35).

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;

use crate::base::broken::{self, Broken};
use crate::base::ids::{ClusterId, Incarnation, Nanos, NodeId, ShardId};
use crate::base::limits::DIAL_BACKOFF_MAX;
use crate::net::transport::{DialError, Peer, RefusedCode};
use crate::node::control::question::commit_as;
use crate::node::state::control::Control;
use crate::node::state::founding::Founding;
use crate::raft::{CommandFormat, Group, GroupRole, Member};
use crate::shard::types::error::{BootstrapError, OpenError};
use crate::state::cluster::{ClusterState, CommandV9};
use crate::uring::{Core, deadline, sleep, timeout};

/// Pause between attempts to reach a member or a leader.
const RETRY: Nanos = Nanos::from_millis(50);
/// Pause before the proposal of the founding's id is repeated. It fails only without a quorum, which is a problem of
/// its own.
const NAMING_RETRY: Nanos = Nanos::from_millis(200);
/// Longest wait of a start for the members in the node's own log.
const MEMBERS_TIME: Nanos = Nanos::from_secs(5);

/// Time for which a node whose configuration names no other one listens before it founds a cluster. An emptied node
/// that had founded a cluster alone would otherwise found a second one with the same id. The other members may pause
/// for `DIAL_BACKOFF_MAX` before they call it again.
const LISTEN: Nanos = DIAL_BACKOFF_MAX.plus(Nanos::from_secs(1));

/// Founds the cluster with the configured members: reads each member's incarnation, bootstraps group 0, and waits until
/// its leader has committed the cluster's definition.
pub(crate) async fn bootstrap(control: &Control, within: Nanos) -> Result<(), BootstrapError> {
    let until = Core::current().now().plus(within);
    let founding = &control.parts.founding;
    if is_alone_among_others(control) {
        return Err(BootstrapError::FoundsAlone);
    }
    if control.group.machine().borrow().cluster().is_some() {
        return Err(BootstrapError::AlreadyFounded);
    }
    if control.group.is_log_lost() {
        return Err(BootstrapError::AlreadyFounded);
    }
    if matches!(founding, Founding::Never) {
        let is_found = || (!is_empty(control)).then_some(());
        return Err(match deadline(until, control.group.changed().until(is_found)).await {
            Ok(()) => BootstrapError::AlreadyFounded,
            Err(_) => not_allowed(control, &"no cluster has called it"),
        });
    }
    let config = &control.parts.config;
    // Nobody can be asked, but the members of a cluster that knows this node call it. Nodes on a loopback address are
    // tried out, and do not wait.
    let is_alone = config.members.len() == 1 && !config.listen.ip().is_loopback();
    if is_alone && control.group.members().is_empty() && !broken::is(Broken::FoundedUnheard) {
        let end = Core::current().now().plus(LISTEN);
        if deadline(end, control.admission.called()).await.is_ok() {
            return Err(match founding.is_alone() {
                true => BootstrapError::FoundsAlone,
                false => BootstrapError::AlreadyFounded,
            });
        }
    }
    let mut lives: BTreeMap<NodeId, Incarnation> =
        BTreeMap::from([(config.node, control.transport.incarnation())]);
    for (member, address) in config.members.iter().filter(|(member, _)| **member != config.node) {
        let life = life_of_first(control, *member, *address, until).await;
        lives.insert(*member, life.map_err(|why| not_reached(*member, why))?);
    }
    let refused = |why: &dyn fmt::Display| BootstrapError::Refused { why: why.to_string() };
    let unopened = (0..config.shards).map(ShardId).find(|id| control.parts.presences.is_unopened(*id));
    if let Some(id) = unopened.filter(|_| control.group.members().is_empty()) {
        // The level and the members of a cluster cannot change before the groups of all shards exist.
        let problem = control.parts.problems.list().into_iter().find(|problem| problem.shard == Some(id.0));
        return Err(refused(
            &problem.map_or_else(|| format!("shard {id} is not open"), |one| one.to_string()),
        ));
    }
    // The permit goes last, so that no other refusal costs it. The call blocks the core, which has no cluster to serve.
    if let Founding::ByPermit(permit) = founding
        && is_empty(control)
        && !control.has_spent_permit.get()
    {
        permit.spend().map_err(|why| not_allowed(control, &why))?;
        // A second call that comes before the group has its members takes part in the same founding.
        control.has_spent_permit.set(true);
    }
    let addresses = control.addresses.borrow().clone();
    let members = lives.iter().map(|(member, incarnation)| {
        let address = addresses[member].to_string();
        (*member, Member { address, incarnation: *incarnation })
    });
    match control.group.bootstrap(members.collect()).await {
        // `Done` means that an earlier attempt was killed before it committed the definition, or that the definition is
        // not applied here yet.
        Ok(()) | Err(crate::raft::BootstrapError::Done) => {}
        Err(error) => return Err(refused(&error)),
    }
    // Whichever node leads the group commits the definition (see `found_forever`).
    loop {
        let changed = control.group.changed().notified();
        if control.group.machine().borrow().cluster().is_some() {
            return Ok(());
        }
        if let Some(why) = control.refusal.borrow_mut().take() {
            return Err(refused(&why));
        }
        if deadline(until, changed).await.is_err() {
            return Err(refused(&"no leader has committed what the cluster is; ask again"));
        }
    }
}

/// Returns whether the node would found a cluster on an empty root, although it knows other members.
pub(crate) fn is_alone_among_others(control: &Control) -> bool {
    let own = control.parts.config.node;
    control.parts.founding.is_alone()
        && (control.group.member_ids().iter().any(|node| *node != own)
            || control.group.machine().borrow().nodes().any(|node| node.record.id != own))
}

/// Refuses a node that has just opened its log, if `is_alone_among_others` holds.
pub(crate) async fn check_founding(control: &Control) -> Result<(), OpenError> {
    if control.parts.founding.is_alone() && control.group.figures().last.index.0 > 0 {
        // The group tells the members in its log only when its task has run.
        let is_told = || (!control.group.member_ids().is_empty()).then_some(());
        let _checked_again_when_ready = timeout(MEMBERS_TIME, control.group.changed().until(is_told)).await;
    }
    if is_alone_among_others(control) { Err(OpenError::FoundsAlone) } else { Ok(()) }
}

/// Returns whether the node has neither begun a founding nor been reached by a cluster.
pub(crate) fn is_empty(control: &Control) -> bool {
    control.began_empty && control.group.members().is_empty()
}

fn not_allowed(control: &Control, why: &dyn fmt::Display) -> BootstrapError {
    BootstrapError::NotAllowed { why: format!("{why}; {}", control.parts.founding.remedy()) }
}

/// Proposes a random id whenever this node leads a cluster without one. Ends when the cluster has an id.
pub(crate) async fn name_founding(group: Group<ClusterState>) {
    loop {
        let changed = group.changed().notified();
        let (is_lifted, founding) = {
            let machine = group.machine();
            let state = machine.borrow();
            (state.is_lifted(), state.founding())
        };
        let role = group.watermarks().role;
        if founding.is_some() || role == GroupRole::Stopped {
            return;
        }
        if role != GroupRole::Leader || !is_lifted {
            changed.await;
            continue;
        }
        let command = CommandV9::SetFounding { id: ClusterId(Core::current().random()) };
        let attempt = commit_as(&group, CommandFormat::V9, &command.encode()).await;
        tracing::debug!(?attempt, "an id of the cluster's founding was proposed");
        sleep(NAMING_RETRY).await;
    }
}

/// Reason for which a node's incarnation is not known.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoLife {
    /// The node refused this one, because it knows this node with another incarnation.
    #[error("its data root is another one than the cluster knows")]
    Other,
    /// The node did not answer, or refused this node for another reason.
    #[error("{0}")]
    Unreachable(String),
}

fn not_reached(node: NodeId, why: NoLife) -> BootstrapError {
    match why {
        // The member knows this node with another incarnation. So there is a cluster, and this node has to rejoin it.
        NoLife::Other => BootstrapError::AlreadyFounded,
        NoLife::Unreachable(why) => BootstrapError::Unreachable { node, why },
    }
}

/// Returns the incarnation of a first member, and keeps the address at which it has answered. The attempts alternate
/// between the configured address and a suggested one, because a host name may get its address after this node's start.
async fn life_of_first(
    control: &Control,
    member: NodeId,
    configured: SocketAddr,
    until: Nanos,
) -> Result<Incarnation, NoLife> {
    let mut tried = None;
    let next = || {
        let suggested = control.told.borrow().get(&member).copied().filter(|_| tried == Some(configured));
        *tried.insert(suggested.unwrap_or(configured))
    };
    let life = life_of(control, member, next, until).await?;
    if let Some(found) = tried.filter(|found| *found != configured) {
        control.addresses.borrow_mut().insert(member, found);
    }
    Ok(life)
}

/// Returns the incarnation of a node's data root, as proven by the handshake. Each attempt calls `address`.
pub(crate) async fn life_of(
    control: &Control,
    member: NodeId,
    mut address: impl FnMut() -> SocketAddr,
    until: Nanos,
) -> Result<Incarnation, NoLife> {
    let is_member =
        || control.admission.placement().is_some_and(|placement| placement.nodes.contains_key(&member));
    loop {
        let peer = Peer { node: Some(member), address: address() };
        let why = match deadline(until, control.transport.identify(peer)).await {
            Ok(Ok(found)) => return Ok(found.incarnation),
            // Another node has become the member with this number meanwhile.
            Ok(Err(error @ DialError::NotAdmitted { code: RefusedCode::Incarnation })) if is_member() => {
                return Err(NoLife::Unreachable(error.to_string()));
            }
            Ok(Err(error)) if error.refusal() == Some(RefusedCode::Incarnation) => return Err(NoLife::Other),
            Ok(Err(error)) => error.to_string(),
            Err(error) => error.to_string(),
        };
        if Core::current().now() >= until {
            return Err(NoLife::Unreachable(why));
        }
        sleep(RETRY).await;
    }
}
