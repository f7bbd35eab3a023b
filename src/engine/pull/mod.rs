//! Copies of a directory between two hosts, without a cluster: `serve` and `pull`.
//!
//! - The source: `serve` answers pulls. `survey` and `digest_directory` read the directory, `digest_cache` keeps the
//!   digests between starts, and `catalog` and `live_listing` give the list in pages.
//! - The target: `run` is one pull. It reads the list through `remote_listing`, selects files by `path_filter`, fetches
//!   them (`fetch`, with `helper_cores` for large copies), and removes surplus ones (`delete`). `destination` and
//!   `other_file_systems` open the target directory. `archive` adds folders, links, modes and times.
//! - Both: `endpoint` configures the connection, `listing` encodes the list, `left_out` has the entries that are not
//!   copied, and `report` has the results.

pub(super) mod archive;
pub(super) mod catalog;
pub(super) mod delete;
pub(super) mod destination;
pub(super) mod digest_cache;
pub(super) mod digest_directory;
pub(super) mod endpoint;
pub(super) mod fetch;
pub(super) mod helper_cores;
pub(super) mod left_out;
pub(super) mod listing;
pub(super) mod live_listing;
pub(super) mod other_file_systems;
pub(super) mod path_filter;
pub(super) mod remote_listing;
pub(super) mod report;
pub(super) mod run;
pub(super) mod serve;
pub(super) mod survey;
