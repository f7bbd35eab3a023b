//! Changes the access to a core while it runs, and watches the end of the node's certificate.

use std::collections::BTreeSet;

use crate::base::config::TlsMode;
use crate::base::ids::{Nanos, NodeId};
use crate::base::problems::{Problem, ProblemKind, ProblemReporter};
use crate::net::auth::{CertificateRole, SecretSet, Tls};
use crate::net::transport::Transport;
use crate::node::root::plain_links;
use crate::node::state::core_node::CoreNode;
use crate::shard::types::access::{AccessStatus, PlainConnection};
use crate::store::records::{open_existing, read_start, replace};
use crate::uring::{Core, Dir, Errno, Priority};

/// File in the data root with the numbers of the nodes that have used TLS, one a line.
const TLS_PEERS: &str = "tls-peers";
/// Largest such file that is read: more than the numbers of all members that a cluster can have.
const TLS_PEERS_BYTES_MAX: usize = 64 * 1024;

/// Replaces the secrets and certificates of a core.
pub(crate) fn set_secrets(node: &CoreNode, secrets: &SecretSet) {
    let before = node.transport.tls();
    node.transport.replace_secrets(secrets);
    if before.is_none() && node.control.is_some() {
        let root = node.generation.root.clone();
        let transport = node.transport.clone();
        let remember = async move { remember_tls_peers(&root, &transport).await };
        drop(Core::current().spawn(Priority::Urgent, remember));
    }
}

/// Returns the state of the access to a core.
pub(crate) fn access_status(node: &CoreNode) -> AccessStatus {
    let secrets = node.transport.secrets();
    let Some((tls, mode)) = secrets.tls().zip(secrets.tls_mode()) else { return AccessStatus::default() };
    let connections = node.transport.connections().into_iter();
    let plain = connections.filter(|connection| !connection.is_encrypted).map(|connection| PlainConnection {
        node: connection.peer.node.map(|node| node.0),
        address: connection.address.to_string(),
        dialled: connection.peer.dialled,
    });
    let mode = match mode {
        TlsMode::Accept => "accept",
        TlsMode::Require => "require",
    };
    let first = tls.certificates.first_to_end();
    AccessStatus {
        tls: Some(mode.to_owned()),
        certificate_ends: Some(first.map_or(tls.certificates.own().ends_at, |first| first.ends_at)),
        plain: plain.collect(),
    }
}

/// Returns a problem if the node's certificate ends soon, or if peers refuse it.
pub(super) fn certificate_problem(node: &CoreNode) -> Option<Problem> {
    let role = CertificateRole::Node(node.parts.config.node);
    node.transport.tls()?.certificates.problem(role, Core::current().wall().0 / Nanos::SECOND.0)
}

/// Returns the problems of links that have neither TLS nor the permission to be plain.
pub(super) fn unpermitted_links(node: &CoreNode) -> Vec<Problem> {
    plain_links::problems(&node.parts.config, &node.addresses.borrow(), &node.transport.secrets())
}

/// Remembers the peers that had used TLS before this start, so that the node never dials them without it.
pub(super) async fn remember_tls_peers(root: &Dir, transport: &Transport) {
    if let Some(tls) = transport.tls()
        && let Err(error) = load_tls_peers(root, &tls).await
    {
        tracing::warn!(%error, "the list of peers that use TLS cannot be read");
    }
}

/// Reads the file, and remembers its nodes. Text that is no number is skipped: the next change writes the file anew.
async fn load_tls_peers(root: &Dir, tls: &Tls) -> Result<(), Errno> {
    let Some(file) = open_existing(root, TLS_PEERS).await? else { return Ok(()) };
    let text = String::from_utf8_lossy(read_start(&file, TLS_PEERS_BYTES_MAX).await?.filled()).into_owned();
    text.lines().filter_map(|line| line.parse().ok()).for_each(|node| tls.saw(Some(NodeId(node)), None));
    Ok(())
}

/// Stores which peers use TLS, if these are others than the `stored` ones.
pub(super) async fn store_tls_peers(
    node: &CoreNode,
    stored: &mut BTreeSet<NodeId>,
    reporter: &ProblemReporter,
) {
    let Some(nodes) = node.transport.tls().map(|tls| tls.seen_nodes()).filter(|nodes| nodes != stored) else {
        return reporter.clear();
    };
    let text: String = nodes.iter().map(|node| format!("{}\n", node.0)).collect();
    match replace(&node.generation.root, TLS_PEERS, async |_| Ok(text.as_bytes())).await {
        Ok(()) => *stored = nodes,
        Err(error) => reporter.set([Problem::unwritable("the list of peers that use TLS", &error)]),
    }
}

/// Returns the problems of a node that has or had a certificate, and whose traffic is plain all the same. `had_tls`
/// keeps between the calls whether the node has had one.
pub(super) async fn plain_traffic(node: &CoreNode, had_tls: &mut bool) -> Vec<Problem> {
    let problem = |message, remedy| Problem::new(ProblemKind::TlsUnused, message, remedy);
    let has_tls = node.transport.tls().is_some();
    *had_tls |= has_tls || node.parts.secrets.tls().is_some();
    if has_tls {
        let plain = node.transport.connections().into_iter().filter(|connection| !connection.is_encrypted);
        let of_peer =
            problem("traffic with this node is not encrypted", "set `tls` and its certificates there");
        return plain.filter_map(|connection| Some(of_peer.clone().of_node(connection.peer.node?))).collect();
    }
    // The removal of this file is the last step of a deliberate return to plain connections.
    if !*had_tls || node.generation.root.stat_name(TLS_PEERS).await.is_err() {
        return Vec::new();
    }
    vec![problem(
        "traffic is not encrypted any more: the node's new access has no certificate",
        "set `tls` again (`Access::with_tls` in a program), or remove the file `tls-peers` from the data root",
    )]
}
