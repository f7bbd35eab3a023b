//! State that the readers of objects share.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Weak};

use super::chunk_cache::ChunkCache;
use super::turns::Turns;
use crate::ids::{LogIndex, Nanos, SegmentId};
use crate::manifest::Entry;
use crate::segment::Identity;
use crate::uring::Notify;

/// State of the reads of one shard.
#[derive(Default)]
pub(crate) struct Reads {
    pub(super) barriers: Barriers,
    /// Listings that have further pages. Some of them may have been dropped.
    pub(super) listings: RefCell<Vec<OpenListing>>,
    pub(super) turns: Rc<Turns>,
    pub(super) cache: Rc<ChunkCache>,
    /// Versions that readers here have begun to read, and that other nodes are asked to keep.
    pub(super) borrowed: RefCell<BTreeMap<SegmentId, Rc<Borrowed>>>,
    /// Versions that this node keeps for readers on other nodes.
    pub(super) lent: RefCell<BTreeMap<SegmentId, Lent>>,
    /// Identities with which the files of replaced versions were verified, so that each is hashed once.
    pub(super) verified: RefCell<BTreeMap<SegmentId, Identity>>,
    /// Size at which the table of pins is cleared of the released ones.
    pub(in crate::shard) pins_cleared_at: Cell<usize>,
}

impl Reads {
    pub(in crate::shard) fn new(cache: Rc<ChunkCache>) -> Self {
        Self { cache, ..Self::default() }
    }
}

/// Version that other nodes are asked to keep.
#[derive(Default)]
pub(super) struct Borrowed {
    /// Whether a node keeps it, by the latest answers. `None` until the first ones have come.
    pub(super) is_kept: Cell<Option<bool>>,
    pub(super) answered: Notify,
}

/// Version that is kept for readers on other nodes.
pub(super) struct Lent {
    /// Pin of the segment.
    pub(super) _pin: Arc<()>,
    pub(super) bytes: u64,
    /// Time of the latest request to keep it.
    pub(super) asked: Nanos,
    /// Time at which the manifest was found to have removed it.
    pub(super) removed: Option<Nanos>,
}

/// Read barriers of a shard. One runs at a time, and they count from 1.
#[derive(Default)]
pub(super) struct Barriers {
    pub(super) begun: Cell<u64>,
    /// Number of the last barrier that has succeeded, and its log index.
    pub(super) passed: Cell<(u64, LogIndex)>,
    /// Latest deadline of the readers that wait for a barrier to begin.
    pub(super) wanted_until: Cell<Option<Nanos>>,
    pub(super) has_task: Cell<bool>,
    pub(super) news: Notify,
}

/// Version of a listing, with its entries that the manifest has removed since.
pub(super) struct OpenListing {
    pub(super) index: Weak<LogIndex>,
    pub(super) by_path: BTreeMap<Arc<str>, Rc<Entry>>,
    pub(super) by_id: BTreeMap<SegmentId, Rc<Entry>>,
}
