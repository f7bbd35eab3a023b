//! `ringway node`: the library's node, with signals and the messages to systemd.

use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use clap::Args;
use futures_util::FutureExt;
use ringway::admin::node::{Host, Options};
use ringway::{Engine, Error, ErrorKind, NoAnswer, NodeId};
use serde::Serialize;

use super::{start, systemd};
use crate::cli::process::exit::Failure;
use crate::cli::process::log;
use crate::cli::process::output::{Output, announce};
use crate::cli::process::stop::{pause, reload_signal, stop_signal};

/// Longest interval between two checks whether the node has to stop. A signal ends it early.
const STOP_INTERVAL: Duration = Duration::from_millis(250);

/// `ringway node`.
#[derive(Args, Debug)]
pub(crate) struct Node {
    /// Configuration file of the node (TOML).
    #[arg(long)]
    pub(crate) config: PathBuf,
    /// Executor of the node's cores; overrides `cores.host` of the configuration.
    #[arg(long, value_enum)]
    pub(crate) host: Option<Host>,
    /// Found the cluster: once, on one node, while all first members run. An existing cluster is left as it is.
    /// The only first member spends its permit for that; see `ringway config permit`.
    #[arg(long)]
    pub(crate) bootstrap: bool,
    /// Found the cluster if this node has this number. All nodes can then have the same command line.
    #[arg(long, value_name = "NODE", conflicts_with = "bootstrap")]
    pub(crate) bootstrap_node: Option<u64>,
    /// Stop when standard input ends, so that the node does not outlive the process that started it.
    #[arg(long, hide = true)]
    pub(crate) stop_with_stdin: bool,
}

#[derive(Serialize)]
struct Ready {
    node: u64,
    listening: String,
    admin: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    s3: Option<String>,
}

/// End of a node's run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    /// The node was told to stop.
    Stopped,
    /// The cluster was recovered without the node. Its next start joins the cluster.
    LeftBehind,
    /// The caller wants to run the node with another configuration.
    Replaced,
}

/// Function that is called often while the node runs. The node ends when it returns true.
pub(super) type IsReplaced<'a> = &'a mut dyn FnMut(&Engine) -> Result<bool, Failure>;

/// Runs the node until it is told to stop.
pub(crate) fn run(args: &Node, output: Output) -> Result<(), Failure> {
    let stop = stop_signal()?;
    if args.stop_with_stdin {
        stop_with_stdin(Arc::clone(&stop))?;
    }
    run_until(args, output, &stop, &mut |_| Ok(false)).map(drop)
}

/// Runs the node until it is told to stop, or is replaced. Returns whether it is replaced.
pub(super) fn run_until(
    args: &Node,
    output: Output,
    stop: &Arc<AtomicBool>,
    is_replaced: IsReplaced<'_>,
) -> Result<bool, Failure> {
    let mut is_first = true;
    loop {
        let start = |keep_waiting| options(args, is_first).keep_waiting(keep_waiting).start();
        let Some(node) = start::until_stopped(stop, start)? else { return Ok(false) };
        if is_first {
            tell(&node, output);
        }
        systemd::opened(node.engine())?;
        let ended = work(&node, stop, is_replaced);
        if matches!(ended, Ok(End::Stopped) | Err(_)) {
            systemd::stopping();
        }
        let finished = node.shut_down();
        systemd::closed();
        match outcome(ended, finished)? {
            End::LeftBehind => is_first = false,
            ended @ (End::Stopped | End::Replaced) => return Ok(ended == End::Replaced),
        }
    }
}

/// Returns the options of a start. Only the first one of a process may found a cluster.
fn options(args: &Node, is_first: bool) -> Options {
    let mut options = Options::new(&args.config)
        .without_own_engine()
        .on_shutdown_progress(systemd::goes_on)
        .log_levels(|levels| log::set(levels).map_err(|why| Error::new(ErrorKind::Config, why)));
    if let Some(host) = args.host {
        options = options.host(host);
    }
    match args.bootstrap_node {
        Some(node) if is_first => options.bootstrap_node(NodeId(node)),
        None if is_first && args.bootstrap => options.bootstrap(),
        Some(_) | None => options,
    }
}

/// Prints the addresses of the node.
fn tell(node: &ringway::Node, output: Output) {
    let ready = Ready {
        node: node.engine().config().node.0,
        listening: node.address().to_string(),
        admin: node.admin_address().map(|address| address.to_string()),
        s3: node.s3_address().map(|address| address.to_string()),
    };
    let admin = ready.admin.as_ref().map(|admin| format!(", admin on {admin}")).unwrap_or_default();
    let s3 = ready.s3.as_ref().map(|s3| format!(", S3 on {s3}")).unwrap_or_default();
    let line = format!("node {} listens on {}{admin}{s3}", ready.node, ready.listening);
    announce(output, &ready, &line);
}

/// Waits until the node must end, as it must when the founding fails.
fn work(node: &ringway::Node, stop: &AtomicBool, is_replaced: IsReplaced<'_>) -> Result<End, Failure> {
    let reload = reload_signal()?;
    let log_problem = node.engine().problem_reporter();
    while !stop.load(Ordering::Relaxed) {
        match node.ended().now_or_never() {
            Some(Ok(_)) => return Ok(End::LeftBehind),
            // An executor has ended, and the shutdown tells why.
            Some(Err(error)) if error.downcast_ref::<NoAnswer>().is_some() => break,
            Some(Err(error)) => return Err(error.into()),
            None => {}
        }
        if is_replaced(node.engine())? {
            return Ok(End::Replaced);
        }
        if reload.swap(false, Ordering::Relaxed)
            && let Err(why) = node.reload()
        {
            tracing::error!("the configuration was not read again, and nothing was changed: {why}");
        }
        log_problem.set(log::problem());
        // The allocator returns freed memory when more is freed, which an idle node does not do.
        mimalloc::collect(false);
        pause(STOP_INTERVAL);
    }
    Ok(End::Stopped)
}

/// Returns the end of a run. A last cut that is missing fails only a planned stop.
fn outcome(ended: Result<End, Failure>, finished: Result<(), Error>) -> Result<End, Failure> {
    match (ended, finished) {
        (Ok(End::Stopped), Err(error)) => Err(error.into()),
        (ended, finished) => {
            finished.unwrap_or_else(|error| tracing::warn!("{error}"));
            ended
        }
    }
}

/// Sets `stop` when standard input ends.
fn stop_with_stdin(stop: Arc<AtomicBool>) -> io::Result<()> {
    let watch = move || {
        let mut sink = [0; 64];
        // An error has the same meaning as the end of the input: the parent process is gone.
        while io::stdin().read(&mut sink).is_ok_and(|count| count > 0) {}
        stop.store(true, Ordering::Relaxed);
    };
    thread::Builder::new().name("ringway-stdin".to_owned()).spawn(watch).map(drop)
}
