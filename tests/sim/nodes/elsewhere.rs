//! Updates of paths whose present version another node's engine has sealed. The updating engine puts its new version
//! under the final name, which belongs to Ringway until the update is committed. Slow readers check meanwhile that they
//! see one whole version, old or new.

use std::rc::Rc;

use ringway::admin::directory::Facts;
use ringway::segment::Identity;
use ringway::{Digest, Nanos, NodeId, ShardId};

use crate::simulator::check::Violation;

use super::cluster::Cluster;
use super::ledger::{Task, Wish, file, root_of};
use super::millis;
use super::workload::content;

/// Number of slices between two checks.
const LOOK_EVERY: u64 = 4;
/// Time between the reading of a file's first half and of its second.
const READING_TIME: Nanos = millis(12);

/// A file that a slow reader has opened in the way that the product prescribes.
pub struct Reading {
    node: NodeId,
    power_cuts: u32,
    shard: ShardId,
    path: String,
    root: Digest,
    inode: u64,
    /// Whether the file had rotted when it was opened. The reader keeps that file, also after a repair.
    was_rotten: bool,
    half: Vec<u8>,
    until: Nanos,
}

impl Reading {
    pub fn is_of(&self, node: NodeId, inode: u64) -> bool {
        (self.node, self.inode) == (node, inode)
    }
}

impl Cluster {
    /// Returns whether the file under a path's final name is the version in the node's manifest. Only then can the
    /// node's engine make a new version of it.
    pub fn stands(&self, node: NodeId, shard: ShardId, path: &str) -> bool {
        let Some(running) = self.shard(node, shard) else { return false };
        let machine = running.group().machine();
        let machine = machine.borrow();
        let Some(entry) = machine.by_path(path) else { return false };
        let found = self.sim.host(node).disk.file(&file(shard, path)).map(|bytes| root_of(&bytes));
        running.store().is_held(entry.id, entry.root) && found == Some(entry.root)
    }

    /// Makes a new version of another engine's path. The engine keeps the version until its commit.
    pub fn seal_over(&mut self, node: NodeId, shard: ShardId, path: String) -> Wish {
        let (number, len) = self.drawn_content();
        let bytes = content(number, len);
        self.ledger.kept.insert((node, shard, path.clone()), Rc::clone(&bytes));
        Wish::Put { path, root: root_of(&bytes), update: true }
    }

    /// Returns whether the engine of a task keeps a new version of a path.
    pub fn keeps(&self, task: &Task, path: &str) -> bool {
        self.ledger.kept.contains_key(&(task.node, task.shard, path.to_owned()))
    }

    /// Puts the new versions that an engine keeps under their final names, before the engine requests their
    /// registration. Returns false if the present version is not in place: an engine can only change a file that it can
    /// read.
    pub fn put_in_place(&mut self, task: &Task) -> bool {
        for wish in &task.wishes {
            let Wish::Put { path, root, .. } = wish else { continue };
            let key = (task.node, task.shard, path.clone());
            let Some(bytes) = self.ledger.kept.get(&key).cloned() else { continue };
            let found = self.sim.host(task.node).disk.file(&file(task.shard, path));
            if found.is_some_and(|found| root_of(&found) == *root) {
                continue;
            }
            if !self.stands(task.node, task.shard, path) {
                return false;
            }
            let replaced = {
                let shard = self.shard(task.node, task.shard).expect("something stands there");
                let machine = shard.group().machine();
                let machine = machine.borrow();
                machine.by_path(path).expect("it stands there").id
            };
            self.checks.borrow_mut().overlaid.insert((task.node, task.shard.group(), replaced));
            self.ledger.displaced.push((task.shard, path.clone()));
            self.seal_bytes(task.node, task.shard, path.clone(), &bytes, true);
        }
        true
    }

    /// Returns the metadata of a file that an engine has put in place of another engine's version. The engine states it
    /// in its request.
    pub fn facts_of_kept(&self, node: NodeId, shard: ShardId, path: &str) -> Option<Facts> {
        self.ledger.kept.get(&(node, shard, path.to_owned()))?;
        let host = self.sim.host(node);
        let stat = host.disk.stat(host.disk.absolute(file(shard, path).as_bytes()).ok()?);
        Some(Facts { bytes: stat.bytes, inode: stat.inode, modified: i128::from(stat.modified.0) })
    }

    /// Checks the versions on one of the nodes now and then, begins a slow read there, and finishes the reads that are
    /// due.
    pub fn look_around(&mut self) {
        self.ledger.looks += 1;
        let (turn, rest) = (self.ledger.looks / LOOK_EVERY, self.ledger.looks % LOOK_EVERY);
        self.read_on();
        let nodes = self.nodes();
        let node = nodes[turn as usize % nodes.len()];
        if rest > 0 || self.host(node).engine().is_none() {
            return;
        }
        for shard in self.shards() {
            self.look_at_versions(node, shard);
            self.begin_reading(node, shard, turn as usize / nodes.len());
        }
    }

    /// Checks the files of paths that had several versions.
    fn look_at_versions(&mut self, node: NodeId, shard: ShardId) {
        let Some(running) = self.shard(node, shard) else { return };
        let (life, store) = (self.host(node).life, running.store());
        let machine = running.group().machine();
        let machine = machine.borrow();
        let mut checks = self.checks.borrow_mut();
        let updated = machine.entries(None).filter(|entry| entry.version > 1);
        for entry in updated.filter(|entry| store.is_held(entry.id, entry.root)) {
            let path = entry.path().as_str();
            let bytes = self.sim.host(node).disk.file(&file(shard, path));
            let Some(bytes) = bytes.filter(|_| !self.is_rotten(node, shard, path)) else { continue };
            let root = root_of(&bytes);
            let verdict = checks.bytes.visible(node, shard, path, root, bytes.len() as u64);
            checks.hold("no_unverified_byte", verdict);
            // The new version is the engine's own until the log on this node has committed it. An entry that lands
            // before may move it aside.
            let kept = self.ledger.kept.get(&(node, shard, path.to_owned()));
            if root != entry.root && kept.is_some_and(|bytes| root_of(bytes) == root) {
                continue;
            }
            let verdict = checks.older.visible(node, life, shard, path, entry.id.index, root);
            checks.hold("never_older", verdict);
        }
    }

    fn is_rotten(&self, node: NodeId, shard: ShardId, path: &str) -> bool {
        self.ledger.is_rotten(&self.sim.host(node).disk, node, shard, path)
    }

    /// Opens a segment as the product prescribes: at the first path whose file has the verified identity.
    fn begin_reading(&mut self, node: NodeId, shard: ShardId, which: usize) -> Option<()> {
        let running = self.shard(node, shard)?;
        let machine = running.group().machine();
        let machine = machine.borrow();
        let entry = machine.entries(None).nth(which.checked_rem(machine.len())?)?;
        let (path, root) = (entry.path().as_str().to_owned(), entry.root);
        let (places, identity) = running.store().files.places_of(entry.id, root)?;
        let mut host = self.sim.host(node);
        let power_cuts = host.power_cuts;
        let at = |place: &String| host.disk.absolute(place.as_bytes()).ok();
        let inode =
            places.iter().filter_map(at).find(|inode| Identity::from(host.disk.stat(*inode)) == identity)?;
        host.disk.opened(inode);
        let mut half = vec![0; identity.bytes as usize / 2];
        let content = host.disk.content(inode).expect("a file");
        content.clone().read(0, &mut half, false).ok()?;
        drop(host);
        let until = self.sim.now().plus(READING_TIME);
        let was_rotten = self.ledger.rotten_files.contains(&(node, self.sim.host(node).disk.serial(inode)));
        self.ledger.readings.push(Reading {
            node,
            power_cuts,
            shard,
            path,
            root,
            inode,
            was_rotten,
            half,
            until,
        });
        Some(())
    }

    /// Reads the second halves that are due. Together with the first half, each must be the version that was opened.
    fn read_on(&mut self) {
        let now = self.sim.now();
        let (ended, going): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.ledger.readings).into_iter().partition(|reading| reading.until <= now);
        self.ledger.readings = going;
        for reading in ended {
            let Reading { node, power_cuts, shard, path, root, inode, was_rotten, half, .. } = reading;
            if self.sim.host(node).power_cuts != power_cuts {
                continue; // the reader ended with the power cut
            }
            let (mut bytes, serial) = (half, self.sim.host(node).disk.serial(inode));
            {
                let mut host = self.sim.host(node);
                let (from, mut content) =
                    (bytes.len(), host.disk.content(inode).expect("it is open").clone());
                bytes.resize(content.bytes() as usize, 0);
                let read = content.read(from as u64, &mut bytes[from..], false);
                host.disk.closed(inode, (u32::MAX, -1));
                if read.is_err() {
                    continue;
                }
            }
            self.ledger.read += 1;
            if root_of(&bytes) != root && !was_rotten && !self.ledger.rotten_files.contains(&(node, serial)) {
                let what = format!("{node}: a reader of {path} in shard {shard} has not read what it opened");
                self.checks.borrow_mut().hold("no_unverified_byte", Err(Violation(what)));
            }
        }
    }
}
