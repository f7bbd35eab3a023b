//! Puts that take most of the free space, on disks with the habits of XFS and btrfs.

use ringway::broken::Broken;
use ringway::uring::Errno;
use ringway::{Batch, ChangeError};

use super::scene::{SHARD, Scene, check};
use crate::nodes::ledger::file;
use crate::nodes::object_reads::handle;
use crate::nodes::workload::content;
use crate::nodes::{millis, secs};
use crate::simulator::{Fault, OpKind, Rule};

const MIB: u64 = 1 << 20;

/// Regression test: a draft allocated ahead from offset 0, which XFS refused once the draft was longer than the free
/// space. The put went on, but the trash took each refusal for a full disk.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_put_that_fits_drops_nothing_from_the_trash_whatever_its_allocations_meet() {
    let mut scene = Scene::new(1).expect("the cluster is sound");
    scene.put().expect("it is put");
    scene.commit(Batch::new().put("put", "replaces the first version")).expect("it is put");
    let kept = |scene: &Scene| {
        Vec::from_iter(
            scene.cluster.nodes().into_iter().map(|node| scene.has_private(node, "trash", &scene.bytes)),
        )
    };
    assert!(scene.until(30, |scene| kept(scene) == [true; 3]).expect("the cluster is sound"));
    let nodes = scene.cluster.nodes();
    for node in &nodes {
        scene.cluster.sim.host(*node).disk.options().reserves_whole_ranges = true;
        scene.leave_free(*node, 24 * MIB);
        let slow = Rule::new(Fault::Slow(millis(100))).on(OpKind::Write).path("/drafts/");
        scene.cluster.sim.fault(*node, slow.times(u64::MAX));
    }
    // This disk refuses every allocation, as one with a quota may.
    let refusal = Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::Allocate).path("/drafts/");
    let refusal = scene.cluster.sim.fault(scene.third, refusal.times(u64::MAX));
    scene.commit(Batch::new().put("large", vec![7; 14 * MIB as usize])).expect("it fits");
    let has_landed = |scene: &Scene| {
        nodes
            .iter()
            .all(|node| scene.cluster.sim.host(*node).disk.absolute(file(SHARD, "large").as_bytes()).is_ok())
    };
    assert!(scene.until(30, has_landed).expect("the cluster is sound"));
    assert!(scene.cluster.sim.hits(scene.third, refusal) > 2);
    assert_eq!(kept(&scene), [true; 3]);
}

/// Regression test: each look at a btrfs forgot the room that was granted before it, and did not see those bytes yet.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_puts_stop_at_the_reserve_of_a_disk_that_shows_them_late() {
    check(&[Broken::LateSpaceTrusted], |scene| {
        let nodes = scene.cluster.nodes();
        for node in &nodes {
            scene.cluster.sim.host(*node).disk.options().shows_space_late = true;
            scene.leave_free(*node, 10 * MIB);
        }
        scene.cluster.go_on(secs(2))?;
        for number in 0.. {
            let put = handle(&scene.cluster, scene.writer)
                .put(format!("{number}"), content(number, 500_000).to_vec());
            if let Err(error) = scene.cluster.answer_of(put)? {
                assert!(matches!(error, ChangeError::DiskFull { .. }) && number >= 8, "{number}: {error}");
                break;
            }
            scene.cluster.go_on(millis(300))?;
        }
        Ok(nodes.iter().all(|node| scene.space(*node).available >= 3 * MIB))
    });
}

/// Regression test: btrfs did not show what the trash had freed, so each look dropped the same amount again.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_small_lack_on_a_disk_that_shows_removals_late_costs_little_of_the_trash() {
    const FILES: u64 = 12;
    check(&[Broken::LateSpaceTrusted], |scene| {
        let node = scene.third;
        let put = |all: Batch, number| all.put(format!("{number}"), content(number, 50_000).to_vec());
        scene.commit((0..FILES).fold(Batch::new(), put))?;
        scene.cluster.go_on(secs(3))?;
        scene.commit((0..FILES).fold(Batch::new(), |all, number| all.delete(format!("{number}"))))?;
        let kept = |scene: &Scene| {
            scene.private(node, "trash").iter().filter(|path| !path.ends_with("notes")).count() as u64
        };
        assert!(scene.until(30, |scene| kept(scene) == FILES)?);
        scene.cluster.sim.host(node).disk.options().shows_space_late = true;
        // The trash keeps the reserve free, and 2 MiB beyond it.
        scene.leave_free(node, 6 * MIB - 80_000);
        scene.cluster.go_on(secs(10))?;
        assert!(kept(scene) < FILES);
        Ok(kept(scene) >= FILES - 3)
    });
}
