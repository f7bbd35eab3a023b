//! Copies of a directory between two hosts, without a cluster: `serve` and `pull`.
//!
//! - The source: `serve` answers pulls. `digest_directory` reads the directory into a table of `known_file`,
//!   `digest_cache` keeps the digests between starts, and `catalog` and `live_listing` give the list in pages.
//! - The target: `run` is one pull. It reads the list through `remote_listing`, fetches the chosen files (`fetch`, with
//!   `helper_cores` for large copies), and removes surplus ones (`delete`). `destination` and `other_file_systems` open
//!   the target directory. `archive` adds folders, links, modes and times.
//! - Both: `endpoint` configures the connection, `listing` encodes the list, and `report` has the results.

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
mod listing;
pub(crate) mod live_listing;
mod other_file_systems;
mod remote_listing;
pub(crate) mod report;
pub(crate) mod run;
pub(crate) mod serve;
