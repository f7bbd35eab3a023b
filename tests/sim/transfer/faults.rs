//! Fetches without faults, and under corruption, broken connections, kills, power cuts and full disks.

use ringway::Nanos;
use ringway::limits::{
    BACKOFF_MAX, CHUNK_BYTES, CONNECTION_LOADS_MAX, CORE_LOADS_MAX, PEER_LOADS_MAX, PEER_SERVES_MAX,
    PROGRESS_TIMEOUT,
};
use ringway::transfer::Failure;
use ringway::uring::Errno;
use ringway::wire::Refusal;
use support::seeds::Seeds;

use super::{Rig, SIZES};
use crate::simulator::{Chance, Fault, OpKind, Rule, twice};

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_segments_of_every_awkward_size_arrive_once() {
    for seed in Seeds::two_of(1..=20) {
        let mut rig = Rig::new(seed, &SIZES);
        let target = rig.start_target();
        rig.finish(&target);
        assert_eq!(target.stats.bytes_fetched.get(), rig.total(), "nothing is fetched twice");
        assert_eq!(target.stats.chunks_refetched.get(), 0);
    }
}

/// Regression test: a segment that waited for its next chunk neglected its pending writes, and these kept their places
/// at the write scheduler.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_many_large_segments_at_once_do_not_wait_for_each_other_for_ever() {
    for seed in Seeds::one_of(1..=4) {
        let mut rig = Rig::new(seed, &[3 << 20; 24]);
        let target = rig.start_target();
        rig.finish(&target);
        assert_eq!(target.stats.failed.get(), 0, "no fetch had to begin again");
        assert_eq!(target.stats.bytes_fetched.get(), rig.total());
    }
}

/// The source has announced a chunk's length and can no longer send all its bytes, so it has to close the connection.
#[test]
fn a_file_that_shrinks_while_it_is_sent_out_of_the_page_cache_costs_its_connection_and_lands_nothing() {
    let mut rig = Rig::new(1, &[40_000, 3 << 20]);
    let (source, path) = (rig.source, format!("/data/source/{}", rig.samples[1].path));
    let sends = Rule::new(Fault::Slow(Nanos::from_millis(50))).on(OpKind::SendFile).times(1);
    let sends = rig.sim.fault(source, sends);
    let target = rig.start_target();
    while rig.sim.hits(source, sends) == 0 {
        rig.sim.run_for(Nanos::MILLISECOND);
    }
    rig.sim.host(source).disk.overwrite(&path, &[]);
    rig.sim.run_for(Nanos::from_secs(5));
    assert!(target.stats.failed.get() > 0, "the connection ended in the middle of a chunk");
    assert_eq!(target.store.inventory.held().count(), 1, "the other one is here");
    let shrunk = rig.samples.remove(1);
    assert_eq!(rig.sim.host(rig.target).disk.file(&format!("/data/dest/{}", shrunk.path)), None);
    rig.nothing_wrong_stands();
}

/// A simulated source has eight buffers.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_peers_that_stop_reading_leave_buffers_for_the_others() {
    for seed in Seeds::one_of(1..=4) {
        let mut rig = Rig::new(seed, &[6 << 20, 6 << 20]);
        let asking = [rig.sim.node(3), rig.sim.node(4)];
        let _asked = asking.map(|node| rig.greedy(node, 1, 12));
        rig.sim.run_for(Nanos::from_millis(20));
        asking.into_iter().for_each(|node| rig.sim.pause(node, Nanos::from_secs(60)));
        let (target, begun) = (rig.start_target(), rig.sim.now());
        rig.finish(&target);
        let took = rig.sim.now().since(begun);
        assert!(took < Nanos::from_secs(5), "{took:?}: it waited until the silent ones were cut");
        assert_eq!(target.stats.failed.get(), 0);
    }
}

/// Regression test: each connection of a peer held as many payloads as a single connection may hold. The file is not in
/// the page cache, so that each chunk shows as a read.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_peer_with_many_connections_and_many_such_peers_hold_bounded_payloads_of_the_source() {
    let cases = [(1, 1, 12, CONNECTION_LOADS_MAX), (1, 8, 3, PEER_LOADS_MAX), (6, 8, 3, CORE_LOADS_MAX)];
    for (peers, connections, streams, most) in cases {
        let mut rig = Rig::new(1, &[6 << 20]);
        let source = rig.source;
        let reads = Rule::new(Fault::Slow(Nanos::MILLISECOND)).on(OpKind::Read).times(u64::MAX);
        let reads = rig.sim.fault(source, reads);
        for peer in 3..3 + peers {
            let node = rig.sim.node(peer);
            let _asked = rig.greedy(node, connections, streams);
            rig.sim.block(source, node);
        }
        rig.sim.run_for(Nanos::from_secs(1));
        let held = rig.sim.hits(source, reads);
        println!("{peers} peers of {connections} connections: {held} chunks read");
        let most = most as u64;
        assert!(held <= most, "{held} chunks were read for {peers} peers that take none");
        assert!(held > most * 3 / 4, "{held}: the bound was never come near");
        let (target, begun) = (rig.start_target(), rig.sim.now());
        rig.finish(&target);
        let took = rig.sim.now().since(begun);
        assert!(took < Nanos::from_secs(5), "{took:?}: it waited until the silent ones were cut");
        assert_eq!(target.stats.failed.get(), 0);
    }
}

/// Regression test: nothing limited how many segments a source serves at a time.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_source_refuses_excess_requests_as_busy_but_never_the_first_of_a_peer() {
    let mut rig = Rig::new(1, &[6 << 20]);
    let streams = PEER_SERVES_MAX as u32;
    let [first, second, third] = [3, 4, 5].map(|node| rig.sim.node(node));
    let stop = rig.greedy(first, 1, streams);
    rig.sim.run_for(Nanos::from_secs(1));
    assert_eq!(rig.refusal(first), Some(Refusal::Busy), "one peer's bound");
    let _asked = rig.greedy(second, 1, streams - 1);
    rig.sim.run_for(Nanos::from_secs(1));
    assert_eq!(rig.refusal(second), None, "it has one left");
    let _asked = [rig.greedy(second, 1, 1), rig.greedy(third, 1, 1)];
    rig.sim.run_for(Nanos::from_secs(1));
    assert_eq!(rig.refusal(third), Some(Refusal::Busy), "it has its first, on top of all");
    let target = rig.start_target();
    rig.finish(&target);
    assert_eq!(target.stats.failed.get(), 0, "another peer's first is served");
    stop.notify();
    rig.sim.run_for(Nanos::from_secs(1));
    assert_eq!(rig.refusal(third), None, "places are free again");
}

/// Regression test: after three busy answers the target gave the source up, as if the source did not have the segment.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_source_that_is_busy_is_asked_until_it_has_capacity_and_no_attempt_is_counted() {
    let mut rig = Rig::new(1, &[6 << 20, 70_000]);
    let stop = rig.greedy(rig.target, 1, PEER_SERVES_MAX as u32);
    rig.sim.run_for(Nanos::from_millis(200));
    let target = rig.start_target();
    rig.sim.run_for(Nanos::from_secs(25));
    assert!(target.stats.failed.get() > 6, "it has asked again and again");
    let unavailable: Vec<_> = target.driver.with_plan(|plan| plan.unavailable().collect());
    assert_eq!(unavailable.len(), 2, "status says so");
    assert!(unavailable.iter().all(|lost| lost.failure == Failure::Busy && lost.attempts == 0));
    stop.notify();
    let begun = rig.sim.now();
    rig.finish(&target);
    assert!(rig.sim.now().since(begun) <= BACKOFF_MAX.plus(Nanos::SECOND));
}

/// Regression test: every later attempt was made on the stream on which the source hung.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_source_that_hangs_in_the_middle_is_asked_again_on_another_stream() {
    let mut rig = Rig::new(1, &[3 << 20]);
    let source = rig.source;
    rig.sim.fault(source, Rule::new(Fault::Hang).on(OpKind::Read).skip(1));
    let (target, begun) = (rig.start_target(), rig.sim.now());
    rig.finish(&target);
    let took = rig.sim.now().since(begun);
    assert!(took >= PROGRESS_TIMEOUT && took < PROGRESS_TIMEOUT.plus(Nanos::from_secs(5)), "{took:?}");
    assert_eq!((target.stats.failed.get(), target.stats.chunks_reused.get()), (1, 1));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_chunk_that_arrives_damaged_is_fetched_again_alone() {
    let mut refetched = 0;
    let seeds = Seeds::two_of(1..=20);
    for seed in &seeds {
        let mut rig = Rig::new(seed, &SIZES);
        let (source, target) = (rig.source, rig.target);
        rig.sim.link(source, target).corruption = Chance::percent(1);
        let target = rig.start_target();
        rig.finish(&target);
        refetched += target.stats.chunks_refetched.get();
    }
    if seeds.is_complete() {
        assert!(refetched > 0, "the network did damage chunks");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_killed_process_goes_on_from_what_it_has_and_fetches_only_the_rest() {
    let mut resumed = 0;
    let seeds = Seeds::two_of(1..=30);
    for seed in &seeds {
        let mut rig = Rig::new(seed, &[6 << 20, 3 << 20]);
        let first = rig.start_target();
        let pause = Nanos::MILLISECOND.0 * (1 + rig.sim.draw(40));
        rig.sim.run_for(Nanos(pause));
        drop(first);
        let target = rig.target;
        rig.sim.kill(target);
        rig.nothing_wrong_stands();
        rig.sim.restart(target);
        let second = rig.start_target();
        let held: u64 = second.store.inventory.held().map(|held| held.len).sum();
        rig.finish(&second);
        let kept = held + second.stats.chunks_reused.get() * CHUNK_BYTES as u64;
        assert_eq!(
            second.stats.bytes_fetched.get() + kept,
            rig.total(),
            "what is there is not fetched again"
        );
        resumed += u64::from(kept > held);
    }
    if seeds.is_complete() {
        assert!(resumed > 0, "some were killed in the middle of a segment");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_fetch_goes_on_when_its_connection_is_cut() {
    for seed in Seeds::two_of(1..=20) {
        let mut rig = Rig::new(seed, &[6 << 20, 3 << 20, 70_000]);
        let (source, target) = (rig.source, rig.target);
        let after = 1 + rig.sim.draw(8 << 20);
        rig.sim.link(source, target).cut_after = Some(after);
        let target = rig.start_target();
        let begun = rig.sim.now();
        rig.finish(&target);
        assert!(target.stats.failed.get() > 0, "cut after {after} bytes");
        let took = rig.sim.now().since(begun);
        assert!(took < PROGRESS_TIMEOUT, "{took:?}: a cut is seen at once");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_power_cut_at_the_target_leaves_nothing_unverified_under_a_final_name() {
    for seed in Seeds::two_of(1..=30) {
        let mut rig = Rig::new(seed, &SIZES);
        let first = rig.start_target();
        let pause = Nanos::MILLISECOND.0 * (1 + rig.sim.draw(60));
        rig.sim.run_for(Nanos(pause));
        drop(first);
        let target = rig.target;
        rig.sim.power_cut(target);
        rig.sim.restart(target);
        let second = rig.start_target();
        rig.finish(&second);
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_full_disk_pauses_the_fetches_and_space_resumes_them() {
    for seed in Seeds::two_of(1..=10) {
        let mut rig = Rig::new(seed, &[4 << 20, 4 << 20, 100]);
        let target_node = rig.target;
        rig.sim.host(target_node).disk.set_capacity("/data", 5 << 20);
        let target = rig.start_target();
        rig.sim.run_for(Nanos::from_secs(20));
        assert!(!target.driver.with_plan(|plan| plan.is_empty()), "it cannot have all");
        rig.nothing_wrong_stands();
        rig.sim.host(target_node).disk.set_capacity("/data", 1 << 30);
        rig.finish(&target);
    }
}

/// Regression test: a segment that did not fit took all free space and kept it while it waited for the rest. ext4 keeps
/// the blocks that a failed allocation got.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_segment_for_which_there_is_no_space_takes_none_from_those_that_fit() {
    let mut rig = Rig::new(1, &[8 << 20, 2 << 20, 100_000]);
    let target_node = rig.target;
    rig.sim.host(target_node).disk.set_capacity("/data", 5 << 20);
    let target = rig.start_target();
    rig.sim.run_for(Nanos::from_secs(20));
    assert_eq!(target.store.inventory.held().count(), 2, "the large one alone waits");
    rig.nothing_wrong_stands();
    rig.sim.host(target_node).disk.set_capacity("/data", 1 << 30);
    rig.finish(&target);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_same_seed_moves_the_same_bytes_in_the_same_order() {
    twice(11, |seed| {
        let mut rig = Rig::new(seed, &SIZES);
        let (source, target) = (rig.source, rig.target);
        rig.sim.link(source, target).corruption = Chance::percent(1);
        let target = rig.start_target();
        rig.finish(&target);
        rig.sim.digest()
    });
}

/// Regression test: a segment was fetched again as a whole if a full disk refused its record.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_segment_that_has_landed_and_has_no_space_for_its_record_is_not_fetched_again() {
    for seed in Seeds::all_of(1..=4) {
        let mut rig = Rig::new(seed, &[3_500_000]);
        let full = Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::Write).path("inventory").skip(1);
        let full = rig.sim.fault(rig.target, full.times(4));
        let target = rig.start_target();
        while rig.sim.hits(rig.target, full) < 2 {
            rig.sim.run_for(Nanos::MILLISECOND);
        }
        // With the source out of reach, the segment cannot be requested again either.
        let (source, target_node) = (rig.source, rig.target);
        rig.sim.partition(&[source], &[target_node]);
        rig.finish(&target);
        assert_eq!(rig.sim.hits(target_node, full), 4, "the record was refused twice");
        assert_eq!(target.stats.bytes_fetched.get(), rig.total(), "nothing is fetched twice");
    }
}
