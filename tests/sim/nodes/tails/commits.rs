//! Commits of a log whose writer stalls, or loses its answers, at any moment of the call.

use ringway::broken::Broken;
use ringway::{
    Batch, ChangeError, Committed, Log, LogError, LogOptions, LogPosition, Nanos, NodeId, Reply, Shard,
    ShardId,
};
use support::seeds::Seeds;

use crate::nodes::broken::{found_by, leader_first};
use crate::nodes::checks::Found;
use crate::nodes::cluster::Cluster;
use crate::nodes::host::{Shape, three};
use crate::nodes::{millis, secs, seeds};

use super::{found, founded};

const TABLE: &str = "table";

fn shard(cluster: &Cluster, node: NodeId) -> Shard {
    cluster.host(node).engine().expect("it runs").shard(ShardId(0)).expect("it exists")
}

fn open(cluster: &mut Cluster, node: NodeId) -> Result<Log, Found> {
    let opening = shard(cluster, node).open_log("wal", LogOptions::default().calls_within(secs(1)));
    Ok(cluster.answer_of(opening)?.expect("a majority runs"))
}

/// Commit that has run for a drawn time.
struct Flush {
    _log: Log,
    covers: LogPosition,
    reply: Reply<Committed, LogError>,
}

impl Flush {
    fn begin(cluster: &mut Cluster, node: NodeId, seed: u64) -> Result<Self, Found> {
        let log = open(cluster, node)?;
        let covers = cluster.answer_of(log.append(b"a record"))?.expect("a majority runs");
        let bytes = if seed % 4 < 2 { 100 } else { 100_000 };
        let reply = log.commit(Batch::new().put(TABLE, vec![7; bytes]).covers(covers));
        let time = Nanos(cluster.sim.draw(millis(bytes.ilog10().pow(2).into()).0));
        cluster.sim.run_for(time);
        Ok(Self { _log: log, covers, reply })
    }

    /// Checks that the answer tells the outcome, and that a later writer has known it at its opening.
    fn check(self, cluster: &mut Cluster, other: NodeId, later: Option<&Log>) -> Result<(), Found> {
        let answer = cluster.answer_of(self.reply)?;
        cluster.go_on(secs(2))?;
        let table = cluster.answer_of(shard(cluster, other).get(TABLE))?.map(|table| table.info().version);
        let is_known = later.map(|later| later.checkpoint() == self.covers);
        match (&answer, &table, is_known) {
            (Ok(_), Ok(1), None | Some(true)) | (Err(LogError::NotWriter { .. }), Err(_), Some(false)) => {
                Ok(())
            }
            _ => Err(found(
                "commits",
                format!("{answer:?}, {table:?}, and the next writer knows it: {is_known:?}"),
            )),
        }
    }
}

fn writer_stalls(seed: u64) -> Result<(), Found> {
    let mut cluster = founded(three(), seed)?;
    let nodes = leader_first(&cluster);
    let writer = nodes[seed as usize % 2];
    let flush = Flush::begin(&mut cluster, writer, seed)?;
    cluster.sim.pause(writer, secs(60));
    let later = open(&mut cluster, nodes[2])?;
    cluster.sim.pause(writer, millis(0));
    flush.check(&mut cluster, nodes[2], Some(&later))
}

#[test]
fn a_stalled_commit_is_known_to_the_next_writer_or_refused() {
    seeds::campaign(Seeds::one_of(1..=48), writer_stalls);
}

#[test]
fn a_commit_needs_level_20() {
    let mut cluster = founded(Shape { is_old: true, ..three() }, 1).expect("a cluster");
    let flush = Flush::begin(&mut cluster, NodeId(1), 1).expect("a log");
    let refused = Err(LogError::Batch(Box::new(ChangeError::NeedsLevel { level: 20 })));
    assert_eq!(cluster.answer_of(flush.reply), Ok(refused));
}

#[test]
fn a_commit_without_its_fence_is_found() {
    found_by("commits", Broken::CommitUnfenced, 14, writer_stalls);
}

#[test]
fn a_commit_whose_answers_are_lost_happens_once_and_tells_its_outcome() {
    seeds::campaign(Seeds::one_of(1..=48), |seed| {
        let mut cluster = founded(three(), seed)?;
        let [leader, writer, other] = leader_first(&cluster);
        let flush = Flush::begin(&mut cluster, writer, seed)?;
        cluster.sim.block(leader, writer);
        cluster.sim.block(other, writer);
        cluster.go_on(secs(3))?;
        let later = seed.is_multiple_of(2).then(|| open(&mut cluster, other)).transpose()?;
        cluster.sim.heal();
        flush.check(&mut cluster, other, later.as_ref())
    });
}
