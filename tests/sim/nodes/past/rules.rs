//! Entries that meet a promise or a hold which their proposer did not know. Each scene also runs with the injected
//! fault that the model has to find.

use ringway::broken::Broken;
use ringway::manifest::State;
use ringway::{Batch, LogIndex};
use support::seeds::Seeds;

use crate::nodes::checks::{BUCKET, BUCKET_RECORD, Found};
use crate::nodes::{secs, seeds};

use super::calls::{Place, restore_batch};
use super::stage::{FIRST, HOUR, KEY, PLACE, SHARD, Stage, passes_and_finds};

const BYTES: usize = 20_000;
const ALL: LogIndex = LogIndex(u64::MAX);
const DAY: i64 = secs(24 * HOUR).0.cast_signed();

#[test]
fn the_horizon_follows_the_versions_that_a_tick_forgets() {
    passes_and_finds("past", Broken::HorizonStays, |seed| {
        let mut stage = Stage::new(seed, 3)?;
        let puts = stage.overwrite(5, BYTES)?;
        stage.ask(|cluster| cluster.stale_tick(PLACE, puts[2]))?;
        assert_eq!((stage.horizon(), stage.versions()), (puts[2], 2));
        stage.cluster.settle()
    });
}

#[test]
fn the_horizon_follows_the_removals_of_a_bucket_that_keeps_nothing() {
    passes_and_finds("past", Broken::HorizonStays, |seed| {
        let mut stage = Stage::new(seed, 3)?;
        stage.keep(Some(0))?;
        let puts = stage.overwrite(3, BYTES)?;
        assert_eq!((stage.horizon(), stage.versions()), (puts[2], 0));
        stage.cluster.settle()
    });
}

#[test]
fn a_tick_that_was_planned_before_a_longer_keep_forgets_nothing() {
    passes_and_finds("promise", Broken::PromiseIgnored, |seed| {
        let mut stage = Stage::new(seed, 3)?;
        stage.overwrite(4, BYTES)?;
        stage.keep(Some(HOUR))?;
        stage.ask(|cluster| cluster.stale_tick(PLACE, ALL))?;
        assert_eq!(stage.versions(), 3);
        stage.cluster.settle()
    });
}

#[test]
fn a_tick_that_was_planned_before_a_hold_leaves_the_sources_of_the_restore() {
    passes_and_finds("holds", Broken::HoldIgnored, |seed| {
        let mut stage = Stage::new(seed, 3)?;
        let puts = stage.overwrite(5, BYTES)?;
        assert!(stage.ask(|cluster| cluster.hold_past(PLACE, "restore".into(), puts[1]))?);
        stage.ask(|cluster| cluster.stale_tick(PLACE, ALL))?;
        assert_eq!((stage.horizon(), stage.versions()), (puts[1], 3));
        let restored = stage.commit(stage.look(|state| restore_batch(state, BUCKET, &[KEY], puts[1])))?;
        assert_eq!(stage.contents(restored), stage.contents(puts[1]));
        stage.ask(|cluster| cluster.release_past(PLACE, "restore".into()))?;
        stage.ask(|cluster| cluster.stale_tick(PLACE, ALL))?;
        assert_eq!((stage.horizon(), stage.versions()), (restored, 0));
        stage.cluster.settle()
    });
}

#[test]
fn a_restore_gets_no_hold_if_the_horizon_has_risen_since_its_plan() {
    passes_and_finds("holds", Broken::HoldBeyondHorizon, |seed| {
        let mut stage = Stage::new(seed, 3)?;
        let puts = stage.overwrite(4, BYTES)?;
        stage.ask(|cluster| cluster.stale_tick(PLACE, puts[2]))?;
        assert!(!stage.ask(|cluster| cluster.hold_past(PLACE, "late".into(), LogIndex(puts[2].0 - 1)))?);
        assert!(stage.ask(|cluster| cluster.hold_past(PLACE, "in time".into(), puts[2]))?);
        Ok(())
    });
}

#[test]
fn a_jump_of_a_sole_node_s_clock_ends_no_promise() {
    passes_and_finds("promise", Broken::VersionsAgeByDate, |seed| {
        let mut stage = Stage::new(seed, 1)?;
        stage.keep(Some(HOUR))?;
        stage.overwrite(3, BYTES)?;
        for days in [2, -2, 400] {
            stage.cluster.sim.host(FIRST).wall = days * DAY;
            if seed.is_multiple_of(2) {
                stage.cluster.power_cut(FIRST, secs(1));
            }
            stage.cluster.go_on(secs(5))?;
            stage.put(KEY, BYTES)?;
            stage.ask(|cluster| cluster.stale_tick(PLACE, ALL))?;
        }
        assert_eq!(stage.versions(), 5);
        stage.cluster.settle()
    });
}

#[test]
fn versions_go_by_themselves_after_their_time_and_the_last_one_ends_a_deleted_bucket() {
    seeds::campaign(Seeds::one_of(1..=8), |seed| {
        let mut stage = Stage::new(seed, 3)?;
        stage.keep(Some(5))?;
        stage.overwrite(3, BYTES)?;
        stage.commit(Batch::new().delete(KEY))?;
        stage.commit(Batch::new().delete(BUCKET_RECORD))?;
        assert_eq!(stage.versions(), 4);
        stage.until("ages", secs(30), |stage| stage.versions() == 0)?;
        stage.cluster.settle()?;
        stage.cluster.check_forgotten(|_, _, _| true)
    });
}

/// The versions of the first entry at level 20 lie at the horizon, and the next tick forgot them. That broke their
/// promise, and ended the whole past from before the upgrade.
/// Upgrades a cluster, and raises its level so that an overwrite is the first entry after that.
fn switched_by_an_overwrite(seed: u64) -> Result<Stage, Found> {
    let mut stage = Stage::upgraded(seed)?;
    stage.keep(seed.is_multiple_of(2).then_some(HOUR))?;
    stage.put(KEY, 100)?;
    let _raised = stage.cluster.host(FIRST).engine().expect("it runs").admin().raise_level(secs(5));
    let mut last = LogIndex(0);
    while stage.look(State::switched).is_none() {
        assert!(stage.cluster.sim.now() < secs(40), "the level rises");
        last = stage.put(KEY, 100)?;
    }
    assert_eq!(stage.horizon(), last, "the put comes before the leader's first tick");
    Ok(stage)
}

#[test]
fn an_overwrite_that_is_the_first_entry_after_the_raise_keeps_its_version() {
    seeds::campaign(Seeds::one_of(1..=8), |seed| {
        let mut stage = switched_by_an_overwrite(seed)?;
        stage.keeps(1, secs(5))?;
        assert!(stage.look(|state| state.is_whole_since_switch(BUCKET)));
        Ok(())
    });
}

/// Regression test: the version of that entry counted as erased, so no node confirmed an erasure until it aged out.
#[test]
fn the_version_of_the_first_entry_after_the_raise_delays_no_erasure_of_another_bucket() {
    seeds::campaign(Seeds::one_of(1..=8), |seed| {
        let mut stage = switched_by_an_overwrite(seed)?;
        stage.make_bucket("other")?;
        (0..2).try_for_each(|_| stage.put("other/key", 100).map(drop))?;
        let erased = stage.ask(|cluster| cluster.erase_past(Place { bucket: "other", ..PLACE }))?;
        stage.until("erasures", secs(40), |stage| {
            let shards = stage.cluster.nodes().into_iter().map(|node| stage.cluster.shard(node, SHARD));
            shards.flatten().filter(|shard| shard.erasure.confirm(erased).is_ok()).count() == 3
        })?;
        stage.keeps(1, secs(1))
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_hold_of_a_restore_that_has_vanished_ends_after_its_time() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let mut stage = Stage::new(seed, 1)?;
        stage.keep(Some(5))?;
        let first = stage.put(KEY, BYTES)?;
        assert!(stage.ask(|cluster| cluster.hold_past(PLACE, "vanished".into(), first))?);
        stage.overwrite(2, BYTES)?;
        stage.cluster.go_on(ringway::manifest::HOLD_LASTS.since(secs(10)))?;
        assert_eq!(stage.versions(), 2);
        stage.until("ages", secs(80), |stage| stage.versions() == 0)
    });
}
