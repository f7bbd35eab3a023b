//! Whether a node may have plain links beyond loopback. That depends on the level of its root.
//!
//! | root | without TLS and without the permission |
//! |---|---|
//! | new, or from level 20 on | is refused |
//! | level 19 | keeps its links as a problem, and holds the level back |
//! | older | is refused |
//!
//! Version 0.1.19 refuses a configuration with the permission. So a root of level 19 has to start without it, or an
//! upgrade would have no way back.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::identity::stored_level;
use crate::base::config::{NodeConfig, UNKNOWN_HOST};
use crate::base::ids::NodeId;
use crate::base::problems::{Action, Problem, ProblemKind, Severity, Tools, advice};
use crate::net::auth::{SecretSet, is_remote};
use crate::shard::types::access::Access;
use crate::shard::types::error::OpenError;
use crate::state::cluster::Level;

/// Level of the roots that keep their plain links.
pub(crate) const KEEPING_LEVEL: Level = Level::PREVIOUS;

const REMEDY: &str = "set `tls` with certificates of `ringway certs DIR`, or `plain_beyond_loopback = true` where \
                      the network is trusted";

/// Returns whether the root of a configuration keeps its plain links.
#[must_use]
pub fn keeps_plain_links(config: &NodeConfig) -> bool {
    stored_level(config).is_ok_and(|level| level == Some(KEEPING_LEVEL))
}

/// Checks the links of a configuration as the start of a node does. Returns the problem that the node would have.
///
/// # Errors
/// `OpenError::Plain`.
pub fn check_links(config: &NodeConfig, access: Access) -> Result<Option<Problem>, OpenError> {
    let secrets = access.secrets();
    check(config, &secrets)?;
    secrets.plain.keep(keeps_plain_links(config));
    Ok(problems(config, &config.members, &secrets).into_iter().next())
}

/// Refuses a node that would have plain links beyond loopback. The call changes nothing.
pub(crate) fn check(config: &NodeConfig, secrets: &SecretSet) -> Result<(), OpenError> {
    // The transport judges a host name when it resolves.
    let known = open_addresses(config, &config.members).find(|address| address.ip() != UNKNOWN_HOST);
    let Some(address) = known.filter(|_| !secrets.may_leave_loopback()) else { return Ok(()) };
    let remedy = match stored_level(config) {
        // The opening reports an identity that cannot be read.
        Ok(Some(KEEPING_LEVEL)) | Err(_) => return Ok(()),
        Ok(None | Some(Level::NONE)) => format!(
            "{REMEDY}. The data root is new. If it replaces a disk in a cluster with plain links, give the \
             permission; a node that joins takes it as --plain"
        ),
        Ok(Some(level)) if level < KEEPING_LEVEL => advice!(
            "{REMEDY}. The data root has level {level}, and is unchanged. Stop all nodes before you start one that \
             way. To keep the configuration and a way back, first upgrade to version 0.1.19, and run {} there",
            Action::RaiseLevel.or_call()
        )
        .text(Tools::Commands),
        Ok(Some(_)) => REMEDY.to_owned(),
    };
    Err(OpenError::Plain { address, remedy })
}

/// Returns the problems of a node with these members: plain links that it keeps, or members that it does not dial.
pub(crate) fn problems(
    config: &NodeConfig,
    members: &BTreeMap<NodeId, SocketAddr>,
    secrets: &SecretSet,
) -> Vec<Problem> {
    if secrets.plain.is_kept() {
        let notice = |(what, remedy)| {
            let what = format!("{what}; the cluster stays below level {}", Level::BUILD);
            Problem::new(ProblemKind::TlsUnused, what, remedy).with_severity(Severity::Notice)
        };
        return obstacle(config, members, secrets).map(notice).into_iter().collect();
    }
    let is_refused = |(node, address): &(&NodeId, &SocketAddr)| {
        **node != config.node && address.ip() != UNKNOWN_HOST && is_remote(address.ip())
    };
    let problem = |(node, address): (&NodeId, &SocketAddr)| {
        let what =
            format!("this node does not dial {address}, because the link would be plain beyond loopback");
        Problem::new(ProblemKind::TlsUnused, what, REMEDY).of_node(*node)
    };
    members.iter().filter(|_| !secrets.may_leave_loopback()).filter(is_refused).map(problem).collect()
}

/// Returns why a node could not start at level 20, or would lose one of these members then, and the remedy.
pub(crate) fn obstacle(
    config: &NodeConfig,
    members: &BTreeMap<NodeId, SocketAddr>,
    secrets: &SecretSet,
) -> Option<(&'static str, &'static str)> {
    if !secrets.plain.is_kept() {
        return None;
    }
    if secrets.plain.unstated.has_plain_url {
        let remedy = "give it https, or set `s3.plain_beyond_loopback = true` where the network is trusted";
        return Some(("`s3.url` leads objects beyond loopback unencrypted", remedy));
    }
    if !secrets.plain.unstated.implies_tls {
        let is_open = !secrets.may_leave_loopback() && open_addresses(config, members).next().is_some();
        return is_open.then_some(("links beyond loopback are not encrypted", REMEDY));
    }
    let Some(tls) = secrets.tls() else {
        let remedy =
            "correct the files that `ringway config check --config CONFIG` names, or remove their keys";
        return Some(("the configured certificates cannot be used", remedy));
    };
    let seen = tls.seen_nodes();
    members.keys().any(|node| *node != config.node && !seen.contains(node)).then_some((
        "certificates without `tls` are going to require TLS, and not every member is known to use it",
        "run this version with certificates on every node, or set `tls`, or remove the keys of the certificates",
    ))
}

/// Returns the addresses beyond loopback among the node's own, the configured members and these members.
fn open_addresses<'a>(
    config: &'a NodeConfig,
    members: &'a BTreeMap<NodeId, SocketAddr>,
) -> impl Iterator<Item = SocketAddr> {
    let listen = Some(config.listen).filter(|listen| !listen.ip().to_canonical().is_loopback());
    let members = config.members.values().chain(members.values()).copied();
    listen.into_iter().chain(members.filter(|address| is_remote(address.ip())))
}
