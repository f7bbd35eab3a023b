//! Facts for `status` and for the report on the cluster: the versions and disks of the members, and what this node's
//! engine tells of itself. Each node asks all other members, and answers their questions.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};

use crate::base::ids::{Nanos, NodeId};
use crate::raft::{CallError, Group, GroupRole, MemberFacts};
use crate::shard::types::duties::EngineStats;
use crate::state::cluster::ClusterState;
use crate::uring::{Core, Dir, Priority, sleep};

/// Interval between two questions to the members.
const QUERY_INTERVAL: Nanos = Nanos::from_secs(10);
/// Time after the start until the first one: members that start together have to find each other.
const FIRST_AFTER: Nanos = Nanos::from_secs(1);
/// Time-out of one member's answer.
const ANSWER_TIMEOUT: Nanos = Nanos::from_secs(2);

/// Latest answers of the other members.
#[derive(Clone, Default)]
pub(crate) struct FactsHeard(Rc<RefCell<BTreeMap<NodeId, MemberFacts>>>);

impl FactsHeard {
    /// Answers the other members with the room on the disk of `root`, and asks them until the group stops.
    pub(crate) fn begin(group: &Group<ClusterState>, root: Dir, is_simulated: bool) -> Self {
        // The length of a message changes a simulated run, and recorded seeds have to outlast a version.
        let version = if is_simulated { "0.1.0" } else { env!("CARGO_PKG_VERSION") };
        group.serve_facts(Rc::new(move || {
            let root = root.clone();
            Box::pin(async move {
                let space = root.space().await.map_err(|errno| errno.to_string())?;
                let version = version.to_owned();
                Ok(MemberFacts { version, disk_free: space.available, disk_total: space.total })
            })
        }));
        let heard = Self::default();
        drop(Core::current().spawn(Priority::Urgent, heard.clone().ask_forever(group.clone())));
        heard
    }

    /// Returns the latest answer of a member.
    pub(crate) fn of(&self, member: NodeId) -> Option<MemberFacts> {
        self.0.borrow().get(&member).cloned()
    }

    async fn ask_forever(self, group: Group<ClusterState>) {
        let mut pause = FIRST_AFTER;
        while group.watermarks().role != GroupRole::Stopped {
            sleep(pause).await;
            let mut is_complete = true;
            let members = group.agreed_members();
            self.0.borrow_mut().retain(|node, _| members.contains_key(node));
            for (node, member) in members.iter().filter(|(node, _)| **node != group.node()) {
                match group.facts_of(*node, member, ANSWER_TIMEOUT).await {
                    Ok(facts) => drop(self.0.borrow_mut().insert(*node, facts)),
                    // The member cannot look at its disk, and asking it sooner does not help.
                    Err(CallError::Refused { .. }) => {}
                    Err(_) => is_complete &= self.0.borrow().contains_key(node),
                }
            }
            pause = if members.len() > 1 && is_complete { QUERY_INTERVAL } else { FIRST_AFTER };
        }
    }
}

/// Facts that this node's engine tells of itself. The handle notes them, and the keeper passes them on to the members.
#[derive(Debug, Default)]
pub(crate) struct EngineFacts {
    told: Mutex<(String, EngineStats)>,
    /// Whether the operator lets secrets cross plain links beyond loopback.
    allows_plain_keys: AtomicBool,
}

impl EngineFacts {
    pub(crate) fn set_client_address(&self, address: String) {
        self.lock().0 = address;
    }

    pub(crate) fn set_stats(&self, stats: EngineStats) {
        self.lock().1 = stats;
    }

    /// Returns the engine's address for clients, and its statistics.
    pub(crate) fn get(&self) -> (String, EngineStats) {
        self.lock().clone()
    }

    pub(crate) fn allow_plain_keys(&self, is_allowed: bool) {
        self.allows_plain_keys.store(is_allowed, Ordering::Relaxed);
    }

    pub(crate) fn allows_plain_keys(&self) -> bool {
        self.allows_plain_keys.load(Ordering::Relaxed)
    }

    fn lock(&self) -> MutexGuard<'_, (String, EngineStats)> {
        self.told.lock()
    }
}
