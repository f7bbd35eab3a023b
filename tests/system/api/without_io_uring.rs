//! Tests an engine in a process that may not use io_uring, as in a container with default settings.

use support::again::two_tiers_without_io_uring;

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_embedders_calls_do_the_same_without_io_uring() {
    two_tiers_without_io_uring(&[
        "api::lend::",
        "api::life::",
        "api::open::",
        "api::runtimes::",
        "api::sync::",
    ]);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_every_call_does_the_same_without_io_uring() {
    two_tiers_without_io_uring(&["api::"]);
}
