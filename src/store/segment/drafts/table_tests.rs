//! Runs the table against a model of proposers, a log, and a node that lags and restarts.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::rule::Applied;
use super::table::{Arrival, DraftName, Links, Needs, Phase, Table, Whole};
use crate::base::digest::{ChunkList, VerifiedChunks, root_digest};
use crate::base::ids::{Digest, LogIndex, UnixNanos};
use crate::store::segment::disk::identity::Identity;

/// Returns one of a few contents. Each two of them have one length.
fn chunks(content: u8) -> VerifiedChunks {
    let list = ChunkList { len: u64::from(content / 2) + 1, chunks: vec![Digest([content; 32])] };
    let root = root_digest(list.len, &list.chunks);
    list.verify(root).unwrap()
}

struct Put {
    name: DraftName,
    content: u8,
    has_stream: bool,
    /// `since` of each proposal that is on its way.
    proposed: Vec<LogIndex>,
    decided_by: LogIndex,
}

#[derive(Default)]
struct World {
    contents: Vec<VerifiedChunks>,
    table: Table,
    disk: BTreeMap<DraftName, u8>,
    puts: Vec<Put>,
    /// Content of each put that the log has accepted, and whether it has landed. `None` is a sweep.
    log: Vec<Option<(u8, bool)>>,
    applied: usize,
    barrier: Option<LogIndex>,
}

impl World {
    fn new() -> Self {
        Self { contents: (0..6).map(chunks).collect(), ..Self::default() }
    }

    fn floor(&self, to: usize) -> Option<LogIndex> {
        self.log[..to].iter().rposition(Option::is_none).map(|at| LogIndex(at as u64 + 1))
    }

    fn position(&self) -> Applied {
        Applied {
            index: LogIndex(self.applied as u64),
            floor: self.floor(self.applied),
            barrier: self.barrier,
        }
    }

    fn make_whole(&mut self, name: DraftName) {
        let chunks = self.contents[usize::from(self.disk[&name])].clone();
        let identity = Identity { device: 0, inode: 0, bytes: 0, modified: UnixNanos(0) };
        let whole = Rc::new(Whole { name, chunks, identity, is_flushed: true });
        self.table.change(name, |row| row.phase = Phase::Whole(whole));
    }

    fn stream(&mut self, content: u8) {
        let name = self.table.begin(Arrival::default());
        assert!(self.disk.insert(name, content).is_none());
        self.make_whole(name);
        self.puts.push(Put {
            name,
            content,
            has_stream: true,
            proposed: Vec::new(),
            decided_by: LogIndex(0),
        });
    }

    /// Lets a proposer confirm and propose, have a proposal decided, release its stream, or lose it.
    fn advance(&mut self, at: usize, step: usize, lag: usize) {
        let floor = self.floor(self.log.len());
        let put = &mut self.puts[at];
        match step {
            0 if put.has_stream => {
                let since = LogIndex(self.log.len().saturating_sub(lag) as u64);
                self.table.change(put.name, |row| row.promise.confirm(since)).unwrap();
                put.proposed.insert(0, since);
            }
            1 if put.proposed.pop().is_some_and(|since| Some(since) >= floor) => {
                self.log.push(Some((put.content, false)));
                put.decided_by = LogIndex(self.log.len() as u64);
            }
            2 if put.has_stream && put.proposed.is_empty() => {
                self.table.change(put.name, |row| row.promise.release(put.decided_by));
            }
            3 if std::mem::take(&mut put.has_stream) => {
                _ = self.table.change(put.name, |row| row.has_stream = false)
            }
            _ => {}
        }
    }

    fn restart(&mut self, applied: usize) {
        self.table = Table::default();
        self.applied = applied;
        self.barrier = None;
        self.puts.iter_mut().for_each(|put| put.has_stream = false);
        for (name, content) in &self.disk {
            let name = DraftName::parse(name.to_string().as_bytes()).unwrap();
            self.table.inherit(name, self.contents[usize::from(*content)].len(), Links::None);
        }
    }

    fn land(&mut self, to: usize) {
        self.log[..to].iter_mut().flatten().for_each(|(_, has_landed)| *has_landed = true);
    }

    fn remove_due(&mut self) {
        let unlanded = self.log[..self.applied].iter().flatten().filter(|(_, has_landed)| !has_landed);
        let unlanded = Vec::from_iter(unlanded.map(|(content, _)| &self.contents[usize::from(*content)]));
        let roots = [1, 2, 3].map(|bytes| {
            Vec::from_iter(unlanded.iter().filter(|one| one.len() == bytes).map(|one| one.root()))
        });
        let due = self.table.take_due(&Needs {
            applied: self.position(),
            of_root: &|root| unlanded.iter().filter(|one| one.root() == root).count(),
            of_length: &|bytes| &roots[bytes as usize - 1],
            is_offered: &|_| false,
        });
        for name in due.removals {
            self.table.remove(name);
            self.disk.remove(&name);
        }
        for name in Vec::from_iter(due.hashes.into_iter().flat_map(|bytes| self.table.unhashed(bytes))) {
            self.make_whole(name);
        }
    }

    fn needs_sweep(&self) -> bool {
        self.table.ended().any(|row| row.promise.needs_sweep(self.position()))
    }
}

/// Returns whether each accepted put had a draft until it landed.
fn keeps_promises(seed: u64) -> bool {
    let mut state = seed;
    let mut below = |bound: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as usize % bound
    };
    let mut world = World::new();
    for _ in 0..200 {
        world.puts.retain(|put| put.has_stream || !put.proposed.is_empty());
        match below(32) {
            0..4 => world.stream(below(6) as u8),
            4 => world.log.push(None),
            5..8 => world.applied += below(world.log.len() - world.applied + 1),
            8 | 9 => world.land(world.applied),
            10 => world.restart(below(world.applied + 1)),
            11 | 12 => _ = world.barrier.get_or_insert(LogIndex(world.log.len() as u64)),
            _ if world.puts.is_empty() => {}
            _ => world.advance(below(world.puts.len()), below(6) % 4, below(3)),
        }
        world.remove_due();
        let is_here = |content| world.disk.values().any(|other| other == content);
        if !world.log.iter().flatten().all(|(content, has_landed)| *has_landed || is_here(content)) {
            return false;
        }
    }
    (0..world.puts.len()).for_each(|at| world.advance(at, 3, 0));
    world.barrier.get_or_insert(LogIndex(world.log.len() as u64));
    if world.needs_sweep() {
        world.log.push(None);
    }
    world.applied = world.log.len();
    world.land(world.applied);
    world.remove_due();
    assert_eq!((world.disk.len(), world.table.names().len()), (0, 0), "seed {seed}");
    true
}

#[test]
fn an_accepted_put_has_a_draft_until_it_lands_and_one_sweep_frees_all_others() {
    assert_eq!((0..200).find(|seed| !keeps_promises(*seed)), None);
}

#[cfg(feature = "sim")]
#[test]
fn the_model_finds_each_broken_clause_of_the_rule() {
    use crate::base::broken::{self, Broken};
    for fault in [
        Broken::DraftDroppedUnswept,
        Broken::DraftReleasedEarly,
        Broken::DraftsDroppedAtStart,
        Broken::AwaitedDraftDropped,
    ] {
        broken::set(Some(fault));
        let is_found = !(0..200).all(keeps_promises);
        broken::set(None);
        assert!(is_found, "{fault:?}");
    }
}

#[test]
fn steady_puts_of_equal_content_need_no_sweep_and_heap_up_no_drafts() {
    let mut world = World::new();
    for at in 0..20 {
        world.stream(0);
        (0..4).for_each(|step| world.advance(at, step, 0));
        assert!(!world.needs_sweep());
        world.applied = at + 1;
        world.land(at);
        world.remove_due();
        assert_eq!(world.disk.len(), 1);
    }
}

#[test]
fn only_the_names_that_a_store_gives_are_drafts() {
    for name in ["000000000000001f", "000000000000001f.recovered"] {
        assert_eq!(DraftName::parse(name.as_bytes()).unwrap().to_string(), name);
    }
    for name in [
        "",
        "1f",
        "000000000000001F",
        "+00000000000001f",
        "000000000000001f.x",
        "ffffffffffffffff",
        "000000000000000é",
    ] {
        assert_eq!(DraftName::parse(name.as_bytes()), None, "{name}");
    }
}
