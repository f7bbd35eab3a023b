//! The cost of a range, and the stored digests of leaves that bound it.
//!
//! The rest of a chunk rots on a node without peers. A read then succeeds only if it takes just its leaves.

use std::ops::Range;

use ringway::broken::Broken;
use ringway::digest::Kernel;
use ringway::internal::get_at_once;
use ringway::limits::{CHUNK_BYTES, LEAF_BYTES};
use ringway::uring::Errno;
use ringway::{Batch, NodeId, Object, ShardId};
use support::seeds::Seeds;

use crate::simulator::{Fault, OpKind, Rule, SimOptions};

use super::broken::with;
use super::checks::Found;
use super::cluster::Cluster;
use super::host::{Shape, three};
use super::ledger::file;
use super::object_reads::handle;
use super::workload::content;
use super::{millis, secs, seeds};

const SHARD: ShardId = ShardId(0);
const WRITER: NodeId = NodeId(1);
const READER: NodeId = NodeId(2);
const PATH: &str = "table";
const BYTES: usize = CHUNK_BYTES + 5 * LEAF_BYTES + 7;
/// Range across two leaves of the second chunk.
const RANGE: Range<usize> = CHUNK_BYTES + 2 * LEAF_BYTES - 10..CHUNK_BYTES + 2 * LEAF_BYTES + 10;

/// Returns a cluster that has the object, and its content. With three cores, another one than the shard's reads.
fn with_object(seed: u64) -> Result<(Cluster, Vec<u8>), Found> {
    let cores = if seed.is_multiple_of(2) { 1 } else { 3 };
    let mut cluster = Cluster::new(seed, SimOptions::default(), Shape { shards: 1, cores, ..three() });
    cluster.working = false;
    cluster.go_on(secs(5))?;
    let bytes = content(1, BYTES).to_vec();
    commit(&mut cluster, Batch::new().put(PATH, bytes.clone()))?;
    Ok((cluster, bytes))
}

fn commit(cluster: &mut Cluster, batch: Batch) -> Result<(), Found> {
    cluster.answer_of(handle(cluster, WRITER).commit(batch))?.expect("a majority runs");
    cluster.go_on(secs(2))
}

fn get(cluster: &mut Cluster) -> Result<Object, Found> {
    Ok(cluster.answer_of(handle(cluster, READER).within(secs(3)).get(PATH))?.expect("it exists"))
}

fn read(cluster: &mut Cluster, object: &Object, range: Range<usize>) -> Result<Option<Vec<u8>>, Found> {
    Ok(cluster.answer_of(object.read(range.start as u64..range.end as u64))?.ok())
}

fn leaves_file(cluster: &Cluster) -> Option<String> {
    cluster.sim.host(READER).disk.paths("/").into_iter().find(|path| path.ends_with(".leaves"))
}

/// Empties the reader's caches.
fn restart(cluster: &mut Cluster) -> Result<(), Found> {
    cluster.kill(READER, millis(10));
    cluster.go_on(secs(5))
}

/// Returns whether the range is read without the rest of its chunk. That is the end of a scene.
fn costs_its_leaves(cluster: &mut Cluster, bytes: &[u8]) -> Result<bool, Found> {
    restart(cluster)?;
    let object = get(cluster)?;
    for offset in [CHUNK_BYTES, CHUNK_BYTES + 3 * LEAF_BYTES] {
        assert!(cluster.sim.host(READER).disk.rot(&file(SHARD, PATH), offset as u64, 1));
    }
    cluster.sim.host(READER).disk.evict();
    [WRITER, NodeId(3)].into_iter().for_each(|node| cluster.kill(node, secs(1000)));
    let found = read(cluster, &object, RANGE)?;
    assert!(found.as_ref().is_none_or(|found| *found == bytes[RANGE]));
    assert_eq!(read(cluster, &object, CHUNK_BYTES..CHUNK_BYTES + 1)?, None, "a rotten leaf is not returned");
    Ok(found.is_some())
}

#[test]
fn a_range_costs_its_leaves_after_a_put_a_read_or_a_scrub() {
    seeds::campaign(Seeds::all_of(0..=9), |seed| {
        let (mut cluster, bytes) = with_object(seed)?;
        let way = seed / 2;
        if way > 0 {
            // That is the state in which an earlier release has left the file.
            let leaves = leaves_file(&cluster).expect("the put has stored them");
            cluster.sim.host(READER).disk.remove(&leaves);
        }
        let object = get(&mut cluster)?;
        match way {
            2 => assert_eq!(read(&mut cluster, &object, 0..BYTES)?, Some(bytes.clone())),
            3 => assert_eq!(read(&mut cluster, &object, BYTES - 1..BYTES)?, Some(vec![bytes[BYTES - 1]])),
            4 => drop(cluster.answer_of(handle(&cluster, READER).admin().scrub(secs(20)))?),
            _ => {}
        }
        drop(object);
        cluster.go_on(millis(100))?;
        assert_eq!(costs_its_leaves(&mut cluster, &bytes)?, way != 1);
        Ok(())
    });
}

/// The stored digests agree with the damaged bytes, and only the chunk list tells that both are wrong.
fn forged_leaves_are_found_and_mended(seed: u64) -> Result<bool, Found> {
    let (mut cluster, bytes) = with_object(seed)?;
    let leaves = leaves_file(&cluster).expect("the put has stored them");
    let sound = cluster.sim.host(READER).disk.file(&leaves).expect("there");
    let mut rotten = bytes.clone();
    rotten[RANGE.start] ^= 1;
    let mut digest = [ringway::Digest::default()];
    Kernel::Ring.leaves(&[&rotten[CHUNK_BYTES + LEAF_BYTES..][..LEAF_BYTES]], &mut digest);
    let mut forged = sound.clone();
    forged[17 * 32..][..32].copy_from_slice(&digest[0].0);
    cluster.sim.host(READER).disk.overwrite(&leaves, &forged);
    assert!(cluster.sim.host(READER).disk.rot(&file(SHARD, PATH), RANGE.start as u64, 1));
    cluster.sim.host(READER).disk.evict();
    let object = get(&mut cluster)?;
    if read(&mut cluster, &object, RANGE)?.as_deref() != Some(&bytes[RANGE]) {
        return Ok(false);
    }
    let is_repaired = |cluster: &mut Cluster| {
        cluster.sim.host(READER).disk.file(&file(SHARD, PATH)).as_ref() == Some(&bytes)
    };
    assert!(cluster.until(secs(20), is_repaired)?);
    cluster.go_on(secs(1))?;
    assert_eq!(read(&mut cluster, &object, 0..BYTES)?, Some(bytes.clone()));
    drop(object);
    restart(&mut cluster)?;
    let object = get(&mut cluster)?;
    assert_eq!(read(&mut cluster, &object, 0..BYTES)?, Some(bytes));
    cluster.until(secs(1), |cluster| cluster.sim.host(READER).disk.file(&leaves).as_ref() == Some(&sound))
}

#[test]
fn damage_in_a_file_and_in_its_stored_leaves_is_not_returned_and_is_repaired() {
    seeds::campaign(Seeds::all_of(0..=1), |seed| {
        assert!(forged_leaves_are_found_and_mended(seed)?);
        assert!(!with(Broken::LeavesUnchecked, || forged_leaves_are_found_and_mended(seed))?);
        Ok(())
    });
}

#[test]
fn the_stored_leaves_go_with_their_object_and_a_full_disk_fails_no_read() {
    seeds::campaign(Seeds::all_of(0..=1), |seed| {
        let (mut cluster, bytes) = with_object(seed)?;
        let leaves = leaves_file(&cluster).expect("the put has stored them");
        cluster.sim.host(READER).disk.overwrite(&leaves, &[0; 1024]);
        let full = Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::Write).path(".leaves");
        let full = cluster.sim.fault(READER, full.times(u64::MAX));
        let object = get(&mut cluster)?;
        assert_eq!(read(&mut cluster, &object, RANGE)?.as_deref(), Some(&bytes[RANGE]));
        assert!(cluster.until(secs(1), |cluster| cluster.sim.hits(READER, full) > 0)?);
        cluster.sim.clear_faults(READER);

        // A reader of a replaced version stores no leaves that would outlast it.
        commit(&mut cluster, Batch::new().put(PATH, "new"))?;
        assert_eq!(read(&mut cluster, &object, 0..BYTES)?, Some(bytes));
        drop(object);
        assert!(cluster.until(secs(60), |cluster| leaves_file(cluster).is_none())?);
        Ok(())
    });
}

#[test]
fn no_read_waits_for_the_write_of_its_leaves() {
    seeds::campaign(Seeds::all_of(0..=1), |seed| {
        let (mut cluster, bytes) = with_object(seed)?;
        let leaves = leaves_file(&cluster).expect("the put has stored them");
        cluster.sim.host(READER).disk.remove(&leaves);
        let frozen = Rule::new(Fault::Slow(secs(60))).on(OpKind::Write).path(".leaves");
        cluster.sim.fault(READER, frozen.times(u64::MAX));
        let object = get(&mut cluster)?;
        let began = cluster.sim.now();
        assert_eq!(read(&mut cluster, &object, 0..BYTES)?, Some(bytes));
        assert!(cluster.sim.now().since(began) < secs(1));
        Ok(())
    });
}

#[test]
fn a_small_object_comes_with_its_look_up_and_only_beside_the_required_path() {
    seeds::campaign(Seeds::all_of(0..=0), |seed| {
        let (mut cluster, _) = with_object(seed)?;
        commit(&mut cluster, Batch::new().put("small", "content"))?;
        let shard = handle(&cluster, READER);
        let without = get_at_once(&shard, "small", Some("absent".to_owned()), true);
        assert!(cluster.answer_of(without)?.expect("it is answered").is_none());
        let beside = get_at_once(&shard, "small", Some(PATH.to_owned()), true);
        let object = cluster.answer_of(beside)?.expect("it is answered").expect("both exist");
        cluster.kill(READER, secs(1000));
        assert_eq!(
            read(&mut cluster, &object, 1..4)?.as_deref(),
            Some(&b"ont"[..]),
            "the read needs no core"
        );
        Ok(())
    });
}
