//! Ports on 127.0.0.1 that belong to one test, also while its node is down.
//!
//! A port that the system has chosen is free for any other socket as soon as it is released. So these ports lie below
//! the system's range, and below the range in which `ringway up` searches.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::sync::Mutex;

use crate::wait::until;

const PORTS: Range<u16> = 10_000..20_000;
/// Number of ports that a process takes at once.
const BLOCK_PORTS: u16 = 100;

/// Returns an address that no other test gets.
pub fn address() -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, consecutive(1)))
}

/// Returns `count` addresses that no other test gets.
pub fn addresses(count: usize) -> Vec<SocketAddr> {
    (0..count).map(|_| address()).collect()
}

/// Returns the first of `count` consecutive ports that no other test gets.
pub fn consecutive(count: u16) -> u16 {
    static UNUSED: Mutex<Range<u16>> = Mutex::new(0..0);
    assert!(count < BLOCK_PORTS, "{count} ports are more than a block has");
    let mut unused = UNUSED.lock().expect("a block of ports was free");
    if unused.len() < usize::from(count) {
        *unused = take_block();
    }
    unused.start += count;
    unused.start - count
}

/// Waits until no socket listens at an address.
///
/// A listener outlives its owner for a moment in two cases. The ring of a killed process releases it late. And a child
/// that another test starts holds all descriptors of this process until it executes its program.
#[track_caller]
pub fn until_free(address: SocketAddr) {
    until(&format!("{address} is free"), || !listeners().contains(&address));
}

/// Takes a block for this process. A listener on the block's first port tells other processes that it is taken.
fn take_block() -> Range<u16> {
    let used: Vec<u16> = listeners().iter().map(SocketAddr::port).collect();
    for first in PORTS.step_by(BLOCK_PORTS.into()) {
        let block = first + 1..first + BLOCK_PORTS;
        if !used.iter().any(|port| block.contains(port))
            && let Ok(mark) = TcpListener::bind((Ipv4Addr::LOCALHOST, first))
        {
            std::mem::forget(mark);
            return block;
        }
    }
    panic!("all blocks of the ports {PORTS:?} are taken; run fewer test programs at once");
}

/// Returns the IPv4 addresses at which sockets listen. Binding as a probe would itself leave a listener in a child.
fn listeners() -> Vec<SocketAddr> {
    let listener = |line: String| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [_, local, _, "0A", ..] = fields[..] else { return None };
        let (host, port) = local.split_once(':')?;
        let host = u32::from_str_radix(host, 16).ok()?.to_ne_bytes();
        Some(SocketAddr::from((host, u16::from_str_radix(port, 16).ok()?)))
    };
    // The kernel lists the listeners first, after a title.
    let table = BufReader::new(File::open("/proc/net/tcp").expect("Linux has it"));
    table.lines().map_while(Result::ok).skip(1).map_while(listener).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_address_is_given_twice_and_a_listener_is_seen() {
        let all = addresses(2 * usize::from(BLOCK_PORTS));
        assert!(all.iter().enumerate().all(|(index, one)| !all[..index].contains(one)));
        let listener = TcpListener::bind(all[0]).unwrap();
        assert!(listeners().contains(&all[0]));
        drop(listener);
        until_free(all[0]);
    }
}
