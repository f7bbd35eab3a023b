//! Opening of a node, its status and its end.

use std::ffi::{CString, c_char};
use std::net::SocketAddr;

use super::pointers::{borrowed, changed, freed, handle, required, store, text};
use super::{Fault, RingwayResult, c_text, call};
use crate::engine::{BootstrapError, Builder, Engine, NoAnswer, OpenError, Shard, ShardError};
use crate::ids::{ClusterId, NodeId, ShardId};

/// Description of a node that is not open yet.
pub struct RingwayConfig(Option<Builder>);

/// Running node.
pub struct RingwayEngine(pub(super) Engine);

impl RingwayEngine {
    pub(super) fn shard(&self, shard: u32) -> Result<Shard, Fault> {
        self.0.shard(ShardId(shard)).map_err(Fault::invalid)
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
/// the node's own files. Free an unused description with `ringway_config_free`.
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
        let builder = Engine::builder().cluster(cluster).secret(text("secret", secret)?);
        store(config, handle(RingwayConfig(Some(builder.root(text("root", root)?)))));
        Ok(())
    })
}

fn change(config: *mut RingwayConfig, change: impl FnOnce(Builder) -> Builder) -> Result<(), Fault> {
    let config = changed("config", config)?;
    let builder = config.0.take().ok_or_else(|| Fault::invalid("the configuration was used before"))?;
    config.0 = Some(change(builder));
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
        let builder = changed("config", config)?.0.take();
        let builder = builder.ok_or_else(|| Fault::invalid("the configuration was used before"))?;
        let opened = builder.open().map_err(|error| {
            let is_invalid = matches!(error, OpenError::Config(_) | OpenError::Secret { .. });
            Fault::new(if is_invalid { RingwayResult::Invalid } else { RingwayResult::Failed }, error)
        })?;
        store(engine, handle(RingwayEngine(opened)));
        Ok(())
    })
}

/// Founds the cluster, and waits until all first members have answered. Later calls change nothing, so that every node
/// may call this at each start.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_bootstrap(engine: *const RingwayEngine) -> RingwayResult {
    call(|| match borrowed("engine", engine)?.0.bootstrap().wait() {
        Ok(()) | Err(BootstrapError::AlreadyFounded) => Ok(()),
        Err(error) => {
            let is_later = matches!(error, BootstrapError::Unreachable { .. } | BootstrapError::Busy);
            Err(Fault::new(if is_later { RingwayResult::Retry } else { RingwayResult::Failed }, error))
        }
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
        let now = borrowed("engine", engine)?.0.status().wait()?;
        let json = serde_json::to_string(&now).map_err(|error| Fault::new(RingwayResult::Failed, error))?;
        store(status, c_text(&json).into_raw());
        Ok(())
    })
}

/// Frees a text.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_text_free(text: *mut c_char) {
    if !text.is_null() {
        // SAFETY: by the rules of the interface, it comes from `CString::into_raw` in a call of this module.
        drop(unsafe { CString::from_raw(text) });
    }
}

/// Stops the node and frees it. Acknowledged changes are durable before. Free the views of the node first. No
/// other thread may be in a call with this node.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_shut_down(engine: *mut RingwayEngine) {
    call(|| {
        if let Some(engine) = freed(engine) {
            engine.0.shut_down();
        }
        Ok(())
    });
}
