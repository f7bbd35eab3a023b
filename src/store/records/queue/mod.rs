//! Queue of changes that wait to be proposed to the manifest.
//!
//! A change is durable on this disk before its registration is acknowledged. The change stays in the queue until its
//! outcome is known. The content of a change is opaque here.
//!
//! - `format` defines the bytes of a queue file and interprets them.
//! - `store` holds the queue in memory.
//! - `writer` writes all waiting records together, with one write and one flush.

mod error;
mod format;
mod store;
mod writer;

pub use error::{QueueFault, QueueFileError};
pub use format::{Held, Kept, QueueRecord, Refused, Sent, put_batch, put_head, replay};
pub use store::{NAME, Queue, QueueFigures, QueueFull};
