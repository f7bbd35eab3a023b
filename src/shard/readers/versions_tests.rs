//! Tests of the readable version, against a naive model.

use std::collections::BTreeMap;

use super::*;
use crate::base::ids::{Digest, NodeId, SessionId, UnixNanos};
use crate::state::manifest::{Batch, Change, Command, Operation, Registration, State, Tier};

/// Pseudo-random number generator: splitmix64.
struct Chance(u64);

impl Chance {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)) % bound
    }
}

fn register(path: &str) -> Operation {
    Operation::Register(Registration {
        path: path.to_owned(),
        bytes: 10,
        root: Digest([1; 32]),
        flat: None,
        origin: NodeId(1),
        sealed_at: UnixNanos(1),
        tier: Tier(0),
        labels: Vec::new(),
    })
}

fn delete(path: &str) -> Operation {
    Operation::Delete { path: path.to_owned(), reason: String::new() }
}

/// Manifest with the versions beside it, as a shard keeps them.
struct Replica {
    state: State,
    versions: ReadableVersions,
    missing: BTreeSet<SegmentId>,
    /// Files on this node, those that are kept included.
    files: BTreeSet<SegmentId>,
    /// Segments of each version.
    listed: BTreeMap<LogIndex, Vec<SegmentId>>,
}

impl Replica {
    fn new() -> Self {
        let mut state = State::new();
        state.apply(LogIndex(1), &Command::OpenSession { session: SessionId([1; 16]) }.encode());
        let mut versions = ReadableVersions::default();
        versions.begin_at(LogIndex(1));
        versions.advance(LogIndex(1));
        let missing = BTreeSet::new();
        let files = BTreeSet::new();
        Self { state, versions, missing, files, listed: BTreeMap::from([(LogIndex(1), Vec::new())]) }
    }

    fn apply(&mut self, operations: Vec<Operation>) -> Vec<SegmentId> {
        let index = LogIndex(self.state.applied().0 + 1);
        let session = SessionId([1; 16]);
        let number = index.0;
        let proposed_at = UnixNanos(1);
        let batch = Batch { session, number, low_water: number, proposed_at, operations };
        let effect = self.state.apply(index, &Command::Batch(batch).encode());
        for change in &effect.changes.of_operations {
            match change {
                Change::Registered(entry) => drop(self.missing.insert(entry.id)),
                Change::Deleted { entry, .. } => {
                    self.missing.remove(&entry.id);
                    let is_here = self.files.contains(&entry.id);
                    self.versions.removed(entry, index, is_here, Nanos(0));
                    if self.versions.leaves(entry.id) {
                        self.files.remove(&entry.id);
                    }
                }
                Change::Updated { .. } | Change::Unchanged { .. } => {}
            }
        }
        self.listed.insert(index, self.state.entries(None).map(|entry| entry.id).collect());
        self.settle();
        effect.changes.came().map(|entry| entry.id).collect()
    }

    fn land(&mut self, id: SegmentId) {
        self.missing.remove(&id);
        self.files.insert(id);
        self.settle();
    }

    fn settle(&mut self) {
        let newest = self.missing.first().map_or(self.state.applied(), |id| LogIndex(id.index.0 - 1));
        self.versions.advance(newest);
        self.versions.release().iter().for_each(|id| assert!(self.files.remove(id)));
    }

    fn is_complete(&self, index: LogIndex) -> bool {
        self.listed[&index].iter().all(|id| self.files.contains(id))
    }
}

#[test]
fn the_sources_of_a_compaction_stay_until_the_merged_file_is_here() {
    let mut replica = Replica::new();
    let sources = replica.apply(vec![register("a"), register("b")]);
    assert_eq!(replica.versions.index(), Some(LogIndex(1)));
    sources.iter().for_each(|id| replica.land(*id));
    assert_eq!(replica.versions.index(), Some(LogIndex(2)));
    let merged = replica.apply(vec![register("merged"), delete("a"), delete("b")]);
    assert_eq!((replica.versions.index(), replica.files.len()), (Some(LogIndex(2)), 2));
    assert_eq!(replica.versions.bytes(), 20);
    let paths: Vec<_> =
        replica.versions.after(None, LogIndex(2)).map(|entry| entry.path().as_str()).collect();
    assert_eq!(paths, ["a", "b"]);
    assert!(replica.versions.at_path("a", LogIndex(2)).is_some());
    assert!(
        replica.versions.at_path("a", LogIndex(3)).is_none()
            && replica.versions.at_path("aa", LogIndex(2)).is_none()
    );
    let view = replica.versions.hold().expect("it is readable");
    replica.land(merged[0]);
    assert_eq!(
        (replica.versions.index(), replica.files.len()),
        (Some(LogIndex(3)), 3),
        "a reader has version 2"
    );
    drop(view);
    replica.settle();
    assert_eq!((replica.files.len(), replica.versions.bytes()), (1, 0));
}

#[test]
fn a_merged_file_that_is_merged_away_before_it_came_is_passed_over() {
    let mut replica = Replica::new();
    let first = replica.apply(vec![register("a")]);
    replica.land(first[0]);
    replica.apply(vec![register("b"), delete("a")]);
    let last = replica.apply(vec![register("c"), delete("b")]);
    assert_eq!(replica.versions.index(), Some(LogIndex(2)));
    replica.land(last[0]);
    assert_eq!((replica.versions.index(), replica.files.len()), (Some(LogIndex(4)), 1));
}

#[test]
fn a_segment_that_is_given_up_ends_the_versions_that_need_it_and_no_other() {
    let mut replica = Replica::new();
    let empty = replica.versions.hold().expect("it is readable");
    let first = replica.apply(vec![register("a")]);
    replica.land(first[0]);
    let view = replica.versions.hold().expect("it is readable");
    let next = replica.apply(vec![register("b"), delete("a")]);
    let gone = replica.versions.give_up(replica.state.applied());
    gone.iter().for_each(|id| assert!(replica.files.remove(id)));
    assert_eq!((gone, replica.versions.index()), (first, None));
    assert!(view.has_ended() && !empty.has_ended());
    replica.land(next[0]);
    assert_eq!(replica.versions.index(), Some(LogIndex(3)));
}

#[test]
fn the_oldest_readers_of_kept_files_end_first_and_the_others_keep_every_file() {
    let mut survivors = 0;
    for seed in 0..40 {
        let mut chance = Chance(seed);
        let mut replica = Replica::new();
        let mut views: Vec<Arc<HeldVersion>> = Vec::new();
        for round in 0..150 {
            let old = replica.state.entries(None).filter(|_| chance.below(3) == 0);
            let mut operations = Vec::from_iter(old.map(|entry| delete(entry.path().as_str())));
            operations.push(register(&format!("f{round}")));
            replica.apply(operations);
            for id in replica.missing.clone().into_iter().filter(|_| chance.below(4) > 0) {
                replica.land(id);
            }
            views.extend(replica.versions.hold());
            if chance.below(3) > 0 {
                continue;
            }
            let needs_any = |at| replica.versions.retired().any(|one| one.was_listed_at(at));
            let needy = Vec::from_iter(views.iter().map(|view| needs_any(view.index())));
            let before = replica.versions.count();
            let free = replica.versions.give_up_oldest(replica.state.applied());
            free.iter().for_each(|id| assert!(replica.files.remove(id)));
            assert!(before == 0 || replica.versions.count() < before, "seed {seed}");

            let mut has_survivor = false;
            for (view, is_needy) in views.iter().zip(needy) {
                assert!(!view.has_ended() || (is_needy && !has_survivor), "seed {seed} round {round}");
                assert!(view.has_ended() || replica.is_complete(view.index()), "seed {seed} round {round}");
                has_survivor |= is_needy && !view.has_ended();
            }
            survivors += u32::from(has_survivor && views.iter().any(|view| view.has_ended()));
            views.retain(|view| !view.has_ended());
            replica.settle();
            assert!(replica.versions.index().is_none_or(|index| replica.is_complete(index)), "seed {seed}");
        }
    }
    assert!(survivors > 500, "{survivors}");
}

/// The second removal left an index entry behind, at which the next release failed.
#[test]
fn a_segment_that_is_removed_twice_is_kept_once() {
    let mut replica = Replica::new();
    let first = replica.apply(vec![register("a")]);
    replica.land(first[0]);
    let entry = Rc::clone(replica.state.entry(&first[0]).expect("it is listed"));
    let view = replica.versions.hold();
    for until in [9, 4, 7] {
        replica.versions.removed(&entry, LogIndex(until), true, Nanos(0));
    }
    assert_eq!((replica.versions.count(), replica.versions.bytes()), (1, 10));
    replica.versions.advance(LogIndex(4));
    assert_eq!((replica.versions.release(), replica.versions.count()), (vec![], 1), "a view has it");
    drop(view);
    assert!(!replica.versions.leaves(first[0]));
    assert_eq!((replica.versions.release(), replica.versions.count()), (first, 0));
}

/// A file was lost, and the version before it was offered without the segments that were removed since.
#[test]
fn a_snapshot_that_comes_before_the_recorded_version_is_reached_leaves_no_older_one() {
    let mut versions = ReadableVersions::default();
    versions.restore(LogIndex(166), LogIndex(166), Vec::new(), Nanos(0));
    versions.starts_at(LogIndex(165));
    versions.pass_over(LogIndex(165), LogIndex(192));
    versions.advance(LogIndex(148));
    assert_eq!(versions.index(), None);
    versions.advance(LogIndex(192));
    assert_eq!(versions.index(), Some(LogIndex(192)));
}

#[test]
fn a_later_version_whose_kept_file_is_lost_is_passed_over() {
    let mut replica = Replica::new();
    let slow = replica.apply(vec![register("slow")]);
    let lost = replica.apply(vec![register("lost")]);
    replica.land(lost[0]);
    replica.apply(vec![register("merged"), delete("lost")]);
    replica.versions.lose(lost[0]);
    replica.land(slow[0]);
    assert_eq!(replica.versions.index(), Some(LogIndex(2)));
}

#[test]
fn files_in_the_way_of_a_new_path_are_found() {
    let mut replica = Replica::new();
    let ids = replica.apply(vec![register("a"), register("b/c"), register("b.d"), register("bb")]);
    ids.iter().for_each(|id| replica.land(*id));
    replica.apply(vec![register("new"), delete("a"), delete("b/c"), delete("b.d"), delete("bb")]);
    let in_the_way = |path| replica.versions.in_the_way_of(path);
    assert_eq!((in_the_way("a/x/y"), in_the_way("b")), (vec![ids[0]], vec![ids[1]]));
    assert_eq!((in_the_way("a"), in_the_way("c/a")), (vec![], vec![]));
}

/// Every version that is offered is complete when it is offered, and for as long as a view holds it.
#[test]
fn no_offered_version_ever_lacks_a_file() {
    let mut passed = 0;
    let mut held = 0;
    for seed in 0..40 {
        let mut chance = Chance(seed);
        let mut replica = Replica::new();
        let mut views: Vec<Arc<HeldVersion>> = Vec::new();
        for round in 0..300 {
            match chance.below(6) {
                0..2 => {
                    let old: Vec<String> =
                        replica.state.entries(None).map(|entry| entry.path().to_string()).collect();
                    let sources = old.iter().filter(|_| chance.below(3) == 0).map(|path| delete(path));
                    let sources: Vec<_> = sources.collect();
                    replica.apply([vec![register(&format!("f{round}"))], sources].concat());
                }
                2..5 => {
                    let at = chance.below(3).min(replica.missing.len().saturating_sub(1) as u64);
                    if let Some(id) = replica.missing.iter().nth(at as usize).copied() {
                        replica.land(id);
                    }
                }
                _ if chance.below(2) == 0 => views.extend(replica.versions.hold()),
                _ if !views.is_empty() => drop(views.remove(chance.below(views.len() as u64) as usize)),
                _ => {}
            }
            let index = replica.versions.index().expect("version 1 was complete");
            assert!(replica.is_complete(index), "seed {seed} round {round}: version {index}");
            // No later version is complete.
            let newest = replica.listed.keys().rev().find(|at| replica.is_complete(**at)).expect("one is");
            passed += u64::from(*newest > index);
            for view in &views {
                assert!(replica.is_complete(view.index()), "seed {seed} round {round}: a view");
                held += 1;
            }
            let listed: BTreeSet<SegmentId> = replica.listed[&index].iter().copied().collect();
            let here =
                replica.state.entries(None).filter(|entry| entry.id.index <= index).map(|entry| entry.id);
            let retired = replica.versions.after(None, index).map(|entry| entry.id);
            assert_eq!(here.chain(retired).collect::<BTreeSet<_>>(), listed);
        }
    }
    assert!(held > 1000, "{held}");
    assert_eq!(passed, 0, "the readable version is the newest complete one");
}
