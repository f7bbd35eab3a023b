//! The call that starts a node from its configuration file, and the value that keeps the node running.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::{fmt, panic};

use super::lifecycle::{self, Started};
use super::options::Options;
use crate::base::error::Error;
use crate::base::ids::ShardId;
use crate::base::log_target;
use crate::daemon::admin::access::ReloadReport;
use crate::handles::engine::Engine;
use crate::handles::shard::Shard;
use crate::shard::types::error::NoSuchShard;
use crate::shard::types::recovery::LeftBehind;
use crate::shard::types::reply::{NoAnswer, Replier, Reply, reply};

/// Node that runs from its configuration file, with the admin endpoint, the status page, the metrics and S3. Every
/// command of `ringway` works against it.
///
/// Dropping the value [shuts the node down](Self::shut_down), also if clones of its [`Engine`] remain.
#[must_use = "dropping the value shuts the node down"]
pub struct Node {
    started: Started,
    owner: Option<Owner>,
}

/// Thread that owns the node's parts. It shuts them down when `stop` is dropped.
struct Owner {
    thread: JoinHandle<Result<(), Error>>,
    stop: Replier<Result<(), NoAnswer>>,
}

/// Starts the node of a configuration file, as `ringway node --config` does. The call blocks until the node listens,
/// and waits for no majority: [`Engine::ready`] does that, and founds a new cluster.
///
/// The call changes nothing in the process, such as signals, limits or the subscriber of the log.
/// [`Options`] has further settings.
///
/// ```no_run
/// let node = ringway::start("node.toml")?;
/// node.engine().ready(std::time::Duration::from_secs(60)).wait()?;
/// node.shard(ringway::ShardId(0))?.put("tables/17.sst", "a table").wait()?;
/// node.shut_down()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
/// The configuration, a file that it names, the data root or a port cannot be used. Nothing runs then.
pub fn start(config: impl AsRef<Path>) -> Result<Node, Error> {
    Options::new(config.as_ref()).start()
}

impl Options {
    /// Starts the node, as [`start`] does.
    ///
    /// # Errors
    /// Those of that call.
    pub fn start(self) -> Result<Node, Error> {
        let (report, reported) = mpsc::sync_channel(1);
        let (stop, stopped) = reply();
        let thread = thread::Builder::new().name("ringway-node".to_owned());
        let thread = thread.spawn(move || lifecycle::run(self, &report, stopped))?;
        match reported.recv() {
            Ok(started) => Ok(Node { started, owner: Some(Owner { thread, stop }) }),
            Err(_) => Err(join(thread).expect_err("only a failed start ends without a report")),
        }
    }
}

impl Node {
    /// Reads the configuration and all files that it names again, as `ringway reload` does. The call blocks. Renewed
    /// certificates and access keys need no reload.
    ///
    /// # Errors
    /// The configuration or a file cannot be used. Nothing has changed then.
    pub fn reload(&self) -> Result<ReloadReport, Error> {
        self.started.running.upgrade().ok_or(NoAnswer::Stopped)?.reload()
    }

    /// Shuts the node down in order, and blocks until its threads have ended and its ports are closed.
    ///
    /// 1. The node fails the probes of load balancers, and waits for the last cut of each directory that it writes.
    /// 2. It hands its automatic leases and the groups that it leads over to other members.
    /// 3. It serves until the balancers and the clients of S3 have left, for a minute at most.
    ///
    /// # Errors
    /// The last commits of a directory may be on this node only, or the executor of a core has failed. The node has
    /// stopped all the same.
    pub fn shut_down(mut self) -> Result<(), Error> {
        self.stop()
    }

    /// Returns the handle of the node's cluster and shards.
    #[must_use]
    pub fn engine(&self) -> &Engine {
        &self.started.engine
    }

    /// Returns a shard of the node.
    ///
    /// # Errors
    /// The cluster has no shard with this number.
    pub fn shard(&self, id: ShardId) -> Result<Shard, NoSuchShard> {
        self.engine().shard(id)
    }

    /// Returns the address at which the node listens for other nodes.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.engine().address()
    }

    /// Returns the address of the admin endpoint, the page and the metrics, if the file has the key `admin`.
    #[must_use]
    pub fn admin_address(&self) -> Option<SocketAddr> {
        self.started.admin
    }

    /// Returns the address of the endpoint for S3, if the file has the section `[s3]`.
    #[must_use]
    pub fn s3_address(&self) -> Option<SocketAddr> {
        self.started.s3
    }

    /// Waits until the node cannot go on, which a healthy node never reaches. The reply does not keep the node running.
    ///
    /// A node that learns that the cluster was recovered without it stops serving. Shut it down and start it again: it
    /// then joins the cluster. The engine has to read its state anew, because a recovery may have lost changes.
    ///
    /// # Errors
    /// The [founding](Options::bootstrap) has failed, or the node has stopped.
    pub fn ended(&self) -> Reply<LeftBehind, Error> {
        self.started.ending.subscribe()
    }

    fn stop(&mut self) -> Result<(), Error> {
        let Some(Owner { thread, stop }) = self.owner.take() else { return Ok(()) };
        drop(stop);
        join(thread)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.stop().unwrap_or_else(|error| tracing::error!(target: log_target::LIFECYCLE, "{error}"));
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Node({} on {})", self.engine().config().node, self.address())
    }
}

fn join(thread: JoinHandle<Result<(), Error>>) -> Result<(), Error> {
    thread.join().unwrap_or_else(|reason| panic::resume_unwind(reason))
}
