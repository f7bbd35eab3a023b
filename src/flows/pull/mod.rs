//! Copies of a directory between two hosts, without a cluster: `serve` and `pull`.
//!
//! - The source: `serve` answers pulls. `survey` and `digest_directory` read the directory into a table of
//!   `known_file`, `digest_cache` keeps the digests between starts, and `catalog` and `live_listing` give the list in
//!   pages.
//! - The target: `run` is one pull. It reads the list through `remote_listing`, selects files by `path_filter`, fetches
//!   them (`fetch`, with `helper_cores` for large copies), and removes surplus ones (`delete`). `destination` and
//!   `other_file_systems` open the target directory. `archive` adds folders, links, modes and times.
//! - Both: `endpoint` configures the connection, `listing` encodes the list, `left_out` has the entries that are not
//!   copied, and `report` has the results.
//!
//! `walk` offers the survey of a directory to the adapter and to the program.

mod archive;
mod catalog;
mod delete;
mod destination;
mod digest_cache;
pub(crate) mod digest_directory;
mod digesting;
pub(crate) mod endpoint;
mod fetch;
pub(crate) mod helper_cores;
mod known_file;
pub(crate) mod left_out;
mod listing;
pub(crate) mod live_listing;
mod other_file_systems;
pub(crate) mod path_filter;
mod remote_listing;
pub(crate) mod report;
pub(crate) mod run;
pub(crate) mod serve;
mod survey;
pub(crate) mod walk;
