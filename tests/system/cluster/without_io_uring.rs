//! Tests clusters whose nodes may not use io_uring.

use support::again::two_tiers_without_io_uring;

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_cluster_replicates_and_heals_without_io_uring() {
    two_tiers_without_io_uring(&["cluster::an_imported_tree", "cluster::outages::a_leader_frozen"]);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_every_cluster_does_the_same_without_io_uring() {
    two_tiers_without_io_uring(&["cluster::"]);
}
