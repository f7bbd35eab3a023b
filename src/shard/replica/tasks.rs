//! Tasks of one replica. All parts of a shard begin theirs here, and never on the core itself.
//!
//! The group applies its stored entries while it opens, and the parts react to them as to any others. The shard has
//! no group at that time, its manifest is an old one, and its files are not settled. So no task runs before the start.
//!
//! A task that holds a closed replica keeps its files open and its store locked, so the node could not open the shard
//! again. Every task that may wait for long is therefore begun by [`Replica::spawn`], and ends with the replica.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;

use super::context::Replica;
use crate::base::broken::{self, Broken};
use crate::uring::{Core, Notify, Priority, Task};

/// Phase and tasks of a replica.
#[derive(Default)]
pub(super) struct Tasks {
    phase: Cell<Phase>,
    /// Notified when the phase is no longer `Opening`.
    opened: Notify,
    /// Tasks that end when the replica is closed. Some of them may have ended.
    owned: RefCell<Vec<Task<()>>>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Opening,
    Started,
    Stopped,
    /// The replica was stopped before its start.
    Failed,
}

impl Replica {
    /// Lets the tasks run.
    pub(crate) fn start(&self) {
        let tasks = &self.running.tasks;
        assert!(self.opened_group().is_some(), "a replica starts with its group");
        assert!(tasks.phase.get() == Phase::Opening, "a replica is started once");
        tasks.phase.set(Phase::Started);
        tasks.opened.notify();
    }

    /// Marks the replica as stopped. The caller wakes the tasks that run.
    pub(crate) fn stop(&self) {
        let tasks = &self.running.tasks;
        tasks.phase.set(if tasks.has_started() { Phase::Stopped } else { Phase::Failed });
        tasks.opened.notify();
        self.gate.give_up();
    }

    /// Ends the tasks that still wait.
    pub(crate) fn abort_tasks(&self) {
        debug_assert!(self.is_stopped(), "a replica is stopped before it is closed");
        self.running.tasks.owned.take().iter().for_each(Task::abort);
    }

    /// Runs work after the start, until it ends or the replica is closed.
    pub(crate) fn spawn(&self, priority: Priority, work: impl Future<Output = ()> + 'static) {
        self.running.tasks.own(self.spawn_to_end(priority, work));
    }

    /// Runs work after the start, and does not interrupt it when the replica is closed. If the start fails, the work
    /// is dropped, and the task returns the default value.
    pub(crate) fn spawn_to_end<T: Default + 'static>(
        &self,
        priority: Priority,
        work: impl Future<Output = T> + 'static,
    ) -> Task<T> {
        let tasks = &self.running.tasks;
        if tasks.has_started() || broken::is(Broken::TasksBeforeStart) {
            return Core::current().spawn(priority, work);
        }
        // With the box, the wait is compiled once, and not for each kind of work.
        Core::current().spawn(priority, Rc::clone(tasks).after_start(Box::pin(work)))
    }

    pub(crate) fn is_stopped(&self) -> bool {
        matches!(self.running.tasks.phase.get(), Phase::Stopped | Phase::Failed)
    }
}

impl Tasks {
    fn has_started(&self) -> bool {
        matches!(self.phase.get(), Phase::Started | Phase::Stopped)
    }

    async fn after_start<T: Default>(self: Rc<Self>, work: Pin<Box<dyn Future<Output = T>>>) -> T {
        self.opened.until(|| (self.phase.get() != Phase::Opening).then_some(())).await;
        if self.has_started() { work.await } else { T::default() }
    }

    fn own(&self, task: Task<()>) {
        let mut tasks = self.owned.borrow_mut();
        if tasks.len() == tasks.capacity() {
            tasks.retain(|task| !task.is_ended());
            // Half of the list is free afterwards, so a task takes constant time on average.
            let running = tasks.len();
            tasks.reserve(running);
        }
        tasks.push(task);
    }
}
