//! Products that are broken on purpose. The campaign's own seeds find each of them.
//!
//! A search looks only at the seeds whose plans have the items that the fault needs, and leaves their other items out.
//! The variable `ONLY` tries other items.

use ringway::broken::Broken;
use support::seeds::search;

use crate::nodes::broken::with;

use super::plan::Item::{self, *};
use super::plan::{FEATURES, Plan};
use super::verdict::{items_of, play, reduce};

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
    let chosen = items_of("ONLY");
    let items = chosen.as_deref().unwrap_or(items);
    let mut runs = 0;
    let attempt = |seed| {
        let plan = (runs < RUNS_MAX).then(|| plan_with(seed, items))??;
        // A held slot delays another shard only if it is the only slot.
        if broken == Broken::SlotsHeld && (plan.moves > 1 || plan.shape().shards < 3) {
            return None;
        }
        // Only these seeds have the engine whose table is made again.
        if broken == Broken::CutSpliced && seed % 4 != 2 {
            return None;
        }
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
        #[cfg(feature = "all-tests")]
        #[test]
        #[ignore = "CI tier"]
        fn $test() {
            finds($checker, Broken::$broken, $seed, &$items);
        }
    )*};
}

faults! {
    slow_a_copy_that_goes_unasked_is_found: "last_copy", CopiesUnasked, 802, [Leave, LostFiles];
    slow_a_lost_file_that_counts_as_a_copy_is_found: "last_copy", LandingsCounted, 802, [Leave, LostFiles];
    slow_a_recovery_that_drops_small_files_is_found: "last_copy", LoggedFilesDropped, 22, [SmallFiles, RecoverCluster];
    slow_a_writer_without_its_shard_is_found: "takes_writes", WriterWithoutCopy, 1, [Copies, WriterLease];
    slow_a_writer_that_waits_for_other_shards_is_found:
        "takes_writes", AllFencesAwaited, 47, [Copies, WriterLease, Outage];
    slow_a_leader_that_cannot_be_dialled_is_found: "lands", CallBacksUnasked, 8, [Wall];
    slow_a_shard_that_stops_its_node_is_found: "starts", ShardStopsNode, 19, [Unopened];
    slow_a_blocked_file_that_delays_others_is_found: "lands", SmallFilesQueued, 6, [SmallFiles, Blocked];
    slow_a_move_that_keeps_its_slot_is_found: "copies", SlotsHeld, 1737, [Copies, Outage];
    slow_a_pin_that_delays_other_shards_is_found: "copies", PinStopsShards, 793, [Copies, ReaderPin, Drain];
    slow_a_vote_that_waits_for_a_lost_file_is_found: "voters", LostFileAwaited, 541, [LostDisk, LostFiles];
    slow_a_problem_that_no_node_reports_is_found: "problems", ProblemsHidden, 3, [Blocked];
    slow_a_read_without_a_barrier_is_found: "linearizable", BarrierSkipped, 5, [Conditions, Partition];
    slow_a_repeated_swap_that_fails_is_found: "linearizable", ReceiptIgnored, 157, [Conditions, Kill];
    slow_a_manifest_that_ignores_its_fence_is_found: "one_writer", FenceIgnored, 64, [WriterLease, Partition];
    slow_a_compactor_that_writes_through_the_queue_is_found:
        "one_writer", QueueUnleased, 362, [WriterLease, CompactorLease, Queue];
    slow_a_node_that_joins_with_a_loss_is_found: "recovered", JoinsWithLoss, 16, [RecoverCluster];
    slow_old_holders_that_take_writes_are_found: "recovered", GenerationUnconfirmed, 5, [Copies, RecoverShard];
    slow_a_false_acknowledgement_after_a_cut_is_found:
        "acknowledged_records", TailCutUncounted, 21_669, [Growing, Cut, Race, Partition];
    slow_a_lost_folder_that_still_promises_is_found:
        "acknowledged_records", TailFolderTrusted, 491, [Growing, LostFolder];
    slow_a_writer_that_begins_without_promises_is_found:
        "acknowledged_records", TailUnpromised, 2228, [Growing, Kill, Race];
    slow_an_acknowledgement_to_an_earlier_writer_is_found:
        "late_acknowledgement", TailAcknowledgedAlone, 1004, [Growing, Partition, Race];
    slow_a_seal_of_an_earlier_writer_is_found: "seals", TailSealUnfenced, 2298, [Growing, Seal, Race, Partition];
    slow_voters_that_change_without_a_growing_file_are_found:
        "voters", TailVotersUnasked, 2881, [Copies, Growing, Drain, Abandon];
    slow_a_learner_that_leaves_with_a_growing_file_is_found:
        "voters", TailLearnerDropped, 194_978, [Copies, Growing, Log, Sleep, LostFolder, HandOver, CutAfterOpening];
    slow_a_growing_file_that_no_leader_completes_is_found: "voters", TailUncompleted, 92, [Growing, LostDisk];
    slow_a_copy_of_an_ended_file_is_found: "ended_copies", TailEndIgnored, 48, [Growing, Remove];
    slow_bytes_of_a_removed_file_in_the_next_one_are_found: "ended_records", TailFileLeft, 152, [Growing, Remove];
    slow_a_follower_that_takes_itself_for_current_is_found: "journal", LogEndUnasked, 13, [WriterLease, Journal];
    slow_a_replica_that_passes_over_a_command_is_found: "manifest_agreement", CommandPassed, 3, [];
    slow_an_entry_that_is_installed_before_it_landed_is_found: "watermark_order", InstalledEarly, 1, [];
    slow_a_start_that_forgets_what_is_missing_is_found: "problems", MissingForgotten, 22, [Kill];
    slow_a_vote_that_a_restart_forgets_is_found: "one_leader", VoteForgotten, 11, [Kill];
    slow_a_cut_without_a_second_look_is_found: "opens", CutLookedOnce, 3, [Markers, HandOver];
    slow_a_cut_that_no_majority_has_is_found: "confirmed", CutHeadEarly, 143, [Markers, SlowLink];
    slow_a_marker_that_lands_before_its_data_is_found: "opens", CutMarkersFirst, 9, [Markers];
    slow_a_cut_that_lands_without_a_flush_is_found: "opens", CutUnflushed, 9, [Markers, PowerCut];
    slow_a_hand_over_that_loses_commits_is_found: "confirmed", CutHandedEarly, 81, [Markers, HandOver];
    slow_a_table_that_is_spliced_with_a_former_one_is_found: "opens", CutSpliced, 26, [Markers];
    slow_a_gap_in_the_logs_of_a_replica_is_found: "opens", CutLogGap, 97, [Markers];
    slow_a_kept_cut_that_loses_its_files_is_found: "kept_cuts", KeptCutCollected, 3, [Markers];
    slow_a_name_that_comes_before_its_bytes_is_found: "named_bytes", ObjectNamedEarly, 248, [Objects, SlowLink];
    slow_a_source_that_goes_before_its_renamed_file_has_landed_is_found:
        "named_bytes", ObjectSourceDropped, 458, [Objects, SlowDisk];
    slow_a_draft_without_a_flush_is_found:
        "named_bytes", DraftUnflushed, 11, [Objects, Streams];
    slow_a_draft_without_a_durable_name_is_found:
        "named_bytes", DraftNameUnflushed, 11, [Objects, Streams];
    slow_a_draft_whose_flush_has_failed_is_found:
        "named_bytes", DraftFlushErrorIgnored, 255, [Objects, Ambush, FailingDisk];
    slow_a_draft_that_goes_with_its_stream_is_found:
        "named_bytes", DraftDroppedUnswept, 11, [Objects, Ambush, Kill];
    slow_a_draft_that_goes_before_its_entry_is_applied_is_found:
        "named_bytes", DraftReleasedEarly, 84, [Objects, Ambush, SlowDisk];
    slow_a_draft_that_goes_at_a_start_is_found:
        "named_bytes", DraftsDroppedAtStart, 210, [Objects, Ambush, PowerCut];
    slow_a_draft_that_goes_before_its_object_lands_is_found:
        "named_bytes", AwaitedDraftDropped, 11, [Objects, Ambush, SlowDisk];
    slow_a_confirmation_of_former_voters_is_found:
        "floor", FloorIgnoresVoters, 33, [Objects, Vote];
    slow_an_attempt_after_its_call_is_found:
        "linearizable", LaterAttemptIgnored, 212, [Objects, Ambush, HandOver];
    slow_a_leader_that_trusts_its_own_clock_is_found:
        "dates", OwnClockTrusted, 387, [WrongClock, Kill];
    slow_an_object_whose_time_falls_is_found:
        "object_times", ObjectTimeFalls, 228, [Objects, Ambush, HandOver];
    slow_a_part_that_stays_is_found:
        "leftovers", PartsKept, 11, [Objects, Uploads];
    slow_a_part_without_its_upload_is_found:
        "uploads", UploadUnrequired, 66, [Objects, Uploads, HandOver];
    slow_a_get_without_a_barrier_is_found: "linearizable", BarrierSkipped, 29, [Objects, Partition];
    slow_a_batch_that_is_applied_twice_is_found: "linearizable", ReceiptIgnored, 234, [Objects, Kill];
    slow_a_range_with_bit_rot_is_found: "verified_reads", RangesUnverified, 13, [Store];
    slow_puts_that_take_the_last_block_are_found: "full_disks", ReserveIgnored, 13, [Store];
    slow_a_node_without_ballast_is_found: "full_disks", BallastUnused, 13, [Store];
    slow_a_deletion_with_a_task_for_each_key_is_found: "descriptors", RemovalsUnbounded, 13, [Store];
    slow_shards_for_buckets_that_change_are_found: "bucket_shards", BucketShardsReplaced, 9, [Buckets, SlowLink];
    slow_keys_that_no_leader_has_confirmed_are_found: "access_keys", KeysUnconfirmed, 118, [Buckets, Kill];
    slow_a_snapshot_that_outruns_the_notes_is_found:
        "bucket_ranges", NotesOutrun, 5642, [Trash, Buckets, Kill, Upgrade];
    slow_a_removal_without_its_note_is_found: "bucket_notes", NotesNeedFiles, 3233, [Trash, Buckets, Kill, Upgrade];
    slow_a_horizon_that_stays_behind_a_forgotten_version_is_found: "past", HorizonStays, 81, [Buckets, Kill];
    slow_a_tick_that_breaks_a_promise_is_found: "promise", PromiseIgnored, 118, [Buckets, Kill];
    slow_a_tick_that_passes_a_hold_is_found: "holds", HoldIgnored, 128, [Buckets, Kill];
    slow_a_hold_behind_the_horizon_is_found: "holds", HoldBeyondHorizon, 81, [Buckets, Kill];
    slow_a_replayed_entry_that_takes_newer_names_is_found: "a panic", NewerNamesTaken, 81, [Buckets, Kill];
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_seed_that_fails_is_reduced_to_the_items_that_it_needs() {
    let (items, broken) = ([SmallFiles, Conditions, SlowLink, Kill], Broken::VoteForgotten);
    let fails = |seed| plan_with(seed, &items).filter(|plan| play(seed, plan.clone()).1.is_err());
    let (seed, plan) = with(broken, || search("a failure", 157, 1..=SEEDS, fails));
    assert_eq!(with(broken, || reduce(seed, plan, "one_leader")).to_string(), "Kill");
}
