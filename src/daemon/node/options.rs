//! Settings of a start that the configuration file does not have.

use std::fmt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::base::error::Error;
use crate::base::ids::NodeId;
use crate::daemon::host::Host;
use crate::embed::builder::Builder;

/// Time for which a start waits, unless its caller decides.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// Function that applies the key `log`.
pub(super) type SetLevels = Box<dyn Fn(Option<&str>) -> Result<(), Error> + Send + Sync>;

/// Settings of a [`start`](crate::start) that the configuration file does not have.
///
/// ```no_run
/// use ringway::admin::node::Options;
///
/// let options = Options::new("node.toml").bootstrap();
/// let node = options.builder(|builder| builder.remove_deleted_files(true)).start()?;
/// # Ok::<(), ringway::Error>(())
/// ```
#[must_use = "only `start` starts the node"]
pub struct Options {
    pub(super) config: PathBuf,
    pub(super) founder: Founder,
    pub(super) host: Option<Host>,
    pub(super) adjust: Box<dyn FnOnce(Builder) -> Builder + Send>,
    pub(super) keep_waiting: Box<dyn FnMut(&str) -> bool + Send>,
    pub(super) set_levels: Option<SetLevels>,
    pub(super) has_engine: bool,
    pub(super) on_shutdown_progress: fn(Duration),
}

/// Node that founds the cluster at its start.
#[derive(Clone, Copy, Debug)]
pub(super) enum Founder {
    None,
    ThisNode,
    Numbered(NodeId),
}

impl Options {
    /// Returns the settings with which [`start`](crate::start) starts the node of this configuration file.
    pub fn new(config: impl Into<PathBuf>) -> Self {
        let mut began = None;
        Self {
            config: config.into(),
            founder: Founder::None,
            host: None,
            adjust: Box::new(|builder| builder),
            keep_waiting: Box::new(move |_| began.get_or_insert_with(Instant::now).elapsed() < WAIT_MAX),
            set_levels: None,
            has_engine: true,
            on_shutdown_progress: |_| (),
        }
    }

    /// Founds the cluster in the background, as `ringway node --bootstrap` does. An existing cluster is left as it is,
    /// and the only first member spends its permit. [`Node::ended`](crate::Node::ended) reports a failure.
    pub fn bootstrap(self) -> Self {
        Self { founder: Founder::ThisNode, ..self }
    }

    /// Founds the cluster like [`bootstrap`](Self::bootstrap) if the node has this number.
    pub fn bootstrap_node(self, node: NodeId) -> Self {
        Self { founder: Founder::Numbered(node), ..self }
    }

    /// Sets the executor of the node's cores, in place of the key `cores.host`.
    pub fn host(self, host: Host) -> Self {
        Self { host: Some(host), ..self }
    }

    /// Sets a function that adds the engine's own settings, such as [`Builder::own_data`] and [`Builder::pin_shards`].
    /// The builder has the settings of the file already. Change those in the file, which reloads and commands read.
    pub fn builder(self, adjust: impl FnOnce(Builder) -> Builder + Send + 'static) -> Self {
        Self { adjust: Box::new(adjust), ..self }
    }

    /// Sets a function that decides whether the start waits on. A start waits while the node's own host name does not
    /// resolve, and while an older member keeps its root from being lifted. By default, it gives up after a minute.
    ///
    /// The function gets the reason, twenty times a second. The start fails when it returns false.
    pub fn keep_waiting(self, decide: impl FnMut(&str) -> bool + Send + 'static) -> Self {
        Self { keep_waiting: Box::new(decide), ..self }
    }

    /// Sets a function that applies the key `log` to the program's subscriber. It gets the value at the start and at
    /// each reload, or `None` if the file has none. Its error refuses that start or reload.
    ///
    /// Without such a function, the node reports the key as a problem.
    pub fn log_levels(self, set: impl Fn(Option<&str>) -> Result<(), Error> + Send + Sync + 'static) -> Self {
        Self { set_levels: Some(Box::new(set)), ..self }
    }

    /// Tells that this process has no storage engine. Only the sections `register` may then stand for one.
    #[doc(hidden)]
    pub fn without_own_engine(self) -> Self {
        Self { has_engine: false, ..self }
    }

    /// Sets a function that is told for how long a shutdown may still wait for its last cuts.
    #[doc(hidden)]
    pub fn on_shutdown_progress(self, tell: fn(Duration)) -> Self {
        Self { on_shutdown_progress: tell, ..self }
    }
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { config, founder, host, .. } = self;
        let mut options = f.debug_struct("Options");
        options.field("config", config).field("founder", founder).field("host", host).finish_non_exhaustive()
    }
}
