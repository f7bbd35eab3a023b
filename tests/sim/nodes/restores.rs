//! The writer of restores under power cuts: no wrong object is ever visible, and a repetition completes the restore.

use std::cell::Cell;
use std::collections::BTreeMap;

use ringway::internal::buckets::RootHasher;
use ringway::internal::restore::{ObjectOutcome, SavedObject, Transfer};
use ringway::{Engine, NodeId, ShardId};
use support::chance::Chance;
use support::seeds::Seeds;

use super::checks::Found;
use super::cluster::{Cluster, poll_call};
use super::ledger::file;
use super::object_reads::{found, handle};
use super::transfers::send;
use super::{millis, secs, seeds};

const SHARD: ShardId = ShardId(0);
/// Size of an object that the writer streams.
const STREAMED_BYTES: usize = (4 << 20) + 70_001;
/// Path that a client has written since the backup, and its content.
const NEWER: (&str, &[u8]) = ("d0/newer", b"written since the backup");

/// Objects of a backup.
struct Backup {
    objects: Vec<SavedObject>,
    /// Stored content of each object.
    stored: Vec<Vec<u8>>,
    /// Position of the object whose stored content has a wrong bit.
    damaged: usize,
}

/// Outcome of each object of one attempt, by its position.
type Outcomes = BTreeMap<usize, ObjectOutcome>;

impl Backup {
    /// Draws objects of each way of storing. The streamed one divides the others into several batches.
    fn new(chance: &mut Chance) -> Self {
        let mut sizes = Vec::from_iter((0..24).map(|_| chance.one_of(&[0, 9, 900, 16_384, 16_385, 90_000])));
        sizes[chance.below(24)] = STREAMED_BYTES;
        // In every fourth backup, the damage is in the streamed content.
        let wanted = if chance.below(4) == 0 { STREAMED_BYTES } else { 900 };
        let damaged = sizes.iter().position(|bytes| *bytes == wanted).unwrap_or(sizes.len());
        sizes.extend([900, 5]);
        let mut stored = Vec::from_iter(sizes.iter().map(|bytes| chance.bytes(*bytes)));
        let mut objects = Vec::from_iter(stored.iter().zip(0..).map(|(content, number)| SavedObject {
            path: format!("d{}/{number}", number % 3),
            bytes: content.len() as u64,
            root: root_of(content),
            put_at: 1_000_000_000 + number,
            tier: (number % 2) as u8,
            labels: vec![("number".to_owned(), number.to_string())],
        }));
        NEWER.0.clone_into(&mut objects[25].path);
        stored[damaged][chance.below(sizes[damaged])] ^= 1;
        Self { objects, stored, damaged }
    }

    /// Makes one transfer of all objects, and counts its requests.
    async fn restore(&self, engine: Engine, transfer: &mut Transfer, requests: &Cell<usize>) {
        let stored = |position: usize| &self.stored[position];
        let sent = send(&engine, transfer, &self.objects, stored, |_| {
            requests.set(requests.get() + 1);
            true
        });
        sent.await.expect("the sender stays");
    }

    /// Checks that each listed object is that of the backup, with its labels, its tier and its time.
    fn check_manifests(&self, cluster: &Cluster) {
        for shard in cluster.nodes().into_iter().filter_map(|node| cluster.shard(node, SHARD)) {
            let machine = shard.group().machine();
            let manifest = machine.borrow();
            for (position, object) in self.objects.iter().enumerate() {
                let Some(entry) = manifest.by_path(&object.path) else { continue };
                assert_ne!(position, self.damaged, "a damaged content is listed");
                if object.path == NEWER.0 {
                    assert_eq!(entry.bytes, NEWER.1.len() as u64, "newer data is overwritten");
                    continue;
                }
                let listed = SavedObject {
                    path: object.path.clone(),
                    bytes: entry.bytes,
                    root: entry.root.to_string(),
                    put_at: entry.sealed_at.0,
                    tier: entry.tier.0,
                    labels: entry.labels().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
                };
                assert_eq!(listed, *object);
            }
        }
    }

    /// Checks that each node reads these objects, or reads none at a path whose object has no outcome yet.
    fn check_reads(&self, cluster: &mut Cluster, restored: &Outcomes) -> Result<(), Found> {
        for node in cluster.nodes() {
            let shard = handle(cluster, node);
            for (position, object) in self.objects.iter().enumerate() {
                let expected = if object.path == NEWER.0 { NEWER.1 } else { &self.stored[position] };
                let read = cluster.answer_of(async { shard.get(&*object.path).await?.read(..).await })?;
                match read {
                    Ok(content) => assert!(content == expected, "node {node} reads a wrong {}", object.path),
                    Err(error) => {
                        assert_eq!(error, ringway::LocateError::NotFound, "{} on node {node}", object.path);
                        assert!(!restored.contains_key(&position), "{} was acknowledged", object.path);
                    }
                }
                let on_disk = cluster.sim.host(node).disk.file(&file(SHARD, &object.path));
                assert!(position != self.damaged || on_disk.is_none(), "a damaged content has landed");
            }
        }
        Ok(())
    }

    /// Runs a transfer through a node until it ends, or for some milliseconds after one of its requests has begun.
    /// Returns the outcomes that the sender has got, and whether the transfer has ended.
    fn attempt(
        &self,
        cluster: &mut Cluster,
        node: NodeId,
        name: String,
        limit: Option<(usize, u64)>,
    ) -> Result<(Outcomes, bool), Found> {
        let engine = cluster.host(node).engine().expect("it runs").clone();
        let mut transfer = Transfer::new(SHARD.0, name);
        let requests = Cell::new(0);
        let mut restoring = Box::pin(self.restore(engine, &mut transfer, &requests));
        let mut cut_at = None;
        let mut has_ended = false;
        cluster.until(secs(120), |cluster| {
            self.check_manifests(cluster);
            has_ended = poll_call(restoring.as_mut()).is_some();
            let now = cluster.sim.now();
            let reached = limit.filter(|(request, _)| requests.get() > *request);
            has_ended
                || reached.is_some_and(|(_, delay)| now >= *cut_at.get_or_insert(now.plus(millis(delay))))
        })?;
        drop(restoring);
        let outcomes =
            transfer.results.into_iter().map(|(at, result)| (at, result.expect("memory reads").outcome));
        Ok((outcomes.collect(), has_ended))
    }
}

fn root_of(content: &[u8]) -> String {
    let mut hasher = RootHasher::default();
    hasher.update(content);
    hasher.finish().to_string()
}

fn is_back(outcome: ObjectOutcome) -> bool {
    matches!(outcome, ObjectOutcome::Restored | ObjectOutcome::Present)
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_restore_shows_no_wrong_object_under_power_cuts_and_its_repetition_brings_all() {
    let interruptions = Cell::new(0);
    let ran = seeds::campaign(Seeds::one_of(1..=24), |seed| {
        let mut chance = Chance(seed);
        let mut cluster = found(seed)?;
        let backup = Backup::new(&mut chance);
        let nodes = cluster.nodes();
        cluster.answer_of(handle(&cluster, nodes[0]).put(NEWER.0, NEWER.1))?.expect("all nodes run");
        let mut restored = Outcomes::new();
        for round in 0..3 {
            let node = chance.one_of(&nodes);
            let limit = (1 + chance.below(3), chance.below(20) as u64);
            let (outcomes, has_ended) = backup.attempt(&mut cluster, node, round.to_string(), Some(limit))?;
            interruptions.set(interruptions.get() + u64::from(!has_ended));
            restored.extend(outcomes.into_iter().filter(|(_, outcome)| is_back(*outcome)));
            let cut = match chance.below(3) {
                0 => vec![node],
                1 => vec![chance.one_of(&nodes)],
                _ => nodes.clone(),
            };
            cut.into_iter().for_each(|node| cluster.power_cut(node, millis(200)));
            cluster.until(secs(6), |cluster| {
                backup.check_manifests(cluster);
                false
            })?;
            backup.check_reads(&mut cluster, &restored)?;
        }
        let (outcomes, has_ended) =
            backup.attempt(&mut cluster, chance.one_of(&nodes), "last".to_owned(), None)?;
        let (restored, left): (Outcomes, Outcomes) = outcomes.into_iter().partition(|(_, one)| is_back(*one));
        assert!(has_ended);
        assert_eq!(left, [(backup.damaged, ObjectOutcome::Damaged), (25, ObjectOutcome::Occupied)].into());
        assert_eq!(restored.len(), backup.objects.len() - left.len());
        // The answer promises a majority's disks.
        nodes.iter().for_each(|node| cluster.power_cut(*node, millis(200)));
        cluster.go_on(secs(6))?;
        backup.check_manifests(&cluster);
        backup.check_reads(&mut cluster, &restored)
    });
    let met = interruptions.get();
    assert!(!ran.is_complete || met >= ran.count, "only {met} cuts meet running transfers");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_stream_of_a_sender_that_has_gone_leaves_the_disks() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut cluster = found(seed)?;
        let backup = Backup::new(&mut Chance(seed));
        let streamed =
            backup.stored.iter().position(|content| content.len() == STREAMED_BYTES).expect("one is");
        let engine = cluster.host(NodeId(1)).engine().expect("it runs").clone();
        let mut transfer = Transfer::new(SHARD.0, "abandoned".to_owned());
        let objects = &backup.objects[streamed..=streamed];
        let stored = |_| &backup.stored[streamed];
        let sent = send(&engine, &mut transfer, objects, stored, |request| !request.is_last);
        assert!(cluster.answer_of(sent)?.is_err());
        let has_drafts = |cluster: &mut Cluster| {
            let mut paths =
                cluster.nodes().into_iter().flat_map(|node| cluster.sim.host(node).disk.paths("/"));
            paths.any(|path| path.contains("/drafts/") && !path.ends_with('/'))
        };
        cluster.go_on(secs(10))?;
        assert!(has_drafts(&mut cluster));
        cluster.go_on(secs(70))?;
        assert!(!has_drafts(&mut cluster));
        Ok(())
    });
}
