//! Tests real rings on this machine: every operation, the hazards of io_uring, and the restrictions of hosts.
//!
//! If the machine lacks a feature, its test is skipped, and a line names the feature: `skipped: …`.

#![cfg_attr(not(feature = "all-tests"), allow(unused, reason = "the other tests use these items"))]
#![expect(missing_docs, reason = "a test binary has no readers of its items")]

// The simulator runs the same scenes of connections, with the same certificates.
#[path = "../support/calls.rs"]
mod calls;
#[path = "../sim/transport/certificates.rs"]
mod certificates;
mod distance;
mod executors;
mod files;
mod guests;
mod hazards;
mod hosts;
mod late_trash;
mod refusals;
#[path = "../sim/transport/scenes.rs"]
#[allow(dead_code, reason = "the simulated tests use the rest")]
mod scenes;
mod segments;
mod sockets;
mod tls;
mod transport;
mod waits;
mod whole_files;

use std::cell::RefCell;
use std::future::Future;
use std::rc::Rc;

use ringway::Nanos;
use ringway::uring::{Core, Dir, KernelOptions, KernelRing, Priority, RingError, Turn, open_ring, sleep};
use support::skip;

/// Time on a core's clock after which a wait counts as a hang.
pub const PATIENCE: Nanos = Nanos::from_secs(support::wait::PATIENCE.as_secs());

/// Returns a core with 8 buffers of 64 KiB and a ring of its own.
pub fn core() -> Core {
    core_with(KernelOptions::default())
}

pub fn core_with(options: KernelOptions) -> Core {
    let ring = open_ring(options).expect("every machine has a ring");
    Core::new(ring, 8, 64 * 1024)
}

/// Runs a future on the core until it ends. Fails after twice the patience, so that a wait inside fails first.
pub fn drive<F: Future + 'static>(core: &Core, future: F) -> F::Output
where
    F::Output: 'static,
{
    let output = Rc::new(RefCell::new(None));
    let theirs = Rc::clone(&output);
    let task = core.spawn(Priority::Urgent, async move {
        let value = future.await;
        theirs.replace(Some(value));
    });
    let deadline = core.now().plus(PATIENCE).plus(PATIENCE);
    while !task.is_ended() {
        assert!(core.now() < deadline, "the test's task is stuck");
        match core.turn() {
            Turn::Again => {}
            Turn::Park(_) if task.is_ended() => {}
            Turn::Park(until) => core.park(Some(until.unwrap_or(deadline).min(deadline))),
        }
    }
    output.take().expect("the task ended with its output")
}

/// Waits until a condition holds, and lets the current core work meanwhile.
pub async fn until(what: &str, mut done: impl FnMut() -> bool) {
    let end = Core::current().now().plus(PATIENCE);
    while !done() {
        assert!(Core::current().now() < end, "not in time: {what}");
        sleep(Nanos::MILLISECOND).await;
    }
}

/// Runs a whole test on a core of its own, and shuts the core down at the end.
pub fn on_core<F: Future + 'static>(make: impl FnOnce(Core) -> F) -> F::Output
where
    F::Output: 'static,
{
    let core = core();
    let output = drive(&core, make(core.clone()));
    core.shut_down();
    output
}

/// Returns a temporary directory on the disk of the build. A tmpfs has neither O_DIRECT nor durability.
pub fn scratch() -> tempfile::TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("the build's own directory can be written")
}

pub async fn open(folder: &tempfile::TempDir) -> Dir {
    Dir::open_root(folder.path().to_str().expect("a plain path")).await.expect("it exists")
}

/// Returns whether the host refuses io_uring, and then prints that the test is skipped.
pub fn lacks_io_uring() -> bool {
    let is_refused = matches!(KernelRing::open(KernelOptions::default()), Err(RingError::Refused { .. }));
    if is_refused {
        skip("io_uring");
    }
    is_refused
}
