//! Asks a node about several shards in parallel, while another thread prints the progress.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use crate::cli::process::exit::Failure;

/// Interval between two reports of the progress.
pub(crate) const LOOK: Duration = Duration::from_secs(1);

/// Calls `request` for every shard at once. Unless `quiet` is set, calls `tell` every second until all have answered.
pub(crate) fn each_shard<T: Send>(
    shards: &[u32],
    quiet: bool,
    request: impl Fn(u32) -> Result<T, Failure> + Sync,
    tell: impl Fn() + Sync,
) -> Result<Vec<T>, Failure> {
    let is_over = AtomicBool::new(quiet);
    let request = &request;
    thread::scope(|scope| {
        let requests: Vec<_> = shards.iter().map(|shard| scope.spawn(move || request(*shard))).collect();
        let watch = scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                thread::park_timeout(LOOK);
                if !is_over.load(Ordering::Relaxed) {
                    tell();
                }
            }
        });
        let answers =
            requests.into_iter().map(|request| request.join().expect("it does not panic")).collect();
        is_over.store(true, Ordering::Relaxed);
        watch.thread().unpark();
        answers
    })
}
