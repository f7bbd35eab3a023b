//! Configuration file of a node: parses the TOML and converts it to the library's configuration. Each error names its
//! place in the file.

use std::collections::BTreeMap;
use std::env;
use std::fmt;
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ringway::config::{
    CONGESTION_AUTO, ConfigError, CoreConfig, DIGEST_KERNELS, DigestConfig, NodeConfig, RaftConfig, Rates,
    Spread, TransferConfig, WorkShares,
};
use ringway::engine::cuts::Section;
use ringway::engine::{self, HealthRules, PathFilter, TrashRules};
use ringway::ids::{ClusterId, Nanos, NodeId, ShardId};
use ringway::limits::NODES_MAX;
use serde::{Deserialize, Serialize};

use super::address::{Address, AddressError};
use super::file_access::{Changeable, Connections};
use super::file_health::HealthPart;
use super::file_members::resolve;
use super::file_owner::ShardOwner;
use super::file_trash::TrashPart;
use super::home;
use super::host::{Host, NotBuilt};
use super::text;
use super::units;
use super::watch::Watched;

/// Content of the file. Unknown keys are refused, because a misspelt key would otherwise be ignored silently.
#[derive(Deserialize, Serialize, Debug)]
#[serde(deny_unknown_fields)]
pub(crate) struct NodeFile {
    /// Id of the cluster: 32 hexadecimal digits, equal on all nodes.
    pub(crate) cluster: String,
    /// Number of this node, from 1.
    pub(crate) node: u64,
    /// Directory of the node's own files.
    pub(crate) root: PathBuf,
    /// Whether the node refuses to create the root, so that a missing mount is noticed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) root_must_exist: bool,
    /// Address that peers connect to.
    pub(crate) listen: String,
    /// Address of the admin endpoint. Without it, there is no endpoint.
    pub(crate) admin: Option<SocketAddr>,
    /// Whether the admin endpoint may listen on other addresses than loopback. Its token is not encrypted in transit,
    /// so others on the network can read and reuse it.
    #[serde(default)]
    pub(crate) admin_beyond_loopback: bool,
    /// Host names that requests to the admin endpoint may use, besides its address.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) admin_names: Vec<String>,
    /// Whether the admin endpoint speaks TLS, with the node's certificate.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) admin_tls: bool,
    /// Whether requests to the admin endpoint that only read need a token.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) admin_read_token: bool,
    /// Encryption between the nodes: `accept` or `require`. Without this key, all connections are plain.
    pub(crate) tls: Option<String>,
    /// File with the authority of all certificates.
    pub(crate) authority_file: Option<PathBuf>,
    /// File with the node's certificate.
    pub(crate) certificate_file: Option<PathBuf>,
    /// File with the certificate's private key, if that is not in the same file.
    pub(crate) key_file: Option<PathBuf>,
    /// Levels of the log, such as `info` or `warn,ringway::raft=debug`.
    pub(crate) log: Option<String>,
    /// File with the cluster's secret.
    pub(crate) secret_file: PathBuf,
    /// File with the previous secret. Other nodes may still use it while the cluster changes its secret node by node.
    pub(crate) previous_secret_file: Option<PathBuf>,
    /// Number of shards in the cluster.
    pub(crate) shards: u32,
    /// Number of nodes that hold each shard of a new cluster. Without it, every node holds every shard.
    pub(crate) copies: Option<u16>,
    /// Addresses of all members by node number, including this node.
    pub(crate) members: BTreeMap<String, String>,
    /// Segment directories by shard number, for shards whose segments are not in the root.
    #[serde(default)]
    pub(crate) segments: BTreeMap<String, PathBuf>,
    /// Owners by shard number of the files that arrive at this node: `USER`, `USER:GROUP` or `:GROUP`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) owner: BTreeMap<String, String>,
    /// Rules by shard number for the files that this node registers automatically.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) register: BTreeMap<String, Registering>,
    /// Threads and memory.
    #[serde(default)]
    pub(crate) cores: Cores,
    /// Timing of Raft.
    #[serde(default)]
    pub(crate) raft: Raft,
    /// Data connections.
    #[serde(default)]
    pub(crate) transfer: Transfer,
    /// Digests of segments.
    #[serde(default)]
    pub(crate) digest: DigestPart,
    /// Time limits of connections.
    #[serde(default)]
    pub(crate) connections: Connections,
    /// Silence after which members count as unhealthy or dead.
    #[serde(default)]
    pub(crate) health: HealthPart,
    /// Limits of the trash.
    #[serde(default, skip_serializing_if = "TrashPart::is_default")]
    pub(crate) trash: TrashPart,
}

#[derive(Deserialize, Serialize, Debug, Default)]
#[serde(deny_unknown_fields)]
pub(crate) struct Registering {
    pub(crate) engine: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) markers: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) appended: Vec<String>,
    #[serde(default, deserialize_with = "units::seconds")]
    pub(crate) quiet_seconds: Option<u64>,
    pub(crate) hold_deletions: Option<bool>,
    #[serde(default)]
    pub(crate) include: Vec<String>,
    #[serde(default)]
    pub(crate) exclude: Vec<String>,
}

/// Period in days in which every segment is read again, unless configured.
const SCRUB_DAYS: u16 = 14;
/// Time without a write after which a file is registered, unless configured.
const QUIET_SECONDS: u64 = 10;

impl Registering {
    fn watched(&self, shard: u32, path: &Path) -> Result<Watched, FileError> {
        let wrong = |given: &str, wanted| FileError::Value {
            path: path.to_owned(),
            key: "register",
            given: given.to_owned(),
            wanted,
        };
        let filter = PathFilter::new(&self.include, &self.exclude);
        Ok(Watched {
            shard,
            quiet: Duration::from_secs(self.quiet_seconds.unwrap_or(QUIET_SECONDS)),
            filter: filter.map_err(|error| wrong(&error.pattern, "a pattern such as *.sst"))?,
            holds_deletions: self.hold_deletions.unwrap_or(true),
        })
    }
}

#[derive(Deserialize, Serialize, Debug, Default)]
#[serde(deny_unknown_fields)]
pub(crate) struct Cores {
    pub(crate) count: Option<u16>,
    pub(crate) pin: Option<bool>,
    pub(crate) host: Option<String>,
    pub(crate) slab_buffers: Option<u16>,
}

#[derive(Deserialize, Serialize, Debug, Default)]
#[serde(deny_unknown_fields)]
pub(crate) struct Raft {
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
pub(crate) struct Transfer {
    pub(crate) direct: Option<bool>,
    pub(crate) congestion: Option<String>,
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
    pub(crate) live_share: Option<u8>,
    pub(crate) catch_up_share: Option<u8>,
    pub(crate) scrub_share: Option<u8>,
    #[serde(default, deserialize_with = "units::days")]
    pub(crate) scrub_days: Option<u16>,
}

#[derive(Deserialize, Serialize, Debug, Default)]
#[serde(deny_unknown_fields)]
pub(crate) struct DigestPart {
    pub(crate) kernel: Option<String>,
}

/// Checked configuration of a node.
#[derive(Debug)]
pub(crate) struct Loaded {
    /// Configuration of the library.
    pub(crate) node: NodeConfig,
    /// Addresses of the other members that are given by host name.
    pub(crate) names: BTreeMap<NodeId, Address>,
    /// Directories whose files the node registers automatically.
    pub(crate) register: Vec<Watched>,
    /// Directories that are replicated as cuts, by shard.
    pub(crate) cuts: CutSections,
    /// Executor of the node's cores. The binary supports it.
    pub(crate) host: Host,
    /// Period in which every segment is read again. `None` if only requested scrubs run.
    pub(crate) scrub_period: Option<Duration>,
    /// Silence after which members count as unhealthy or dead.
    pub(crate) health: HealthRules,
    /// Limits of the trash.
    pub(crate) trash: TrashRules,
    /// Owners of the files that arrive.
    pub(crate) owners: Vec<ShardOwner>,
    /// Number of nodes that hold each shard of a new cluster. 0 means all of them.
    pub(crate) copies: u32,
    /// Address of the admin endpoint.
    pub(crate) admin: Option<SocketAddr>,
    /// Host names that requests to the admin endpoint may use.
    pub(crate) admin_names: Vec<String>,
    /// File with the cluster's secret.
    pub(crate) secret_file: PathBuf,
    /// File with the previous secret.
    pub(crate) previous_secret_file: Option<PathBuf>,
    /// Settings that a running node takes up again.
    pub(crate) changeable: Changeable,
}

type CutSections = Vec<(u32, Section)>;

/// Reason why a configuration file cannot be used.
#[derive(Debug)]
pub(crate) enum FileError {
    /// The file cannot be read.
    Read { path: PathBuf, error: io::Error },
    /// The file is not TOML, or has wrong keys or types.
    Parse { path: PathBuf, error: Box<toml::de::Error> },
    /// The value of a key is invalid.
    Value { path: PathBuf, key: &'static str, given: String, wanted: &'static str },
    /// A section `register` cannot be used.
    Section { path: PathBuf, shard: u32, why: String },
    /// An address cannot be used.
    Address { path: PathBuf, key: &'static str, error: AddressError },
    /// The binary was built without this host.
    Host { path: PathBuf, error: NotBuilt },
    /// Values contradict each other.
    Config { path: PathBuf, error: ConfigError },
}

/// Reads and checks a configuration file. Relative paths in the file start at its directory.
pub(crate) fn load(path: &Path) -> Result<Loaded, FileError> {
    let read = |error| FileError::Read { path: path.to_owned(), error };
    let text = fs::read(path).and_then(text::decode).map_err(read)?;
    let mut file: NodeFile = toml::from_str(text.trim_start_matches('\u{feff}'))
        .map_err(|error| FileError::Parse { path: path.to_owned(), error: Box::new(error) })?;
    file.take_number(path)?;
    let base = fs::canonicalize(path).map_err(read)?.parent().map(Path::to_owned).unwrap_or_default();
    file.expand_home(path, &base)?;
    let secret_file = base.join(&file.secret_file);
    let previous_secret_file = file.previous_secret_file.as_ref().map(|file| base.join(file));
    let named = |(node, address): (&String, &String)| {
        let address = address.parse().ok().filter(Address::is_named)?;
        Some((NodeId(node.parse().ok()?), address))
    };
    let names = file.members.iter().filter_map(named).collect();
    let (register, cuts) = file.sections(path)?;
    let (admin, changeable) = (file.admin, Changeable::read(&file, &text, path, &base)?);
    file.check_admin(path)?;
    let wrong = |key, given, wanted| FileError::Value { path: path.to_owned(), key, given, wanted };
    if file.root.as_os_str().is_empty() {
        return Err(wrong("root", String::new(), "a directory"));
    }
    let (copies, owners) = (file.copies.map_or(0, u32::from), file.owners(path)?);
    if file.copies == Some(0) || copies as usize > NODES_MAX {
        return Err(wrong("copies", copies.to_string(), "a number of nodes from 1"));
    }
    let unused = file.unused();
    let (root_must_exist, admin_names) = (file.root_must_exist, std::mem::take(&mut file.admin_names));
    let host = match file.cores.host.as_deref() {
        None => Host::default(),
        Some(given) => Host::named(given)
            .ok_or_else(|| wrong("cores.host", given.to_owned(), "pinned, tokio-uring or glommio"))?,
    };
    host.check().map_err(|error| FileError::Host { path: path.to_owned(), error })?;
    let (scrub_period, health) = (file.transfer.scrub_period(), file.health.rules(path)?);
    let trash = file.trash.rules(path, &register)?;
    let node = file.into_config(path, &base)?;
    check_root(path, &node.root, root_must_exist)?;
    if let Some(admin) = admin.filter(|admin| is_one_place(*admin, node.listen)) {
        return Err(wrong("admin", admin.to_string(), "another address than `listen` is"));
    }
    node.check().map_err(|error| FileError::Config { path: path.to_owned(), error })?;
    unused.iter().for_each(|key| tracing::warn!("{}: {key}", path.display()));
    Ok(Loaded {
        node,
        names,
        register,
        cuts,
        host,
        scrub_period,
        health,
        trash,
        owners,
        copies,
        admin,
        admin_names,
        secret_file,
        previous_secret_file,
        changeable,
    })
}

/// Refuses a root that is a file, or that is missing although it must exist.
fn check_root(path: &Path, root: &Path, must_exist: bool) -> Result<(), FileError> {
    let wanted = if fs::metadata(root).is_ok_and(|facts| !facts.is_dir()) {
        "a directory, but it is a file"
    } else if must_exist && !engine::is_root(root) {
        "a data root that exists, as root_must_exist says; is its disk mounted?"
    } else {
        return Ok(());
    };
    Err(FileError::Value { path: path.to_owned(), key: "root", given: root.display().to_string(), wanted })
}

/// Whether two listeners need the same address and port.
fn is_one_place(one: SocketAddr, other: SocketAddr) -> bool {
    let is_any = one.ip().is_unspecified() || other.ip().is_unspecified();
    one.port() != 0 && one.port() == other.port() && (is_any || one.ip() == other.ip())
}

impl Transfer {
    fn scrub_period(&self) -> Option<Duration> {
        let days = self.scrub_days.unwrap_or(SCRUB_DAYS);
        (days > 0).then(|| Duration::from_secs(u64::from(days) * 24 * 3600))
    }

    fn into_config(
        self,
        wrong: impl Fn(&'static str, &str, &'static str) -> FileError,
    ) -> Result<TransferConfig, FileError> {
        let else_ = TransferConfig::default();
        let congestion = match self.congestion.as_deref() {
            None => else_.congestion,
            Some("default") => None,
            Some("auto") => Some(CONGESTION_AUTO),
            Some("cubic") => Some("cubic"),
            Some("bbr") => Some("bbr"),
            Some(other) => return Err(wrong("transfer.congestion", other, "auto, cubic, bbr or default")),
        };
        let spread = match self.spread.as_deref() {
            None => else_.spread,
            Some("auto") => Spread::Auto,
            Some("always") => Spread::Always,
            Some("never") => Spread::Never,
            Some(other) => return Err(wrong("transfer.spread", other, "auto, always or never")),
        };
        let shares = WorkShares {
            live: self.live_share.unwrap_or(else_.rates.shares.live),
            catch_up: self.catch_up_share.unwrap_or(else_.rates.shares.catch_up),
            scrub: self.scrub_share.unwrap_or(else_.rates.shares.scrub),
        };
        let rates = Rates {
            receive: self.receive_bytes_per_second,
            serve: self.serve_bytes_per_second,
            shard_receive: self.shard_receive_bytes_per_second,
            shard_serve: self.shard_serve_bytes_per_second,
            shares,
        };
        Ok(TransferConfig {
            direct: self.direct.unwrap_or(else_.direct),
            congestion,
            spread,
            delete_grace: self.delete_grace_millis.map_or(else_.delete_grace, Nanos::from_millis),
            rates,
        })
    }
}

impl NodeFile {
    /// Returns the sections `register` without markers, and those with markers.
    fn sections(&self, path: &Path) -> Result<(Vec<Watched>, CutSections), FileError> {
        let (mut plain, mut cuts) = (Vec::new(), Vec::new());
        for (given, section) in &self.register {
            let wrong = |wanted| FileError::Value {
                path: path.to_owned(),
                key: "register",
                given: given.clone(),
                wanted,
            };
            let shard: u32 = given.parse().map_err(|_| wrong("a shard number from 0"))?;
            if shard >= self.shards {
                return Err(wrong("a shard"));
            }
            let is_repeated = self.register.keys().any(|other| other != given && other.parse() == Ok(shard));
            match section.cuts(shard, path)? {
                Some(_) if is_repeated => return Err(wrong("a shard that is given once")),
                Some(section) => cuts.push((shard, section)),
                None => plain.push(section.watched(shard, path)?),
            }
        }
        Ok((plain, cuts))
    }

    /// Refuses an admin address that others can reach, unless TLS encrypts its tokens or the operator allows it.
    fn check_admin(&self, path: &Path) -> Result<(), FileError> {
        let is_open = |address: &SocketAddr| !address.ip().to_canonical().is_loopback();
        let Some(address) = self.admin.filter(is_open).filter(|_| !self.admin_tls) else { return Ok(()) };
        if !self.admin_beyond_loopback {
            let wanted = "an address of this machine alone (127.0.0.1 or [::1]); the endpoint's token is not encrypted \
                on its way, so set admin_tls = true, or admin_beyond_loopback = true where the network is trusted";
            let given = address.to_string();
            return Err(FileError::Value { path: path.to_owned(), key: "admin", given, wanted });
        }
        tracing::warn!(%address, "the admin endpoint's token can be read on the way, and then used by others");
        Ok(())
    }

    /// Replaces `~` at the start of every path.
    fn expand_home(&mut self, path: &Path, base: &Path) -> Result<(), FileError> {
        let previous = self.previous_secret_file.iter_mut().map(|file| ("previous_secret_file", file));
        let authority = self.authority_file.iter_mut().map(|file| ("authority_file", file));
        let certificate = self.certificate_file.iter_mut().map(|file| ("certificate_file", file));
        let key = self.key_file.iter_mut().map(|file| ("key_file", file));
        let previous = previous.chain(authority).chain(certificate).chain(key);
        let segments = self.segments.values_mut().map(|dir| ("segments", dir));
        let fixed = [("root", &mut self.root), ("secret_file", &mut self.secret_file)];
        for (key, place) in fixed.into_iter().chain(previous).chain(segments) {
            let given = place.display().to_string();
            let refused =
                || FileError::Value { path: path.to_owned(), key, given, wanted: home::NOT_EXPANDED };
            *place = home::expand(base, place, env::var_os("HOME")).ok_or_else(refused)?;
        }
        Ok(())
    }

    fn into_config(self, path: &Path, base: &Path) -> Result<NodeConfig, FileError> {
        let wrong = |key, given: &str, wanted| FileError::Value {
            path: path.to_owned(),
            key,
            given: given.to_owned(),
            wanted,
        };
        let cluster = ClusterId::from_hex(&self.cluster)
            .ok_or_else(|| wrong("cluster", &self.cluster, "32 hexadecimal digits"))?;
        let members = self.members_at(path)?;
        let mut segments = BTreeMap::new();
        for (number, dir) in &self.segments {
            let shard = number.parse().map_err(|_| wrong("segments", number, "a shard number from 0"))?;
            if segments.insert(ShardId(shard), base.join(dir)).is_some() {
                return Err(wrong("segments", number, "a shard that is given once"));
            }
        }
        let kernel = match self.digest.kernel.as_deref() {
            None => None,
            Some(given) => match DIGEST_KERNELS.iter().find(|name| **name == given) {
                Some(name) => Some(*name),
                None => return Err(wrong("digest.kernel", given, "ring, sha-ni, avx2, avx512 or arm-sha2")),
            },
        };
        let (cores, raft) = (CoreConfig::default(), RaftConfig::default());
        let millis = |given: Option<u64>, else_: Nanos| given.map_or(else_, Nanos::from_millis);
        Ok(NodeConfig {
            cluster,
            node: NodeId(self.node),
            root: base.join(&self.root).components().collect(),
            listen: resolve(path, "listen", &self.listen)?,
            members,
            shards: self.shards,
            segments,
            cores: CoreConfig {
                count: self.cores.count.unwrap_or(cores.count),
                pin: self.cores.pin.unwrap_or(cores.pin),
                slab_buffers: self.cores.slab_buffers.unwrap_or(cores.slab_buffers),
            },
            raft: RaftConfig {
                heartbeat: millis(self.raft.heartbeat_millis, raft.heartbeat),
                election_min: millis(self.raft.election_min_millis, raft.election_min),
                election_max: millis(self.raft.election_max_millis, raft.election_max),
                snapshot_entries: self.raft.snapshot_entries.unwrap_or(raft.snapshot_entries),
            },
            transfer: self.transfer.into_config(wrong)?,
            digest: DigestConfig { kernel },
        })
    }
}

impl fmt::Display for FileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Read { path, error } => write!(f, "{}: {error}", path.display()),
            Self::Parse { path, error } => write!(f, "{}: {}", path.display(), error.to_string().trim_end()),
            Self::Value { path, key, given, wanted } => {
                write!(f, "{}: {key}: {given:?} is not {wanted}", path.display())
            }
            Self::Section { path, shard, why } => write!(f, "{}: register.{shard}: {why}", path.display()),
            Self::Address { path, key, error } => write!(f, "{}: {key}: {error}", path.display()),
            Self::Host { path, error } => write!(f, "{}: cores.host: {error}", path.display()),
            Self::Config { path, error } => write!(f, "{}: {error}", path.display()),
        }
    }
}

impl std::error::Error for FileError {}

#[cfg(test)]
#[path = "file_tests.rs"]
mod tests;
