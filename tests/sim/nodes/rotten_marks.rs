//! Damage to the small private files of running nodes: inventories, sessions, queues, events, marks and identities. A
//! node either starts without what it lost, or names the damage and the way out.

use std::collections::BTreeMap;

use ringway::status::GroupId;
use ringway::{Change, EnqueueError, NodeId, Reply, ShardId, Ticket};
use support::seeds::Seeds;

use crate::simulator::Loss;

use super::checks::Found;
use super::history::History;
use super::host::{ROOT, Shape, poll, three};
use super::losses::rejoin;
use super::workload::content;
use super::{millis, secs, seeds};

/// Number of seeds in the long tier.
const SEEDS: u64 = 5;
/// Damaged files in a run.
const DAMAGES: u64 = 9;
const SHARD: ShardId = ShardId(0);
/// Files that only their operator can bring back, each with what the refused start says of it.
const NEEDS_OPERATOR: [(&str, &str); 3] = [
    ("identity", "restore the file or start empty"),
    ("queue", "move the file `queue` away"),
    ("log-mark", "`ringway rejoin --config FILE`"),
];

/// One run, and the files that engines have queued in it.
struct Run {
    history: History,
    queued: Vec<(NodeId, String)>,
    waiting: Vec<Reply<Ticket, EnqueueError>>,
}

/// Returns the kind of a private file by its path, or `None` for a log, a segment and whatever else has its own test.
fn kind(path: &str) -> Option<&str> {
    let name = path.strip_prefix(ROOT)?.rsplit('/').next()?;
    let kinds = ["identity", "queue", "log-mark", "session", "inventory", "events", "verified", "readable"];
    let is_of =
        |kind: &&str| name.strip_prefix(*kind).is_some_and(|rest| !rest.starts_with(char::is_alphanumeric));
    kinds.into_iter().find(is_of).filter(|_| !path.contains("/segments/"))
}

impl Run {
    /// Lets the engine of a node queue a new file.
    fn enqueue(&mut self, node: NodeId) {
        let cluster = &mut self.history.cluster;
        let path = format!("queued-{}", self.queued.len());
        let len = 8 + cluster.sim.draw(9000) as usize;
        cluster.seal_bytes(node, SHARD, path.clone(), &content(self.queued.len() as u64 + 1, len), false);
        self.queued.push((node, path.clone()));
        self.ask(node, &path);
    }

    fn ask(&mut self, node: NodeId, path: &str) {
        let Some(engine) = self.history.cluster.host(node).engine() else { return };
        self.waiting.push(engine.shard(SHARD).expect("there is one").enqueue(Change::register(path)));
    }

    /// Damages a private file of a node, and cuts the node's power. Returns the file and its sound bytes.
    fn rot(&mut self, node: NodeId) -> Result<Option<(String, Vec<u8>)>, Found> {
        let History { cluster, losses, .. } = &mut self.history;
        let mut kinds: BTreeMap<&str, Vec<&String>> = BTreeMap::new();
        let paths = cluster.sim.host(node).disk.paths(ROOT);
        paths
            .iter()
            .for_each(|path| kind(path).into_iter().for_each(|of| kinds.entry(of).or_default().push(path)));
        let kinds: Vec<_> = kinds.into_values().collect();
        let of_kind = &kinds[cluster.sim.draw(kinds.len() as u64) as usize];
        let path = of_kind[cluster.sim.draw(of_kind.len() as u64) as usize].clone();
        // The log of a damaged mark counts as lost.
        let group =
            cluster.groups().into_iter().find(|group: &GroupId| path.ends_with(group.folder().as_str()));
        let group: Vec<GroupId> = group.into_iter().collect();
        if !group.is_empty() && !losses.may_lose(cluster, node, &group) {
            return Ok(None);
        }
        // A file with an unreadable block is damaged already.
        let Some(sound) = cluster.sim.host(node).disk.file(&path) else { return Ok(None) };
        let Some(what) = cluster.damage(node, &path) else { return Ok(None) };
        if std::env::var_os("VIEWS").is_some() {
            eprintln!("{} {node}: {what} in {path}", cluster.sim.now().0 / 1_000_000);
        }
        losses.lost(cluster, node, &group);
        cluster.power_cut_with(node, Loss::Nothing, millis(50));
        Ok(Some((path, sound)))
    }

    /// Waits until a node runs again. If it refuses to start, its operator does what the message says.
    fn comes_back(&mut self, node: NodeId, path: &str, sound: &[u8]) -> Result<bool, Found> {
        let cluster = &mut self.history.cluster;
        cluster.host_mut(node).refused = None;
        cluster.until(secs(10), |cluster| {
            cluster.host(node).engine().is_some() || cluster.host(node).refused.is_some()
        })?;
        let found =
            |what: String| Found { checker: "private_files", what: format!("{node}: {path}: {what}") };
        let Some(why) = cluster.host_mut(node).refused.take() else {
            let is_up = cluster.host(node).engine().is_some();
            return if is_up { Ok(false) } else { Err(found("the node does not start".to_owned())) };
        };
        let of_kind = NEEDS_OPERATOR
            .into_iter()
            .find(|(kind, way_out)| self::kind(path) == Some(kind) && why.contains(way_out));
        let Some((kind, _)) = of_kind else { return Err(found(why)) };
        cluster.power_cut_with(node, Loss::Nothing, millis(100));
        match kind {
            "log-mark" => {
                rejoin(cluster, node, &[]).map_err(|error| found(format!("{why}; then {error}")))?;
            }
            "queue" => cluster.sim.host(node).disk.remove(path),
            _ => {
                cluster.sim.host(node).disk.remove(path);
                cluster.sim.host(node).disk.plant_file(path, sound);
            }
        }
        let is_up = cluster.until(secs(10), |cluster| cluster.host(node).engine().is_some())?;
        if is_up { Ok(true) } else { Err(found(format!("{why}; the way out does not help"))) }
    }

    /// Lets the engines register again what the manifest lacks of their queued files.
    fn queue_again(&mut self) -> Result<(), Found> {
        self.history.work(secs(2))?;
        for (node, path) in self.queued.clone() {
            self.ask(node, &path);
        }
        self.history.work(secs(2))?;
        let mut answers = self.waiting.iter_mut().rev().take(self.queued.len());
        let is_taken = answers.all(|reply| matches!(poll(reply), Some(Ok(_))));
        if is_taken {
            Ok(())
        } else {
            Err(Found { checker: "private_files", what: "no queue takes changes".to_owned() })
        }
    }
}

/// Returns the number of starts that needed an operator, by the kind of the damaged file.
fn rotten(seed: u64, sums: &mut BTreeMap<String, (u64, u64)>) -> Result<(), Found> {
    let history = History::begin(seed, Shape { snapshot_entries: 100, ..three() })?;
    let mut run = Run { history, queued: Vec::new(), waiting: Vec::new() };
    run.history.work(millis(400))?;
    for _ in 0..DAMAGES {
        let node = NodeId(1 + run.history.cluster.sim.draw(run.history.cluster.shape.nodes));
        run.enqueue(node);
        let rest = millis(run.history.cluster.sim.draw(600));
        run.history.work(rest)?;
        if let Some((path, sound)) = run.rot(node)? {
            let needs_operator = run.comes_back(node, &path, &sound)?;
            let sum = sums.entry(kind(&path).expect("chosen by it").to_owned()).or_default();
            *sum = (sum.0 + 1, sum.1 + u64::from(needs_operator));
        }
        run.history.work(millis(400))?;
    }
    run.queue_again()?;
    run.history.takes_writes()?;
    run.history.cluster.settle()?;
    for (_, path) in &run.queued {
        let holders = run.history.cluster.nodes().into_iter().filter(|node| {
            let file = super::ledger::file(SHARD, path);
            run.history.cluster.sim.host(*node).disk.file(&file).is_some()
        });
        if holders.count() != run.history.cluster.nodes().len() {
            return Err(Found { checker: "private_files", what: format!("{path} is not on every node") });
        }
    }
    Ok(())
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_whose_private_files_rot_starts_or_names_the_way_out() {
    let sums = std::cell::RefCell::new(BTreeMap::new());
    let ran = seeds::campaign(Seeds::one_of(1..=SEEDS), |seed| rotten(seed, &mut sums.borrow_mut()));
    let sums = sums.into_inner();
    eprintln!("damaged files and refused starts: {sums:?}");
    assert!(!ran.is_complete || sums.len() >= 6 && sums["identity"].1 > 0, "{sums:?}");
}
