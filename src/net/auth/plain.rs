//! Rule for links without TLS: beyond loopback, they need the user's permission.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Settings that decide whether a link may be plain, beside the mode of TLS.
#[derive(Clone, Debug, Default)]
pub struct PlainRule {
    /// Whether the user permits plain links beyond loopback. `None` keeps the earlier setting, and is no permission.
    pub is_permitted: Option<bool>,
    /// Settings that mean something else from level 20 on.
    pub unstated: UnstatedLinks,
    /// Shared by all clones, because the cores of a node have one root.
    is_kept: Arc<AtomicBool>,
}

/// Settings of a configuration file with which version 0.1.19 has sent files in plain, without a permission.
#[derive(Clone, Copy, Debug, Default)]
pub struct UnstatedLinks {
    /// Whether the file names certificates, and no mode of TLS.
    pub implies_tls: bool,
    /// Whether other nodes pass requests of S3 on to this one by plain HTTP beyond loopback.
    pub has_plain_url: bool,
}

impl PlainRule {
    /// Sets whether the node keeps the plain links of a root of level 19, for all clones.
    pub(crate) fn keep(&self, is_kept: bool) {
        self.is_kept.store(is_kept, Ordering::Relaxed);
    }

    /// Continues with the earlier rule's root, and with its permission unless this rule decides that.
    pub(super) fn remember(&mut self, earlier: &Self) {
        self.is_permitted = self.is_permitted.or(earlier.is_permitted);
        self.is_kept = Arc::clone(&earlier.is_kept);
    }

    /// Returns whether the node keeps the plain links of a root of level 19.
    pub(crate) fn is_kept(&self) -> bool {
        self.is_kept.load(Ordering::Relaxed)
    }

    /// Returns whether certificates are used only towards peers that speak TLS, since older peers ignore theirs.
    pub(crate) fn is_trying_tls(&self) -> bool {
        self.unstated.implies_tls && self.is_kept()
    }
}

/// Returns whether a connection with this address leaves the machine. The kernel connects an unspecified address to
/// loopback.
pub(crate) fn is_remote(peer: IpAddr) -> bool {
    let peer = peer.to_canonical();
    !peer.is_loopback() && !peer.is_unspecified()
}
