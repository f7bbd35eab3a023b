//! Graceful shutdown of a node: the engines end, a majority gets the last cuts, and standbys get the leases.

use std::task::Poll;
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use super::requests::poll_now;
use super::runners::{Admission, has_engine};
use super::{Directory, all};
use crate::base::ids::Nanos;
use crate::flows::cuts::{CutControl, CutRequest};
use crate::handles::engine::Engine;
use crate::uring::block_on;

/// Time for a runner to notice the end of its permit, and for a killed engine to go.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(2);
/// Time without progress after which a node stops without its last cut, and the interval of the checks of progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// Longest work on the disk before the first byte is sent, or between two. The disk may hang.
const DISK_TIMEOUT: Duration = Duration::from_secs(600);
/// Time for a standby to get the lease. It gets the lease of a silent node in any case.
const HAND_OVER_TIMEOUT: Nanos = Nanos::from_secs(5);
/// Interval at which a stopping node polls the engines and the cuts.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Stops the engines, and waits for a last cut of each directory that this node writes, for as long as bytes move.
/// `goes_on` is told the time for which the wait may still last.
///
/// # Errors
/// The shards whose last commits may be on this node only, with the reasons.
pub fn finish(engine: &Engine, goes_on: fn(Duration)) -> Result<(), String> {
    let runners = engine.local::<Admission>().close();
    let own = engine.config().node;
    let mut written = all(engine);
    written.values().for_each(|directory| directory.control.withdraw());
    // A lease that has just lapsed may come back in time.
    written.retain(|_, directory| {
        let status = directory.control.status();
        let has_commits = status.uncut_since.is_some() && status.last.is_none_or(|cut| cut.node == own);
        directory.has_section && (status.is_writer || has_commits || has_engine(directory))
    });
    let engine_timeout = runners.stop_time() + NOTICE_TIMEOUT;
    // No shard waits for another one's engine, because its lease would go to a standby meanwhile.
    let failures = thread::scope(|scope| {
        let start = |directory| scope.spawn(move || finish_one(engine, directory, engine_timeout));
        let threads = Vec::from_iter(written.values().map(start));
        while !threads.iter().all(ScopedJoinHandle::is_finished) {
            goes_on(STALL_TIMEOUT);
            let began = Instant::now();
            while began.elapsed() < PROGRESS_INTERVAL && !threads.iter().all(ScopedJoinHandle::is_finished) {
                thread::sleep(POLL_INTERVAL);
            }
        }
        let ended = threads.into_iter().map(|thread| thread.join().expect("the wait does not panic"));
        Vec::from_iter(
            written
                .keys()
                .zip(ended)
                .filter_map(|(shard, end)| Some(format!("shard {shard}: {}", end.err()?))),
        )
    });
    if failures.is_empty() {
        Ok(())
    } else {
        Err(format!("the last commits may be on this node only: {}", failures.join("; ")))
    }
}

fn finish_one(engine: &Engine, directory: &Directory, engine_timeout: Duration) -> Result<(), String> {
    // A runner that was told to stop too keeps the lock until it has the cut.
    if !has_ended(directory, engine_timeout) {
        wait_for_cut(&directory.control)?;
        if !has_ended(directory, NOTICE_TIMEOUT) {
            return Err("the engine has not ended".to_owned());
        }
    }
    wait_for_cut(&directory.control)?;
    if let Err(error) = directory.control.give_way(engine, HAND_OVER_TIMEOUT).wait() {
        tracing::info!("the next writer gets the lease when this node is silent: {error}");
    }
    Ok(())
}

fn has_ended(directory: &Directory, timeout: Duration) -> bool {
    let began = Instant::now();
    while has_engine(directory) && began.elapsed() < timeout {
        thread::sleep(POLL_INTERVAL);
    }
    !has_engine(directory)
}

/// Waits until a majority has every commit.
fn wait_for_cut(control: &CutControl) -> Result<(), String> {
    let mut reply = control.ask(CutRequest::Wait);
    let mut seen = block_on(control.progress());
    let [mut polled_at, mut worked_at, mut sent_at] = [Instant::now(); 3];
    loop {
        thread::sleep(POLL_INTERVAL);
        if let Poll::Ready(answer) = poll_now(&mut reply) {
            return answer.map(drop).map_err(|refusal| refusal.to_string());
        } else if polled_at.elapsed() < PROGRESS_INTERVAL {
            continue;
        }
        let before = std::mem::replace(&mut seen, block_on(control.progress()));
        polled_at = Instant::now();
        if seen.has_sent_since(&before) {
            (worked_at, sent_at) = (polled_at, polled_at);
        } else if seen.is_on_disk_since(&before) {
            worked_at = polled_at;
        }
        if worked_at.elapsed() >= STALL_TIMEOUT {
            return Err(format!("the last cut has made no progress for {} s", STALL_TIMEOUT.as_secs()));
        } else if sent_at.elapsed() >= DISK_TIMEOUT {
            return Err(format!("the last cut has waited for the disk for {} s", DISK_TIMEOUT.as_secs()));
        }
    }
}
