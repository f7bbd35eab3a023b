//! Puts that tell a size for which holders have no room. Each piece of such a put once made the trash give way.

use ringway::broken::Broken;
use ringway::internal::PieceStream;
use ringway::{Batch, ChangeError};

use super::scene::{Scene, check};
use crate::nodes::object_reads::handle;
use crate::nodes::{millis, secs};
use crate::simulator::{Fault, OpKind, Rule};

const MIB: u64 = 1 << 20;

#[test]
fn a_stream_that_cannot_fit_is_refused_when_it_begins_and_the_next_one_is_taken() {
    let mut scene = Scene::new(1).expect("the cluster is sound");
    scene.cluster.nodes().into_iter().for_each(|node| scene.leave_free(node, 12 * MIB));
    scene.cluster.go_on(secs(2)).expect("the cluster is sound");
    let shard = handle(&scene.cluster, scene.writer);
    let mut begin =
        |bytes| scene.cluster.answer_of(PieceStream::begin(&shard, Some(bytes))).expect("it answers");
    let refused = begin(9 * MIB);
    assert!(matches!(&refused, Err(ChangeError::DiskFull { why }) if why.contains("9437184")), "{refused:?}");
    begin(7 * MIB).expect("it fits");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_put_that_no_holder_can_hold_costs_no_file_of_a_trash() {
    check(&[Broken::ToldSizeIgnored], |scene| {
        scene.put_into_trash()?;
        scene.cluster.nodes().into_iter().for_each(|node| scene.leave_free(node, 7 * MIB));
        scene.cluster.go_on(secs(2))?;
        let put = handle(&scene.cluster, scene.writer).put("large", vec![7; 5 * MIB as usize]);
        let refused = scene.cluster.answer_of(put)?;
        assert!(matches!(refused, Err(ChangeError::DiskFull { .. })), "{refused:?}");
        scene.cluster.go_on(secs(3))?;
        Ok(scene.is_in_every_trash())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_only_holder_with_room_writes_no_byte_of_a_put() {
    check(&[Broken::RoomUnasked], |scene| {
        for node in [scene.leader, scene.third] {
            scene.leave_free(node, 7 * MIB);
        }
        scene.cluster.go_on(secs(2))?;
        for node in [scene.leader, scene.third] {
            scene
                .cluster
                .sim
                .fault(node, Rule::new(Fault::Slow(millis(50))).on(OpKind::Space).times(u64::MAX));
        }
        let writes = Rule::new(Fault::Slow(millis(1))).on(OpKind::Write).path("/drafts/").times(u64::MAX);
        let writes = scene.cluster.sim.fault(scene.writer, writes);
        let put = handle(&scene.cluster, scene.writer).put("large", vec![7; 5 * MIB as usize]);
        let refused = scene.cluster.answer_of(put)?;
        assert!(matches!(refused, Err(ChangeError::DiskFull { .. })), "{refused:?}");
        Ok(scene.cluster.sim.hits(scene.writer, writes) == 0)
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_follower_gives_up_nothing_for_a_put_that_only_the_others_can_hold() {
    check(&[Broken::ToldSizeIgnored], |scene| {
        scene.put_into_trash()?;
        scene.leave_free(scene.third, 7 * MIB);
        scene.cluster.go_on(secs(2))?;
        scene.commit(Batch::new().put("large", vec![7; 5 * MIB as usize]))?;
        // The follower also tries to fetch the object in this time.
        scene.cluster.go_on(secs(15))?;
        Ok(scene.is_in_every_trash())
    });
}
