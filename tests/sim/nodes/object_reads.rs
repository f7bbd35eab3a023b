//! Objects whose bytes are hard to get: in a log that a snapshot replaces, replaced during a read, or rotten. Each
//! scene also runs with the injected fault that it has to find.

use ringway::broken::Broken;
use ringway::limits::CHUNK_BYTES;
use ringway::uring::Errno;
use ringway::{Batch, Durability, NodeId, Object, Shard, ShardId};
use support::seeds::Seeds;

use crate::simulator::{Fault, Loss, OpKind, Rule, SimOptions};

use super::broken::with;
use super::checks::Found;
use super::cluster::Cluster;
use super::host::{Shape, three};
use super::ledger::file;
use super::workload::content;
use super::{millis, secs, seeds};

const SHARD: ShardId = ShardId(0);
const WRITER: NodeId = NodeId(1);
/// Node on which the object cannot land, or rots.
const READER: NodeId = NodeId(2);
const THIRD: NodeId = NodeId(3);

pub(super) fn found(seed: u64) -> Result<Cluster, Found> {
    let shape = Shape { shards: 1, snapshot_entries: 16, ..three() };
    let mut cluster = Cluster::new(seed, SimOptions::default(), shape);
    cluster.working = false;
    cluster.go_on(secs(5))?;
    Ok(cluster)
}

pub(super) fn handle(cluster: &Cluster, node: NodeId) -> Shard {
    cluster.host(node).engine().expect("it runs").shard(SHARD).expect("it exists")
}

fn commit(cluster: &mut Cluster, batch: Batch) -> Result<(), Found> {
    cluster.answer_of(handle(cluster, WRITER).commit(batch))?.expect("a majority runs");
    Ok(())
}

fn get(cluster: &mut Cluster, path: &str) -> Result<Object, Found> {
    Ok(cluster.answer_of(handle(cluster, READER).get(path))?.expect("it exists"))
}

fn refuse_landings(cluster: &mut Cluster) {
    for folder in ["staging/", "drafts/"] {
        cluster.sim.fault(READER, Rule::new(Fault::Fail(Errno::IO)).path(folder).times(1_000_000));
    }
}

/// Runs a scene that returns whether the product did right.
fn check(seeds: Seeds, fault: Broken, scene: fn(u64) -> Result<bool, Found>) {
    seeds::campaign(seeds, |seed| {
        assert!(scene(seed)?);
        assert!(!with(fault, || scene(seed))?, "{fault:?} is not found");
        Ok(())
    });
}

/// Regression test: a snapshot replaced the log, which had this node's only copy of an acknowledged put.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_put_that_has_not_landed_outlasts_a_snapshot_a_rename_and_a_power_cut() {
    check(Seeds::one_of(1..=6), Broken::SnapshotDropsPuts, |seed| {
        let (mut cluster, bytes) = (found(seed)?, content(1, 900).to_vec());
        refuse_landings(&mut cluster);
        commit(&mut cluster, Batch::new().put("put", bytes.clone()))?;
        let figures = |cluster: &Cluster, node| Some(cluster.shard(node, SHARD)?.group().figures());
        let catch_up = |cluster: &mut Cluster, last| {
            cluster.until(secs(60), |cluster| figures(cluster, READER).is_some_and(|of| of.last >= last))
        };
        // The majority need not include the reader.
        let last = figures(&cluster, WRITER).expect("it runs").last;
        assert!(catch_up(&mut cluster, last)?);
        cluster.go_on(millis(200))?;
        cluster.kill(READER, secs(1000));
        cluster.go_on(secs(5))?;
        let path = ["put", "renamed"][seed as usize % 2];
        let batch = if path == "put" { Batch::new() } else { Batch::new().rename("put", path) };
        commit(&mut cluster, batch.put("other", "other"))?;
        for _ in 0..100 {
            commit(&mut cluster, Batch::new().delete("nothing"))?;
            cluster.go_on(millis(10))?;
        }
        let last = figures(&cluster, WRITER).expect("it runs").last;
        cluster.kill(READER, millis(10));
        assert!(catch_up(&mut cluster, last)?);
        cluster.go_on(secs(1))?;
        [WRITER, THIRD].into_iter().for_each(|node| cluster.kill(node, secs(1000)));
        cluster.power_cut_with(READER, Loss::All, millis(10));
        cluster.sim.clear_faults(READER);
        cluster.until(secs(30), |cluster| {
            cluster.sim.host(READER).disk.file(&file(SHARD, path)).as_ref() == Some(&bytes)
        })
    });
}

/// Regression test: the holders removed a version half a second after its overwrite, and a download broke with `Gone`.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_read_that_has_begun_outlasts_an_overwrite_or_a_deletion_and_the_loss_of_a_holder() {
    check(Seeds::two_of(1..=6), Broken::VersionNotKept, |seed| {
        let (mut cluster, bytes) = (found(seed)?, content(1, 2 * CHUNK_BYTES + 5).to_vec());
        refuse_landings(&mut cluster);
        commit(&mut cluster, Batch::new().put("report", bytes.clone()))?;
        let object = get(&mut cluster, "report")?;
        assert_eq!(cluster.answer_of(object.read(..9))?.as_deref(), Ok(&bytes[..9]));
        // The first request to keep the version may come before the file. The next one comes too late.
        cluster.go_on(millis(200))?;
        let change = [Batch::new().put("report", "new"), Batch::new().delete("report")];
        commit(&mut cluster, change.into_iter().nth(seed as usize % 2).expect("there are two"))?;
        cluster.go_on(secs(30))?;
        cluster.kill(THIRD, secs(1000));
        let is_whole = cluster.answer_of(object.read(..))? == Ok(bytes);
        let id = object.info().id;
        drop(object);
        let is_freed = |cluster: &mut Cluster| {
            cluster.shard(WRITER, SHARD).expect("it runs").store().inventory.root_of(id).is_none()
        };
        assert!(cluster.until(secs(20), is_freed)?, "the version goes with its last reader");
        Ok(is_whole)
    });
}

/// Regression test: only a single read of a whole object was verified.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_no_range_of_an_object_or_of_its_copy_has_a_damaged_byte_and_the_file_is_repaired() {
    check(Seeds::two_of(1..=6), Broken::RangesUnverified, |seed| {
        let len = [100, 20_000, CHUNK_BYTES + 100][seed as usize % 3];
        let (mut cluster, bytes) = (found(seed)?, content(1, len).to_vec());
        commit(&mut cluster, Batch::new().put("first", bytes.clone()))?;
        cluster.go_on(secs(2))?;
        commit(&mut cluster, Batch::new().copy("first", "copy"))?;
        cluster.go_on(secs(2))?;
        let (path, range) = (["first", "copy"][seed as usize % 2], len - 60..len - 40);
        assert!(cluster.sim.host(READER).disk.rot(&file(SHARD, path), len as u64 - 50, 1));
        cluster.sim.host(READER).disk.evict();
        let object = get(&mut cluster, path)?;
        let read = cluster.answer_of(object.read(range.start as u64..range.end as u64))?;
        let is_repaired = |cluster: &mut Cluster| {
            cluster.sim.host(READER).disk.file(&file(SHARD, path)).as_ref() == Some(&bytes)
        };
        Ok(read.as_deref() == Ok(&bytes[range]) && cluster.until(secs(20), is_repaired)?)
    });
}

/// Regression test: empty objects were acknowledged faster than they landed. The replicas then could not announce the
/// content of a larger put, no bytes moved, and the put failed with `NoMajority`.
#[test]
fn a_large_put_waits_for_replicas_that_land_earlier_objects() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let mut cluster = found(seed)?;
        for node in [READER, THIRD] {
            let slow = Rule::new(Fault::Slow(millis(100))).on(OpKind::Sync).path("inventory");
            cluster.sim.fault(node, slow.times(u64::MAX));
        }
        for entry in 0..200 {
            commit(
                &mut cluster,
                (0..4).fold(Batch::new(), |batch, at| batch.put(format!("{entry}-{at}"), "")),
            )?;
        }
        let put = handle(&cluster, WRITER).within(secs(1)).commit(Batch::new().put("large", vec![7; 20_000]));
        cluster.answer_of(put)?.expect("the replicas make progress");
        // No range reaches a file that is not hidden.
        let landed = Batch::new().put("last", "").durability(Durability::LandedQuorum);
        let put = handle(&cluster, WRITER).within(secs(1)).commit(landed);
        cluster.answer_of(put)?.expect("the replicas still make progress");
        Ok(())
    });
}
