//! Small durable records of one node that are not part of a Raft log.
//!
//! | record | content | how it is written |
//! |---|---|---|
//! | [`SessionRecord`] | a proposer's session | replaced as a whole |
//! | [`LogMark`] | facts that tell whether a Raft log was lost | replaced as a whole |
//! | [`Queue`] | changes that wait to be proposed | appended to, and replaced when the file is full |
//! | [`EventFiles`] | events for consumers | appended to, and removed when there are too many files |
//!
//! A record is durable before anything relies on it. Damage is a typed error, and the owner of the record decides what
//! replaces it. Events are the exception: unreadable events are dropped, and their consumers are told that events are
//! missing.

mod change;
mod events;
mod log_mark;
mod queue;
mod read;
mod replace;
mod session;

pub use change::{Change, Facts, NewSegment, decode_change, encode_change};
pub use events::{
    EventBatch, EventFiles, EventsFault, EventsFound, EventsHead, is_events, put_events_batch,
    put_events_head, read_events,
};
pub use log_mark::{LogMark, LogMarkError};
pub use queue::{
    Held, Kept, NAME as QUEUE, Queue, QueueFault, QueueFigures, QueueFileError, QueueFull, QueueRecord,
    Refused, Sent, put_batch, put_head, replay,
};
pub(crate) use read::{open_existing, read_start, read_whole};
pub use replace::replace;
pub use session::{NAME as SESSION, SessionFileError, SessionRecord};
