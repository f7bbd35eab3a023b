//! Common parts of the crash tests: segments, a host on which they land, and a ledger of the store's promises.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use ringway::digest::{ChunkList, Kernel, TreeHasher, VerifiedChunks};
use ringway::limits::CHUNK_BYTES;
use ringway::segment::{
    Landed, Landing, LinkError, Ownership, Recovery, RelativePath, Sabotage, SegmentVersion, Shared, Sharing,
    Store, StoreOptions, Want, recovery, reuse,
};
use ringway::uring::{Buffer, Core, Errno, WriteScheduler};
use ringway::{LogIndex, NodeId, SegmentId};

use crate::simulator::{Fault, OpKind, Rule, Sim, SimOptions};

/// Returns a rule that fails every operation that opens, changes or flushes a file, from the first one that is not
/// skipped.
pub fn any_step_fails(errno: Errno) -> Rule {
    use OpKind::{Open, Rename, Sync, Unlink, Write};
    let kinds = [Open, Rename, Sync, Unlink, Write];
    kinds.iter().fold(Rule::new(Fault::Fail(errno)), |rule, kind| rule.on(*kind))
}

pub const ROOT: &str = "/data/segments";
pub const PRIVATE: &str = "/data/.ringway";

/// Segment with its bytes.
#[derive(Clone)]
pub struct Segment {
    pub want: Want,
    pub bytes: Rc<Vec<u8>>,
    pub chunks: VerifiedChunks,
}

pub fn id(index: u64) -> SegmentId {
    SegmentId { index: LogIndex(index), ordinal: 0 }
}

pub fn path(text: &str) -> RelativePath {
    RelativePath::parse(text).expect("a test's path is safe")
}

/// Returns a segment of `len` bytes. Every index has different bytes.
pub fn segment(index: u64, name: &str, len: usize) -> Segment {
    of_bytes(index, name, support::binary::content(index, len))
}

pub fn of_bytes(index: u64, name: &str, bytes: Vec<u8>) -> Segment {
    let mut hasher = TreeHasher::new(Kernel::Ring);
    hasher.update(&bytes);
    let tree = hasher.finish();
    let want = Want { id: id(index), path: path(name), len: tree.len, root: tree.root };
    let chunks = ChunkList::from(tree).verify(want.root).expect("a tree's own list");
    Segment { want, bytes: Rc::new(bytes), chunks }
}

impl Segment {
    pub fn chunk(&self, index: u32) -> Buffer {
        let start = index as usize * CHUNK_BYTES;
        let end = (start + CHUNK_BYTES).min(self.bytes.len());
        Buffer::from_bytes(&self.bytes[start..end])
    }

    pub fn file(&self) -> String {
        format!("{ROOT}/{}", self.want.path)
    }

    pub fn version(&self) -> SegmentVersion {
        SegmentVersion { id: self.want.id, root: self.want.root }
    }
}

/// Promises that the store has made to the test.
#[derive(Default)]
pub struct Ledger {
    /// Segments of the manifest, by path.
    pub wanted: BTreeMap<RelativePath, Segment>,
    /// All versions that may exist under a path.
    pub versions: BTreeMap<RelativePath, Vec<Segment>>,
    /// Segments that have landed and have not been removed or replaced.
    pub acknowledged: BTreeMap<SegmentId, Segment>,
    /// Chunks that a checkpoint has saved.
    pub kept: BTreeMap<SegmentVersion, BTreeSet<u32>>,
}

pub type SharedLedger = Rc<RefCell<Ledger>>;

impl Ledger {
    pub fn want(&mut self, segment: &Segment) {
        let path = segment.want.path.clone();
        self.versions.entry(path.clone()).or_default().push(segment.clone());
        self.wanted.insert(path, segment.clone());
    }
}

/// Returns a host whose disk has an empty root for segments.
pub fn host(seed: u64, options: SimOptions) -> (Sim, NodeId) {
    let mut sim = Sim::new(seed, options);
    let node = sim.node(1);
    sim.host(node).disk.plant_dir(ROOT);
    (sim, node)
}

pub fn options(ownership: Ownership, boot: u8) -> StoreOptions {
    StoreOptions {
        segments_root: ROOT.to_owned(),
        private: "/data".to_owned(),
        ownership,
        direct: true,
        kernel: Kernel::Ring,
        scheduler: WriteScheduler::new(),
        boot: [boot; 16],
        removes_engine_files: false,
        is_owned: |_| false,
        looks_first: usize::MAX,
        may_have_engine: false,
        keeps_replaced: false,
        whole_files: None,
    }
}

/// Opens the store on a running core.
pub fn open(sim: &mut Sim, core: &Core, boot: u8) -> (Store, Recovery) {
    open_as(sim, core, options(Ownership::Ours, boot))
}

pub fn open_as(sim: &mut Sim, core: &Core, options: StoreOptions) -> (Store, Recovery) {
    sim.block_on(core, async move { Store::open(options).await.expect("the disk is sound") })
}

/// Returns a host with an open store.
pub fn replica(seed: u64) -> (Sim, NodeId, Core, Store) {
    store_on(seed, SimOptions::default(), Ownership::Ours)
}

pub fn store_on(seed: u64, world: SimOptions, ownership: Ownership) -> (Sim, NodeId, Core, Store) {
    let (mut sim, node) = host(seed, world);
    let core = sim.core(node, 0);
    let (store, _) = open_as(&mut sim, &core, options(ownership, 1));
    (sim, node, core, store)
}

/// Kills the process and opens the store again, without a reboot.
pub fn reopened(sim: &mut Sim, node: NodeId, store: Store) -> (Core, Store, Recovery) {
    let ownership = store.disk.ownership();
    drop(store);
    sim.kill(node);
    sim.restart(node);
    let core = sim.core(node, 0);
    let (store, recovery) = open_as(sim, &core, options(ownership, 1));
    (core, store, recovery)
}

/// Writes the missing chunks.
pub async fn fill(landing: &Landing, segment: &Segment) {
    for index in landing.missing().flatten() {
        let (written, _) = landing.write_chunk(index, segment.chunk(index)).await;
        written.expect("the disk is sound");
    }
}

/// Returns the missing chunks of a landing.
pub fn missing(landing: &Landing) -> Vec<u32> {
    landing.missing().flatten().collect()
}

/// Stages and lands a segment.
pub async fn land(store: &Store, segment: &Segment) {
    let landing =
        store.lander.begin(segment.want.clone(), segment.chunks.clone()).await.expect("it is not there");
    fill(&landing, segment).await;
    landing.land().await.expect("the disk is sound");
}

/// Does the typical work of a store: lands segments in all ways and records each promise in the ledger.
pub async fn work(store: Store, ledger: SharedLedger) {
    let small = [segment(1, "b.seg", 10), segment(2, "x/y/c.seg", 70_000), segment(3, "x/zero.seg", 0)];
    small.iter().for_each(|segment| ledger.borrow_mut().want(segment));
    let mut landings = Vec::new();
    for segment in &small {
        let Ok(landing) = store.lander.begin(segment.want.clone(), segment.chunks.clone()).await else {
            return;
        };
        for index in landing.missing().flatten() {
            if landing.write_chunk(index, segment.chunk(index)).await.0.is_err() {
                return;
            }
        }
        landings.push(landing);
    }
    for (segment, landed) in small.iter().zip(store.lander.land_all(landings).await) {
        acknowledge(segment, landed.is_ok(), &ledger);
    }
    let first = segment(4, "2026/11/a.seg", 2 * CHUNK_BYTES + 777);
    long(&store, &first, [2, 0], &ledger).await;
    let second = segment(5, "2026/11/a.seg", CHUNK_BYTES + 5);
    long(&store, &second, [0, 1], &ledger).await;
    linked(&store, of_bytes(6, "x/again.seg", small[1].bytes.to_vec()), &ledger).await;
    linked(&store, of_bytes(7, "2026/11/a.seg", small[1].bytes.to_vec()), &ledger).await;
    let gone = &small[0];
    ledger.borrow_mut().wanted.remove(&gone.want.path);
    ledger.borrow_mut().acknowledged.remove(&gone.want.id);
    // If the disk refuses the removal, the next run does it.
    drop(store.removal.remove(gone.want.id).await);
}

/// Lands a segment whose content the store already has.
async fn linked(store: &Store, segment: Segment, ledger: &SharedLedger) {
    wanted(&segment, ledger);
    if let Ok(Some((landed, _))) = link(store, &segment.want).await {
        assert_eq!(landed.id, segment.want.id);
        acknowledge(&segment, true, ledger);
    }
}

/// Shares content that the store has, and lands it under a new name.
pub async fn link(store: &Store, want: &Want) -> Result<Option<(Landed, Option<Shared>)>, LinkError> {
    match reuse::link_existing(store, want).await? {
        None => Ok(None),
        Some(Sharing::Renamed(landed)) => Ok(Some((landed, None))),
        Some(Sharing::Staged(landing, shared)) => {
            Ok(landing.land().await.ok().map(|landed| (landed, Some(shared))))
        }
    }
}

/// Makes this version the wanted one, and drops the earlier version.
fn wanted(segment: &Segment, ledger: &SharedLedger) {
    let mut ledger = ledger.borrow_mut();
    let older = ledger.wanted.get(&segment.want.path).map(|older| older.want.id);
    older.and_then(|older| ledger.acknowledged.remove(&older));
    ledger.want(segment);
}

/// Lands a segment with a checkpoint after two of its chunks.
async fn long(store: &Store, segment: &Segment, first: [u32; 2], ledger: &SharedLedger) {
    wanted(segment, ledger);
    let Ok(landing) = store.lander.begin(segment.want.clone(), segment.chunks.clone()).await else { return };
    let mut written = BTreeSet::new();
    for index in first {
        if landing.write_chunk(index, segment.chunk(index)).await.0.is_ok() {
            written.insert(index);
        }
    }
    if landing.checkpoint().await.is_ok() {
        ledger.borrow_mut().kept.insert(segment.version(), written);
    }
    for index in landing.missing().flatten() {
        drop(landing.write_chunk(index, segment.chunk(index)).await);
    }
    acknowledge(segment, landing.land().await.is_ok(), ledger);
}

fn acknowledge(segment: &Segment, landed: bool, ledger: &SharedLedger) {
    if landed {
        ledger.borrow_mut().acknowledged.insert(segment.want.id, segment.clone());
    }
}

/// Recovers, fetches the missing segments, and returns the state of the store right after it had reconciled.
pub async fn recover(options: StoreOptions, ledger: SharedLedger, sabotage: Sabotage) -> Recovered {
    let (store, _) = Store::open_sabotaged(options, sabotage).await.expect("the disk is sound");
    let wanted: Vec<Segment> = ledger.borrow().wanted.values().cloned().collect();
    let wants: Vec<Want> = wanted.iter().map(|segment| segment.want.clone()).collect();
    recovery::reconcile(&store, wants).await.expect("the disk is sound");
    let mut recovered = Recovered::default();
    for segment in &wanted {
        if store.is_held(segment.want.id, segment.want.root) {
            recovered.held.insert(segment.want.id);
            continue;
        }
        let landing =
            store.lander.begin(segment.want.clone(), segment.chunks.clone()).await.expect("it is not held");
        recovered.missing.insert(segment.version(), landing.missing().flatten().collect());
        fill(&landing, segment).await;
        landing.land().await.expect("the disk is sound");
    }
    recovered
}

/// State that a restart has found.
#[derive(Default)]
pub struct Recovered {
    /// Segments that are held without a new fetch.
    pub held: BTreeSet<SegmentId>,
    /// Missing chunks of the other segments.
    pub missing: BTreeMap<SegmentVersion, BTreeSet<u32>>,
}
