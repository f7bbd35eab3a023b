//! First reason for which a node cannot go on, and the callers that wait for it.

use parking_lot::Mutex;

use crate::base::error::Error;
use crate::shard::types::recovery::LeftBehind;
use crate::shard::types::reply::{Replier, Reply, reply};

type End = Result<LeftBehind, Error>;

pub(super) struct Ending(Mutex<State>);

enum State {
    Running(Vec<Replier<End>>),
    Ended(End),
}

impl Ending {
    pub(super) fn new() -> Self {
        Self(Mutex::new(State::Running(Vec::new())))
    }

    /// Notes the end of the node. Returns false, and changes nothing, if the node has ended before.
    pub(super) fn set(&self, end: End) -> bool {
        let mut state = self.0.lock();
        let State::Running(waiting) = &mut *state else { return false };
        let waiting = std::mem::take(waiting);
        *state = State::Ended(end.clone());
        drop(state);
        waiting.into_iter().for_each(|replier| replier.answer(end.clone()));
        true
    }

    /// Returns a reply that gets the end of the node.
    pub(super) fn subscribe(&self) -> Reply<LeftBehind, Error> {
        let (replier, ended) = reply();
        match &mut *self.0.lock() {
            State::Running(waiting) => {
                waiting.retain(|other| !other.is_abandoned());
                waiting.push(replier);
            }
            State::Ended(end) => replier.answer(end.clone()),
        }
        ended
    }
}
