//! Thread that owns the parts of a node, from their start to their shutdown.
//!
//! The caller's thread would not do. It may belong to a runtime, in which the runtimes of the endpoints can be neither
//! entered nor dropped. And the node's threads inherit their signal mask from the thread that starts them.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures_util::future::{Either, select};

use super::ending::Ending;
use super::options::{Founder, Options};
use super::reload::Running;
use super::{founding, shutdown, start};
use crate::base::error::{Error, ErrorKind};
use crate::base::ids::ShardId;
use crate::base::job::Job;
use crate::base::log_target;
use crate::base::problems::Tools;
use crate::daemon::access::credentials::{self, ReadAccess};
use crate::daemon::admin::access::AdminAccess;
use crate::daemon::admin::elsewhere;
use crate::daemon::admin::endpoint::Admin;
use crate::daemon::config::load::Loaded;
use crate::daemon::cuts::{self, run_keeper, runners, stopping};
use crate::daemon::host::Executors;
use crate::daemon::{buckets, keys, names, open_files, root_disk, serving, watch};
use crate::embed::builder::Builder;
use crate::handles::engine::Engine;
use crate::node::root::permit::Permit;
use crate::s3;
use crate::shard::types::recovery::LeftBehind;
use crate::shard::types::reply::{NoAnswer, Reply};
use crate::uring::{block_broken_pipe, block_on};

/// Handles of a node that has started.
pub(super) struct Started {
    pub(super) engine: Engine,
    pub(super) running: Weak<Running>,
    pub(super) ending: Arc<Ending>,
    pub(super) admin: Option<SocketAddr>,
    pub(super) s3: Option<SocketAddr>,
}

/// Parts of an open node. Dropping the value stops them in order, also after a start that has failed halfway.
struct Parts {
    engine: Engine,
    executors: Option<Executors>,
    ending: Arc<Ending>,
    running: Option<Arc<Running>>,
    renewal: Option<Job>,
    keepers: Option<cuts::Keepers>,
    runs: Option<Job>,
    jobs: Vec<Job>,
    admin: Option<Admin>,
}

/// Starts a node, reports its handles, and shuts it down when `stop` ends.
pub(super) fn run(options: Options, report: &SyncSender<Started>, stop: Reply<()>) -> Result<(), Error> {
    // The endpoints write to sockets by writev(2), and a program in C dies of its signal.
    block_broken_pipe();
    let has_engine = options.has_engine;
    let on_progress = options.on_shutdown_progress;
    let (mut parts, left_behind) = Parts::start(options)?;
    let _caller_waits = report.send(parts.handles());
    if let Either::Left((end, stop)) = block_on(select(left_behind, stop)) {
        parts.ending.set(end.map_err(Error::from));
        let _dropped = stop.wait();
    }
    let finished = parts.finish(has_engine, on_progress);
    parts.stop().and(finished)
}

impl Parts {
    /// Starts a node. Returns also the reply that tells of a recovery without it.
    fn start(options: Options) -> Result<(Self, Reply<LeftBehind>), Error> {
        let Options { config, founder, host, adjust, mut keep_waiting, set_levels, has_engine, .. } = options;
        let loaded = start::wait_for_config(&config, &mut keep_waiting)?;
        let host = start::choose_host(host, &loaded)?;
        open_files::check(&loaded.node);
        let founds = founds(founder, &loaded);
        set_levels.iter().try_for_each(|set| set(loaded.changeable.log.as_deref()))?;
        let read = credentials::read(&loaded)?;
        root_disk::check_node(&config, &loaded.node).map_err(|why| Error::new(ErrorKind::Config, why))?;
        let builder = adjust(builder(&config, &loaded, &read, has_engine));
        let (engine, executors) =
            start::outwait_older_members(&mut keep_waiting, || host.open(builder.clone()))?;
        // No client can have filled the node's mailbox yet.
        let left_behind = engine.left_behind();
        let mut parts = Self::new(engine.clone(), executors);
        root_disk::note_node(&config, &loaded.node);
        block_on(engine.admin().set_connection_timeouts(loaded.changeable.timeouts))?;
        let access = Arc::new(AdminAccess::new(read.admin.clone()));
        parts.jobs.push(serving::start(&engine)?);
        let s3 = read.s3.clone().map(|rules| serve_s3(&engine, rules)).transpose()?;
        let running = Running::new(
            &config,
            engine.clone(),
            Arc::clone(&access),
            s3,
            set_levels,
            loaded.changeable,
            read,
        );
        let running = parts.running.insert(Arc::new(running));
        let reloaded = Arc::downgrade(running);
        access.on_reload(Box::new(move || reloaded.upgrade().ok_or(NoAnswer::Stopped)?.reload()));
        parts.renewal = Some(Arc::clone(running).renew()?);
        parts.jobs.extend(names::follow(engine.clone(), loaded.names)?);
        let tools = Tools::of_node(loaded.admin.is_some());
        parts.jobs.extend(start::compare_copies(engine.clone(), loaded.copies, tools)?);
        parts.jobs.extend(watch::start(&engine, loaded.register)?);
        parts.keepers = Some(cuts::start(&engine, loaded.cuts)?);
        parts.runs = Some(run_keeper::start(&engine, elsewhere::RUNS)?);
        runners::admit(&engine, &loaded.engines);
        parts.jobs.push(elsewhere::serve(engine.clone())?);
        parts.jobs.extend(keys::compare_files(engine.clone())?);
        parts.jobs.push(buckets::expire(engine.clone())?);
        if let Some(address) = loaded.admin {
            let admin = Admin::start(address, loaded.admin_names, engine.clone(), access);
            parts.admin = Some(admin.map_err(|error| not_listening(error, address, "the admin endpoint"))?);
        }
        let permit = Permit::of(&config, &loaded.node.root);
        parts.jobs.push(founding::start(engine, permit, founds, Arc::clone(&parts.ending))?);
        Ok((parts, left_behind))
    }

    fn new(engine: Engine, executors: Executors) -> Self {
        Self {
            engine,
            executors: Some(executors),
            ending: Arc::new(Ending::new()),
            running: None,
            renewal: None,
            keepers: None,
            runs: None,
            jobs: Vec::new(),
            admin: None,
        }
    }

    /// Ends the work for engines and clients, while the node still runs.
    fn finish(&self, has_engine: bool, on_progress: fn(Duration)) -> Result<(), Error> {
        let began = Instant::now();
        let is_planned = self.ending.set(Err(NoAnswer::Stopped.into()));
        serving::begin_stop(&self.engine);
        let finished = stopping::finish(&self.engine, on_progress);
        if is_planned {
            shutdown::drain_clients(&self.engine, self.s3(), has_engine, began);
        }
        finished.map_err(|why| Error::new(ErrorKind::Other, why))
    }

    /// Stops the parts that have started. Fails if an executor has ended before.
    fn stop(&mut self) -> Result<(), Error> {
        self.runs = None;
        self.keepers = None;
        self.renewal = None;
        self.running = None;
        self.jobs.iter().for_each(|job| job.signal().stop());
        // The engine stops next, which ends the calls in which jobs and requests of the admin endpoint still wait.
        // The shutdown has handed over what should go. The lease of a watched directory stays with its engine.
        self.engine.duties().stay_at_stop();
        self.engine.clone().shut_down();
        let hosted = self.executors.take().map_or(Ok(()), Executors::join);
        self.jobs.clear();
        self.admin = None;
        hosted.map_err(|why| Error::new(ErrorKind::Other, why))
    }

    fn handles(&self) -> Started {
        Started {
            engine: self.engine.clone(),
            running: self.running.as_ref().map(Arc::downgrade).unwrap_or_default(),
            ending: Arc::clone(&self.ending),
            admin: self.admin.as_ref().map(Admin::address),
            s3: self.s3().map(s3::Server::address),
        }
    }

    fn s3(&self) -> Option<&s3::Server> {
        self.running.as_ref()?.s3()
    }
}

impl Drop for Parts {
    fn drop(&mut self) {
        let _start_has_failed_first = self.stop();
    }
}

/// Returns whether this node is the founder, and warns of one that is no member.
fn founds(founder: Founder, loaded: &Loaded) -> bool {
    match founder {
        Founder::None => false,
        Founder::ThisNode => true,
        Founder::Numbered(node) => {
            if !loaded.node.members.contains_key(&node) {
                let why = format!("node {node} is not among the members");
                tracing::warn!(target: log_target::LIFECYCLE, "--bootstrap-node has no effect: {why}");
            }
            node == loaded.node.node
        }
    }
}

/// Returns the description of the node.
fn builder(config: &Path, loaded: &Loaded, read: &ReadAccess, has_engine: bool) -> Builder {
    let mut builder = Engine::builder()
        .config(loaded.node.clone())
        .secret(&read.secret)
        .found_by_permit(Permit::of(config, &loaded.node.root))
        .scrub_period(loaded.scrub_period)
        .health_rules(loaded.health)
        .copies(loaded.copies)
        .trash(loaded.trash.clone())
        .watched(loaded.register.iter().map(|watched| ShardId(watched.shard)))
        .cut_shards(loaded.cuts.iter().map(|(shard, _)| ShardId(*shard)))
        .follows_cuts()
        .plain_beyond_loopback(loaded.changeable.plain_beyond_loopback)
        .unstated_links(read.unstated);
    for &(shard, user, group) in &loaded.owners {
        builder = builder.file_owner(shard, user, group);
    }
    if let Some(previous) = &read.previous {
        builder = builder.previous_secret(previous);
    }
    if let Some(tls) = &read.tls {
        builder = builder.tls(tls.files.mode, tls.certificates.clone());
    }
    // An engine of this process may write in every directory, and removes the files there itself.
    if has_engine {
        return builder;
    }
    let builder = builder.formerly_watched(watch::former_shards(&loaded.node, &loaded.register));
    if loaded.register.is_empty() && loaded.cuts.is_empty() { builder.without_engine() } else { builder }
}

fn serve_s3(engine: &Engine, rules: s3::Rules) -> Result<s3::Server, Error> {
    let address = rules.settings.listen;
    rules.settings.flaws.iter().for_each(|flaw| tracing::warn!(target: log_target::LIFECYCLE, "{flaw}"));
    let readiness = s3::Readiness { is_stopping: serving::is_stopping, probe: serving::probe };
    s3::Server::start(engine, rules, readiness, open_files::spare(engine.config()))
        .map_err(|error| not_listening(error, address, "S3"))
}

fn not_listening(error: std::io::Error, address: SocketAddr, endpoint: &str) -> Error {
    Error::from(error).context(format!("cannot listen on {address} for {endpoint}"))
}
