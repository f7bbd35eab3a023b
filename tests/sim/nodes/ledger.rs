//! Requests of a cluster's embedders, and the answers that they got.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::LazyLock;
use std::time::Instant;

use ringway::digest::{Kernel, TreeHasher};
use ringway::segment::{Ownership, RelativePath};
use ringway::status::GroupId;
use ringway::{
    Change, ChangeError, ChangeOptions, Committed, Digest, Durability, LogIndex, NewSegment, NodeId, Reply,
    ShardId,
};

use crate::simulator::disk::Disk;

use super::checks::{Checks, Found};
use super::cluster::Cluster;
use super::elsewhere::Reading;
use super::host::{ROOT, Stage, poll};

/// One change that an engine requests.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Wish {
    Put { path: String, root: Digest, update: bool },
    Delete { path: String },
}

impl Wish {
    pub fn path(&self) -> &str {
        match self {
            Self::Put { path, .. } | Self::Delete { path } => path,
        }
    }
}

/// Batch that an engine requests until it is acknowledged.
pub struct Task {
    pub node: NodeId,
    pub shard: ShardId,
    pub wishes: Vec<Wish>,
    pub options: ChangeOptions,
    pub reply: Option<Reply<Committed, ChangeError>>,
    pub attempts: u32,
}

/// State of a path that an engine has registered or is about to register.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Known {
    pub owner: NodeId,
    pub versions: u32,
    pub busy: bool,
}

#[derive(Default)]
pub struct Ledger {
    pub tasks: Vec<Task>,
    pub paths: BTreeMap<(ShardId, String), Known>,
    pub next: u64,
    /// Number and length of the latest content.
    pub latest: Option<(u64, usize)>,
    pub acknowledged: u64,
    /// Number of refused attempts, by the node that was asked and the kind of the error.
    pub refused: BTreeMap<(NodeId, String), u64>,
    /// Rotten files that no reader has noticed: node, shard and path.
    pub rotten: BTreeSet<(NodeId, ShardId, String)>,
    /// Rotten files by their serial numbers, because a linked file has several names.
    pub rotten_files: BTreeSet<(NodeId, u64)>,
    /// Files that were overwritten with a content that is not registered: node, shard and path.
    pub overwritten: BTreeSet<(NodeId, ShardId, String)>,
    /// Paths at which an engine has put its own file in the place of a replica, since the campaign's last look.
    pub displaced: Vec<(ShardId, String)>,
    /// Engines that sealed a content under a path, with the content.
    pub sealed: BTreeMap<(ShardId, String), BTreeSet<(NodeId, Digest)>>,
    /// New versions of paths that another node's engine had sealed. An engine keeps each one until its commit is
    /// acknowledged.
    pub kept: BTreeMap<(NodeId, ShardId, String), Rc<Vec<u8>>>,
    /// Files that slow readers have open.
    pub readings: Vec<Reading>,
    /// Number of slices in which versions and readers were checked.
    pub looks: u64,
    /// Fewest bytes of a file.
    pub bytes_min: usize,
    /// Whether an engine sometimes registers several small files at once, each by a call of its own.
    pub has_bursts: bool,
    /// Whether a fault has destroyed files that had landed.
    pub has_lost: bool,
    /// Number of updates by an engine that had not sealed the version before.
    pub handed_over: u64,
    /// Number of files that slow readers have read to their end.
    pub read: u64,
    /// Number of applied faults, by name.
    pub struck: BTreeMap<&'static str, u64>,
}

/// Digest kernel of the simulated nodes. It changes no result, only the time that a seed takes. Without AVX-512 no
/// trial is worth it, and valgrind, which has none, would count the trial's instructions.
pub static KERNEL: LazyLock<Kernel> = LazyLock::new(|| {
    let begun = Instant::now();
    let clock = || ringway::Nanos(begun.elapsed().as_nanos() as u64);
    if Kernel::Avx512.is_present() { Kernel::fastest(clock) } else { Kernel::Ring }
});

/// Returns the root digest of some bytes.
pub fn root_of(bytes: &[u8]) -> Digest {
    let mut hasher = TreeHasher::new(*KERNEL);
    hasher.update(bytes);
    hasher.finish().root
}

/// Returns the path on a node's disk for a path of a shard.
pub fn file(shard: ShardId, path: &str) -> String {
    format!("{ROOT}/shard-{:04}/segments/{path}", shard.0)
}

impl Ledger {
    /// Returns whether a file on a node has rotted, under this name or another name of the same file, or was
    /// overwritten.
    pub fn is_rotten(&self, disk: &Disk, node: NodeId, shard: ShardId, path: &str) -> bool {
        let inode = disk.absolute(file(shard, path).as_bytes());
        let place = (node, shard, path.to_owned());
        self.rotten.contains(&place)
            || self.overwritten.contains(&place)
            || inode.is_ok_and(|inode| self.rotten_files.contains(&(node, disk.serial(inode))))
    }
}

/// Returns the content of a path once the log is applied up to an index.
fn content_at(checks: &Checks, group: GroupId, index: LogIndex, path: &str) -> Option<Digest> {
    let facts = checks.log.range((group, LogIndex(0))..=(group, index)).rev();
    let of_path = |fact: &&super::checks::Fact| fact.path == path;
    let last = facts.flat_map(|(_, facts)| facts.iter().rev()).find(of_path)?;
    last.content.map(|(_, root, _)| root)
}

impl Cluster {
    /// Sends the requests that are due, and handles their answers.
    pub fn poll_work(&mut self) {
        if self.is_founded() && self.working {
            self.begin_work();
        }
        let mut tasks = std::mem::take(&mut self.ledger.tasks);
        tasks.retain_mut(|task| !self.advance(task));
        let begun = std::mem::replace(&mut self.ledger.tasks, tasks);
        self.ledger.tasks.extend(begun);
    }

    /// Advances a task. Returns whether it is done.
    fn advance(&mut self, task: &mut Task) -> bool {
        if self.host(task.node).engine().is_none() {
            task.reply = None;
            return false;
        }
        if task.reply.is_none() && !self.put_in_place(task) {
            return false;
        }
        let Stage::Up(engine) = &self.host(task.node).stage else { return false };
        let Some(reply) = &mut task.reply else {
            let changes = task.wishes.iter().map(|wish| match wish {
                Wish::Put { path, update: true, .. } => {
                    let facts = self.facts_of_kept(task.node, task.shard, path);
                    Change::Update(NewSegment { facts, ..NewSegment::at(path.as_str()) })
                }
                Wish::Put { path, .. } => Change::register(path.as_str()),
                Wish::Delete { path } => Change::delete(path.as_str(), "the engine compacted"),
            });
            let shard = engine.shard(task.shard).expect("a shard of the cluster");
            task.reply = Some(shard.batch(changes, task.options));
            task.attempts += 1;
            return false;
        };
        let answer = poll(reply).map(|answer| answer.or_else(ChangeError::into_committed));
        match answer {
            None => false,
            Some(Ok(committed)) => {
                self.acknowledged(task, &committed);
                true
            }
            Some(Err(error)) => {
                task.reply = None;
                let is_moot = matches!(
                    error,
                    ChangeError::NotHolder { .. } | ChangeError::Elsewhere(_) | ChangeError::File { .. }
                );
                if self.shape.churn && is_moot {
                    self.give_up(task);
                    return true;
                }
                self.refused(task, &error);
                false
            }
        }
    }

    /// Leaves the paths of a task alone from now on. Its new versions may be in the place of the registered ones.
    pub fn give_up(&mut self, task: &Task) {
        let updates = task.wishes.iter().filter(|wish| matches!(wish, Wish::Put { update: true, .. }));
        self.ledger.overwritten.extend(updates.map(|wish| (task.node, task.shard, wish.path().to_owned())));
    }

    fn refused(&mut self, task: &Task, error: &ChangeError) {
        let word: String = format!("{error:?}").chars().take_while(char::is_ascii_alphabetic).collect();
        *self.ledger.refused.entry((task.node, word)).or_default() += 1;
        // A restart may move the file aside that the engine had put in place. The engine then puts it there again.
        let is_moved = matches!(error, ChangeError::Changed { path } if self.keeps(task, path));
        if is_final(error) && !is_moved {
            let what = format!("{}: {:?} of shard {}: {error}", task.node, task.wishes, task.shard);
            self.checks.borrow_mut().found.get_or_insert(Found { checker: "api", what });
        }
    }

    fn acknowledged(&mut self, task: &Task, committed: &Committed) {
        self.ledger.acknowledged += 1;
        let group = task.shard.group();
        let mut checks = self.checks.borrow_mut();
        let entry = checks.commits.entry(group, committed.index);
        let verdict = match entry {
            Some(entry) => checks.commits.acknowledged(group, committed.index, entry),
            None => {
                Err(violation(format!("{group}: {} was acknowledged and nobody applied it", committed.index)))
            }
        };
        checks.hold("no_lost_commit", verdict);
        for wish in &task.wishes {
            let expected = match wish {
                Wish::Put { root, .. } => Some(*root),
                Wish::Delete { .. } => None,
            };
            let found = content_at(&checks, group, committed.index, wish.path());
            if found != expected {
                let what =
                    format!("{}: {wish:?} was acknowledged at {}: {found:?}", task.node, committed.index);
                checks.hold("no_lost_commit", Err(violation(what)));
            }
        }
        drop(checks);
        self.landed_is_true(task, committed);
        for wish in &task.wishes {
            let key = (task.shard, wish.path().to_owned());
            match wish {
                Wish::Put { .. } => {
                    // Another node may have deleted the path by now.
                    if let Some(known) = self.ledger.paths.get_mut(&key) {
                        *known = Known { owner: task.node, versions: known.versions + 1, busy: false };
                    }
                    let kept = self.ledger.kept.remove(&(task.node, key.0, key.1));
                    self.ledger.handed_over += u64::from(kept.is_some());
                }
                Wish::Delete { .. } => self.let_go(task.node, key),
            }
        }
    }

    /// Removes a deleted path's files. The engines that sealed them do so when they learn of the deletion.
    fn let_go(&mut self, by: NodeId, key: (ShardId, String)) {
        let owner = self.ledger.paths.remove(&key).map_or(by, |known| known.owner);
        let sealed = self.ledger.sealed.remove(&key).unwrap_or_default();
        let file = file(key.0, &key.1);
        for node in self.nodes() {
            let mut host = self.sim.host(node);
            let Some(root) = host.disk.file(&file).map(|bytes| root_of(&bytes)) else { continue };
            if node == owner || sealed.contains(&(node, root)) {
                host.disk.remove(&file);
                drop(host);
                // A node that has fetched its engine's file again has no pin of it, so its readers lose the file.
                let (store, path) =
                    (self.shard(node, key.0), RelativePath::parse(&key.1).expect("it was registered"));
                let record =
                    store.and_then(|shard| shard.store().record(shard.store().inventory.id_at(&path)?));
                let fetched = record.filter(|record| record.owner == Ownership::Ours && self.ledger.has_lost);
                self.checks
                    .borrow_mut()
                    .overlaid
                    .extend(fetched.map(|record| (node, key.0.group(), record.id)));
            }
        }
    }

    /// Checks that the segments of an acknowledged batch exist on as many nodes as the engine was told.
    fn landed_is_true(&mut self, task: &Task, committed: &Committed) {
        let wanted = match task.options.durability {
            Durability::Committed => return,
            // The count refers to the members at that time.
            Durability::Landed(count) if self.shape.churn => count.min(committed.replicas).into(),
            Durability::LandedQuorum if self.shape.churn => committed.landed.into(),
            Durability::Landed(count) => u64::from(count).min(self.shape.nodes),
            Durability::LandedQuorum => self.shape.nodes / 2 + 1,
        };
        if !committed.reached || self.ledger.has_lost {
            return;
        }
        let mut standing = 0;
        for host in &self.hosts {
            let Some(shard) = host.shard(task.shard) else {
                standing += 1; // a node that is down cannot be checked
                continue;
            };
            let machine = shard.group().machine();
            let machine = machine.borrow();
            let stands = |id| match machine.entry(id) {
                Some(entry) => shard.store().is_held(*id, entry.root),
                // The segment is superseded, deleted, or not applied since a restart. It may have landed before.
                None => true,
            };
            standing += u64::from(committed.segments.iter().all(stands));
        }
        if standing < wanted {
            let what = format!("{committed:?} stands on {standing} nodes, not {wanted}");
            self.checks.borrow_mut().hold("watermark_order", Err(violation(what)));
        }
    }
}

fn violation(what: String) -> crate::simulator::check::Violation {
    crate::simulator::check::Violation(what)
}

/// Returns whether a retry would not help, even if the disk works again.
fn is_final(error: &ChangeError) -> bool {
    // A node that is being removed takes changes again once it is added.
    !error.is_retryable()
        && !matches!(error, ChangeError::Elsewhere(_) | ChangeError::DiskFull { .. })
        && !matches!(error, ChangeError::Stopped | ChangeError::File { .. } | ChangeError::Disk { .. })
}
