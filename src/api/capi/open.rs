//! Opening of a node, its status and its end.

use std::ffi::{CString, c_char};
use std::net::SocketAddr;
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use zeroize::Zeroizing;

use super::pointers::{borrowed, freed, handle, required, store, text};
use super::{Fault, RingwayResult, c_text, call};
use crate::api::admin::ShardError;
use crate::api::admin::access::Access;
use crate::api::admin::members::BootstrapError;
use crate::api::admin::node::log_layer;
use crate::api::admin::trash::TrashRules;
use crate::base::ids::{ClusterId, NodeId, ShardId};
use crate::base::limits::BOOTSTRAP_TIMEOUT;
use crate::embed::builder::Builder;
use crate::{Engine, Error, ErrorKind, NoAnswer, Node, OpenError, Shard, start};

/// Description of a node that is not open yet.
pub struct RingwayConfig {
    builder: Mutex<Option<Builder>>,
    secret: Zeroizing<String>,
}

/// Running node.
pub struct RingwayEngine {
    pub(super) node: Engine,
    pub(super) origin: Origin,
    /// Stop of the node, whose end every caller waits for.
    stop: Once,
    is_stopping: AtomicBool,
}

/// Call that has made a node.
pub(super) enum Origin {
    /// `ringway_open`, with the secret without certificates. Its lock keeps two renewals from reaching the cores in
    /// different orders.
    Opened(Mutex<Access>),
    /// `ringway_start`, with its node until that stops.
    Started(Mutex<Option<Node>>),
}

impl RingwayEngine {
    fn new(node: Engine, origin: Origin) -> Self {
        Self { node, origin, stop: Once::new(), is_stopping: AtomicBool::new(false) }
    }

    fn stop(&self) -> Result<(), Error> {
        let mut stopped = Ok(());
        self.is_stopping.store(true, Ordering::Release);
        self.stop.call_once(|| match &self.origin {
            Origin::Opened(_) => self.node.clone().shut_down(),
            Origin::Started(node) => stopped = node.lock().take().map_or(Ok(()), Node::shut_down),
        });
        stopped
    }

    pub(super) fn shard(&self, shard: u32) -> Result<Shard, Fault> {
        self.node.shard(ShardId(shard)).map_err(Fault::invalid)
    }

    /// Returns the reason why a wait has failed. A stop ends some waits in the same way as their time limit does.
    pub(super) fn or_stopped(&self, fault: impl Into<Fault>) -> Fault {
        if self.is_stopping.load(Ordering::Acquire) { NoAnswer::Stopped.into() } else { fault.into() }
    }
}

impl From<NoAnswer> for Fault {
    fn from(error: NoAnswer) -> Self {
        let result = match error {
            NoAnswer::Stopped => RingwayResult::Stopped,
            NoAnswer::Busy => RingwayResult::Retry,
        };
        Self::new(result, error)
    }
}

impl From<ShardError> for Fault {
    fn from(error: ShardError) -> Self {
        let result = match error {
            ShardError::Elsewhere(_) => RingwayResult::Elsewhere,
            ShardError::Stopped => RingwayResult::Stopped,
            ShardError::Busy => RingwayResult::Retry,
        };
        Self::new(result, error)
    }
}

/// Begins the description of a node, and stores it in `*config`. `cluster` has 32 hexadecimal digits, which are the
/// same on all nodes. `secret` has at least 32 random bytes as text, the same on all nodes. `root` is the directory of
/// the node's own files, as an absolute path. Free an unused description with `ringway_config_free`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_config_new(
    cluster: *const c_char,
    secret: *const c_char,
    root: *const c_char,
    config: *mut *mut RingwayConfig,
) -> RingwayResult {
    call(|| {
        required("config", config)?;
        let cluster = ClusterId::from_hex(text("cluster", cluster)?);
        let cluster = cluster.ok_or_else(|| Fault::invalid("cluster does not have 32 hexadecimal digits"))?;
        let secret = Zeroizing::new(text("secret", secret)?.to_owned());
        let builder = Engine::builder().cluster(cluster).secret(&secret).root(text("root", root)?);
        store(config, handle(RingwayConfig { builder: Mutex::new(Some(builder)), secret }));
        Ok(())
    })
}

pub(super) fn change(
    config: *mut RingwayConfig,
    change: impl FnOnce(Builder) -> Builder,
) -> Result<(), Fault> {
    let mut place = borrowed("config", config)?.builder.lock();
    let builder = place.take().ok_or_else(|| Fault::invalid("the configuration was used before"))?;
    *place = Some(change(builder));
    Ok(())
}

fn address(given: *const c_char) -> Result<SocketAddr, Fault> {
    let given = text("address", given)?;
    given.parse().map_err(|_| Fault::invalid(format!("{given:?} is not an address such as 10.0.0.1:7400")))
}

/// Sets the number of this node, from 1, and the address at which it listens.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_config_node(
    config: *mut RingwayConfig,
    node: u64,
    listen: *const c_char,
) -> RingwayResult {
    call(|| {
        let listen = address(listen)?;
        change(config, |builder| builder.node(NodeId(node), listen))
    })
}

/// Names another member of the cluster.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_config_member(
    config: *mut RingwayConfig,
    node: u64,
    at: *const c_char,
) -> RingwayResult {
    call(|| {
        let at = address(at)?;
        change(config, |builder| builder.member(NodeId(node), at))
    })
}

/// Keeps the node from founding a cluster. A node that names no other member needs this call before its cluster gets a
/// second member, and at every start from then on. Since interface 4.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_config_never_found(config: *mut RingwayConfig) -> RingwayResult {
    call(|| change(config, Builder::never_found))
}

/// Sets the time for which the trash keeps deleted and replaced files, unless the disk fills. 0 switches the trash off.
/// Without this call, it is a day. Since interface 4.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_config_trash(
    config: *mut RingwayConfig,
    keep_seconds: u32,
) -> RingwayResult {
    let rules = TrashRules { keep: Duration::from_secs(keep_seconds.into()), ..TrashRules::default() };
    call(|| change(config, |builder| builder.trash(rules)))
}

/// Sets the number of shards, which is the same on all nodes. Without this call, it is 1.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_config_shards(config: *mut RingwayConfig, shards: u32) -> RingwayResult {
    call(|| change(config, |builder| builder.shards(shards)))
}

/// Sets the directory of a shard's segments. Without this call, it is in the root.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_config_segments(
    config: *mut RingwayConfig,
    shard: u32,
    directory: *const c_char,
) -> RingwayResult {
    call(|| {
        let directory = text("directory", directory)?;
        change(config, |builder| builder.segments(ShardId(shard), directory))
    })
}

/// Frees a description.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_config_free(config: *mut RingwayConfig) {
    call(|| {
        drop(freed(config));
        Ok(())
    });
}

/// Opens the node of a description, and stores it in `*engine`. The description is used up, but not freed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_open(
    config: *mut RingwayConfig,
    engine: *mut *mut RingwayEngine,
) -> RingwayResult {
    call(|| {
        required("engine", engine)?;
        let config = borrowed("config", config)?;
        let builder = config.builder.lock().take();
        let builder = builder.ok_or_else(|| Fault::invalid("the configuration was used before"))?;
        let access = Mutex::new(Access::new(&config.secret, None).map_err(Fault::invalid)?);
        let node = builder.open().map_err(|error| {
            let is_invalid = matches!(
                error,
                OpenError::Config(_)
                    | OpenError::Certificate { .. }
                    | OpenError::Plain { .. }
                    | OpenError::FoundsAlone
            );
            Fault::new(if is_invalid { RingwayResult::Invalid } else { RingwayResult::Failed }, error)
        })?;
        store(engine, handle(RingwayEngine::new(node, Origin::Opened(access))));
        Ok(())
    })
}

/// Starts the node of a configuration file as `ringway node` does, and stores it in `*engine`. The node has the admin
/// endpoint and S3 that the file names, and renews its certificates by itself. The call returns when the node listens,
/// and `ringway_bootstrap` then founds a new cluster. `ringway_stop` hands the node's work over first, and fails if the
/// last commits of a directory may be on this node only. Since interface 4.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_start(
    path: *const c_char,
    engine: *mut *mut RingwayEngine,
) -> RingwayResult {
    call(|| {
        required("engine", engine)?;
        // A program in C cannot install a subscriber, and this one is private to the library.
        let _installed_before = tracing_subscriber::registry().with(log_layer()).try_init();
        let node = start(text("path", path)?).map_err(|error| {
            let is_invalid = error.kind() == ErrorKind::Config;
            Fault::new(if is_invalid { RingwayResult::Invalid } else { RingwayResult::Failed }, error)
        })?;
        store(
            engine,
            handle(RingwayEngine::new(node.engine().clone(), Origin::Started(Mutex::new(Some(node))))),
        );
        Ok(())
    })
}

/// Founds the cluster, and waits until all first members have answered. Later calls change nothing, so that every node
/// may call this at each start. After `ringway_config_never_found`, an empty node waits for its cluster instead.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_bootstrap(engine: *const RingwayEngine) -> RingwayResult {
    call(|| {
        let engine = borrowed("engine", engine)?;
        let Err(error) = engine.node.admin().bootstrap_within(BOOTSTRAP_TIMEOUT).wait() else {
            return Ok(());
        };
        let result = match error {
            BootstrapError::AlreadyFounded => return Ok(()),
            BootstrapError::Unreachable { .. } | BootstrapError::NotAllowed { .. } | BootstrapError::Busy => {
                RingwayResult::Retry
            }
            BootstrapError::FoundsAlone => RingwayResult::Invalid,
            BootstrapError::Stopped => RingwayResult::Stopped,
            BootstrapError::Refused { .. } => RingwayResult::Failed,
        };
        Err(engine.or_stopped(Fault::new(result, error)))
    })
}

/// Stores the status of the node in `*status`, as a JSON document. Free it with `ringway_text_free`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_status(
    engine: *const RingwayEngine,
    status: *mut *mut c_char,
) -> RingwayResult {
    call(|| {
        required("status", status)?;
        store_json(status, &borrowed("engine", engine)?.node.status().wait()?)
    })
}

/// Stores the problems of the node in `*problems`, as a JSON list. A certificate that ends soon is one of them. Free
/// the text with `ringway_text_free`. Since interface 2.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_problems(
    engine: *const RingwayEngine,
    problems: *mut *mut c_char,
) -> RingwayResult {
    call(|| {
        required("problems", problems)?;
        let engine = borrowed("engine", engine)?;
        if engine.stop.is_completed() {
            return Err(NoAnswer::Stopped.into());
        }
        store_json(problems, &engine.node.problems())
    })
}

fn store_json(place: *mut *mut c_char, value: &impl Serialize) -> Result<(), Fault> {
    let json = serde_json::to_string(value).map_err(|error| Fault::new(RingwayResult::Failed, error))?;
    store(place, c_text(&json).into_raw());
    Ok(())
}

/// Frees a text.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_text_free(text: *mut c_char) {
    if !text.is_null() {
        // SAFETY: by the rules of the interface, it comes from `CString::into_raw` in a call of this module.
        drop(unsafe { CString::from_raw(text) });
    }
}

/// Stops the node, waits until it has stopped, and keeps its handle valid. Calls that wait in other threads return.
/// A change that ends with `RINGWAY_RESULT_STOPPED` then may still be committed. Later requests get that result too.
/// This call may be repeated, and may come from a callback, but not from a signal handler. Since interface 2.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_stop(engine: *const RingwayEngine) -> RingwayResult {
    call(|| borrowed("engine", engine)?.stop().map_err(|error| Fault::new(RingwayResult::Failed, error)))
}

/// Stops the node and frees it. Acknowledged changes are durable before. Free the views of the node first. No
/// other thread may be in a call with this node: end such calls with `ringway_stop`, and join their threads.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_shut_down(engine: *mut RingwayEngine) {
    call(|| {
        let stopped = freed(engine).map_or(Ok(()), |engine| engine.stop());
        stopped.map_err(|error| Fault::new(RingwayResult::Failed, error))
    });
}
