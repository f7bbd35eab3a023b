//! Products that are broken on purpose. The campaign's own seeds find each of them.
//!
//! A search looks only at the seeds whose plans have the items that the fault needs, and leaves their other items out.

use ringway::broken::Broken;
use support::seeds::search;

use crate::nodes::broken::with;

use super::plan::Item::{self, *};
use super::plan::{FEATURES, Plan};
use super::verdict::{play, reduce};

/// Number of seeds among which a search looks for plans.
const SEEDS: u64 = 1_000_000;
/// Most runs of one search.
const RUNS_MAX: u64 = 1000;

/// Returns the plan of a seed with only these items, if it has them all and some events are left.
fn plan_with(seed: u64, items: &[Item]) -> Option<Plan> {
    let plan = Plan::drawn(seed).only(|item| items.contains(&item));
    let events = plan.events.iter().filter(|event| plan.has(event.first)).count();
    let kinds = items.iter().filter(|item| !FEATURES.contains(item)).count();
    (plan.items.len() == items.len() && events >= (2 * kinds).min(5)).then_some(plan)
}

/// Checks that a checker finds a fault. A seed other than the recorded one counts if the sound product passes it.
fn finds(checker: &str, broken: Broken, recorded: u64, items: &[Item]) {
    let mut runs = 0;
    let attempt = |seed| {
        let plan = (runs < RUNS_MAX).then(|| plan_with(seed, items))??;
        runs += 1;
        let found = with(broken, || play(seed, plan.clone()).1).err()?;
        eprintln!("{broken:?}, seed {seed}, run {runs}: {}: {}", found.checker, found.what);
        (found.checker == checker && (seed == recorded || play(seed, plan).1.is_ok())).then_some(())
    };
    search(&format!("{broken:?}"), recorded, 1..=SEEDS, attempt);
}

/// Declares a test for each fault: its checker, the seed that has found it, and the items that it needs.
macro_rules! faults {
    ($($test:ident: $checker:literal, $broken:ident, $seed:literal, $items:expr;)*) => {$(
        #[test]
        fn $test() {
            finds($checker, Broken::$broken, $seed, &$items);
        }
    )*};
}

faults! {
    a_copy_that_goes_unasked_is_found: "last_copy", CopiesUnasked, 144, [Leave, LostFiles];
    a_lost_file_that_counts_as_a_copy_is_found: "last_copy", LandingsCounted, 144, [Leave, LostFiles];
    a_recovery_that_drops_small_files_is_found: "last_copy", LoggedFilesDropped, 22, [SmallFiles, RecoverCluster];
    a_writer_without_its_shard_is_found: "takes_writes", WriterWithoutCopy, 1, [Copies, WriterLease];
    a_writer_that_waits_for_other_shards_is_found: "takes_writes", AllFencesAwaited, 1, [Copies, WriterLease, Outage];
    a_leader_that_cannot_be_dialled_is_found: "lands", CallBacksUnasked, 8, [Wall];
    a_shard_that_stops_its_node_is_found: "starts", ShardStopsNode, 19, [Unopened];
    a_blocked_file_that_delays_others_is_found: "lands", SmallFilesQueued, 6, [SmallFiles, Blocked];
    a_move_that_keeps_its_slot_is_found: "copies", SlotsHeld, 845, [Copies, Outage];
    a_pin_that_delays_other_shards_is_found: "copies", PinStopsShards, 452, [Copies, ReaderPin, Drain];
    a_vote_that_waits_for_a_lost_file_is_found: "voters", LostFileAwaited, 244, [LostDisk, LostFiles];
    a_problem_that_no_node_reports_is_found: "problems", ProblemsHidden, 3, [Blocked];
    a_read_without_a_barrier_is_found: "linearizable", BarrierSkipped, 5, [Conditions, Partition];
    a_repeated_swap_that_fails_is_found: "linearizable", ReceiptIgnored, 129, [Conditions, Kill];
    a_manifest_that_ignores_its_fence_is_found: "one_writer", FenceIgnored, 64, [WriterLease, Partition];
    a_compactor_that_writes_through_the_queue_is_found:
        "one_writer", QueueUnleased, 300, [WriterLease, CompactorLease, Queue];
    a_node_that_joins_with_a_loss_is_found: "recovered", JoinsWithLoss, 18, [RecoverCluster];
    old_holders_that_take_writes_are_found: "recovered", GenerationUnconfirmed, 5, [Copies, RecoverShard];
    a_false_acknowledgement_after_a_cut_is_found:
        "acknowledged_records", TailCutUncounted, 14172, [Growing, Cut, Race, Partition];
    a_lost_folder_that_still_promises_is_found: "acknowledged_records", TailFolderTrusted, 491, [Growing, LostFolder];
    a_writer_that_begins_without_promises_is_found: "acknowledged_records", TailUnpromised, 206, [Growing, Kill, Race];
    an_acknowledgement_to_an_earlier_writer_is_found:
        "late_acknowledgement", TailAcknowledgedAlone, 622, [Growing, Partition, Race];
    a_seal_of_an_earlier_writer_is_found: "seals", TailSealUnfenced, 13455, [Growing, Seal, Race, Partition];
    voters_that_change_without_a_growing_file_are_found:
        "voters", TailVotersUnasked, 2881, [Copies, Growing, Drain, Abandon];
    a_learner_that_leaves_with_a_growing_file_is_found:
        "voters", TailLearnerDropped, 2649, [Copies, Growing, Log, Sleep, LostFolder, HandOver, CutAfterOpening];
    a_growing_file_that_no_leader_completes_is_found: "voters", TailUncompleted, 92, [Growing, LostDisk];
    a_copy_of_an_ended_file_is_found: "ended_copies", TailEndIgnored, 48, [Growing, Remove];
    bytes_of_a_removed_file_in_the_next_one_are_found: "ended_records", TailFileLeft, 152, [Growing, Remove];
    a_replica_that_passes_over_a_command_is_found: "manifest_agreement", CommandPassed, 2, [];
    an_entry_that_is_installed_before_it_landed_is_found: "watermark_order", InstalledEarly, 1, [];
    a_start_that_forgets_what_is_missing_is_found: "problems", MissingForgotten, 11, [Kill];
    a_vote_that_a_restart_forgets_is_found: "one_leader", VoteForgotten, 11, [Kill];
    a_cut_without_a_second_look_is_found: "opens", CutLookedOnce, 83, [Markers, HandOver];
    a_cut_that_no_majority_has_is_found: "confirmed", CutHeadEarly, 60, [Markers, SlowLink];
    a_marker_that_lands_before_its_data_is_found: "opens", CutMarkersFirst, 9, [Markers];
    a_cut_that_lands_without_a_flush_is_found: "opens", CutUnflushed, 9, [Markers, PowerCut];
    a_hand_over_that_loses_commits_is_found: "confirmed", CutHandedEarly, 3, [Markers, HandOver];
    a_name_that_comes_before_its_bytes_is_found: "named_bytes", ObjectNamedEarly, 17, [Objects, SlowLink];
    a_source_that_goes_before_its_renamed_file_has_landed_is_found:
        "named_bytes", ObjectSourceDropped, 11, [Objects];
    a_hidden_entry_that_stays_is_found: "leftovers", ObjectLeftoversKept, 11, [Objects, Kill];
    a_get_without_a_barrier_is_found: "linearizable", BarrierSkipped, 29, [Objects, Partition];
    a_batch_that_is_applied_twice_is_found: "linearizable", ReceiptIgnored, 352, [Objects, Kill];
}

#[test]
fn a_seed_that_fails_is_reduced_to_the_items_that_it_needs() {
    let (items, broken) = ([SmallFiles, Conditions, SlowLink, Kill], Broken::VoteForgotten);
    let fails = |seed| plan_with(seed, &items).filter(|plan| play(seed, plan.clone()).1.is_err());
    let (seed, plan) = with(broken, || search("a failure", 157, 1..=SEEDS, fails));
    assert_eq!(with(broken, || reduce(seed, plan, "one_leader")).to_string(), "Kill");
}
