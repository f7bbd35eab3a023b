//! Ports of the nodes on 127.0.0.1.

use std::net::{SocketAddr, TcpListener};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::cli::access::secret::read_random;
use crate::cli::process::exit::{Exit, Failure};

/// Range in which free ports are searched. It is below the ports that the system uses for outgoing connections. Such a
/// connection could otherwise take a port while its node is not running.
const PORTS: std::ops::Range<u16> = 20_000..32_000;
/// Time for the nodes of an earlier start to release their ports.
const PORT_TIME: Duration = Duration::from_secs(5);
/// Pause between two attempts to bind a port.
const PAUSE: Duration = Duration::from_millis(20);

/// Returns loopback addresses for the nodes. The ports start at `first`, unless that is 0. Otherwise free ports are
/// searched from a random position.
pub(super) fn ports(first: u16, count: usize, stop: &AtomicBool) -> Result<Vec<SocketAddr>, Failure> {
    let address = |port| SocketAddr::from(([127, 0, 0, 1], port));
    if first != 0 {
        let last = usize::from(first) + count - 1;
        if last > usize::from(u16::MAX) {
            return Err(Failure::new(
                Exit::Usage,
                format!("--port {first}: {count} ports are needed from there"),
            ));
        }
        let all: Vec<_> = (first..).take(count).map(address).collect();
        // Nothing was written yet, so that the next start may choose other ports.
        wait_for_ports(all.iter().copied(), stop)
            .map_err(|why| Failure::failed(format!("{why}; choose another --port, or leave it out")))?;
        return Ok(all);
    }
    let mut random = [0; 2];
    read_random(&mut random)?;
    let start = u16::from_le_bytes(random) % (PORTS.end - PORTS.start);
    let candidates = PORTS.skip(usize::from(start)).chain(PORTS).take(PORTS.len()).map(address);
    // All ports stay bound until the last one is found, so that none is found twice.
    let bound: Vec<_> = candidates.filter_map(|at| TcpListener::bind(at).ok()).take(count).collect();
    let found = bound.iter().map(TcpListener::local_addr).collect::<std::io::Result<Vec<_>>>()?;
    if found.len() < count {
        return Err(Failure::failed(format!("{} of {count} ports of 127.0.0.1 are free", found.len())));
    }
    Ok(found)
}

/// Waits until all addresses are free, because the nodes of a killed start take a moment to end. Otherwise returns a
/// text with the address that stays in use.
pub(super) fn wait_for_ports(
    addresses: impl IntoIterator<Item = SocketAddr>,
    stop: &AtomicBool,
) -> Result<(), String> {
    let until = Instant::now() + PORT_TIME;
    for address in addresses {
        while let Err(error) = TcpListener::bind(address) {
            if Instant::now() >= until || stop.load(Ordering::Relaxed) {
                return Err(format!("cannot listen on {address}: {error}"));
            }
            thread::sleep(PAUSE);
        }
    }
    Ok(())
}
