//! Consumers of events, one for each shard on each node. They keep their position over kills and power cuts. The state
//! that a consumer builds from the events has to match the manifest and the node's segments.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use ringway::manifest::{Entry, State};
use ringway::shard::{EventsGone, Shard};
use ringway::uring::Core;
use ringway::{Event, EventCursor, EventKind, EventSegment, Nanos, NodeId, SegmentId};

use crate::simulator::check::Violation;

use super::checks::SharedChecks;

/// Time between two comparisons.
const COMPARED_AFTER: Nanos = Nanos::from_millis(300);

/// State that a consumer has built from the events of one shard on one node.
#[derive(Default)]
pub struct Follower {
    /// Position of the last event; `None` before the first walk through the manifest.
    place: Option<EventCursor>,
    paths: BTreeMap<String, SegmentId>,
    /// Segments that events reported as installed on the node.
    here: BTreeSet<SegmentId>,
    /// Time of the last comparison with the manifest. A comparison covers all of both states, so it is not made at each
    /// event.
    compared: Nanos,
}

/// Follows the events until the process ends.
pub async fn follow(node: NodeId, shard: Shard, checks: SharedChecks) {
    let key = (node, shard.id().group());
    loop {
        let place = checks.borrow_mut().followers.entry(key).or_default().place;
        let told = match place {
            None => Err(EventsGone),
            Some(place) => shard.events.after(place).await,
        };
        let Ok(events) = told else {
            let Some(now) = shard.events.end().await else { return };
            checks.borrow_mut().followers.entry(key).or_default().walk(now, &shard);
            continue;
        };
        let is_idle = events.is_empty();
        {
            let mut checks = checks.borrow_mut();
            let follower = checks.followers.entry(key).or_default();
            let verdict = events.into_iter().try_for_each(|event| follower.hear(event));
            let verdict = verdict.and_then(|()| follower.agrees_now_and_then(&shard));
            checks.hold("event_line", verdict);
        }
        if is_idle {
            shard.changed().await;
        }
    }
}

/// Returns the entries that have events.
fn visible(state: &State) -> impl Iterator<Item = &Rc<Entry>> {
    state.entries(None).filter(|entry| !entry.is_interim())
}

impl Follower {
    fn walk(&mut self, now: EventCursor, shard: &Shard) {
        let machine = shard.group().machine();
        let state = machine.borrow();
        self.paths = visible(&state).map(|entry| (entry.path().as_str().to_owned(), entry.id)).collect();
        let is_here = |entry: &Rc<Entry>| shard.health.is_here(entry);
        self.here = visible(&state).filter(|entry| is_here(entry)).map(|entry| entry.id).collect();
        self.place = Some(now);
    }

    fn hear(&mut self, event: Event) -> Result<(), Violation> {
        let place = self.place.expect("it has walked");
        if event.cursor.number != place.number + 1 {
            return Err(Violation(format!("event {:?} follows {place:?}", event.cursor)));
        }
        self.place = Some(event.cursor);
        let Some(EventSegment { id, path }) = event.segment else { return Ok(()) };
        let before = self.paths.get(&path).copied();
        let is_odd = match event.what {
            EventKind::Registered => self.paths.insert(path.clone(), id).is_some(),
            EventKind::Updated => self.paths.insert(path.clone(), id).is_none_or(|old| old >= id),
            EventKind::Deleted { .. } => self.paths.remove(&path) != Some(id),
            EventKind::Installed | EventKind::Repaired => {
                self.here.insert(id);
                before != Some(id)
            }
            EventKind::Damaged => {
                self.here.remove(&id);
                before != Some(id)
            }
            EventKind::Unavailable { .. } => before != Some(id),
            EventKind::RoleChanged { .. } | EventKind::RootWasEmpty => false,
            _ => true,
        };
        if is_odd {
            return Err(Violation(format!("{:?} of {path} {id:?}, which was {before:?}", event.what)));
        }
        Ok(())
    }

    fn agrees_now_and_then(&mut self, shard: &Shard) -> Result<(), Violation> {
        let now = Core::current().now();
        if now.since(self.compared) < COMPARED_AFTER {
            return Ok(());
        }
        self.compared = now;
        self.agrees(shard)
    }

    /// Checks an idle node: the consumer has received all events.
    pub fn has_heard_all(&self, shard: &Shard) -> Result<(), Violation> {
        let end = shard.events.end_now();
        if self.place != end {
            return Err(Violation(format!("heard up to {:?}, told up to {end:?}", self.place)));
        }
        self.agrees(shard)
    }

    /// Checks that a consumer which has received all events knows the exact state.
    fn agrees(&self, shard: &Shard) -> Result<(), Violation> {
        if self.place != shard.events.end_now() {
            return Ok(());
        }
        let machine = shard.group().machine();
        let state = machine.borrow();
        let said = |entry: &Entry| self.paths.get(entry.path().as_str()) == Some(&entry.id);
        if visible(&state).count() != self.paths.len() || !visible(&state).all(|entry| said(entry)) {
            let has: Vec<_> = visible(&state).map(|entry| (entry.path().as_str(), entry.id)).collect();
            return Err(Violation(format!(
                "at {:?} the events say {:?}, not {has:?}",
                state.applied(),
                self.paths
            )));
        }
        let has_all = shard.replication.overdue().is_some()
            && shard.replication.transfers(0).missing == 0
            && !shard.health.is_checking();
        match visible(&state)
            .find(|entry| has_all && shard.health.is_here(entry) && !self.here.contains(&entry.id))
        {
            Some(untold) => Err(Violation(format!("nobody said that {:?} stands here", untold.id))),
            None => Ok(()),
        }
    }
}
