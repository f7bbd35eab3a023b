//! Folders, links, modes and times of `pull --archive`. The store lands the files, and these modules do the rest.
//!
//! `selection` chooses the folders and links of a list. `tree` compares a place of the destination with them and
//! changes it, through `beneath`, which follows no link. `record` remembers those that came from a source.

mod beneath;
pub(super) mod record;
pub(super) mod selection;
pub(super) mod tree;
