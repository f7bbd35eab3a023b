//! Versions without a promise give way when a majority lacks the room, and only then.

use std::time::Duration;

use ringway::broken::Broken;
use ringway::uring::Errno;
use ringway::{Batch, ChangeError, NodeId};
use support::seeds::Seeds;

use crate::nodes::broken::found_by;
use crate::nodes::checks::BUCKET;
use crate::nodes::tails::found;
use crate::nodes::{millis, secs, seeds};
use crate::simulator::{Fault, OpKind, Rule};

use super::stage::{FIRST, FLOOR, HOUR, KEY, MIB, SHARD, Stage, passes_and_finds};

const BYTES: usize = 40_000;
const SECOND: NodeId = NodeId(2);
const THIRD: NodeId = NodeId(3);

#[test]
fn a_foreign_program_on_one_disk_takes_no_version_and_on_two_disks_all() {
    passes_and_finds("budgets", Broken::OneBudgetDecides, |seed| {
        let mut stage = Stage::on_small_disks(seed, false)?;
        stage.overwrite(5, BYTES)?;
        let leader = stage.cluster.leader_of(SHARD.group()).expect("it takes puts");
        let mut nodes = stage.cluster.nodes();
        nodes.sort_by_key(|node| (*node == leader) == seed.is_multiple_of(2));
        stage.fill(nodes[0], 0);
        stage.keeps(4, secs(6))?;
        stage.fill(nodes[1], MIB);
        stage.until("gives_way", secs(5), |stage| stage.versions() == 0)
    });
}

/// Each look costs a commit on btrfs.
#[test]
fn a_full_node_that_is_outvoted_looks_at_its_disk_a_few_times_a_second() {
    passes_and_finds("looks", Broken::OutvotedNodeHurries, |seed| {
        let mut stage = Stage::on_small_disks(seed, true)?;
        stage.overwrite(5, BYTES)?;
        stage.fill(THIRD, FLOOR / 2);
        stage.keeps(4, secs(35))?;
        let every_look = Rule::new(Fault::Slow(millis(1))).on(OpKind::Space).times(u64::MAX);
        let rule = stage.cluster.sim.fault(THIRD, every_look);
        stage.keeps(4, secs(10))?;
        let looks = stage.cluster.sim.hits(THIRD, rule);
        (looks < 70).then_some(()).ok_or_else(|| found("looks", format!("{looks} in ten seconds")))
    });
}

/// Regression test: all that was deleted below level 20 counted as room that is about to be free, and puts waited.
#[test]
fn below_the_level_a_put_waits_for_no_room_of_keys_that_have_gone() {
    passes_and_finds("waits", Broken::LeavingBeforeSwitch, |seed| {
        let mut stage = Stage::upgraded(seed)?;
        stage.put(KEY, MIB as usize)?;
        stage.commit(Batch::new().delete(KEY))?;
        // New settings make each node tell its figures at once.
        stage.keep(Some(0))?;
        for node in stage.cluster.nodes() {
            stage.cluster.sim.host(node).disk.set_capacity("/data", 200 * MIB);
        }
        // The later rounds take what the nodes have freed.
        for _ in 0..3 {
            stage.cluster.nodes().into_iter().for_each(|node| stage.fill(node, 3 * MIB));
            stage.cluster.go_on(secs(4))?;
        }
        let began = stage.cluster.sim.now();
        let answer = stage.try_put(KEY, BYTES)?;
        assert!(matches!(answer, Err(ChangeError::DiskFull { .. })), "{answer:?}");
        let waited = stage.cluster.sim.now().since(began);
        (waited < secs(3)).then_some(()).ok_or_else(|| found("waits", format!("{waited:?}")))
    });
}

#[test]
fn a_disk_that_wrongly_calls_itself_full_takes_no_version() {
    seeds::campaign(Seeds::one_of(1..=8), |seed| {
        let mut stage = Stage::on_small_disks(seed, false)?;
        stage.overwrite(3, BYTES)?;
        let full =
            Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::Write).on(OpKind::Allocate).on(OpKind::Link);
        let rule = stage.cluster.sim.fault(THIRD, full.path("shard-0000/").times(u64::MAX));
        stage.overwrite(3, BYTES)?;
        stage.keeps(5, secs(6))?;
        assert!(stage.cluster.sim.hits(THIRD, rule) > 0);
        stage.cluster.sim.clear_faults(THIRD);
        stage.cluster.settle()?;
        stage.keeps(5, secs(1))
    });
}

#[test]
fn a_silent_voter_takes_no_version_and_leaves_no_full_disk_outvoted() {
    passes_and_finds("gives_way", Broken::SilentVoterAffords, |seed| {
        let mut stage = Stage::on_small_disks(seed, false)?;
        stage.overwrite(5, BYTES)?;
        match seed % 3 {
            0 => stage.cluster.kill(THIRD, secs(HOUR)),
            1 => stage.cluster.power_cut(THIRD, secs(HOUR)),
            _ => stage.cluster.sim.partition(&[THIRD], &[FIRST, SECOND]),
        }
        // The connections of a host that does not answer end after some 20 s.
        stage.keeps(4, secs(30))?;
        // The two that are left have to take every put.
        stage.fill(SECOND, FLOOR / 2);
        stage.until("gives_way", secs(5), |stage| stage.versions() == 0)
    });
}

#[test]
fn nodes_that_start_one_after_the_other_forget_nothing() {
    let scene = |seed| {
        let mut stage = Stage::on_small_disks(seed, false)?;
        stage.overwrite(5, BYTES)?;
        for (node, rest) in [(FIRST, 10), (SECOND, 4000), (THIRD, 9000)] {
            stage.cluster.power_cut(node, millis(rest));
        }
        stage.cluster.go_on(secs(12))?;
        // The majority has no moment without two of its voices.
        for node in [SECOND, THIRD] {
            stage.cluster.kill(node, millis(20));
            stage.keeps(4, millis(500 + stage.cluster.sim.draw(4000)))?;
        }
        stage.keeps(4, secs(5))?;
        stage.cluster.settle()
    };
    seeds::campaign(Seeds::one_of(1..=8), scene);
    found_by("budgets", Broken::BudgetsUnawaited, 1, scene);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_past_fits_the_smallest_voter() {
    passes_and_finds("gives_way", Broken::SmallestDiskIgnored, |seed| {
        let mut stage = Stage::new(seed, 3)?;
        // Four reserves stay free.
        stage.cluster.sim.host(THIRD).disk.set_capacity("/data", 24 * MIB);
        stage.cluster.go_on(secs(2))?;
        stage.overwrite(13, MIB as usize)?;
        stage.until("gives_way", secs(5), |stage| stage.versions() < 8)?;
        stage.cluster.settle()?;
        assert!(stage.versions() >= 4, "{}", stage.versions());
        Ok(())
    });
}

/// A file counted as gone from the start of its removal on. While that took its time, each tick forgot as much again.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_tick_frees_what_is_lacking_once_however_late_the_disks_show_it() {
    passes_and_finds("budgets", Broken::LeavingUncounted, |seed| {
        let mut stage = Stage::on_small_disks(seed, seed % 2 == 1)?;
        stage.overwrite(9, MIB as usize)?;
        stage.cluster.settle()?;
        for node in stage.cluster.nodes() {
            // Removals take longer than the pause between two ticks.
            stage.cluster.sim.fault(node, Rule::new(Fault::Slow(secs(3))).on(OpKind::Unlink).times(u64::MAX));
            stage.fill(node, FLOOR - 5 * MIB / 2);
        }
        stage.until("gives_way", secs(35), |stage| stage.versions() <= 5)?;
        stage.keeps(5, secs(35))
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_no_put_is_refused_for_a_past_without_a_promise() {
    passes_and_finds("takes_writes", Broken::PastUnawaited, |seed| {
        let mut stage = Stage::on_small_disks(seed, seed % 2 == 1)?;
        stage.overwrite(7, MIB as usize)?;
        stage.cluster.settle()?;
        // The budgets have room for the past, and the put fits only without it.
        stage.cluster.nodes().into_iter().for_each(|node| stage.fill(node, FLOOR + MIB));
        stage.keeps(6, secs(35))?;
        stage.put("bucket/large", 18 * MIB as usize)?;
        // A deletion makes the room for the next puts, and each overwrite for later ones.
        stage.commit(Batch::new().delete("bucket/large"))?;
        stage.overwrite(24, MIB as usize).map(drop)
    });
}

#[test]
fn a_node_that_keeps_nothing_is_outvoted_and_a_majority_of_them_leaves_only_promised_versions() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut stage = Stage::new(seed, 3)?;
        let keep_nothing = |stage: &mut Stage, node| {
            stage.cluster.host_mut(node).trash.keep = Duration::ZERO;
            stage.cluster.kill(node, millis(20));
            stage.cluster.go_on(secs(5))
        };
        keep_nothing(&mut stage, THIRD)?;
        stage.overwrite(3, BYTES)?;
        stage.keeps(2, secs(4))?;
        stage.until("problems", secs(90), |stage| {
            let problems = stage.cluster.host(THIRD).engine().expect("it runs").problems();
            problems.iter().any(|one| one.message.contains("keep_seconds"))
        })?;
        stage.keep(Some(HOUR))?;
        keep_nothing(&mut stage, SECOND)?;
        stage.keeps(2, secs(4))?;
        stage.keep(None)?;
        stage.until("gives_way", secs(5), |stage| stage.versions() == 0)
    });
}

#[test]
fn the_limit_of_files_ends_the_oldest_overwrites_and_no_mass_deletion() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut stage = Stage::with_trash(seed, |rules| rules.max_files = 5)?;
        let keys = Vec::from_iter((0..20).map(|key| format!("{BUCKET}/{key}")));
        stage.commit(keys.iter().fold(Batch::new(), |batch, key| batch.put(key, "x")))?;
        for key in &keys {
            stage.commit(Batch::new().delete(key))?;
        }
        stage.keeps(20, secs(4))?;
        stage.overwrite(11, 100)?;
        // One key is live, so 19 versions take the places of deleted ones.
        stage.until("gives_way", secs(5), |stage| stage.versions() <= 24)?;
        stage.keeps(24, secs(3))
    });
}

#[test]
fn the_churn_of_one_bucket_leaves_the_past_of_another() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut stage = Stage::with_trash(seed, |rules| rules.max_bytes = 8 * BYTES as u64)?;
        stage.make_bucket("busy")?;
        stage.overwrite(3, BYTES)?;
        (0..20).try_for_each(|_| stage.put("busy/key", BYTES).map(drop))?;
        stage
            .until("gives_way", secs(5), |stage| stage.look(|state| state.kept("busy", None).count()) < 6)?;
        stage.keeps(2, secs(3))
    });
}

#[test]
fn a_jump_of_a_sole_node_s_clock_ages_no_version() {
    passes_and_finds("budgets", Broken::VersionsAgeByDate, |seed| {
        let mut stage = Stage::new(seed, 1)?;
        stage.overwrite(3, BYTES)?;
        stage.cluster.sim.host(FIRST).wall = secs(400 * 24 * HOUR).0.cast_signed();
        stage.put(KEY, BYTES)?;
        stage.keeps(3, secs(10))
    });
}
