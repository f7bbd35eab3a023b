//! Listener of the admin endpoint. HTTP is hyper's, on a runtime of its own, so it answers while S3 is overloaded.
//!
//! Each connection has one request, whose handler gets a thread. Every resource that a client can use has a limit:
//! bytes, threads and time.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{Either, join, select};
use rustls::ServerConfig;
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::connection::{Connection, Handler};
use super::connection_table::Table;
use super::document::Answer;
use super::request::Request;
use crate::base::job::Job;
use crate::s3::runtime::start_runtime;
use crate::uring::block_on;

/// Maximum number of connections that are served.
const CONNECTIONS_MAX: u32 = 64;
/// Maximum number of further connections that are accepted only to be refused. With TLS, a refusal needs a handshake.
const REFUSED_MAX: u32 = 8;
/// Threads that move and encrypt bytes. Handlers do not run on them.
const WORKERS: usize = 2;
/// Back-off after a failed `accept`. The likely reason is a lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(10);

/// Running server. Dropping it closes the connections that still send their request, and waits for those that are being
/// answered.
pub struct Server {
    address: SocketAddr,
    stop: Arc<Notify>,
    accepting: JoinHandle<()>,
    _runtime: Job,
}

impl Server {
    /// Starts a server that answers by `serve` until it is dropped.
    ///
    /// A request must name the host as an IP address, as `localhost`, or by one of `names`.
    ///
    /// Each connection uses the TLS settings that `tls` returns, if there are any.
    pub fn start(
        address: SocketAddr,
        names: Vec<String>,
        tls: impl Fn() -> Option<Arc<ServerConfig>> + Send + Sync + 'static,
        serve: impl Fn(&mut Request) -> Answer + Send + Sync + 'static,
    ) -> io::Result<Self> {
        let listener = std::net::TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        let (job, runtime) = start_runtime("ringway-admin", WORKERS)?;
        let _entered = runtime.enter();
        let listener = TcpListener::from_std(listener)?;
        let stop = Arc::new(Notify::new());
        let handler = Arc::new(Handler { names, serve: Box::new(serve) });
        let accepting = runtime.spawn(accept_until(Arc::clone(&stop), listener, tls, handler));
        Ok(Self { address, stop, accepting, _runtime: job })
    }

    /// Returns the address that the server listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop.notify_one();
        // The caller may be a task of another runtime, in which tokio refuses to wait, and may have no budget left.
        if let Err(error) = block_on(tokio::task::unconstrained(&mut self.accepting)) {
            tracing::error!(%error, "the admin endpoint had ended before its node");
        }
    }
}

async fn accept_until(
    stop: Arc<Notify>,
    listener: TcpListener,
    tls: impl Fn() -> Option<Arc<ServerConfig>>,
    handler: Arc<Handler>,
) {
    let mut served = Table::new(CONNECTIONS_MAX);
    let mut refused = Table::new(REFUSED_MAX);
    while let Either::Right((accepted, _)) = select(pin!(stop.notified()), pin!(listener.accept())).await {
        let Ok((socket, peer)) = accepted.inspect_err(|error| tracing::debug!(%error, "accept has failed"))
        else {
            sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        let (permit, handler) = match served.admit().await {
            Some(permit) => (Some(permit), Some(Arc::clone(&handler))),
            None => (refused.admit().await, None),
        };
        if let Some(permit) = permit {
            tokio::spawn(Connection::new(peer, handler, permit).run(socket, tls()));
        }
    }
    drop(listener);
    join(served.stop(), refused.stop()).await;
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;
