//! Trouble in one shard of a node: the shard cannot be opened, its log stops, or a reader keeps it from being deleted.
//! The node's other shards go on, and a shard that is not open has no open file.

use std::cell::Cell;
use std::rc::Rc;

use ringway::admin::ShardError;
use ringway::admin::members::PlacementChange;
use ringway::internal::rejoin_here;
use ringway::status::ProblemKind;
use ringway::uring::Errno;
use ringway::{
    ChangeError, ChangeOptions, Committed, Durability, Engine, NewSegment, NoAnswer, NodeId, Reply, Shard,
    ShardId,
};
use support::seeds::Seeds;

use crate::calls::ShortCalls;
use crate::simulator::{Fault, OpKind, Rule};

use super::checks::Found;
use super::cluster::Cluster;
use super::follow::follow;
use super::history::History;
use super::host::{ROOT, Shape, poll, three};
use super::workload::content;
use super::{millis, secs, seeds};

/// Number of seeds in the long tier.
const SEEDS: u64 = 24;
const SHARDS: u32 = 3;

fn check(holds: bool, what: &str) -> Result<(), Found> {
    if holds { Ok(()) } else { Err(Found { checker: "one_shard", what: what.to_owned() }) }
}

fn shape(seed: u64) -> Shape {
    Shape { shards: SHARDS, cores: 1 + (seed % 2) as u16, ..three() }
}

impl Cluster {
    fn running(&self, node: NodeId) -> Engine {
        self.host(node).engine().expect("it runs").clone()
    }

    fn handle(&self, node: NodeId, id: ShardId) -> Shard {
        self.running(node).shard(id).expect("it exists")
    }

    fn has_problem(&self, node: NodeId, kind: ProblemKind, id: ShardId) -> bool {
        let problems = self.host(node).engine().map(Engine::problems).unwrap_or_default();
        problems.iter().any(|problem| problem.kind == kind && problem.shard == Some(id.0))
    }

    fn has_open_files(&self, node: NodeId, id: ShardId) -> bool {
        let folder = format!("{}/", id.group().folder());
        self.sim.host(node).descriptors.values().any(|descriptor| descriptor.path.contains(&folder))
    }

    fn put(&mut self, node: NodeId, id: ShardId, path: &str, copies: u32) -> Reply<Committed, ChangeError> {
        self.seal_bytes(node, id, path.to_owned(), &content(path.len() as u64, 3000), false);
        let options = ChangeOptions { durability: Durability::Landed(copies), timeout: secs(20) };
        self.handle(node, id).register(NewSegment::at(path), options)
    }

    /// Returns an answer, and replaces no process meanwhile.
    fn answer_as_it_is<T, E: From<NoAnswer>>(&mut self, mut reply: Reply<T, E>) -> Option<T> {
        let answer = (0..2000).find_map(|_| {
            self.sim.run_for(millis(10));
            poll(&mut reply)
        });
        answer?.ok()
    }
}

/// Lets a shard's files fail from a restart on. Returns whether the node ran without the shard.
fn unopened(history: &mut History, round: u64) -> Result<bool, Found> {
    let cluster = &mut history.cluster;
    let (node, id) = (NodeId(1 + cluster.sim.draw(3)), ShardId(cluster.sim.draw(SHARDS.into()) as u32));
    let folder = id.group().folder();
    let needs_rejoin = cluster.sim.draw(3) == 0 && history.losses.may_lose(cluster, node, &[id.group()]);
    cluster.kill(node, millis(50));
    if needs_rejoin {
        history.losses.lost(cluster, node, &[id.group()]);
        cluster.sim.host(node).disk.overwrite(&format!("{ROOT}/log-mark.{folder}"), &[0x55; 100]);
    } else {
        cluster.sim.restart(node);
        let kind = [OpKind::Open, OpKind::Read, OpKind::Sync][cluster.sim.draw(3) as usize];
        let rule = Rule::new(Fault::Fail(Errno::NO_MEMORY)).on(kind).path(&format!("{folder}/"));
        let skip = cluster.sim.draw(12);
        cluster.sim.fault(node, rule.skip(skip).times(u64::MAX));
    }
    check(cluster.until(secs(10), |cluster| cluster.host(node).engine().is_some())?, "the node starts")?;
    let is_unopened = cluster.shard(node, id).is_none();
    if is_unopened {
        let life = cluster.host(node).life;
        check(cluster.has_problem(node, ProblemKind::ShardUnopened, id), "the shard is a problem")?;
        history.work(millis(1500))?;
        let cluster = &mut history.cluster;
        let other = cluster.put(node, ShardId((id.0 + 1) % SHARDS), &format!("other-{round}"), 1);
        check(cluster.answer_of(other)?.is_ok(), "another shard takes a write")?;
        let (status, refusal) =
            (cluster.running(node).status(), cluster.handle(node, id).admin().check_open());
        check(cluster.answer_of(status)?.is_ok_and(|status| !status.ready), "the node is not ready")?;
        let refusal = cluster.answer_of(refusal)?;
        check(
            matches!(refusal, Err(ShardError::Elsewhere(holders)) if holders.is_unopened()),
            "calls say why",
        )?;
        check(cluster.until(secs(2), |cluster| !cluster.has_open_files(node, id))?, "no file stays open")?;
        check(cluster.host(node).life == life, "the process is the same")?;
    }
    let cluster = &mut history.cluster;
    cluster.sim.clear_faults(node);
    if needs_rejoin {
        let (core, config) = (cluster.sim.core(node, 0), cluster.config(node));
        let done = cluster.sim.block_on(&core, async move { rejoin_here(&config, &[id.group()]).await });
        check(done.is_ok(), &format!("`rejoin` works beside the node: {done:?}"))?;
    }
    check(cluster.until(secs(20), |cluster| cluster.shard(node, id).is_some())?, "the shard opens")?;
    check(!cluster.has_problem(node, ProblemKind::ShardUnopened, id), "the problem ends")?;
    if let Some(shard) = cluster.shard(node, id).filter(|_| is_unopened) {
        // The checkers follow by themselves only the shards that are open at a start.
        let core = cluster.sim.core(node, cluster.config(node).core_of(id.group()));
        core.enter(|| shard.spawn_call(follow(node, shard.clone(), Rc::clone(&cluster.checks))));
    }
    history.work(millis(500))?;
    Ok(is_unopened)
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_runs_its_other_shards_while_one_cannot_be_opened() {
    let count = Cell::new(0);
    let ran = seeds::campaign(Seeds::one_of(1..=SEEDS), |seed| {
        let mut history = History::begin(seed, shape(seed))?;
        history.work(millis(500))?;
        for round in 0..2 {
            count.set(count.get() + u64::from(unopened(&mut history, round)?));
        }
        history.takes_writes()?;
        history.cluster.settle()
    });
    assert!(!ran.is_complete || count.get() >= ran.count, "{} shards were not opened", count.get());
}

/// A leader whose log had stopped told the other nodes so, and their callers heard that their own shard had stopped.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_runs_its_other_shards_after_the_log_of_one_has_stopped() {
    seeds::campaign(Seeds::one_of(1..=SEEDS / 4), |seed| {
        let mut history = History::begin(seed, shape(seed))?;
        history.work(millis(500))?;
        let (cluster, id) = (&mut history.cluster, ShardId(0));
        let leader = cluster.leader_of(id.group()).expect("the shard has a leader");
        let node = if seed.is_multiple_of(3) { NodeId(1 + leader.0 % 3) } else { leader };
        let rule = Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Sync).path("shard-0000/raft/log");
        cluster.sim.fault(node, rule);
        for path in ["stops", "goes on"] {
            let put = cluster.put(NodeId(1 + node.0 % 3), id, path, 1);
            check(cluster.answer_as_it_is(put).is_some(), "the shard goes on without the node")?;
        }
        cluster.sim.run_for(secs(1));
        check(cluster.has_problem(node, ProblemKind::GroupStopped, id), "the log has stopped")?;
        for other in (1..SHARDS).map(ShardId) {
            let put = cluster.put(node, other, "other", 3);
            check(cluster.answer_as_it_is(put).is_some_and(|done| done.reached), "the others take writes")?;
        }
        let status = cluster.running(node).status();
        check(cluster.answer_as_it_is(status).is_some_and(|status| !status.ready), "the node is not ready")?;
        let report = cluster.running(node).admin().cluster();
        check(cluster.answer_as_it_is(report).is_some(), "the node reports on the cluster")
    });
}

fn set_copies(cluster: &mut Cluster, copies: u32) -> Result<(), Found> {
    let mut change = PlacementChange::default();
    change.copies = Some(copies);
    let asked = cluster.running(NodeId(1)).admin().set_placement(change, secs(20));
    check(cluster.answer_of(asked)?.is_ok(), "the rules change")
}

/// Every node has a pin in one shard while each shard loses two of its copies.
fn pinned(seed: u64) -> Result<(), Found> {
    let mut history = History::begin(seed, shape(seed))?;
    history.work(millis(500))?;
    let cluster = &mut history.cluster;
    let (held, nodes) = (ShardId(cluster.sim.draw(SHARDS.into()) as u32), cluster.nodes());
    let put = cluster.put(NodeId(1), held, "pinned", 3);
    check(cluster.answer_of(put)?.is_ok_and(|done| done.reached), "all nodes have the file")?;
    let mut pins = Vec::new();
    for node in &nodes {
        let pin = cluster.handle(*node, held).pin_file("pinned");
        pins.push(cluster.answer_of(pin)?.ok());
    }
    set_copies(cluster, 1)?;
    let is_deleted = |cluster: &Cluster, node: NodeId, id: ShardId| {
        let marker = format!("{ROOT}/{}/elsewhere", id.group().folder());
        cluster.sim.host(node).disk.file(&marker).is_some() && !cluster.has_open_files(node, id)
    };
    let deleted = |cluster: &Cluster, id| nodes.iter().filter(|node| is_deleted(cluster, **node, id)).count();
    let others_go =
        |cluster: &mut Cluster| cluster.shards().iter().all(|id| *id == held || deleted(cluster, *id) == 2);
    check(cluster.until(secs(20), others_go)?, "the other shards are deleted and closed")?;
    let waiting = |cluster: &Cluster| -> Vec<NodeId> {
        let waits = |node: &&NodeId| {
            cluster.shard(**node, held).is_none() && cluster.has_problem(**node, ProblemKind::CopyKept, held)
        };
        nodes.iter().filter(waits).copied().collect()
    };
    check(cluster.until(secs(20), |cluster| waiting(cluster).len() == 2)?, "the pins are problems")?;
    check(deleted(cluster, held) == 0, "the pins keep the copies")?;
    let first = waiting(cluster)[cluster.sim.draw(2) as usize];
    pins[first.0 as usize - 1] = None;
    check(cluster.until(secs(5), |cluster| is_deleted(cluster, first, held))?, "a copy goes with its pin")?;
    set_copies(cluster, 3)?;
    let is_back = |cluster: &mut Cluster| nodes.iter().all(|node| cluster.shard(*node, held).is_some());
    check(cluster.until(secs(20), is_back)?, "the shard returns to a node that still has the pin")
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_pin_delays_the_deletion_of_its_own_shard_only() {
    seeds::campaign(Seeds::one_of(1..=SEEDS / 2), pinned);
}
