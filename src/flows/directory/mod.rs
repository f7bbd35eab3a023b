//! Plain directories, as `pull`, cuts, watchers and a `DirectoryAdapter` read them.
//!
//! - `survey` finds the files, each `entry` that is a folder or a link, and what is `left_out`. `walk` offers that to
//!   the adapter and to the program.
//! - `path_filter` chooses files by patterns.
//! - `loss` measures vanished files, and `mass_deletion` tells such a loss from an engine's ordinary work.

pub(crate) mod entry;
pub(crate) mod left_out;
pub(crate) mod loss;
pub(crate) mod mass_deletion;
#[cfg(any(feature = "pull", feature = "server"))]
pub(crate) mod path_filter;
pub(crate) mod survey;
pub(crate) mod walk;
