//! Drafts that take most of the free space.

use ringway::Batch;
use ringway::uring::Errno;

use super::scene::{SHARD, Scene};
use crate::nodes::host::ROOT;
use crate::nodes::ledger::file;
use crate::nodes::millis;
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
        {
            let disk = &mut scene.cluster.sim.host(*node).disk;
            disk.options().reserves_whole_ranges = true;
            let space = disk.space(disk.absolute(ROOT.as_bytes()).expect("it exists"));
            disk.set_capacity(ROOT, space.total - space.available + 24 * MIB);
        }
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
