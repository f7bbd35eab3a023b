//! This node's replica of the cluster group, which is group 0 and runs on core 0. Every core receives what the group
//! has agreed on.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use super::clocks::compare_clocks;
use super::duties::keeper::begin_keeper;
use super::serve::serve_questions;
use crate::base::broken::{self, Broken};
use crate::base::config::NodeConfig;
use crate::base::ids::{GroupId, Incarnation, Nanos, NodeId};
use crate::base::limits::PROPOSE_TIMEOUT;
use crate::node::control::membership::found::name_founding;
use crate::node::control::membership::reconcile::reconcile_cluster;
use crate::node::control::placing::lead::lead_placement;
use crate::node::root::layout::{folder, group_place};
use crate::node::state::control::{Control, HeardDirectory};
use crate::node::state::core_node::CoreNode;
use crate::node::state::core_parts::resolver;
use crate::node::state::facts::FactsHeard;
use crate::node::state::level_keeper::{LevelKeeper, Links};
use crate::node::state::placement::Placement;
use crate::node::state::placing_board::PlacingBoard;
use crate::node::state::request::Request;
use crate::raft::{Group, GroupOptions, GroupRole, MemberState};
use crate::shard::types::error::OpenError;
use crate::state::cluster::{Bootstrap, ClusterState, Command, NodeRecord, Outcome, Replicas, Role};
use crate::uring::{Core, MailSender, Priority, SendError, sleep};

/// Pause between attempts to reach a member or a leader.
const RETRY: Nanos = Nanos::from_millis(50);

/// Recovers the group's files, and starts the replica with the tasks that follow it.
pub(crate) async fn open_control(node: &CoreNode) -> Result<Control, OpenError> {
    let CoreNode { parts, root, identity, transport, addresses, admission, hooks, .. } = node;
    let config = &parts.config;
    let group_config = hooks.group_config(&config.raft);
    let (above, name) = group_place(config, GroupId::CLUSTER);
    let path = above.join(name);
    let dir = folder(root, name).await.map_err(OpenError::disk(&path))?;
    let directory = Rc::<HeardDirectory>::default();
    let hooked = Rc::clone(&directory);
    let options = GroupOptions {
        group: GroupId::CLUSTER,
        node: config.node,
        root: Some(root.clone()),
        dir,
        scheduler: Some(parts.scheduler.clone()),
        transport: transport.clone(),
        resolve: Some(resolver(addresses)),
        hook: Some(Rc::new(move |_| hooked.changed.notify())),
        config: group_config,
    };
    let group = Group::open(options).await.map_err(OpenError::group(&path))?;
    let core = Core::current();
    let refusal = Rc::default();
    let tell = tell_forever(
        group.clone(),
        config.node,
        identity.incarnation,
        parts.cores.clone(),
        Rc::clone(&directory),
    );
    let found = found_forever(group.clone(), Arc::clone(config), Rc::clone(&refusal));
    drop(core.spawn(Priority::Urgent, tell));
    drop(
        core.spawn(
            Priority::Urgent,
            reconcile_cluster(group.clone(), Rc::clone(admission), transport.clone()),
        ),
    );
    drop(core.spawn(Priority::Urgent, found));
    drop(core.spawn(Priority::Bulk, name_founding(group.clone())));
    let placing = Rc::<PlacingBoard>::default();
    drop(core.spawn(Priority::Bulk, lead_placement(group.clone(), Rc::clone(parts), Rc::clone(&placing))));
    let links =
        Links { config: Arc::clone(config), addresses: Rc::clone(addresses), transport: transport.clone() };
    let levels = LevelKeeper::new(root.clone(), *identity, links, hooks.supported_level());
    levels.begin(&group, admission, parts.problems.reporter());
    let facts = FactsHeard::begin(&group, root.clone(), parts.is_simulated());
    let duties = begin_keeper(parts, Rc::clone(&placing), group.clone(), root.clone(), identity.incarnation);
    serve_questions(&duties);
    let compare = compare_clocks(group.clone(), parts.clocks.clone(), parts.problems.reporter());
    drop(core.spawn(Priority::Urgent, compare));
    Ok(Control {
        parts: Rc::clone(parts),
        transport: transport.clone(),
        addresses: Rc::clone(addresses),
        admission: Rc::clone(admission),
        began_empty: group.figures().last.index.0 == 0 && !group.is_log_lost(),
        has_spent_permit: Cell::new(false),
        group,
        levels,
        facts,
        duties,
        placing,
        refusal,
        directory,
        heard: RefCell::default(),
        told: Rc::default(),
        own_address: Cell::new(config.members.get(&config.node).copied()),
        generation: node.generation.lineage().number(),
        is_stopping: Cell::default(),
    })
}

/// Sends the agreed placement to every core, now and after every change.
///
/// A replica that begins anew goes through all earlier states of the cluster. Members that joined later are unknown in
/// them, and one of those may lead: it would be refused for good. So the first placement is one in which this node is a
/// member in its present incarnation. None counts while the log lacks entries that the node had acknowledged.
async fn tell_forever(
    group: Group<ClusterState>,
    node: NodeId,
    incarnation: Incarnation,
    cores: Vec<MailSender<Request>>,
    heard: Rc<HeardDirectory>,
) {
    let mut last: Option<Arc<Placement>> = None;
    loop {
        let notified = heard.changed.notified();
        let members = group.agreed_members();
        let now = Placement::of(&group.machine().borrow(), &members, heard.latest.borrow().as_ref());
        let counts_early = broken::is(Broken::PlacementEarly);
        if (group.is_log_lost() || group.lacks_entries()) && !counts_early {
            // The log may have everything a moment after a snapshot has changed the state.
            sleep(RETRY).await;
            continue;
        }
        let is_known = |now: &Placement| now.admits(node, incarnation).is_ok() || counts_early;
        let counts = |now: &Placement| last.as_deref() != Some(now) && (last.is_some() || is_known(now));
        if let Some(now) = now.filter(counts) {
            let now = Arc::new(now);
            if !broadcast(&cores, &now) {
                sleep(RETRY).await;
                continue;
            }
            last = Some(now);
        }
        notified.await;
    }
}

/// Sends the placement to every core. Returns false if a core's mailbox is full: the caller then sends it again, and
/// the other cores receive it twice.
fn broadcast(cores: &[MailSender<Request>], placement: &Arc<Placement>) -> bool {
    let told = |core: &MailSender<Request>| {
        let full = core.try_send(Request::Placement(Arc::clone(placement)));
        !matches!(full, Err(SendError::Full(_)))
    };
    cores.iter().filter(|core| !told(core)).count() == 0
}

/// Commits the cluster's definition once this node leads a group that has members and no definition. The founding thus
/// completes even if the node that began it was killed, or lost the group to another leader.
async fn found_forever(
    group: Group<ClusterState>,
    config: Arc<NodeConfig>,
    refusal: Rc<RefCell<Option<String>>>,
) {
    loop {
        let changed = group.changed().notified();
        let is_founded = group.machine().borrow().cluster().is_some();
        if is_founded {
            return;
        }
        let members = group.members();
        if group.watermarks().role != GroupRole::Leader || members.is_empty() {
            changed.await;
            continue;
        }
        let proposed = group.propose(founding(&config, &members).encode(), PROPOSE_TIMEOUT).await;
        if let Ok((_, outcome)) = proposed
            && let Ok(Outcome::Refused(why)) = Outcome::decode(&outcome)
            && group.machine().borrow().cluster().is_none()
        {
            tracing::error!(%why, "the cluster could not be founded");
            refusal.replace(Some(why.to_string()));
            group.changed().notify();
        }
        sleep(RETRY).await;
    }
}

/// Returns the cluster's definition: the members of its group with the incarnations that were admitted, and the
/// configured values.
fn founding(config: &NodeConfig, members: &[MemberState]) -> Command {
    let nodes = members.iter().map(|state| NodeRecord {
        id: state.node,
        name: format!("node-{}", state.node),
        address: state.member.address.clone(),
        admin_address: None,
        incarnation: state.member.incarnation,
        role: Role::Voter,
    });
    Command::Bootstrap(Bootstrap {
        cluster: config.cluster,
        nodes: nodes.collect(),
        shard_count: config.shards,
        replicas: Replicas::All,
    })
}
