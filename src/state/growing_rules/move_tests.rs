//! Property test of a file that moves between voters. The log is a variable here. Replaced writers go on, and their
//! moves may be applied late.

use std::collections::BTreeSet;

use crate::base::ids::NodeId;

use super::tests::Chance;
use super::{Ballot, Copy, Election, History, Progress, Term, VoterSet, listed_quorum};

const NODES: u64 = 6;

type Nodes = BTreeSet<NodeId>;

struct Writer {
    ballot: Ballot,
    history: History,
    progress: Progress,
    voters: Nodes,
    /// Future voters, the length that they need, and whether the move is proposed.
    future: Option<(Nodes, u64, bool)>,
}

struct World {
    chance: Chance,
    copies: Vec<Copy>,
    /// Epoch and voters of the file's entry.
    epoch: u64,
    voters: Nodes,
    writers: Vec<Writer>,
    /// Histories that were acknowledged, with the epochs of their writers.
    acknowledged: Vec<(u64, History)>,
    /// Histories with which writers have begun, with their epochs.
    begun: Vec<(u64, History)>,
    moves: u64,
}

impl World {
    fn open(&mut self) {
        self.epoch += 1;
        let ballot = Ballot { epoch: self.epoch, node: NodeId(self.chance.below(NODES)) };
        let mut election = Election::new(listed_quorum(self.voters.len(), self.voters.len() / 2 + 1));
        for node in &self.voters {
            let copy = &mut self.copies[node.0 as usize];
            if self.chance.below(3) > 0 && copy.promise(ballot).is_ok() {
                election.promised(*node, copy.history.clone());
            }
        }
        let Some((_, best)) = election.best(ballot.node).filter(|_| election.is_won()) else { return };
        let mut history = best.clone();
        let mut progress = Progress::default();
        self.begun.push((ballot.epoch, history.clone()));
        history.begin(Term { epoch: ballot.epoch, generation: 0 });
        progress.begin(history.last().0);
        self.writers.push(Writer { ballot, history, progress, voters: self.voters.clone(), future: None });
    }

    /// Lets a writer take a step. `counts_future` is false for a writer that ignores the voters to which it moves.
    fn write(&mut self, at: usize, counts_future: bool) {
        let writer = &mut self.writers[at];
        let len = writer.history.len();
        match (self.chance.below(8), &mut writer.future) {
            (0, _) => writer.history.extend(len + 1),
            (1, None) => {
                let nodes = (0..4).map(|_| NodeId(self.chance.below(NODES))).collect();
                writer.future = Some((nodes, len, false));
            }
            (1, Some((nodes, _, true))) if self.epoch == writer.ballot.epoch => {
                self.moves += u64::from(self.voters != *nodes);
                self.voters.clone_from(nodes);
                if self.chance.below(2) == 0 {
                    (writer.voters, writer.future) = (self.voters.clone(), None);
                }
            }
            _ => {
                let node = NodeId(self.chance.below(NODES));
                let copy = &mut self.copies[node.0 as usize];
                if copy.follow(writer.ballot, &writer.history).is_ok() {
                    copy.take(writer.ballot, &writer.history).expect("it has promised");
                    writer.progress.has(node, writer.history.last().0, len, len);
                }
            }
        }
        let set = |nodes: &Nodes| VoterSet { size: nodes.len(), met: nodes.clone() };
        let sets = [Some(&writer.voters), writer.future.as_ref().map(|(nodes, ..)| nodes)];
        writer.progress.set_voters(sets.into_iter().flatten().map(set).collect());
        if let Some((_, due, is_proposed)) = &mut writer.future {
            *is_proposed |= writer.progress.may_move(&writer.history, *due);
        }
        if !counts_future {
            writer.progress.set_voters(vec![set(&writer.voters)]);
        }
        if writer.progress.is_durable(&writer.history, writer.history.len(), None) {
            self.acknowledged.push((writer.ballot.epoch, writer.history.clone()));
        }
    }
}

/// Returns the number of moves, or `None` if a writer began without bytes that an earlier one had acknowledged.
fn play(seed: u64, counts_future: bool) -> Option<u64> {
    let mut world = World {
        chance: Chance(seed),
        copies: vec![Copy::default(); NODES as usize],
        epoch: 0,
        voters: (0..3).map(NodeId).collect(),
        writers: Vec::new(),
        acknowledged: Vec::new(),
        begun: Vec::new(),
        moves: 0,
    };
    for _ in 0..600 {
        match world.writers.len() {
            count if count == 0 || world.chance.below(60) == 0 => world.open(),
            count => {
                let back = world.chance.below(4).saturating_sub(1) as usize;
                world.write(count - 1 - back.min(count - 1), counts_future);
            }
        }
    }
    let is_kept = |(epoch, history): &(u64, History)| {
        let mut later = world.begun.iter().filter(|(other, _)| other > epoch);
        later.all(|(_, begun)| begun.common(history) == history.len())
    };
    world.acknowledged.iter().all(is_kept).then_some(world.moves)
}

#[test]
fn every_later_writer_has_the_acknowledged_bytes_however_the_file_moves() {
    let moves: u64 = (0..300).map(|seed| play(seed, true).unwrap_or_else(|| panic!("seed {seed}"))).sum();
    assert!(moves > 300, "{moves}");
    assert!((0..300).any(|seed| play(seed, false).is_none()), "the check can fail");
}

#[test]
fn an_engine_keeps_its_file_through_completions_and_not_through_another_engine() {
    let after = |base: &History, at: u64, term: Term, len: u64| {
        let mut history = base.prefix(at);
        history.begin(term);
        history.extend(len);
        history
    };
    let own = after(&History::default(), 0, Term { epoch: 1, generation: 0 }, 150);
    let longer = after(&History::default(), 0, Term { epoch: 1, generation: 0 }, 200);
    assert!(own.is_continued_by(&after(&own, 100, Term::completion(2), 100)));
    assert!(own.is_continued_by(&after(&longer, 200, Term::completion(2), 200)));
    assert!(!own.is_continued_by(&after(&own, 150, Term { epoch: 2, generation: 0 }, 150)));
    // The engine has truncated its file, and the other copies still have the bytes from before.
    let cut = after(&own, 50, Term { epoch: 1, generation: 1 }, 50);
    assert!(!cut.is_continued_by(&after(&own, 100, Term::completion(2), 100)));
    assert!(cut.is_continued_by(&after(&own, 40, Term::completion(2), 40)));
}

#[test]
fn a_label_of_many_terms_keeps_the_latest_ones() {
    let mut history = History::default();
    for epoch in 1_000_000..1_000_100 {
        history.begin(Term { epoch, generation: 0 });
        history.extend(history.len() + 1000);
    }
    let label = history.to_label();
    let read = History::from_label(&label, history.len()).expect("a history");
    assert!(label.len() <= crate::base::limits::LABEL_BYTES_MAX);
    assert_eq!((read.rank(), read.place(95_500)), (history.rank(), history.place(95_500)));
}
