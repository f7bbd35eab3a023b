//! Replicated log of records, on top of growing files (decision D36).
//!
//! A log is a row of numbered files. The last one grows, and the others end with a mark and become segments.
//!
//! - `writer` has the handle that appends. An append goes to a queue, which `feed` empties into the growing file.
//! - `open` fences the earlier writers, and finds the file in which the log goes on.
//! - `rotate` is the writer's task on the shard's core. It begins the next file, and seals the last one.
//! - `commit` applies a batch for the present writer only. The same entry stores the `checkpoint`, and trims.
//!   `covering` keeps a checkpoint from passing a failed commit.
//! - `reader` verifies records, and has damaged copies repaired. `end` finds out how far it has to read.
//! - `files` lists and trims the files, and takes work to the shard's core.

mod checkpoint;
mod commit;
mod covering;
mod end;
mod feed;
mod files;
mod open;
mod reader;
mod rotate;
mod writer;

pub(super) use checkpoint::Checkpoint;
pub(super) use commit::check_level;
pub(super) use end::End;
pub(super) use files::Files as LogFiles;
pub use reader::LogReader;
pub use writer::Log;
