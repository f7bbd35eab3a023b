//! Files with the events of this node, so that a consumer can continue after a restart.
//!
//! `format` defines the bytes. `store` manages the files: it appends events, begins a new file when the current one is
//! full, and removes the oldest. The content of an event is opaque here.
//!
//! Only the positions of consumers depend on these files. Unreadable events therefore end the sequence, and a consumer
//! whose position was before them is told that events are missing.

mod format;
mod store;

pub use format::{EventBatch, EventsFault, EventsHead, put_events_batch, put_events_head, read_events};
pub use store::{EventFiles, EventsFound, is_events};
