//! Drafts that a recovery, a removal or a failing disk meets.

use std::path::PathBuf;

use ringway::admin::members::{MemberRole, RemovalOptions};
use ringway::broken::Broken;
use ringway::uring::Errno;

use super::scene::{FOR_GOOD, SHARD, Scene, check};
use crate::nodes::host::ROOT;
use crate::nodes::last_copy::rules;
use crate::nodes::{millis, secs};
use crate::simulator::{Fault, OpKind, Rule};

fn cut_all(scene: &mut Scene) {
    for node in scene.cluster.nodes() {
        scene.cluster.power_cut(node, FOR_GOOD);
        scene.cluster.checks.borrow_mut().leaders.emptied(node);
    }
    scene.mend();
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_recovery_takes_a_draft_from_its_own_root_from_a_copied_one_or_from_a_node_that_joins() {
    for source in ["own", "copied", "joining"] {
        check(&[], |scene| {
            scene.put_apart()?;
            cut_all(scene);
            let kept = if source == "own" { scene.writer } else { scene.leader };
            let mut roots = Vec::new();
            if source == "copied" {
                let draft = scene.private(scene.third, "drafts").concat();
                let bytes = scene.cluster.sim.host(scene.third).disk.file(&draft).expect("it is durable");
                scene.cluster.sim.host(kept).disk.plant_dir("/copy/shard-0000/.ringway/drafts");
                scene.cluster.sim.host(kept).disk.plant_file(&draft.replacen(ROOT, "/copy", 1), &bytes);
                // One draft that could not be read ended the recovery halfway.
                let unreadable = "/copy/shard-0000/.ringway/drafts/00000000000000ff";
                scene.cluster.sim.host(kept).disk.plant_file(unreadable, &bytes);
                scene.refuse(kept, unreadable);
                roots.push(PathBuf::from("/copy"));
            }
            scene.cluster.recover(kept, &roots)?;
            assert_eq!(scene.has_file(kept), source != "joining", "{source}");
            if source == "joining" {
                scene.cluster.kill(scene.third, millis(10));
                let third = scene.third;
                scene.cluster.until(secs(30), |cluster| {
                    cluster.checks.borrow_mut().leaders.emptied(third);
                    false
                })?;
            }
            Ok(scene.lands_on(&[kept])? && scene.private(kept, "quarantine").is_empty())
        });
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_recovery_that_lacks_the_entry_of_a_draft_sweeps_it_into_the_quarantine() {
    check(&[Broken::RecoveryDeletesDrafts], |scene| {
        scene.put_apart()?;
        cut_all(scene);
        scene.cluster.recover(scene.third, &[])?;
        scene.expect_no_drafts(&[scene.third])?;
        Ok(scene.has_private(scene.third, "quarantine", &scene.bytes))
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_with_the_last_copy_in_a_draft_is_not_removed() {
    check(&[], |scene| {
        [scene.writer, scene.third].into_iter().for_each(|node| scene.refuse(node, "/staging/"));
        scene.put_apart()?;
        scene.cluster.sim.heal();
        let draft = scene.private(scene.writer, "drafts").concat();
        scene.cluster.sim.host(scene.writer).disk.remove(&draft);
        scene.cluster.go_on(secs(3))?;
        for is_mended in [false, true] {
            let removal = scene
                .cluster
                .host(scene.leader)
                .engine()
                .expect("it runs")
                .admin()
                .remove_member(scene.third, secs(15));
            let answer = scene.cluster.answer_of(removal)?;
            assert_eq!(answer.is_ok(), is_mended, "{answer:?}");
            [scene.writer, scene.leader].into_iter().for_each(|node| scene.cluster.sim.clear_faults(node));
            assert!(scene.lands_on(&[scene.writer, scene.leader])?);
        }
        Ok(true)
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_draft_that_cannot_be_swept_or_removed_is_a_problem_until_it_goes() {
    let tells = |scene: &Scene, text: &str| {
        let problems = scene.cluster.host(scene.third).engine().expect("it runs").problems();
        problems.iter().any(|problem| problem.message.contains(text))
    };
    check(&[], |scene| {
        let _put = scene.confirm(secs(5))?;
        [scene.writer, scene.leader].into_iter().for_each(|node| scene.cluster.kill(node, FOR_GOOD));
        assert!(scene.until(120, |scene| tells(scene, "the drafts of interrupted puts stay"))?);
        let stuck = Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Unlink).path("/drafts/").times(u64::MAX);
        scene.cluster.sim.fault(scene.third, stuck);
        scene.cluster.kill(scene.leader, millis(10));
        assert!(
            scene.until(60, |scene| tells(scene, "the disk refuses the draft"))?
                && scene.has_draft(scene.third)
        );
        scene.mend();
        scene.expect_no_drafts(&[scene.leader, scene.third])?;
        scene.until(30, |scene| !tells(scene, "draft"))
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_shard_that_leaves_a_node_takes_its_drafts_to_the_trash() {
    check(&[], |scene| {
        scene.refuse(scene.third, "/staging/");
        scene.put()?;
        let engine = scene.cluster.host(scene.leader).engine().expect("it runs");
        scene.cluster.answer_of(engine.admin().set_placement(rules(3), secs(20)))?.expect("it is committed");
        let engine = scene.cluster.host(scene.leader).engine().expect("it runs");
        scene
            .cluster
            .answer_of(engine.admin().pin_shard(SHARD, scene.leader, secs(20)))?
            .expect("it is committed");
        let engine = scene.cluster.host(scene.leader).engine().expect("it runs");
        scene.cluster.answer_of(engine.admin().set_placement(rules(1), secs(20)))?.expect("it is committed");
        scene.expect_no_drafts(&[scene.third])?;
        Ok(scene.has_private(scene.third, "trash", &scene.bytes))
    });
}

/// Regression test: the orphans of an earlier process stayed while any object of their length was missing. Near the
/// reserve they held the room for which its fetch waited.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_old_orphan_goes_while_an_object_of_its_length_is_missing_that_others_have() {
    check(&[], |scene| {
        let _put = scene.confirm(secs(5))?;
        scene.cluster.kill(scene.third, FOR_GOOD);
        scene.cluster.kill(scene.writer, millis(10));
        scene.cluster.go_on(secs(5))?;
        scene.bytes.reverse();
        scene.put()?;
        scene.cluster.kill(scene.third, millis(10));
        scene.refuse(scene.third, "/staging/");
        scene.expect_no_drafts(&[scene.third])?;
        Ok(!scene.has_file(scene.third))
    });
}

/// Regression test: a node that was removed and added again took its drafts for nothing, and deleted them unasked.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_removed_holder_that_is_added_again_offers_the_last_copy_in_its_draft() {
    check(&[], |scene| {
        let engine = scene.cluster.host(scene.leader).engine().expect("it runs").clone();
        [scene.writer, scene.third].into_iter().for_each(|node| scene.refuse(node, "/staging/"));
        scene.put_apart()?;
        scene.cluster.kill(scene.third, FOR_GOOD);
        let draft = scene.private(scene.writer, "drafts").concat();
        scene.cluster.sim.host(scene.writer).disk.remove(&draft);
        scene.mend();
        let mut options = RemovalOptions::default();
        options.accept_loss = true;
        scene
            .cluster
            .answer_of(engine.admin().remove_member_with(scene.third, options, secs(60)))?
            .expect("removed");
        let mut change = rules(2);
        change.held = Some(true);
        scene.cluster.answer_of(engine.admin().set_placement(change, secs(20)))?.expect("it is committed");
        scene.cluster.kill(scene.third, millis(10));
        scene.cluster.go_on(secs(1))?;
        let address = scene.cluster.config(scene.third).listen;
        let added = engine.admin().add_member(scene.third, address, MemberRole::Voter, secs(20));
        scene.cluster.answer_of(added)?.expect("added");
        scene.lands_on(&[scene.leader, scene.writer])
    });
}
