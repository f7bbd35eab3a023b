//! Tests clusters whose nodes may not use io_uring.

use crate::bench::alone;
use support::again::without_io_uring;

#[test]
fn a_cluster_replicates_and_heals_without_io_uring() {
    let _one_cluster_at_a_time = alone();
    without_io_uring(&["an_imported_tree", "outages::"], &[]);
}

#[test]
#[ignore = "takes four minutes: scripts/without-io-uring.sh"]
fn every_cluster_does_the_same_without_io_uring() {
    let _one_cluster_at_a_time = alone();
    without_io_uring(&["cluster::"], &[]);
}
