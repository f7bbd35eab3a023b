//! Orders of events between the confirmation of a draft and its landing.

use ringway::Batch;
use ringway::admin::members::MemberRole;
use ringway::broken::Broken;
use ringway::uring::Errno;

use super::scene::{FOR_GOOD, SHARD, check};
use crate::nodes::{millis, secs};
use crate::simulator::{Fault, Loss, OpKind, Rule};

#[test]
fn a_proposer_that_dies_before_its_entry_leaves_no_name_and_one_sweep_frees_all_nodes() {
    check(&[], |scene| {
        let _put = scene.confirm(secs(5))?;
        let before = scene.cluster.shard(scene.leader, SHARD).expect("it runs").group().watermarks().applied;
        scene.cluster.kill(scene.writer, millis(10));
        scene.expect_no_drafts(&scene.cluster.nodes())?;
        assert_eq!(scene.floor(scene.leader).map(|floor| floor.0), Some(before.0 + 1));
        assert!(!scene.has_file(scene.leader) && scene.private(scene.leader, "quarantine").is_empty());
        Ok(true)
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_entry_that_outlives_its_streams_and_precedes_the_sweep_finds_the_drafts() {
    check(&[Broken::DraftDroppedUnswept], |scene| {
        let put = scene.confirm(secs(1))?;
        [scene.leader, scene.third].into_iter().for_each(|node| scene.cluster.sim.cut(scene.writer, node));
        scene.cluster.answer_of(put)?.expect("all nodes run");
        scene.outlasts_writer()
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_proposer_that_is_lost_after_its_answer_leaves_the_put_to_a_node_that_lags() {
    check(&[Broken::DraftReleasedEarly], |scene| {
        scene.put_apart()?;
        scene.cluster.go_on(millis(200))?;
        scene.outlasts_writer()
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_drafts_outlast_a_power_cut_of_all_nodes_and_any_time_without_a_leader() {
    check(&[Broken::DraftsDroppedAtStart, Broken::DraftUnflushed], |scene| {
        scene.put_apart()?;
        for (node, rest) in [(scene.writer, FOR_GOOD), (scene.leader, secs(20)), (scene.third, millis(10))] {
            scene.cluster.power_cut_with(node, Loss::All, rest);
        }
        scene.cluster.go_on(secs(20))?;
        scene.outlasts_writer()
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_proposer_that_wakes_after_a_sweep_is_refused_and_sends_its_bytes_again() {
    check(&[Broken::FloorIgnored], |scene| {
        let others = [scene.leader, scene.third];
        let put = scene.confirm(secs(1))?;
        scene.cluster.sim.pause(scene.writer, secs(8));
        others.into_iter().for_each(|node| scene.cluster.sim.cut(scene.writer, node));
        assert!(scene.until(7, |scene| !others.iter().any(|node| scene.has_draft(*node)))?);
        scene.cluster.answer_of(put)?.expect("all nodes run");
        scene.outlasts_writer()
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_confirmations_from_before_a_change_of_voters_do_not_count() {
    check(&[Broken::FloorIgnoresVoters], |scene| {
        scene.refuse(scene.leader, "/drafts/");
        let put = scene.confirm(secs(8))?;
        let engine = scene.cluster.host(scene.leader).engine().expect("it runs");
        let _change = engine.admin().set_member_role(scene.third, MemberRole::NonVoter, secs(20));
        assert!(scene.until(7, |scene| {
            scene.cluster.shard(scene.leader, SHARD).expect("it runs").group().voters().len() == 2
        })?);
        scene.mend();
        scene.cluster.answer_of(put)?.expect("all nodes run");
        Ok(scene.has_draft(scene.leader))
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_object_of_a_snapshot_keeps_its_draft_through_a_sweep() {
    check(&[Broken::AwaitedDraftDropped], |scene| {
        let index = scene.put_apart()?.index;
        scene.cluster.kill(scene.third, FOR_GOOD);
        scene.cluster.go_on(secs(5))?;
        for _ in 0..200 {
            scene.commit(Batch::new().delete("nothing"))?;
            scene.cluster.go_on(millis(10))?;
        }
        scene.cluster.kill(scene.third, millis(10));
        scene.refuse(scene.third, "/staging/");
        scene.cluster.sim.heal();
        assert!(scene.until(60, |scene| scene.floor(scene.third) > Some(index))?, "it has swept");
        let found = scene.cluster.shard(scene.third, SHARD).expect("it runs").stats().walk.found.get();
        assert_eq!(found, 1, "a snapshot has told of the object");
        scene.cluster.go_on(secs(2))?;
        scene.outlasts_writer()
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_draft_whose_flush_fails_is_written_again() {
    check(&[Broken::DraftFlushErrorIgnored], |scene| {
        scene
            .cluster
            .sim
            .fault(scene.third, Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Sync).path("/drafts/"));
        scene.put_apart()?;
        scene.cluster.power_cut_with(scene.third, Loss::All, millis(10));
        scene.outlasts_writer()
    });
}
