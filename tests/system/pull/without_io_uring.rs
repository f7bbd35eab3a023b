//! Tests copies between two processes that may not use io_uring.

use support::again::{two_tiers_without_io_uring, without_io_uring};

#[test]
fn a_copy_is_the_same_without_io_uring() {
    without_io_uring(&["pull::fresh::", "pull::kept::", "pull::plain::"], &[]);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_every_copy_is_the_same_without_io_uring() {
    two_tiers_without_io_uring(&["pull::"]);
}
