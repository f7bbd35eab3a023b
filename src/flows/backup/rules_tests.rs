//! Properties of the rules of pruning, over seeded histories of a directory.

use super::document::{name_of, time_of};
use super::rules::{Candidate, Keep, Part, PartState, Verdict, verdicts};

const DAY: i64 = 24 * 60 * 60;
const SHARDS: u32 = 3;

struct Chance(u64);

impl Chance {
    fn below(&mut self, end: u32) -> u32 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as u32 % end
    }

    /// Returns a backup of some shards, by a clock that shows anything.
    fn backup(&mut self) -> Candidate {
        let states = [PartState::Stale, PartState::Lacking, PartState::Whole];
        let first = self.below(SHARDS);
        let shards: Vec<u32> = (0..SHARDS).filter(|shard| *shard == first || self.below(4) > 0).collect();
        let part = |shard| {
            let state = states[self.below(9).min(2) as usize];
            let lacks = if state == PartState::Lacking { 1 + self.below(3) as usize } else { 0 };
            Part { shard, state, has_files: self.below(3) > 0, lacks }
        };
        let parts: Vec<Part> = shards.into_iter().map(part).collect();
        let is_complete = parts.iter().all(|part| part.state == PartState::Whole) && self.below(5) > 0;
        Candidate { time: i64::from(self.below(30)) * DAY, is_complete, parts }
    }
}

fn full(time: i64) -> Candidate {
    let part = |shard| Part { shard, state: PartState::Whole, has_files: true, lacks: 0 };
    Candidate { time, is_complete: true, parts: (0..SHARDS).map(part).collect() }
}

fn pruned(backups: &[Candidate], keep: Keep) -> Vec<Candidate> {
    let judged = backups.iter().zip(verdicts(backups, keep));
    judged.filter(|(_, verdict)| *verdict != Verdict::Goes).map(|(backup, _)| backup.clone()).collect()
}

/// Says the rules again, for one pair of backups.
fn replacement<'a>(newer: &'a Candidate, older: &Candidate, part: &Part) -> Option<&'a Part> {
    let new = newer.parts.iter().find(|new| new.shard == part.shard)?;
    let is_as_good = match new.state {
        PartState::Whole => newer.is_complete || !older.is_complete,
        PartState::Lacking => part.state != PartState::Whole,
        PartState::Stale => false,
    };
    is_as_good.then_some(new)
}

#[test]
fn a_backup_goes_exactly_if_enough_newer_ones_that_stay_replace_each_of_its_shards() {
    let mut gone = 0;
    for seed in 0..500 {
        let mut chance = Chance(seed);
        let mut backups = Vec::new();
        for _ in 0..25 {
            backups.push(chance.backup());
            let keep =
                Keep { count: Some(chance.below(4)), days: Some(chance.below(9)).filter(|days| *days < 4) };
            let all = verdicts(&backups, keep);
            assert_eq!(all.last(), Some(&Verdict::Stays), "seed {seed}: the backup just made");
            for (at, older) in backups.iter().enumerate() {
                let staying = || {
                    backups.iter().zip(&all).skip(at + 1).filter(|(_, verdict)| **verdict != Verdict::Goes)
                };
                let is_replaced = |count: u32| {
                    older.parts.iter().all(|part| {
                        let new: Vec<_> =
                            staying().filter_map(|(newer, _)| replacement(newer, older, part)).collect();
                        new.len() >= count as usize
                            && new.iter().any(|new| new.lacks <= part.lacks)
                            && (!part.has_files || new.iter().any(|new| new.has_files))
                    })
                };
                let goes = all[at] == Verdict::Goes;
                let count = keep.count.unwrap_or(0).max(1);
                assert!(goes || !is_replaced(count), "seed {seed}: {at} stays in {backups:?}");
                assert!(
                    !goes || is_replaced(keep.days.map_or(count, |_| 1)),
                    "seed {seed}: {at} goes in {backups:?}"
                );
                gone += u32::from(goes);
            }
            backups = pruned(&backups, keep);
        }
    }
    assert!(gone > 5000, "only {gone} backups went");
}

/// One lost file makes every backup incomplete. An interrupted run then replaced the one that lacked only that.
#[test]
fn a_backup_that_lacks_many_files_replaces_none_that_lacks_one() {
    let lacking = |lacks| {
        let parts = vec![Part { shard: 0, state: PartState::Lacking, has_files: true, lacks }];
        Candidate { time: 0, is_complete: false, parts }
    };
    let keep = Keep { count: Some(1), days: None };
    let judged = verdicts(&[lacking(1), lacking(999), lacking(999)], keep);
    assert_eq!(judged, [Verdict::NewerIncomplete, Verdict::Goes, Verdict::Stays]);
    assert_eq!(verdicts(&[lacking(1), lacking(1)], keep), [Verdict::Goes, Verdict::Stays]);
}

#[test]
fn without_days_to_keep_the_clock_decides_nothing_and_without_any_rule_nothing_goes() {
    for seed in 0..200 {
        let mut chance = Chance(seed);
        let backups: Vec<Candidate> = (0..12).map(|_| chance.backup()).collect();
        let timeless: Vec<Candidate> =
            backups.iter().map(|one| Candidate { time: 0, ..one.clone() }).collect();
        let keep = Keep { count: Some(1 + chance.below(3)), days: None };
        assert_eq!(verdicts(&backups, keep), verdicts(&timeless, keep), "seed {seed}");
        assert_eq!(verdicts(&backups, Keep::default()), [Verdict::Stays; 12], "seed {seed}");
    }
}

#[test]
fn a_jump_of_the_clock_ages_no_backup_and_old_ones_go_all_the_same() {
    let keep = Keep { count: None, days: Some(7) };
    for seed in 0..300 {
        let mut chance = Chance(seed);
        let from = chance.below(20);
        let lasts = 1 + chance.below(30);
        let jump = i64::from(chance.below(8000)) - 4000;
        let mut backups = Vec::new();
        for day in 0..80 {
            let wrong = if (from..from + lasts).contains(&day) { jump } else { 0 };
            backups.push((day, full((i64::from(day) + wrong) * DAY)));
            let all = verdicts(&backups.iter().map(|(_, one)| one.clone()).collect::<Vec<_>>(), keep);
            let mut all = all.into_iter();
            backups.retain(|(made, _)| {
                let goes = all.next() == Some(Verdict::Goes);
                assert!(!goes || day - made > 7, "seed {seed}: day {day} removes day {made}");
                !goes
            });
        }
        // Backups from a time that is still to come stay.
        assert!(
            backups.len() <= 9 + if jump > 0 { (from + lasts) as usize } else { 0 },
            "seed {seed}: {backups:?}"
        );
    }
}

#[test]
fn a_name_has_a_time_only_if_a_backup_may_have_written_it() {
    let mut chance = Chance(1);
    for _ in 0..1000 {
        let seconds = i64::from(chance.below(u32::MAX)) * 3;
        let name = name_of(time::UtcDateTime::from_unix_timestamp(seconds).expect("in range"));
        assert_eq!((time_of(&name), time_of(&format!("{name}-17"))), (Some(seconds), Some(seconds)));
        assert_eq!((time_of(&format!("{name} (copy)")), time_of(&format!("._{name}"))), (None, None));
        let at = chance.below(16) as usize;
        let mut other = name.clone();
        other.replace_range(at..=at, ["é", "+", " ", ""][chance.below(4) as usize]);
        assert_eq!(time_of(&other), None, "{other}");
    }
}
