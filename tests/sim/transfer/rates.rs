//! Limits of bytes per second at the receiving and at the serving end. They are never exceeded, they are divided by
//! shares, and an unused share is available to the other kinds of work.

use std::cell::RefCell;
use std::rc::Rc;

use ringway::Nanos;
use ringway::admin::config::{Rates, Work, WorkShares};
use ringway::limits::{CHUNK_BYTES, PROGRESS_TIMEOUT};
use ringway::transfer::{Failure, Limits, Passed};
use support::seeds::Seeds;

use super::{Rig, Target, lend};
use crate::simulator::twice;

const MIB: u64 = 1 << 20;
/// Limit in bytes per second.
const RATE: u64 = 20 * MIB;
/// Bytes that may pass at once after a rest.
const BURST: u64 = 2 * MIB;
/// Time between two samples of the counters.
const LOOK: Nanos = Nanos::from_millis(5);
const WHO: [&str; 2] = ["source", "target"];

/// Returns the rates with the limit at one of the ends.
fn rates(end: usize) -> Rates {
    let mut rates = Rates::default();
    match end {
        0 => rates.serve = Some(RATE),
        _ => rates.receive = Some(RATE),
    }
    rates
}

/// Returns the bytes that have passed a node's limit, for each kind of work.
fn passed(limits: &Limits, end: usize) -> [Passed; 3] {
    // The figures of received bytes come before those of served bytes.
    limits.figures()[1 - end].passed
}

fn bytes(limits: &Limits, end: usize, work: Work) -> u64 {
    passed(limits, end)[work.place()].bytes
}

/// Returns sizes of small segments, large ones, and some of several chunks.
fn sizes(seed: u64) -> Vec<usize> {
    let size = |index: u64| match (seed + index) % 5 {
        0 => 6 * CHUNK_BYTES + 1000,
        1 | 2 => 40_000 + 1000 * index as usize,
        3 => CHUNK_BYTES / 2 + 1,
        _ => 3 * CHUNK_BYTES,
    };
    (0..24).map(size).collect()
}

fn odd_is_behind(index: usize) -> Work {
    if index % 2 == 1 { Work::CatchUp } else { Work::Live }
}

/// Runs until the target has everything. Returns samples of two counters: bytes that passed the limit, and bytes that
/// the target received.
fn looks(rig: &mut Rig, target: &Target, end: usize) -> Vec<[u64; 2]> {
    let mut looks = vec![[0; 2]];
    while !target.driver.with_plan(|plan| plan.is_empty()) {
        rig.sim.run_for(LOOK);
        let through = passed(&rig.limits[end], end).iter().map(|work| work.bytes).sum();
        looks.push([through, target.stats.bytes_fetched.get()]);
        assert!(looks.len() < 10_000, "it does not come to its end: {:?}", target.stats);
    }
    looks
}

/// In no period do more bytes pass than the limit allows plus one burst. The limit is also used in full.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_limit_is_fully_used_and_never_exceeded_by_more_than_a_burst() {
    // Bytes that have passed the limit arrive later. Each of the two streams has a chunk under way, and the next one.
    let on_the_way = [0, 4 * MIB];
    for end in [0, 1] {
        for seed in Seeds::one_of(1..=6) {
            let mut rig = Rig::lossless(seed, &sizes(seed));
            rig.work = odd_is_behind;
            rig.limits[end].set(&rates(end));
            let target = rig.start_target();
            let looks = looks(&mut rig, &target, end);
            for (from, begun) in looks.iter().enumerate() {
                for (to, ended) in looks.iter().enumerate().skip(from + 1) {
                    let length = LOOK.0 * (to - from) as u64;
                    let most = RATE * length / Nanos::SECOND.0 + BURST;
                    for (place, late) in on_the_way.iter().enumerate() {
                        let came = ended[place] - begun[place];
                        assert!(came <= most + late, "{}: {came} bytes in {length} ns, {most} may", WHO[end]);
                    }
                }
            }
            let (total, took) = (rig.total(), LOOK.0 * looks.len() as u64);
            let least = (total - BURST) * 1000 / RATE * Nanos::MILLISECOND.0;
            println!("{} seed {seed}: {total} bytes in {} ms", WHO[end], took / Nanos::MILLISECOND.0);
            assert!(took >= least && took < least * 11 / 10 + 200_000_000, "{took} ns of {least}");
            rig.finish(&target);
            let stats = &target.stats;
            assert_eq!((stats.failed.get(), stats.bytes_fetched.get()), (0, total));
            let counted = looks.last().expect("many")[0];
            // A source counts whole blocks, as it reads them.
            assert!((total..total + 24 * 4096).contains(&counted), "{counted} of {total}");
            assert!(passed(&rig.limits[end], end)[0].waits > 0);
        }
    }
}

/// Live work gets its share while other segments catch up. When no live work is left, catch-up gets the whole limit.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_live_work_gets_its_share_and_catch_up_alone_gets_the_whole_rate() {
    for end in [0, 1] {
        for seed in Seeds::one_of(1..=6) {
            let mut rig = Rig::lossless(seed, &[4 * CHUNK_BYTES; 24]);
            rig.work = odd_is_behind;
            rig.limits[end].set(&rates(end));
            let target = rig.start_target();
            let limits = rig.limits[end].clone();
            let of_both = |work| bytes(&limits, end, work);
            rig.sim.run_for(Nanos::SECOND);
            let before = [Work::Live, Work::CatchUp].map(of_both);
            rig.sim.run_for(Nanos::SECOND);
            let [live, behind] = [Work::Live, Work::CatchUp].map(of_both);
            let (live, behind) = (live - before[0], behind - before[1]);
            println!("{} seed {seed}: {live} bytes live, {behind} behind in a second", WHO[end]);
            assert!(live + 2 * MIB >= RATE * 70 / 100, "{live} of {RATE}");
            assert!(behind + 2 * MIB >= RATE * 25 / 100, "{behind} of {RATE}");
            // Half of all bytes are live: 48 MiB, and a second brings 15 of them.
            let all_live = limits.clone();
            rig.sim.run_until(move || bytes(&all_live, end, Work::Live) >= 48 * MIB, Nanos::from_secs(5));
            let before = of_both(Work::CatchUp);
            rig.sim.run_for(Nanos::SECOND);
            let alone = of_both(Work::CatchUp) - before;
            assert!(alone + 2 * MIB >= RATE, "{alone} of {RATE} in a second alone");
            rig.finish(&target);
            assert_eq!(target.stats.failed.get(), 0);
        }
    }
}

/// There are far more segments to catch up than are fetched at a time. A segment that is registered meanwhile does not
/// wait for them.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_live_work_is_not_starved_by_catch_up() {
    for end in [0, 1] {
        for seed in Seeds::one_of(1..=4) {
            let mut sizes = vec![CHUNK_BYTES / 2 + 1; 300];
            sizes.extend([CHUNK_BYTES / 2 + 1, 3 * CHUNK_BYTES, 1000]);
            let mut rig = Rig::lossless(seed, &sizes);
            rig.work = |index| if index < 300 { Work::CatchUp } else { Work::Live };
            rig.limits[end].set(&rates(end));
            let late: Vec<_> = (300..303).map(|index| rig.want(index)).collect();
            let samples = rig.samples.split_off(300);
            let target = rig.start_target();
            rig.samples.extend(samples);
            rig.sim.run_for(Nanos::from_secs(2));
            let (core, driver) = (rig.sim.core(rig.target, 0), Rc::clone(&target.driver));
            let (begun, ids) = (rig.sim.now(), late.iter().map(|want| want.id).collect::<Vec<_>>());
            rig.sim
                .block_on(&core, async move { late.into_iter().for_each(|want| assert!(driver.want(want))) });
            let (store, wants) = (Rc::clone(&target.store), ids);
            let stand = move || wants.iter().all(|id| store.record(*id).is_some());
            rig.sim.run_until(stand, Nanos::from_secs(5));
            let took = rig.sim.now().since(begun);
            println!("{} seed {seed}: live came in {took} beside 300 that are behind", WHO[end]);
            // 3.5 MiB at 70 per cent of the limit take a quarter of a second. After all the others they would take six
            // seconds.
            assert!(took < Nanos::from_millis(500), "{took}");
            let behind = target.driver.with_plan(|plan| plan.len());
            assert!(behind > 150, "{behind} are left");
        }
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_chunks_of_a_helping_core_pass_the_same_limit() {
    for end in [0, 1] {
        for seed in Seeds::one_of(1..=2) {
            let mut rig = Rig::lossless(seed, &[80 * CHUNK_BYTES]);
            rig.limits[end].set(&rates(end));
            let (team, begun) = (lend::start(&mut rig), rig.sim.now());
            rig.finish(&team.target);
            let (took, least) = (rig.sim.now().since(begun), Nanos::from_millis(3900));
            let stats = &team.target.stats;
            assert!(stats.chunks_lent.get() > 0 && took >= least, "{took}: {stats:?}");
            assert!(took < Nanos::from_secs(5), "{took}");
            assert_eq!((stats.failed.get(), stats.bytes_fetched.get()), (0, rig.total()));
        }
    }
}

/// The limit is one chunk a second, and live work has all of it. Catch-up waits longer than a source may be silent.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_delay_by_the_own_limit_does_not_count_as_silence_of_the_source() {
    let mut rig = Rig::new(1, &[5 * CHUNK_BYTES; 8]);
    rig.work = odd_is_behind;
    let shares = WorkShares { live: 100, catch_up: 0, scrub: 0 };
    rig.limits[1].set(&Rates { receive: Some(MIB), shares, ..Rates::default() });
    let (target, begun) = (rig.start_target(), rig.sim.now());
    rig.finish(&target);
    assert!(rig.sim.now().since(begun) > Nanos(2 * PROGRESS_TIMEOUT.0));
    assert_eq!((target.stats.failed.get(), target.stats.bytes_fetched.get()), (0, rig.total()));
}

/// Regression test: the streams shared a limit of one chunk a second, and each waited for its next chunk longer than a
/// source may be silent. The target gave each of them up and requested it again at the end of the queue.
#[test]
fn streams_that_share_a_low_limit_are_told_so_and_do_not_take_the_source_for_silent() {
    let mut rig = Rig::new(1, &[3 * CHUNK_BYTES]);
    rig.limits[0].set(&Rates { serve: Some(MIB), ..Rates::default() });
    let others = rig.sim.node(3);
    let _stop = rig.greedy(others, 1, 24);
    rig.sim.run_for(Nanos::SECOND);
    let (target, begun) = (rig.start_target(), rig.sim.now());
    rig.finish(&target);
    let failures = |failure: Failure| target.stats.failures[failure.place()].get();
    println!("{} behind 24 streams, busy {} times", rig.sim.now().since(begun), failures(Failure::Busy));
    assert_eq!((failures(Failure::NoProgress), failures(Failure::Unreachable)), (0, 0));
    assert!(failures(Failure::Busy) > 0, "it had to wait longer than that");
    assert_eq!(target.stats.bytes_fetched.get(), rig.total());
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_limits_of_shard_and_node_both_hold_and_can_change_during_a_fetch() {
    let mut rig = Rig::lossless(1, &[40 * CHUNK_BYTES]);
    let both = |node, shard| Rates { receive: node, shard_receive: shard, ..Rates::default() };
    rig.limits[1].set(&both(Some(RATE), Some(RATE / 4)));
    let target = rig.start_target();
    let seen = RefCell::new(0);
    let second = |rig: &mut Rig| {
        rig.sim.run_for(Nanos::SECOND);
        let now = target.stats.bytes_fetched.get();
        now - seen.replace(now)
    };
    let _burst = second(&mut rig);
    let of_shard = second(&mut rig);
    assert!((4 * MIB..=6 * MIB).contains(&of_shard), "{of_shard}");
    rig.limits[1].set(&both(Some(RATE / 2), Some(RATE)));
    let of_node = second(&mut rig);
    assert!((8 * MIB..=12 * MIB).contains(&of_node), "{of_node}");
    rig.limits[1].set(&Rates::default());
    let free = second(&mut rig);
    assert!(free >= 15 * MIB, "all the rest: {free}");
    rig.finish(&target);
    assert_eq!(target.stats.failed.get(), 0);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_same_seed_paces_the_same_chunks() {
    twice(5, |seed| {
        let mut rig = Rig::new(seed, &sizes(seed));
        rig.work = odd_is_behind;
        (0..2).for_each(|end| rig.limits[end].set(&rates(end)));
        let target = rig.start_target();
        rig.finish(&target);
        rig.sim.digest()
    });
}
