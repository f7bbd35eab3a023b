//! Implementation of `Ring` on the simulated world. The product's cores submit their operations to it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ringway::Nanos;
use ringway::status::UnixNanos;
use ringway::uring::{Completion, Errno, Op, Outcome, Probe, Ring, Slab, Unpark};

use super::job::CoreKey;
use super::shared_flush::SharedFlush;
use super::world::SharedWorld;

/// Flag that requests a turn for a core.
#[derive(Debug, Default)]
pub struct Flag(AtomicBool);

impl Flag {
    /// Clears the flag. Returns whether it was set.
    pub fn take(&self) -> bool {
        self.0.swap(false, Ordering::SeqCst)
    }

    /// Returns whether the flag is set.
    #[must_use]
    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::SeqCst)
    }
}

impl Unpark for Flag {
    fn unpark(&self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

/// Ring of one core in the simulated world.
pub struct SimRing {
    world: SharedWorld,
    key: CoreKey,
    flag: Arc<Flag>,
    probe: Probe,
    shared: Option<SharedFlush>,
}

impl SimRing {
    /// Returns the ring of a core, and the flag that requests turns for the core.
    #[must_use]
    pub fn new(world: SharedWorld, key: CoreKey) -> (Self, Arc<Flag>) {
        let flag = Arc::new(Flag::default());
        let mut probe = Probe { backend: "simulation", kernel: "none".to_owned(), ..Probe::default() };
        let (zero_copy, cachestat) = {
            let options = &world.borrow().options;
            (options.net.zero_copy, options.disk.cachestat)
        };
        // The names are those of the io_uring backend.
        for (name, in_use) in
            [("zero-copy send", zero_copy), ("registered buffers", true), ("cachestat", cachestat)]
        {
            probe.note(name, in_use, "");
        }
        (Self { world, key, flag: Arc::clone(&flag), probe, shared: None }, flag)
    }
}

impl Ring for SimRing {
    fn register(&mut self, _slab: &Slab) {}

    fn push(&mut self, token: u64, op: Op) {
        let Op::SyncAll { files, .. } = op else {
            return self.world.borrow_mut().submit(self.key, token, op);
        };
        let (flush, tokens) = SharedFlush::new(token, files.len());
        assert!(self.shared.replace(flush).is_none(), "a core shares one flush at a time");
        for (token, file) in tokens.into_iter().zip(files).filter_map(|(token, file)| Some((token?, file))) {
            self.push(token, Op::Sync { file, data_only: false });
        }
    }

    /// A small file is read in single steps, each of which can fail.
    fn answer(&mut self, op: &mut Op) -> Option<Result<Outcome, Errno>> {
        matches!(op, Op::ReadSmall { .. }).then_some(Err(Errno::NOT_SUPPORTED))
    }

    fn spare_descriptors(&self) -> usize {
        self.world.borrow().options.spare_descriptors
    }

    fn shares_flushes_from(&self) -> Option<usize> {
        Some(3)
    }

    fn cancel(&mut self, token: u64) {
        self.world.borrow_mut().cancel(self.key, token);
    }

    fn reap(&mut self, completions: &mut Vec<Completion>) {
        let ready = self.world.borrow_mut().take_ready(self.key);
        for one in ready {
            completions.extend(SharedFlush::pass(&mut self.shared, one.completion));
            drop(one.handles);
        }
    }

    /// Advances the world until an operation of this core has completed. Only a core that shuts down parks here.
    fn park(&mut self, deadline: Option<Nanos>, completions: &mut Vec<Completion>) {
        let mut world = self.world.borrow_mut();
        let until = deadline.map(|at| world.now.plus(at.since(world.clock(self.key.node))));
        while !world.has_ready(self.key) {
            if world.fire() {
                continue;
            }
            let next = world.next_event().into_iter().chain(until).min();
            let Some(next) = next else { break };
            if world.now >= next {
                break;
            }
            world.now = next;
        }
        drop(world);
        self.reap(completions);
    }

    fn unparker(&self) -> Arc<dyn Unpark> {
        Arc::clone(&self.flag) as Arc<dyn Unpark>
    }

    fn release(&mut self, raw: i32) {
        let mut world = self.world.borrow_mut();
        if let Some(descriptor) = world.node(self.key.node).descriptors.get_mut(&raw) {
            descriptor.core = None;
        }
    }

    fn adopt(&mut self, raw: i32) {
        let mut world = self.world.borrow_mut();
        let core = self.key.core;
        if let Some(descriptor) = world.node(self.key.node).descriptors.get_mut(&raw) {
            assert_eq!(descriptor.core, None, "descriptor {raw} was not released before core {core} took it");
            descriptor.core = Some(core);
        }
    }

    fn now(&self) -> Nanos {
        self.world.borrow().clock(self.key.node)
    }

    fn wall(&self) -> UnixNanos {
        self.world.borrow().wall(self.key.node)
    }

    fn random(&mut self, out: &mut [u8]) {
        self.world.borrow_mut().rng.fill(out);
    }

    fn probe(&self) -> &Probe {
        &self.probe
    }
}
