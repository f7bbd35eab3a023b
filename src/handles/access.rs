//! Calls that change the secrets, certificates and time limits of a running node.

use super::engine::Engine;
use crate::config::ConnectionTimeouts;
use crate::node::state::request::{AccessRequest, Request, ask};
use crate::types::access::{Access, AccessStatus};
use crate::types::reply::NoAnswer;

impl Engine {
    /// Replaces the node's secrets and certificates. Connections that rely on a removed secret or authority end, and so
    /// do plain connections if TLS is required from now on. They are dialled again at once.
    ///
    /// An access without [`Access::with_tls`] switches TLS off. A node that has used TLS reports that as a problem.
    ///
    /// # Errors
    /// The node has stopped, or is busy. A part of its cores may have the new access then.
    pub async fn set_access(&self, access: Access) -> Result<(), NoAnswer> {
        let secrets = access.secrets();
        self.duties().set_secrets(&secrets);
        let set = |replier| Request::Access(AccessRequest::Set(secrets.clone(), replier));
        let asked: Vec<_> = self.cores().iter().map(|core| ask(core, set)).collect();
        for reply in asked {
            reply.await?;
        }
        Ok(())
    }

    /// Replaces the time limits of the node's connections. Values that are out of their range are refused by
    /// [`ConnectionTimeouts::out_of_range`], which the caller asks before.
    ///
    /// # Errors
    /// The node has stopped, or is busy.
    pub async fn set_connection_timeouts(&self, timeouts: ConnectionTimeouts) -> Result<(), NoAnswer> {
        let set = |replier| Request::Access(AccessRequest::Timeouts(timeouts, replier));
        let asked: Vec<_> = self.cores().iter().map(|core| ask(core, set)).collect();
        for reply in asked {
            reply.await?;
        }
        Ok(())
    }

    /// Returns whether the node requires TLS, when its certificate ends, and which connections are plain.
    ///
    /// # Errors
    /// The node has stopped, or is busy.
    pub async fn access_status(&self) -> Result<AccessStatus, NoAnswer> {
        let status = |replier| Request::Access(AccessRequest::Status(replier));
        let asked: Vec<_> = self.cores().iter().map(|core| ask(core, status)).collect();
        let mut all = AccessStatus::default();
        for reply in asked {
            let AccessStatus { tls, certificate_ends, plain } = reply.await?;
            (all.tls, all.certificate_ends) = (tls, certificate_ends);
            all.plain.extend(plain);
        }
        all.plain.sort();
        Ok(all)
    }
}
