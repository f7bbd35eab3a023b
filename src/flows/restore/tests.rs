//! Tests the state at a time and the plan against a model of a bucket's log.

use std::collections::{BTreeMap, BTreeSet};

use support::chance::Chance;

use super::past::{Derivation, PastState, choose};
use super::plan::{Plan, Supply};
use crate::base::buckets::{Jump, LogClock, Moment, Stamp};
use crate::base::ids::{Nanos, NodeId};
use crate::shard::types::buckets::{BucketRoom, BucketVersion, Horizon, KeptVersion};

const KEYS: usize = 6;
const LAST: u64 = 60;
/// Time between two entries. Each is a jump if it is marked as one.
const STEP: u64 = 100 * Nanos::SECOND.0;

type Keys = BTreeMap<String, BucketVersion>;

/// Log with one change in each entry.
struct Log {
    dates: Vec<u64>,
    states: Vec<Keys>,
    kept: Vec<KeptVersion>,
}

impl Log {
    fn drawn(chance: &mut Chance, date: impl Fn(u64) -> u64) -> Self {
        let mut log =
            Self { dates: (0..=LAST).map(date).collect(), states: vec![Keys::new()], kept: Vec::new() };
        for index in 1..=LAST {
            let mut keys = log.states[index as usize - 1].clone();
            let path = format!("lake/{}", chance.below(KEYS));
            log.kept.extend(keys.remove(&path).map(|old| KeptVersion {
                key: path.clone(),
                born: old.id,
                born_at: log.dates[old.id.0 as usize],
                removed_at: log.dates[index as usize],
                version: BucketVersion { path: format!("kept/{index}"), id: (index, 10_000), ..old },
            }));
            if chance.below(3) > 0 {
                let root = index.to_string();
                keys.insert(
                    path.clone(),
                    BucketVersion { path, id: (index, 0), root, bytes: 1, labels: Vec::new() },
                );
            }
            log.states.push(keys);
        }
        log
    }

    fn horizon(&self, index: u64) -> Horizon {
        Horizon { earliest: Stamp { index, time: self.dates[index as usize] }, is_first: false }
    }

    /// Derives a state. The page of each key is of a later entry, from `first` on. The horizon has risen by the end.
    fn derive(&self, moment: Moment, first: u64, horizon: u64) -> PastState {
        let mut derivation = Derivation::new(moment.at_most(first), self.horizon(horizon / 2));
        for key in 0..KEYS {
            let page = &self.states[(first as usize + 3 * key).min(LAST as usize)];
            if let Some(version) = page.get(&format!("lake/{key}")) {
                derivation.add_live(version, self.dates[version.id.0 as usize]);
            }
        }
        self.kept
            .iter()
            .filter(|kept| kept.version.id.0 > horizon)
            .for_each(|kept| derivation.add_kept(kept));
        derivation.finish(self.horizon(horizon))
    }
}

fn roots(keys: &Keys) -> Vec<(&str, &str)> {
    keys.iter().map(|(path, version)| (&**path, &*version.root)).collect()
}

#[test]
fn a_state_is_exact_from_the_horizon_on_although_its_pages_are_of_different_moments() {
    let mut refused = 0;
    let mut copied = 0;
    for seed in 0..200 {
        let mut chance = Chance(seed);
        // Several entries share a time.
        let log = Log::drawn(&mut chance, |index| 10 + index / 3);
        let clock = LogClock::new(Stamp { index: 0, time: 10 });
        let horizon = chance.below(30) as u64;
        let first = 35 + chance.below(10) as u64;
        for time in 10..=40 {
            let state = log.derive(clock.moments(time)[0], first, horizon);
            assert_eq!(
                state.gap.is_none(),
                time >= clock.earliest_from(log.horizon(horizon).earliest),
                "seed {seed}"
            );
            if state.gap.is_some() {
                refused += 1;
                continue;
            }
            let index =
                (0..=first as usize).rfind(|index| log.dates[*index] <= time).expect("the first entry");
            assert_eq!(roots(&state.versions), roots(&log.states[index]), "seed {seed}, {time}");
            assert_eq!(log.states[state.index as usize], log.states[index], "the index names that state");
            assert!(state.index >= horizon, "a hold can name that index");

            let mut keys = log.states[LAST as usize].clone();
            let present =
                log.states[LAST as usize].iter().map(|(path, version)| (&**path, version)).collect();
            let plan = Plan::new(state.versions.clone(), &present, true, |_| Supply::Beside);
            assert_eq!(plan.written(), [0, 0]);
            for source in plan.sources() {
                assert!(log.kept.iter().any(|kept| kept.version == *source), "a copy names the kept version");
                copied += 1;
            }
            for step in plan.steps {
                assert_eq!(keys.remove(&step.path).map(|version| version.id), step.present);
                keys.extend(step.wanted.map(|version| (step.path, version)));
            }
            assert_eq!(roots(&keys), roots(&state.versions), "seed {seed}, {time}");
        }
    }
    assert!(refused > 500 && copied > 5000, "{refused}, {copied}");
}

#[test]
fn a_time_that_occurs_twice_needs_the_index_of_one_of_its_states() {
    // The time falls by twenty steps at entry 31.
    let date = |index| STEP * (1000 + if index > 30 { index - 20 } else { index });
    let log = Log::drawn(&mut Chance(1), date);
    let mut clock = LogClock::new(Stamp { index: 0, time: date(0) });
    clock.follow(date(30));
    clock.jump(Jump { from: date(30), to: Stamp { index: 31, time: date(31) } });
    clock.follow(date(LAST));
    let chosen = |entry, horizon, index| {
        let states = clock.moments(date(entry)).into_iter().map(|moment| log.derive(moment, LAST, horizon));
        choose(states.collect(), index)
    };
    let last_change =
        |entry: usize| (1..=entry).rfind(|at| log.states[*at] != log.states[at - 1]).expect("one") as u64;
    let [earlier, later] = [20, 40].map(last_change);

    let why = chosen(20, 0, None).err().expect("it is refused");
    assert!(why.contains(&format!("give `--index {earlier}` or `--index {later}`")), "{why}");
    for (index, entry) in [(earlier, 20), (later, 40)] {
        let state = chosen(20, 0, Some(index)).expect("it is chosen");
        assert_eq!(roots(&state.versions), roots(&log.states[entry]));
    }
    assert!(chosen(20, 0, Some(LAST)).is_err());
    assert_eq!(roots(&chosen(55, 0, None).expect("it occurs once").versions), roots(&log.states[55]));

    // The later state does not take the place of a forgotten one unasked.
    assert!(chosen(20, 25, None).is_err_and(|why| why.contains("forgotten")));
    assert!(chosen(20, 25, Some(later)).is_ok_and(|state| state.gap.is_none()));
    assert_eq!(clock.earliest_from(log.horizon(25).earliest), date(6));
    assert!(chosen(1, 25, None).is_ok_and(|state| state.gap.is_some()));
}

#[test]
fn a_plan_without_every_version_deletes_nothing_and_leaves_a_key_whose_content_is_gone() {
    let version = |path: &str, root: &str| BucketVersion {
        path: path.into(),
        root: root.into(),
        bytes: 5,
        ..BucketVersion::default()
    };
    let now = [version("b/later", "1"), version("b/lost", "2")];
    let present = BTreeMap::from_iter(now.iter().map(|version| (&*version.path, version)));
    let plan = Plan::new(Keys::from([("b/lost".into(), version("b/lost", "3"))]), &present, false, |_| {
        Supply::Lacking
    });
    assert_eq!((plan.steps, plan.lacking), (Vec::new(), vec!["b/lost".to_owned()]));
}

#[test]
fn only_the_bytes_that_move_need_room_and_an_absent_version_leaves_its_key() {
    let version =
        |index| BucketVersion { id: (index, 0), root: "1".into(), bytes: 5000, ..BucketVersion::default() };
    let wanted = Keys::from([("b/one".into(), version(1)), ("b/two".into(), version(2))]);
    let full = [(NodeId(1), BucketRoom { free: [0, 0], for_undoing: None, beside_undoing: [0, 0] })];
    let plan = |supply| Plan::new(wanted.clone(), &BTreeMap::new(), true, |_| supply);
    assert_eq!(plan(Supply::Readable).written(), [16 << 10, 2]);
    assert!(plan(Supply::Readable).check_room(1, &full).is_err());
    let mut copies = plan(Supply::Beside);
    assert_eq!(copies.check_room(1, &full), Ok(()));
    copies.leave_out(&BTreeSet::from([(2, 0)]));
    assert_eq!((copies.steps.len(), copies.lacking), (1, vec!["b/two".to_owned()]));
}
