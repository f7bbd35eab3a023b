//! Context of the control plane, on core 0. It has no shard: the control plane reaches those through the mailboxes.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;

use super::admission::PeerAdmission;
use super::core_parts::CoreParts;
use super::duty_keeper::DutyKeeper;
use super::facts::FactsHeard;
use super::level_keeper::LevelKeeper;
use super::placing_board::PlacingBoard;
use crate::base::ids::{Nanos, NodeId};
use crate::net::transport::Transport;
use crate::raft::Group;
use crate::shard::replica::Addresses;
use crate::state::cluster::{ClusterState, NodeDirectory};
use crate::uring::Notify;

/// This node's replica of the cluster group, and what the node knows about the other members.
pub(crate) struct Control {
    pub(crate) parts: Rc<CoreParts>,
    pub(crate) transport: Transport,
    pub(crate) addresses: Addresses,
    pub(crate) admission: Rc<PeerAdmission>,
    pub(crate) group: Group<ClusterState>,
    /// Whether the node had never been in a cluster when it was opened.
    pub(crate) began_empty: bool,
    /// Whether the node has spent its permit since it was opened.
    pub(crate) has_spent_permit: Cell<bool>,
    /// Level that this node has promised, and what it knows of the others'.
    pub(crate) levels: Rc<LevelKeeper>,
    /// Versions and disks of the other members.
    pub(crate) facts: FactsHeard,
    pub(crate) duties: Rc<DutyKeeper>,
    pub(crate) placing: Rc<PlacingBoard>,
    /// Reason for which the group refused to found the cluster.
    pub(crate) refusal: Rc<RefCell<Option<String>>>,
    pub(crate) directory: Rc<HeardDirectory>,
    /// Connection state of each other member.
    pub(crate) heard: RefCell<Heard>,
    /// Addresses that members announced, and that were not tried yet.
    pub(crate) told: Rc<RefCell<BTreeMap<NodeId, SocketAddr>>>,
    /// Address of this node by its configuration.
    pub(crate) own_address: Cell<Option<SocketAddr>>,
    /// Number of the cluster's generation.
    pub(crate) generation: u32,
    /// Whether the core stops or has stopped.
    pub(crate) is_stopping: Cell<bool>,
}

/// Connection state of each other member.
pub(crate) type Heard = BTreeMap<NodeId, Presence>;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Presence {
    pub(crate) is_heard: bool,
    pub(crate) since: Nanos,
}

/// Node directory from another node. It counts as long as it is newer than the state that this node has applied.
#[derive(Default)]
pub(crate) struct HeardDirectory {
    pub(crate) latest: RefCell<Option<NodeDirectory>>,
    /// Notified when the directory or the group's state changes.
    pub(crate) changed: Notify,
}

impl HeardDirectory {
    /// Stores a directory, unless a newer one is known.
    pub(crate) fn note(&self, directory: NodeDirectory) {
        let known = self.latest.borrow().as_ref().map(|known| known.changed);
        if known.is_none_or(|known| known < directory.changed) {
            self.latest.replace(Some(directory));
            self.changed.notify();
        }
    }
}
