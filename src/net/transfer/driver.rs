//! Execution of the plan: starts the fetches that can begin, reports their results to the plan, and waits for changes.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;

use futures_util::stream::{self, StreamExt};

use crate::base::config::{Spread, Work};
use crate::base::ids::{Nanos, NodeId, SegmentId};
use crate::base::limits::{FETCHES_BEHIND_MAX, FETCHES_MAX, LINKS_MAX};
use crate::base::log_target;
use crate::base::stats::{LogThrottle, TransferStats};
use crate::net::transport::Peer;
use crate::store::segment::{self, RelativePath};
use crate::uring::{Core, Notify, Permit, Priority, Task, sleep_until};

use super::failure::{Failure, Fetched};
use super::fetch::{Fetcher, Route};
use super::plan::{Plan, Start, Want};
use super::resolve::Resolver;
use super::reuse_content::Place;
use super::share::{Share, Told};
use super::small_segments::Batches;
use super::source::{Announced, Sources};
use super::spread::Part;

/// Small segments that are fetched at a time beyond `FETCHES_MAX`.
const FURTHER_MAX: usize = 3 * FETCHES_MAX;

/// Callback for the result of each fetch.
pub type Hook = Box<dyn Fn(SegmentId, Result<(), Failure>)>;

/// Number of a batch of segments that are fetched together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
struct BatchNumber(u64);

/// Fetches of one shard, or of one pull.
pub struct Driver {
    plan: RefCell<Plan>,
    sources: RefCell<Sources>,
    fetcher: Fetcher,
    peers: Box<dyn Fn(NodeId) -> Option<Peer>>,
    spread: Cell<Spread>,
    hook: Hook,
    tasks: RefCell<BTreeMap<SegmentId, Task<()>>>,
    batches: RefCell<BTreeMap<BatchNumber, Task<()>>>,
    /// Segments of batches in progress that were not forgotten since.
    members: RefCell<BTreeMap<SegmentId, BatchNumber>>,
    /// Batches that have their contents. They run to their end, and drop what was forgotten.
    received: RefCell<BTreeSet<BatchNumber>>,
    next_batch: Cell<BatchNumber>,
    /// Spare descriptors of the core, one for each further place of the plan.
    spare: RefCell<Vec<Permit>>,
    changed: Notify,
    stopped: Cell<bool>,
    aside_told: LogThrottle,
    refusal_told: LogThrottle,
    stats: Rc<TransferStats>,
}

impl Driver {
    /// Creates a driver. `peers` returns the address of a node, and `hook` receives the result of each fetch. The
    /// driver does nothing before `run`.
    #[must_use]
    pub fn new(
        fetcher: Fetcher,
        peers: Box<dyn Fn(NodeId) -> Option<Peer>>,
        hook: Hook,
        stats: Rc<TransferStats>,
    ) -> Rc<Self> {
        let mut plan = Plan::default();
        if fetcher.neighbours.is_some() {
            plan.look_first();
        }
        Rc::new(Self {
            plan: RefCell::new(plan),
            sources: RefCell::default(),
            fetcher,
            peers,
            spread: Cell::new(Spread::Never),
            hook,
            tasks: RefCell::default(),
            batches: RefCell::default(),
            members: RefCell::default(),
            received: RefCell::default(),
            next_batch: Cell::default(),
            spare: RefCell::default(),
            changed: Notify::default(),
            stopped: Cell::new(false),
            aside_told: LogThrottle::default(),
            refusal_told: LogThrottle::default(),
            stats,
        })
    }

    /// Fetches large segments from several nodes at once from now on, unless `spread` is `Never`. `me` is this node.
    pub fn spread(&self, me: NodeId, spread: Spread) {
        self.spread.set(spread);
        if spread != Spread::Never {
            self.plan.borrow_mut().spread(me);
        }
    }

    /// Fetches at most `most` segments at a time.
    pub fn narrow(&self, most: usize) {
        self.plan.borrow_mut().narrow(most);
    }

    /// Asks the embedder's resolver first for the sources of a segment from now on.
    pub fn resolve_by(&self, resolver: Resolver) {
        self.sources.borrow_mut().resolve_by(resolver);
    }

    /// Fetches until `stop` is called.
    pub async fn run(self: Rc<Self>) {
        let core = Core::current();
        while !self.stopped.get() {
            let changed = self.changed.notified();
            let now = core.now();
            self.begin_look(now);
            let mut batches = Batches::default();
            let mut alone = Vec::new();
            while let Some(start) = self.next(now) {
                if !start.parts.is_empty() || !self.fetcher.is_small(&start.want) {
                    alone.push(start);
                } else {
                    batches.add(start.source, start.want);
                }
            }
            self.stats.no_source.add(self.plan.borrow_mut().take_stranded());
            // A source answers requests in their order, so small segments are requested before large ones.
            for (of, wants) in batches.split() {
                self.begin_batch(of, wants);
            }
            for start in alone {
                if start.parts.is_empty() && self.fetcher.is_one_chunk(&start.want) {
                    self.begin_batch((start.want.work, start.source), vec![start.want]);
                    continue;
                }
                let id = start.want.id;
                let task = core.spawn(Priority::Bulk, Rc::clone(&self).one(start));
                self.tasks.borrow_mut().insert(id, task);
            }
            let deadline = self.plan.borrow().next_deadline(&self.sources.borrow(), now);
            match deadline {
                Some(at) => {
                    let _either = futures_util::future::select(Box::pin(changed), sleep_until(at)).await;
                }
                None => changed.await,
            }
        }
    }

    /// Returns the next fetch. A busy plan gets further places for the time in which it uses them. The next files then
    /// arrive while others are flushed, and more files share each flush.
    fn next(&self, now: Nanos) -> Option<Start> {
        let mut plan = self.plan.borrow_mut();
        let mut spare = self.spare.borrow_mut();
        if plan.len() >= FETCHES_BEHIND_MAX && spare.len() == plan.further() && spare.len() < FURTHER_MAX {
            spare.extend(Core::current().spare_descriptors().try_take());
        }
        plan.widen(spare.len());
        let start = plan.next(&mut self.sources.borrow_mut(), now);
        if start.is_none() {
            spare.truncate(plan.further());
            plan.widen(spare.len());
        }
        start
    }

    async fn one(self: Rc<Self>, start: Start) {
        let Start { want, source, parts } = start;
        let shares = self.shares(source, parts);
        let done = match (self.peer(source), on_disk(&want)) {
            (None, _) => Err(Failure::Unreachable),
            (_, Err(failure)) => Err(failure),
            (Some(peer), Ok(segment)) => {
                let tell = |node, told: Told| self.told(node, told);
                self.fetcher.fetch(segment, Route { source, peer, work: want.work }, &shares, &tell).await
            }
        };
        if done == Err(Failure::DiskFull) {
            self.fetcher.note_unfit(want.bytes);
        }
        self.tasks.borrow_mut().remove(&want.id);
        self.ended(want.id, done);
    }

    /// Returns the address of a source. A source without an address counts as no source.
    pub(super) fn peer(&self, source: NodeId) -> Option<Peer> {
        let peer = (self.peers)(source);
        if peer.is_none() {
            self.stats.no_source.count();
        }
        peer
    }

    /// Looks for newly planned segments on this node itself.
    fn begin_look(self: &Rc<Self>, now: Nanos) {
        let wants = self.plan.borrow_mut().take_looks(now, |want| self.fetcher.stands_here(want));
        let (may_be_here, elsewhere): (Vec<_>, Vec<_>) =
            wants.into_iter().partition(|want| self.fetcher.may_find(want));
        elsewhere.iter().for_each(|want| self.plan.borrow_mut().found_nothing(want.id, now));
        if may_be_here.is_empty() {
            return;
        }
        let number = self.next_number();
        self.members.borrow_mut().extend(may_be_here.iter().map(|want| (want.id, number)));
        let task = Core::current().spawn(Priority::Bulk, Rc::clone(self).look(number, may_be_here));
        self.batches.borrow_mut().insert(number, task);
    }

    async fn look(self: Rc<Self>, number: BatchNumber, wants: Vec<Want>) {
        let places = self.fetcher.find(&wants).await;
        let mut found = Vec::new();
        let mut missing = Vec::new();
        for (want, place) in wants.into_iter().zip(places) {
            match (place, on_disk(&want)) {
                (Some(place), Ok(segment)) => found.push((segment, place)),
                (None, _) | (_, Err(_)) => missing.push(want.id),
            }
        }
        missing.into_iter().for_each(|id| self.looked(number, id, None));
        let link = async |(segment, place): (segment::Want, Place)| {
            let id = segment.id;
            let mut link = pin!(self.fetcher.link(segment, place));
            // A forgotten segment takes no further step, or it would land after its removal.
            let done = poll_fn(|context| match self.is_member(number, id) {
                true => link.as_mut().poll(context),
                false => Poll::Ready(None),
            });
            self.looked(number, id, done.await);
        };
        stream::iter(found).for_each_concurrent(LINKS_MAX, link).await;
        self.batches.borrow_mut().remove(&number);
    }

    /// Handles the result of a look-up: the segment is present now, or it has to be fetched.
    fn looked(&self, number: BatchNumber, id: SegmentId, done: Option<Fetched>) {
        if !self.is_member(number, id) {
            return; // The segment was forgotten meanwhile.
        }
        self.members.borrow_mut().remove(&id);
        match done {
            Some(fetched) => self.ended(id, Ok(fetched)),
            None => {
                self.plan.borrow_mut().found_nothing(id, Core::current().now());
                self.changed.notify();
            }
        }
    }

    fn is_member(&self, number: BatchNumber, id: SegmentId) -> bool {
        self.members.borrow().get(&id) == Some(&number)
    }

    fn next_number(&self) -> BatchNumber {
        self.next_batch.replace(BatchNumber(self.next_batch.get().0 + 1))
    }

    fn begin_batch(self: &Rc<Self>, of: (Work, NodeId), wants: Vec<Want>) {
        let number = self.next_number();
        let mut segments = Vec::with_capacity(wants.len());
        for want in wants {
            match on_disk(&want) {
                Ok(segment) => segments.push(segment),
                Err(failure) => self.ended(want.id, Err(failure)),
            }
        }
        self.members.borrow_mut().extend(segments.iter().map(|segment| (segment.id, number)));
        let (work, source) = of;
        let task =
            Core::current().spawn(Priority::Bulk, Rc::clone(self).batch(number, work, source, segments));
        self.batches.borrow_mut().insert(number, task);
    }

    async fn batch(
        self: Rc<Self>,
        number: BatchNumber,
        work: Work,
        source: NodeId,
        segments: Vec<segment::Want>,
    ) {
        let ids: Vec<SegmentId> = segments.iter().map(|segment| segment.id).collect();
        let is_member = |id| self.is_member(number, id);
        let received = || _ = self.received.borrow_mut().insert(number);
        let done = match self.peer(source) {
            Some(peer) => {
                self.fetcher
                    .fetch_together(segments, Route { source, peer, work }, &is_member, &received)
                    .await
            }
            None => ids.into_iter().map(|id| (id, Err(Failure::Unreachable))).collect(),
        };
        self.received.borrow_mut().remove(&number);
        for (id, done) in done {
            if is_member(id) {
                self.members.borrow_mut().remove(&id);
                self.ended(id, done);
            }
        }
        self.batches.borrow_mut().remove(&number);
    }

    /// Counts the result of a fetch, and reports it to the plan and the hook.
    fn ended(&self, id: SegmentId, done: Result<Fetched, Failure>) {
        let core = Core::current();
        {
            let mut plan = self.plan.borrow_mut();
            let mut sources = self.sources.borrow_mut();
            let source = plan.source_of(id);
            match done {
                Ok(fetched) => {
                    let took = plan.landed(id, &mut sources, core.now());
                    self.count_end(source, fetched, took);
                }
                Err(failure) => {
                    self.count_failure(source, failure);
                    source.into_iter().for_each(|source| self.note_damage(source, &mut sources));
                    let group = self.fetcher.group.0;
                    let source = source.map(|node| node.0);
                    let failed = failure.word();
                    tracing::debug!(
                        target: log_target::TRANSFER,
                        group,
                        segment = %id,
                        source,
                        failed,
                        "a fetch ended without its segment"
                    );
                    let [jitter] = core.random();
                    plan.failed(id, failure, jitter, &mut sources, core.now());
                }
            }
        }
        (self.hook)(id, done.map(drop));
        self.changed.notify();
    }

    fn count_end(&self, source: Option<NodeId>, fetched: Fetched, took: Option<Nanos>) {
        match fetched {
            Fetched::Landed => {
                self.stats.landed.count();
                if let Some(took) = took {
                    self.stats.landing.count(took);
                }
                if let Some(source) = source {
                    self.stats.peers.count(source, |peer| peer.landed.count());
                }
            }
            Fetched::Linked(bytes) => {
                self.stats.landed.count();
                self.stats.linked.count();
                self.stats.bytes_linked.add(bytes);
                took.into_iter().for_each(|took| self.stats.landing.count(took));
            }
            Fetched::Held => self.stats.held_already.count(),
        }
    }

    /// Records damaged chunks of a source, and logs if that sets the source aside.
    fn note_damage(&self, source: NodeId, sources: &mut Sources) {
        if !self.fetcher.took_damage(source) || !sources.damaged(source, Core::current().now()) {
            return;
        }
        self.stats.peers.count(source, |peer| peer.set_aside.count());
        if self.aside_told.is_due(Core::current().now()) {
            let group = self.fetcher.group.0;
            tracing::warn!(
                target: log_target::TRANSFER,
                group,
                %source,
                "a source sent damaged chunks again and again; it is not asked for a while"
            );
        }
    }

    fn count_failure(&self, source: Option<NodeId>, failure: Failure) {
        self.stats.failed.count();
        self.stats.failures[failure.place()].count();
        if let Some(source) = source.filter(|_| failure.blames_source()) {
            self.stats.peers.count(source, |peer| peer.failed.count());
        }
        if failure == Failure::NotAllowed && self.refusal_told.is_due(Core::current().now()) {
            let group = self.fetcher.group.0;
            let source = source.map(|node| node.0);
            tracing::warn!(
                target: log_target::TRANSFER,
                group,
                source,
                "a source refuses this node: by its secret, or as none of its cluster"
            );
        }
    }

    /// Returns the parts with the addresses of their nodes, the source's part first. Returns none if no other node is
    /// left, or if a node is on this machine and `Spread::Auto` avoids that.
    fn shares(&self, source: NodeId, parts: Vec<Part>) -> Vec<Share> {
        let is_near = |share: &Share| share.peer.address.ip().to_canonical().is_loopback();
        let found = parts.into_iter().filter_map(|part| Some(Share { peer: (self.peers)(part.node)?, part }));
        let shares: Vec<Share> = found.collect();
        let is_spread = shares.len() > 1 && shares.first().is_some_and(|share| share.part.node == source);
        let is_avoided = self.spread.get() == Spread::Auto && shares.iter().any(is_near);
        if is_spread && !is_avoided { shares } else { Vec::new() }
    }

    /// Handles the progress of a share that a node other than the source was asked for. A node that sends damaged
    /// chunks rests as a source, too. `Told::GivenUp` may arrive outside of a core, so that case does not read the
    /// clock.
    fn told(&self, node: NodeId, told: Told) {
        let mut sources = self.sources.borrow_mut();
        let now = || Core::current().now();
        let is_fault = match told {
            Told::Failed(failure) => failure.blames_source(),
            Told::Late => true,
            Told::Asked | Told::Came | Told::GivenUp => false,
        };
        if is_fault {
            self.stats.peers.count(node, |peer| peer.failed.count());
        }
        match told {
            Told::Asked => sources.begin(node),
            Told::Came => sources.share_ended(node, true, now()),
            Told::GivenUp | Told::Failed(Failure::DiskFull | Failure::Disk) => sources.release(node),
            Told::Failed(Failure::Corrupt) => {
                self.note_damage(node, &mut sources);
                sources.end(node, Err(Failure::Corrupt), now());
            }
            Told::Late
            | Told::Failed(
                Failure::NotHere
                | Failure::NotAllowed
                | Failure::Busy
                | Failure::Unreachable
                | Failure::NoProgress,
            ) => sources.share_ended(node, false, now()),
        }
    }

    /// Takes a segment to fetch. Returns false if the plan is full. The caller derives the difference again when
    /// `take_overflow` returns true.
    pub fn want(&self, want: Want) -> bool {
        let mut plan = self.plan.borrow_mut();
        let is_planned = plan.contains(want.id);
        let taken = plan.want(want, Core::current().now());
        match (taken, is_planned) {
            (true, true) => self.stats.planned_already.count(),
            (true, false) => self.stats.planned.count(),
            (false, _) => self.stats.left_out.count(),
        }
        self.changed.notify();
        taken
    }

    /// Forgets a segment that the manifest no longer has, and ends its fetch. A segment in a batch is received with the
    /// others and then dropped. If it is staged already, it lands, and the code that removes it waits for that.
    pub fn forget(&self, id: SegmentId) {
        self.plan.borrow_mut().forget(id, &mut self.sources.borrow_mut());
        self.leave_batch(id);
        if let Some(task) = self.tasks.borrow_mut().remove(&id) {
            task.abort();
        }
        self.changed.notify();
    }

    /// Ends a batch whose last segment was forgotten before its contents came. Landings that have begun go on by
    /// themselves.
    fn leave_batch(&self, id: SegmentId) {
        let left =
            self.members.borrow_mut().remove(&id).filter(|number| !self.received.borrow().contains(number));
        let is_over = |number: &BatchNumber| !self.members.borrow().values().any(|other| other == number);
        let over = left.filter(is_over).and_then(|number| self.batches.borrow_mut().remove(&number));
        if let Some(task) = over {
            task.abort();
        }
    }

    /// Sets the nodes that can be asked.
    pub fn set_sources(&self, nodes: impl IntoIterator<Item = NodeId>) {
        let mut sources = self.sources.borrow_mut();
        sources.set(nodes);
        self.stats.peers.set(sources.nodes());
        drop(sources);
        self.changed.notify();
    }

    /// Takes a node's announcement of what it holds. Segments that the node did not hold before rest no longer.
    pub fn announce(&self, node: NodeId, announced: Announced) {
        let now = Core::current().now();
        let mut sources = self.sources.borrow_mut();
        if let Some(before) = sources.announce(node, announced)
            && let Some(told) = sources.announced(node)
        {
            self.plan.borrow_mut().hurry(now, |want, _| told.holds(want.id) && !before.holds(want.id));
        }
        drop(sources);
        self.changed.notify();
    }

    /// Handles contact from a node that may have been out of reach. Segments that rest for such a failure are due at
    /// once.
    pub fn came_back(&self, node: NodeId) {
        self.sources.borrow_mut().came_back(node);
        let now = Core::current().now();
        self.plan.borrow_mut().hurry(now, |_, last| last.is_some_and(Failure::is_out_of_reach));
        self.changed.notify();
    }

    /// Makes every resting segment due at once, and lets every node be asked, whatever it failed in.
    pub fn hurry(&self) {
        self.sources.borrow_mut().rest_no_more();
        self.plan.borrow_mut().hurry_all(Core::current().now());
        self.changed.notify();
    }

    /// Makes the fetch of one segment due at once, if it rests.
    pub fn hurry_one(&self, id: SegmentId) {
        self.plan.borrow_mut().hurry(Core::current().now(), |want, _| want.id == id);
        self.changed.notify();
    }

    /// Returns the segments whose chunks arrived damaged since the last call, with their senders.
    pub fn take_damaged(&self) -> impl Iterator<Item = (NodeId, SegmentId)> {
        self.fetcher.take_damaged().into_iter()
    }

    /// Returns the fetcher of the driver.
    pub fn fetcher(&self) -> &Fetcher {
        &self.fetcher
    }

    /// Calls `look` with the sources.
    pub fn with_sources<T>(&self, look: impl FnOnce(&Sources) -> T) -> T {
        look(&self.sources.borrow())
    }

    /// Calls `look` with the plan.
    pub fn with_plan<T>(&self, look: impl FnOnce(&Plan) -> T) -> T {
        look(&self.plan.borrow())
    }

    /// Returns true if the plan had no space for a part of the difference, and has space now.
    #[must_use]
    pub fn take_overflow(&self) -> bool {
        self.plan.borrow_mut().take_overflow()
    }

    /// Ends `run` and every fetch. Verified chunks stay staged.
    pub fn stop(&self) {
        self.stopped.set(true);
        let batches = std::mem::take(&mut *self.batches.borrow_mut()).into_values();
        for task in std::mem::take(&mut *self.tasks.borrow_mut()).into_values().chain(batches) {
            task.abort();
        }
        self.spare.borrow_mut().clear();
        self.changed.notify();
    }
}

/// Returns a segment of the manifest in the form that the store uses.
fn on_disk(want: &Want) -> Result<segment::Want, Failure> {
    match RelativePath::parse(&want.path) {
        Ok(path) => Ok(segment::Want { id: want.id, path, len: want.bytes, root: want.root }),
        Err(error) => {
            tracing::error!(
                target: log_target::TRANSFER,
                %error,
                segment = %want.id,
                "a registered path cannot exist on a disk"
            );
            Err(Failure::Disk)
        }
    }
}
