//! State that the readers of a shard share.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Weak};

use super::chunk_cache::ChunkCache;
use super::versions::ReadableVersions;
use crate::base::ids::{LogIndex, Nanos, SegmentId};
use crate::shard::health::Health;
use crate::shard::replica::{Replica, Turns};
use crate::shard::replication::Replication;
use crate::state::manifest::Entry;
use crate::store::segment::Identity;
use crate::uring::Notify;

/// Owner of a shard's readable versions and of its reads.
pub struct Readers {
    pub(super) replica: Rc<Replica>,
    pub(super) replication: Rc<Replication>,
    pub(super) health: Rc<Health>,
    pub(super) versions: RefCell<ReadableVersions>,
    /// Version that the record on this disk has. `None` until this process has written one.
    pub(super) stored: RefCell<Option<StoredMark>>,
    /// Listings that have further pages. Some of them may have been dropped.
    pub(super) listings: RefCell<Vec<OpenListing>>,
    /// Present shortage of space, for which readers were ended.
    pub(super) shortage: Cell<Option<Shortage>>,
    pub(super) turns: Rc<Turns>,
    pub(super) cache: Rc<ChunkCache>,
    /// Versions that readers here have begun to read, and that other nodes are asked to keep.
    pub(super) borrowed: RefCell<BTreeMap<SegmentId, Rc<Borrowed>>>,
    /// Versions that this node keeps for readers on other nodes.
    pub(super) lent: RefCell<BTreeMap<SegmentId, Lent>>,
    /// Identities with which the files of replaced versions were verified, so that each is hashed once.
    pub(super) verified: RefCell<BTreeMap<SegmentId, Identity>>,
}

/// Readable version in the record on this disk, with the ids of its removed segments. `None` if it has none.
pub(super) type StoredMark = Option<(LogIndex, Vec<SegmentId>)>;

impl Readers {
    pub(crate) fn new(
        replica: &Rc<Replica>,
        replication: &Rc<Replication>,
        health: &Rc<Health>,
        versions: ReadableVersions,
        cache: Rc<ChunkCache>,
    ) -> Self {
        Self {
            replica: Rc::clone(replica),
            replication: Rc::clone(replication),
            health: Rc::clone(health),
            versions: RefCell::new(versions),
            cache,
            stored: RefCell::default(),
            listings: RefCell::default(),
            borrowed: RefCell::default(),
            lent: RefCell::default(),
            verified: RefCell::default(),
            shortage: Cell::default(),
            turns: Rc::default(),
        }
    }
}

/// Full disk for which readers were ended.
#[derive(Clone, Copy)]
pub(super) struct Shortage {
    /// Time at which their files are gone, and the disk shows whether that was enough.
    pub(super) look_at: Nanos,
    /// Bytes of those files.
    pub(super) freed_bytes: u64,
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
    /// Pin of the segment. `None` once it was given up: the next request would make it the youngest one.
    pub(super) pin: Option<Arc<()>>,
    pub(super) bytes: u64,
    /// Time of the latest request to keep it.
    pub(super) asked: Nanos,
    /// Time at which the manifest was found to have removed it.
    pub(super) removed: Option<Nanos>,
}

/// Version of a listing, with its entries that the manifest has removed since.
pub(super) struct OpenListing {
    pub(super) index: Weak<LogIndex>,
    pub(super) by_path: BTreeMap<Arc<str>, Rc<Entry>>,
    pub(super) by_id: BTreeMap<SegmentId, Rc<Entry>>,
}
