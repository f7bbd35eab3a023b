//! Tests the state at a time and the plan against a model of a bucket's log.

use std::collections::BTreeMap;

use support::chance::Chance;

use super::evidence::{Evidence, NodeNotes, Place};
use super::undoing::{check_undoing, loses_source};
use crate::base::buckets::{Life, LogClock, NotedRange, Stamp};
use crate::base::ids::NodeId;
use crate::flows::restore::plan::{Plan, Supply};
use crate::shard::types::buckets::{BucketNote, BucketRoom, BucketVersion, LivePage};

const ERA: Stamp = Stamp { index: 1, time: 10 };
const LAST: u64 = 60;

type Keys = BTreeMap<String, BucketVersion>;

/// Log with one change in each entry. Several entries share a time.
struct Log {
    states: Vec<Keys>,
    removed: Vec<(BucketVersion, u64)>,
}

fn stamp(index: u64) -> Stamp {
    Stamp { index, time: 10 + index / 3 }
}

impl Log {
    fn drawn(chance: &mut Chance) -> Self {
        let mut log = Self { states: vec![Keys::new()], removed: Vec::new() };
        for index in 1..=LAST {
            let mut keys = log.states[index as usize - 1].clone();
            let path = format!("lake/{}", chance.below(6));
            log.removed.extend(keys.remove(&path).map(|version| (version, index)));
            if chance.below(3) > 0 {
                let root = chance.below(40).to_string();
                keys.insert(
                    path.clone(),
                    BucketVersion { path, id: (index, 0), root, bytes: 1, labels: Vec::new() },
                );
            }
            log.states.push(keys);
        }
        log
    }

    /// Returns the evidence of nodes that have applied these ranges.
    fn evidence(&self, ranges: &[NotedRange]) -> Evidence {
        let live =
            self.states[LAST as usize].values().map(|version| (version.clone(), stamp(version.id.0).time));
        let clock = Some(LogClock { now: stamp(LAST).time, ..LogClock::new(ERA) });
        let mut evidence = Evidence::new(LivePage {
            versions: live.collect(),
            has_more: false,
            index: LAST,
            clock,
            horizon: None,
        });
        for (node, range) in (1..).zip(ranges) {
            for (version, index) in &self.removed {
                let life = Life { era: ERA.time, began: stamp(version.id.0).time, ended: stamp(*index) };
                // Outside of its range, a node may have got the removal from a snapshot.
                let life = (range.from.index + 1..=range.to).contains(index).then_some(life);
                let note = BucketNote { version: version.clone(), life, is_kept: true, is_pending: false };
                evidence.add_note(NodeId(node), note);
            }
            evidence.noted.push(NodeNotes { era: ERA.time, ranges: vec![*range] });
        }
        evidence
    }
}

#[test]
fn a_state_is_that_of_the_log_or_names_a_gap_and_its_plan_leads_there() {
    let mut exact = 0;
    let mut refused = 0;
    for seed in 0..300 {
        let mut chance = Chance(seed);
        let log = Log::drawn(&mut chance);
        let ranges = [0, 15, 35].map(|start| {
            let from = start + chance.below(10) as u64;
            NotedRange { from: stamp(from), to: LAST.min(from + 15 + chance.below(25) as u64) }
        });
        let evidence = log.evidence(&ranges);
        for time in 10..=stamp(LAST).time {
            let index = (0..=LAST).rfind(|index| stamp(*index).time <= time).expect("the first entry");
            let is_noted =
                |at: u64| ranges.iter().any(|range| (range.from.index + 1..=range.to).contains(&at));
            let state = evidence.state_at(time, 1000, LAST);
            assert_eq!(
                state.gap.is_none(),
                (index + 1..=LAST).chain([LAST]).all(is_noted),
                "seed {seed}, {time}"
            );
            if state.gap.is_some() {
                refused += 1;
                continue;
            }
            exact += 1;
            assert_eq!(state.versions, log.states[index as usize], "seed {seed}, {time}");
            assert_eq!(log.states[state.index as usize], state.versions, "the index names that state");
            assert_eq!(evidence.state_at(time, 1000, state.index).versions, state.versions, "a resumed run");
            assert!(evidence.places_of(&state).values().all(|places| !places.is_empty()));

            let mut keys = log.states[LAST as usize].clone();
            let present = BTreeMap::from_iter(
                log.states[LAST as usize].iter().map(|(path, version)| (&**path, version)),
            );
            for step in Plan::new(state.versions.clone(), &present, true, |_| Supply::Readable).steps {
                assert_eq!(keys.remove(&step.path).map(|version| version.id), step.present);
                keys.extend(step.wanted.map(|version| (step.path, version)));
            }
            let roots = |keys: &Keys| {
                Vec::from_iter(keys.iter().map(|(path, version)| (path.clone(), version.root.clone())))
            };
            assert_eq!(roots(&keys), roots(&state.versions), "seed {seed}, {time}");
        }
    }
    assert!(exact > 1000 && refused > 1000, "{exact}, {refused}");
}

#[test]
fn the_notes_of_another_era_close_no_gap_and_a_note_that_goes_between_two_pages_opens_one() {
    let log = Log::drawn(&mut Chance(1));
    let all = NotedRange { from: stamp(0), to: LAST };
    let mut evidence = log.evidence(&[all]);
    assert_eq!(evidence.state_at(12, 1000, LAST).gap, None);
    evidence.noted[0].narrow(ERA.time, &[NotedRange { from: stamp(30), to: LAST + 5 }]);
    assert!(
        evidence.state_at(12, 1000, LAST).gap.is_some() && evidence.state_at(20, 1000, LAST).gap.is_none()
    );
    evidence.noted[0].era += 1;
    assert!(evidence.state_at(20, 1000, LAST).gap.is_some());
}

#[test]
fn a_majority_needs_room_for_the_changes_and_for_their_undoing() {
    let version = |root: &str| BucketVersion {
        path: "b/a".into(),
        root: root.into(),
        bytes: 8192,
        ..BucketVersion::default()
    };
    let now = version("1");
    let plan =
        Plan::new(Keys::from([("b/a".into(), version("2"))]), &BTreeMap::from([("b/a", &now)]), true, |_| {
            Supply::Readable
        });
    let roomy = BucketRoom { free: [8192, 1], for_undoing: Some([8192, 1]), beside_undoing: [8192, 1] };
    let check = |rooms: [BucketRoom; 3]| {
        let rooms = Vec::from_iter((1..).map(NodeId).zip(rooms));
        plan.check_room(3, &rooms).and_then(|()| check_undoing(&plan, 3, &rooms))
    };
    for (tight, words) in [
        (BucketRoom { free: [8191, 1], ..roomy }, "writes 8.00 KiB in 1 file, and node 2, 3"),
        (BucketRoom { free: [8192, 0], ..roomy }, "writes"),
        (BucketRoom { for_undoing: Some([8191, 1]), ..roomy }, "could not be undone"),
        (BucketRoom { beside_undoing: [0, 1], ..roomy }, "could not be undone"),
    ] {
        assert_eq!(check([roomy, roomy, tight]), Ok(true));
        assert!(check([roomy, tight, tight]).is_err_and(|why| why.contains(words)), "{words}");
    }
    assert_eq!(check([BucketRoom { for_undoing: None, ..roomy }; 3]), Ok(false));
}

#[test]
fn a_time_before_a_change_that_is_dated_in_the_future_is_a_gap() {
    let log = Log::drawn(&mut Chance(1));
    let mut evidence = log.evidence(&[NotedRange { from: stamp(0), to: LAST }]);
    let ahead =
        BucketVersion { path: "lake/ahead".to_owned(), id: (LAST + 1, 0), ..BucketVersion::default() };
    evidence.live.versions.push((ahead, 1 << 50));
    assert_eq!(evidence.state_at(15, 1000, LAST).gap, None);
    assert!(evidence.state_at(500, 1000, LAST).gap.is_some_and(|gap| gap.contains("a clock that was ahead")));
}

/// Regression test: after an upgrade under a clock that was ahead, the keys from before it were no part of any state.
#[test]
fn a_version_without_a_time_precedes_an_era_that_is_dated_in_the_future() {
    let era = Stamp { index: 5, time: 1 << 50 };
    let mut clock = LogClock::new(era);
    clock.advance(Stamp { index: 6, time: 20 });
    let old = BucketVersion { path: "lake/old".to_owned(), id: (2, 0), ..BucketVersion::default() };
    let live =
        LivePage { versions: vec![(old, 0)], has_more: false, index: 6, clock: Some(clock), horizon: None };
    let mut evidence = Evidence::new(live);
    evidence.noted.push(NodeNotes { era: era.time, ranges: vec![NotedRange { from: era, to: 6 }] });
    let state = evidence.state_at(500, 1000, 6);
    assert_eq!((state.gap, state.versions.len()), (None, 1));
}

/// Regression test: without a trash, the undoing of a move deleted the new key before it had read it.
#[test]
fn a_plan_names_a_key_whose_only_source_it_removes() {
    let version = |path: &str, index| BucketVersion {
        path: path.into(),
        id: (index, 0),
        root: "1".into(),
        bytes: 5,
        labels: Vec::new(),
    };
    let moved = version("b/new", 2);
    let wanted = Keys::from([("b/old".into(), version("b/old", 1))]);
    let plan = Plan::new(wanted, &BTreeMap::from([("b/new", &moved)]), true, |_| Supply::Readable);
    let lost = |places: &[Place]| {
        loses_source(&plan, &BTreeMap::from([("1".to_owned(), places.to_vec())])).map(|step| &*step.path)
    };
    assert_eq!(lost(&[Place::Live(moved.id)]), Some("b/old"));
    assert_eq!(lost(&[Place::Live(moved.id), Place::Live((3, 0))]), None);
    assert_eq!(lost(&[Place::Live(moved.id), Place::Trash(NodeId(1), (1, 0))]), None);
}
