//! Helper threads of a ring. They run jobs that may block, return the results through a queue, and end the core's park.
//! See kernel-notes/directory-changes.md.

use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{Builder, JoinHandle};

use crate::limits::OPERATIONS_IN_FLIGHT_MAX;
use crate::uring::errno::Errno;
use crate::uring::ring::Unpark;

use super::blocking::Reply;
use super::sys;
use super::wake::Wake;

/// Job of a helper thread.
pub(super) trait Work: Send + 'static {
    fn run(self) -> Result<Reply, Errno>;
}

/// Result of a job, with the name of the job's flight.
pub(super) type Answer = (u64, Result<Reply, Errno>);

/// Core's side of a group of helper threads.
pub(super) struct Helper<J> {
    name: &'static str,
    jobs: Option<SyncSender<(u64, J)>>,
    shared: Arc<Shared<J>>,
    threads: Vec<JoinHandle<()>>,
    threads_max: usize,
    pending: usize,
}

/// State that the threads of a group share.
struct Shared<J> {
    jobs: Mutex<Receiver<(u64, J)>>,
    answers: Mutex<Vec<Answer>>,
    wake: Arc<Wake>,
}

impl<J: Work> Helper<J> {
    /// Starts the first thread, under a name of at most 15 bytes. Further threads start when there is work for them.
    pub(super) fn start(name: &'static str, threads_max: usize, wake: &Arc<Wake>) -> Result<Self, Errno> {
        let (jobs, todo) = sync_channel(OPERATIONS_IN_FLIGHT_MAX);
        let shared = Shared { jobs: Mutex::new(todo), answers: Mutex::default(), wake: Arc::clone(wake) };
        let threads = Vec::with_capacity(threads_max);
        let mut this =
            Self { name, jobs: Some(jobs), shared: Arc::new(shared), threads, threads_max, pending: 0 };
        this.start_one()?;
        Ok(this)
    }

    fn start_one(&mut self) -> Result<(), Errno> {
        let shared = Arc::clone(&self.shared);
        let thread = Builder::new().name(self.name.to_owned()).spawn(move || shared.work());
        self.threads.push(thread.map_err(Errno::from)?);
        Ok(())
    }

    /// Queues a job. Fails with `AGAIN` if `OPERATIONS_IN_FLIGHT_MAX` jobs wait already.
    pub(super) fn hand(&mut self, flight: u64, job: J) -> Result<(), Errno> {
        let jobs = self.jobs.as_ref().ok_or(Errno::CANCELED)?;
        jobs.try_send((flight, job)).map_err(|error| match error {
            TrySendError::Full(_) => Errno::AGAIN,
            TrySendError::Disconnected(_) => Errno::IO,
        })?;
        self.pending += 1;
        if self.pending > self.threads.len() && self.threads.len() < self.threads_max {
            let _the_others_do_it = self.start_one();
        }
        Ok(())
    }

    /// Returns the results that have arrived since the last call.
    pub(super) fn take(&mut self) -> Vec<Answer> {
        if self.pending == 0 {
            return Vec::new();
        }
        let taken = std::mem::take(&mut *self.shared.answers.lock().unwrap_or_else(PoisonError::into_inner));
        self.pending -= taken.len();
        taken
    }

    /// Lets the threads finish their jobs, and waits for the threads.
    pub(super) fn stop(&mut self) {
        self.jobs = None;
        for thread in self.threads.drain(..) {
            assert!(thread.join().is_ok(), "a job of a helper thread panicked");
        }
    }
}

/// Runs a computation on a new thread. If the system refuses the thread, the caller's thread runs it.
pub(super) fn run_once(work: Box<dyn FnOnce() + Send>) {
    let (sender, receiver) = sync_channel::<Box<dyn FnOnce() + Send>>(1);
    let _detached = Builder::new().name("ringway-compute".to_owned()).spawn(move || {
        sys::block_signals();
        let _stays_beside_its_core = sys::run_where_the_process_may();
        receiver.into_iter().take(1).for_each(|work| work());
    });
    if let Err(refused) = sender.send(work) {
        refused.0();
    }
}

impl<J: Work> Shared<J> {
    /// Waits for the next job. None after `Helper::stop`.
    fn next(&self) -> Option<(u64, J)> {
        self.jobs.lock().unwrap_or_else(PoisonError::into_inner).recv().ok()
    }

    fn work(&self) {
        sys::block_signals();
        let _stays_beside_its_core = sys::run_where_the_process_may();
        while let Some((flight, job)) = self.next() {
            let reply = job.run();
            let waiting = {
                let mut answers = self.answers.lock().unwrap_or_else(PoisonError::into_inner);
                answers.push((flight, reply));
                answers.len()
            };
            // One wake is enough: the core takes all results when it wakes up for the first of them.
            if waiting == 1 {
                self.wake.unpark();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::uring::kernel::blocking::Job;
    use crate::uring::kernel::run_on_cpu;

    /// Returns the CPUs that the thread with this name may run on (proc(5)).
    fn allowed(name: &str) -> Option<String> {
        let tasks = std::fs::read_dir("/proc/self/task").expect("proc is mounted");
        let mut statuses =
            tasks.filter_map(|task| std::fs::read_to_string(task.ok()?.path().join("status")).ok());
        let status = statuses.find(|status| status.lines().next() == Some(&format!("Name:\t{name}")))?;
        status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:\t")).map(str::to_owned)
    }

    #[test]
    fn a_helper_of_a_bound_core_runs_wherever_the_process_may() {
        let first = std::fs::read_to_string("/proc/self/status").expect("proc is mounted");
        let first = first.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:\t"));
        let found = std::thread::spawn(|| {
            run_on_cpu(0).expect("a first one");
            let wake = Arc::new(Wake::new().expect("a descriptor"));
            let mut helper = Helper::start("ringway-tried", 1, &wake).expect("a thread");
            helper.hand(1, Job::Space { dir: -1 }).expect("room for one");
            while helper.take().is_empty() {
                std::thread::yield_now();
            }
            let found = allowed("ringway-tried");
            helper.stop();
            found
        });
        assert_eq!(found.join().expect("it ends").as_deref(), first);
    }
}
