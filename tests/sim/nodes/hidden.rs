//! Hidden segments that the large puts of earlier versions have left. The scenes propose the entries of such a put.

use std::panic::catch_unwind;

use ringway::broken::Broken;
use ringway::manifest::{
    Batch, Command, CommandV7, CommandV13, NO_ORIGIN, Operation, Registration, Tier, hidden_path,
};
use ringway::raft::{CommandBytes, CommandFormat};
use ringway::status::{SessionId, UnixNanos};
use ringway::{NodeId, ShardId};
use support::seeds::Seeds;

use super::broken::{leader_first, with};
use super::checks::Found;
use super::cluster::Cluster;
use super::host::three;
use super::ledger::{file, root_of};
use super::registrar::founded;
use super::workload::content;
use super::{millis, secs, seeds};

const SHARD: ShardId = ShardId(0);

/// Put whose content is a hidden segment on all nodes.
struct Put {
    cluster: Cluster,
    origin: NodeId,
    /// Other nodes, the leader first.
    others: [NodeId; 2],
    session: SessionId,
    hidden: String,
    bytes: Vec<u8>,
}

impl Put {
    /// No call claims the hidden segment, so the caller has to switch the sweep off.
    fn begin(seed: u64) -> Result<Self, Found> {
        let mut cluster = founded(seed, three())?;
        cluster.go_on(secs(2))?;
        let [leader, origin, other] = leader_first(&cluster);
        let (hidden, bytes) = (hidden_path([7; 16]), content(seed, 20_000).to_vec());
        cluster.seal_bytes(origin, SHARD, hidden.clone(), &bytes, false);
        let session = SessionId::of(origin, [7; 8]);
        let mut put = Self { cluster, origin, others: [leader, other], session, hidden, bytes };
        put.propose(Command::OpenSession { session }.encode().into());
        put.commit(0, vec![Operation::Register(put.registration(&put.hidden, origin))]);
        put.cluster.go_on(secs(2))?;
        assert!(put.others.iter().all(|node| put.has(*node, &put.hidden)), "the replicas fetch it");
        Ok(put)
    }

    fn registration(&self, path: &str, origin: NodeId) -> Registration {
        Registration {
            path: path.to_owned(),
            bytes: self.bytes.len() as u64,
            root: root_of(&self.bytes),
            flat: None,
            origin,
            sealed_at: UnixNanos(1),
            tier: Tier(0),
            labels: Vec::new(),
        }
    }

    fn commit(&mut self, number: u64, operations: Vec<Operation>) {
        let batch =
            Batch { session: self.session, number, low_water: 0, proposed_at: UnixNanos(1), operations };
        let command = CommandV7 { conditions: Vec::new(), batch, files: Vec::new() };
        let bytes = CommandV13::Batch { name: None, command }.encode();
        self.propose(CommandBytes::from(bytes).in_format(CommandFormat::V13));
    }

    fn propose(&mut self, command: CommandBytes) {
        let leader = self.cluster.leader_of(SHARD.group()).expect("a majority runs");
        let group = self.cluster.shard(leader, SHARD).expect("it runs").group().clone();
        let core = self.cluster.sim.core(leader, 0);
        let proposed = self.cluster.sim.block_on(&core, async move { group.propose(command, secs(2)).await });
        proposed.expect("it is committed");
    }

    fn has(&self, node: NodeId, path: &str) -> bool {
        self.cluster.sim.host(node).disk.file(&file(SHARD, path)).as_ref() == Some(&self.bytes)
    }

    fn is_listed(&self) -> bool {
        let machine = self.cluster.shard(self.others[0], SHARD).expect("it runs").group().machine();
        machine.borrow().by_path(&self.hidden).is_some()
    }
}

#[test]
fn an_object_lands_from_the_hidden_name_that_its_entry_deletes() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        with(Broken::ObjectLeftoversKept, || {
            let mut put = Put::begin(seed)?;
            put.cluster.kill(put.origin, secs(3600));
            let named = Operation::Update(put.registration("large", NO_ORIGIN));
            put.commit(
                1,
                vec![named, Operation::Delete { path: put.hidden.clone(), reason: "put".to_owned() }],
            );
            put.cluster.go_on(secs(3))?;
            assert!(!put.is_listed() && put.others.iter().all(|node| put.has(*node, "large")));
            Ok(())
        })
    });
}

#[test]
fn the_hidden_segment_of_an_unfinished_put_is_deleted_by_its_origin_or_by_the_leader() {
    seeds::campaign(Seeds::two_of(1..=4), |seed| {
        let mut put = with(Broken::ObjectLeftoversKept, || Put::begin(seed))?;
        assert!(put.is_listed());
        if seed.is_multiple_of(2) {
            put.cluster.kill(put.origin, secs(3600));
        }
        put.cluster.go_on(secs(if seed.is_multiple_of(2) { 10 } else { 2 }))?;
        assert!(!put.is_listed());
        Ok(())
    });
}

/// A replayed entry began a task, which panicked because the shard had no group yet.
#[test]
fn a_task_that_the_replay_begins_waits_for_the_start() {
    let replay = |broken| {
        let mut put = with(Broken::ObjectLeftoversKept, || Put::begin(1))?;
        put.cluster.kill(put.others[1], millis(10));
        with(broken, || put.cluster.go_on(secs(2)))
    };
    replay(Broken::ObjectLeftoversKept).expect("the node starts");
    assert!(catch_unwind(|| replay(Broken::TasksBeforeStart)).is_err());
}
