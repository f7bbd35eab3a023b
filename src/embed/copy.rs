//! Runs `serve` and `pull`.
//!
//! Each function works on the calling thread and on further ones. It returns when the work is done, or when the caller
//! sets `stop`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::{fs, thread};

use crate::flows::pull::digest_directory::{DigestProgress, Scanner};
use crate::flows::pull::endpoint;
use crate::flows::pull::helper_cores::PullCores;
use crate::flows::pull::live_listing::scan_when_asked;
use crate::flows::pull::report::{PullError, PullOutcome, PullProgress, PullRequest};
use crate::flows::pull::run::run;
use crate::flows::pull::serve::{self, ServeError, Serving};
use crate::net::auth::is_remote;
use crate::node::host::capabilities;
use crate::node::host::run_core::{core, drive, until_done};
use crate::node::root::boot_id::boot_id;
use crate::shard::types::access::Access;
use crate::store::blocking::cut_folder::holds_cuts;
use crate::uring::mailbox;

/// Results of scans that wait for the serving core.
const SCANS_MAX: usize = 4;

/// Options of `serve`.
#[derive(Clone, Debug)]
pub struct ServeOptions {
    /// Directory to serve.
    pub dir: PathBuf,
    /// Address to listen on. With port 0, the system chooses the port.
    pub listen: SocketAddr,
    /// File that keeps the digests between starts. It must be outside the directory, where no other user can write.
    /// Without it, no digests are kept.
    pub cache: Option<PathBuf>,
}

/// Digests a directory, then serves it until `stop` is set, with TLS if `access` has certificates. `ready` is called
/// with the address, which has the actual port. Beyond loopback, `access` needs certificates or
/// [the permission](Access::with_plain_beyond_loopback) for plain links.
///
/// Each access from `renewals` replaces the earlier one within a second. Connections that rely on a removed secret or
/// authority end.
///
/// # Errors
/// Reason why nothing is served.
pub fn serve_renewing(
    options: &ServeOptions,
    access: Access,
    renewals: mpsc::Receiver<Access>,
    stop: &AtomicBool,
    tell: &(dyn Fn(DigestProgress) + Sync),
    ready: impl FnOnce(SocketAddr) + 'static,
) -> Result<(), ServeError> {
    serve_boxed(options, access, renewals, stop, tell, Box::new(ready))
}

/// Serves without a generic parameter, which would make each caller's crate compile the whole server again.
fn serve_boxed(
    options: &ServeOptions,
    access: Access,
    renewals: mpsc::Receiver<Access>,
    stop: &AtomicBool,
    tell: &(dyn Fn(DigestProgress) + Sync),
    ready: Box<dyn FnOnce(SocketAddr)>,
) -> Result<(), ServeError> {
    let secrets = access.secrets_without_numbers();
    if !secrets.may_leave_loopback() && !options.listen.ip().to_canonical().is_loopback() {
        return Err(ServeError::Plain { address: options.listen });
    }
    // The scan reports a directory that does not exist.
    let real = fs::canonicalize(&options.dir).unwrap_or_default();
    if let Some(directory) = real.ancestors().find(|directory| holds_cuts(directory)) {
        return Err(ServeError::Cuts { directory: directory.to_owned() });
    }
    // The ring is made first, so that an error does not come only after an hour of digesting.
    let core = core().map_err(|error| ServeError::Ring { why: error.to_string() })?;
    capabilities::tell(&core.probe(), 0, Some(endpoint::CONGESTION));
    let mut scanner = Scanner::new(&options.dir, options.cache.as_deref())?;
    let Some(first) = scanner.scan(&|| stop.load(Ordering::Relaxed), tell)? else { return Ok(()) };
    let (requests, asked) = mpsc::channel();
    let (results, scans) = mailbox(SCANS_MAX);
    let over = AtomicBool::new(false);
    let bytes_done = Arc::new(AtomicU64::new(0));
    let theirs = Arc::clone(&bytes_done);
    let is_over = || over.load(Ordering::Relaxed) || stop.load(Ordering::Relaxed);
    let serving = Serving { first, requests, scans, bytes_done };
    thread::scope(|scope| {
        let is_over = &is_over;
        scope.spawn(move || scan_when_asked(scanner, &asked, &results, &theirs, is_over));
        let done = drive(&core, serve::run(serving, options.listen, secrets, renewals, ready), stop);
        over.store(true, Ordering::Relaxed);
        done.unwrap_or(Ok(()))
    })
}

/// Pulls a served directory, with TLS if `access` has certificates. Beyond loopback, it needs them or
/// [the permission](Access::with_plain_beyond_loopback) for plain links.
///
/// # Errors
/// The reason why the pull failed. The next pull goes on from the chunks that this one verified.
pub fn pull_secured(
    request: PullRequest,
    access: Access,
    stop: &AtomicBool,
    tell: impl Fn(PullProgress) + 'static,
) -> Result<PullOutcome, PullError> {
    pull_boxed(request, access, stop, Rc::new(tell))
}

/// Pulls without a generic parameter, for the same reason as `serve_boxed`.
fn pull_boxed(
    request: PullRequest,
    access: Access,
    stop: &AtomicBool,
    tell: Rc<dyn Fn(PullProgress)>,
) -> Result<PullOutcome, PullError> {
    let secrets = access.secrets_without_numbers();
    let address = request.options.address;
    if !secrets.may_leave_loopback() && is_remote(address.ip()) {
        return Err(PullError::Plain { address });
    }
    let cores = request.options.cores;
    let core = core().map_err(|error| PullError::Ring { why: error.to_string() })?;
    capabilities::tell(&core.probe(), 0, Some(endpoint::CONGESTION));
    let others = Rc::new(PullCores::new(cores, secrets.clone()));
    let pulling = run(request, secrets, boot_id(), Rc::clone(&others), tell);
    let done = until_done(&core, pulling, stop);
    // No core may write any more when the store lets another pull in.
    others.end();
    core.shut_down();
    done.unwrap_or(Err(PullError::Interrupted))
}
