//! Kept versions of a bucket on the disks: their links, their way to other holders, and their invisibility.

mod holders;
mod links;
mod lost_keys;
mod scene;
mod unseen;
