//! State of the puts that are under way on this node.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};

use super::clock::WritersClock;
use crate::limits::PUT_BYTES_WAITING_MAX;
use crate::manifest::{Entry, hidden_path};
use crate::replica::{Proposals, Replica, Turns};
use crate::shard::commits::Commits;
use crate::shard::copies::Copies;
use crate::shard::replication::Replication;
use crate::shard::streams::{Outflow, Streams};
use crate::types::content::StreamName;
use crate::uring::{Core, Notify};

/// Owner of the state of a shard's puts.
pub struct Objects {
    pub(super) replica: Rc<Replica>,
    pub(super) proposals: Rc<Proposals>,
    pub(super) replication: Rc<Replication>,
    pub(super) streams: Rc<Streams>,
    pub(super) commits: Rc<Commits>,
    pub(super) copies: Rc<Copies>,
    /// Streams that have begun before their batches.
    pub(super) open_streams: RefCell<BTreeMap<StreamName, Weak<Outflow>>>,
    /// Hidden paths that a call may still rename.
    pub(super) claimed: RefCell<BTreeSet<String>>,
    /// Notified when a call gives up its hidden paths.
    pub(super) released: Notify,
    pub(super) is_sweeping: Cell<bool>,
    pub(super) clock: WritersClock,
    /// Turns of the calls that write private files.
    pub(super) turns: Rc<Turns>,
    /// Bytes that the calls have brought in memory.
    waiting_bytes: Cell<usize>,
}

impl Objects {
    pub(crate) fn new(
        replica: &Rc<Replica>,
        proposals: &Rc<Proposals>,
        replication: &Rc<Replication>,
        streams: &Rc<Streams>,
        commits: &Rc<Commits>,
        copies: &Rc<Copies>,
    ) -> Self {
        Self {
            replica: Rc::clone(replica),
            proposals: Rc::clone(proposals),
            replication: Rc::clone(replication),
            streams: Rc::clone(streams),
            open_streams: RefCell::default(),
            commits: Rc::clone(commits),
            copies: Rc::clone(copies),
            claimed: RefCell::default(),
            released: Notify::default(),
            is_sweeping: Cell::default(),
            waiting_bytes: Cell::default(),
            clock: WritersClock::default(),
            turns: Rc::default(),
        }
    }

    /// Notes the clock of the node that has proposed these new segments together.
    pub(crate) fn note_clock<'a>(&self, mut entries: impl Iterator<Item = &'a Rc<Entry>>) {
        if let Some(entry) = entries.find(|entry| entry.is_object()) {
            self.clock.note(entry.proposed_at, Core::current().wall(), Core::current().now());
        }
    }

    /// Returns whether a call may still rename a hidden path.
    pub(crate) fn is_claimed(&self, path: &str) -> bool {
        self.claimed.borrow().contains(path)
    }
}

/// Guard of one call, with its share of the memory and its hidden paths.
pub(super) struct Claim<'a> {
    objects: &'a Objects,
    bytes: usize,
    paths: Vec<String>,
}

impl<'a> Claim<'a> {
    /// Returns the guard of a call with this many bytes in memory, or `None` if the earlier calls are at the limit.
    pub(super) fn new(objects: &'a Objects, bytes: usize) -> Option<Self> {
        let before = objects.waiting_bytes.get();
        if bytes > 0 && before >= PUT_BYTES_WAITING_MAX {
            return None;
        }
        objects.waiting_bytes.set(before + bytes);
        Some(Self { objects, bytes, paths: Vec::new() })
    }

    /// Returns a new hidden path, which this node does not sweep while the guard exists.
    pub(super) fn hide(&mut self) -> String {
        let path = hidden_path(Core::current().random());
        self.objects.claimed.borrow_mut().insert(path.clone());
        self.paths.push(path.clone());
        path
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.objects.waiting_bytes.set(self.objects.waiting_bytes.get() - self.bytes);
        for path in &self.paths {
            self.objects.claimed.borrow_mut().remove(path);
            self.objects.released.notify();
        }
    }
}
