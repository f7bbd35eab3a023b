//! Losses that the campaign of lost logs meets too rarely. Each has its own scene.

use ringway::{NodeId, ShardId};

use crate::simulator::{Fault, Loss, OpKind, Rule};

use super::checks::Found;
use super::history::History;
use super::host::{Shape, three};
use super::losses::folder;
use super::{millis, secs};

/// A leader that was cut off has entries that no other node has, and gets a snapshot instead. It installs the snapshot
/// only after its log has durably removed these entries. Each flush of the log takes two seconds: one for the new
/// leader's vote, and one for the truncation.
pub fn outruns(seed: u64) -> Result<(), Found> {
    let mut history = History::begin(seed, Shape { snapshot_entries: 30, ..three() })?;
    history.cluster.until(secs(10), |cluster| cluster.is_assembled())?;
    let group = ShardId(0).group();
    let Some(old) = history.cluster.leader_of(group) else { return Ok(()) };
    // The first registration opens a session, which takes a quorum.
    history.register(old, "first", secs(5));
    history.cluster.until(secs(5), |cluster| cluster.ledger.tasks.is_empty())?;
    history.part(old)?;
    let slow = Rule::new(Fault::Slow(secs(2))).on(OpKind::Sync).path("log").times(1000);
    history.cluster.sim.fault(old, slow);
    let installed = history.cluster.checks.borrow().installed;
    let healed = history.cluster.sim.now();
    history.cluster.sim.heal();
    history.cluster.until(secs(20), |cluster| cluster.checks.borrow().installed > installed)?;
    let took = history.cluster.sim.now().since(healed);
    match took < millis(3900) {
        true => {
            Err(Found { checker: "durable_first", what: format!("the snapshot is there after {took:?}") })
        }
        false => Ok(()),
    }
}

/// A follower loses its newest log file while the only other node that has the latest entries is away.
pub fn newest_gone(seed: u64) -> Result<(), Found> {
    let mut history = History::begin(seed, Shape { log_file_bytes: 32 * 1024, ..three() })?;
    history.work(secs(1))?;
    history.cluster.until(secs(5), |cluster| cluster.ledger.tasks.is_empty())?;
    let group = ShardId(0).group();
    let Some(leader) = history.cluster.leader_of(group) else { return Ok(()) };
    let others: Vec<NodeId> = history.cluster.nodes().into_iter().filter(|node| *node != leader).collect();
    let (loses, lags) = (others[0], others[1]);
    history.cluster.sim.partition(&[lags], &[leader, loses]);
    for _ in 0..3 {
        history.register(leader, "latest", secs(5));
        history.go_on(millis(50))?;
    }
    history.cluster.until(secs(5), |cluster| cluster.ledger.tasks.is_empty())?;
    history.cluster.power_cut_with(leader, Loss::Nothing, secs(5));
    history.losses.remove_newest(&mut history.cluster, loses, group);
    history.cluster.sim.heal();
    history.go_on(secs(6))?;
    history.takes_writes()?;
    history.cluster.settle()
}

/// The node that founded the cluster alone loses a log. It is cut off when its new log has only the first entries, in
/// which its predecessor is the only voter.
pub fn founder_alone(seed: u64) -> Result<(), Found> {
    let shape = Shape { grows: true, snapshot_entries: 1000, append_entries: 1, ..three() };
    let (mut history, founder, shard) = (History::begin(seed, shape)?, NodeId(1), ShardId(0));
    history.cluster.assemble()?;
    history.work(millis(200))?;
    history.cluster.until(secs(5), |cluster| cluster.ledger.tasks.is_empty())?;
    history.losses.lost(&mut history.cluster, founder, &[shard.group()]);
    history.cluster.power_cut_with(founder, Loss::Nothing, millis(50));
    history.cluster.sim.host(founder).disk.remove(&folder(shard.group()));
    history.cluster.until(secs(5), |cluster| cluster.shard(founder, shard).is_some())?;
    let Some(replica) = history.cluster.shard(founder, shard) else { return Ok(()) };
    let is_alone = || replica.group().voter_sets() == [[founder].into()];
    let _either = history.cluster.sim.try_until(is_alone, secs(10));
    history.cluster.sim.partition(&[founder], &[NodeId(2), NodeId(3)]);
    history.go_on(secs(2))?;
    if is_alone() && replica.group().leader() == Some(founder) {
        return Err(Found { checker: "one_leader", what: "the founder leads alone again".to_owned() });
    }
    drop(replica);
    history.cluster.sim.heal();
    history.takes_writes()?;
    history.cluster.settle()
}

/// Followers lose their logs one after the other and get new ones, while the leader continues to commit. The leader's
/// log purges entries that the followers still need.
fn purged(seed: u64) -> Result<(), Found> {
    let mut history = History::begin(seed, Shape { snapshot_entries: 16, append_entries: 1, ..three() })?;
    history.cluster.until(secs(10), |cluster| cluster.is_assembled())?;
    for _ in 0..4 {
        let Some(leader) = history.cluster.leader_of(ShardId(0).group()) else { return Ok(()) };
        let follower =
            history.cluster.nodes().into_iter().find(|node| *node != leader).expect("one of three");
        if history.losses.remove_log(&mut history.cluster, follower, false).is_some() {
            history.work(millis(1500))?;
        }
        history.takes_writes()?;
    }
    history.cluster.settle()
}

/// A pre-release of openraft kept asking the log for such entries, and sent neither them nor a snapshot.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_follower_that_needs_purged_entries_gets_a_snapshot() {
    super::seeds::campaign(support::seeds::Seeds::one_of(1..=8), purged);
}
