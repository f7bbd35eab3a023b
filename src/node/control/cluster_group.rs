//! This node's replica of the cluster group, which is group 0 and runs on core 0. Every core receives what the group
//! has agreed on.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use crate::broken::{self, Broken};
use crate::cluster::{
    Bootstrap, ClusterState, Command, Level, NodeDirectory, NodeRecord, Outcome, Replicas, Role,
};
use crate::config::NodeConfig;
use crate::ids::{GroupId, Incarnation, Nanos, NodeId};
use crate::limits::PROPOSE_TIMEOUT;
use crate::node::control::duties::keeper::KeeperParts;
use crate::node::control::membership::founding::name_founding;
use crate::node::control::membership::reconcile::reconcile_cluster;
use crate::node::control::placing::lead::lead_placement;
use crate::node::state::admission::PeerAdmission;
use crate::node::state::core_parts::{CoreParts, resolver};
use crate::node::state::duty_keeper::DutyKeeper;
use crate::node::state::facts::FactsHeard;
use crate::node::state::level_keeper::LevelKeeper;
use crate::node::state::placement::Placement;
use crate::node::state::request::Request;
use crate::raft::{Group, GroupConfig, GroupOptions, GroupRole, MemberState};
use crate::root::identity::Identity;
use crate::root::layout::{folder, group_place};
use crate::shard::Addresses;
use crate::transport::Transport;
use crate::types::error::OpenError;
use crate::uring::{Core, Dir, MailSender, Notify, Priority, SendError, sleep};

/// Pause between attempts to reach a member or a leader.
const RETRY: Nanos = Nanos::from_millis(50);

/// Arguments for opening a replica of the cluster group.
pub(crate) struct SeatParts<'a> {
    pub(crate) core: &'a CoreParts,
    pub(crate) root: &'a Dir,
    pub(crate) identity: Identity,
    pub(crate) transport: &'a Transport,
    pub(crate) addresses: &'a Addresses,
    pub(crate) admission: &'a Rc<PeerAdmission>,
    pub(crate) group_config: GroupConfig,
    /// Highest level of the cluster that the node takes part in.
    pub(crate) supported_level: Level,
    /// Whether the node raises the level of a cluster that it founds.
    pub(crate) raises_new_level: bool,
}

/// This node's replica of the cluster group.
pub(crate) struct ClusterSeat {
    group: Group<ClusterState>,
    /// Reason for which the group refused to found the cluster.
    pub(super) refusal: Rc<RefCell<Option<String>>>,
    /// Node directory from another node, received while this node lagged.
    heard: Heard,
    changed: Rc<Notify>,
    levels: Rc<LevelKeeper>,
    facts: FactsHeard,
    duties: Rc<DutyKeeper>,
}

type Heard = Rc<RefCell<Option<NodeDirectory>>>;

impl ClusterSeat {
    /// Recovers the group's files and starts the replica.
    pub(crate) async fn open(parts: SeatParts<'_>) -> Result<Self, OpenError> {
        let SeatParts { core: own_core, root, identity, admission, .. } = parts;
        let config = &own_core.config;
        let (above, name) = group_place(config, GroupId::CLUSTER);
        let path = above.join(name);
        let dir = folder(root, name).await.map_err(OpenError::disk(&path))?;
        let cores = own_core.cores.clone();
        let changed: Rc<Notify> = Rc::default();
        let hooked = Rc::clone(&changed);
        let options = GroupOptions {
            group: GroupId::CLUSTER,
            node: config.node,
            root: Some(root.clone()),
            dir,
            gate: Some(own_core.gate.clone()),
            transport: parts.transport.clone(),
            resolve: Some(resolver(parts.addresses)),
            hook: Some(Rc::new(move |_| hooked.notify())),
            config: parts.group_config,
        };
        let group = Group::open(options).await.map_err(OpenError::group(&path))?;
        let core = Core::current();
        let (refusal, heard): (_, Heard) = Default::default();
        let told = (Rc::clone(&heard), Rc::clone(&changed));
        let own = (config.node, identity.incarnation);
        let found = found_forever(group.clone(), Arc::clone(config), Rc::clone(&refusal));
        drop(core.spawn(Priority::Urgent, tell_forever(group.clone(), own, cores, told)));
        drop(core.spawn(Priority::Urgent, reconcile_cluster(group.clone(), Rc::clone(admission))));
        drop(core.spawn(Priority::Urgent, found));
        drop(core.spawn(Priority::Bulk, name_founding(group.clone())));
        drop(core.spawn(Priority::Bulk, lead_placement(group.clone(), Arc::clone(&own_core.duties))));
        let levels =
            LevelKeeper::new(root.clone(), identity, (parts.supported_level, parts.raises_new_level));
        levels.begin(&group, admission, own_core.problems.reporter());
        let facts = FactsHeard::begin(&group, root.clone());
        let duties = DutyKeeper::begin(KeeperParts {
            group: group.clone(),
            root: root.clone(),
            incarnation: own.1,
            board: Arc::clone(&own_core.duties),
            cores: own_core.cores.clone(),
            config: Arc::clone(config),
            problems: own_core.problems.clone(),
        });
        Ok(Self { group, refusal, heard, changed, levels, facts, duties })
    }

    /// Stores another node's directory. It counts as long as it is newer than the state that this node has applied.
    pub(crate) fn heard(&self, roll: NodeDirectory) {
        let known = self.heard.borrow().as_ref().map(|known| known.changed);
        if known.is_none_or(|known| known < roll.changed) {
            self.heard.replace(Some(roll));
            self.changed.notify();
        }
    }

    /// Returns the level that this node has promised, and what it knows of the others'.
    pub(crate) fn levels(&self) -> &LevelKeeper {
        &self.levels
    }

    /// Returns what the other members say of themselves.
    pub(crate) fn facts(&self) -> &FactsHeard {
        &self.facts
    }

    /// Returns the keeper of the leases.
    pub(crate) fn duties(&self) -> &Rc<DutyKeeper> {
        &self.duties
    }

    /// Returns the group's handle.
    pub(crate) fn group(&self) -> &Group<ClusterState> {
        &self.group
    }
}

/// Sends the agreed placement to every core, now and after every change.
///
/// A replica that begins anew goes through all earlier states of the cluster. Members that joined later are unknown in
/// them, and one of those may lead: it would be refused for good. So the first placement is one in which this node is a
/// member in its present incarnation, `own`. None counts while the log lacks entries that the node had acknowledged.
async fn tell_forever(
    group: Group<ClusterState>,
    own: (NodeId, Incarnation),
    cores: Vec<MailSender<Request>>,
    (heard, changed): (Heard, Rc<Notify>),
) {
    let mut last: Option<Arc<Placement>> = None;
    loop {
        let notified = changed.notified();
        let members = group.agreed_members();
        let now = Placement::of(&group.machine().borrow(), &members, heard.borrow().as_ref());
        let counts_early = broken::is(Broken::PlacementEarly);
        if (group.is_log_lost() || group.lacks_entries()) && !counts_early {
            // The log may have everything a moment after a snapshot has changed the state.
            sleep(RETRY).await;
            continue;
        }
        let is_known = |now: &Placement| now.admits(own.0, own.1).is_ok() || counts_early;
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
