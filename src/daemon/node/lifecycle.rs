//! `ringway node`: runs one node as a process.

use std::io::{self, Read};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use clap::Args;
use ringway::internal::Permit;
use ringway::{Builder, Engine, NodeId, OpenError, ShardId, block_on};
use serde::Serialize;

use super::reload::Running;
use super::{farewell, founding, start, systemd};
use crate::cli::access::credentials::{self, ReadAccess};
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::output::{Output, announce};
use crate::cli::process::stop::{pause, reload_signal, stop_signal};
use crate::cli::process::{log, open_files};
use crate::daemon::cuts::{self, run_keeper, runners, stopping};
use crate::daemon::{
    Admin, AdminAccess, Executors, Host, Loaded, buckets, elsewhere, keys, names, root_disk, serving, watch,
};
use crate::s3;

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
    stop: &AtomicBool,
    is_replaced: IsReplaced<'_>,
) -> Result<bool, Failure> {
    let mut is_first = true;
    loop {
        let Some(loaded) = start::load(&args.config, stop)? else {
            return Ok(false);
        };
        match run_once(args, loaded, output, stop, is_replaced, is_first)? {
            End::LeftBehind => is_first = false,
            ended @ (End::Stopped | End::Replaced) => return Ok(ended == End::Replaced),
        }
    }
}

fn run_once(
    args: &Node,
    loaded: Loaded,
    output: Output,
    stop: &AtomicBool,
    is_replaced: IsReplaced<'_>,
    is_first: bool,
) -> Result<End, Failure> {
    let host = start::host(args.host, &loaded)?;
    open_files::check(&loaded.node);
    if let Some(founder) =
        args.bootstrap_node.filter(|node| !loaded.node.members.contains_key(&NodeId(*node)))
    {
        tracing::warn!("--bootstrap-node has no effect: node {founder} is not among the members");
    }
    log::set(loaded.changeable.log.as_deref()).map_err(|why| Failure::new(Exit::Config, why))?;
    let read = credentials::read(&loaded)?;
    let node = loaded.node.node.0;
    let Some((engine, executors)) = open(host, &args.config, &loaded, &read, stop)? else {
        return Ok(End::Stopped);
    };
    let timeouts = loaded.changeable.timeouts;
    block_on(engine.admin().set_connection_timeouts(timeouts)).map_err(Failure::failed)?;
    let rules = Arc::new(AdminAccess::new(read.admin.clone()));
    let mut jobs = vec![serving::start(&engine)?];
    let s3 = read.s3.clone().map(|rules| serve_s3(&engine, rules)).transpose()?;
    let s3_address = s3.as_ref().map(|server| server.address().to_string());
    let running = Running::new(&args.config, engine.clone(), Arc::clone(&rules), s3, loaded.changeable, read);
    let running = Arc::new(running);
    rules.on_reload({
        let running = Arc::downgrade(&running);
        Box::new(move || running.upgrade().ok_or("the node is stopping")?.reload())
    });
    jobs.extend(names::follow(engine.clone(), loaded.names)?);
    start::compare_copies(engine.clone(), loaded.copies)?;
    jobs.extend(watch::start(&engine, loaded.register)?);
    let keepers = cuts::start(&engine, loaded.cuts)?;
    let runs = run_keeper::start(&engine, elsewhere::RUNS)?;
    runners::admit(&engine, &loaded.engines);
    elsewhere::serve(engine.clone())?;
    jobs.extend(keys::compare_files(engine.clone())?);
    jobs.push(buckets::expire(engine.clone())?);
    let names = loaded.admin_names;
    let admin = loaded.admin.map(|address| serve_admin(address, names, &engine, &rules)).transpose()?;
    let ready = Ready {
        node,
        listening: engine.address().to_string(),
        admin: admin.as_ref().map(|admin| admin.address().to_string()),
        s3: s3_address,
    };
    if is_first {
        tell(&ready, output);
    }
    systemd::opened(&engine)?;
    let founds = args.bootstrap || args.bootstrap_node == Some(node);
    let permit = Permit::of(&args.config, &loaded.node.root);
    let founding = founding::begin(engine.clone(), permit, founds && is_first)?;
    let ended = work(&running, &executors, founding, stop, is_replaced);
    let finished = finish(&running, ended.as_ref().ok().copied());
    drop(runs);
    drop(keepers);
    drop(running);
    jobs.iter().for_each(|job| job.signal().stop());
    // The engine stops first, so that the admin endpoint can answer the requests that still wait for it.
    engine.shut_down();
    let hosted = executors.join().map_err(Failure::failed);
    // The stop of the engine has ended the calls in which these jobs may wait.
    drop(jobs);
    drop(admin);
    systemd::closed();
    outcome(ended.and_then(|ended| hosted.map(|()| ended)), finished)
}

/// Opens the node, unless that would create a root in place of one whose disk is not mounted. Returns `None` if the
/// node is told to stop first.
fn open(
    host: Host,
    config: &Path,
    loaded: &Loaded,
    read: &ReadAccess,
    stop: &AtomicBool,
) -> Result<Option<(Engine, Executors)>, Failure> {
    root_disk::check_node(config, &loaded.node).map_err(|why| Failure::new(Exit::Config, why))?;
    let builder = builder(loaded, read).found_by_permit(Permit::of(config, &loaded.node.root));
    let opened = start::outwait_older_members(stop, || host.open(builder.clone())).map_err(open_failure)?;
    Ok(opened.inspect(|_| root_disk::note_node(config, &loaded.node)))
}

/// Ends the work for engines and clients, while the node still runs. `end` is `None` after a failure.
fn finish(running: &Running, end: Option<End>) -> Result<(), Failure> {
    let began = Instant::now();
    serving::begin_stop(running.engine());
    if matches!(end, Some(End::Stopped) | None) {
        systemd::stopping();
    }
    let finished = stopping::finish(running.engine(), systemd::goes_on).map_err(Failure::failed);
    if end == Some(End::Stopped) {
        farewell::see_clients_off(running.engine(), running.s3(), began);
    }
    finished
}

/// Returns the end of a run. A last cut that is missing fails only a planned stop.
fn outcome(ended: Result<End, Failure>, finished: Result<(), Failure>) -> Result<End, Failure> {
    match (ended, finished) {
        (Ok(End::Stopped), Err(failure)) => Err(failure),
        (ended, finished) => {
            finished.unwrap_or_else(|failure| tracing::warn!("{}", failure.message));
            ended
        }
    }
}

/// Prints the addresses of the node.
fn tell(ready: &Ready, output: Output) {
    let admin = ready.admin.as_ref().map(|admin| format!(", admin on {admin}")).unwrap_or_default();
    let s3 = ready.s3.as_ref().map(|s3| format!(", S3 on {s3}")).unwrap_or_default();
    let line = format!("node {} listens on {}{admin}{s3}", ready.node, ready.listening);
    announce(output, ready, &line);
}

/// Returns the description of the node.
fn builder(loaded: &Loaded, read: &ReadAccess) -> Builder {
    let builder = Engine::builder().config(loaded.node.clone()).secret(&read.secret);
    let builder = loaded
        .owners
        .iter()
        .fold(builder, |builder, &(shard, user, group)| builder.file_owner(shard, user, group));
    let builder = builder.scrub_period(loaded.scrub_period).health_rules(loaded.health).copies(loaded.copies);
    let builder = builder.trash(loaded.trash.clone());
    let watched = loaded.register.iter().map(|watched| ShardId(watched.shard));
    let builder = builder.pin_shards(watched.clone()).watched(watched);
    let builder = builder.cut_shards(loaded.cuts.iter().map(|(shard, _)| ShardId(*shard))).follows_cuts();
    let builder = builder.formerly_watched(watch::former_shards(&loaded.node, &loaded.register));
    let builder =
        if loaded.register.is_empty() && loaded.cuts.is_empty() { builder.without_engine() } else { builder };
    let builder = match &read.previous {
        Some(previous) => builder.previous_secret(previous),
        None => builder,
    };
    let builder =
        builder.plain_beyond_loopback(loaded.changeable.plain_beyond_loopback).unstated_links(read.unstated);
    match &read.tls {
        Some(tls) => builder.tls(tls.files.mode, tls.certificates.clone()),
        None => builder,
    }
}

fn serve_admin(
    address: SocketAddr,
    names: Vec<String>,
    engine: &Engine,
    access: &Arc<AdminAccess>,
) -> Result<Admin, Failure> {
    Admin::start(address, names, engine.clone(), Arc::clone(access)).map_err(|error| {
        Failure::failed(format!("cannot listen on {address} for the admin endpoint: {error}"))
    })
}

fn serve_s3(engine: &Engine, rules: s3::Rules) -> Result<s3::Server, Failure> {
    let address = rules.settings.listen;
    rules.settings.flaws.iter().for_each(|flaw| tracing::warn!("{flaw}"));
    let readiness = s3::Readiness { is_stopping: serving::is_stopping, probe: serving::probe };
    s3::Server::start(engine, rules, readiness, open_files::spare(engine.config()))
        .map_err(|error| Failure::failed(format!("cannot listen on {address} for S3: {error}")))
}

/// Waits until the node must end, as it must when the founding fails.
fn work(
    running: &Running,
    executors: &Executors,
    founding: JoinHandle<Result<(), Failure>>,
    stop: &AtomicBool,
    is_replaced: IsReplaced<'_>,
) -> Result<End, Failure> {
    let engine = running.engine();
    let reload = reload_signal()?;
    let left = engine.left_behind();
    let wait = thread::Builder::new().name("ringway-left".to_owned()).spawn(move || left.wait().is_ok())?;
    let mut left = Some(wait);
    let log_problem = engine.problem_reporter();
    let mut founding = Some(founding);
    while !stop.load(Ordering::Relaxed) && !executors.have_ended() {
        if let Some(done) = founding.take_if(|founding| founding.is_finished()) {
            done.join()
                .map_err(|_| Failure::failed("the thread that founds the cluster has ended badly"))??;
        }
        if let Some(left) = left.take_if(|left| left.is_finished())
            && left.join().unwrap_or(false)
        {
            return Ok(End::LeftBehind);
        }
        if is_replaced(engine)? {
            return Ok(End::Replaced);
        }
        if reload.swap(false, Ordering::Relaxed)
            && let Err(why) = running.reload()
        {
            tracing::error!("the configuration was not read again, and nothing was changed: {why}");
        }
        running.look_at_certificates();
        running.look_at_keys();
        log_problem.set(log::problem());
        // The allocator returns freed memory when more is freed, which an idle node does not do.
        mimalloc::collect(false);
        pause(STOP_INTERVAL);
    }
    Ok(End::Stopped)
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

fn open_failure(error: OpenError) -> Failure {
    let exit = match &error {
        OpenError::Config(_)
        | OpenError::Secret { .. }
        | OpenError::Plain { .. }
        | OpenError::Root { .. } => Exit::Config,
        OpenError::Damaged { .. } => Exit::Damaged,
        OpenError::DiskFull { .. } => Exit::DiskFull,
        OpenError::Core { .. } | OpenError::Listen { .. } | OpenError::Files { .. } | _ => Exit::Failed,
    };
    Failure::new(exit, error)
}
