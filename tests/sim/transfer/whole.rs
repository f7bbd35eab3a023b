//! Small files that one job stages, as in a pull: with a temporary name, and without a name.

use ringway::Nanos;
use ringway::uring::{Errno, FirstName};
use support::seeds::Seeds;

use super::Rig;
use crate::simulator::{Crash, Fault, How, OpKind, Rule};

const SIZES: [usize; 6] = [0, 1, 4096, 4096, 20_000, 65_535];

/// Lets a fault meet each durable step in turn. The files have to arrive all the same, and to survive a power cut then.
fn at_every_step(fault: impl Fn(u64) -> Fault) {
    for seed in Seeds::one_of(1..=8) {
        for first_name in [FirstName::Temporary, FirstName::Final] {
            let steps =
                (0..).take_while(|nth| is_met(seed * 1000 + nth, first_name, fault(seed + nth), *nth));
            assert!(steps.count() > 3 * SIZES.len(), "each file is created, flushed and named");
        }
    }
}

/// Returns whether the transfer has a step of this number.
fn is_met(seed: u64, first_name: FirstName, fault: Fault, nth: u64) -> bool {
    let mut rig = Rig::lossless(seed, &SIZES);
    rig.whole_files = Some(first_name);
    let (mut target, node) = (rig.start_target(), rig.target);
    let rule = rig.sim.fault(node, Rule::new(fault).on_durable_steps().skip(nth));
    rig.sim.run_for(Nanos::from_secs(1));
    let is_met = rig.sim.hits(node, rule) > 0;
    rig.sim.clear_faults(node);
    rig.nothing_wrong_stands();
    if !rig.sim.is_up(node) {
        rig.sim.restart(node);
        target = rig.start_target();
    }
    rig.finish(&target);
    assert_eq!(rig.sim.host(node).disk.paths("/data/dest/.ringway/quarantine"), [""; 0], "step {nth}");
    rig.sim.power_cut(node);
    rig.compare();
    is_met
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_small_files_arrive_after_a_crash_at_any_step() {
    for how in [How::Kill, How::PowerCut] {
        at_every_step(|number| Fault::Crash(Crash { how, after: number % 2 == 0 }));
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_small_files_arrive_after_an_error_at_any_step() {
    for errno in [Errno::IO, Errno::NO_SPACE] {
        at_every_step(|_| Fault::Fail(errno));
    }
}

#[test]
fn files_get_temporary_names_after_a_refused_link() {
    let mut rig = Rig::lossless(1, &SIZES);
    rig.whole_files = Some(FirstName::Final);
    let target = rig.start_target();
    let rule = Rule::new(Fault::Fail(Errno::NOT_SUPPORTED)).on(OpKind::Link).times(u64::MAX);
    let rule = rig.sim.fault(rig.target, rule);
    rig.finish(&target);
    assert!(rig.sim.hits(rig.target, rule) > 0);
}
