//! Earlier forms of the commands. Each calls the form that takes all options.

use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::mpsc;

use crate::api::engine::commands::{ServeOptions, pull_secured, recover_secured, serve_renewing};
use crate::flows::pull::digest_directory::DigestProgress;
use crate::flows::pull::report::{
    PullError, PullOptions, PullOutcome, PullProgress, PullReport, PullRequest,
};
use crate::flows::pull::serve::ServeError;
use crate::node::offline::generation::recover::{RecoverError, RecoverRequest, Recovery};
use crate::shard::types::access::Access;
use crate::shard::types::error::OpenError;

/// Serves a directory as [`serve_renewing`] does, with a secret that stays.
///
/// # Errors
/// Reason why nothing is served.
#[doc(hidden)]
pub fn serve(
    options: &ServeOptions,
    secret: &str,
    stop: &AtomicBool,
    tell: &(dyn Fn(DigestProgress) + Sync),
    ready: impl FnOnce(SocketAddr) + 'static,
) -> Result<(), ServeError> {
    let access = access(secret).map_err(|why| ServeError::Secret { why })?;
    serve_secured(options, access, stop, tell, ready)
}

/// Serves a directory as [`serve`] does, with TLS if `access` has certificates.
///
/// # Errors
/// Reason why nothing is served.
#[doc(hidden)]
pub fn serve_secured(
    options: &ServeOptions,
    access: Access,
    stop: &AtomicBool,
    tell: &(dyn Fn(DigestProgress) + Sync),
    ready: impl FnOnce(SocketAddr) + 'static,
) -> Result<(), ServeError> {
    serve_renewing(options, access, mpsc::channel().1, stop, tell, ready)
}

/// Pulls a served directory.
///
/// # Errors
/// Reason why the pull failed. The received chunks are kept for the next pull.
#[doc(hidden)]
pub fn pull(
    options: PullOptions,
    secret: &str,
    stop: &AtomicBool,
    tell: impl Fn(PullProgress) + 'static,
) -> Result<PullReport, PullError> {
    pull_with(PullRequest::new(options), secret, stop, tell).map(|outcome| outcome.report)
}

/// Pulls a served directory with all options, as [`pull`] does with some, and returns the whole outcome.
///
/// # Errors
/// The reason why the pull failed. The next pull goes on from the chunks that this one verified.
#[doc(hidden)]
pub fn pull_with(
    request: PullRequest,
    secret: &str,
    stop: &AtomicBool,
    tell: impl Fn(PullProgress) + 'static,
) -> Result<PullOutcome, PullError> {
    pull_secured(request, access(secret).map_err(|why| PullError::Secret { why })?, stop, tell)
}

/// Recovers a cluster as [`recover_secured`] does, without TLS.
#[doc(hidden)]
pub fn recover(request: RecoverRequest, secret: &str) -> Result<Recovery, RecoverError> {
    recover_secured(request, access(secret).map_err(|why| RecoverError::Secret { why })?)
}

fn access(secret: &str) -> Result<Access, String> {
    Access::new(secret, None)
        .map_err(|error| if let OpenError::Secret { why } = error { why } else { error.to_string() })
}
