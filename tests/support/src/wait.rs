//! Waits for conditions. No test asserts how long anything takes, because a machine may be slow or busy.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// Time after which a test takes a wait for a hang. A passing test never waits it out.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// Time-out that outlasts the patience. A call that has it and returns in time has not waited for its time-out.
pub const NEVER: Duration = Duration::from_secs(3600);

/// Longest pause between two looks. Many conditions start a process, and a busy machine needs its cores for the nodes.
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// Waits until a condition holds.
#[track_caller]
pub fn until(what: &str, done: impl FnMut() -> bool) {
    until_or_tell(what, done, String::new);
}

/// Waits until a condition holds. If the patience ends, the failure includes the text of `seen`.
#[track_caller]
pub fn until_or_tell(what: &str, mut done: impl FnMut() -> bool, seen: impl FnOnce() -> String) {
    let begun = Instant::now();
    while !done() {
        let waited = begun.elapsed();
        if waited > PATIENCE {
            panic!("not in time: {what}\n{}", seen());
        }
        // A short wait notices its condition within a millisecond.
        thread::sleep((waited / 10).clamp(Duration::from_millis(1), PAUSE_MAX));
    }
}

/// Waits until `look` returns a value, and returns it.
#[track_caller]
pub fn until_some<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let mut found = None;
    until(what, || {
        found = look();
        found.is_some()
    });
    found.expect("the wait ends with a value")
}

/// Repeats an attempt with twice the time until it returns a value. This is for a scene in which some steps have to
/// fit into a time that the test also waits out.
#[track_caller]
pub fn with_enough_time<T>(what: &str, first: Duration, mut attempt: impl FnMut(Duration) -> Option<T>) -> T {
    let mut time = first;
    until_some(what, || {
        let found = attempt(time);
        time *= 2;
        found
    })
}

/// Guard that sets a flag when it is dropped. A scope whose threads end at this flag then also ends at a panic.
pub struct SetOnDrop<'a>(pub &'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
