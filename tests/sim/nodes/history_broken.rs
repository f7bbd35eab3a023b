//! Products that forget the promises of a log, each in another way. The campaign of lost logs has to find every one.

use std::panic::{AssertUnwindSafe, catch_unwind};

use ringway::broken::Broken;
use support::seeds::search;

use super::broken::{SEEDS, with};
use super::checks::Found;
use super::history::{Struck, run};
use super::losing::{founder_alone, newest_gone, outruns};

/// Number of seeds that are tried. Every change in the order of disk operations moves the seeds of a rare fault.
const SEEDS_MAX: u64 = 10 * SEEDS;

/// Checks that the campaign finds a product that is broken in this way.
fn is_found(broken: Broken, recorded: u64) {
    is_found_from(1, broken, recorded);
}

/// Checks the same with a search that begins at `first`. A rare fault begins shortly before a seed that finds it.
fn is_found_from(first: u64, broken: Broken, recorded: u64) {
    let struck = Struck::default();
    is_found_in(first, broken, recorded, |seed| run(seed, &struck));
    eprintln!("{struck:?}");
}

/// Checks that a scene finds a product that is broken in this way, and that a sound product passes it.
fn is_found_in(first: u64, broken: Broken, recorded: u64, scene: impl Fn(u64) -> Result<(), Found>) {
    let attempt = |seed| match catch_unwind(AssertUnwindSafe(|| scene(seed))) {
        Ok(Ok(())) => None,
        Ok(Err(found)) => Some(format!("{}: {}", found.checker, found.what)),
        Err(_) => Some("a panic".to_owned()),
    };
    let seeds = first..=first + SEEDS_MAX - 1;
    let (seed, what) = with(broken, || search(&format!("{broken:?}"), recorded, seeds, attempt));
    eprintln!("{}", what.lines().next().unwrap_or_default());
    scene(seed).unwrap_or_else(|found| panic!("the sound product fails too: {}", found.what));
}

/// In this product a log takes memberships that mean its predecessor for its own.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checkers_find_a_new_log_that_takes_the_membership_of_its_predecessor() {
    is_found_in(1, Broken::PredecessorTaken, 1, founder_alone);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checkers_find_that_a_missing_log_begins_anew_unnoticed() {
    is_found_from(121, Broken::LogLossForgotten, 166);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checkers_find_that_missing_newest_files_of_a_log_go_unnoticed() {
    is_found_in(1, Broken::NewestLossForgotten, 1, newest_gone);
}

/// In this product a leader does not tell a member that its log lacks entries which the member had acknowledged.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checkers_find_a_restored_node_that_is_not_told_of_its_loss() {
    is_found(Broken::ReversionIgnored, 11);
}

/// In this product a node founds a cluster without checking whether one exists.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checkers_find_that_an_emptied_founder_founds_a_second_cluster() {
    is_found(Broken::FoundedUnheard, 3);
}

/// In this product `rejoin` gives the data root another incarnation, in which no group knows the node.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checkers_find_that_rejoin_takes_all_votes_of_a_node() {
    is_found(Broken::RejoinRenews, 17);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checkers_find_that_a_leader_without_a_quorum_keeps_its_followers() {
    is_found(Broken::QuorumLossUnprobed, 13);
}

/// In this product a snapshot is installed before the log has durably removed the entries that contradict it.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checkers_find_that_a_snapshot_outruns_the_log() {
    is_found_in(1, Broken::SnapshotOutrunsLog, 1, outruns);
}

/// In this product a replica of the cluster's group that begins anew admits only the members of the state that it has
/// reached.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checkers_find_that_a_replica_that_begins_anew_refuses_its_leader() {
    is_found_from(85, Broken::PlacementEarly, 90);
}

/// In this product a node whose disk was set back proposes again under numbers that it had used before.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checkers_find_that_a_node_that_was_set_back_repeats_numbers() {
    is_found_from(121, Broken::NumbersRepeated, 124);
}
