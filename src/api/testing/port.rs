//! Port on 127.0.0.1 that belongs to one node, also while the node is down.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::time::Duration;

use rustix::net::{self, AddressFamily, SocketFlags, SocketType, sockopt};

/// Reserved port. A socket is bound to the port and does not listen, so the system chooses the port for no other
/// socket. The node can listen there, because both sockets have `SO_REUSEADDR`.
#[derive(Debug)]
pub(super) struct Port {
    pub(super) address: SocketAddr,
    _bound: OwnedFd,
}

impl Port {
    pub(super) fn reserve() -> io::Result<Self> {
        let socket = net::socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
        net::bind(&socket, &SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
        // With the option before the bind, the system might choose a port that is reserved already.
        sockopt::set_socket_reuseaddr(&socket, true)?;
        Ok(Self { address: net::getsockname(&socket)?.try_into()?, _bound: socket })
    }

    /// Returns whether no socket listens. A listener can outlive its node for a moment: a child of this process holds
    /// all descriptors until it executes its program.
    pub(super) fn is_free(&self) -> bool {
        let probe = TcpStream::connect_timeout(&self.address, Duration::from_secs(1));
        probe.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    }
}
