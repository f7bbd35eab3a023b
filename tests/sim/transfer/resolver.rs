//! The embedder chooses the sources of a segment. No answer of the embedder stops the transfer.

use std::rc::Rc;
use std::sync::{Arc, Mutex};

use ringway::limits::BACKOFF_MAX;
use ringway::transfer::{Plan, Resolver};
use ringway::wire::Refusal;
use ringway::{Nanos, NodeId};

use super::teller::{Says, TELLER, Teller};
use super::{LONG, Rig, SOURCE, Target};

const SMALL: usize = 40_000;

/// Starts a target that has two sources and wants nothing yet. The embedder gives this answer.
fn start(
    rig: &mut Rig,
    teller: &Teller,
    answer: impl Fn(NodeId, &str) -> Vec<NodeId> + Send + Sync + 'static,
) -> Target {
    let samples = std::mem::take(&mut rig.samples);
    let peers = vec![rig.source_address(), teller.peer];
    let target = rig.start_target_of(peers);
    rig.samples = samples;
    target.driver.resolve_by(Resolver::new(answer));
    target
}

fn want(rig: &mut Rig, target: &Target) {
    let wants: Vec<_> = (0..rig.samples.len()).map(|index| rig.want(index)).collect();
    let (core, driver) = (rig.sim.core(rig.target, 0), Rc::clone(&target.driver));
    rig.sim.block_on(&core, async move { assert!(wants.into_iter().all(|want| driver.want(want))) });
}

fn landed(target: &Target, node: NodeId) -> u64 {
    let all = target.stats.peers.map(|peer, stats| (peer, stats.landed.get()));
    all.into_iter().find(|(peer, _)| *peer == node).expect("it is a source").1
}

/// The first known replica in the embedder's list is the source. The embedder is asked again before every attempt.
#[test]
fn the_embedder_is_consulted_before_every_attempt_and_its_first_source_is_asked() {
    let mut rig = Rig::new(1, &[SMALL; 3]);
    let teller = Teller::start(&mut rig, Says::Right);
    let asked = Arc::new(Mutex::new(Vec::new()));
    let heard = Arc::clone(&asked);
    let target = start(&mut rig, &teller, move |origin, path| {
        heard.lock().expect("nobody panicked").push((origin, path.to_owned()));
        vec![NodeId(77), TELLER, SOURCE]
    });
    want(&mut rig, &target);
    rig.finish(&target);
    assert_eq!((landed(&target, TELLER), landed(&target, SOURCE)), (3, 0), "its origin would be our choice");
    let expected: Vec<_> = rig.samples.iter().map(|sample| (SOURCE, sample.path.clone())).collect();
    assert_eq!(*asked.lock().expect("nobody panicked"), expected);
}

/// A listed source that lacks the segment or rests is skipped. If no listed source is left, the driver chooses one
/// itself.
#[test]
fn a_listed_source_that_lacks_the_segment_or_backs_off_is_skipped_for_the_default_choice() {
    for (says, list) in [
        (Says::Refuses(0, Refusal::NotHere), vec![TELLER, SOURCE]),
        (Says::Refuses(0, Refusal::NotHere), vec![TELLER]),
        (Says::Wrong(0), vec![TELLER, TELLER]),
    ] {
        let mut rig = Rig::new(1, &[SMALL; 2]);
        let teller = Teller::start(&mut rig, says);
        let target = start(&mut rig, &teller, move |_, _| list.clone());
        want(&mut rig, &target);
        rig.finish(&target);
        assert_eq!((landed(&target, SOURCE), target.stats.failed.get()), (2, 2));
        assert_eq!(*teller.asked.borrow(), [0, 1]);
    }
}

/// If the embedder names no known node, it is asked again after growing pauses. This does not count as a failure.
#[test]
fn an_embedder_that_names_no_source_is_asked_again_with_back_off_and_nothing_fails() {
    for nobody in [vec![], vec![NodeId(77), NodeId(0)]] {
        let mut rig = Rig::new(1, &[SMALL]);
        let teller = Teller::start(&mut rig, Says::Right);
        let known = Arc::new(Mutex::new((0, nobody)));
        let answer = Arc::clone(&known);
        let target = start(&mut rig, &teller, move |_, _| {
            let mut answer = answer.lock().expect("nobody panicked");
            answer.0 += 1;
            answer.1.clone()
        });
        want(&mut rig, &target);
        rig.sim.run_for(Nanos::from_secs(100));
        let asked = known.lock().expect("nobody panicked").0;
        // The later requests follow after 0.5, 1, 2, 4, 8, 16, 30 and 30 seconds.
        assert_eq!((asked, target.stats.failed.get(), target.stats.no_source.get()), (9, 0, 9));
        assert_eq!(target.driver.with_plan(|plan| plan.unavailable().count()), 0);
        known.lock().expect("nobody panicked").1 = vec![TELLER];
        rig.sim.run_for(BACKOFF_MAX.plus(Nanos::SECOND));
        rig.finish(&target);
        assert_eq!(landed(&target, TELLER), 1);
    }
}

/// If the embedder's function panics, the driver chooses the source itself.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_panic_of_the_embedder_falls_back_to_the_default_choice() {
    let mut rig = Rig::new(1, &[SMALL; 3]);
    let teller = Teller::start(&mut rig, Says::Right);
    let target = start(&mut rig, &teller, |_, path| panic!("{path} is too much"));
    want(&mut rig, &target);
    rig.sim.run_until(|| target.driver.with_plan(Plan::is_empty), LONG);
    rig.finish(&target);
    assert_eq!((landed(&target, SOURCE), target.stats.failed.get()), (3, 0), "its origin");
}
