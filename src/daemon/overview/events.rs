//! Latest changes of members, copies, leases and this node's problems, in an operator's words.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::findings::{description, in_shards};
use crate::base::job::{Job, JobSignal};
use crate::base::problems::{Problem, ProblemKind};
use crate::daemon::clock::since_epoch;
use crate::handles::engine::Engine;
use crate::shard::types::duties::ClusterEvent;
use crate::shard::types::reply::NoAnswer;
use crate::state::cluster::ReplicaState;

/// Number of events kept.
const EVENTS_MAX: usize = 30;
/// Time within which equal events of several shards become one.
const MERGE_MILLIS: u64 = 60_000;
/// Interval between two polls of the problems.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Change that a node has seen.
#[derive(Serialize, Deserialize, Clone)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Event {
    /// Time at which this node saw the event, in milliseconds since 1970.
    unix_millis: u64,
    /// Description for people.
    text: String,
}

/// Events with their shards, the latest first. Clones are the same list.
#[derive(Clone, Default)]
pub(super) struct Events(Arc<Mutex<VecDeque<Entry>>>);

type Entry = (Event, BTreeSet<u32>);

impl Events {
    /// Returns a list, and the jobs that fill it until the node stops.
    pub(super) fn follow(engine: &Engine) -> io::Result<(Self, [Job; 2])> {
        let events = Self::default();
        events.note(None, format!("node {} has started", engine.config().node));
        let list = events.clone();
        let node = engine.clone();
        let problems = Job::spawn("ringway-problems", move |signal| list.follow_problems(&node, signal))?;
        let problems_signal = problems.signal().clone();
        let list = events.clone();
        let node = engine.clone();
        let cluster = Job::spawn("ringway-events", move |signal| {
            list.follow_cluster(&node, signal);
            problems_signal.stop();
        })?;
        Ok((events, [cluster, problems]))
    }

    /// Returns the events, the latest first.
    pub(super) fn latest(&self) -> Vec<Event> {
        let shown = |(event, shards): &Entry| Event { text: in_shards(shards, &event.text), ..*event };
        self.0.lock().iter().map(shown).collect()
    }

    fn follow_cluster(&self, engine: &Engine, signal: &JobSignal) {
        let mut after = 0;
        while let Some(next) = signal.wait(engine.cluster_event(after)) {
            match next {
                Ok((number, event)) => {
                    after = number;
                    if let Some((shard, text)) = words(event, engine.config().node.0) {
                        self.note(shard, text);
                    }
                }
                Err(NoAnswer::Busy) if signal.sleep(POLL_INTERVAL) => {}
                Err(NoAnswer::Busy | NoAnswer::Stopped) => return,
            }
        }
    }

    /// Notes problems that begin or end. One file stands for all files of a shard with the same kind of problem.
    fn follow_problems(&self, engine: &Engine, signal: &JobSignal) {
        let mut before = BTreeMap::<_, Problem>::new();
        loop {
            let problems =
                engine.problems().into_iter().filter(|one| one.kind != ProblemKind::PlacementWaits);
            let now: BTreeMap<_, _> =
                problems.rev().map(|one| ((one.kind, one.shard, one.node), one)).collect();
            // A damaged file that turns out to be lost is not resolved.
            let files: BTreeSet<_> = now.values().map(|one| (one.shard, &one.path)).collect();
            let goes_on = |one: &Problem| one.path.is_some() && files.contains(&(one.shard, &one.path));
            for (_, ended) in before.iter().filter(|(key, one)| !now.contains_key(*key) && !goes_on(one)) {
                self.note(ended.shard, problem_words(ended, true));
            }
            for (_, begun) in now.iter().filter(|(key, _)| !before.contains_key(*key)) {
                self.note(begun.shard, problem_words(begun, false));
            }
            before = now;
            if !signal.sleep(POLL_INTERVAL) {
                return;
            }
        }
    }

    fn note(&self, shard: Option<u32>, text: String) {
        let now = since_epoch().as_millis();
        let unix_millis = u64::try_from(now).unwrap_or(u64::MAX);
        let mut events = self.0.lock();
        if let Some(shard) = shard {
            // The events of one shard keep their order.
            let mut recent = events.iter_mut().take_while(|(event, shards)| {
                unix_millis.abs_diff(event.unix_millis) < MERGE_MILLIS && !shards.contains(&shard)
            });
            if let Some((_, shards)) = recent.find(|(event, _)| event.text == text) {
                shards.insert(shard);
                return;
            }
        }
        events.push_front((Event { unix_millis, text }, BTreeSet::from_iter(shard)));
        events.truncate(EVENTS_MAX);
    }
}

fn problem_words(problem: &Problem, has_ended: bool) -> String {
    match (problem.node.filter(|_| problem.kind == ProblemKind::MemberLost), has_ended) {
        (Some(node), false) => format!("node {node} has stopped answering"),
        (Some(node), true) => format!("node {node} is no longer missing"),
        (None, false) => description(problem),
        (None, true) => format!("resolved: {}", description(problem)),
    }
}

/// Returns the shard and the text of an event, unless another event or a problem says the same.
#[expect(clippy::wildcard_enum_match_arm, reason = "the page shows a selection of the events")]
fn words(event: ClusterEvent, own: u64) -> Option<(Option<u32>, String)> {
    Some(match event {
        ClusterEvent::Joined(node) => (None, format!("node {node} has joined the cluster")),
        ClusterEvent::Left(node) => (None, format!("node {node} was removed from the cluster")),
        ClusterEvent::FailoverCompleted { lease, to, .. } => (None, format!("node {to} is the {lease} now")),
        ClusterEvent::ShardLeaseGained { lease, shard, .. } => {
            (Some(shard.0), format!("node {own} is the {lease} now"))
        }
        ClusterEvent::ReplicaChanged { shard, node, state, .. } => {
            let what = match state {
                ReplicaState::Copying => "begins a copy",
                ReplicaState::Present => "has a complete copy",
                ReplicaState::Deleting => "has given its copy up",
                _ => return None,
            };
            (Some(shard.0), format!("node {node} {what}"))
        }
        _ => return None,
    })
}
