//! Property tests: random writers, replicas and readers, each with the bytes that it has. Writers that were replaced go
//! on, and every node may be out of reach at any time.

use crate::base::ids::NodeId;
use crate::base::wire::{Reader, Writer};

use super::{
    Ballot, Copy, Election, History, Progress, Resumed, TailPlace, TailRecord, Term, Unconfirmed, Unflushed,
    VoterSet, quorum,
};

/// Numbers that follow from a seed.
pub(super) struct Chance(pub(super) u64);

impl Chance {
    pub(super) fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % end
    }
}

#[derive(Default)]
struct Node {
    copy: Copy,
    bytes: Vec<u8>,
}

struct Writing {
    ballot: Ballot,
    history: History,
    bytes: Vec<u8>,
    progress: Progress,
}

#[derive(Default)]
struct Follower {
    place: TailPlace,
    bytes: Vec<u8>,
}

struct World {
    chance: Chance,
    nodes: Vec<Node>,
    writers: Vec<Writing>,
    followers: Vec<Follower>,
    /// Bytes that were acknowledged as durable on enough replicas.
    acknowledged: Vec<u8>,
    durable: usize,
    openings: u64,
    gaps: u64,
    refused: u64,
}

impl World {
    fn new(seed: u64) -> Self {
        let count = [3, 4, 5][(seed % 3) as usize];
        let durable = count / 2 + 1;
        let nodes = (0..count).map(|_| Node::default());
        let followers = (0..3).map(|_| Follower::default());
        Self {
            chance: Chance(seed),
            nodes: nodes.collect(),
            writers: Vec::new(),
            followers: followers.collect(),
            acknowledged: Vec::new(),
            durable,
            openings: 0,
            gaps: 0,
            refused: 0,
        }
    }

    fn node(&mut self) -> usize {
        self.chance.below(self.nodes.len() as u64) as usize
    }

    fn open(&mut self) {
        let own = self.node();
        let epoch = self.nodes[own].copy.promised.epoch + 1 + self.chance.below(2);
        let ballot = Ballot { epoch, node: NodeId(own as u64) };
        let mut election = Election::new(quorum(self.nodes.len(), self.durable));
        for at in 0..self.nodes.len() {
            if at != own && self.chance.below(4) == 0 {
                continue; // out of reach
            }
            match self.nodes[at].copy.promise(ballot) {
                Ok(()) => election.promised(NodeId(at as u64), self.nodes[at].copy.history.clone()),
                Err(_) => self.refused += 1,
            }
        }
        let Some((best, history)) = election.best(NodeId(own as u64)).filter(|_| election.is_won()) else {
            return;
        };
        let mut history = history.clone();
        let bytes = self.nodes[best.0 as usize].bytes.clone();
        assert!(bytes.starts_with(&self.acknowledged), "a new writer lacks acknowledged bytes");
        history.begin(Term { epoch, generation: 0 });
        self.writers.retain(|writer| writer.ballot.node != ballot.node);
        let mut progress = Progress::default();
        progress.begin(history.last().0);
        let size = self.nodes.len();
        progress.set_voters(vec![VoterSet { size, met: (0..size as u64).map(NodeId).collect() }]);
        self.writers.push(Writing { ballot, history, bytes, progress });
        self.openings += 1;
        self.own(self.writers.len() - 1);
    }

    /// Makes a writer's bytes durable on its own node, unless the node has promised another writer.
    fn own(&mut self, at: usize) {
        let writer = &mut self.writers[at];
        let node = &mut self.nodes[writer.ballot.node.0 as usize];
        if node.copy.take(writer.ballot, &writer.history).is_ok() {
            node.bytes.clone_from(&writer.bytes);
            writer.progress.has(
                writer.ballot.node,
                writer.history.last().0,
                writer.history.len(),
                writer.history.len(),
            );
        }
    }

    fn append(&mut self, at: usize) {
        let count = 1 + self.chance.below(9);
        for _ in 0..count {
            let byte = self.chance.below(256) as u8;
            self.writers[at].bytes.push(byte);
        }
        let len = self.writers[at].bytes.len() as u64;
        self.writers[at].history.extend(len);
        if self.chance.below(2) == 0 {
            self.own(at);
        }
    }

    /// Cuts bytes that were not acknowledged, as an engine does with a torn record.
    fn cut(&mut self, at: usize) {
        let writer = &mut self.writers[at];
        let agreed = writer.bytes.iter().zip(&self.acknowledged).take_while(|(ours, known)| ours == known);
        let least = agreed.count() as u64;
        let len = writer.history.len();
        if least >= len {
            return;
        }
        let to = least + self.chance.below(len - least);
        let (term, _) = writer.history.last();
        writer.history = writer.history.prefix(to);
        writer.history.begin(Term { generation: term.generation + 1, ..term });
        writer.bytes.truncate(to as usize);
        writer.progress.begin(writer.history.last().0);
        self.own(at);
    }

    fn replicate(&mut self, at: usize) {
        let to = self.node();
        let writer = &mut self.writers[at];
        if writer.ballot.node.0 as usize == to {
            return;
        }
        let node = &mut self.nodes[to];
        let Ok(common) = node.copy.follow(writer.ballot, &writer.history) else {
            self.refused += 1;
            return;
        };
        assert_eq!(
            node.bytes[..common as usize],
            writer.bytes[..common as usize],
            "equal terms, equal bytes"
        );
        let mark = common + self.chance.below(writer.history.len() - common + 1);
        node.bytes = writer.bytes[..mark as usize].to_vec();
        node.copy.take(writer.ballot, &writer.history.prefix(mark)).expect("it has just followed");
        writer.progress.has(NodeId(to as u64), writer.history.last().0, mark, mark);
    }

    fn acknowledge(&mut self, at: usize) {
        let writer = &self.writers[at];
        let len = writer.history.len();
        if len > 0 && writer.progress.durable(&writer.history, len) >= self.durable {
            let known = self.acknowledged.len().min(writer.bytes.len());
            assert_eq!(writer.bytes[..known], self.acknowledged[..known], "two writers acknowledge");
            if writer.bytes.len() > self.acknowledged.len() {
                self.acknowledged.clone_from(&writer.bytes);
            }
        }
    }

    fn read(&mut self) {
        let who = self.chance.below(self.followers.len() as u64) as usize;
        let from = self.node();
        let follower = &mut self.followers[who];
        let node = &self.nodes[from];
        match node.copy.history.resume(follower.place) {
            Resumed::Behind => {}
            Resumed::Gap(place) => {
                self.gaps += 1;
                assert!(place.offset <= follower.place.offset, "a gap leads back");
                let agreed = place.offset as usize;
                assert_eq!(follower.bytes[..agreed], node.bytes[..agreed], "the reader may keep these");
                follower.bytes.truncate(agreed);
                follower.place = place;
            }
            Resumed::Here => {
                let at = follower.place.offset as usize;
                assert_eq!(follower.bytes, node.bytes[..at], "a place names its content");
                let to = at + self.chance.below((node.bytes.len() - at) as u64 + 1) as usize;
                follower.bytes.extend_from_slice(&node.bytes[at..to]);
                follower.place = node.copy.history.place(to as u64);
            }
        }
    }

    fn step(&mut self) {
        let act = self.chance.below(20);
        if act == 0 || self.writers.is_empty() {
            return self.open();
        }
        let at = self.chance.below(self.writers.len() as u64) as usize;
        match act {
            1 => self.cut(at),
            2..=6 => self.append(at),
            7..=13 => self.replicate(at),
            _ => self.read(),
        }
        self.acknowledge(at);
    }
}

#[test]
fn acknowledged_bytes_are_in_every_later_tail_and_readers_are_told_of_all_others() {
    let mut openings = 0;
    let mut gaps = 0;
    let mut refused = 0;
    let mut acknowledged = 0;
    for seed in 0..300 {
        let mut world = World::new(seed);
        // Some of the files have more terms than a history may keep.
        let steps = if seed % 50 == 0 { 12_000 } else { 700 };
        (0..steps).for_each(|_| world.step());
        openings += world.openings;
        gaps += world.gaps;
        refused += world.refused;
        acknowledged += world.acknowledged.len();
    }
    let reached = [openings > 3000, gaps > 1000, refused > 1000, acknowledged > 10_000];
    assert_eq!(reached, [true; 4], "{openings} {gaps} {refused} {acknowledged}");
}

fn history(spans: &[(u64, u64, u64)], len: u64) -> History {
    let mut history = History::default();
    for (epoch, generation, start) in spans {
        if *start > 0 {
            history.extend(*start);
        }
        history.begin(Term { epoch: *epoch, generation: *generation });
    }
    history.extend(len);
    history
}

/// An engine that cut its log to use it again could do so 127 times. Then nobody could open the file any more.
#[test]
fn a_file_has_any_number_of_writers_and_is_used_again_any_number_of_times() {
    let mut cut = History::default();
    let mut opened = History::default();
    let mut replica = History::default();
    for epoch in 1..=1000 {
        cut = cut.prefix(0);
        cut.begin(Term { epoch, generation: 0 });
        cut.extend(100);
        opened.begin(Term { epoch, generation: 0 });
        opened.extend(epoch * 10);
        assert_eq!(opened.common(&replica), replica.len(), "a replica copies nothing twice");
        replica = opened.clone();
    }
    let mut out = Vec::new();
    opened.write(&mut Writer::new(&mut out)).expect("few terms");
    assert_eq!(History::read(&mut Reader::new(&out)), Ok(opened));
    assert_eq!(cut.place(50), TailPlace { epoch: 1000, generation: 0, offset: 50 });
}

#[test]
fn a_place_parses_only_the_text_that_it_displays() {
    let place = TailPlace { epoch: 12, generation: 3, offset: 4096 };
    assert_eq!(place.to_string().parse(), Ok(place));
    for wrong in ["", "1.2", "1.2.3.4", "1.2.x", "+1.2.3", "01.2.3"] {
        assert!(wrong.parse::<TailPlace>().is_err(), "{wrong}");
    }
}

#[test]
fn the_label_of_a_sealed_file_tells_its_terms() {
    let sealed = history(&[(7, 0, 0), (9, 0, 50), (9, 1, 50)], 80);
    assert_eq!(sealed.to_label(), "7.0@0,9.1@50");
    let read = History::from_label("7.0@0,9.1@50", 80).expect("it is one");
    let place = TailPlace { epoch: 9, generation: 1, offset: 60 };
    assert_eq!((read.resume(place), read.common(&sealed)), (Resumed::Here, 80));
    let old = TailPlace { epoch: 7, generation: 0, offset: 60 };
    assert_eq!(read.resume(old), Resumed::Gap(TailPlace { epoch: 7, generation: 0, offset: 50 }));
    let cut = history(&[(7, 0, 0), (7, 1, 50)], 50);
    assert_eq!(cut.to_label(), "7.0@0,7.1@50");
    assert!(!history(&[(7, 0, 0)], 80).exceeds(&cut), "the writer has truncated these bytes off");
    assert!(!history(&[(7, 0, 0), (7, 1, 50), (8, 0, 50)], 50).exceeds(&cut), "nothing was appended");
    assert!(history(&[(7, 0, 0), (7, 1, 50), (8, 0, 50)], 51).exceeds(&cut));
    for wrong in ["7.0@5", "7.0@0,6.0@9", "7.0@0,9.0@90", "x"] {
        assert_eq!(History::from_label(wrong, 80), None, "{wrong}");
    }
}

#[test]
fn a_history_reads_back_and_refuses_disorder() {
    let some = history(&[(7, 0, 0), (9, 0, 50)], 80);
    let mut out = Vec::new();
    some.write(&mut Writer::new(&mut out)).expect("few terms");
    assert_eq!(History::read(&mut Reader::new(&out)), Ok(some));
    out[0] = 20; // the length is before the start of the last term
    assert!(History::read(&mut Reader::new(&out)).is_err());
}

#[test]
fn a_quorum_meets_every_set_that_makes_appends_durable_and_every_other_quorum() {
    for count in 1..8 {
        for durable in 1..=count {
            let needed = quorum(count, durable);
            assert!(needed + durable > count && 2 * needed > count && needed <= count, "{count} {durable}");
        }
    }
}

#[test]
fn no_unconfirmed_byte_is_forgotten_and_a_pass_over_all_parts_confirms_them() {
    for seed in 0..200 {
        let mut chance = Chance(seed);
        let mut marked = Unconfirmed::default();
        let mut model = [false; 24];
        for _ in 0..8 {
            let range = chance.below(25)..chance.below(25);
            let is_added = chance.below(3) > 0;
            range.clone().for_each(|at| model[at as usize] = is_added);
            if is_added {
                marked.add(range)
            } else {
                marked.remove(range)
            }
            assert!((0..24).all(|at| !model[at as usize] || marked.range().contains(&at)), "seed {seed}");
        }
        let mut at = 0;
        while at < 24 {
            let (end, is_confirmed) = marked.first_part(&(at..24.min(at + 1 + chance.below(9))));
            assert!(
                end > at && (at..end).all(|at| marked.range().contains(&at) != is_confirmed),
                "seed {seed}"
            );
            marked.remove(at..end);
            at = end;
        }
        assert_eq!(marked, Unconfirmed::default(), "seed {seed}");
    }
}

#[test]
fn a_torn_record_falls_back_to_the_previous_one() {
    let copy = Copy { promised: Ballot { epoch: 9, node: NodeId(2) }, history: history(&[(7, 0, 0)], 80) };
    let first = TailRecord {
        listing: None,
        number: 4,
        copy,
        is_writer: true,
        path: "wal/000007.log".to_owned(),
        last_bytes: Vec::new(),
    };
    let second = TailRecord { number: 5, is_writer: false, last_bytes: vec![7; 30], ..first.clone() };
    let mut file = vec![0; 2 * crate::base::limits::TAIL_SLOT_BYTES];
    for record in [&first, &second] {
        let at = record.offset() as usize;
        let bytes = record.encode();
        file[at..at + bytes.len()].copy_from_slice(&bytes);
    }
    assert_eq!(TailRecord::latest(&file), Some(second.clone()));
    let at = second.offset() as usize;
    file[at + 40..at + 80].fill(0);
    assert_eq!(TailRecord::latest(&file), Some(first));
    file[..at].fill(0);
    assert_eq!(TailRecord::latest(&file), None);
}

#[test]
fn the_flushed_file_and_the_unflushed_bytes_are_the_whole_copy() {
    let mut carried = 0;
    for seed in 0..200 {
        let mut chance = Chance(seed);
        let mut file = Vec::new();
        let mut flushed = Vec::new();
        let mut unflushed = Unflushed::None;
        for _ in 0..60 {
            let is_truncated = chance.below(20) == 0;
            let at = if is_truncated { chance.below(file.len() as u64 + 1) } else { file.len() as u64 };
            let most = [2, 300, 9000][chance.below(3) as usize];
            let more: Vec<u8> = (0..=chance.below(most)).map(|_| chance.below(256) as u8).collect();
            file.truncate(at as usize);
            file.extend_from_slice(&more);
            unflushed.written(at, &more);
            let len = at + chance.below(more.len() as u64 + 1);
            let Some(last) = unflushed.up_to(len) else {
                (flushed, unflushed) = (file.clone(), Unflushed::None);
                continue;
            };
            assert!(last.len() <= crate::base::limits::TAIL_ENTRY_BYTES_MAX, "seed {seed}");
            let restored = [&flushed[..len as usize - last.len()], last].concat();
            assert!(restored == file[..len as usize], "seed {seed}");
            carried += 1;
        }
    }
    assert!(carried > 5000, "{carried}");
}
