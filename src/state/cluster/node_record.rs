//! Replicated record of a node, and the rules for its form.

use std::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use crate::base::ids::{Incarnation, LogIndex, NodeId};
use crate::base::limits::NODE_TEXT_BYTES_MAX;

/// Replicated record of a node.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct NodeRecord {
    /// Id that the operator chose, from 1. Each node has its own.
    pub id: NodeId,
    /// Name for people. Each node has its own.
    pub name: String,
    /// Address `host:port` that other nodes dial. Each node has its own.
    pub address: String,
    /// Address `host:port` of the admin endpoint, if there is one.
    pub admin_address: Option<String>,
    /// Incarnation of the node's data root.
    pub incarnation: Incarnation,
    /// Role of the node.
    pub role: Role,
}

/// Node of the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Node {
    /// Latest record of the node.
    pub record: NodeRecord,
    /// Log index at which the node joined.
    pub joined: LogIndex,
    /// Log index of the latest change of the record.
    pub changed: LogIndex,
}

/// Role of a node in its Raft groups.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Archive, Serialize, Deserialize)]
#[rkyv(derive(Clone, Copy, PartialEq, Eq, Debug))]
pub enum Role {
    /// Voter that owns shards.
    Voter,
    /// Learner that becomes a voter once it has installed all segments.
    Promotable,
    /// Learner that never votes.
    NonVoter,
}

/// Reason why the record of a node is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize, thiserror::Error)]
pub enum NodeReason {
    /// The id is zero. Ids count from 1.
    #[error("ids count from 1")]
    IdZero,
    /// The name is empty, too long, or contains blanks or control characters.
    #[error("the name must have 1 to {NODE_TEXT_BYTES_MAX} visible characters, and no blank")]
    Name,
    /// Another node has the name.
    #[error("node {by} has that name")]
    NameTaken {
        /// Node that has the name.
        by: NodeId,
    },
    /// The address is not `host:port`.
    #[error("the address must be host:port")]
    Address,
    /// The admin address is not `host:port`.
    #[error("the admin address must be host:port")]
    AdminAddress,
    /// Another node has the address.
    #[error("node {by} has that address")]
    AddressTaken {
        /// Node that has the address.
        by: NodeId,
    },
    /// The incarnation is zero. Draw one at random.
    #[error("the incarnation is zero; draw one at random")]
    IncarnationZero,
    /// Another node has the incarnation, so one data root is a copy of the other.
    #[error(
        "node {by} has that incarnation: one data root is a copy of the other; start it from an empty one"
    )]
    IncarnationTaken {
        /// Node that has the incarnation.
        by: NodeId,
    },
    /// The incarnation was retired: this data root was replaced, and must not return.
    #[error("that data root was replaced and is fenced; start from an empty root")]
    IncarnationRetired,
    /// The node returns with another incarnation as a voter. Admit it as promotable: it may vote only after it has
    /// installed all segments.
    #[error("with another incarnation it is not the old voter; admit it as promotable")]
    ReturnsAsVoter,
}

impl NodeRecord {
    /// Checks the record without looking at other nodes.
    pub(super) fn check(&self) -> Result<(), NodeReason> {
        if self.id.0 == 0 {
            return Err(NodeReason::IdZero);
        }
        if !is_plain(&self.name) {
            return Err(NodeReason::Name);
        }
        if !address_is_valid(&self.address) {
            return Err(NodeReason::Address);
        }
        if !self.admin_address.as_deref().is_none_or(address_is_valid) {
            return Err(NodeReason::AdminAddress);
        }
        if self.incarnation == Incarnation::default() {
            return Err(NodeReason::IncarnationZero);
        }
        Ok(())
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Voter => "voter",
            Self::Promotable => "promotable",
            Self::NonVoter => "non_voter",
        })
    }
}

impl Role {
    /// Parses the text that `Display` writes.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Voter, Self::Promotable, Self::NonVoter].into_iter().find(|role| role.to_string() == text)
    }
}

/// Whether the text is `host:port`. The host is a name, an IPv4 address or a bracketed IPv6 address. The port is not 0.
fn address_is_valid(address: &str) -> bool {
    let Some((host, port)) = address.rsplit_once(':') else { return false };
    let inner = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let host_is_valid = match inner {
        Some(inner) => inner.parse::<core::net::Ipv6Addr>().is_ok(),
        None => !host.is_empty() && !host.contains([':', '[', ']', '/']),
    };
    let digits = port.bytes().all(|byte| byte.is_ascii_digit());
    is_plain(address) && host_is_valid && digits && port.parse::<u16>().is_ok_and(|port| port > 0)
}

fn is_plain(text: &str) -> bool {
    let length = (1..=NODE_TEXT_BYTES_MAX).contains(&text.len());
    length && !text.chars().any(|c| c.is_control() || c.is_whitespace())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_host_and_port() {
        for good in ["a:1", "node-1.example:7400", "10.0.0.1:65535", "[::1]:7400", "[fe80::1]:1"] {
            assert!(address_is_valid(good), "{good}");
        }
        let long = format!("{}:1", "a".repeat(255));
        for bad in [
            "", "a", ":1", "a:", "a:0", "a:65536", "a:+1", "::1:7400", "[::1]", "[x]:1", "a b:1", "a/b:1",
            &long,
        ] {
            assert!(!address_is_valid(bad), "{bad}");
        }
    }
}
