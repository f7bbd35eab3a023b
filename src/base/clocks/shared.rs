//! Readings of one node, which its first core writes and all cores read.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::readings::{Agreed, Now, Readings};
use crate::base::ids::{Nanos, NodeId, UnixNanos};

/// Clocks of the cluster's voters, as this node knows them. Clones share the readings.
#[derive(Clone, Debug)]
pub struct Clocks(Arc<Mutex<Readings>>);

impl Clocks {
    pub(crate) fn new(node: NodeId) -> Self {
        Self(Arc::new(Mutex::new(Readings::new(node))))
    }

    /// Sets the nodes whose clocks count, and drops the readings that are too old.
    pub(crate) fn set_voters(&self, voters: Vec<NodeId>, now: Now) {
        self.0.lock().set_voters(voters, now);
    }

    /// Notes the answer of a node that was asked at a steady time.
    pub(crate) fn note(&self, node: NodeId, told: UnixNanos, asked: Nanos, now: Now) {
        self.0.lock().note(node, told, asked, now);
    }

    /// Returns the time on which the voters agree.
    pub(crate) fn agreed(&self, now: Now) -> Option<Agreed> {
        self.at(now).agreed(now)
    }

    /// Returns the lowest time of a voter that is not below a floor. Without a floor it returns the highest, because a
    /// late date ends nothing early.
    pub(crate) fn lowest_from(&self, floor: Option<UnixNanos>, now: Now) -> Option<UnixNanos> {
        let readings = self.at(now);
        let mut times = readings.times(now);
        match floor {
            Some(floor) => times.find(|time| *time >= floor),
            None => times.next_back(),
        }
    }

    /// Returns whether a majority of the voters has told its time. The clocks may differ.
    pub(crate) fn has_heard_majority(&self) -> bool {
        self.0.lock().has_heard_majority()
    }

    /// Returns whether the voters agree, or have all told their time.
    pub(crate) fn is_decided(&self, now: Now) -> bool {
        let readings = self.at(now);
        readings.agreed(now).is_some() || readings.has_heard_all()
    }

    fn at(&self, now: Now) -> MutexGuard<'_, Readings> {
        let mut readings = self.0.lock();
        readings.notice_step(now);
        readings
    }
}
