//! Folders, links, modes and times of `pull --archive`. The store lands the files, and these modules do the rest.
//!
//! `entry` has the folders and links of a list. `tree` compares a place of the destination with them and changes it,
//! through `beneath`, which follows no link. `record` remembers the folders and links that came from a source.

mod beneath;
pub(super) mod entry;
pub(super) mod record;
pub(super) mod tree;
