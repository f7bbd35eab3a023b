//! Connects the checkers with the product. Each process of a node reports every entry that it applies, every watermark
//! and every change of its role.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::rc::Rc;

use ringway::cluster::Level;
use ringway::internal::buckets::{BUCKET_SETTINGS, bucket_of};
use ringway::internal::{CoreProbe, Watch};
use ringway::limits::{FETCHES_BEHIND_MAX, FETCHES_MAX, GENERATION_INDEX_LEAP, PROPOSALS_IN_FLIGHT_MAX};
use ringway::manifest::{Change, Changes, Entry, State, UPLOADS_PREFIX, VERSIONS_PREFIX};
use ringway::raft::{Applied, Group, GroupConfig, GroupRole, Machine};
use ringway::segment::Sabotage;
use ringway::shard::Shard;
use ringway::status::{GroupId, UnixNanos};
use ringway::uring::{Core, Priority};
use ringway::{Digest, LogIndex, NodeId, SegmentId, ShardId};

use crate::simulator::check::{
    AppliedOnce, Bounded, Converges, ManifestAgreement, NeverOlder, NoLostCommit, NoUnverifiedByte,
    OneLeader, SharesRespected, Verdict, WatermarkOrder, Watermarks,
};
use crate::simulator::trace::hash;
use crate::simulator::world::SharedWorld;

use super::fetched::Budget;
use super::follow::{Follower, follow};
use super::past::model::Past;
use super::readers::read_versions;
use super::secs;

/// Fewest bytes with which each content is different. Checks that need different contents skip smaller files.
const TELLING_BYTES: u64 = 8;

/// Beginning of the paths of objects. A rename may bring a content back, so their history replaces `applied_once`.
pub const OBJECTS: &str = "objects/";
/// Name of the bucket of each shard, and the path of its record.
pub const BUCKET: &str = "bucket";
pub const BUCKET_RECORD: &str = ".ringway-buckets/bucket";

/// Returns whether clients put a path, so that it has no origin.
pub fn is_object(path: &str) -> bool {
    [OBJECTS, BUCKET, BUCKET_RECORD, BUCKET_SETTINGS, UPLOADS_PREFIX, VERSIONS_PREFIX]
        .iter()
        .any(|beginning| path.starts_with(beginning))
}

/// One change of the manifest, in the checkers' own types.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fact {
    pub path: String,
    /// Segment that the path has now; `None` after a delete.
    pub content: Option<(SegmentId, Digest, u64)>,
}

/// Violation that a checker found.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Found {
    pub checker: &'static str,
    pub what: String,
}

/// All checkers and the facts that they have seen.
pub struct Checks {
    pub leaders: OneLeader,
    pub commits: NoLostCommit,
    pub manifests: ManifestAgreement,
    pub bytes: NoUnverifiedByte,
    pub marks: WatermarkOrder,
    pub bounds: Bounded,
    pub converges: Converges,
    pub once: AppliedOnce,
    pub older: NeverOlder,
    pub shares: SharesRespected,
    /// Replicas whose file the node's own engine has replaced with a new version.
    pub overlaid: BTreeSet<(NodeId, GroupId, SegmentId)>,
    /// First violation.
    pub found: Option<Found>,
    /// Model of the buckets of each shard that a node has begun.
    pasts: BTreeMap<ShardId, Past>,
    /// Changes by every committed entry, with the versions that it keeps.
    pub log: BTreeMap<(GroupId, LogIndex), Vec<Fact>>,
    /// Entries that each process has applied: the index of its snapshot, and the entries after it.
    pub applied: BTreeMap<(NodeId, GroupId), (LogIndex, BTreeMap<LogIndex, u64>)>,
    /// Number of snapshots that a leader sent.
    pub installed: u64,
    /// Consumer of events on each node.
    pub followers: BTreeMap<(NodeId, GroupId), Follower>,
    /// Whether readers take complete versions on every node.
    pub reads_versions: bool,
    /// Number of looks at complete versions.
    pub versions_read: u64,
    /// Bytes that each process may fetch.
    pub budgets: BTreeMap<(NodeId, GroupId), Budget>,
    /// Checker of the campaign, which uses names again and moves shards. `applied_once` then allows several deletions
    /// of a path, and the checkers follow the shards that open after a start.
    pub observer: Option<Observer>,
    /// Number of such shards.
    pub opened_late: u32,
    /// Last entries that recoveries have taken over. Entries of the old logs after them do not count.
    pub taken: Vec<(GroupId, LogIndex)>,
}

/// Checker that sees a manifest after each command that some node applies.
pub type Observer = Box<dyn FnMut(ShardId, &[Change], &State) -> Result<(), Found>>;

pub type SharedChecks = Rc<RefCell<Checks>>;

impl Default for Checks {
    fn default() -> Self {
        // Each spare descriptor allows one further small fetch.
        let spare = crate::simulator::SimOptions::default().spare_descriptors;
        Self {
            leaders: OneLeader::default(),
            commits: NoLostCommit::default(),
            manifests: ManifestAgreement::default(),
            bytes: NoUnverifiedByte::default(),
            marks: WatermarkOrder::default(),
            bounds: Bounded::default()
                .gauge("fetches of a shard", (FETCHES_MAX + spare) as u64)
                .gauge("fetches of a shard that are not live", (FETCHES_BEHIND_MAX + spare) as u64)
                .gauge("proposals of a shard", PROPOSALS_IN_FLIGHT_MAX as u64)
                .gauge("entries of a log behind its snapshot", 200),
            converges: Converges::within(secs(90)),
            once: AppliedOnce::default(),
            older: NeverOlder::default(),
            shares: SharesRespected::default(),
            overlaid: BTreeSet::new(),
            found: None,
            pasts: BTreeMap::new(),
            log: BTreeMap::new(),
            applied: BTreeMap::new(),
            installed: 0,
            followers: BTreeMap::new(),
            reads_versions: false,
            versions_read: 0,
            budgets: BTreeMap::new(),
            observer: None,
            opened_late: 0,
            taken: Vec::new(),
        }
    }
}

impl Checks {
    /// Records the violation of a verdict, if it is the first one.
    pub fn hold(&mut self, checker: &'static str, verdict: Verdict) {
        if let (Err(violation), None) = (verdict, &self.found) {
            self.found = Some(Found { checker, what: violation.0 });
        }
    }

    /// Returns whether an entry belongs to a history that a recovery has given up.
    pub fn is_void(&self, group: GroupId, index: LogIndex) -> bool {
        let is_after = |last: LogIndex| last < index && index.0 - last.0 < GENERATION_INDEX_LEAP / 2;
        self.taken.iter().any(|(of, last)| *of == group && is_after(*last))
    }

    pub fn past(&self, shard: ShardId) -> &Past {
        &self.pasts[&shard]
    }

    /// Compares the buckets in a node's manifest with the model, also as a restore derives them.
    pub fn compare_past(&mut self, node: NodeId, shard: ShardId, state: &State) {
        self.compare_buckets(node, shard, state, true);
    }

    fn compare_buckets(&mut self, node: NodeId, shard: ShardId, state: &State, derives: bool) {
        if !self.is_void(shard.group(), state.applied())
            && let Err(Found { checker, what }) = self.past(shard).compare(state, derives)
        {
            self.found.get_or_insert(Found { checker, what: format!("node {node}, shard {shard}: {what}") });
        }
    }

    /// Tells the model of the buckets an entry that a node has applied at this true time.
    fn note_past(&mut self, node: NodeId, shard: ShardId, changes: &Changes, state: &State, now: UnixNanos) {
        let is_foreseen = self.taken.iter().any(|(group, _)| *group == shard.group());
        if let Err(found) = self.pasts.entry(shard).or_default().apply(changes, state, now, is_foreseen) {
            self.found.get_or_insert(found);
        }
        if changes.came().chain(changes.went()).any(|entry| bucket_of(entry.path().as_str()).is_some()) {
            self.compare_buckets(node, shard, state, false);
        }
    }

    fn command(&mut self, node: NodeId, shard: ShardId, index: LogIndex, changes: &Changes, entry: u64) {
        let group = shard.group();
        let verdict = self.commits.committed(node, group, index, entry);
        self.hold("no_lost_commit", verdict);
        let own = self.applied.entry((node, group)).or_default();
        own.1.insert(index, entry);
        let facts: Vec<Fact> = changes
            .of_operations
            .iter()
            .filter_map(fact)
            .chain(changes.kept.iter().map(|version| fact_of(version, true)))
            .collect();
        let deletes_once = self.observer.is_none();
        let is_unique =
            |fact: &&Fact| fact.content.map_or(deletes_once, |(_, _, bytes)| bytes >= TELLING_BYTES);
        for fact in facts.iter().filter(is_unique).filter(|fact| !fact.path.starts_with(OBJECTS)) {
            let content = fact.content.map(|(_, root, _)| root);
            if !self.past(shard).may_repeat(&fact.path, content, index) {
                let verdict = self.once.changed(group, index, &fact.path, content);
                self.hold("applied_once", verdict);
            }
        }
        self.log.entry((group, index)).or_insert(facts);
        for entry in changes.came() {
            self.bytes.committed(shard, entry.path().as_str(), entry.root, entry.bytes);
            if entry.bytes >= TELLING_BYTES {
                self.older.committed(shard, index, entry.path().as_str(), entry.root);
            }
        }
    }

    /// Checks a node's manifest at its last index.
    pub fn state(&mut self, node: NodeId, shard: ShardId, state: &State) {
        let digest = digest_of(state) ^ digest_of_ages(state);
        let verdict = self.manifests.applied(node, shard.group(), state.applied(), digest);
        self.hold("manifest_agreement", verdict);
    }

    fn begins_with(&mut self, node: NodeId, shard: ShardId, state: &State) {
        self.applied.insert((node, shard.group()), (state.applied(), BTreeMap::new()));
        self.state(node, shard, state);
        self.compare_past(node, shard, state);
    }
}

fn fact(change: &Change) -> Option<Fact> {
    match change {
        Change::Registered(entry) | Change::Updated { entry, .. } => Some(fact_of(entry, true)),
        Change::Deleted { entry, .. } => Some(fact_of(entry, false)),
        Change::Unchanged { .. } => None,
    }
}

fn fact_of(entry: &Entry, is_there: bool) -> Fact {
    let content = is_there.then_some((entry.id, entry.root, entry.bytes));
    Fact { path: entry.path().as_str().to_owned(), content }
}

/// Returns a digest of all parts of a manifest on which replicas must agree.
pub fn digest_of(state: &State) -> u64 {
    // This function runs at every index of every node. Formatting all entries as text would take longer than the nodes'
    // own work.
    let mut all = Vec::new();
    for entry in state.entries(None) {
        let path = entry.path().as_str();
        let numbers = [
            entry.id.index.0,
            u64::from(entry.id.ordinal),
            entry.bytes,
            u64::from(entry.version),
            entry.origin.0,
            u64::from(entry.tier.0),
            path.len() as u64,
        ];
        numbers.iter().for_each(|number| all.extend(number.to_le_bytes()));
        all.extend(path.bytes());
        all.extend(entry.root.0);
        if let Some(kept) = entry.kept() {
            all.extend(kept.ran.0.to_le_bytes());
        }
    }
    for session in state.sessions() {
        write!(all, "{session:?}").expect("it is memory");
    }
    for file in state.all_growing() {
        write!(all, "{file:?}").expect("it is memory");
    }
    all.extend(state.floor().unwrap_or_default().0.to_le_bytes());
    hash(&all)
}

/// Returns a digest of the figures by which versions go. A tick changes them at any time, also in an idle shard.
fn digest_of_ages(state: &State) -> u64 {
    let (tick, ran) = state.last_tick();
    let horizon = state.horizon(BUCKET).unwrap_or_default();
    let held = state.held_at(BUCKET).unwrap_or_default();
    let figures = [tick.index, tick.time, ran.0, horizon.index, horizon.time, held.0, state.erased_at().0];
    hash(figures.map(u64::to_le_bytes).as_flattened())
}

/// Observer of one process of a node.
pub struct Watcher {
    pub node: NodeId,
    pub life: u32,
    pub checks: SharedChecks,
    pub world: SharedWorld,
    pub probes: Rc<RefCell<Vec<CoreProbe>>>,
    pub sabotage: Sabotage,
    /// Size of a log file, and the most entries that a leader sends at once.
    pub log: (u64, usize),
    /// Whether the process acts as the last release.
    pub is_old: bool,
    /// Shard whose readers use the names of an engine, and no views.
    pub cut_shard: Option<ShardId>,
}

impl Watcher {
    /// Starts the checkers and the readers of a shard.
    fn follow(&self, shard: &Shard, opening: u32) {
        self.checks.borrow_mut().compare_past(self.node, shard.id(), &shard.group().machine().borrow());
        watch_group(&Core::current(), self.node, shard.id().group(), shard.group().clone(), &self.checks);
        shard.spawn_call(follow(self.node, shard.clone(), Rc::clone(&self.checks)));
        if self.checks.borrow().reads_versions && self.cut_shard != Some(shard.id()) {
            shard.spawn_call(read_versions(self.node, shard.clone(), Rc::clone(&self.checks)));
        }
        shard.spawn_call(watch_shard(self.node, self.life, opening, shard.clone(), Rc::clone(&self.checks)));
    }
}

impl Watch for Watcher {
    fn applied(&self, shard: ShardId, applied: &Applied<'_, State>) {
        let mut checks = self.checks.borrow_mut();
        match applied {
            Applied::Command { index, .. } if checks.is_void(shard.group(), *index) => {}
            Applied::Command { index, effect, state } => {
                // `repeated` is not compared: a process may keep or forget the outcome of an earlier command.
                let entry = hash(format!("{:?} {:?}", effect.outcome, effect.changes).as_bytes());
                let now = self.world.borrow().true_time();
                checks.note_past(self.node, shard, &effect.changes, state, now);
                checks.command(self.node, shard, *index, &effect.changes, entry);
                checks.state(self.node, shard, state);
                let observed = checks
                    .observer
                    .as_mut()
                    .map(|observer| observer(shard, &effect.changes.of_operations, state));
                if let Some(Err(found)) = observed {
                    checks.found.get_or_insert(found);
                }
                let probes = self.probes.borrow();
                let here = probes.iter().flat_map(CoreProbe::shards).find(|here| here.id() == shard);
                let is_here = |entry: &Entry| {
                    here.as_ref().is_some_and(|shard| shard.store().is_held(entry.id, entry.root))
                };
                let budget = checks.budgets.entry((self.node, shard.group())).or_default();
                for entry in effect.changes.came().filter(|entry| !is_here(entry)) {
                    budget.came(self.life, entry);
                }
            }
            Applied::Passed { .. } => {}
            Applied::Installed { state, .. } => {
                checks.installed += 1;
                checks.begins_with(self.node, shard, state);
            }
        }
    }

    fn opened(&self, probe: CoreProbe) {
        if let Some(group) = probe.cluster() {
            watch_group(&Core::current(), self.node, GroupId::CLUSTER, group, &self.checks);
        }
        for shard in probe.shards() {
            self.follow(&shard, self.life);
        }
        self.probes.borrow_mut().push(probe);
    }

    fn opens_shard(&self, shard: ShardId) {
        begins(&self.checks, self.node, shard);
    }

    fn opened_shard(&self, shard: &Shard) {
        let mut checks = self.checks.borrow_mut();
        if checks.observer.is_some() {
            // The shard may have another log than before, and its counters begin anew as in another process.
            checks.opened_late += 1;
            checks.leaders.emptied(self.node);
            checks.budgets.remove(&(self.node, shard.id().group()));
            let opening = u32::MAX - checks.opened_late;
            drop(checks);
            self.follow(shard, opening);
        }
    }

    fn supported_level(&self) -> Level {
        if self.is_old { Level::PREVIOUS } else { Level::BUILD }
    }

    fn sabotage(&self) -> Sabotage {
        self.sabotage
    }

    fn group_config(&self, config: GroupConfig) -> GroupConfig {
        let (log_file_bytes, append_entries) = self.log;
        GroupConfig { log_file_bytes, append_entries, ..config }
    }

    /// Nodes with an odd number open with a look at a single file, as large stores do.
    fn looks_first(&self) -> usize {
        if self.node.0 % 2 == 1 { 3 } else { usize::MAX }
    }

    /// Number of manifest entries that are checked in one turn. It is so small that most walks have several turns.
    fn derive_page(&self) -> usize {
        7
    }
}

/// Records the start of a process. The entries that its disk restores come before those that it applies.
pub fn begins(checks: &SharedChecks, node: NodeId, shard: ShardId) {
    let mut checks = checks.borrow_mut();
    checks.applied.insert((node, shard.group()), (LogIndex(0), BTreeMap::new()));
    checks.pasts.entry(shard).or_default();
}

fn watch_group<M: Machine>(core: &Core, node: NodeId, id: GroupId, group: Group<M>, checks: &SharedChecks) {
    let checks = Rc::clone(checks);
    drop(core.spawn(Priority::Urgent, async move {
        loop {
            let changed = group.changed().notified();
            let marks = group.watermarks();
            if marks.role == GroupRole::Stopped {
                return;
            }
            // A log that waits for its admission has promised nothing. It may be killed during the admission, and then
            // begins anew.
            if !group.is_log_lost() {
                let mut checks = checks.borrow_mut();
                let verdict = match marks.role {
                    GroupRole::Leader => checks.leaders.leads(id, marks.term, node),
                    GroupRole::Learner | GroupRole::Follower | GroupRole::Candidate | GroupRole::Stopped => {
                        checks.leaders.in_term(id, marks.term, node)
                    }
                };
                checks.hold("one_leader", verdict);
            }
            changed.await;
        }
    }));
}

async fn watch_shard(node: NodeId, life: u32, opening: u32, shard: Shard, checks: SharedChecks) {
    loop {
        // A node deletes the segments of a shard that it has stopped and given up.
        if !shard.is_stopped() {
            let mut checks = checks.borrow_mut();
            observe(node, opening, &shard, &mut checks);
            let budget = checks.budgets.entry((node, shard.id().group())).or_default();
            let verdict = budget.look(life, &shard);
            checks.hold("fetched_once", verdict);
        }
        shard.changed().await;
    }
}

/// Checks a shard's present watermarks and gauges on one node.
pub fn observe(node: NodeId, life: u32, shard: &Shard, checks: &mut Checks) {
    let group = shard.id().group();
    let marks = shard.watermarks();
    let leads = shard.group().watermarks().role == GroupRole::Leader;
    let now = Watermarks {
        proposed: leads.then_some(marks.proposed),
        committed: marks.committed,
        applied: marks.applied,
        installed: marks.installed,
    };
    let verdict = checks.marks.observe(node, life, group, now);
    checks.hold("watermark_order", verdict);
    let machine = shard.group().machine();
    let machine = machine.borrow();
    // No watermark waits for the past.
    let lacks = machine.entries(None).find(|entry| {
        entry.kept().is_none()
            && !shard.store().is_held(entry.id, entry.root)
            && !shard.health.is_damaged(entry.id)
            && !checks.overlaid.contains(&(node, group, entry.id))
    });
    if let Some(entry) = lacks {
        let verdict = checks.marks.lacks(node, group, marks.installed, entry.id.index);
        checks.hold("watermark_order", verdict);
    }
    let transfers = shard.replication.transfers(0);
    for (gauge, value) in [
        ("fetches of a shard", transfers.in_flight),
        ("fetches of a shard that are not live", transfers.in_flight_behind),
    ] {
        let verdict = checks.bounds.observe(node, gauge, value);
        checks.hold("bounded", verdict);
    }
}
