//! Helper threads of a ring. They run jobs that may block, return the results through a queue, and end the core's park.
//! See kernel-notes/directory-changes.md.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::thread::{Builder, JoinHandle};

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::blocking::Reply;
use super::sys;
use super::wake::Wake;
use crate::uring::errno::Errno;
use crate::uring::ring::Unpark;

/// Job of a helper thread.
pub(super) trait Work: Send + 'static {
    fn run(self) -> Result<Reply, Errno>;

    /// Returns the directory from which the job moves a file to another one.
    fn moves_from(&self) -> Option<i32> {
        None
    }
}

/// Result of a job, with the name of the job's flight.
pub(super) type Answer = (u64, Result<Reply, Errno>);

/// Results that a group's only thread collects before it wakes the core, while it has further jobs.
const ANSWERS_TOGETHER: usize = 32;

/// Core's side of a group of helper threads.
pub(super) struct Helper<J> {
    name: &'static str,
    /// Jobs that the threads do not know yet. Each belongs to an operation of the core.
    new: Vec<(u64, J)>,
    shared: Arc<Shared<J>>,
    threads: Vec<JoinHandle<()>>,
    threads_max: usize,
    pending: usize,
}

/// State that the threads of a group share.
struct Shared<J> {
    queues: Mutex<Queues<J>>,
    work: Condvar,
    wake: Arc<Wake>,
    answers_together: usize,
}

struct Queues<J> {
    jobs: VecDeque<(u64, J)>,
    answers: Vec<Answer>,
    /// Whether the core was woken for `answers`.
    is_told: bool,
    idle: usize,
    is_stopped: bool,
}

impl<J: Work> Helper<J> {
    /// Starts the first thread, under a name of at most 15 bytes. Further threads start when there is work for them.
    pub(super) fn start(name: &'static str, threads_max: usize, wake: &Arc<Wake>) -> Result<Self, Errno> {
        let queues =
            Queues { jobs: VecDeque::new(), answers: Vec::new(), is_told: false, idle: 0, is_stopped: false };
        let shared = Arc::new(Shared {
            queues: Mutex::new(queues),
            work: Condvar::new(),
            wake: Arc::clone(wake),
            answers_together: if threads_max == 1 { ANSWERS_TOGETHER } else { 1 },
        });
        let threads = Vec::with_capacity(threads_max);
        let mut this = Self { name, new: Vec::new(), shared, threads, threads_max, pending: 0 };
        this.start_one()?;
        Ok(this)
    }

    fn start_one(&mut self) -> Result<(), Errno> {
        let shared = Arc::clone(&self.shared);
        let thread = Builder::new().name(self.name.to_owned()).spawn(move || shared.work());
        self.threads.push(thread.map_err(Errno::from)?);
        Ok(())
    }

    /// Queues a job, which begins after `pass_on`.
    pub(super) fn hand(&mut self, flight: u64, job: J) {
        self.new.push((flight, job));
        self.pending += 1;
        if self.pending > self.threads.len() && self.threads.len() < self.threads_max {
            let _the_others_do_it = self.start_one();
        }
    }

    /// Gives the new jobs to the threads. A thread is woken once for all of them.
    pub(super) fn pass_on(&mut self) {
        if self.new.is_empty() {
            return;
        }
        let mut queues = self.shared.queues();
        let wanted = queues.idle.min(self.new.len());
        queues.jobs.extend(self.new.drain(..));
        drop(queues);
        for _ in 0..wanted {
            self.shared.work.notify_one();
        }
    }

    /// Returns the results that have arrived since the last call.
    pub(super) fn take(&mut self) -> Vec<Answer> {
        if self.pending == 0 {
            return Vec::new();
        }
        let mut queues = self.shared.queues();
        queues.is_told = false;
        self.pending -= queues.answers.len();
        std::mem::take(&mut queues.answers)
    }

    /// Lets the threads finish their jobs, and waits for the threads.
    pub(super) fn stop(&mut self) {
        self.pass_on();
        self.shared.stop();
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

/// Waits until no other thread of this process moves files on the file system of a directory. The kernel admits one
/// such rename at a time, and lets the others spin.
fn turn_to_move(dir: i32) -> Option<MutexGuard<'static, ()>> {
    static TURNS: Mutex<BTreeMap<u64, &'static Mutex<()>>> = Mutex::new(BTreeMap::new());
    let device = super::finish::stat(&sys::facts(dir).ok()?).device;
    let turn = *TURNS.lock().entry(device).or_insert_with(|| Box::leak(Box::default()));
    Some(turn.lock())
}

impl<J> Drop for Helper<J> {
    fn drop(&mut self) {
        self.shared.stop();
    }
}

impl<J> Shared<J> {
    fn queues(&self) -> MutexGuard<'_, Queues<J>> {
        self.queues.lock()
    }

    fn stop(&self) {
        self.queues().is_stopped = true;
        self.work.notify_all();
    }
}

impl<J: Work> Shared<J> {
    /// Waits for the next job. None after `stop`, when no job is left.
    fn next(&self) -> Option<(u64, J)> {
        let mut queues = self.queues();
        while queues.jobs.is_empty() && !queues.is_stopped {
            queues.idle += 1;
            self.work.wait(&mut queues);
            queues.idle -= 1;
        }
        queues.jobs.pop_front()
    }

    fn work(&self) {
        sys::block_signals();
        let _stays_beside_its_core = sys::run_where_the_process_may();
        let mut turn = None;
        while let Some((flight, job)) = self.next() {
            let from = job.moves_from();
            turn = turn.or_else(|| turn_to_move(from?));
            let reply = job.run();
            let mut queues = self.queues();
            turn.take_if(|_| queues.jobs.front().is_none_or(|(_, next)| next.moves_from() != from));
            queues.answers.push((flight, reply));
            let is_due = queues.jobs.is_empty() || queues.answers.len() >= self.answers_together;
            // One wake is enough: the core takes all results when it wakes up.
            if is_due && !std::mem::replace(&mut queues.is_told, true) {
                drop(queues);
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
            helper.hand(1, Job::Space { dir: -1, commits: false });
            helper.pass_on();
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
