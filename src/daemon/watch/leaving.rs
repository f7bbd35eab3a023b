//! Lets the watchers register their files at once, before the node leaves or is drained.

use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::deletions::Directory;
use crate::base::error::{Error, ErrorKind};
use crate::handles::engine::Engine;

/// Quiet time while the node is about to leave. A file that has just landed is still told from the engine's.
pub(super) const QUIET: Duration = Duration::from_secs(1);
/// Time after a request for which that holds.
const QUIET_TTL: Duration = Duration::from_secs(10);
/// Interval at which a request polls for the watchers' answers.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Requests to one watcher.
#[derive(Default)]
pub(super) struct Leaving(Mutex<State>);

#[derive(Default, Clone)]
struct State {
    asked: Option<Instant>,
    /// Beginning of the last check, and what it has left unregistered, with the kind of the cause.
    answer: Option<(Instant, Option<Error>)>,
}

impl Leaving {
    pub(super) fn is_asked(&self) -> bool {
        self.with(|state| state.asked.is_some_and(|at| at.elapsed() < QUIET_TTL))
    }

    pub(super) fn answer(&self, began: Instant, unregistered: Option<Error>) {
        self.with(|state| state.answer = Some((began, unregistered)));
    }

    fn with<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        change(&mut self.0.lock())
    }
}

/// Waits until no watched directory has a file that is not registered. Names one when the time is over.
pub fn register_closed_files(engine: &Engine, timeout: Duration) -> Result<(), Error> {
    let began = Instant::now();
    let directories = Directory::all(engine);
    directories.values().for_each(|directory| directory.leaving.with(|state| state.asked = Some(began)));
    for (shard, directory) in directories {
        loop {
            let answer = directory.leaving.with(|state| state.answer.clone()).filter(|(at, _)| *at >= began);
            match answer.map(|(_, unregistered)| unregistered) {
                Some(None) => break,
                _ if began.elapsed() < timeout => thread::sleep(POLL_INTERVAL),
                Some(Some(what)) => {
                    let why = format!(
                        "{what} of shard {shard} is not registered; stop its engine, or see `ringway status`"
                    );
                    return Err(what.with_message(why));
                }
                None => {
                    let why = format!("the node still registers the files of shard {shard}");
                    return Err(Error::new(ErrorKind::Unavailable, why));
                }
            }
        }
    }
    Ok(())
}
