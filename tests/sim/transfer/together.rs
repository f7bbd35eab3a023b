//! Small segments that are fetched in one batch. A fault of one of them does not affect the others.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use ringway::limits::PROGRESS_TIMEOUT;
use ringway::transfer::Failure;
use ringway::transport::Peer;
use ringway::uring::Errno;
use ringway::wire::Body;
use ringway::{Nanos, NodeId};
use support::seeds::Seeds;

use super::{Rig, Sample, Target, start_source};
use crate::simulator::{Chance, Fault, OpKind, Rule};

const LEAF: usize = 65_536;
const MIB: u64 = 1 << 20;

#[test]
fn small_segments_are_digested_together_and_a_damaged_one_among_them_is_fetched_again_alone() {
    let (mut refetched, mut together) = (0, 0);
    let seeds = Seeds::two_of(1..=20);
    for seed in &seeds {
        let sizes: Vec<usize> = (0..60).map(|index| LEAF - index % 5 * 13_001).collect();
        let mut rig = Rig::new(seed, &sizes);
        let (source, target) = (rig.source, rig.target);
        rig.sim.link(source, target).corruption = Chance::percent(1);
        let target = rig.start_target();
        rig.finish(&target);
        refetched += target.stats.chunks_refetched.get();
        together += target.stats.chunks_together.get();
        let again = target.stats.bytes_fetched.get() - target.stats.bytes_refetched.get();
        assert_eq!(again, rig.total(), "what came right is not fetched again");
    }
    assert!(together > 0, "no segments were digested together");
    if seeds.is_complete() {
        assert!(refetched > 0, "the network did damage chunks");
        assert!(together > 20 * 60 / 2, "{together} of {} together", 20 * 60);
    }
}

#[test]
fn a_small_segment_waits_for_no_large_one() {
    let mut rig = Rig::new(1, &[LEAF]);
    let (target, begun) = (rig.start_target(), rig.sim.now());
    rig.finish(&target);
    let alone = rig.sim.now().since(begun);
    assert_eq!(target.stats.chunks_together.get(), 0);
    // The large segment, which comes first in the manifest, is sent from the page cache.
    let mut rig = Rig::new(2, &[600_000, LEAF]);
    let slow = Rule::new(Fault::Slow(Nanos::from_millis(500))).on(OpKind::SendFile);
    let source = rig.source;
    let slow = rig.sim.fault(source, slow);
    let (target, begun) = (rig.start_target(), rig.sim.now());
    let store = Rc::clone(&target.store);
    rig.sim.run_until(move || store.inventory.held().next().is_some(), Nanos::SECOND);
    let beside = rig.sim.now().since(begun);
    assert!(beside.0 <= 2 * alone.0, "{alone} alone, {beside} beside one that does not come");
    rig.finish(&target);
    assert_eq!(rig.sim.hits(source, slow), 1);
}

/// A segment that the source lacks fails alone. The others of its batch land.
#[test]
fn a_segment_that_the_source_lacks_fails_alone() {
    for seed in Seeds::all_of(1..=8) {
        let mut rig = Rig::new(seed, &[LEAF; 6]);
        let absent = Sample { path: "dir-0/absent".to_owned(), bytes: vec![7; 5_000] };
        rig.samples.insert(3, absent);
        let (target, begun) = (rig.start_target(), rig.sim.now());
        let store = Rc::clone(&target.store);
        rig.sim.run_until(move || store.inventory.held().count() == 6, Nanos::SECOND);
        assert!(rig.sim.now().since(begun) < Nanos::SECOND);
        assert_eq!(target.stats.bytes_fetched.get(), 6 * LEAF as u64, "each once");
        let absent = rig.want(3).id;
        rig.sim.run_for(Nanos::from_secs(10));
        let failed: Vec<_> =
            target.driver.with_plan(|plan| plan.unavailable().map(|one| (one.id, one.failure)).collect());
        assert_eq!(failed, [(absent, Failure::NotHere)]);
    }
}

/// Starts a batch of sixteen segments and runs until half of their bytes have arrived.
fn half_a_batch(seed: u64) -> (Rig, Target) {
    let mut rig = Rig::new(seed, &[LEAF; 16]);
    let (source, node) = (rig.source, rig.target);
    rig.sim.link(source, node).rate = 1_000;
    let target = rig.start_target();
    let stats = Rc::clone(&target.stats);
    rig.sim.run_until(move || stats.bytes_fetched.get() >= 8 * LEAF as u64, Nanos::from_secs(60));
    assert_eq!(target.store.inventory.held().count(), 0, "the batch has not come to its end");
    (rig, target)
}

/// A segment that is forgotten during its transfer does not land. The others of its batch do.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_segment_cancelled_in_flight_is_dropped_and_the_others_land() {
    for seed in Seeds::all_of(1..=8) {
        let (mut rig, target) = half_a_batch(seed);
        let (core, forgotten) = (rig.sim.core(rig.target, 0), rig.want(2));
        core.enter(|| target.driver.forget(forgotten.id));
        let driver = Rc::clone(&target.driver);
        rig.sim.run_until(move || driver.with_plan(|plan| plan.is_empty()), Nanos::from_secs(60));
        assert_eq!(target.store.inventory.held().count(), 15);
        assert!(!target.store.staging.is_staged(forgotten.id, forgotten.root));
        let path = format!("/data/dest/{}", rig.samples[2].path);
        assert_eq!(rig.sim.host(rig.target).disk.file(&path), None);
    }
}

/// The segment is wanted again while its first batch continues. It lands once, from the second request.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_segment_that_is_cancelled_and_wanted_again_lands() {
    for seed in Seeds::all_of(1..=8) {
        let (mut rig, target) = half_a_batch(seed);
        let (core, again) = (rig.sim.core(rig.target, 0), rig.want(2));
        core.enter(|| {
            target.driver.forget(again.id);
            assert!(target.driver.want(again));
        });
        rig.finish(&target);
        assert_eq!((target.stats.landed.get(), target.stats.failed.get()), (16, 0));
        assert_eq!(target.stats.bytes_fetched.get(), 17 * LEAF as u64, "by both");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_segment_received_before_the_connection_broke_is_not_fetched_again() {
    let mut failed = 0;
    let seeds = Seeds::two_of(1..=20);
    for seed in &seeds {
        let mut rig = Rig::new(seed, &[LEAF; 48]);
        let (source, node) = (rig.source, rig.target);
        rig.sim.link(source, node).cut_after = Some(5 * LEAF as u64 + seed * 30_011);
        let target = rig.start_target();
        rig.finish(&target);
        assert_eq!(target.stats.bytes_fetched.get(), rig.total(), "each payload came once");
        failed += target.stats.failed.get();
    }
    if seeds.is_complete() {
        assert!(failed > 0, "connections did break");
    }
}

/// If the disk has no space for one segment of a batch, only that segment is fetched again.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_segment_without_disk_space_is_fetched_again_when_there_is_space() {
    for kind in [OpKind::Open, OpKind::Write] {
        for seed in Seeds::all_of(1..=4) {
            let mut rig = Rig::new(seed, &[LEAF; 16]);
            let node = rig.target;
            let rule = Rule::new(Fault::Fail(Errno::NO_SPACE)).on(kind).path("staging").skip(7);
            let full = rig.sim.fault(node, rule);
            let target = rig.start_target();
            rig.finish(&target);
            assert_eq!(rig.sim.hits(node, full), 1, "{kind:?}");
            assert_eq!((target.stats.failed.get(), target.stats.landed.get()), (1, 16), "{kind:?}");
        }
    }
}

/// For the chunk list of such a segment, the source read and hashed it again for each node that fetched it.
#[test]
fn no_chunk_list_is_requested_for_a_segment_of_one_chunk() {
    let mut rig = Rig::lossless(1, &[600_000, 1 << 20, (1 << 20) + 1]);
    let lists = Rc::new(RefCell::new(BTreeMap::new()));
    let noted = Rc::clone(&lists);
    let address = start_source(&mut rig, NodeId(9), move |mut stream| {
        let noted = Rc::clone(&noted);
        async move {
            while let Ok(message) = stream.receive().await {
                let Ok(Body::Fetch(fetch)) = message.decode() else { return };
                noted.borrow_mut().insert(fetch.segment, fetch.want_list);
            }
        }
    });
    let _target = rig.start_target_from(Peer { node: Some(NodeId(9)), address });
    let asked = Rc::clone(&lists);
    rig.sim.run_until(move || asked.borrow().len() == 3, Nanos::from_secs(5));
    assert_eq!(Vec::from_iter(lists.take().into_values()), [false, false, true]);
}

/// Each batch of eight such files landed as soon as it had arrived, with two flushes of the inventory.
#[test]
fn batches_that_are_requested_together_land_together() {
    let mut rig = Rig::lossless(1, &[2 * LEAF; 96]);
    let (node, target) = (rig.target, rig.start_target());
    let counted = Rule::new(Fault::Slow(Nanos(1))).on(OpKind::Sync).path("inventory").times(u64::MAX);
    let flushes = rig.sim.fault(node, counted);
    rig.finish(&target);
    let count = rig.sim.hits(node, flushes);
    assert!((2..=8).contains(&count), "{count} flushes");
}

/// A target with a slow disk once took all of these segments into its memory, whatever its credit was.
#[test]
fn a_stalled_disk_delays_further_requests_and_no_fetch_fails() {
    for bytes in [2 * LEAF, MIB as usize] {
        let mut rig = Rig::lossless(1, &vec![bytes; 14 * MIB as usize / bytes]);
        let stall = Rule::new(Fault::Slow(Nanos::from_secs(40))).on(OpKind::Write).path("staging");
        let node = rig.target;
        rig.sim.fault(node, stall.times(12 * MIB / bytes as u64));
        let target = rig.start_target();
        rig.sim.run_for(Nanos::from_secs(30));
        assert_eq!(target.stats.bytes_fetched.get(), 12 * MIB);
        rig.finish(&target);
        assert_eq!((target.stats.failed.get(), target.stats.bytes_fetched.get()), (0, rig.total()));
    }
}

#[test]
fn batches_that_wait_for_their_turn_fail_with_the_first_time_out_of_a_silent_source() {
    let mut rig = Rig::lossless(1, &[MIB as usize; 14]);
    let address =
        start_source(&mut rig, NodeId(9), async |mut stream| while stream.receive().await.is_ok() {});
    let target = rig.start_target_from(Peer { node: Some(NodeId(9)), address });
    rig.sim.run_for(PROGRESS_TIMEOUT.plus(Nanos::SECOND));
    assert_eq!(target.stats.failed.get(), 14);
}

/// A target with a full disk once received all of these segments, dropped them, and fetched them again later.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_full_disk_ends_the_requests_for_content_and_a_segment_that_fits_still_lands() {
    for bytes in [4 * LEAF, MIB as usize] {
        let mut sizes = vec![bytes; 28 * MIB as usize / bytes];
        sizes.push(100);
        let mut rig = Rig::lossless(1, &sizes);
        let (node, last) = (rig.target, rig.want(sizes.len() - 1));
        rig.sim.host(node).disk.set_capacity("/data", 3 * LEAF as u64);
        let target = rig.start_target();
        rig.sim.run_for(Nanos::from_secs(8));
        let wasted = target.stats.bytes_fetched.get();
        assert!(wasted <= 13 * MIB, "{wasted} bytes in segments of {bytes}");
        assert!(target.store.is_held(last.id, last.root));
        rig.sim.host(node).disk.set_capacity("/data", 1 << 30);
        rig.finish(&target);
        assert_eq!(target.stats.bytes_fetched.get() - wasted, 28 * MIB);
    }
}

/// Campaign seed 45: a segment was deleted while its batch waited for a slow disk. It landed after its removal, and
/// its file stayed. The last segment of a batch left its staged file.
#[test]
fn a_segment_that_is_forgotten_while_its_batch_is_staged_does_not_land() {
    for count in [3, 1] {
        let mut rig = Rig::lossless(1, &vec![LEAF; count]);
        let (node, forgotten) = (rig.target, rig.want(count / 2));
        rig.sim.fault(node, Rule::new(Fault::Slow(Nanos::from_secs(5))).on(OpKind::Write).path("staging"));
        let target = rig.start_target();
        rig.sim.run_for(Nanos::from_secs(2));
        assert_eq!(
            (target.stats.bytes_fetched.get(), target.store.inventory.held().count()),
            (rig.total(), 0)
        );
        rig.sim.core(node, 0).enter(|| target.driver.forget(forgotten.id));
        rig.sim.run_for(Nanos::from_secs(10));
        assert_eq!(
            (target.store.inventory.held().count(), target.store.staging.staged()),
            (count - 1, vec![])
        );
    }
}
