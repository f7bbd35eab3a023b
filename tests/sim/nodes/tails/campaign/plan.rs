//! Choices of a seed. Each seed has only some kinds of events, so that rare series of few kinds occur.

use crate::simulator::Rng;

/// Paths of the files.
pub const PATHS: [&str; 3] = ["wal/1.log", "wal/2.log", "journal"];

/// Kind of an event.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Event {
    Fault(Fault),
    Call(Call),
    Loss(Loss),
    Command(Command),
}

/// Failure that ends by itself and destroys nothing durable.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Fault {
    Kill,
    PowerCut,
    PowerCutOfAll,
    CrashAtStep,
    Pause,
    Partition,
    /// Partition with two nodes on one side.
    Split,
    OneWay,
    SlowDisk,
}

/// Action of the engines.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Call {
    /// Other engines open a file while its writer goes on.
    Race,
    Cut,
    CutAfterOpening,
    Seal,
    Remove,
    /// A file has no writer for long.
    Abandon,
    /// No engine appends for long, so the group falls asleep.
    Rest,
}

/// Data that one node loses.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Loss {
    Disk,
    Folder,
    Record,
    DamagedRecord,
    Copy,
    ShortCopy,
}

/// Command of an operator.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Command {
    /// Moves the shard away from a node.
    Drain,
    /// Removes a node, or adds the one that is removed.
    LeaveOrJoin,
    /// Takes a node's vote, or gives it back.
    Vote,
    HandOver,
}

#[derive(Clone, Debug)]
pub struct Plan {
    pub nodes: u64,
    pub cores: u16,
    pub snapshot_entries: u64,
    /// Whether the shard has three copies on five nodes, and a node that is away for four seconds is replaced.
    pub is_placed: bool,
    pub has_lease: bool,
    /// Whether engines use a `Log` beside the files.
    pub has_log: bool,
    /// Number of events at level 9, before the upgrade. `None` begins at the newest level.
    pub upgrade_after: Option<u64>,
    /// `survives_on` of each file.
    pub files: Vec<Option<u32>>,
    pub kinds: Vec<Event>,
    pub events: u64,
}

impl Plan {
    pub fn drawn(seed: u64) -> Self {
        let mut rng = Rng::new(seed ^ 0x7a11);
        let is_placed = rng.below(3) == 0;
        let nodes = if is_placed || rng.below(4) == 0 { 5 } else { 3 };
        let mut kinds = Vec::new();
        let mut some_of = |rng: &mut Rng, all: &[Event]| kinds.extend(all.iter().filter(|_| rng.coin()));
        some_of(&mut rng, &FAULTS.map(Event::Fault));
        some_of(&mut rng, &CALLS.map(Event::Call));
        let loses = rng.coin();
        if loses {
            some_of(&mut rng, &LOSSES.map(Event::Loss));
        }
        if rng.coin() {
            some_of(&mut rng, &[Command::LeaveOrJoin, Command::Vote, Command::HandOver].map(Event::Command));
        }
        kinds.extend(is_placed.then_some([Event::Command(Command::Drain); 2]).into_iter().flatten());
        kinds.push(Event::Call(Call::Race));
        // A single copy outlives no loss.
        let least = if loses { 2 } else { 1 };
        let survives_on = |rng: &mut Rng| (rng.below(4) == 0).then(|| rng.within(least..=3) as u32);
        Self {
            nodes,
            cores: 1 + u16::from(rng.below(5) == 0),
            snapshot_entries: if rng.coin() { 16 } else { 1000 },
            is_placed,
            // A generator of its own leaves the other choices of the recorded seeds as they are.
            has_lease: if is_placed { Rng::new(seed ^ 0x1ea5e).below(3) } else { rng.below(3) } == 0,
            upgrade_after: (rng.below(6) == 0).then(|| rng.below(8)),
            files: (0..rng.within(1..=3)).map(|_| survives_on(&mut rng)).collect(),
            kinds,
            events: rng.within(8..=20),
            has_log: rng.coin(),
        }
    }

    /// Returns a plan for three nodes and one file, with these kinds of events.
    pub fn only(kinds: &[Event], events: u64) -> Self {
        Self {
            nodes: 3,
            cores: 1,
            snapshot_entries: 1000,
            is_placed: false,
            has_lease: false,
            has_log: false,
            upgrade_after: None,
            files: vec![None],
            kinds: kinds.to_vec(),
            events,
        }
    }
}

const FAULTS: [Fault; 9] = [
    Fault::Kill,
    Fault::PowerCut,
    Fault::PowerCutOfAll,
    Fault::CrashAtStep,
    Fault::Pause,
    Fault::Partition,
    Fault::Split,
    Fault::OneWay,
    Fault::SlowDisk,
];
const CALLS: [Call; 7] =
    [Call::Cut, Call::CutAfterOpening, Call::Seal, Call::Seal, Call::Remove, Call::Abandon, Call::Rest];
const LOSSES: [Loss; 6] =
    [Loss::Disk, Loss::Folder, Loss::Record, Loss::DamagedRecord, Loss::Copy, Loss::ShortCopy];
