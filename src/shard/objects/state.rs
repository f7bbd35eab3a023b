//! State of the puts that are under way on this node.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use super::migrate::WritersClock;
use crate::base::limits::PUT_BYTES_WAITING_MAX;
use crate::shard::commits::Commits;
use crate::shard::copies::Copies;
use crate::shard::hidden::Hidden;
use crate::shard::replica::{Proposals, Replica, Turns};
use crate::shard::replication::Replication;
use crate::shard::streams::{Feed, Streams};
use crate::shard::types::content::StreamName;
use crate::state::manifest::Entry;
use crate::uring::Core;

/// Owner of the state of a shard's puts.
pub struct Objects {
    pub(super) replica: Rc<Replica>,
    pub(super) proposals: Rc<Proposals>,
    pub(super) replication: Rc<Replication>,
    pub(super) streams: Rc<Streams>,
    pub(super) commits: Rc<Commits>,
    pub(super) copies: Rc<Copies>,
    pub(crate) hidden: Rc<Hidden>,
    /// Streams that have begun before their batches.
    pub(super) open_streams: RefCell<BTreeMap<StreamName, Weak<Feed>>>,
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
            hidden: Rc::new(Hidden::new(replica, proposals, replication, commits)),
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
}

/// Guard of one call, with its share of the memory.
pub(super) struct Claim<'a> {
    objects: &'a Objects,
    bytes: usize,
}

impl<'a> Claim<'a> {
    /// Returns the guard of a call with this many bytes in memory, or `None` if the earlier calls are at the limit.
    pub(super) fn new(objects: &'a Objects, bytes: usize) -> Option<Self> {
        let before = objects.waiting_bytes.get();
        if bytes > 0 && before >= PUT_BYTES_WAITING_MAX {
            return None;
        }
        objects.waiting_bytes.set(before + bytes);
        Some(Self { objects, bytes })
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.objects.waiting_bytes.set(self.objects.waiting_bytes.get() - self.bytes);
    }
}
