//! Tests of the past of buckets.

use std::collections::BTreeMap;

use super::super::{
    CommandV16, CommandV20, Entry, FORGOTTEN_MAX, Forget, Outcome, Reason, Refusal, State, TestLog,
};
use crate::base::buckets::{BUCKET_RECORDS, bucket_of};
use crate::base::ids::{Digest, LogIndex, Nanos, SegmentId};
use crate::base::limits::HOLDS_MAX;
use crate::base::wire::chance::Chance;

const BUCKETS: [&str; 3] = ["a", "a-b", "ab"];

/// Id, root and labels of each key, and of the record.
type Keys = BTreeMap<String, (SegmentId, Digest, String)>;

fn described(entry: &Entry, id: SegmentId) -> (SegmentId, Digest, String) {
    (id, entry.root, format!("{:?}", Vec::from_iter(entry.labels())))
}

/// Returns the state of a bucket after an entry, as a restore derives it.
fn keys_at(state: &State, bucket: &str, index: u64) -> Keys {
    let live = state.after_path(None).filter(|entry| bucket_of(&entry.path) == Some(bucket));
    let live = live
        .filter(|entry| entry.id.index.0 <= index)
        .map(|one| (one.path.to_string(), described(one, one.id)));
    let kept = state.kept(bucket, None).filter_map(|version| {
        let kept = version.kept().unwrap();
        let lived = kept.born.index.0..version.id.index.0;
        lived.contains(&index).then(|| (kept.key.to_string(), described(version, kept.born)))
    });
    live.chain(kept).collect()
}

fn with_bucket(keep: Option<u64>) -> TestLog {
    let mut log = TestLog::new(true);
    log.batch([TestLog::create("a"), TestLog::set_keep("a", keep), TestLog::put("a/key", 1)]);
    log
}

fn step(log: &mut TestLog, chance: &mut Chance) {
    let bucket = BUCKETS[chance.below(3) as usize];
    let record = format!("{BUCKET_RECORDS}{bucket}");
    let key =
        |chance: &mut Chance| format!("{bucket}/{}", ["x", "y", "z", "x/below"][chance.below(4) as usize]);
    let earlier = LogIndex(log.state.applied().0.saturating_sub(chance.below(30)));
    let holder = "restore".to_owned();
    match chance.below(40) {
        _ if log.state.by_path(&record).is_none() => log.batch([TestLog::create(bucket)]),
        0 => {
            let keys = keys_at(&log.state, bucket, u64::MAX).into_keys();
            log.batch(keys.map(|path| TestLog::delete(&path)))
        }
        1 | 2 => log.batch([TestLog::set_keep(bucket, [None, Some(0), Some(20)][chance.below(3) as usize])]),
        3..=6 => log.tick(chance.below(15), vec![Forget { bucket: bucket.to_owned(), to: earlier }]),
        7 => log.hold(bucket, earlier),
        8 | 9 => log.command(&CommandV20::Release { bucket: bucket.to_owned(), holder }),
        10 if chance.below(3) == 0 => log.command(&CommandV20::Erase { bucket: bucket.to_owned() }),
        _ => log.batch(Vec::from_iter((0..=chance.below(3)).map(|_| match chance.below(3) {
            0 => TestLog::delete(&key(chance)),
            _ => TestLog::put(&key(chance), chance.below(6) as u8),
        }))),
    };
}

#[test]
fn every_state_from_the_horizon_on_is_exact_also_through_snapshots_that_are_written_meanwhile() {
    let mut compared = 0;
    for seed in 0..12 {
        let mut chance = Chance(seed);
        let mut log = TestLog::new(false);
        let mut states = BTreeMap::new();
        let mut forgotten_at = [0; 3];
        for round in 0..150 {
            log.switches = round >= 10;
            let mut advance = |log: &mut TestLog| {
                step(log, &mut chance);
                let index = log.state.applied().0;
                for (bucket, at) in BUCKETS.into_iter().zip(&mut forgotten_at) {
                    if keys_at(&log.state, bucket, index).is_empty()
                        && log.state.kept(bucket, None).next().is_none()
                    {
                        *at = index;
                    }
                }
                states.insert(index, BUCKETS.map(|bucket| keys_at(&log.state, bucket, u64::MAX)));
            };
            advance(&mut log);
            if round % 30 == 29 {
                let mark = log.state.mark();
                let past = format!("{:?}", log.state.past.freeze());
                let mut writer = log.state.freeze().with_slices(600);
                let mut parts = Vec::new();
                while let Some(part) = writer.next_part(&log.state).unwrap() {
                    parts.push(part);
                    advance(&mut log);
                }
                let copy = State::install(parts.iter().map(|part| &part[..])).unwrap();
                assert_eq!((copy.mark(), format!("{:?}", copy.past.freeze())), (mark, past), "seed {seed}");
                states.retain(|index, _| *index <= copy.applied().0);
                log.state = copy;
            }
            for (at, bucket) in BUCKETS.into_iter().enumerate().filter(|_| round % 5 == 4) {
                let Some(horizon) = log.state.horizon(bucket) else { continue };
                for (index, keys) in states.range(horizon.index..) {
                    let derived = keys_at(&log.state, bucket, *index);
                    // A deleted bucket loses its horizon with its last version.
                    let is_forgotten = derived.is_empty() && *index < forgotten_at[at];
                    assert!(derived == keys[at] || is_forgotten, "seed {seed}, {bucket} at {index}");
                    compared += derived.len();
                }
            }
        }
    }
    assert!(compared > 10_000, "{compared}");
}

#[test]
fn no_list_and_no_label_shows_a_version() {
    let mut log = with_bucket(None);
    let effect = log.batch([TestLog::delete("a/key"), TestLog::put("elsewhere/key", 2)]);
    let [version] = &effect.changes.kept[..] else { panic!("{effect:?}") };
    assert_eq!(version.path().as_str(), ".ringway-puts/versions/a+00000000000000000003.10000");
    assert_eq!((log.state.len(), log.state.live_len(), log.state.after_path(None).count()), (4, 3, 3));
    assert_eq!(log.state.by_path(version.path().as_str()), Some(version));
    assert_eq!(log.state.labelled("s3.etag", "1", None).count(), 0);
    assert!(log.batch([TestLog::delete("elsewhere/key")]).changes.kept.is_empty());
    let refused = log.batch([TestLog::delete(version.path().as_str())]).outcome;
    assert!(matches!(
        refused,
        Outcome::Refused(Refusal::Operation { reason: Reason::Obstructed { .. }, .. })
    ));
}

#[test]
fn entries_before_the_switch_keep_nothing_and_an_undated_one_after_it_keeps() {
    let mut log = TestLog::new(false);
    log.batch([TestLog::create("a"), TestLog::put("a/key", 1)]);
    assert!(log.batch([TestLog::put("a/key", 2)]).changes.kept.is_empty());
    log.switches = true;
    assert_eq!(log.batch([TestLog::put("a/key", 3)]).changes.kept.len(), 1);
    let bytes = log.encode([TestLog::put("a/key", 4)]);
    let effect = log.state.dated(LogIndex(5), None, false, |state| state.apply_v13(LogIndex(5), &bytes));
    assert_eq!(effect.changes.kept[0].dated_at, log.now);
    assert_eq!(log.state.horizon("a").map(|horizon| horizon.index), Some(4));
}

#[test]
fn a_refused_batch_keeps_nothing_and_moves_no_horizon() {
    for keep in [None, Some(0)] {
        let mut log = with_bucket(keep);
        let before = (log.state.len(), log.state.horizon("a"));
        let effect = log.batch([TestLog::put("a/key", 2), TestLog::put("a/key/below", 3)]);
        assert!(matches!(effect.outcome, Outcome::Refused(_)));
        assert_eq!((log.state.len(), log.state.horizon("a")), before);
    }
}

#[test]
fn a_tick_that_was_planned_before_a_longer_keep_forgets_nothing() {
    let mut log = with_bucket(Some(10));
    log.batch([TestLog::put("a/key", 2)]);
    log.batch([TestLog::set_keep("a", Some(100))]);
    assert_eq!([20, 79, 2].map(|seconds| log.forget_all("a", seconds)), [0, 0, 1]);
    assert_eq!(log.state.horizon("a").map(|horizon| horizon.index), Some(3));
}

#[test]
fn a_jump_of_the_clock_ages_no_version() {
    let mut log = with_bucket(Some(7 * 86_400));
    log.batch([TestLog::put("a/key", 2)]);
    log.now.0 += Nanos::from_secs(400 * 86_400).0;
    let forgotten = Vec::from_iter((0..7 * 24).map(|_| log.forget_all("a", 3600)));
    assert_eq!(forgotten.iter().position(|count| *count == 1), Some(7 * 24 - 1));
}

#[test]
fn a_repeated_tick_adds_its_time_once() {
    let mut log = with_bucket(None);
    let tick =
        CommandV20::Tick { after: LogIndex(log.state.last_tick().0.index), ran: 5, forget: Vec::new() };
    log.command(&tick);
    log.command(&tick);
    assert_eq!(log.state.last_tick().1, Nanos(5));
}

#[test]
fn a_hold_stops_the_horizon_for_ten_idle_minutes_and_needs_a_known_state() {
    let mut log = with_bucket(None);
    log.batch([TestLog::put("a/key", 2)]);
    log.batch([TestLog::put("a/key", 3)]);
    assert!(matches!(log.hold("a", LogIndex(3)).outcome, Outcome::Applied { .. }));
    log.batch([TestLog::set_keep("a", Some(0)), TestLog::put("a/key", 4)]);
    assert_eq!([1, 590].map(|seconds| log.forget_all("a", seconds)), [1, 0]);
    assert_eq!(
        log.hold("a", LogIndex(2)).outcome,
        Outcome::Refused(Refusal::Changed { condition: 0, at: LogIndex(3) })
    );
    log.hold("a", LogIndex(3));
    assert_eq!([590, 11].map(|seconds| log.forget_all("a", seconds)), [0, 2]);
}

#[test]
fn the_holds_of_a_shard_are_limited() {
    let mut log = with_bucket(None);
    let outcomes = Vec::from_iter((0..=HOLDS_MAX).map(|at| log.hold(&format!("b{at}"), LogIndex(2)).outcome));
    assert_eq!(outcomes.iter().position(|one| *one == Outcome::Refused(Refusal::HoldsFull)), Some(HOLDS_MAX));
}

#[test]
fn an_erasure_ends_promise_and_hold_and_ticks_complete_a_large_one() {
    let mut log = with_bucket(Some(1000));
    for content in 1..4 {
        log.batch((0..FORGOTTEN_MAX / 2).map(|key| TestLog::put(&format!("a/{key}"), content)));
    }
    log.batch([TestLog::delete("a/key")]);
    log.hold("a", LogIndex(2));
    let erased = log.command(&CommandV20::Erase { bucket: "a".to_owned() });
    assert_eq!((erased.changes.went().count(), log.state.held_at("a")), (FORGOTTEN_MAX, None));
    assert_eq!(log.state.horizon("a").map(|horizon| horizon.index), Some(log.state.applied().0));
    log.batch([TestLog::put("a/0", 9)]);
    assert_eq!((log.forget_all("a", 1), log.state.kept("a", None).count()), (1, 1));
    assert_eq!(log.state.erased_at(), log.state.applied());
}

/// Every holder then wrote a snapshot and dropped its events, again and again.
#[test]
fn the_rest_of_a_large_tick_is_no_erasure() {
    let mut log = with_bucket(None);
    for content in 1..4 {
        log.batch((0..=FORGOTTEN_MAX / 2).map(|key| TestLog::put(&format!("a/{key}"), content)));
    }
    log.command(&CommandV20::Erase { bucket: "other".to_owned() });
    let erased_at = log.state.erased_at();
    assert_eq!([1, 1].map(|seconds| log.forget_all("a", seconds)), [FORGOTTEN_MAX, 2]);
    assert_eq!(log.state.erased_at(), erased_at);
}

#[test]
fn a_discarded_version_counts_as_an_erasure() {
    let mut log = with_bucket(Some(1000));
    let ids = vec![log.batch([TestLog::delete("a/key")]).changes.kept[0].id];
    let discard = CommandV16::Discard { conditions: Vec::new(), ids }.encode();
    log.entry(|state, index| state.apply_v16(index, &discard));
    assert_eq!((log.state.buckets_with_past().count(), log.state.erased_at()), (0, log.state.applied()));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_a_full_manifest_refuses_an_overwrite_and_takes_a_deletion() {
    use crate::base::limits::{BATCH_OPERATIONS_MAX, ENTRIES_MAX};

    let mut log = with_bucket(None);
    while log.state.len() < ENTRIES_MAX {
        let count = (ENTRIES_MAX - log.state.len()).min(BATCH_OPERATIONS_MAX);
        log.batch((0..count).map(|key| TestLog::put(&format!("a/{key}"), 1)));
    }
    let refused = Outcome::Refused(Refusal::Operation { ordinal: 0, reason: Reason::ManifestFull });
    assert_eq!(log.batch([TestLog::put("a/key", 2)]).outcome, refused);
    assert_eq!(log.batch([TestLog::delete("a/key")]).changes.kept.len(), 1);
    assert_eq!(log.state.len(), ENTRIES_MAX);
}
