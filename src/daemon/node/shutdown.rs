//! Planned stop of a node as its clients see it. The node is not ready any more, and serves until they have left.

use std::thread;
use std::time::{Duration, Instant};

use ringway::Engine;

use crate::daemon::serving;
use crate::s3::{Server, figures};

/// Longest wait for clients. With the rest of the stop, it fits the 90 s of the packaged unit and of the pods.
const CLIENTS_TIME: Duration = Duration::from_secs(60);
const LOOK: Duration = Duration::from_millis(20);

/// Hands the node's work over, and waits for balancers and answers. The stop `began` at its signal.
pub(super) fn see_clients_off(engine: &Engine, s3: Option<&Server>, began: Instant) {
    if s3.is_none() && !serving::is_in_a_balancer(engine) {
        return;
    }
    serving::hand_over(engine);
    let is_needed =
        || serving::is_in_a_balancer(engine) || figures::work(engine).has_long_request(began.elapsed());
    if is_needed() {
        tracing::info!("the node stops when its clients have left; a second signal ends it at once");
        wait_while(began, is_needed);
        // The node may have been given a group again.
        serving::hand_over(engine);
    }
    s3.into_iter().for_each(Server::close);
    wait_while(began, || figures::work(engine).oldest_request_millis.is_some());
}

fn wait_while(began: Instant, holds: impl Fn() -> bool) {
    while holds() && began.elapsed() < CLIENTS_TIME {
        thread::sleep(LOOK);
    }
}
