//! Workload of the storage engines. On every node they seal files of awkward sizes, and register, update and delete
//! them, alone and in batches.

use std::rc::Rc;

use ringway::limits::CHUNK_BYTES;
use ringway::{ChangeOptions, Durability, NodeId, ShardId};

use super::cluster::Cluster;
use super::ledger::{Known, Task, Wish, file, root_of};
use super::{millis, secs};

/// Most batches that the engine of one node has outstanding.
pub const OUTSTANDING_MAX: usize = 2;
/// File sizes at the bounds of blocks and leaves.
const AWKWARD: [usize; 8] = [0, 1, 4095, 4096, 4097, 65_535, 65_537, 100_000];
const LARGE: [usize; 4] = [CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1, 2 * CHUNK_BYTES + 77];

/// Returns content that differs for each number.
pub fn content(number: u64, len: usize) -> Rc<Vec<u8>> {
    Rc::new(support::binary::content(number, len))
}

impl Cluster {
    /// Lets each engine that has time begin a batch now and then.
    pub fn begin_work(&mut self) {
        for node in self.nodes() {
            let busy = self.ledger.tasks.iter().filter(|task| task.node == node).count();
            if busy < OUTSTANDING_MAX && self.host(node).engine().is_some() && self.sim.draw(20) == 0 {
                self.begin_task(node, ShardId(self.sim.draw(u64::from(self.shape.shards)) as u32));
            }
        }
    }

    /// Lets the engine of a node begin a batch.
    pub fn begin_task(&mut self, node: NodeId, shard: ShardId) {
        if self.ledger.has_bursts && self.sim.draw(30) == 0 {
            return self.begin_burst(node, shard);
        }
        if let Some(wishes) = self.wishes(node, shard) {
            let options = self.drawn_options();
            self.ledger.tasks.push(Task { node, shard, wishes, options, reply: None, attempts: 0 });
        }
    }

    fn begin_burst(&mut self, node: NodeId, shard: ShardId) {
        let options = self.drawn_options();
        for _ in 0..8 {
            let wish = self.register(node, shard);
            let (Wish::Put { path, .. } | Wish::Delete { path }) = &wish;
            self.cache(node, shard, path);
            self.ledger.tasks.push(Task {
                node,
                shard,
                wishes: vec![wish],
                options,
                reply: None,
                attempts: 0,
            });
        }
    }

    /// Puts a file into the page cache, which answers at once for a moment.
    pub fn cache(&mut self, node: NodeId, shard: ShardId, path: &str) {
        let until = self.sim.now().plus(millis(10));
        let mut host = self.sim.host(node);
        host.disk.warm(&file(shard, path));
        host.cached_until = until;
    }

    fn drawn_options(&mut self) -> ChangeOptions {
        let durability = match self.sim.draw(8) {
            0 | 1 => Durability::Landed(2),
            2 => Durability::LandedQuorum,
            3 => Durability::Landed(self.shape.nodes as u32),
            _ => Durability::Committed,
        };
        ChangeOptions { durability, timeout: secs(1 + self.sim.draw(3)) }
    }

    fn wishes(&mut self, node: NodeId, shard: ShardId) -> Option<Vec<Wish>> {
        let wishes = match self.sim.draw(10) {
            0..5 => vec![self.register(node, shard)],
            5 => (0..2 + self.sim.draw(3)).map(|_| self.register(node, shard)).collect(),
            6 | 7 => {
                let wish = self.update(node, shard)?;
                if self.sim.draw(3) == 0 { vec![self.register(node, shard), wish] } else { vec![wish] }
            }
            _ => {
                // Any node may delete a path that another one has registered.
                let whose =
                    if self.sim.draw(3) == 0 { NodeId(1 + self.sim.draw(self.shape.nodes)) } else { node };
                let path = self.idle_path(whose, shard)?;
                vec![Wish::Delete { path }]
            }
        };
        Some(wishes)
    }

    /// Makes a new version of a path that this engine or another one has sealed.
    fn update(&mut self, node: NodeId, shard: ShardId) -> Option<Wish> {
        let others = self.shape.anyone_updates && self.sim.draw(3) == 0;
        let whose = if others { NodeId(1 + self.sim.draw(self.shape.nodes)) } else { node };
        let path = self.idle_path(whose, shard)?;
        if whose == node {
            return Some(self.seal(node, shard, path, true));
        }
        if !self.stands(node, shard, &path) {
            self.ledger.paths.get_mut(&(shard, path)).expect("it was idle").busy = false;
            return None;
        }
        Some(self.seal_over(node, shard, path))
    }

    /// Returns a path of this engine that no request concerns, and marks it as busy.
    fn idle_path(&mut self, node: NodeId, shard: ShardId) -> Option<String> {
        let idle = self.ledger.paths.iter().filter(|((of, _), known)| {
            *of == shard && known.owner == node && !known.busy && known.versions > 0
        });
        let idle: Vec<String> = idle.map(|((_, path), _)| path.clone()).collect();
        if idle.is_empty() {
            return None;
        }
        let path = idle[self.sim.draw(idle.len() as u64) as usize].clone();
        self.ledger.paths.get_mut(&(shard, path.clone())).expect("it is idle").busy = true;
        Some(path)
    }

    fn register(&mut self, node: NodeId, shard: ShardId) -> Wish {
        self.ledger.next += 1;
        let (number, depth) = (self.ledger.next, self.sim.draw(3));
        let path = match depth {
            0 => format!("s-{number}"),
            1 => format!("n{node}/s-{number}"),
            _ => format!("n{node}/level-{}/deep/s-{number}", number % 3),
        };
        let known = Known { owner: node, versions: 0, busy: true };
        self.ledger.paths.insert((shard, path.clone()), known);
        self.seal(node, shard, path, false)
    }

    /// Seals a file and puts it under its final name.
    fn seal(&mut self, node: NodeId, shard: ShardId, path: String, update: bool) -> Wish {
        let (number, len) = self.drawn_content();
        // Now and then the file gets the content of another path.
        let of = match self.ledger.latest.filter(|_| self.sim.draw(8) == 0) {
            Some(latest) if !update => latest,
            Some(_) | None => (number, len),
        };
        self.ledger.latest = Some(of);
        self.seal_bytes(node, shard, path, &content(of.0, of.1), update)
    }

    /// Returns the number and the length of a content that no other file has.
    pub fn drawn_content(&mut self) -> (u64, usize) {
        self.ledger.next += 1;
        let len = match self.sim.draw(40) {
            0 => LARGE[self.sim.draw(4) as usize],
            1..20 => AWKWARD[self.sim.draw(8) as usize],
            _ => self.sim.draw(20_000) as usize,
        };
        (self.ledger.next, self.ledger.bytes_min + len)
    }

    /// Puts these bytes under their final name.
    pub fn seal_bytes(
        &mut self,
        node: NodeId,
        shard: ShardId,
        path: String,
        bytes: &[u8],
        update: bool,
    ) -> Wish {
        let root = root_of(bytes);
        self.checks.borrow_mut().bytes.sealed(node, shard, &path, root);
        self.ledger.sealed.entry((shard, path.clone())).or_default().insert((node, root));
        let file = file(shard, &path);
        let mut host = self.sim.host(node);
        let folder = file.rsplit_once('/').expect("an absolute path").0;
        host.disk.plant_dir(folder);
        host.disk.plant_file(&file, bytes);
        Wish::Put { path, root, update }
    }
}
