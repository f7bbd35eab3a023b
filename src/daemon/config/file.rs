//! Keys of the configuration file, and its errors. Each error names its place in the file.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::s3::S3Part;
use crate::base::config::ConfigError;
use crate::base::error::convertible;
use crate::daemon::address::AddressError;
use crate::daemon::host::NotBuilt;
use crate::daemon::units;

/// Content of the file. Unknown keys are refused, because a misspelt key would otherwise be ignored silently.
#[derive(Deserialize, Serialize, Debug, Default)]
#[serde(deny_unknown_fields)]
pub struct NodeFile {
    /// Id of the cluster: 32 hexadecimal digits, equal on all nodes.
    pub cluster: String,
    /// Number of this node, from 1.
    pub node: u64,
    /// Directory of the node's own files.
    pub root: PathBuf,
    /// Whether the node refuses to create the root, so that a missing mount is noticed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub root_must_exist: bool,
    /// Address that peers connect to.
    pub listen: String,
    /// Address of the admin endpoint. Without it, there is no endpoint.
    pub admin: Option<SocketAddr>,
    /// Whether the admin endpoint may listen on other addresses than loopback. Its token is not encrypted in transit,
    /// so others on the network can read and reuse it.
    #[serde(default)]
    pub admin_beyond_loopback: bool,
    /// Host names that requests to the admin endpoint may use, besides its address.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub admin_names: Vec<String>,
    /// Whether the admin endpoint speaks TLS, with the node's certificate.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub admin_tls: bool,
    /// Whether requests to the admin endpoint that only read need a token.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub admin_read_token: bool,
    /// Encryption between the nodes: `accept` or `require`. Without this key, certificates imply `require`.
    pub tls: Option<String>,
    /// Whether a node without certificates may have links beyond loopback. Others on the network can read them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub plain_beyond_loopback: bool,
    /// File with the authority of all certificates.
    pub authority_file: Option<PathBuf>,
    /// File with the node's certificate.
    pub certificate_file: Option<PathBuf>,
    /// File with the certificate's private key, if that is not in the same file.
    pub key_file: Option<PathBuf>,
    /// Levels of the log, such as `info` or `warn,ringway::raft=debug`.
    pub log: Option<String>,
    /// File with the cluster's secret.
    pub secret_file: PathBuf,
    /// File with the previous secret. Other nodes may still use it while the cluster changes its secret node by node.
    pub previous_secret_file: Option<PathBuf>,
    /// Number of shards in the cluster.
    pub shards: u32,
    /// Number of nodes that hold each shard of a new cluster. Without it, every node holds every shard.
    pub copies: Option<u16>,
    /// Addresses of all members by node number, including this node.
    pub members: BTreeMap<String, String>,
    /// Segment directories by shard number, for shards whose segments are not in the root.
    #[serde(default)]
    pub segments: BTreeMap<String, PathBuf>,
    /// Owners by shard number of the files that arrive at this node: `USER`, `USER:GROUP` or `:GROUP`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub owner: BTreeMap<String, String>,
    /// Rules by shard number for the files that this node registers automatically.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub register: BTreeMap<String, Registering>,
    /// Threads and memory.
    #[serde(default)]
    pub cores: Cores,
    /// Timing of Raft.
    #[serde(default)]
    pub raft: Raft,
    /// Data connections.
    #[serde(default)]
    pub transfer: Transfer,
    /// Digests of segments.
    #[serde(default)]
    pub digest: DigestPart,
    /// Time limits of connections.
    #[serde(default)]
    pub connections: Connections,
    /// Silence after which members count as unhealthy or dead.
    #[serde(default)]
    pub health: HealthPart,
    /// Limits of the trash.
    #[serde(default, skip_serializing_if = "TrashPart::is_default")]
    pub trash: TrashPart,
    /// Endpoint for S3.
    pub s3: Option<S3Part>,
}

impl NodeFile {
    /// Returns whether the file names the node's certificate and its authority.
    pub(super) fn has_certificates(&self) -> bool {
        self.authority_file.is_some() && self.certificate_file.is_some()
    }
}

#[derive(Deserialize, Serialize, Debug, Default)]
#[serde(deny_unknown_fields)]
pub struct Registering {
    pub engine: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub markers: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub appended: Vec<String>,
    #[serde(default, with = "units::fine_seconds")]
    pub quiet_seconds: Option<Duration>,
    pub hold_deletions: Option<bool>,
    #[serde(default)]
    pub include: Vec<String>,
    #[serde(default)]
    pub exclude: Vec<String>,
}

#[derive(Deserialize, Serialize, Debug, Default)]
#[serde(deny_unknown_fields)]
pub struct Cores {
    pub count: Option<u16>,
    pub pin: Option<bool>,
    pub host: Option<String>,
    pub slab_buffers: Option<u16>,
}

#[derive(Deserialize, Serialize, Debug, Default)]
#[serde(deny_unknown_fields)]
pub struct Raft {
    #[serde(default, deserialize_with = "units::millis")]
    pub(crate) heartbeat_millis: Option<u64>,
    #[serde(default, deserialize_with = "units::millis")]
    pub(crate) election_min_millis: Option<u64>,
    #[serde(default, deserialize_with = "units::millis")]
    pub(crate) election_max_millis: Option<u64>,
    pub(crate) snapshot_entries: Option<u64>,
}

#[derive(Deserialize, Serialize, Debug, Default)]
#[serde(deny_unknown_fields)]
pub struct Transfer {
    pub direct: Option<bool>,
    pub congestion: Option<String>,
    pub(crate) spread: Option<String>,
    #[serde(default, deserialize_with = "units::millis")]
    pub(crate) delete_grace_millis: Option<u64>,
    #[serde(default, deserialize_with = "units::rate")]
    pub(crate) receive_bytes_per_second: Option<u64>,
    #[serde(default, deserialize_with = "units::rate")]
    pub(crate) serve_bytes_per_second: Option<u64>,
    #[serde(default, deserialize_with = "units::rate")]
    pub(crate) shard_receive_bytes_per_second: Option<u64>,
    #[serde(default, deserialize_with = "units::rate")]
    pub(crate) shard_serve_bytes_per_second: Option<u64>,
    #[serde(default, deserialize_with = "units::percent")]
    pub(crate) live_share: Option<u8>,
    #[serde(default, deserialize_with = "units::percent")]
    pub(crate) catch_up_share: Option<u8>,
    #[serde(default, deserialize_with = "units::percent")]
    pub(crate) scrub_share: Option<u8>,
    #[serde(default, with = "units::fine_days")]
    pub(crate) scrub_days: Option<Duration>,
}

#[derive(Deserialize, Serialize, Debug, Default)]
#[serde(deny_unknown_fields)]
pub struct DigestPart {
    pub kernel: Option<String>,
}

/// Time limits of connections, in the file.
#[derive(Deserialize, Serialize, Debug, Default)]
#[serde(deny_unknown_fields)]
pub struct Connections {
    #[serde(default, deserialize_with = "units::millis")]
    pub(crate) connect_millis: Option<u64>,
    #[serde(default, deserialize_with = "units::millis")]
    pub(crate) handshake_millis: Option<u64>,
    #[serde(default, deserialize_with = "units::millis")]
    pub(crate) idle_millis: Option<u64>,
}

#[derive(Deserialize, Serialize, Debug, Default)]
#[serde(deny_unknown_fields)]
pub struct HealthPart {
    #[serde(default, deserialize_with = "units::millis")]
    pub(crate) unhealthy_millis: Option<u64>,
    #[serde(default, deserialize_with = "units::millis")]
    pub(crate) dead_millis: Option<u64>,
}

#[derive(Deserialize, Serialize, Debug, Default, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct TrashPart {
    #[serde(default, deserialize_with = "units::seconds")]
    pub(super) keep_seconds: Option<u64>,
    #[serde(default, deserialize_with = "units::percent")]
    pub(super) max_percent: Option<u8>,
    #[serde(default, deserialize_with = "units::percent")]
    pub(super) free_percent: Option<u8>,
    #[serde(default, deserialize_with = "units::bytes")]
    pub(super) max_bytes: Option<u64>,
    pub(super) max_files: Option<usize>,
}

impl TrashPart {
    /// Returns whether no key is set. A file without the section is valid for version 0.1.19 too.
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// Reason why a configuration file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The file cannot be read.
    #[error("{path}: {source}")]
    Read { path: PathBuf, source: io::Error },
    /// The file is not TOML, or has wrong keys or types.
    #[error("{path}: {}", source.to_string().trim_end())]
    Parse { path: PathBuf, source: Box<toml::de::Error> },
    /// The value of a key is invalid.
    #[error("{path}: {key}: {given:?} is not {wanted}")]
    Value { path: PathBuf, key: &'static str, given: String, wanted: &'static str },
    /// A section `register` cannot be used.
    #[error("{path}: register.{shard}: {why}")]
    Section { path: PathBuf, shard: u32, why: String },
    /// An address cannot be used.
    #[error("{path}: {key}: {source}")]
    Address { path: PathBuf, key: &'static str, source: AddressError },
    /// The binary was built without this host.
    #[error("{path}: cores.host: {source}")]
    Host { path: PathBuf, source: NotBuilt },
    /// Values contradict each other.
    #[error("{path}: {source}")]
    Config { path: PathBuf, source: ConfigError },
}

convertible!(FileError, Config);

impl FileError {
    pub(super) fn value(path: &Path, key: &'static str, given: impl ToString, wanted: &'static str) -> Self {
        Self::Value { path: path.to_owned(), key, given: given.to_string(), wanted }
    }
}
