//! Calls that change the secrets, certificates and time limits of a running node.

use super::admin::EngineAdmin;
use crate::base::config::ConnectionTimeouts;
use crate::node::access::{access_status, set_secrets};
use crate::shard::types::access::{Access, AccessStatus};
use crate::shard::types::reply::NoAnswer;

impl EngineAdmin<'_> {
    /// Replaces the node's secrets and certificates. Connections that rely on a removed secret or authority end, and so
    /// do plain connections if TLS is required from now on. They are dialled again at once.
    ///
    /// An access without [`Access::with_tls`] switches TLS off. A node that has used TLS reports that as a problem.
    /// Its links beyond loopback end, unless it has the permission of [`Access::with_plain_beyond_loopback`].
    ///
    /// # Errors
    /// The node has stopped, or is busy. A part of its cores may have the new access then.
    pub async fn set_access(self, access: Access) -> Result<(), NoAnswer> {
        let secrets = access.secrets();
        self.engine.set_secrets(&secrets);
        self.engine.read_cores(move |node| set_secrets(node, &secrets)).await.map(drop)
    }

    /// Replaces the time limits of the node's connections. Values that are out of their range are refused by
    /// [`ConnectionTimeouts::out_of_range`], which the caller asks before.
    ///
    /// # Errors
    /// The node has stopped, or is busy.
    pub async fn set_connection_timeouts(self, timeouts: ConnectionTimeouts) -> Result<(), NoAnswer> {
        self.engine.read_cores(move |node| node.transport.set_timeouts(&timeouts)).await.map(drop)
    }

    /// Returns whether the node requires TLS, when its certificate ends, and which connections are plain.
    ///
    /// # Errors
    /// The node has stopped, or is busy.
    pub async fn access_status(self) -> Result<AccessStatus, NoAnswer> {
        let mut all = AccessStatus::default();
        for AccessStatus { tls, certificate_ends, plain } in self.engine.read_cores(access_status).await? {
            (all.tls, all.certificate_ends) = (tls, certificate_ends);
            all.plain.extend(plain);
        }
        all.plain.sort();
        Ok(all)
    }
}
