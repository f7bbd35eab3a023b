//! Events of a shard on this node: changes of its segments and of the node's role. Events have numbers without gaps and
//! survive restarts. A consumer can continue from any place that is still kept.
//!
//! - `event` has the type, and `codec` its encoding.
//! - `log` holds the latest events in memory. It decides which changes are news.
//! - `keep` writes the events to the disk, and reads old events from there.
//!
//! A consumer receives an event only after it is written. So a kill cannot take back an event that a consumer has seen.
//! If the disk refuses to write, consumers receive the events without this guarantee.

mod codec;
mod keep;
mod log;
mod state;

pub use codec::{decode_event, encode_event};
pub use log::EventsGone;
pub(crate) use log::Local;
pub use state::Events;
pub(crate) use state::open_events;
