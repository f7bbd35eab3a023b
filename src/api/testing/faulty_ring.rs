//! Ring that passes a core's operations to the real ring, unless the test has crashed the node, cut it off or filled
//! its disk. The code above the ring is that of production, and does not know about the fault.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::full_disk::FullDisk;
use crate::base::ids::{Nanos, UnixNanos};
use crate::uring::{Completion, Errno, Op, Outcome, Probe, Ring, Slab, Unpark};

/// Faults of one node, shared by its cores and the test.
#[derive(Default)]
pub(super) struct Faults {
    has_crashed: AtomicBool,
    is_cut_off: AtomicBool,
    cores: Mutex<Vec<Arc<dyn Unpark>>>,
    pub(super) disk: FullDisk,
}

struct FaultyRing {
    real: Box<dyn Ring>,
    faults: Arc<Faults>,
    /// Operations that the real ring has not got.
    held: Vec<(u64, Op)>,
    /// Completions that the core has not got.
    completed: Vec<Completion>,
    /// Sockets of the receives that the real ring has got, by their tokens.
    receives: BTreeMap<u64, i32>,
    /// Sockets that the node has shut down. Their operations must not wait.
    down: BTreeSet<i32>,
    /// Whether the core ends, and waits for all of its operations.
    is_ending: bool,
}

/// Fate of an operation or a completion.
enum Fate {
    Passes,
    Waits,
    Fails,
}

impl Faults {
    /// Returns a ring that obeys these faults.
    pub(super) fn wrap(self: &Arc<Self>, real: Box<dyn Ring>) -> Box<dyn Ring> {
        self.cores.lock().push(real.unparker());
        let (held, completed, receives, down) = Default::default();
        let faults = Arc::clone(self);
        Box::new(FaultyRing { real, faults, held, completed, receives, down, is_ending: false })
    }

    /// Lets the cores begin no operation any more, except to close descriptors.
    pub(super) fn crash(&self) {
        self.has_crashed.store(true, Ordering::SeqCst);
    }

    /// Forgets the cores of a node that has ended, and their crash.
    pub(super) fn forget_cores(&self) {
        self.cores.lock().clear();
        self.has_crashed.store(false, Ordering::SeqCst);
    }

    pub(super) fn set_cut_off(&self, is_cut_off: bool) {
        self.is_cut_off.store(is_cut_off, Ordering::SeqCst);
        self.cores.lock().iter().for_each(|core| core.unpark());
    }

    pub(super) fn is_cut_off(&self) -> bool {
        self.is_cut_off.load(Ordering::SeqCst)
    }

    fn has_crashed(&self) -> bool {
        self.has_crashed.load(Ordering::SeqCst)
    }
}

impl FaultyRing {
    #[expect(clippy::wildcard_enum_match_arm, reason = "few operations carry traffic")]
    fn fate(&self, op: &Op) -> Fate {
        match op {
            Op::Close { .. } => Fate::Passes,
            _ if self.faults.has_crashed() && self.is_ending => Fate::Fails,
            // A task that saw an error would react to it.
            _ if self.faults.has_crashed() => Fate::Waits,
            Op::Connect { .. } => self.fate_of_traffic(None),
            Op::Receive { socket, .. }
            | Op::Send { socket, .. }
            | Op::SendZeroCopy { socket, .. }
            | Op::SendFile { socket, .. } => self.fate_of_traffic(Some(socket.raw())),
            _ => Fate::Passes,
        }
    }

    fn fate_of_traffic(&self, socket: Option<i32>) -> Fate {
        match self.faults.is_cut_off() {
            false => Fate::Passes,
            true if self.is_ending || socket.is_some_and(|raw| self.down.contains(&raw)) => Fate::Fails,
            true => Fate::Waits,
        }
    }

    fn pass(&mut self, token: u64, op: Op) {
        if let Op::Receive { socket, .. } = &op {
            self.receives.insert(token, socket.raw());
        } else if let Op::Shutdown { socket } = &op {
            self.down.insert(socket.raw());
        } else if let Op::Close { raw, .. } = &op {
            self.down.remove(raw);
        }
        self.real.push(token, op);
    }

    fn fail(&mut self, token: u64, op: Op, errno: Errno) {
        self.completed.push(Completion { token, result: Err(errno), buffer: op.into_buffer(), more: false });
    }

    /// Moves on the operations and completions that need not wait any longer.
    fn deliver(&mut self, completions: &mut Vec<Completion>) {
        for (token, op) in take(&mut self.held) {
            self.push(token, op);
        }
        for mut completion in take(&mut self.completed) {
            let socket = self.receives.get(&completion.token);
            match socket.map_or(Fate::Passes, |raw| self.fate_of_traffic(Some(*raw))) {
                Fate::Passes => {}
                Fate::Fails => completion.result = Err(Errno::RESET),
                Fate::Waits => {
                    self.completed.push(completion);
                    continue;
                }
            }
            self.receives.remove(&completion.token);
            completions.push(completion);
        }
    }
}

impl Ring for FaultyRing {
    fn push(&mut self, token: u64, op: Op) {
        match self.fate(&op) {
            Fate::Passes => match self.faults.disk.answer(&op) {
                None => self.pass(token, op),
                Some(result) => {
                    self.completed.push(Completion { token, result, buffer: op.into_buffer(), more: false });
                }
            },
            Fate::Waits => self.held.push((token, op)),
            Fate::Fails => self.fail(token, op, Errno::RESET),
        }
    }

    fn answer(&mut self, op: &mut Op) -> Option<Result<Outcome, Errno>> {
        (matches!(self.fate(op), Fate::Passes) && self.faults.disk.answer(op).is_none())
            .then(|| self.real.answer(op))?
    }

    fn cancel(&mut self, token: u64) {
        self.receives.remove(&token);
        if let Some(at) = self.held.iter().position(|(held, _)| *held == token) {
            let (_, op) = self.held.remove(at);
            self.fail(token, op, Errno::CANCELED);
        } else if self.completed.iter().all(|completion| completion.token != token) {
            self.real.cancel(token);
        }
    }

    fn reap(&mut self, completions: &mut Vec<Completion>) {
        self.real.reap(&mut self.completed);
        self.deliver(completions);
    }

    fn park(&mut self, deadline: Option<Nanos>, completions: &mut Vec<Completion>) {
        self.deliver(completions);
        if completions.is_empty() {
            self.real.park(deadline, completions);
            self.completed.append(completions);
            self.deliver(completions);
        }
    }

    /// Notes that the core ends: `Core::shut_down` begins with this call.
    fn take_signal_back(&mut self) {
        self.is_ending = true;
        self.real.take_signal_back();
    }

    fn register(&mut self, slab: &Slab) {
        self.real.register(slab);
    }

    fn spare_descriptors(&self) -> usize {
        self.real.spare_descriptors()
    }

    fn unparker(&self) -> Arc<dyn Unpark> {
        self.real.unparker()
    }

    fn file_workers(&self) -> u32 {
        self.real.file_workers()
    }

    fn flushes_writes(&self) -> bool {
        self.real.flushes_writes()
    }

    fn shares_flushes_from(&self) -> Option<usize> {
        self.real.shares_flushes_from()
    }

    fn sends_held(&self, socket: Option<i32>) -> usize {
        self.real.sends_held(socket)
    }

    fn drop_held(&mut self, socket: Option<i32>) {
        self.real.drop_held(socket);
    }

    fn release(&mut self, raw: i32) {
        self.real.release(raw);
    }

    fn adopt(&mut self, raw: i32) {
        self.real.adopt(raw);
    }

    fn now(&self) -> Nanos {
        self.real.now()
    }

    fn steady(&self) -> Nanos {
        self.real.steady()
    }

    fn wall(&self) -> UnixNanos {
        self.real.wall()
    }

    fn random(&mut self, out: &mut [u8]) {
        self.real.random(out);
    }

    fn probe(&self) -> &Probe {
        self.real.probe()
    }

    fn congestion(&self, raw: i32) -> Result<String, Errno> {
        self.real.congestion(raw)
    }

    fn suit_distance(&self, raw: i32) {
        self.real.suit_distance(raw);
    }

    fn run_beside(&self, work: Box<dyn FnOnce() + Send>) {
        self.real.run_beside(work);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::limits::CHUNK_BYTES;
    use crate::node::host::run_core::drive;
    use crate::uring::{Core, Dir, KernelOptions, open_ring, timeout};

    #[test]
    fn a_crashed_core_changes_nothing_and_sees_no_error() {
        let dir = tempfile::tempdir().unwrap();
        let faults = Arc::<Faults>::default();
        let core = Core::new(faults.wrap(open_ring(KernelOptions::default()).unwrap()), 4, CHUNK_BYTES);
        let path = dir.path().to_str().unwrap().to_owned();
        let work = async move {
            let root = Dir::open_root(&path).await.unwrap();
            root.make_dir("before").await.unwrap();
            faults.crash();
            timeout(Nanos::from_millis(1), root.make_dir("after")).await.is_err()
        };
        assert_eq!(drive(&core, work, &AtomicBool::new(false)), Some(true));
        assert_eq!(["before", "after"].map(|name| dir.path().join(name).exists()), [true, false]);
    }
}
