//! Number of a node and addresses of the members in the configuration, and what takes their place.

use std::collections::BTreeMap;
use std::env;
use std::net::SocketAddr;
use std::path::Path;

use super::file::{FileError, NodeFile};
use crate::base::config::UNKNOWN_HOST;
use crate::base::ids::NodeId;
use crate::daemon::address::{Address, AddressError};

/// Variable with the node's number, for containers that share a configuration file.
const NODE_VARIABLE: &str = "RINGWAY_NODE";

impl NodeFile {
    /// Takes the number of the node from the environment, if it is there.
    pub(super) fn take_number(&mut self, path: &Path) -> Result<(), FileError> {
        if let Some(given) = env::var_os(NODE_VARIABLE) {
            let number = given.to_str().and_then(|text| text.parse().ok());
            let given = given.display().to_string();
            let wanted = "a node number (from the variable RINGWAY_NODE)";
            self.node = number.ok_or_else(|| FileError::value(path, "node", given, wanted))?;
        }
        Ok(())
    }

    /// Returns the addresses of all members.
    pub(super) fn members_at(&self, path: &Path) -> Result<BTreeMap<NodeId, SocketAddr>, FileError> {
        let wrong = |given: &str, wanted| FileError::value(path, "members", given, wanted);
        let mut members = BTreeMap::new();
        for (number, address) in &self.members {
            let node = number.parse().map_err(|_| wrong(number, "a node number from 1"))?;
            let at = match resolve(path, "members", address) {
                // A container that is down has no name. The others start without it, and look its name up later.
                Err(FileError::Address { source: AddressError::Unresolved { given, why }, .. })
                    if number.parse() != Ok(self.node) =>
                {
                    tracing::warn!("the host of member {number} ({given}) does not resolve yet: {why}");
                    unknown(address)
                }
                at => at?,
            };
            if at.port() == 0 {
                return Err(wrong(address, "an address with a port that the others can dial"));
            }
            if members.insert(NodeId(node), at).is_some() {
                return Err(wrong(number, "a node that is given once: another spelling names it too"));
            }
        }
        Ok(members)
    }
}

/// Returns the address of a host that the file names under this key.
pub(super) fn resolve(path: &Path, key: &'static str, text: &str) -> Result<SocketAddr, FileError> {
    let address = text.parse::<Address>().and_then(|address| address.resolve());
    address.map_err(|source| FileError::Address { path: path.to_owned(), key, source })
}

/// Returns the address of a member whose host name does not resolve. It has the member's port.
fn unknown(address: &str) -> SocketAddr {
    let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
    SocketAddr::from((UNKNOWN_HOST, port.unwrap_or_default()))
}
