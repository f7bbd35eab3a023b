//! Rights of this node: its duty, and the leases that it holds. The cores and the handles share them.
//!
//! The keeper on the first core notes the grants, and each shard notes its fence. Every change asks for admission here.

use std::collections::BTreeMap;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::section::Section;
use crate::base::broken::{self, Broken};
use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::state::cluster::{
    ClusterState, Duty, LeaseId, LeaseKind, OfferedDirectory, ReplicaState, Role, ShardReplicas,
};
use crate::state::manifest::Fence;
use crate::uring::boot_time;

/// Rights of this node. The default value allows everything.
#[derive(Debug, Default)]
pub(crate) struct DutyBoard {
    state: Mutex<State>,
    /// Whether a lease ends by the clock of the simulator, and not by that of the system.
    is_simulated: bool,
}

// Public handles are unwind safe, and parking_lot's locks are not by themselves.
impl RefUnwindSafe for DutyBoard {}

#[derive(Debug, Default)]
struct State {
    /// Leases in the order of `slot`. Empty while none is on.
    tenures: Vec<Tenure>,
    /// Epoch of each lease of the cluster under which this node has waited for the fences of its shards.
    ready: [u64; 2],
    /// Age of the last confirmation by a majority, and the time at which it had that age. The time is that of the clock
    /// that also runs while the system is suspended.
    confirmed: Option<(Nanos, Nanos)>,
    shards: Vec<ShardState>,
    sections: BTreeMap<ShardId, Section>,
    /// Directories of the shards for which only other nodes have a section. `None` if no program looks at them.
    followed: Option<BTreeMap<ShardId, Followed>>,
    replicas: Arc<BTreeMap<ShardId, ShardReplicas>>,
    /// Nodes that never vote, and so hold every shard.
    non_voters: Vec<NodeId>,
    duty: Duty,
    /// Whether the leases and the leads stay with this node when it stops.
    stays_at_stop: bool,
}

#[derive(Debug, Default)]
struct Followed {
    directory: OfferedDirectory,
    /// Whether a leader has asked since the last look.
    is_asked: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct ShardState {
    /// Fence that the shard has applied on this node. `None` while the shard is not open.
    fence: Option<Fence>,
    /// Number of changes that are under way under a lease.
    changes: usize,
    /// Epoch of the writer lease whose hand-over lets no more changes into the queue.
    queue_ends: u64,
}

/// A lease, as this node knows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Tenure {
    /// Whether only the holder may do the work.
    pub(crate) is_on: bool,
    /// Epoch of the latest grant.
    pub(crate) epoch: u64,
    /// Present holder.
    pub(crate) holder: Option<NodeId>,
    /// Whether this node is the holder. A holder that hands the lease over still takes changes.
    pub(crate) is_ours: bool,
    /// Time for which this node holds the lease after a confirmation. 0 if it is to begin no new work.
    pub(crate) lasts: Nanos,
    /// Whether the lease is that of an unchanged engine, because this node or another one has a section for the shard.
    pub(crate) is_for_cuts: bool,
}

/// Change that is under way under a lease. Its holder hands the lease over once the shard has none.
#[derive(Debug)]
pub(crate) struct ChangeUnderLease(Arc<DutyBoard>, ShardId);

impl Drop for ChangeUnderLease {
    fn drop(&mut self) {
        self.0.lock().shard(self.1).changes -= 1;
    }
}

/// Returns the place of a lease in a list of all leases: the cluster's two, and then those of each shard.
fn slot(id: LeaseId) -> usize {
    id.shard.map_or(0, |shard| shard.0 as usize + 1) * 2 + id.kind as usize
}

/// Returns the lease at a place of such a list.
pub(crate) fn lease_at(slot: usize) -> LeaseId {
    LeaseId {
        kind: LeaseKind::ALL[slot % 2],
        shard: (slot / 2).checked_sub(1).map(|shard| ShardId(shard as u32)),
    }
}

impl DutyBoard {
    /// Adds shards for which this node has a section, before the node starts.
    pub(crate) fn add_sections(&self, shards: impl IntoIterator<Item = ShardId>) {
        self.lock().sections.extend(shards.into_iter().map(|shard| (shard, Section::default())));
    }

    /// Returns the shards for which this node has a section, in ascending order.
    pub(crate) fn sections(&self) -> Vec<ShardId> {
        self.lock().sections.keys().copied().collect()
    }

    /// Calls a function with a shard's section, if there is one, and with whether this node holds the writer lease.
    pub(crate) fn with_section<T>(
        &self,
        shard: ShardId,
        call: impl FnOnce(&mut Section, bool) -> T,
    ) -> Option<T> {
        let mut state = self.lock();
        let is_held = state.held(LeaseId::writer(shard), self.age(&state)).is_some();
        Some(call(state.sections.get_mut(&shard)?, is_held))
    }

    /// Notes that a program looks at the directories without a section, before the node starts.
    pub(crate) fn look_at_followed(&self) {
        self.lock().followed = Some(BTreeMap::new());
    }

    /// Returns the state of a directory without a section, and asks the program for the next look.
    pub(crate) fn ask_followed(&self, shard: ShardId) -> OfferedDirectory {
        let mut state = self.lock();
        let Some(followed) = &mut state.followed else { return OfferedDirectory::Empty };
        let one = followed.entry(shard).or_default();
        one.is_asked = true;
        one.directory
    }

    /// Returns whether a look at such a directory is asked for. Otherwise its state is forgotten, as it gets old.
    pub(crate) fn is_followed_asked(&self, shard: ShardId) -> bool {
        let mut state = self.lock();
        let Some(followed) = &mut state.followed else { return false };
        let is_asked = followed.get(&shard).is_some_and(|one| one.is_asked);
        if !is_asked {
            followed.remove(&shard);
        }
        is_asked
    }

    /// Notes the result of that look.
    pub(crate) fn note_followed(&self, shard: ShardId, directory: OfferedDirectory) {
        if let Some(followed) = &mut self.lock().followed {
            followed.insert(shard, Followed { directory, is_asked: false });
        }
    }

    /// Returns the board of a simulated node.
    #[cfg(feature = "sim")]
    pub(crate) fn simulated() -> Self {
        Self { is_simulated: true, ..Self::default() }
    }

    #[cfg(feature = "sim")]
    pub(crate) fn is_simulated(&self) -> bool {
        self.is_simulated
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Returns the age of the last confirmation by a majority.
    fn age(&self, state: &State) -> Option<Nanos> {
        let (age, at) = state.confirmed?;
        Some(if self.is_simulated { age } else { age.plus(boot_time().since(at)) })
    }

    /// Returns the epoch under which this node holds a lease now.
    pub(crate) fn held(&self, id: LeaseId) -> Option<u64> {
        let state = self.lock();
        state.held(id, self.age(&state))
    }

    /// Returns the answers of `held` for all leases, in the order of `lease_at`.
    pub(crate) fn all_held(&self) -> Vec<Option<u64>> {
        let state = self.lock();
        let age = self.age(&state);
        (0..state.tenures.len()).map(|slot| state.held(lease_at(slot), age)).collect()
    }

    /// Notes all leases, in the order of `lease_at`, and the replicas of the shards.
    pub(crate) fn set(&self, tenures: Vec<Tenure>, cluster: &ClusterState) {
        debug_assert!(tenures.len().is_multiple_of(2), "the cluster and each shard have two leases");
        let non_voters = cluster.nodes().filter(|node| node.record.role == Role::NonVoter);
        let mut state = self.lock();
        (state.tenures, state.replicas) = (tenures, Arc::clone(cluster.placements().shards()));
        state.non_voters = non_voters.map(|node| node.record.id).collect();
    }

    /// Notes the age of the last confirmation by a majority.
    pub(crate) fn confirmed(&self, age: Option<Nanos>) {
        self.lock().confirmed = age.map(|age| (age, boot_time()));
    }

    /// Notes that this node waits for no more fences before it holds a lease of the cluster under this epoch.
    pub(crate) fn ready(&self, kind: LeaseKind, epoch: u64) {
        self.lock().ready[kind as usize] = epoch;
    }

    /// Returns a lease as this node knows it.
    pub(crate) fn tenure(&self, id: LeaseId) -> Tenure {
        self.lock().tenure(id)
    }

    /// Returns whether a node has a complete copy of a shard.
    pub(crate) fn has_copy(&self, node: NodeId, shard: ShardId) -> bool {
        let is_present =
            |all: &ShardReplicas| all.get(&node).is_some_and(|one| one.state == ReplicaState::Present);
        let state = self.lock();
        state.replicas.get(&shard).is_none_or(is_present) || state.non_voters.contains(&node)
    }

    /// Notes that a shard was opened. Its manifest may be another one than before.
    pub(crate) fn opened(&self, shard: ShardId) {
        self.applied(shard, Fence::default());
    }

    /// Notes that a shard was closed.
    pub(crate) fn closed(&self, shard: ShardId) {
        self.lock().shard(shard).fence = None;
    }

    /// Returns whether a shard is open on this node.
    pub(crate) fn is_open(&self, shard: ShardId) -> bool {
        self.lock().shard(shard).fence.is_some()
    }

    /// Notes the fence that a shard has applied.
    pub(crate) fn applied(&self, shard: ShardId, fence: Fence) {
        self.lock().shard(shard).fence = Some(fence);
    }

    /// Returns whether a lease is this node's, and the fences that it needs are applied here.
    pub(crate) fn is_fenced(&self, id: LeaseId) -> bool {
        self.lock().is_fenced(id)
    }

    /// Admits a change of a shard. `compacts` says whether it belongs to a compaction.
    ///
    /// # Errors
    /// The lease that this node lacks. It names no holder while this node itself waits for the shard's fence.
    pub(crate) fn admit(
        self: &Arc<Self>,
        shard: ShardId,
        compacts: bool,
    ) -> Result<Option<ChangeUnderLease>, Tenure> {
        let mut state = self.lock();
        let [writer, compactor] = LeaseKind::ALL.map(|kind| LeaseId::of_shard(kind, shard));
        let has_compactor = state.tenure(compactor).is_on;
        let needed = if compacts && has_compactor { compactor } else { writer };
        let tenure = state.tenure(needed);
        if tenure.is_on && !state.is_fenced(needed) {
            return Err(Tenure { holder: tenure.holder.filter(|_| !tenure.is_ours), ..tenure });
        }
        if !tenure.is_on && !has_compactor {
            return Ok(None);
        }
        state.shard(shard).changes += 1;
        Ok(Some(ChangeUnderLease(Arc::clone(self), shard)))
    }

    /// Lets no more changes into the queues of these shards, while their writer lease is handed over from this epoch.
    pub(crate) fn end_queues(&self, shards: &[ShardId], epoch: u64) {
        let mut state = self.lock();
        shards.iter().for_each(|shard| state.shard(*shard).queue_ends = epoch);
    }

    /// Returns whether a shard's queue takes no more changes, because the next fence would refuse them.
    pub(crate) fn has_queue_ended(&self, shard: ShardId) -> bool {
        let mut state = self.lock();
        let tenure = state.tenure(LeaseId::of_shard(LeaseKind::Writer, shard));
        tenure.is_ours && tenure.lasts == Nanos(0) && state.shard(shard).queue_ends == tenure.epoch
    }

    /// Returns whether one of these shards has a change under way under a lease.
    pub(crate) fn has_changes(&self, shards: &[ShardId]) -> bool {
        let mut state = self.lock();
        shards.iter().any(|shard| state.shard(*shard).changes > 0)
    }

    /// Notes that the node is to hand nothing over when it stops.
    pub(crate) fn stay_at_stop(&self) {
        self.lock().stays_at_stop = true;
    }

    pub(crate) fn stays_at_stop(&self) -> bool {
        self.lock().stays_at_stop
    }

    /// Notes the duty of this node's engine.
    pub(crate) fn has_duty(&self, duty: Duty) {
        self.lock().duty = duty;
    }

    /// Returns the duty of this node's engine.
    pub(crate) fn duty(&self) -> Duty {
        self.lock().duty
    }
}

impl State {
    fn shard(&mut self, shard: ShardId) -> &mut ShardState {
        let place = shard.0 as usize;
        self.shards.resize(self.shards.len().max(place + 1), ShardState::default());
        &mut self.shards[place]
    }

    fn tenure(&self, id: LeaseId) -> Tenure {
        let tenure = self.tenures.get(slot(id)).copied().unwrap_or_default();
        let section =
            id.shard.filter(|_| id.kind == LeaseKind::Writer).and_then(|shard| self.sections.get(&shard));
        if section.is_some_and(Section::is_released) { Tenure { lasts: Nanos(0), ..tenure } } else { tenure }
    }

    fn is_fenced(&self, id: LeaseId) -> bool {
        let Tenure { epoch, is_ours, holder, .. } = self.tenure(id);
        let Some(shard) = id.shard else { return is_ours && self.ready[id.kind as usize] == epoch };
        let fence = self.shards.get(shard.0 as usize).and_then(|shard| shard.fence);
        let right = fence.map(|fence| [fence.writer, fence.compactor][id.kind as usize]);
        let is_earlier = |other: &ShardState| other.fence.is_some_and(|fence| fence.writer.epoch < epoch);
        is_ours
            && right.is_some_and(|right| (right.epoch, Some(right.holder)) == (epoch, holder))
            && !(broken::is(Broken::AllFencesAwaited) && self.shards.iter().any(is_earlier))
    }

    fn held(&self, id: LeaseId, age: Option<Nanos>) -> Option<u64> {
        let tenure = self.tenure(id);
        (age? < tenure.lasts && self.is_fenced(id)).then_some(tenure.epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::manifest::Right;

    const FENCE: Fence = Fence {
        writer: Right { epoch: 3, holder: NodeId(1) },
        compactor: Right { epoch: 0, holder: NodeId(0) },
    };

    /// Returns a board whose node has the writer lease of two shards, and the fence of the first.
    fn board(lasts: Nanos, has_compactor: bool) -> Arc<DutyBoard> {
        let writer = Tenure {
            is_on: true,
            epoch: 3,
            holder: Some(NodeId(1)),
            is_ours: true,
            lasts,
            is_for_cuts: false,
        };
        let board = Arc::new(DutyBoard::default());
        board.set(
            [writer, Tenure { is_on: has_compactor, ..Tenure::default() }].repeat(3),
            &ClusterState::new(),
        );
        board.applied(ShardId(0), FENCE);
        board
    }

    #[test]
    fn a_lease_ends_by_the_clock_even_if_nothing_ends_it() {
        let id = LeaseId::of_shard(LeaseKind::Writer, ShardId(0));
        let minute = Nanos::from_secs(60);
        let board = board(minute, false);
        assert_eq!(board.held(id), None);
        board.confirmed(Some(Nanos(0)));
        assert_eq!((board.held(id), board.all_held()[slot(id)], lease_at(slot(id))), (Some(3), Some(3), id));
        board.confirmed(Some(Nanos(minute.0 - 1)));
        std::thread::sleep(std::time::Duration::from_millis(1));
        assert_eq!(board.held(id), None);
    }

    #[test]
    fn a_change_needs_the_fence_of_its_own_shard_while_the_lease_is_on() {
        let first = ShardId(0);
        let second = ShardId(1);
        assert!(Arc::new(DutyBoard::default()).admit(first, false).expect("no lease").is_none());
        let board = board(Nanos(0), true);
        assert!(board.admit(second, false).is_err());
        let change = board.admit(first, false).expect("it holds the lease");
        assert_eq!((board.has_changes(&[first]), board.has_changes(&[second])), (true, false));
        drop(change);
        assert!(!board.has_changes(&[first]));
        assert!(board.admit(first, true).is_err(), "compaction has a lease of its own");
        board.opened(first);
        assert!(board.admit(first, false).is_err(), "the shard may have another manifest now");
    }
}
