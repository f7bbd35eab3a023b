//! Planned stop of a node: the engines end, a majority gets the last cuts, and standbys get the leases.

use std::collections::BTreeMap;
use std::task::Poll;
use std::thread;
use std::time::{Duration, Instant};

use ringway::engine::{Engine, block_on};
use ringway::ids::Nanos;
use ringway::internal::cuts::CutRequest;

use super::requests::poll_now;
use super::runners::{has_engine, turn_away};
use super::{Directory, all};

/// Time for a runner to notice the end of its permit, and for a killed engine to go.
const NOTICE_TIME: Duration = Duration::from_secs(2);
/// Time without progress after which a node stops without its last cut, and the interval of the looks for progress.
const STANDSTILL: Duration = Duration::from_secs(5);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// Time for a standby to get the lease. It gets the lease of a silent node in any case.
const HAND_OVER_TIME: Nanos = Nanos::from_secs(5);
/// Interval at which a stopping node looks at the engines and the cuts.
const LOOK: Duration = Duration::from_millis(20);

type Written = BTreeMap<u32, Directory>;

/// Stops the engines, and waits for a last cut of each directory that this node writes, for as long as bytes move.
/// `goes_on` is told the time for which the wait may still last.
///
/// # Errors
/// The shards whose last commits may be on this node only, with the reasons.
pub(crate) fn finish(engine: &Engine, goes_on: fn(Duration)) -> Result<(), String> {
    let (runners, own, mut written) = (turn_away(), engine.config().node, all());
    written.values().for_each(|directory| directory.control.withdraw());
    // A lease that has just lapsed may come back in time.
    written.retain(|_, directory| {
        let status = directory.control.status();
        let has_commits = status.uncut_since.is_some() && status.last.is_none_or(|cut| cut.node == own);
        directory.has_section && (status.is_writer || has_commits || has_engine(directory))
    });
    let engine_time = runners.stop_time() + NOTICE_TIME;
    goes_on(engine_time);
    let mut running = wait_for_engines(&written, engine_time);
    // A runner that was told to stop too keeps the lock until it has the cut.
    if !running.is_empty() && wait_for_cuts(&written, goes_on).is_empty() {
        running = wait_for_engines(&written, NOTICE_TIME);
    }
    let failures = [running, wait_for_cuts(&written, goes_on)].concat();
    if !failures.is_empty() {
        return Err(format!("the last commits may be on this node only: {}", failures.join("; ")));
    }
    for handed in Vec::from_iter(written.values().map(|one| one.control.give_way(engine, HAND_OVER_TIME))) {
        if let Err(error) = handed.wait() {
            tracing::info!("the next writer gets the lease when this node is silent: {error}");
        }
    }
    Ok(())
}

/// Waits until the engines have ended. Names those that have not.
fn wait_for_engines(written: &Written, within: Duration) -> Vec<String> {
    let began = Instant::now();
    while written.values().any(has_engine) && began.elapsed() < within {
        thread::sleep(LOOK);
    }
    let running = written.iter().filter(|(_, directory)| has_engine(directory));
    running.map(|(shard, _)| format!("shard {shard}: the engine has not ended")).collect()
}

/// Waits until a majority has every commit. Names the shards for which it has not, with the reasons.
fn wait_for_cuts(written: &Written, goes_on: fn(Duration)) -> Vec<String> {
    let wait = |(shard, directory): (&u32, &Directory)| {
        let control = directory.control.clone();
        (*shard, control.ask(CutRequest::Wait), block_on(control.progress()), Instant::now(), control)
    };
    let (mut waits, mut failures) = (Vec::from_iter(written.iter().map(wait)), Vec::new());
    let mut looked_at = Instant::now();
    while !waits.is_empty() {
        thread::sleep(LOOK);
        if looked_at.elapsed() >= PROGRESS_INTERVAL {
            for (_, _, seen, moved_at, control) in &mut waits {
                let before = std::mem::replace(seen, block_on(control.progress()));
                if seen.has_moved_since(&before) {
                    *moved_at = Instant::now();
                }
            }
            looked_at = Instant::now();
            goes_on(STANDSTILL);
        }
        waits.retain_mut(|(shard, reply, _, moved_at, _)| {
            let why = match poll_now(reply) {
                Poll::Pending if moved_at.elapsed() < STANDSTILL => return true,
                Poll::Pending => {
                    Some(format!("the last cut has made no progress for {} s", STANDSTILL.as_secs()))
                }
                Poll::Ready(answer) => answer.err().map(|(_, why)| why),
            };
            failures.extend(why.map(|why| format!("shard {shard}: {why}")));
            false
        });
    }
    failures
}
