//! The sending end of `ringway serve` and `ringway pull`: digests a directory, then serves it to every peer that has
//! the secret.
//!
//! `serve` writes nothing into the directory. It refuses a file that changed since it was digested, and digests it
//! again.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::mpsc::{Receiver, Sender, TryRecvError};

use super::digest_directory::Scan;
use super::endpoint::SOURCE;
use super::live_listing::{Live, Scanned};
use crate::base::config::Work;
use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::Nanos;
use crate::base::log_target;
use crate::base::problems::{Action, Tools};
use crate::base::stats::TransferStats;
use crate::base::wire::Purpose;
use crate::flows::pull::endpoint;
use crate::net::auth::SecretSet;
use crate::net::transfer::{self, Directory, Holdings, Pacer, ServeLimiter};
use crate::net::transport::Transport;
use crate::shard::types::access::Access;
use crate::uring::{Core, Errno, MailReceiver, Priority, sleep};

/// Served directory, its first scan, and the channels to the thread that scans it again.
pub(crate) struct Serving {
    /// Result of the first scan.
    pub(crate) first: Scan,
    /// Asks the scanning thread for another scan.
    pub(crate) requests: Sender<u64>,
    /// Results of the other scans.
    pub(crate) scans: MailReceiver<Scanned>,
    /// Number of bytes digested by the scan under way.
    pub(crate) bytes_done: Arc<AtomicU64>,
}

/// Time for which an address in use is tried again. The kernel holds the socket of a killed process's ring for some
/// milliseconds.
const LISTEN_WAIT: Nanos = Nanos::SECOND;
/// Pause between two attempts.
const LISTEN_PAUSE: Nanos = Nanos::from_millis(20);
/// Interval between two looks for a renewed access.
const RENEWAL_INTERVAL: Nanos = Nanos::from_millis(500);

/// Reason why a directory is not served.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// The secret is not usable.
    #[error("secret: {why}")]
    Secret {
        /// Explanation, which never has the secret in it.
        why: String,
    },
    /// The directory cannot be read.
    #[error("{why}")]
    Directory {
        /// Explanation.
        why: String,
    },
    /// The address cannot be listened on.
    #[error("cannot listen on {address}: {why}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// Explanation.
        why: String,
    },
    /// The address is beyond loopback, and the access has neither TLS nor the permission for plain links.
    #[error("{address} is beyond loopback, and files would cross the network unencrypted")]
    Plain {
        /// The address.
        address: SocketAddr,
    },
    /// The directory is an engine's, whose files change together. A pull would take them from several states.
    #[error(
        "{} is replicated as cuts, and a copy file by file may not open; make a backup with {}, and restore it to a \
         folder",
        directory.display(),
        Action::CreateBackup.or_call().text(Tools::Commands)
    )]
    Cuts {
        /// The shard's directory.
        directory: PathBuf,
    },
    /// The kernel refuses an io_uring.
    #[error("{why}")]
    Ring {
        /// Explanation, and what to change.
        why: String,
    },
}

impl Classified for ServeError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Plain { .. } => ErrorKind::InvalidInput,
            Self::Secret { .. } => ErrorKind::Config,
            Self::Cuts { .. } => ErrorKind::Conflict,
            Self::Directory { .. } | Self::Listen { .. } | Self::Ring { .. } => ErrorKind::Other,
        }
    }
}

convertible!(ServeError);

/// Serves on the current core until the task is aborted. `ready` is called with the address, its port resolved.
pub(crate) async fn run(
    serving: Serving,
    listen: SocketAddr,
    secrets: SecretSet,
    renewals: Receiver<Access>,
    ready: impl FnOnce(SocketAddr),
) -> Result<(), ServeError> {
    let Serving { first, requests, scans, bytes_done } = serving;
    let root = first.open_root().await.map_err(|why| ServeError::Directory { why })?;
    let directory = Rc::new(Directory::new(root, true, first.files));
    let live = Live::new(&directory, first.catalog, requests, bytes_done);
    drop(Core::current().spawn(Priority::Bulk, Rc::clone(&live).take_scans(scans)));
    drop(Core::current().spawn(Priority::Bulk, Rc::clone(&live).heed_stale()));
    let holdings = Holdings::Directory(directory);
    let stats = Rc::new(TransferStats::default());
    let transport = endpoint::transport(secrets, Some(SOURCE));
    drop(Core::current().spawn(Priority::Bulk, renew(transport.clone(), renewals)));
    let mut incoming = transport.incoming();
    let address = listen_soon(&transport, listen)
        .await
        .map_err(|error| ServeError::Listen { address: listen, why: error.to_string() })?;
    ready(address);
    let core = Core::current();
    let serve_limiter = Rc::<ServeLimiter>::default();
    while let Some(next) = incoming.receive().await {
        if next.purpose != Purpose::Transfer {
            tracing::warn!(
                target: log_target::COPY,
                purpose = %next.purpose,
                "a peer opened a stream of a kind that is not served"
            );
            continue;
        }
        let holdings = holdings.clone();
        let pages = Some(live.pages());
        let pace = Pacer::default().of(Work::Live);
        let serving =
            transfer::serve(next.stream, holdings, pages, Rc::clone(&serve_limiter), pace, Rc::clone(&stats));
        drop(core.spawn(Priority::Bulk, serving));
    }
    Ok(())
}

/// Takes up each renewed access, until the sender is dropped.
async fn renew(transport: Transport, renewals: Receiver<Access>) {
    loop {
        match renewals.try_recv() {
            Ok(access) => transport.replace_secrets(&access.secrets_without_numbers()),
            Err(TryRecvError::Empty) => sleep(RENEWAL_INTERVAL).await,
            Err(TryRecvError::Disconnected) => return,
        }
    }
}

/// Listens on an address. An address in use is tried again for `LISTEN_WAIT`.
async fn listen_soon(transport: &Transport, address: SocketAddr) -> Result<SocketAddr, Errno> {
    let until = Core::current().now().plus(LISTEN_WAIT);
    loop {
        match transport.listen(address).await {
            Err(Errno::ADDRESS_IN_USE) if Core::current().now() < until => sleep(LISTEN_PAUSE).await,
            done => return done,
        }
    }
}
