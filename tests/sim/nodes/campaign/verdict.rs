//! Tests of the campaign, and the reduction of a seed that fails.

use std::env;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::thread;
use std::time::Instant;

use support::seeds::Seeds;

use crate::nodes::checks::Found;
use crate::nodes::seeds;
use crate::nodes::tails::found;
use crate::simulator::twice;

use super::pairs::Table;
use super::plan::{ALL, Item, Plan, pair_count, pair_of};
use super::run::Run;

/// Number of seeds of which the quick tier and CI run some.
const SEEDS: u64 = 64;
/// Most further seeds for a pair whose cell is empty.
const RETRIES: u32 = 8;

/// Plays a plan. A panic counts as a violation.
pub fn play(seed: u64, plan: Plan) -> (Run, Result<(), Found>) {
    let mut run = Run::new(seed, plan);
    let played = catch_unwind(AssertUnwindSafe(|| run.play()));
    (run, played.unwrap_or_else(|_| Err(found("a panic", "see above".to_owned()))))
}

/// Plays a seed that has found a fault. The journal would change its run.
fn replay(seed: u64) -> Result<(), Found> {
    play(seed, Plan::drawn(seed).only(|item| item != Item::Journal)).1
}

/// Returns a plan from which no single item can be left out without the checker falling silent.
pub fn reduce(seed: u64, mut plan: Plan, checker: &str) -> Plan {
    loop {
        let before = plan.items.len();
        // The events go before the features that they need.
        for item in plan.items.clone().into_iter().rev() {
            let less = plan.only(|other| other != item);
            if less.items != plan.items
                && play(seed, less.clone()).1.is_err_and(|found| found.checker == checker)
            {
                plan = less;
            }
        }
        if plan.items.len() == before {
            return plan;
        }
    }
}

/// Returns the items that an environment variable names.
pub fn items_of(variable: &str) -> Option<Vec<Item>> {
    let names = env::var(variable).ok().filter(|names| names != "all")?;
    let item = |name: &str| ALL.iter().copied().find(|item| format!("{item:?}") == name);
    let known =
        |name| item(name).unwrap_or_else(|| panic!("{variable} has {name:?}: give all, or some of {ALL:?}"));
    Some(names.split(',').filter(|name| !name.is_empty()).map(known).collect())
}

/// Runs the seeds. A seed that fails is reduced, unless the variable `ONLY` has chosen its items.
fn campaign(all: Seeds, table: &Mutex<Table>) {
    let (only, with) = (items_of("ONLY"), items_of("WITH").unwrap_or_default());
    seeds::campaign(all.clone(), |seed| {
        let plan = Plan::drawn(seed).only(|item| only.as_ref().is_none_or(|only| only.contains(&item)));
        if !with.iter().all(|item| plan.has(*item)) {
            return Ok(());
        }
        let (begun, (run, played)) = (Instant::now(), play(seed, plan.clone()));
        eprintln!(
            "seed {seed}, {} s simulated in {:.1?}: {plan}",
            run.now().0 / 1_000_000_000,
            begun.elapsed()
        );
        table.lock().expect("no panic has the table").add(&run.overlaps);
        drop(run);
        played.map_err(|mut found| {
            if env::var_os("ONLY").is_none() {
                let reduced = reduce(seed, plan, found.checker);
                found.what += &format!("\nreduced: ONLY={reduced} {}", all.replay_command(seed));
            }
            found
        })
    });
}

/// Runs the seeds side by side. Returns whether all of them pass.
fn on_all_cores(all: &Seeds, table: &Mutex<Table>) -> bool {
    let parts = thread::available_parallelism().map_or(1, |count| count.get() as u64);
    thread::scope(|scope| {
        let shares = (0..parts).map(|part| all.clone().part(part, parts));
        let shares = shares.filter(|seeds| !seeds.selected().is_empty());
        let threads: Vec<_> = shares.map(|seeds| scope.spawn(move || campaign(seeds, table))).collect();
        threads.into_iter().filter_map(|thread| thread.join().err()).count() == 0
    })
}

#[test]
fn every_promise_holds_whatever_the_seed_draws_first_half() {
    campaign(Seeds::two_of(1..=SEEDS).part(0, 2), &Mutex::new(Table::new()));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_every_promise_holds_whatever_the_seed_draws_second_half() {
    campaign(Seeds::two_of(1..=SEEDS).part(1, 2), &Mutex::new(Table::new()));
}

/// The seeds of the quick tier draw no objects.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_objects_keep_their_promises_through_kills() {
    let plan = Plan::drawn(11).only(|item| [Item::Objects, Item::Kill].contains(&item));
    assert_eq!(plan.to_string(), "Objects,Kill");
    assert_eq!(play(11, plan).1, Ok(()));
}

/// Placement moves the shard away from a full disk. The node there deleted one file in each attempt, because its
/// inventory had no room for the record of that.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_full_node_deletes_its_copy_of_a_shard_that_has_moved() {
    let plan = Plan::drawn(910_163).only(|item| [Item::Copies, Item::Store].contains(&item));
    assert_eq!(plan.to_string(), "Copies,Store");
    assert_eq!(play(910_163, plan).1, Ok(()));
}

/// A node is killed while it lands a key, and gets a snapshot without that key. The staged file stayed for good.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_staged_file_goes_after_a_snapshot_without_its_segment() {
    let plan = Plan::drawn(269).only(|item| [Item::Buckets, Item::Kill].contains(&item));
    assert_eq!(plan.to_string(), "Buckets,Kill");
    assert_eq!(play(269, plan).1, Ok(()));
}

/// A node lacks descriptors for a moment. The restore ended for good, although a retry succeeds.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_restore_goes_on_after_a_lack_of_descriptors() {
    let plan = Plan::drawn(53);
    assert!(plan.has(Item::Restores) && plan.has(Item::Shortage));
    assert_eq!(play(53, plan).1, Ok(()));
}

/// A kill had left landings without their records, and the full disk took none. Their files stayed after a move.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_a_node_that_gives_a_shard_up_deletes_the_files_of_unfinished_landings() {
    assert_eq!(replay(227), Ok(()));
}

/// A durable reader gets a gap, because the survivor of a recovery lacks bytes that no engine was told of.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_a_durable_reader_goes_back_after_a_recovery_without_its_majority() {
    assert_eq!(replay(1_221_075), Ok(()));
}

/// A node whose groups had just opened again started an engine on an outdated cut, under a lease that had moved.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_no_engine_starts_on_a_cut_that_the_next_writer_has_replaced() {
    assert_eq!(replay(810_181), Ok(()));
}

/// A sealed file had landed without its record, and was deleted. The next growing file of that name began with it.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_growing_file_does_not_begin_with_a_deleted_one_that_has_landed_without_a_record() {
    assert_eq!(replay(830_233), Ok(()));
}

/// A damaged version stayed for good on a node that gave its shard up, and no erasure reached it.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_a_damaged_version_leaves_a_node_that_gives_its_shard_up() {
    assert_eq!(replay(830_045), Ok(()));
}

/// The empty folders of the objects stayed on a node that had an engine, and gave the shard up.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_objects_take_their_folders_from_a_node_that_gives_their_shard_up() {
    assert_eq!(replay(910_057), Ok(()));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_every_pair_of_features_faults_and_commands_overlaps() {
    let all = Seeds::all_of(SEEDS + 1..=SEEDS + pair_count());
    let (table, mut next) = (Mutex::new(Table::new()), all.selected().last().map_or(0, |last| last + 1));
    let mut is_passed = on_all_cores(&all, &table);
    let empty_cells = || table.lock().expect("no panic has the table").empty_cells();
    let is_complete = all.is_complete() && items_of("WITH").is_none();
    // The two events of a seed may miss each other, for example if a command is refused at once.
    for _ in (0..RETRIES).filter(|_| is_complete) {
        let (empty, later) = (empty_cells(), next..next + pair_count());
        let is_due = |(one, other)| empty.contains(&(one, other)) || empty.contains(&(other, one));
        is_passed &= on_all_cores(&Seeds::recorded(later.filter(|seed| is_due(pair_of(*seed)))), &table);
        next += pair_count();
    }
    if is_complete {
        eprintln!(
            "runs in which two items have overlapped:\n{}",
            table.lock().expect("no panic has the table")
        );
        assert_eq!(empty_cells(), [], "these pairs have never overlapped");
    }
    assert!(is_passed, "some seeds fail");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_same_seed_gives_the_same_run() {
    for seed in Seeds::one_of([2, 5, 9, 11]) {
        // A failing seed must be reproducible too.
        let plan = Plan::drawn(seed);
        twice(seed, |seed| play(seed, plan.only(|item| item != Item::Restores)).0.cluster.digest());
        if plan.has(Item::Restores) {
            // The kernel draws the tokens of a restore's batches, so their bytes differ. The next number of the
            // simulator shows that both runs have made the same draws.
            twice(seed, |seed| play(seed, plan.clone()).0.draw(u64::MAX));
        }
    }
}
