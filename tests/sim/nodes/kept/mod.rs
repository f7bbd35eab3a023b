//! Kept versions of a bucket on the disks: their links, their way to other holders, and their invisibility.

mod holders;
mod links;
mod scene;
mod unseen;
