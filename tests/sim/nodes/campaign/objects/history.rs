//! Checks the calls on the objects of one shard for linearizability.
//!
//! A search for an order is too slow for batches of several names, so the log proposes the order. Each answer has to
//! fit a state between the beginning and the end of its call. Each change of the state needs a call of its own.

use std::collections::{BTreeMap, BTreeSet};

use ringway::{Committed, Digest, LogIndex, SegmentId};

use crate::nodes::checks::{Fact, OBJECTS};

use super::model::{Names, Request};

pub struct History {
    /// Last entry that any node has applied. A call that begins now takes effect after it.
    pub end: LogIndex,
    /// States after the entries that have changed objects.
    states: BTreeMap<LogIndex, Names>,
    /// Acknowledged batches by their entries. Several calls may share an entry.
    acknowledged: BTreeMap<LogIndex, Vec<Request>>,
    /// Batches that may take effect once, between two indexes.
    doubtful: Vec<([LogIndex; 2], Request)>,
}

impl Default for History {
    fn default() -> Self {
        let (end, acknowledged) = (LogIndex(0), BTreeMap::new());
        Self { end, states: BTreeMap::from([(end, Names::new())]), acknowledged, doubtful: Vec::new() }
    }
}

impl History {
    /// Takes the next entry of the log.
    pub fn apply(&mut self, index: LogIndex, facts: &[Fact]) {
        let mut names = self.at(index).clone();
        for Fact { path, content } in facts.iter().filter(|fact| fact.path.starts_with(OBJECTS)) {
            names.remove(path);
            names.extend(content.map(|(id, root, _)| (path.clone(), (id, root))));
        }
        if names != *self.at(index) {
            self.states.insert(index, names);
        }
        self.end = index;
    }

    /// Checks the answer to a batch that has begun after an index.
    pub fn acknowledge(
        &mut self,
        began: LogIndex,
        request: &Request,
        done: &Committed,
    ) -> Result<(), String> {
        let ids = request.targets().map(|path| self.at(done.index).get(path).map(|(id, _)| id));
        let is_in_time = began < done.index && done.index <= self.end;
        if !(is_in_time && ids.eq(done.segments.iter().map(Some)) && self.explains(request, done.index)) {
            return Err(format!(
                "{request:?} has begun after {began}, and got {done:?}: {}",
                self.tell(done.index)
            ));
        }
        self.acknowledged.entry(done.index).or_default().push(request.clone());
        Ok(())
    }

    pub fn doubt(&mut self, after: LogIndex, request: Request) {
        self.doubt_between(after, LogIndex(u64::MAX), request);
    }

    pub fn doubt_between(&mut self, after: LogIndex, before: LogIndex, request: Request) {
        self.doubtful.push(([after, before], request));
    }

    pub fn at(&self, index: LogIndex) -> &Names {
        self.states.range(..=index).next_back().expect("index 0 has a state").1
    }

    pub fn is_acknowledged(&self, path: &str) -> bool {
        self.acknowledged.values().flatten().any(|request| request.changes(path))
    }

    /// Returns the first index from `began` on whose state fits an answer.
    pub fn place(&self, began: LogIndex, fits: impl Fn(&Names) -> bool) -> Option<LogIndex> {
        let later = self.states.range(began..).map(|(index, _)| *index);
        [began].into_iter().chain(later).find(|index| fits(self.at(*index)))
    }

    /// Returns the versions that a path has had from `began` on. `None` stands for a time without one.
    pub fn versions(&self, began: LogIndex, path: &str) -> BTreeSet<Option<(SegmentId, Digest)>> {
        let later = self.states.range(began..).map(|(_, names)| names);
        later.chain([self.at(began)]).map(|names| names.get(path).copied()).collect()
    }

    /// Checks that each change of a name belongs to an acknowledged batch, or to a doubtful one of its own.
    pub fn check(&self) -> Result<(), String> {
        let mut taken: BTreeMap<usize, (LogIndex, &String)> = BTreeMap::new();
        for (index, after) in self.states.iter().skip(1) {
            let before = self.before(*index);
            let paths = BTreeSet::from_iter(before.keys().chain(after.keys()));
            for path in paths.into_iter().filter(|path| before.get(*path) != after.get(*path)) {
                let doubtful = taken.iter().filter(|(_, (at, _))| at == index);
                let doubtful = doubtful.map(|(call, _)| &self.doubtful[*call].1);
                let mut known = self.acknowledged.get(index).into_iter().flatten().chain(doubtful);
                if !known.any(|request| request.changes(path))
                    && !self.assign(*index, path, &mut taken, &mut BTreeSet::new())
                {
                    return Err(format!("no call explains {path}: {}", self.tell(*index)));
                }
            }
        }
        Ok(())
    }

    /// Finds a doubtful batch for a change. An earlier change gives its batch up if another one explains it too.
    fn assign<'a>(
        &self,
        index: LogIndex,
        path: &'a String,
        taken: &mut BTreeMap<usize, (LogIndex, &'a String)>,
        tried: &mut BTreeSet<usize>,
    ) -> bool {
        for (call, ([after, before], request)) in self.doubtful.iter().enumerate() {
            let fits =
                *after < index && index < *before && request.changes(path) && self.explains(request, index);
            if fits
                && tried.insert(call)
                && taken
                    .get(&call)
                    .copied()
                    .is_none_or(|(index, path)| self.assign(index, path, taken, tried))
            {
                taken.insert(call, (index, path));
                return true;
            }
        }
        false
    }

    fn explains(&self, request: &Request, index: LogIndex) -> bool {
        request.leads(self.before(index), self.at(index))
    }

    fn before(&self, index: LogIndex) -> &Names {
        self.at(LogIndex(index.0.saturating_sub(1)))
    }

    /// Describes what an entry has changed.
    fn tell(&self, index: LogIndex) -> String {
        let only = |one: &Names, other: &Names| {
            Names::from_iter(one.clone().into_iter().filter(|(path, it)| other.get(path) != Some(it)))
        };
        let (before, after) = (self.before(index), self.at(index));
        format!("entry {index} replaces {:?} by {:?}", only(before, after), only(after, before))
    }
}

#[test]
fn a_change_needs_a_call_of_its_own_and_a_read_needs_a_state_of_its_time() {
    use super::model::{Body, Step};
    let (path, root) = (format!("{OBJECTS}a"), crate::nodes::ledger::root_of(b"a"));
    let steps = vec![Step::Put(path.clone(), Body { number: 1, bytes: 1, root })];
    let (put, mut history) = (Request { condition: None, steps }, History::default());
    for index in [1, 2].map(LogIndex) {
        let id = SegmentId { index, ordinal: 0 };
        history.apply(index, &[Fact { path: path.clone(), content: Some((id, root, 1)) }]);
    }
    assert_eq!(
        [0, 1].map(|began| history.place(LogIndex(began), Names::is_empty)),
        [Some(LogIndex(0)), None]
    );
    let create = Request { condition: Some((path, None)), ..put.clone() };
    // The put is applied twice, or before its beginning, or against its condition. The last call explains entry 1.
    for (after, request) in [(0, put.clone()), (2, put), (1, create.clone()), (0, create)] {
        assert!(history.check().is_err());
        history.doubt(LogIndex(after), request);
    }
    assert_eq!(history.check(), Ok(()));
}
