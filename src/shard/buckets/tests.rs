//! Tests of the pure rules: charges, budgets, the surplus and the promise.

use std::collections::{BTreeMap, BTreeSet};

use super::budget::{Budget, Disk, Told};
use super::promise::{FirmPast, PastLimit};
use super::surplus::{surplus, yielding};
use super::table::{Table, VERSION_BYTES, below};
use crate::base::buckets::BUCKET_RECORDS;
use crate::base::ids::{Nanos, NodeId};
use crate::base::limits::ENTRIES_MAX;
use crate::base::problems::Severity;
use crate::base::wire::chance::Chance;
use crate::state::manifest::{Ages, State, TestLog};
use crate::store::segment::{PastUse, TrashRules};
use crate::uring::{Room, Space};

const MIB: u64 = 1 << 20;

fn affording(bytes: u64) -> Budget {
    let affords = Room { bytes, inodes: u64::MAX };
    Budget { keep: Nanos::from_secs(100), affords, fits: u64::MAX, ..Budget::default() }
}

fn agreed_bytes(told: [Told; 3], yielding: u64) -> Option<u64> {
    let voters = [BTreeSet::from([0, 1, 2].map(NodeId))];
    let agreed = Budget::agreed(&voters, Room::of_bytes(yielding), |node| told[node.0 as usize]);
    agreed.map(|budget| budget.affords.bytes)
}

/// Returns the budget on a disk of 1,000 MiB with so many free ones.
fn budget_on(free: u64, own: PastUse, others: &[PastUse]) -> Budget {
    let rules = TrashRules::default();
    let disk =
        Disk { rules: &rules, own, others, wanted: Room::default(), stored: Room::default(), below_peak: 7 };
    disk.budget(Some(Space { total: 1000 * MIB, available: free * MIB, inodes: 0, free_inodes: 0 }))
}

fn yields(mib: u64) -> PastUse {
    PastUse { yielding: Room::of_bytes(mib * MIB), ..PastUse::default() }
}

fn charges_by_walk(state: &State) -> BTreeMap<String, Room> {
    let mut live = BTreeSet::new();
    for (bucket, _) in below(state, BUCKET_RECORDS) {
        live.extend(below(state, &format!("{bucket}/")).map(|(_, key)| key.root));
    }
    let charge = |bucket: &str| {
        let own = state.kept(bucket, None).filter(|version| !live.contains(&version.root));
        let contents =
            BTreeMap::from_iter(own.map(|version| (version.root, Room::of_file(version.bytes).bytes)));
        let inodes = state.kept(bucket, None).count() as u64;
        (bucket.to_owned(), Room { bytes: contents.values().sum::<u64>() + inodes * VERSION_BYTES, inodes })
    };
    state.buckets_with_past().map(charge).collect()
}

#[test]
fn sizes_and_charges_after_any_changes_are_those_that_a_walk_finds_and_a_tick_meets_its_budget() {
    let paths =
        ["a/1", "a/2", "a/b/3", "ab/1", "b/1", "b/2", "c", ".ringway-buckets/a", ".ringway-buckets/b"];
    let mut cut = 0;
    for seed in 0..20 {
        let mut chance = Chance(seed);
        let mut log = TestLog::new(true);
        let mut table = Table::default();
        for round in 1..200 {
            let budget = (round % 20 == 0).then(|| affording(chance.below(100_000)));
            let effect = match budget {
                Some(budget) => log.tick(1, surplus(&log.state, &table, Some(budget), None).forget),
                None => log.batch(Vec::from_iter((0..=chance.below(3)).map(|_| {
                    let path = paths[chance.below(9) as usize];
                    if chance.below(4) == 0 {
                        TestLog::delete(path)
                    } else {
                        TestLog::put(path, chance.below(12) as u8)
                    }
                }))),
            };
            table.apply(&effect.changes, &log.state, false);
            let walked = Table::of(&log.state);
            assert_eq!((&table.sizes, table.stored), (&walked.sizes, walked.stored), "seed {seed}");
            let charges =
                BTreeMap::from_iter(table.pasts.iter().map(|(name, past)| (name.to_string(), *past)));
            assert_eq!(charges, charges_by_walk(&log.state), "seed {seed}");
            if let Some(budget) = budget {
                assert!(yielding(&log.state, &table).bytes <= budget.affords.bytes, "seed {seed}");
                cut += effect.changes.went().count();
            }
        }
    }
    assert!(cut > 500, "{cut}");
}

#[test]
fn the_largest_past_gives_way_first_and_a_promised_or_held_one_only_to_its_time() {
    let mut log = TestLog::new(true);
    let buckets = ["busy", "held", "promised", "quiet"];
    log.batch(buckets.map(TestLog::create).into_iter().chain([TestLog::set_keep("promised", Some(200))]));
    log.hold("held", log.state.applied());
    for content in 100..110 {
        let written = buckets.iter().filter(|bucket| content < 102 || **bucket != "quiet");
        log.batch(written.map(|bucket| TestLog::put(&format!("{bucket}/key"), content)));
    }
    let mut tick = |budget: Option<Budget>, seconds: u64, has_time: bool| {
        log.tick(seconds, Vec::new());
        let ages = has_time.then(|| Ages { now: log.now, ran: log.state.last_tick().1 });
        let forget = surplus(&log.state, &Table::of(&log.state), budget, ages).forget;
        log.tick(0, forget);
        buckets.map(|bucket| log.state.kept(bucket, None).count())
    };
    assert_eq!(tick(None, 0, true), [9, 9, 9, 1]);
    assert_eq!(tick(Some(affording(350 << 10)), 0, true), [2, 9, 9, 1]);
    assert_eq!(tick(Some(affording(MIB)), 101, false), [2, 9, 9, 1], "nothing ages without an agreed time");
    assert_eq!(tick(Some(affording(MIB)), 0, true), [0, 9, 9, 0]);
    assert_eq!(tick(Some(affording(0)), 100, true), [0, 9, 0, 0]);
}

#[test]
fn a_majority_decides_the_budget_and_the_smallest_disk_limits_it() {
    let [full, little, much] = [0, 5, 9].map(|bytes| Told::Budget(affording(bytes)));
    assert_eq!(agreed_bytes([full, little, much], 0), Some(5));
    assert_eq!(agreed_bytes([full, Told::NotYet, much], 0), Some(9));
    assert_eq!(agreed_bytes([full, Told::Silent, much], 0), Some(0));
    assert_eq!(agreed_bytes([little, Told::Silent, much], 0), Some(5));
    assert_eq!(agreed_bytes([full, Told::Silent, Told::Silent], 0), None);
    assert_eq!(agreed_bytes([Told::Budget(Budget { fits: 3, ..affording(0) }), much, much], 0), Some(3));
}

/// A deletion turns live bytes into a past, and takes no room. The budgets from before it would have that past cut.
#[test]
fn a_budget_does_not_judge_versions_that_its_holder_has_not_seen() {
    let told = Told::Budget(Budget { seen: Room::of_bytes(4), ..affording(5) });
    assert_eq!([3, 4, 50].map(|yielding| agreed_bytes([told; 3], yielding)), [Some(5), Some(5), Some(51)]);
}

#[test]
fn a_holder_affords_a_tenth_of_its_disk_while_another_tenth_is_free() {
    let mib = |free, own, others: &[PastUse]| budget_on(free, own, others).affords.bytes / MIB;
    assert_eq!([mib(500, yields(0), &[]), mib(90, yields(60), &[]), mib(10, yields(60), &[])], [100, 50, 0]);
    assert_eq!([mib(500, yields(90), &[yields(20)]), mib(500, yields(90), &[yields(80)])], [80, 50]);
    let leaving = PastUse { leaving: Room::of_bytes(10 * MIB), ..yields(50) };
    assert_eq!(mib(90, leaving, &[]), 50, "files that are going count as free");
    assert_eq!(budget_on(500, yields(0), &[]).affords.inodes, 1_000_007);
}

#[test]
fn only_the_own_bytes_of_a_disk_limit_what_fits() {
    let fits =
        |free, firm: u64| budget_on(free, PastUse { firm_bytes: firm * MIB, ..yields(0) }, &[]).fits / MIB;
    assert_eq!([fits(0, 100), fits(0, 870), fits(400, 5000)], [800, 30, 300]);
}

#[test]
fn a_promised_past_has_a_notice_before_it_refuses_its_bucket_and_leaves_room_to_the_others() {
    let capacity = Room { bytes: 1000 * MIB, inodes: u64::MAX };
    let budget = Some(Budget { capacity, margin: Room::of_bytes(100 * MIB), ..affording(0) });
    let past = |mib: u64, others: u64| FirmPast {
        charge: Room { bytes: mib * MIB, inodes: mib },
        is_promised: true,
        below_quota: None,
        stored: Room::of_bytes((mib + others) * MIB),
        firm_entries: mib,
        budget,
    };
    let judged = |past: FirmPast| (past.refusal(), past.problem("a", None).map(|problem| problem.severity));
    assert_eq!(judged(past(700, 0)), (None, None));
    assert_eq!(judged(past(730, 0)), (None, Some(Severity::Notice)));
    assert_eq!(judged(past(900, 0)), (Some(PastLimit::Disks), Some(Severity::Degraded)));
    assert_eq!(judged(past(10, 970)), (None, None));
    assert_eq!(
        judged(FirmPast { below_quota: Some(12 * MIB), ..past(10, 0) }),
        (None, Some(Severity::Notice))
    );
    let crowded = FirmPast { firm_entries: ENTRIES_MAX as u64 - 10, ..past(10, 0) };
    assert_eq!(crowded.refusal(), Some(PastLimit::Entries));
}
