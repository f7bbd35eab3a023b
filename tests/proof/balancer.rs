//! Knows the nodes whose `/-/ready` answers 200. Like a real balancer, it learns of a change a moment late.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use support::chance::Chance;
use support::http::try_exchange;

const PROBE_PAUSE: Duration = Duration::from_millis(250);
const PROBE_LIMIT: Duration = Duration::from_secs(2);

/// Set of the ready nodes.
#[derive(Default)]
pub struct Balancer(Mutex<BTreeSet<usize>>);

impl Balancer {
    /// Probes a node, and waits until its next probe is due.
    pub fn probe(&self, node: usize, address: SocketAddr) {
        let is_ready = readiness(address) == Some(200);
        let mut ready = self.0.lock().expect("no thread panics with the lock");
        ready.remove(&node);
        ready.extend(is_ready.then_some(node));
        drop(ready);
        thread::sleep(PROBE_PAUSE);
    }

    /// Returns one of the ready nodes.
    pub fn choose(&self, chance: &mut Chance) -> Option<usize> {
        let ready = self.0.lock().expect("no thread panics with the lock");
        ready.iter().nth(chance.below(ready.len().max(1))).copied()
    }
}

/// Returns the status of an endpoint's `/-/ready`, if the endpoint answers.
pub fn readiness(address: SocketAddr) -> Option<u16> {
    let request = format!("GET /-/ready HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
    try_exchange(address, request.as_bytes(), PROBE_LIMIT).ok().map(|reply| reply.status)
}
