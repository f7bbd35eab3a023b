//! Level that this node has promised, and the levels that it has heard of the others (D21). The leader's keeper raises
//! the cluster's level once every member has run a newer build for a day.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;

use super::admission::PeerAdmission;
use super::placement::members_of;
use crate::base::broken::{self, Broken};
use crate::base::config::NodeConfig;
use crate::base::ids::{LogIndex, Nanos, NodeId};
use crate::base::limits::PROPOSE_TIMEOUT;
use crate::base::problems::{Problem, ProblemReporter};
use crate::net::transport::Transport;
use crate::node::root::identity::Identity;
use crate::node::root::plain_links::{self, KEEPING_LEVEL};
use crate::raft::{CommandBytes, CommandFormat, Group, GroupRole, Member, MemberLevel};
use crate::shard::replica::{Addresses, Attempt};
use crate::shard::types::members::{ClusterLevel, LowMember};
use crate::state::cluster::{ClusterState, CommandV2, Level};
use crate::uring::{Core, Dir, Priority, Semaphore, sleep};

/// Interval between two questions to the members, while the cluster's level is lower than that of this build.
const QUERY_INTERVAL: Nanos = Nanos::from_secs(10);
/// Time-out of one member's answer.
pub(crate) const ANSWER_TIMEOUT: Nanos = Nanos::from_secs(2);
/// Time for which every member has to run a newer build before the leader raises the level by itself. Until then the
/// operator may go back to the old build.
const REST: Nanos = Nanos::from_secs(24 * 60 * 60);

/// Level of each member, or the reason for which it has told none.
pub(crate) type Answers = BTreeMap<NodeId, Result<MemberLevel, String>>;

/// Links of this node, which may hold the level back.
pub(crate) struct Links {
    pub(crate) config: Arc<NodeConfig>,
    pub(crate) addresses: Addresses,
    pub(crate) transport: Transport,
}

/// Level that this node has promised, and what it last heard of the others.
pub(crate) struct LevelKeeper {
    root: Dir,
    identity: Cell<Identity>,
    links: Links,
    /// Highest level that this node takes part in. It is lower than `Level::BUILD` only in tests.
    pub(crate) supported: Level,
    heard: RefCell<BTreeMap<NodeId, String>>,
    writing: Semaphore,
}

impl LevelKeeper {
    pub(crate) fn new(root: Dir, identity: Identity, links: Links, supported: Level) -> Rc<Self> {
        let identity = Cell::new(identity);
        let writing = Semaphore::new(1);
        Rc::new(Self { root, identity, links, supported, heard: RefCell::default(), writing })
    }

    pub(crate) fn promised(&self) -> Level {
        self.identity.get().level
    }

    /// Serves the other members' questions, and raises the level once every member has run a newer build for a day.
    pub(crate) fn begin(
        self: &Rc<Self>,
        group: &Group<ClusterState>,
        admission: &Rc<PeerAdmission>,
        reporter: ProblemReporter,
    ) {
        let keeper = Rc::clone(self);
        group.serve_level(Rc::new(move |level| {
            let keeper = Rc::clone(&keeper);
            Box::pin(async move { keeper.promise(level).await })
        }));
        let core = Core::current();
        drop(core.spawn(Priority::Urgent, Rc::clone(self).follow(group.clone(), reporter)));
        drop(core.spawn(Priority::Urgent, Rc::clone(self).watch(group.clone(), Rc::clone(admission))));
    }

    /// Promises a level durably, and returns what this node has promised. `Level::FIRST` asks for no promise.
    pub(crate) async fn promise(&self, level: Level) -> Result<MemberLevel, String> {
        if level > self.supported {
            return Err(format!("this node's build has level {}, not {level}", self.supported));
        }
        let level = if level == Level::FIRST { Level::NONE } else { level };
        if level > self.promised() && level < Level::PREVIOUS {
            return Err(format!(
                "this node's version joins no cluster of level {level}; upgrade that cluster to version 0.1.19 or \
                 later first, and raise its level"
            ));
        }
        self.writing.room().await;
        let _writing = self.writing.take();
        let obstacle = self.obstacle();
        if let Some(why) = obstacle.as_ref().filter(|_| level > KEEPING_LEVEL) {
            return Err(why.clone());
        }
        let before = self.identity.get();
        let identity = before.promise(&self.root, level).await.map_err(|error| error.to_string())?;
        tell_promise(&before, &identity);
        self.identity.set(identity);
        self.links.transport.secrets().plain.keep(identity.level == KEEPING_LEVEL);
        let supported = if obstacle.is_some() { KEEPING_LEVEL } else { self.supported };
        Ok(MemberLevel { supported, promised: identity.level.max(Level::FIRST), obstacle })
    }

    /// Returns why this node cannot promise a level above 19, with the remedy.
    fn obstacle(&self) -> Option<String> {
        let Links { config, addresses, transport } = &self.links;
        let found = plain_links::obstacle(config, &addresses.borrow(), &transport.secrets());
        found.filter(|_| self.supported > KEEPING_LEVEL).map(|(what, remedy)| format!("{what}; {remedy}"))
    }

    /// Returns the level as `status` reports it.
    pub(crate) fn report(&self, group: &Group<ClusterState>) -> ClusterLevel {
        let level = group.machine().borrow().level();
        let heard = self.heard.borrow();
        let low = heard.iter().filter(|_| level < self.supported);
        ClusterLevel {
            level: level.0,
            supported: self.supported.0,
            held_back_by: low.map(|(node, why)| LowMember { node: node.0, why: why.clone() }).collect(),
        }
    }

    /// Promises the cluster's level, if this node has joined after the promises or has a new root.
    async fn follow(self: Rc<Self>, group: Group<ClusterState>, reporter: ProblemReporter) {
        let agreed = || group.machine().borrow().level();
        let is_due = || agreed() > self.promised() && (Level::PREVIOUS..=self.supported).contains(&agreed());
        let has_stopped = || group.watermarks().role == GroupRole::Stopped;
        loop {
            group.changed().until(|| (is_due() || has_stopped()).then_some(())).await;
            if has_stopped() {
                return;
            }
            // A replay goes through earlier levels, and a root that promises 19 keeps its plain links.
            if group.read_barrier(ANSWER_TIMEOUT).await.is_ok() && is_due() {
                let failed = self.promise(agreed()).await.err();
                reporter.set(failed.map(|why| Problem::unwritable("the cluster's level", &why)));
            }
            if is_due() {
                sleep(ANSWER_TIMEOUT).await;
            }
        }
    }

    async fn watch(self: Rc<Self>, group: Group<ClusterState>, admission: Rc<PeerAdmission>) {
        let mut ready_since = None;
        loop {
            sleep(QUERY_INTERVAL).await;
            if group.watermarks().role == GroupRole::Stopped {
                return;
            }
            let agreed = group.machine().borrow().level();
            let Some(due) = Survey::of(&group, &admission).filter(|_| agreed < self.supported) else {
                ready_since = None;
                continue;
            };
            let target = self.target(&group, &due).await;
            let since = *ready_since.get_or_insert((Core::current().now(), due.seen));
            if target.is_err() || since.1 != due.seen {
                ready_since = None;
            } else if group.watermarks().role == GroupRole::Leader
                && Core::current().now().since(since.0) >= REST
                && let Ok(level) = self.prepare(&group, &due).await
            {
                let command = CommandV2::RaiseLevel { level: level.0, seen: due.seen };
                let raised = raise(&group, command).await;
                tracing::info!(%level, ?raised, "every member has run a newer build for a day");
            }
        }
    }

    /// Returns the highest level that every member supports, if that is higher than the agreed one.
    async fn target(&self, group: &Group<ClusterState>, due: &Survey) -> Result<Level, HeldBack> {
        let levels = self.ask(group, due, Level::FIRST).await;
        let lowest = levels.values().flatten().map(|level| level.supported).min();
        let lowest = lowest.unwrap_or(due.agreed).min(self.supported);
        let is_high =
            |level: &MemberLevel| level.supported > due.agreed && level.supported >= Level::PREVIOUS;
        let is_old = !levels.values().flatten().all(is_high);
        let low = levels.into_iter().filter_map(|(node, level)| match level {
            Ok(level) if is_high(&level) => None,
            Ok(MemberLevel { obstacle: Some(why), .. }) | Err(why) => Some((node, why)),
            Ok(level) => Some((node, format!("its build has level {}", level.supported))),
        });
        let low: BTreeMap<NodeId, String> = low.collect();
        self.heard.replace(low.clone());
        match low.is_empty() {
            true => Ok(lowest),
            false => Err(HeldBack { by: low, is_old }),
        }
    }

    /// Has every member promise the highest level that all support, and returns it.
    pub(crate) async fn prepare(&self, group: &Group<ClusterState>, due: &Survey) -> Result<Level, HeldBack> {
        if broken::is(Broken::LevelUnpromised) {
            return Ok(self.supported);
        }
        let level = self.target(group, due).await?;
        let promises = self.ask(group, due, level).await.into_iter();
        let by: BTreeMap<NodeId, String> =
            promises.filter_map(|(node, promised)| Some((node, promised.err()?))).collect();
        if by.is_empty() { Ok(level) } else { Err(HeldBack { by, is_old: false }) }
    }

    /// Asks every member for its highest level, and for the promise of `promise`.
    pub(crate) async fn ask(&self, group: &Group<ClusterState>, due: &Survey, promise: Level) -> Answers {
        let core = Core::current();
        let asked: Vec<_> = due
            .members
            .iter()
            .map(|(node, member)| {
                let node = *node;
                let member = member.clone();
                let group = group.clone();
                core.spawn(Priority::Urgent, async move {
                    match group.level_of(node, &member, promise, ANSWER_TIMEOUT).await {
                        Ok(MemberLevel { promised, .. }) if promised < promise => {
                            (node, Err(format!("it has promised level {promised} only")))
                        }
                        Ok(level) => (node, Ok(level)),
                        Err(error) => (node, Err(error.to_string())),
                    }
                })
            })
            .collect();
        let mut levels = Answers::new();
        for one in asked {
            levels.extend(one.await);
        }
        levels
    }
}

/// Members that hold the level back, with the reason for each.
pub(crate) struct HeldBack {
    pub(crate) by: BTreeMap<NodeId, String>,
    /// The build of one is too old, or its links are not ready. The others may answer a moment later.
    pub(crate) is_old: bool,
}

impl fmt::Display for HeldBack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let each: Vec<String> = self.by.iter().map(|(node, why)| format!("node {node}: {why}")).collect();
        f.write_str(&each.join("; "))
    }
}

/// Members that have to promise a level, and the state that names them.
pub(crate) struct Survey {
    members: BTreeMap<NodeId, Member>,
    pub(crate) seen: LogIndex,
    pub(crate) agreed: Level,
}

impl Survey {
    /// Returns `None` before the groups of all shards have members: the first node may be about to found them.
    pub(crate) fn of(group: &Group<ClusterState>, admission: &PeerAdmission) -> Option<Self> {
        let machine = group.machine();
        let state = machine.borrow();
        state.cluster()?;
        if state.is_as_founded() && !admission.has_founded(state.shards().count()) {
            return None;
        }
        // A removed node may still take part in a group.
        let mut members = group.agreed_members();
        members.extend(members_of(&state));
        Some(Self { members, seen: state.nodes_changed(), agreed: state.level() })
    }
}

/// Logs a new promise.
pub(crate) fn tell_promise(before: &Identity, now: &Identity) {
    if now.level > before.level {
        tracing::info!(level = %now.level, "this node has promised the level: older builds refuse its root");
    }
}

/// Commits a raise of the level, if this node leads the group.
pub(crate) async fn raise(group: &Group<ClusterState>, command: CommandV2) -> Attempt {
    Attempt::of(group.propose(log_bytes(command), PROPOSE_TIMEOUT).await)
}

pub(crate) fn log_bytes(command: CommandV2) -> CommandBytes {
    CommandBytes::from(command.encode()).in_format(CommandFormat::V2)
}
