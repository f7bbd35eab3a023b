//! Waits for the events of a shard, and for its installed index.

use crate::base::ids::{LogIndex, Nanos};
use crate::node::state::request::from_now;
use crate::shard::types::error::{EventsError, WaitError};
use crate::shard::types::event::{Event, EventCursor};
use crate::shard::types::reply::Replier;
use crate::shard::{EventsGone, Shard};
use crate::uring::{Core, deadline};

/// Answers with the events after a cursor, as soon as there is one or the time has ended.
pub(crate) async fn answer_events(
    shard: &Shard,
    after: EventCursor,
    within: Option<Nanos>,
    replier: Replier<Result<Vec<Event>, EventsError>>,
) {
    let until = within.map(|within| Core::current().now().plus(within));
    if until.is_some() {
        // The caller of a poll may ask only once, and expects the events of the changes that were confirmed to it.
        shard.events.wait_for_existing(after).await;
    }
    loop {
        let events = events(shard, after).await;
        let is_over = until.is_some_and(|until| Core::current().now() >= until);
        if is_over || !matches!(&events, Ok(none) if none.is_empty()) {
            return replier.answer(events);
        }
        if replier.is_abandoned() {
            return;
        }
        match until {
            Some(until) => _ = deadline(until, shard.changed()).await,
            None => shard.changed().await,
        }
    }
}

async fn events(shard: &Shard, after: EventCursor) -> Result<Vec<Event>, EventsError> {
    match shard.events.after(after).await {
        Ok(events) => Ok(events),
        Err(EventsGone) => {
            let now = shard.events.end().await.ok_or(EventsError::Stopped)?;
            Err(EventsError::Gap { now })
        }
    }
}

/// Waits until everything up to an index is installed here.
pub(crate) async fn wait_installed(
    shard: &Shard,
    index: LogIndex,
    timeout: Nanos,
) -> Result<LogIndex, WaitError> {
    let _impatience = shard.replication.hurry_here();
    let installed = || shard.watermarks().installed;
    let reached = async {
        while installed() < index {
            shard.changed().await;
        }
    };
    match deadline(from_now(timeout), reached).await {
        Ok(()) => Ok(installed()),
        Err(_) => Err(WaitError::TimedOut { installed: installed() }),
    }
}
