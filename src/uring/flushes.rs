//! Flushes of segments and of their folders. Many that wait at the same time share one flush of their file system
//! (kernel-notes/syncfs.md). The others use fewer workers than the ring has, so that the log's flush finds one.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use crate::broken::{self, Broken};
use crate::ids::Nanos;

use super::core::Core;
use super::errno::Errno;
use super::file::flush;
use super::handle::Handle;
use super::op::{Op, Outcome, Synced};
use super::ring::Ring;
use super::semaphore::Semaphore;
use super::task::Priority;
use super::task_channels::{OneshotSender, oneshot};
use super::timer::timeout;

/// Bytes that a disk writes in about the time of one file's own flush.
pub(super) const FILE_WORTH_BYTES: u64 = 256 << 10;
/// Unwritten bytes of the host above which no flush is shared, however many files wait.
const UNWRITTEN_BYTES_MAX: u64 = 256 << 20;
/// Time for which further flushes gather behind a shared one. They may be for another disk.
const PATIENCE: Nanos = Nanos::from_millis(50);

type Waiting = (Rc<Handle>, OneshotSender<Synced>);

/// Flushes of one core.
pub(super) struct Flushes {
    workers: Semaphore,
    shared_from: Option<usize>,
    waiting: RefCell<Vec<Waiting>>,
    is_dispatching: Cell<bool>,
    is_sharing: Cell<bool>,
    /// Worth of the flushes that could not be shared since the last one that was. It pays for the next one.
    forgone_bytes: Cell<u64>,
}

impl Flushes {
    pub(super) fn new(ring: &dyn Ring) -> Rc<Self> {
        Rc::new(Self {
            workers: Semaphore::new(((ring.file_workers() * 3 / 4) as usize).max(1)),
            shared_from: ring.shares_flushes_from(),
            waiting: RefCell::default(),
            is_dispatching: Cell::default(),
            is_sharing: Cell::default(),
            forgone_bytes: Cell::default(),
        })
    }

    /// Makes a file or a directory durable, by a flush that begins after this call.
    pub(super) async fn flush(self: Rc<Self>, file: &Rc<Handle>, data_only: bool) -> Result<(), Errno> {
        if let Some(least) = self.shared_from.filter(|_| !broken::is(Broken::FlushesSkipped)) {
            let (answer, answered) = oneshot();
            self.waiting.borrow_mut().push((Rc::clone(file), answer));
            if !self.is_dispatching.replace(true) {
                drop(Core::current().spawn(Priority::Urgent, Rc::clone(&self).dispatch(least)));
            }
            if let Some(result) = answered.await.flatten() {
                return result;
            }
        }
        let _worker = self.workers.until(|| self.workers.try_take()).await;
        flush(file, data_only).await
    }

    /// Decides for all waiting flushes. One whose sender is dropped goes on alone.
    async fn dispatch(self: Rc<Self>, least: usize) {
        while !self.waiting.borrow().is_empty() {
            self.workers.room().await;
            let waiting = self.waiting.take();
            if waiting.len() >= least && !self.is_sharing.replace(true) {
                let shared = Core::current().spawn(Priority::Urgent, Rc::clone(&self).share(waiting));
                let _goes_on = timeout(PATIENCE, shared).await;
            }
        }
        self.is_dispatching.set(false);
    }

    async fn share(self: Rc<Self>, waiting: Vec<Waiting>) {
        let worth = self.forgone_bytes.get() + waiting.len() as u64 * FILE_WORTH_BYTES;
        let unwritten_max = worth.min(UNWRITTEN_BYTES_MAX);
        let (files, answers): (Vec<_>, Vec<_>) = waiting.into_iter().unzip();
        let request = Core::current().submit(Op::SyncAll { files, unwritten_max });
        let results = if let Ok(Outcome::Synced(results)) = request.await.0 { results } else { Vec::new() };
        self.forgone_bytes.set(if results.iter().any(Option::is_some) { 0 } else { unwritten_max });
        for (answer, result) in answers.into_iter().zip(results) {
            if matches!(result, Some(Err(errno)) if errno.is_disk_full()) {
                Core::current().disk_full().set();
            }
            let _given_up = answer.give(result);
        }
        self.is_sharing.set(false);
    }
}
