//! Planned shutdown of a node as its clients see it. The node is not ready any more, and serves until they have left.

use std::thread;
use std::time::{Duration, Instant};

use crate::base::log_target;
use crate::daemon::serving;
use crate::handles::engine::Engine;
use crate::handles::serving::hand_over;
use crate::node::control::duties::leave::Handed;
use crate::s3::{Server, figures};
use crate::uring::block_on;

/// Longest wait for clients. With the rest of the shutdown, it fits the 90 s of the packaged unit and of the pods.
const CLIENTS_TIME: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Hands the node's work over, and waits for balancers and answers. `has_engine` says that an engine of this process
/// has clients of its own.
pub(super) fn drain_clients(engine: &Engine, s3: Option<&Server>, has_engine: bool, began: Instant) {
    if !has_engine && s3.is_none() && !serving::is_in_a_balancer(engine) {
        return;
    }
    let leases = if has_engine { Handed::All } else { Handed::OfBuckets };
    block_on(hand_over(engine, leases));
    let is_needed =
        || serving::is_in_a_balancer(engine) || figures::work(engine).has_long_request(began.elapsed());
    if is_needed() {
        let remedy = if has_engine { "" } else { "; a second signal ends it at once" };
        tracing::info!(target: log_target::LIFECYCLE, "the node stops when its clients have left{remedy}");
        wait_while(began, is_needed);
        // The node may have been given a group again.
        block_on(hand_over(engine, leases));
    }
    s3.into_iter().for_each(Server::close);
    wait_while(began, || figures::work(engine).oldest_request_millis.is_some());
}

fn wait_while(began: Instant, holds: impl Fn() -> bool) {
    while holds() && began.elapsed() < CLIENTS_TIME {
        thread::sleep(POLL_INTERVAL);
    }
}
