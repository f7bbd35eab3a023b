//! Tests copies between two processes that may not use io_uring.

use support::again::without_io_uring;

#[test]
fn a_copy_is_the_same_without_io_uring() {
    without_io_uring(&["fresh::", "kept::", "plain::"], &[]);
}

#[test]
#[ignore = "takes half a minute: scripts/without-io-uring.sh"]
fn every_copy_is_the_same_without_io_uring() {
    without_io_uring(&["pull::"], &[]);
}
