//! Flushes of segments and of their folders. Many that wait at the same time share one flush of their file system
//! (kernel-notes/syncfs.md). The others use fewer workers than the ring has, so that the log's flush finds one.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use crate::base::broken::{self, Broken};
use crate::base::ids::Nanos;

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
pub(super) const UNWRITTEN_BYTES_MAX: u64 = 256 << 20;
/// Time for which further flushes gather behind a shared one. After it, only many for the same disk go on waiting.
const PATIENCE: Nanos = Nanos::from_millis(50);

type Waiting = (Rc<Handle>, OneshotSender<Synced>);

/// Flushes of one core.
pub(super) struct Flushes {
    workers: Semaphore,
    shared_from: Option<usize>,
    waiting: RefCell<Vec<Waiting>>,
    is_dispatching: Cell<bool>,
    /// Known devices of the shared flush in progress, and the flushes that wait for its end.
    sharing: RefCell<Option<(BTreeSet<u64>, Vec<Waiting>)>>,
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
            sharing: RefCell::default(),
            forgone_bytes: Cell::default(),
        })
    }

    /// Makes a file or a directory durable, by a flush that begins after this call.
    pub(super) async fn flush(self: Rc<Self>, file: &Rc<Handle>, data_only: bool) -> Result<(), Errno> {
        if self.shared_from.is_some() && !broken::is(Broken::FlushesSkipped) {
            let (answer, answered) = oneshot();
            self.add([(Rc::clone(file), answer)]);
            if let Some(result) = answered.await.flatten() {
                return result;
            }
        }
        let _worker = self.workers.until(|| self.workers.try_take()).await;
        flush(file, data_only).await
    }

    fn add(self: &Rc<Self>, flushes: impl IntoIterator<Item = Waiting>) {
        self.waiting.borrow_mut().extend(flushes);
        if !self.waiting.borrow().is_empty() && !self.is_dispatching.replace(true) {
            drop(Core::current().spawn(Priority::Urgent, Rc::clone(self).dispatch()));
        }
    }

    /// Decides for all waiting flushes. One whose sender is dropped goes on alone.
    async fn dispatch(self: Rc<Self>) {
        while !self.waiting.borrow().is_empty() {
            self.workers.room().await;
            let waiting = self.waiting.take();
            if self.shared_from.is_none_or(|least| waiting.len() < least) {
                continue;
            }
            waiting.iter().for_each(|(file, _)| learn_device(file));
            if let Some((devices, behind)) = &mut *self.sharing.borrow_mut() {
                let is_behind = |one: &Waiting| one.0.device.get().is_some_and(|its| devices.contains(&its));
                behind.extend(waiting.into_iter().filter(is_behind));
                continue;
            }
            let devices = waiting.iter().filter_map(|(file, _)| file.device.get()).collect();
            self.sharing.replace(Some((devices, Vec::new())));
            let shared = Core::current().spawn(Priority::Urgent, Rc::clone(&self).share(waiting));
            let _goes_on = timeout(PATIENCE, shared).await;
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
                Core::current().disk_full().set_failed();
            }
            let _given_up = answer.give(result);
        }
        self.add(self.sharing.take().into_iter().flat_map(|(_, behind)| behind));
    }
}

/// Notes the device of a descriptor, if the ring tells it at once. Nothing else looks at that of a directory.
fn learn_device(file: &Rc<Handle>) {
    if file.device.get().is_none()
        && let Some(Ok(Outcome::Stat(stat))) = Core::current().answer(&mut Op::Stat { file: Rc::clone(file) })
    {
        file.device.set(Some(stat.device));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::UnixNanos;
    use crate::uring::op::{FileKind, Stat};
    use crate::uring::test_ring::{TestRing, core, settle};

    /// On a busy disk a shared flush took longer than the patience, and the next hundred files were flushed one by one.
    #[test]
    fn many_flushes_wait_for_a_slow_shared_one_of_their_own_disk_only() {
        flush_behind_a_slow_one(true);
    }

    /// Folders had no known device, so a replica of a source tree flushed many of them one by one.
    #[test]
    fn folders_wait_for_a_slow_shared_flush_as_files_do() {
        flush_behind_a_slow_one(false);
    }

    fn folder_on(device: u64) -> Stat {
        let (bytes, inode, links, mode, owner, group) = Default::default();
        let modified = UnixNanos(0);
        let changed = UnixNanos(0);
        Stat {
            kind: FileKind::Directory,
            bytes,
            device,
            inode,
            modified,
            changed,
            born: None,
            links,
            mode,
            owner,
            group,
        }
    }

    fn flush_behind_a_slow_one(is_device_known: bool) {
        let (core, script, _) = core();
        let mut flushes = Flushes::new(&TestRing::default());
        Rc::get_mut(&mut flushes).expect("it is new").shared_from = Some(8);
        let begin = |device: u64| {
            script.borrow_mut().stat = (!is_device_known).then(|| folder_on(device));
            let tasks = Vec::from_iter((0..8).map(|_| {
                let flushes = Rc::clone(&flushes);
                let file = Rc::new(Handle::new(&core, 70));
                file.device.set(is_device_known.then_some(device));
                core.spawn(Priority::Urgent, async move { flushes.flush(&file, true).await })
            }));
            settle(&core);
            tasks
        };
        let shared =
            || Vec::from_iter(script.borrow().held.iter().map(|(_, op)| matches!(op, Op::SyncAll { .. })));
        let first = begin(1);
        script.borrow_mut().now = Nanos::SECOND;
        let second = begin(1);
        assert_eq!(shared(), [true]);
        script.borrow_mut().answer(Ok(Outcome::Synced(vec![Some(Ok(())); 8])));
        settle(&core);
        assert!(first.iter().all(|task| task.is_ended()) && !second.iter().any(|task| task.is_ended()));
        assert_eq!(shared(), [true], "the second files have a flush of their own");
        script.borrow_mut().now = Nanos::from_secs(2);
        let _other_disk = begin(2);
        assert_eq!(shared()[1..], [false; 8]);
    }
}
