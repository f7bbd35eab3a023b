//! Choices of a seed. Each seed has only some items, so that rare series of few kinds of events occur.

use std::collections::BTreeSet;
use std::fmt;

use ringway::admin::config::{RaftConfig, Rates, WorkShares};

use crate::nodes::host::{Shape, three};
use crate::simulator::{Rng, SimOptions};

/// Declares the items in lists.
macro_rules! items {
    ($($(#[$list_doc:meta])* $list:ident: $($(#[$doc:meta])* $item:ident),*;)*) => {
        /// Feature, or kind of event.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Item {
            $($($(#[$doc])* $item,)*)*
        }

        pub const ALL: &[Item] = &[$($(Item::$item,)*)*];
        $($(#[$list_doc])* pub const $list: &[Item] = &[$(Item::$item),*];)*
    };
}

items! {
    /// Features that the cluster and its engines use.
    FEATURES:
        /// Shards have three copies on five nodes, and a node that is away for four seconds is replaced.
        Copies,
        Zones, WriterLease, CompactorLease, Growing, Log,
        /// Without this, every file is too large for the log.
        SmallFiles,
        /// Engines replace files of other engines, beside slow readers.
        Updates,
        /// The engines rest now and then, so that groups fall asleep.
        Sleep,
        Queue, Views, Conditions, OtherDisk, Limits, Trash,
        /// A further shard replicates the directory of an engine with markers as cuts.
        Markers,
        /// Clients put, rename, copy, get and list objects of all sizes.
        Objects,
        /// The run ends with bit rot under a read, with full disks on all holders, and with a large deletion.
        Store,
        /// Nodes race to fix the shards for buckets. Clients make and delete buckets, and overwrite their keys.
        /// Operators promise, erase and restore the past.
        Buckets,
        /// Clients of objects write their contents piece by piece. Some are slow, and some vanish.
        Streams,
        /// Such clients send parts through several nodes, and join them.
        Uploads,
        /// Events strike amid large puts, whose node may stay paused while its clients go elsewhere.
        Ambush,
        /// During each fault, a node lacks descriptors or memory.
        Shortage,
        /// Operators restore the objects of a backup through any node, beside the clients of objects.
        Restores,
        /// The clock of one node is days off, and jumps before each event.
        WrongClock,
        /// Every holder runs an engine on a `Journal`, whose writers stall before their commits.
        Journal;
    /// Failures that end by themselves and destroy nothing durable.
    FAULTS:
        Kill, PowerCut, CrashAtStep, Pause, Partition,
        /// Packets are lost in one direction.
        OneWay,
        /// Bytes are changed, or connections are reset.
        BadLink,
        SlowLink, DiskFull, FailingDisk, SlowDisk;
    /// Failures that also stay after the last fault, while the shards have to go on.
    TROUBLES:
        /// One or two nodes are down.
        Outage,
        /// A node cannot be dialled.
        Wall,
        /// A node cannot open one shard.
        Unopened,
        /// A folder is in the place of a file on one replica.
        Blocked,
        /// A reader keeps a file pinned.
        ReaderPin;
    /// Data that one node loses.
    LOSSES:
        LostDisk,
        /// The folder of the growing files, or the other disk's part of the shard.
        LostFolder,
        /// Records or copies of growing files.
        LostRecord,
        LostFiles, Rot;
    /// Commands of an operator.
    COMMANDS:
        Join, Leave,
        /// A node loses its vote.
        Vote,
        Drain, Replicas, PinShard, HandOver, RecoverShard, RecoverCluster;
    /// Actions of the engines of growing files.
    CALLS:
        /// Other engines open a file while its writer goes on.
        Race,
        Cut, CutAfterOpening, Seal, Remove,
        /// A file has no writer for long.
        Abandon;
    /// Beginnings at an earlier level.
    BEGINNINGS:
        /// The nodes begin as the last release, and are replaced during the first half of the events. The level then
        /// rises amid puts.
        Upgrade;
}

/// Items that need `Objects`, each with the percentage of such seeds that have it.
const OF_OBJECTS: [(Item, u64); 4] =
    [(Item::Streams, 70), (Item::Uploads, 60), (Item::Ambush, 60), (Item::Restores, 60)];

/// Items with which one clock may decide: in a former release, in a majority of one node, or in an engine's files.
pub const TRUSTING_ONE_CLOCK: [Item; 7] = [
    Item::Upgrade,
    Item::Leave,
    Item::Vote,
    Item::Replicas,
    Item::RecoverShard,
    Item::RecoverCluster,
    Item::Markers,
];

/// Returns the kinds of events that the table of pairs has.
pub fn event_kinds() -> Vec<Item> {
    [FAULTS, TROUBLES, LOSSES, COMMANDS].concat()
}

impl Item {
    /// Returns the item without which this one has no effect.
    fn need(self) -> Option<Self> {
        let is_placed =
            matches!(self, Self::Zones | Self::Drain | Self::Replicas | Self::PinShard | Self::RecoverShard);
        let grows = CALLS.contains(&self) || matches!(self, Self::LostFolder | Self::LostRecord);
        let puts = OF_OBJECTS.iter().any(|(item, _)| *item == self);
        let needs = [
            (puts, Self::Objects),
            (is_placed, Self::Copies),
            (grows, Self::Growing),
            (self == Self::Join, Self::Leave),
            (self == Self::Journal, Self::WriterLease),
        ];
        needs.into_iter().find_map(|(is_needed, item)| is_needed.then_some(item))
    }

    pub fn is_recovery(self) -> bool {
        matches!(self, Self::RecoverShard | Self::RecoverCluster)
    }

    /// Returns whether the event may leave a group with the logs of a bare majority.
    pub fn weakens(self) -> bool {
        matches!(self, Self::LostDisk | Self::LostFolder | Self::LostRecord) || self.is_recovery()
    }
}

/// One or two things that happen at the same time.
#[derive(Clone, Copy, Debug)]
pub struct Event {
    pub first: Item,
    pub second: Option<Item>,
    /// Seed of the event's own choices. They stay the same when other events are left out.
    pub seed: u64,
}

/// File system whose habits the disks of a seed have.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileSystem {
    Ext4,
    Xfs,
    Btrfs,
}

#[derive(Clone, Debug)]
pub struct Plan {
    pub file_system: FileSystem,
    pub items: BTreeSet<Item>,
    pub events: Vec<Event>,
    shape: Shape,
    /// `survives_on` of each growing file.
    pub files: Vec<Option<u32>>,
    /// Number of shards that move at a time.
    pub moves: u32,
    /// Whether a shard may have fewer than three copies. Such a shard outlives no loss of a log.
    pub allows_few_copies: bool,
}

impl Plan {
    pub fn drawn(seed: u64) -> Self {
        let mut rng = Rng::new(seed ^ 0x7a11);
        // The later items have random numbers of their own, so that the recorded seeds keep their plans.
        let features = Vec::from_iter(FEATURES.iter().copied().filter(|item| *item < Item::Markers));
        let chances = [(&features[..], 3), (&event_kinds()[..], 6), (CALLS, 2), (&[Item::Upgrade], 10)]
            .map(|(items, odds)| items.iter().copied().filter(|_| rng.below(odds) == 0).collect::<Vec<_>>());
        let mut items: BTreeSet<Item> = chances.into_iter().flatten().collect();
        items.extend([Item::SmallFiles, Item::Conditions].into_iter().filter(|_| rng.coin()));
        items.extend((Rng::new(seed ^ 0xc075).below(4) == 0).then_some(Item::Markers));
        items.extend((Rng::new(seed ^ 0x0b1e).below(3) == 0).then_some(Item::Objects));
        items.extend((Rng::new(seed ^ 0x5704).below(6) == 0).then_some(Item::Store));
        items.extend((Rng::new(seed ^ 0xb0c7).below(5) == 0).then_some(Item::Buckets));
        items.extend((Rng::new(seed ^ 0x5407).below(5) == 0).then_some(Item::Shortage));
        items.extend((Rng::new(seed ^ 0x70a1).below(3) > 0).then_some(Item::Journal));
        let mut own = Rng::new(seed ^ 0xd4af);
        items.extend(
            OF_OBJECTS.into_iter().filter_map(|(item, percent)| (own.below(100) < percent).then_some(item)),
        );
        let (first, second) = pair_of(seed);
        items.extend([first, second].into_iter().flat_map(|item| [Some(item), item.need()]).flatten());
        let outvotes_clock = !items.iter().any(|item| TRUSTING_ONE_CLOCK.contains(item));
        items.extend((outvotes_clock && Rng::new(seed ^ 0xc10c).coin()).then_some(Item::WrongClock));
        drop_idle(&mut items);
        let kinds: Vec<Item> = items
            .iter()
            .copied()
            .filter(|item| !FEATURES.contains(item) && !BEGINNINGS.contains(item))
            .collect();
        let faults: Vec<Item> = kinds.iter().copied().filter(|item| FAULTS.contains(item)).collect();
        let mut events = Vec::new();
        for _ in 0..rng.within(6..=12) {
            let [first, second] = [(); 2].map(|()| kinds[rng.index(kinds.len())]);
            // A call of an engine takes milliseconds, and would seldom meet a fault by chance.
            let fault =
                faults.get(rng.index(faults.len().max(1))).copied().filter(|_| CALLS.contains(&first));
            let second = fault.filter(|_| rng.coin()).or((rng.below(4) == 0).then_some(second));
            events.push(Event { first, second, seed: rng.word() });
        }
        for _ in 0..2 {
            events.insert(rng.index(events.len()), Event { first, second: Some(second), seed: rng.word() });
        }
        let is_weakened = items.iter().any(|item| item.weakens());
        let survives_on =
            |rng: &mut Rng| (rng.below(4) == 0).then(|| rng.within(1 + u64::from(is_weakened)..=3) as u32);
        let files: Vec<_> = (0..rng.within(1..=3)).map(|_| survives_on(&mut rng)).collect();
        let allows_few_copies =
            !is_weakened && (!items.contains(&Item::Growing) || files.iter().all(Option::is_none));
        Self {
            file_system: [FileSystem::Ext4, FileSystem::Xfs, FileSystem::Btrfs]
                [Rng::new(seed ^ 0xf5f5).index(3)],
            shape: shape(&mut rng, &items),
            moves: [1, 1, 4][rng.index(3)],
            items,
            events,
            files,
            allows_few_copies,
        }
    }

    /// Returns the plan with only some of its items.
    pub fn only(&self, keeps: impl Fn(Item) -> bool) -> Self {
        let mut items = self.items.iter().copied().filter(|item| keeps(*item)).collect();
        drop_idle(&mut items);
        Self { items, ..self.clone() }
    }

    pub fn has(&self, item: Item) -> bool {
        self.items.contains(&item)
    }

    pub fn options(&self) -> SimOptions {
        let mut options = SimOptions::default();
        options.disk.reserves_whole_ranges = self.file_system == FileSystem::Xfs;
        options.disk.shows_space_late = self.file_system == FileSystem::Btrfs;
        options
    }

    pub fn shape(&self) -> Shape {
        Shape {
            anyone_updates: self.has(Item::Updates),
            rates: if self.has(Item::Limits) { self.shape.rates } else { Rates::default() },
            has_other_disk: self.has(Item::OtherDisk),
            has_trash: self.has(Item::Trash),
            has_cuts: self.has(Item::Markers),
            ..self.shape
        }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.items.iter().map(|item| format!("{item:?}")).collect::<Vec<_>>().join(","))
    }
}

/// Returns the number of successive seeds among which each pair of events has its turn.
pub fn pair_count() -> u64 {
    (event_kinds().len() * (event_kinds().len() - 1) / 2) as u64
}

/// Returns the two kinds of events that a seed lets happen together. Chance alone would need many times the seeds.
pub fn pair_of(seed: u64) -> (Item, Item) {
    let kinds = event_kinds();
    let pairs =
        kinds.iter().enumerate().flat_map(|(at, one)| kinds[at + 1..].iter().map(|other| (*one, *other)));
    // The factor is a prime, so neighbours get unlike pairs.
    pairs.into_iter().nth((seed % pair_count() * 199 % pair_count()) as usize).expect("there are so many")
}

/// Removes the items that have no effect among these.
fn drop_idle(items: &mut BTreeSet<Item>) {
    let all = items.clone();
    items.retain(|item| item.need().is_none_or(|need| all.contains(&need)));
}

fn shape(rng: &mut Rng, items: &BTreeSet<Item>) -> Shape {
    let is_placed = items.contains(&Item::Copies);
    let [receive, serve, shard_receive, shard_serve] =
        [(); 4].map(|()| rng.coin().then(|| rng.within(4..=32) << 20));
    let serve = serve.or(receive.is_none().then_some(4 << 20));
    Shape {
        nodes: if is_placed || rng.below(5) == 0 { 5 } else { 3 },
        // A node that can open none of its shards does not start.
        shards: rng.within(1..=2) as u32 + u32::from(is_placed || items.contains(&Item::Unopened)),
        cores: 1 + u16::from(rng.below(5) == 0),
        snapshot_entries: [16, 30, RaftConfig::default().snapshot_entries][rng.index(3)],
        rates: Rates { receive, serve, shard_receive, shard_serve, shares: WorkShares::default() },
        churn: true,
        ..three()
    }
}
