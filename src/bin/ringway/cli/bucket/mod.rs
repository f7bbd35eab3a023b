//! Commands about the buckets of S3. `command` has their arguments and the short ones, and `restore` drives a restore.

mod command;
mod forget;
mod keep;
pub(super) mod key;
mod restore;

pub(super) use command::{BucketCommand, run};
