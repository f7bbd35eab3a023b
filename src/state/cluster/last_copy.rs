//! Decides which files would be left with too few good copies if a node gave its copy up (decision D32).
//!
//! Each node describes its copy as a [`Holding`]. [`Evidence::fate`] is the one function that judges them. Every
//! command and every automatic step that gives a copy up asks it.

use rkyv::{Archive, Deserialize, Serialize};

use crate::base::ids::{LogIndex, SegmentId};

/// Largest number of runs that a holding describes one by one. It is unsure of all later files.
const RUNS_MAX: usize = 16 * 1024;

/// Id of a segment, in a form that can be archived.
type Key = (u64, u32);

const LAST_KEY: Key = (u64::MAX, u32::MAX);

/// State of one file on one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum Has {
    /// The file is durable and verified, and no damage is known.
    Good,
    /// The node may have the content. It counts as a copy that would be lost, and not as one that stays.
    Unsure,
    /// The file is missing or damaged.
    No,
}

/// State of all files of a shard on one node. Its size grows with the gaps, and not with the files.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct Holding {
    /// Runs of files that are not good, in ascending order.
    runs: Vec<Run>,
}

/// Files that follow each other in the manifest and have the same state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
struct Run {
    first: Key,
    last: Key,
    has: Has,
}

/// Builder of a [`Holding`] from the files of a manifest, in the order of their ids.
#[derive(Debug, Default)]
pub struct HoldingBuilder {
    runs: Vec<Run>,
    /// Whether the previous file belongs to the last run.
    is_in_run: bool,
}

/// Answer of a node that keeps its copy.
#[derive(Clone, Debug)]
pub struct Witness {
    /// Whether the node has to have the files. The copy of another witness only counts as one that exists.
    pub is_awaited: bool,
    /// Files of the node.
    pub holding: Holding,
}

/// Answers of the nodes to one question.
#[derive(Clone, Debug)]
pub struct Evidence {
    /// Files of the node that gives its copy up.
    pub leaving: Holding,
    /// Answers of the nodes that stay. A node that does not answer has no entry.
    pub staying: Vec<Witness>,
    /// Index up to which every awaited witness has to have a file. One good copy is enough for a later file, so that
    /// the writes of other nodes do not prolong the wait.
    pub due: LogIndex,
}

/// Result for one file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    /// The file has enough good copies elsewhere, or the leaving node has none to take away.
    Safe,
    /// The leaving node may have the file, and too few others do.
    Short {
        /// Number of good copies that would be left.
        good: u32,
    },
    /// No node that answers has the file. Waiting does not help.
    Lost,
}

impl Holding {
    /// Returns the holding of a node that lacks every file up to an index, and may have every later one.
    #[must_use]
    pub fn unsure_after(index: LogIndex) -> Self {
        let lacked = Run { first: (0, 0), last: (index.0, u32::MAX), has: Has::No };
        HoldingBuilder { runs: vec![lacked], is_in_run: false }.finish(index)
    }

    /// Returns the holding of a node whose files are out of reach for good.
    #[must_use]
    pub fn nothing() -> Self {
        Self { runs: vec![Run { first: (0, 0), last: LAST_KEY, has: Has::No }] }
    }

    /// Returns the state of a file of the manifest. The result has no meaning for a file that the node has deleted.
    #[must_use]
    pub fn has(&self, id: SegmentId) -> Has {
        let key = (id.index.0, id.ordinal);
        let run = self.runs.get(self.runs.partition_point(|run| run.last < key));
        run.filter(|run| run.first <= key).map_or(Has::Good, |run| run.has)
    }

    /// Returns whether all files after an index are good, as far as the node has described its manifest.
    pub(crate) fn has_all_after(&self, index: LogIndex) -> bool {
        // The last run stands for the entries that the node has not applied, unless there were too many runs.
        let Some((_, gaps)) = self.runs.split_last() else { return false };
        gaps.len() < RUNS_MAX && gaps.last().is_none_or(|gap| gap.last.0 <= index.0)
    }
}

impl HoldingBuilder {
    /// Notes the state of the next file.
    pub fn note(&mut self, id: SegmentId, has: Has) {
        let key = (id.index.0, id.ordinal);
        let is_full = self.runs.len() >= RUNS_MAX;
        let was_in_run = std::mem::replace(&mut self.is_in_run, has != Has::Good);
        match self.runs.last_mut() {
            Some(run) if run.last == LAST_KEY => {}
            Some(run) if was_in_run && run.has == has => run.last = key,
            _ if has == Has::Good => {}
            _ if is_full => self.runs.push(Run { first: key, last: LAST_KEY, has: Has::Unsure }),
            _ => self.runs.push(Run { first: key, last: key, has }),
        }
    }

    /// Returns the holding of a node that has noted every file up to an index. It is unsure of the later ones.
    #[must_use]
    pub fn finish(mut self, index: LogIndex) -> Holding {
        if self.runs.last().is_none_or(|run| run.last != LAST_KEY) {
            self.runs.push(Run { first: (index.0.saturating_add(1), 0), last: LAST_KEY, has: Has::Unsure });
        }
        Holding { runs: self.runs }
    }
}

impl Evidence {
    /// Returns whether a majority of `voters` that stay has a good copy of a file.
    #[must_use]
    pub fn is_on_majority(&self, id: SegmentId, voters: usize) -> bool {
        let has = |witness: &&Witness| witness.is_awaited && witness.holding.has(id) == Has::Good;
        self.staying.iter().filter(has).count() * 2 > voters
    }

    /// Returns what happens to a file if the leaving node gives its copy up.
    #[must_use]
    pub fn fate(&self, id: SegmentId) -> Fate {
        let mut good = 0;
        let mut is_lacked = false;
        for witness in &self.staying {
            match witness.holding.has(id) {
                Has::Good => good += 1,
                Has::Unsure | Has::No => is_lacked |= witness.is_awaited,
            }
        }
        match self.leaving.has(id) {
            Has::No if good == 0 => Fate::Lost,
            Has::Good | Has::Unsure if good == 0 || (is_lacked && id.index <= self.due) => {
                Fate::Short { good }
            }
            Has::Good | Has::Unsure | Has::No => Fate::Safe,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::wire::{decode_value, encode_value};

    #[test]
    fn a_holding_has_all_after_its_last_gap_unless_it_has_too_many_gaps_to_tell() {
        let holding = |gaps: u64| {
            let mut builder = HoldingBuilder::default();
            for index in 1..=2 * gaps {
                let has = if index % 2 == 1 { Has::Unsure } else { Has::Good };
                builder.note(SegmentId { index: LogIndex(index), ordinal: 0 }, has);
            }
            builder.finish(LogIndex(2 * gaps))
        };
        assert!(holding(0).has_all_after(LogIndex(0)));
        assert!(holding(2).has_all_after(LogIndex(3)) && !holding(2).has_all_after(LogIndex(2)));
        assert!(!holding(RUNS_MAX as u64 + 2).has_all_after(LogIndex(2 * RUNS_MAX as u64)));
    }

    fn draw(seed: &mut u64, below: u64) -> u64 {
        *seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (*seed >> 33) % below
    }

    fn id(index: u64, ordinal: u32) -> SegmentId {
        SegmentId { index: LogIndex(index), ordinal }
    }

    /// Returns the true state of each file on a node, and the holding that the node sends.
    fn node(seed: &mut u64, files: &[SegmentId]) -> (Vec<Has>, Holding) {
        let applied = LogIndex(draw(seed, 40));
        let odds = 3 + draw(seed, 8);
        let mut builder = HoldingBuilder::default();
        let mut states = Vec::new();
        for file in files {
            let has = [Has::No, Has::Unsure].get(draw(seed, odds) as usize).copied().unwrap_or(Has::Good);
            if file.index <= applied {
                builder.note(*file, has);
            }
            states.push(if file.index <= applied { has } else { Has::Unsure });
        }
        (states, decode_value(&encode_value(&builder.finish(applied))).expect("it reads back"))
    }

    #[test]
    fn no_file_that_may_be_on_the_leaving_node_is_safe_without_a_good_copy_and_no_other_file_is_waited_for() {
        let mut seen = [0; 3];
        for mut seed in 0..500 {
            let seed = &mut seed;
            let all = (1..20).flat_map(|index| (0..3).map(move |ordinal| id(index, ordinal)));
            let files: Vec<SegmentId> = all.filter(|_| draw(seed, 3) > 0).collect();
            let (own, leaving) = node(seed, &files);
            let others: Vec<_> =
                (0..draw(seed, 4)).map(|_| (draw(seed, 4) > 0, node(seed, &files))).collect();
            let witness = |(is_awaited, (_, holding)): &(bool, (Vec<Has>, Holding))| Witness {
                is_awaited: *is_awaited,
                holding: holding.clone(),
            };
            let staying = others.iter().map(witness).collect();
            let evidence = Evidence { leaving, staying, due: LogIndex(draw(seed, 25)) };
            for (at, file) in files.iter().enumerate() {
                assert_eq!(evidence.leaving.has(*file), own[at]);
                let copies = others.iter().filter(|(_, (states, _))| states[at] == Has::Good).count();
                let is_lacked =
                    others.iter().any(|(awaited, (states, _))| *awaited && states[at] != Has::Good);
                let is_enough = copies > 0 && (!is_lacked || file.index > evidence.due);
                let (kind, is_right) = match evidence.fate(*file) {
                    Fate::Safe => (0, copies > 0 && (is_enough || own[at] == Has::No)),
                    Fate::Short { good } => (1, own[at] != Has::No && !is_enough && good as usize == copies),
                    Fate::Lost => (2, own[at] == Has::No && copies == 0),
                };
                assert!(is_right, "{file}: {evidence:?}");
                seen[kind] += 1;
            }
        }
        assert!(seen.iter().all(|count| *count > 100), "{seen:?}");
    }

    #[test]
    fn a_holding_is_bounded_and_never_claims_a_file_that_it_left_out() {
        let mut scattered = HoldingBuilder::default();
        let mut empty = HoldingBuilder::default();
        let last = 4 * RUNS_MAX as u64;
        for index in 1..=last {
            scattered.note(id(index, 0), if index % 2 == 0 { Has::No } else { Has::Good });
            empty.note(id(index, 0), Has::No);
        }
        let scattered = scattered.finish(LogIndex(last));
        let empty = empty.finish(LogIndex(last));
        assert_eq!((scattered.runs.len(), empty.runs.len()), (RUNS_MAX + 1, 2));
        assert_eq!(decode_value(&encode_value(&scattered)), Ok(scattered.clone()));
        let states = [1, 2, last - 1, last].map(|index| scattered.has(id(index, 0)));
        assert_eq!(states, [Has::Good, Has::No, Has::Unsure, Has::Unsure]);
        assert_eq!(
            [5, 6].map(|at| Holding::unsure_after(LogIndex(5)).has(id(at, 7))),
            [Has::No, Has::Unsure]
        );
        assert_eq!(Holding::nothing().has(id(last, 0)), Has::No);
    }
}
