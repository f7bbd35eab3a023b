//! Opens a core of a node: recovers its shards, begins to listen, and answers requests until the node stops.
//!
//! The start fails only for a cause that concerns the whole node, or if no shard can be opened.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::{Either, select};

use super::accept::accept_forever;
use super::access::remember_tls_peers;
use super::control::cluster_rpc;
use super::generation::watch;
use super::later_generation::Unanswered;
use super::links::transport;
use super::migrate::cluster::lift_cluster;
use super::migrate::root::lift_root;
use super::observe::{observe, observe_disks};
use super::sleeping::look_after_sleep;
use super::trash_keeper::{close_trash, keep_trash, open_trash};
use crate::base::config::NodeConfig;
use crate::base::error::Error;
use crate::net::transfer::{Helper, ServeLimiter};
use crate::node::calls::change::perform;
use crate::node::control::cluster_group::open_control;
use crate::node::control::membership::found::check_founding;
use crate::node::control::membership::moved::follow_moves;
use crate::node::control::placing::assignments::request_assignments;
use crate::node::control::placing::oversee::oversee_placement;
use crate::node::host::capabilities;
use crate::node::offline::generation::join::enter;
use crate::node::root::identity::{Identity, IdentityError};
use crate::node::root::layout::{lock_root, text};
use crate::node::root::plain_links::KEEPING_LEVEL;
use crate::node::shards::follow::follow_placement;
use crate::node::shards::open::{Shared, open_shards, release_after_large_start};
use crate::node::shards::place::{confirm_placement, place};
use crate::node::state::admission::PeerAdmission;
use crate::node::state::control::Control;
use crate::node::state::core_node::{CoreNode, Stopping};
use crate::node::state::core_parts::{CoreParts, congestion};
use crate::node::state::generation::CurrentGeneration;
use crate::node::state::generation_guard::GenerationGuard;
use crate::node::state::open_shards::OpenShards;
use crate::node::state::read_queues::serve_reads;
use crate::node::state::request::Request;
use crate::node::state::test_hooks::Hooks;
use crate::shard::replica::Addresses;
use crate::shard::types::error::OpenError;
use crate::shard::types::reply::{NoAnswer, Replier};
use crate::state::cluster::Lineage;
use crate::uring::{Core, Dir, MailReceiver, Notify, Priority};

/// Result of opening a core.
#[derive(Debug)]
pub struct Opened {
    pub(crate) identity: Identity,
    /// Address on which core 0 listens.
    pub(crate) address: Option<SocketAddr>,
}

/// Opens a core and serves it until it is told to stop.
pub(crate) async fn run(
    parts: CoreParts,
    mail: MailReceiver<Request>,
    opened: Replier<Result<Opened, OpenError>>,
) {
    run_watched(parts, Hooks::default(), mail, opened).await;
}

/// Opens and serves a core like `run`, with hooks.
pub(crate) async fn run_watched(
    parts: CoreParts,
    hooks: Hooks,
    mut mail: MailReceiver<Request>,
    opened: Replier<Result<Opened, OpenError>>,
) {
    // A process may run several nodes, and a log may contain those of a whole cluster.
    let node = parts.config.node.0;
    let core = parts.index;
    let reads = parts.reads.take_receiver(core);
    Core::current().tell_within(tracing::error_span!("node", node, core));
    let (node, address, unanswered) = match open(parts, &hooks).await {
        Ok(open) => open,
        Err(error) => return opened.answer(Err(error)),
    };
    opened.answer(Ok(Opened { identity: node.identity, address }));
    let node = Rc::new(node);
    hooks.opened(&node);
    drop(Core::current().spawn(Priority::Urgent, accept_forever(Rc::clone(&node))));
    node.spawn_control(Priority::Urgent, async |control| cluster_rpc::ask_forever(control).await);
    node.spawn_control(Priority::Urgent, async |control| follow_moves(control).await);
    drop(Core::current().spawn(Priority::Urgent, observe(Rc::clone(&node))));
    // Further operations would change a simulated run, and recorded seeds have to outlast a version.
    if !node.parts.is_simulated() {
        drop(Core::current().spawn(Priority::Urgent, observe_disks(Rc::clone(&node))));
    }
    drop(Core::current().spawn(Priority::Urgent, watch(Rc::clone(&node), unanswered)));
    drop(Core::current().spawn(Priority::Urgent, look_after_sleep(Rc::clone(&node))));
    drop(Core::current().spawn(Priority::Urgent, confirm_placement(Rc::clone(&node))));
    drop(Core::current().spawn(Priority::Bulk, follow_placement(Rc::clone(&node))));
    if let Some(control) = &node.control {
        drop(Core::current().spawn(Priority::Urgent, lift_cluster(Rc::clone(control))));
        node.spawn_control(Priority::Bulk, async |control| oversee_placement(control).await);
        node.spawn_control(Priority::Bulk, async |control| request_assignments(control).await);
    }
    if let Some(trash) = node.trash.clone() {
        drop(Core::current().spawn(Priority::Urgent, keep_trash(Rc::clone(&node), trash)));
    }
    let stop = match select(pin!(serve_requests(&node, &mut mail)), pin!(serve_reads(&node, reads))).await {
        Either::Left((stop, _)) => stop,
        Either::Right(_) => unreachable!("the node has a sender of its reads"),
    };
    let Some(replier) = stop else { return };
    node.stop().await;
    Box::pin(close_trash(&node)).await;
    replier.answer(Ok(()));
}

/// Answers requests until one asks the core to stop, and returns the replier of that one.
async fn serve_requests(
    node: &Rc<CoreNode>,
    mail: &mut MailReceiver<Request>,
) -> Option<Replier<Result<(), NoAnswer>>> {
    loop {
        match mail.receive().await? {
            Request::Call(call) => call(node),
            Request::Change(id, batch, token, replier) => perform(node, id, batch, token, replier),
            Request::HandOver(hand_over) => node.transport.adopt(hand_over),
            Request::Lend(loan) => node.help(*loan),
            Request::Inquire(inquiry) => node.tell(*inquiry),
            Request::Placement(placement) => place(node, &placement),
            Request::Stop(replier) => return Some(replier),
        }
    }
}

async fn open(
    parts: CoreParts,
    hooks: &Hooks,
) -> Result<(CoreNode, Option<SocketAddr>, Unanswered), OpenError> {
    let config = Arc::clone(&parts.config);
    capabilities::tell(&Core::current().probe(), parts.index, congestion(&config));
    let root = Dir::open_root(&text(&config.root)?).await;
    let root = root.map_err(|errno| OpenError::root(&config.root, errno))?;
    let lifted = Box::pin(lift_root(&parts, &root)).await?;
    let is_lifted_now = lifted.is_some();
    let ballast = Core::current().ballast();
    ballast.keep_in(text(&config.root)?, u64::from(config.shards) + 1);
    let trash = Box::pin(open_trash(&parts)).await?;
    let is_root_new = matches!(Identity::load(&root).await, Ok(None));
    let (identity, lineage) = identify(&config, &root, hooks).await?;
    let lock = match lifted {
        None if parts.index == 0 => Some(lock_root(&config.root, &root).await?),
        lock => lock,
    };
    if parts.index == 0 {
        parts.secrets.plain.keep(identity.level == KEEPING_LEVEL);
    }
    let (identity, lineage, unanswered) =
        Box::pin(follow_recovery(&parts, &root, identity, lineage, is_root_new)).await?;
    let addresses: Addresses = Rc::new(RefCell::new(config.members.clone()));
    let admission = Rc::new(PeerAdmission::new(config.members.keys().copied().collect()));
    admission.demand_protocol(identity.level.protocol());
    let transport = transport(&parts, &identity, &lineage, &admission, hooks);
    remember_tls_peers(&root, &transport).await;
    let serve_limiter = Rc::<ServeLimiter>::default();
    let shards =
        Rc::new(OpenShards::new(GenerationGuard::new(root.clone(), lineage.wire_id(config.cluster)).await));
    let shared = Shared {
        transport: &transport,
        addresses: &addresses,
        serve_limiter: &serve_limiter,
        trash: trash.as_ref(),
        shards: &shards,
    };
    open_shards(&parts, &root, &identity, &admission, shared, hooks).await?;
    release_after_large_start(&shards);
    let own = Rc::clone(&shards);
    let fetches = move || own.values().any(|shard| shard.replication.is_fetching());
    let helper = Rc::new(Helper::unless(fetches));
    let mut node = CoreNode {
        reporter: parts.problems.reporter(),
        parts: Rc::new(parts),
        identity,
        generation: CurrentGeneration::new(root.clone(), lineage),
        stopping: Stopping::default(),
        transport,
        addresses,
        moved: RefCell::default(),
        leaderless: RefCell::default(),
        is_root_new: Cell::new(is_root_new),
        is_emptied: Cell::default(),
        admission,
        shards,
        control: None,
        serve_limiter,
        helper,
        root: root.clone(),
        _lock: lock,
        hooks: hooks.clone(),
        placed: Notify::default(),
        trash,
    };
    let mut address = None;
    if node.parts.index == 0 {
        let control = Rc::new(open_control(&node).await?);
        if is_lifted_now {
            control.placing.await_all();
        }
        check_founding(&control).await?;
        address = Some(listen(node.control.insert(control)).await?);
        drop(Core::current().spawn(Priority::Bulk, ballast.renew()));
    }
    Ok((node, address, unanswered))
}

/// Asks the members on the first core whether the cluster was recovered without this node, and joins it then. Returns
/// the root's identity and generation afterwards, and the members that have not answered.
async fn follow_recovery(
    parts: &CoreParts,
    root: &Dir,
    identity: Identity,
    lineage: Lineage,
    is_root_new: bool,
) -> Result<(Identity, Lineage, Unanswered), OpenError> {
    let config = &parts.config;
    // A new root has no vote. Further operations would change a simulated run, and with it the recorded seeds.
    if parts.index > 0 || is_root_new || parts.is_simulated() {
        return Ok((identity, lineage, Unanswered::default()));
    }
    let mut unanswered = Unanswered::all(config, root, &lineage).await;
    let Some(later) = unanswered.ask_first(parts.secrets.clone()).await else {
        return Ok((identity, lineage, unanswered));
    };
    later.store(root, identity.incarnation, lineage.wire_id(config.cluster)).await.map_err(|errno| {
        let what = "the cluster was recovered without this node, which cannot store that";
        OpenError::root(&config.root, Error::from(errno).context(what))
    })?;
    let (identity, lineage) = enter(config, root, identity).await?;
    Ok((identity, lineage, Unanswered::default()))
}

/// Begins to listen, and returns the address.
async fn listen(control: &Control) -> Result<SocketAddr, OpenError> {
    let listen = control.parts.config.listen;
    let listening = control.transport.listen(listen).await;
    let bound = listening.map_err(|errno| {
        OpenError::Listen { address: listen, why: errno.to_string() }.unless_out_of_files(Some(errno))
    })?;
    // With port 0, the system has chosen the port at which other nodes reach this one.
    let mut addresses = control.addresses.borrow_mut();
    if let Some(own) = addresses.get_mut(&control.parts.config.node).filter(|own| own.port() == 0) {
        own.set_port(bound.port());
        control.own_address.set(Some(*own));
    }
    Ok(bound)
}

/// Returns the identity and the generation of the root, both made or changed if that is due. The first core is open
/// before the others begin, so they find what it has written.
async fn identify(config: &NodeConfig, root: &Dir, hooks: &Hooks) -> Result<(Identity, Lineage), OpenError> {
    let identity = Identity::load_or_make(root, config.cluster, config.node, config.shards).await;
    let identity = identity.and_then(|identity| match identity.level > hooks.supported_level() {
        true => Err(IdentityError::UnknownVersion { found: identity.level.0 }),
        false => Ok(identity),
    });
    let identity = identity.map_err(|error| OpenError::root(&config.root, error))?;
    enter(config, root, identity).await
}
