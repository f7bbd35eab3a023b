//! Polls for events that exist, but that the shard has not written yet.

use ringway::uring::Errno;
use ringway::{Durability, EventKind, Nanos};
use support::seeds::Seeds;

use crate::simulator::{Fault, OpKind, Rule};

use super::checks::Found;
use super::prompt::{SHARD, quiet, register};
use super::{millis, secs, seeds};

/// Registers a file while the writes of events have a fault, and polls with a time of zero. Returns whether the poll
/// has the registration, and how long it took.
fn poll_after_a_registration(seed: u64, fault: Fault) -> Result<(bool, Nanos), Found> {
    let (mut cluster, leader, _) = quiet(seed)?;
    let shard = cluster.host(leader).engine().expect("it runs").shard(SHARD).expect("it exists").clone();
    let cursor = cluster.answer_of(shard.events_now())?.expect("it runs");
    cluster.sim.fault(leader, Rule::new(fault).on(OpKind::Write).path("events").times(u64::MAX));
    let registered = register(&mut cluster, leader, "file", Durability::Committed);
    cluster.answer_of(registered)?.expect("it is committed");

    let asked = cluster.sim.now();
    let events = cluster.answer_of(shard.admin().events_within(cursor, Nanos(0)))?.expect("they are kept");
    Ok((events.iter().any(|event| event.what == EventKind::Registered), cluster.sim.now().since(asked)))
}

#[test]
fn a_poll_has_the_event_of_a_confirmed_change_also_on_a_slow_or_full_disk() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        for fault in [Fault::Slow(millis(200)), Fault::Fail(Errno::NO_SPACE)] {
            let (has_it, took) = poll_after_a_registration(seed, fault)?;
            assert!(has_it && took < millis(600), "{fault:?}: {has_it} after {took} ns");
        }
        Ok(())
    });
}

#[test]
fn a_poll_ends_although_the_disk_hangs_and_has_no_event_that_a_kill_would_take_back() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let (has_it, took) = poll_after_a_registration(seed, Fault::Hang)?;
        assert!(!has_it && took < secs(2), "{has_it} after {took} ns");
        Ok(())
    });
}
