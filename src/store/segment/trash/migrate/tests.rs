//! Tests the ranges of complete notes, their frames, and the order in which buckets give way.

use std::collections::{BTreeMap, BTreeSet};

use super::history::{History, Sources};
use crate::base::buckets::{Life, NotedRange, Stamp};
use crate::base::ids::{Nanos, ShardId, UnixNanos};
use crate::store::segment::trash::frames::Stored;
use crate::store::segment::trash::index::{Table, TrashIndex, TrashState};
use crate::store::segment::trash::index_tests::{note, numbers};
use crate::store::segment::trash::note::{Past, TrashCause, TrashNote};
use crate::store::segment::trash::rules::TrashRules;
use crate::store::segment::trash::surplus::{Lack, fair_share};
use crate::uring::{Room, Space};

const ERA: u64 = 7;
const SHARD: ShardId = ShardId(0);
const HOUR: u64 = 3600 * Nanos::SECOND.0;

fn stamp(index: u64) -> Stamp {
    Stamp { index, time: index * 10 }
}

/// Returns the note of a version of one block, which the entry at this index has replaced.
fn version(bucket: &str, index: u64) -> TrashNote {
    let life = Life { era: ERA, began: 1, ended: stamp(index) };
    TrashNote {
        path: format!("{bucket}/key").into(),
        cause: TrashCause::Replaced,
        at: UnixNanos(index),
        bytes: 4096,
        past: Past::Dated(life),
        ..note(index, &mut numbers(index))
    }
}

/// Returns a trash with 5 old versions of the bucket `few`, and 100 newer ones of `many`.
fn filled(rules: TrashRules, space: Option<Space>, keeps: &[(&str, u64)]) -> TrashIndex {
    let index = TrashIndex::new(rules);
    let mut table = index.lock();
    table.clock.advance(UnixNanos(0), Nanos(0));
    table.add_device(1, "/", space);
    table.add_bin(SHARD, "/", 1);
    let history = &mut table.bins.get_mut(&SHARD).expect("added").history;
    history.cover(ERA, stamp(0), 105);
    history.set_keeps(ERA, 105, &keeps.iter().copied().collect());
    (1..=105)
        .for_each(|at| table.put(SHARD, version(if at <= 5 { "few" } else { "many" }, at), TrashState::Kept));
    drop(table);
    index
}

/// Shrinks a trash. Returns the files of `few` and of `many`.
fn shrunk(index: &TrashIndex, mut lack: Lack, now: u64) -> [u64; 2] {
    shrunk_at(index, &mut lack, UnixNanos(now), Nanos(now))
}

/// Shrinks a trash as `shrunk` does, when the two clocks have these readings.
fn shrunk_at(index: &TrashIndex, lack: &mut Lack, wall: UnixNanos, now: Nanos) -> [u64; 2] {
    {
        let Table { bins, clock, .. } = &mut *index.lock();
        clock.advance(wall, now);
        bins.get_mut(&SHARD).expect("added").history.end_holds(clock);
    }
    while Table::take_surplus(&mut index.lock(), 1, lack, wall).is_some() {}
    let buckets = index.buckets(SHARD);
    ["few", "many"].map(|name| buckets.iter().find(|one| one.bucket == name).map_or(0, |one| one.room.inodes))
}

/// Begins a restore of `many` to the time of an entry. Its last hold comes after an hour.
fn restore_many(index: &TrashIndex, entry: u64) {
    hold(index, "many", "many", 25 * HOUR);
    let sources = Sources { since: UnixNanos(entry), held_at: UnixNanos(HOUR) };
    index.lock().bins.get_mut(&SHARD).expect("added").history.set_sources("many", "many", sources);
}

fn hold(index: &TrashIndex, bucket: &str, target: &str, until: u64) {
    index.lock().bins.get_mut(&SHARD).expect("added").history.hold(bucket, target, until);
}

#[test]
fn the_ranges_have_exactly_the_entries_that_were_applied_through_restarts_and_snapshots() {
    for seed in 0..300 {
        let mut below = numbers(seed);
        let mut history = History::default();
        let mut applied = BTreeSet::new();
        let mut index = 0;
        for _ in 0..200 {
            match below(30) {
                0 => index = below(index + 1),
                1 => index += below(20),
                _ => {}
            }
            index += 1;
            history.cover(ERA, stamp(index - 1), index);
            applied.insert(index);
        }
        let ranges = &history.noted.ranges;
        assert!(ranges.is_sorted_by(|one, next| one.to < next.from.index), "seed {seed}");
        assert!(ranges.iter().flat_map(|range| range.from.index + 1..=range.to).eq(applied), "seed {seed}");
        history.cover(ERA + 1, stamp(3), 4);
        assert_eq!(
            history.noted.ranges,
            [NotedRange { from: stamp(3), to: 4 }],
            "another era has other entries"
        );
    }
}

#[test]
fn no_damage_to_the_file_leaves_a_range_that_lacks_a_note() {
    let mut history = History::default();
    let mut bytes = Vec::new();
    history.hold("few", "few", 9);
    history.rules("few").encode("few", &mut bytes);
    for index in 1..=4 {
        version("few", index).encode(&mut bytes);
        history.cover(ERA, stamp(index - 1), index);
        history.noted.encode(2 * index as usize, &mut bytes);
    }
    let whole = Stored::decode(&bytes);
    assert_eq!((whole.history.noted, whole.history.buckets), (history.noted, history.buckets));
    assert!(whole.notes.into_values().eq((1..=4).map(|index| version("few", index))));
    for at in 0..bytes.len() {
        let mut flipped = bytes.clone();
        flipped[at] ^= 1;
        assert!(Stored::decode(&flipped).has_damage);
        for stored in [Stored::decode(&flipped), Stored::decode(&bytes[..at])] {
            let noted = stored.history.noted.ranges.iter().flat_map(|range| range.from.index + 1..=range.to);
            assert!(
                noted.into_iter().all(|index| stored.notes.contains_key(&version("few", index).version)),
                "{at}"
            );
        }
    }
}

/// Regression test: once one bucket had filled the trash, the replaced versions of every other one went at once.
#[test]
fn the_largest_bucket_gives_way_first_to_every_limit_and_knows_how_far_it_still_reaches() {
    let few_inodes = Space { total: 1 << 40, available: 1 << 40, inodes: 200, free_inodes: 200 };
    for (rules, space) in [
        (TrashRules { max_bytes: 20 * 4096, ..TrashRules::default() }, None),
        (TrashRules { max_files: 20, ..TrashRules::default() }, None),
        (TrashRules::default(), Some(few_inodes)),
    ] {
        let index = filled(rules, space, &[]);
        assert_eq!(shrunk(&index, Lack::default(), HOUR), [5, 15]);
        let whole = Vec::from_iter(index.buckets(SHARD).into_iter().map(|bucket| bucket.whole[0].from));
        assert_eq!(whole, [stamp(0), stamp(90)]);
    }
}

#[test]
fn a_bucket_with_its_own_time_gives_way_only_to_writes_and_to_the_limit_of_files_and_says_so() {
    let week = [("many", 7 * 86_400)];
    let index = filled(TrashRules { max_bytes: 20 * 4096, ..TrashRules::default() }, None, &week);
    assert_eq!(shrunk(&index, Lack::default(), HOUR), [5, 100]);
    assert_eq!(
        shrunk(&index, Lack { for_share: Room::of_bytes(1 << 30), ..Lack::default() }, HOUR),
        [0, 100]
    );
    assert_eq!(shrunk(&index, Lack::default(), 6 * 24 * HOUR), [0, 100]);
    assert!(index.problems(UnixNanos(6 * 24 * HOUR)).is_empty());
    let for_writes = Lack { for_writes: Room::of_bytes(10 * 4096), ..Lack::default() };
    assert_eq!(shrunk(&index, for_writes, 6 * 24 * HOUR), [0, 90]);
    assert!(
        index.problems(UnixNanos(6 * 24 * HOUR))[0]
            .message
            .contains("10 versions for the whole time of the bucket")
    );
    assert_eq!(shrunk(&index, Lack::default(), 8 * 24 * HOUR), [0, 0]);
    assert_eq!(index.ranges_of(SHARD, "many").1, [NotedRange { from: stamp(105), to: 105 }]);

    let index = filled(TrashRules { max_files: 50, ..TrashRules::default() }, None, &week);
    assert_eq!(shrunk(&index, Lack::default(), HOUR), [5, 45]);
    let index = filled(TrashRules::default(), None, &[("few", 0)]);
    assert_eq!(shrunk(&index, Lack::default(), HOUR), [0, 100]);
}

#[test]
fn a_restore_holds_versions_past_their_time_and_a_replay_brings_no_earlier_setting_back() {
    let index = filled(TrashRules::default(), None, &[("many", 7 * 86_400)]);
    hold(&index, "few", "few", 30 * HOUR);
    // The end of another restore from the bucket leaves this hold.
    [90 * HOUR, 0].into_iter().for_each(|until| hold(&index, "few", "other", until));
    index.lock().bins.get_mut(&SHARD).expect("added").history.set_keeps(
        ERA,
        3,
        &BTreeMap::from([("many", 0)]),
    );
    assert_eq!(shrunk(&index, Lack::default(), 29 * HOUR), [5, 100]);
    assert_eq!(shrunk(&index, Lack::default(), 31 * HOUR), [0, 100]);
}

/// Regression test: ages went by the wall clock, so a jump ahead ended versions and holds, and one back kept them.
#[test]
fn no_jump_of_the_clock_changes_the_time_of_a_version_or_of_a_hold() {
    let index = filled(TrashRules::default(), None, &[("few", 3600), ("many", 2 * 86_400)]);
    hold(&index, "few", "few", 24 * HOUR);
    let at = |wall: u64, now: u64| {
        shrunk_at(&index, &mut Lack::default(), UnixNanos(wall * HOUR), Nanos(now * HOUR))
    };
    // A node looks at its clocks all the time, so also just before each jump.
    assert_eq!([at(1, 1), at(9000, 1)], [[5, 100]; 2]);
    index.lock().put(
        SHARD,
        TrashNote { at: UnixNanos(9000 * HOUR), ..version("many", 106) },
        TrashState::Kept,
    );
    assert_eq!([at(9022, 23), at(500, 23), at(502, 25)], [[5, 101], [5, 101], [0, 101]]);
    index.lock().put(
        SHARD,
        TrashNote { at: UnixNanos(502 * HOUR), ..version("many", 107) },
        TrashState::Kept,
    );
    assert_eq!([at(524, 47), at(527, 50), at(551, 74)], [[0, 102], [0, 1], [0, 0]]);
}

/// Regression test: a stored hold had no target, so it outlasted the restore that was resumed and finished.
#[test]
fn after_a_start_the_end_of_a_restore_ends_its_own_hold_and_no_other() {
    for (before, is_held) in [(&["sea"][..], false), (&["pond"], true), (&["pond", "sea"], true)] {
        let mut history = History::default();
        before.iter().for_each(|target| history.hold("lake", target, 24 * HOUR));
        let mut bytes = Vec::new();
        history.rules("lake").encode("lake", &mut bytes);
        let mut history = Stored::decode(&bytes).history;
        [25 * HOUR, 0].into_iter().for_each(|until| history.hold("lake", "sea", until));
        assert_eq!(history.is_held(), is_held, "{before:?}");
    }
}

#[test]
fn a_snapshot_after_a_start_takes_no_time_from_a_note_that_a_range_rests_on() {
    let index = filled(TrashRules::default(), None, &[]);
    let mut table = index.lock();
    table.expect(SHARD, TrashNote { past: Past::Undated, ..version("few", 1) });
    assert_eq!(table.item(SHARD, version("few", 1).version), Some(&(version("few", 1), TrashState::Kept)));
}

#[test]
fn the_limit_of_files_spares_the_sources_of_a_restore_and_the_notes_of_a_quiet_bucket() {
    let rules = TrashRules { max_files: 100, ..TrashRules::default() };
    let index = filled(rules.clone(), None, &[]);
    restore_many(&index, 0);
    assert_eq!(shrunk(&index, Lack::default(), HOUR), [0, 100]);

    let index = filled(rules, None, &[]);
    index.lock().put(SHARD, version("few", 1), TrashState::Dropped);
    for at in 106..200 {
        index.lock().put(SHARD, version("many", at), TrashState::Kept);
        assert_eq!(shrunk(&index, Lack::default(), HOUR), [4, 96]);
    }
    assert_eq!(index.ranges_of(SHARD, "few").1[0].from, stamp(0));
    assert!(index.lock().bins[&SHARD].items.len() <= 100 + 100 / 8);
}

/// Regression test: a hold let a busy bucket expel all other files, for a day after an interruption too. And a bucket
/// that filled the trash had no room for any restore, because all of its versions counted as sources.
#[test]
fn only_the_sources_of_a_running_restore_take_the_place_of_other_files() {
    let rules = TrashRules { max_files: 100, ..TrashRules::default() };
    for (entry, now, files) in [(0, 3 * HOUR, [5, 95]), (96, HOUR, [5, 95]), (8, HOUR, [2, 98])] {
        let index = filled(rules.clone(), None, &[]);
        restore_many(&index, entry);
        assert_eq!(shrunk(&index, Lack::default(), now), files, "{entry}");
    }
    let index = filled(rules, None, &[]);
    restore_many(&index, 96);
    let room = index.lock().lasting_room(1, &Some((SHARD, "many".into())));
    assert_eq!(room.map(|room| room.inodes), Some(90));
}

#[test]
fn the_share_of_a_bucket_is_what_it_keeps_beside_the_others() {
    let share = |others: &[u64]| fair_share(100, others.to_vec());
    assert_eq!(
        [share(&[]), share(&[10]), share(&[500]), share(&[500, 10]), share(&[70, 80, 90])],
        [100, 90, 50, 45, 25]
    );
}
