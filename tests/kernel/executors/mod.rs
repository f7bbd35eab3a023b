//! Runs nodes whose cores are guests of another executor: the same scenes on every host that is compiled in, and on
//! pinned threads.
//!
//! `cargo test --features tokio-uring,glommio --test kernel executors::` runs them all. A host whose feature is off has
//! an ignored test that names it.

mod pinned;
#[cfg(feature = "daemon")]
mod process;
mod rig;
mod runtimes;
#[cfg(any(feature = "tokio-uring", feature = "glommio"))]
mod scenes;

/// Defines the tests of all scenes on one host.
#[cfg(any(feature = "tokio-uring", feature = "glommio"))]
macro_rules! on {
    ($name:ident, $executor:ty) => {
        mod $name {
            #[test]
            fn three_nodes_replicate_one_is_killed_and_comes_back_and_all_is_verified() {
                crate::executors::scenes::three_nodes::<$executor>();
            }

            #[test]
            fn tasks_beside_a_core_at_work_go_on() {
                crate::executors::scenes::ticks::<$executor>();
            }

            #[test]
            fn an_engine_that_is_shut_down_ends_the_futures_of_its_cores() {
                crate::executors::scenes::shut_down::<$executor>();
            }

            #[test]
            fn a_future_that_is_dropped_takes_the_node_with_it_and_leaves_nothing_open() {
                let test = "a_future_that_is_dropped_takes_the_node_with_it_and_leaves_nothing_open";
                let test = format!("executors::{}::{test}", stringify!($name));
                crate::executors::scenes::in_own_process(
                    &test,
                    crate::executors::scenes::dropped::<$executor>,
                );
            }

            #[test]
            fn an_error_of_opening_reaches_the_waiting_caller() {
                crate::executors::scenes::refused::<$executor>();
            }
        }
    };
}

#[cfg(feature = "tokio-uring")]
on!(tokio_uring_host, crate::executors::runtimes::TokioUring);

/// glommio has no such test: its executor loses its tasks instead of dropping them.
#[cfg(feature = "tokio-uring")]
#[test]
fn dropping_the_runtime_of_tokio_uring_stops_the_node() {
    scenes::executor_gone::<runtimes::TokioUring>();
}

#[cfg(feature = "glommio")]
on!(glommio_host, crate::executors::runtimes::Glommio);
