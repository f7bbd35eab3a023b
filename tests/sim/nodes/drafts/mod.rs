//! Drafts of streamed puts in a cluster.
//!
//! - `orders` has each order of events between a confirmation and a landing.
//! - `landings` has the time in which an object is committed and has no file.
//! - `leftovers` has the drafts that a recovery, a move or a failing disk meets.
//! - `room` and `told_sizes` have puts on disks with little free space.
//! - `shared_files` has the repair and the trash of a file with many names.

mod landings;
mod leftovers;
mod orders;
mod room;
mod scene;
mod shared_files;
mod told_sizes;
