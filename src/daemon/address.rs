//! Addresses in configuration and arguments: a host as a number or a name, and a port.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, ToSocketAddrs};
use std::str::FromStr;
use std::time::Duration;

/// Time to connect to one of a name's several addresses before the next one is tried.
const TRY_TIME: Duration = Duration::from_secs(2);

/// Address such as `10.0.0.1:7400`, `[::1]:7400` or `host.example:7400`. A name is resolved on each use.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Address(String);

/// Reason why an address cannot be used.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum AddressError {
    /// The text is not an address.
    #[error("{given:?} is not an address such as 10.0.0.1:7400 or host.example:7400")]
    Form { given: String },
    /// The host does not resolve to an address.
    #[error("the host of {given:?} does not resolve: {why}")]
    Unresolved { given: String, why: String },
}

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let is_named = text.rsplit_once(':').is_some_and(|(host, port)| {
            !host.is_empty() && !host.contains([':', '/', '[', ' ']) && port.parse::<u16>().is_ok()
        });
        if is_named || text.parse::<SocketAddr>().is_ok() {
            return Ok(Self(text.to_owned()));
        }
        Err(AddressError::Form { given: text.to_owned() })
    }
}

impl Address {
    fn all(&self) -> Result<Vec<SocketAddr>, AddressError> {
        let unresolved = |why| AddressError::Unresolved { given: self.0.clone(), why };
        let all = self.0.to_socket_addrs().map_err(|error| unresolved(error.to_string()))?;
        let all: Vec<_> = all.collect();
        if all.is_empty() { Err(unresolved("it has no address".to_owned())) } else { Ok(all) }
    }

    /// Returns the address as it was given.
    pub fn given(&self) -> &str {
        &self.0
    }

    /// Whether the host is given by name.
    pub fn is_named(&self) -> bool {
        self.0.parse::<SocketAddr>().is_err()
    }

    /// Returns the first address of the host. Listeners and members use this one.
    pub fn resolve(&self) -> Result<SocketAddr, AddressError> {
        Ok(self.all()?[0])
    }

    /// Returns the address to connect to. If the host has several (`localhost` has two), this is the first one that
    /// accepts a connection.
    pub fn reach(&self) -> Result<SocketAddr, AddressError> {
        let all = self.all()?;
        if all.len() == 1 {
            return Ok(all[0]);
        }
        let answers = |at: &&SocketAddr| TcpStream::connect_timeout(at, TRY_TIME).is_ok();
        Ok(*all.iter().find(answers).unwrap_or(&all[0]))
    }
}

/// Returns the address at which this machine reaches its own listener: loopback stands for the unspecified address.
pub fn local_address(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        address.set_ip(if address.is_ipv4() {
            Ipv4Addr::LOCALHOST.into()
        } else {
            Ipv6Addr::LOCALHOST.into()
        });
    }
    address
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_host_by_number_or_by_name_with_a_port_is_an_address_and_nothing_else_is() {
        for good in ["10.0.0.1:7400", "[::1]:7400", "localhost:7400", "host.example:0"] {
            assert!(good.parse::<Address>().is_ok(), "{good}");
        }
        for bad in ["", "nowhere", ":7400", "host:", "host:70000", "::1:7400", "http://host:7400"] {
            assert_eq!(bad.parse::<Address>(), Err(AddressError::Form { given: bad.to_owned() }));
        }
    }

    #[test]
    fn an_unresolved_host_and_a_malformed_address_are_different_errors() {
        // The name exceeds the length limit of DNS, so that the test sends no query.
        let given = format!("{}:7400", "x".repeat(64));
        let error = given.parse::<Address>().expect("its form is right").resolve().expect_err("no such host");
        assert!(error.to_string().contains("does not resolve"), "{error}");
    }

    #[test]
    fn a_name_with_two_addresses_leads_to_the_one_that_answers() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("free");
        let at = listener.local_addr().expect("bound");
        let name: Address = format!("localhost:{}", at.port()).parse().expect("its form is right");
        assert_eq!(name.reach(), Ok(at));
    }
}
