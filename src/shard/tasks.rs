//! Tasks that hold a shard, and the closing of a shard while the node runs.
//!
//! A task that holds a closed shard keeps its files open and its store locked, so the node could not open the shard
//! again. Every task that may wait for long is therefore begun here, and ends when the shard is closed.

use super::context::{Inner, Shard};
use crate::uring::{Core, Priority, Task};

impl Shard {
    /// Runs work for a caller, until it ends or the shard is closed.
    pub fn spawn_call(&self, work: impl Future<Output = ()> + 'static) {
        self.0.spawn(Priority::Urgent, work);
    }

    /// Stops the shard, and ends its views and the tasks that still wait.
    pub async fn close(&self) {
        self.stop().await;
        self.0.tasks.take().iter().for_each(Task::abort);
        self.0.readers.borrow().end_all_views();
    }
}

impl Inner {
    /// Runs work until it ends or the shard is closed.
    pub(super) fn spawn(&self, priority: Priority, work: impl Future<Output = ()> + 'static) {
        self.keep_task(Core::current().spawn(priority, work));
    }

    fn keep_task(&self, task: Task<()>) {
        let mut tasks = self.tasks.borrow_mut();
        if tasks.len() == tasks.capacity() {
            tasks.retain(|task| !task.is_ended());
            // Half of the list is free afterwards, so a task takes constant time on average.
            let running = tasks.len();
            tasks.reserve(running);
        }
        tasks.push(task);
    }
}
