//! One file with many names: its repair, and its names in the trash.

use std::collections::BTreeSet;

use ringway::broken::Broken;
use ringway::limits::CHUNK_BYTES;
use ringway::status::Absence;
use ringway::{Batch, NodeId};

use super::scene::{SHARD, Scene, check};
use crate::nodes::checks::Found;
use crate::nodes::ledger::file;
use crate::nodes::object_reads::handle;
use crate::nodes::workload::content;
use crate::nodes::{millis, secs};
use crate::simulator::{Fault, OpKind, Rule};

const COPIES: usize = 20;
const BYTES: usize = CHUNK_BYTES + 100;

fn paths() -> Vec<String> {
    (0..=COPIES).map(|number| format!("name-{number}")).collect()
}

fn inodes(scene: &Scene, node: NodeId) -> BTreeSet<Option<u64>> {
    let disk = &scene.cluster.sim.host(node).disk;
    paths().iter().map(|path| disk.absolute(file(SHARD, path).as_bytes()).ok()).collect()
}

/// Gives one content many keys, and spoils their file on the third node.
fn share_and_rot(scene: &mut Scene) -> Result<(), Found> {
    scene.bytes = content(1, BYTES).to_vec();
    scene.commit(Batch::new().put("name-0", scene.bytes.clone()))?;
    scene.cluster.go_on(secs(3))?;
    scene.commit(paths()[1..].iter().fold(Batch::new(), |all, path| all.copy("name-0", path)))?;
    assert!(scene.until(30, |scene| inodes(scene, scene.third).len() == 1)?);
    scene.cluster.go_on(secs(1))?;
    let disk = &mut scene.cluster.sim.host(scene.third).disk;
    assert!(disk.rot(&file(SHARD, "name-0"), 50, 1));
    disk.evict();
    Ok(())
}

/// Has the third node read one of the names, and returns before the repair.
fn scrub_one(scene: &mut Scene) -> Result<(), Found> {
    let shard = handle(&scene.cluster, scene.third);
    let scrubbed = shard.admin().scrub_paths(["name-3".to_owned()], millis(20));
    scene.cluster.answer_of(scrubbed).map(drop)
}

/// Returns whether all names get the right content within a time, in one file.
fn is_mended_once(scene: &mut Scene) -> Result<bool, Found> {
    let node = scene.third;
    let is_mended = scene.until(30, |scene| {
        inodes(scene, node).len() == 1
            && scene.cluster.sim.host(node).disk.file(&file(SHARD, "name-0")).as_ref() == Some(&scene.bytes)
    })?;
    scene.cluster.go_on(secs(1))?;
    Ok(is_mended && scene.private(node, "staging").is_empty())
}

/// Regression test: each key staged and fetched a file of its own, which filled the disk.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_all_names_of_a_rotten_file_are_mended_in_the_room_of_one_file() {
    check(&[Broken::RepairedByName, Broken::MendedUnverified], |scene| {
        share_and_rot(scene)?;
        scene.leave_free(scene.third, 7 << 20);
        scrub_one(scene)?;
        is_mended_once(scene)
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_names_that_wait_for_an_unserved_file_are_reported_and_later_mended_once() {
    check(&[], |scene| {
        share_and_rot(scene)?;
        [scene.leader, scene.writer].into_iter().for_each(|node| scene.cluster.kill(node, secs(100)));
        scrub_one(scene)?;
        let is_reported = |scene: &Scene| {
            let shard = scene.cluster.shard(scene.third, SHARD).expect("it runs");
            let id = shard.group().machine().borrow().by_path("name-7").expect("it is listed").id;
            shard.replication.absence(id) == Some(Absence::Damaged)
        };
        assert!(scene.until(95, is_reported)?);
        scene.cluster.go_on(secs(100))?;
        is_mended_once(scene)
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_repair_that_a_power_cut_interrupts_ends_with_one_file() {
    check(&[], |scene| {
        share_and_rot(scene)?;
        let slow = Rule::new(Fault::Slow(millis(500))).on(OpKind::Link).times(u64::MAX);
        scene.cluster.sim.fault(scene.third, slow);
        scrub_one(scene)?;
        let wait = 1000 + scene.cluster.sim.draw(8500);
        scene.cluster.go_on(millis(wait))?;
        assert_eq!(inodes(scene, scene.third).len(), 2, "the repair is under way");
        scene.cluster.power_cut(scene.third, millis(100));
        scene.mend();
        scene.cluster.go_on(secs(5))?;
        let shard = handle(&scene.cluster, scene.third);
        scene.cluster.answer_of(shard.admin().scrub(secs(60)))?.expect("it runs");
        is_mended_once(scene)
    });
}

/// Regression test: the deleted copies of a live file filled the trash, although they took no space.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_deleted_copies_count_in_the_trash_only_when_no_held_name_is_left() {
    check(&[Broken::SharedFileCharged], |scene| {
        let node = scene.third;
        scene.put_into_trash()?;
        scene.commit(Batch::new().put("name-0", content(1, BYTES).to_vec()))?;
        scene.cluster.go_on(secs(3))?;
        scene.commit(paths()[1..].iter().fold(Batch::new(), |all, path| all.copy("name-0", path)))?;
        assert!(scene.until(30, |scene| inodes(scene, node).len() == 1)?);
        // The trash may take a tenth of the disk, which is a few of these files.
        scene.leave_free(node, 40 << 20);
        scene.commit(paths()[1..].iter().fold(Batch::new(), Batch::delete))?;
        scene.cluster.go_on(secs(20))?;
        scene.cluster.kill(node, millis(100));
        scene.cluster.go_on(secs(5))?;
        if !scene.is_in_every_trash() {
            return Ok(false);
        }
        assert!(scene.private(node, "trash").len() > COPIES);
        scene.commit(Batch::new().delete("name-0"))?;
        scene.until(30, |scene| scene.private(node, "trash").len() < COPIES)
    });
}
