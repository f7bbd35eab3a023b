//! Latest events of the log, for `GET /v1/log`. The flags for standard error do not affect them.
//!
//! The subscriber belongs to the process, so all nodes of a process share these events.

use std::collections::VecDeque;
use std::fmt::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::Context;
use tracing_subscriber::registry::LookupSpan;

use crate::daemon::clock::since_epoch;

/// Number of events kept.
const EVENTS_MAX: usize = 50;
/// Maximum length of an event's text, in bytes. A longer text is truncated.
const TEXT_BYTES_MAX: usize = 1000;

static RECENT: Mutex<VecDeque<LogEvent>> = Mutex::new(VecDeque::new());
/// Whether a subscriber of this process has got the layer.
static HAS_LAYER: AtomicBool = AtomicBool::new(false);

/// Event of the log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LogEvent {
    /// Time of the event, in milliseconds since 1970.
    pub(crate) unix_millis: u64,
    /// Level: `error`, `warn` or `info`.
    pub level: String,
    /// Message, followed by its values.
    pub text: String,
}

/// Stored events, from the oldest to the latest.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LogReport {
    /// Events, the oldest first.
    pub events: Vec<LogEvent>,
}

impl LogEvent {
    fn now(level: Level, text: String) -> Self {
        let unix_millis = u64::try_from(since_epoch().as_millis()).unwrap_or(u64::MAX);
        Self { unix_millis, level: level.as_str().to_lowercase(), text }
    }
}

impl LogReport {
    pub fn now() -> Self {
        if !HAS_LAYER.load(Ordering::Relaxed) {
            let text = "the program that embeds this node keeps no events for it; add \
                        `ringway::admin::node::log_layer()` to its subscriber";
            return Self { events: vec![LogEvent::now(Level::WARN, text.to_owned())] };
        }
        Self { events: RECENT.lock().iter().cloned().collect() }
    }
}

/// Returns a layer that keeps the latest events of Ringway from level `info` on. Add it to the program's subscriber, so
/// that the admin endpoint and `ringway support` have them. The program's own events are not kept.
///
/// ```
/// use tracing_subscriber::prelude::*;
///
/// tracing_subscriber::registry().with(ringway::admin::node::log_layer()).init();
/// ```
#[must_use]
pub fn log_layer<S: Subscriber + for<'a> LookupSpan<'a>>() -> impl Layer<S> {
    Keeper.with_filter(Targets::new().with_target("ringway", Level::INFO).with_target("glommio", Level::INFO))
}

struct Keeper;

impl<S: Subscriber> Layer<S> for Keeper {
    fn on_layer(&mut self, _subscriber: &mut S) {
        HAS_LAYER.store(true, Ordering::Relaxed);
    }

    fn on_event(&self, event: &Event<'_>, _context: Context<'_, S>) {
        let mut text = Text::default();
        event.record(&mut text);
        let event = LogEvent::now(*event.metadata().level(), text.whole());
        let mut recent = RECENT.lock();
        if recent.len() == EVENTS_MAX {
            recent.pop_front();
        }
        recent.push_back(event);
    }
}

/// Text of an event: the message, and then each value after its name.
#[derive(Default)]
struct Text {
    message: String,
    values: String,
}

impl Visit for Text {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let _memory_takes_it = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.values, " {name}={value:?}"),
        };
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }
}

impl Text {
    fn whole(self) -> String {
        let mut text = self.message + &self.values;
        text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        text
    }
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    #[test]
    fn the_latest_events_are_kept_with_their_values_and_none_is_longer_than_its_limit() {
        let _mine = tracing::subscriber::set_default(tracing_subscriber::registry().with(log_layer()));
        tracing::debug!("not this");
        for number in 0..EVENTS_MAX {
            tracing::info!(number, "early");
        }
        tracing::warn!(member = %2, path = "a\nb", "does not answer");
        tracing::error!("{}", "é".repeat(TEXT_BYTES_MAX));
        tracing::error!(target: "embedder", "nor this");
        let events = LogReport::now().events;
        assert_eq!(events.len(), EVENTS_MAX);
        assert_eq!((&events[0].text[..], &events[0].level[..]), ("early number=2", "info"));
        let [.., warned, long] = &events[..] else { panic!("{events:?}") };
        assert_eq!(
            (&warned.text[..], &warned.level[..]),
            ("does not answer member=2 path=a\nb", "warn"),
            "line breaks are text"
        );
        assert_eq!(long.text.len(), TEXT_BYTES_MAX);
        assert!(warned.unix_millis > 1_700_000_000_000);
    }
}
