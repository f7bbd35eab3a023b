//! Tests an engine in a process that may not use io_uring, as in a container with default settings.

use support::again::without_io_uring;

#[test]
fn an_embedder_s_calls_do_the_same_without_io_uring() {
    without_io_uring(&["api::lend::", "api::life::", "api::open::", "api::runtimes::", "api::sync::"], &[]);
}

#[test]
#[ignore = "takes a minute: scripts/without-io-uring.sh"]
fn every_call_does_the_same_without_io_uring() {
    without_io_uring(&["api::"], &[]);
}
