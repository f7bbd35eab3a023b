//! Chooses the core for a large stream, and keeps what such a core knows of the shards of others.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use futures_util::future::LocalBoxFuture;

use super::site::{Site, Terms};
use crate::base::ids::{LogIndex, ShardId};
use crate::net::transport::Transport;

/// Cores that may run a shard's streams.
pub(crate) struct StreamCores {
    /// Number of streams on each core. The shard's own core is the last one, if it takes its share.
    running: Vec<Rc<()>>,
    has_own: bool,
    /// Place at which the search for the least busy core begins.
    turn: Cell<usize>,
    /// Size from which on a stream gains more than its messages cost.
    bytes_min: u64,
    send: Box<dyn Fn(usize, StreamOrder)>,
}

/// Request to another core to run the proposer's end of a stream. Dropping the request declines it.
pub(crate) type StreamOrder =
    Box<dyn FnOnce(&StreamHelper, &Transport) -> LocalBoxFuture<'static, ()> + Send>;

/// State of one core's streams for the shards of other cores.
#[derive(Default)]
pub(crate) struct StreamHelper(RefCell<BTreeMap<ShardId, Rc<Site>>>);

impl StreamCores {
    /// `send` passes an order to one of `others` cores, or drops it. With a single other core, the shard's own one
    /// takes its share too.
    pub(crate) fn new(others: usize, bytes_min: u64, send: impl Fn(usize, StreamOrder) + 'static) -> Self {
        let has_own = others == 1;
        let running = Vec::from_iter((0..others + usize::from(has_own)).map(|_| Rc::default()));
        Self { running, has_own, turn: Cell::default(), bytes_min, send: Box::new(send) }
    }

    /// Chooses the core with the fewest streams, which counts this one until the guard is dropped. The place is `None`
    /// for the shard's own core.
    pub(super) fn choose(&self, bytes: u64) -> (Option<usize>, Option<Rc<()>>) {
        let count = self.running.len();
        let places = (0..count).map(|step| (self.turn.get() + step) % count);
        let least = places.min_by_key(|place| Rc::strong_count(&self.running[*place]));
        let Some(place) = least.filter(|_| bytes >= self.bytes_min) else { return (None, None) };
        self.turn.set(place + 1);
        let is_own = self.has_own && place + 1 == count;
        ((!is_own).then_some(place), Some(Rc::clone(&self.running[place])))
    }

    /// Returns the number of cores that run large streams.
    pub(super) fn count(&self) -> u64 {
        self.running.len().max(1) as u64
    }

    pub(super) fn send(&self, place: usize, order: StreamOrder) {
        (self.send)(place, order);
    }
}

impl StreamHelper {
    /// Returns this core's site of a shard in a generation. It replaces that of another generation, and that of an
    /// earlier opening of the shard.
    pub(super) fn site(
        &self,
        terms: Terms,
        generation: LogIndex,
        cores: u64,
        transport: &Transport,
    ) -> Rc<Site> {
        let mut sites = self.0.borrow_mut();
        let known = sites.get(&terms.shard).filter(|site| {
            site.transport.generation() == generation && site.terms.answers.is_shared_with(&terms.answers)
        });
        let site = known.cloned().unwrap_or_else(|| {
            let transport = transport.in_generation(generation);
            transport.set_silent(false);
            Rc::new(Site::new(terms, transport, cores))
        });
        sites.insert(site.terms.shard, Rc::clone(&site));
        site
    }
}
