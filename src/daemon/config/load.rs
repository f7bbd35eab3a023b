//! Parses and checks the configuration file, and converts it to the library's configuration.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs};

use super::changeable::Changeable;
use super::file::{FileError, HealthPart, NodeFile, Transfer, TrashPart};
use super::members::resolve;
use super::owner::ShardOwner;
use super::s3::S3Part;
use crate::base::config::{
    CONGESTION_AUTO, CoreConfig, DIGEST_KERNELS, DigestConfig, NodeConfig, RaftConfig, Rates, Spread,
    TransferConfig, WorkShares,
};
use crate::base::ids::{ClusterId, Nanos, NodeId, ShardId};
use crate::base::limits::NODES_MAX;
use crate::base::text;
use crate::daemon::address::Address;
use crate::daemon::home;
use crate::daemon::host::Host;
use crate::daemon::watch::Watched;
use crate::flows::cuts::Section;
use crate::s3;
use crate::state::cluster::HealthRules;
use crate::store::segment::TrashRules;

/// Period in which every segment is read again, unless configured.
const SCRUB_PERIOD: Duration = Duration::from_hours(14 * 24);

/// Longest time for which a trash may keep a file: ten years.
const KEEP_SECONDS_MAX: u64 = 3650 * 24 * 3600;

/// Checked configuration of a node.
#[derive(Debug)]
pub struct Loaded {
    /// Configuration of the library.
    pub node: NodeConfig,
    /// Addresses of the other members that are given by host name.
    pub names: BTreeMap<NodeId, Address>,
    /// Directories whose files the node registers automatically.
    pub register: Vec<Watched>,
    /// Directories that are replicated as cuts, by shard.
    pub cuts: CutSections,
    /// Names of their presets.
    pub engines: BTreeMap<u32, String>,
    /// Executor of the node's cores. The binary supports it.
    pub host: Host,
    /// Period in which every segment is read again. `None` if only requested scrubs run.
    pub scrub_period: Option<Duration>,
    /// Silence after which members count as unhealthy or dead.
    pub health: HealthRules,
    /// Limits of the trash.
    pub trash: TrashRules,
    /// Owners of the files that arrive.
    pub owners: Vec<ShardOwner>,
    /// Number of nodes that hold each shard of a new cluster. 0 means all of them.
    pub copies: u32,
    /// Address of the admin endpoint.
    pub admin: Option<SocketAddr>,
    /// Host names that requests to the admin endpoint may use.
    pub admin_names: Vec<String>,
    /// Endpoint for S3.
    pub s3: Option<s3::Settings>,
    /// File with the cluster's secret.
    pub secret_file: PathBuf,
    /// File with the previous secret.
    pub previous_secret_file: Option<PathBuf>,
    /// Settings that a running node takes up again.
    pub changeable: Changeable,
}

type CutSections = Vec<(u32, Section)>;

/// Returns the configuration of the node that the package installs, if it exists and is valid.
pub fn load_installed() -> Option<Loaded> {
    load(Path::new("/etc/ringway/node.toml")).ok()
}

/// Reads and checks a configuration file. Relative paths in the file start at its directory.
pub fn load(path: &Path) -> Result<Loaded, FileError> {
    let read = |source| FileError::Read { path: path.to_owned(), source };
    let text = fs::read(path).and_then(|saved| Ok(text::decode(&saved).strict()?)).map_err(read)?;
    let mut file: NodeFile = toml::from_str(&text)
        .map_err(|source| FileError::Parse { path: path.to_owned(), source: Box::new(source) })?;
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
    let (register, mut cuts) = file.sections(path)?;
    let engines =
        file.register.iter().filter_map(|(shard, one)| Some((shard.parse().ok()?, one.engine.clone()?)));
    let engines = engines.collect();
    let admin = file.admin;
    let changeable = Changeable::read(&file, &text, path, &base)?;
    file.check_admin(path)?;
    let s3 = file.s3.as_ref().map(|part| part.settings(&file, path, &base)).transpose()?;
    let wrong = |key, given, wanted| FileError::value(path, key, given, wanted);
    if file.root.as_os_str().is_empty() {
        return Err(wrong("root", String::new(), "a directory"));
    }
    let copies = file.copies.map_or(0, u32::from);
    let owners = file.owners(path)?;
    if file.copies == Some(0) || copies as usize > NODES_MAX {
        return Err(wrong("copies", copies.to_string(), "a number of nodes from 1"));
    }
    let unused = file.unused();
    let root_must_exist = file.root_must_exist;
    let admin_names = std::mem::take(&mut file.admin_names);
    let host = match file.cores.host.as_deref() {
        None => Host::default(),
        Some(given) => Host::named(given)
            .ok_or_else(|| wrong("cores.host", given.to_owned(), "pinned, tokio-uring or glommio"))?,
    };
    host.check().map_err(|source| FileError::Host { path: path.to_owned(), source })?;
    let scrub_period = file.transfer.scrub_period();
    let health = file.health.rules(path)?;
    let trash = file.trash.rules(path, &register)?;
    cuts.iter_mut().for_each(|(_, section)| section.keeps_for = section.keeps_for.max(trash.keep.into()));
    let node = file.into_config(path, &base)?;
    check_root(path, &node.root, root_must_exist)?;
    check_ports(path, node.listen, admin, s3.as_ref().map(|s3| s3.listen))?;
    node.check().map_err(|source| FileError::Config { path: path.to_owned(), source })?;
    unused.iter().for_each(|key| tracing::warn!("{}: {key}", path.display()));
    Ok(Loaded {
        node,
        names,
        register,
        cuts,
        engines,
        host,
        scrub_period,
        health,
        trash,
        owners,
        copies,
        admin,
        admin_names,
        s3,
        secret_file,
        previous_secret_file,
        changeable,
    })
}

/// Refuses a root that is a file, or that is missing although it must exist.
fn check_root(path: &Path, root: &Path, must_exist: bool) -> Result<(), FileError> {
    let wanted = if fs::metadata(root).is_ok_and(|facts| !facts.is_dir()) {
        "a directory, but it is a file"
    } else if must_exist && !crate::node::offline::verify::is_root(root) {
        "a data root that exists, as root_must_exist says; is its disk mounted?"
    } else {
        return Ok(());
    };
    Err(FileError::value(path, "root", root.display(), wanted))
}

/// Refuses listeners that would take each other's port.
fn check_ports(
    path: &Path,
    listen: SocketAddr,
    admin: Option<SocketAddr>,
    s3: Option<SocketAddr>,
) -> Result<(), FileError> {
    if let Some(admin) = admin.filter(|admin| is_one_place(*admin, listen)) {
        return Err(FileError::value(path, "admin", admin, "another address than `listen` is"));
    }
    let is_taken = |s3: &SocketAddr| {
        admin
            .into_iter()
            .chain([listen])
            .any(|other| other.is_ipv4() == s3.is_ipv4() && is_one_place(*s3, other))
    };
    let wrong = |s3| FileError::value(path, "s3.listen", s3, "another address than `listen` and `admin` are");
    s3.filter(is_taken).map(wrong).map_or(Ok(()), Err)
}

/// Whether two listeners need the same address and port.
fn is_one_place(one: SocketAddr, other: SocketAddr) -> bool {
    let is_any = one.ip().is_unspecified() || other.ip().is_unspecified();
    one.port() != 0 && one.port() == other.port() && (is_any || one.ip() == other.ip())
}

impl Transfer {
    fn scrub_period(&self) -> Option<Duration> {
        Some(self.scrub_days.unwrap_or(SCRUB_PERIOD)).filter(|period| !period.is_zero())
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
        let mut plain = Vec::new();
        let mut cuts = Vec::new();
        for (given, section) in &self.register {
            let wrong = |wanted| FileError::value(path, "register", given, wanted);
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
            return Err(FileError::value(path, "admin", given, wanted));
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
        let keys = self.s3.iter_mut().flat_map(S3Part::files);
        let previous = previous.chain(authority).chain(certificate).chain(key).chain(keys);
        let segments = self.segments.values_mut().map(|dir| ("segments", dir));
        let fixed = [("root", &mut self.root), ("secret_file", &mut self.secret_file)];
        for (key, place) in fixed.into_iter().chain(previous).chain(segments) {
            let given = place.display().to_string();
            let refused = || FileError::value(path, key, given, home::NOT_EXPANDED);
            *place = home::expand(base, place, env::var_os("HOME")).ok_or_else(refused)?;
        }
        Ok(())
    }

    fn into_config(self, path: &Path, base: &Path) -> Result<NodeConfig, FileError> {
        let wrong = |key, given: &str, wanted| FileError::value(path, key, given, wanted);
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
        let cores = CoreConfig::default();
        let raft = RaftConfig::default();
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

impl HealthPart {
    /// Returns the thresholds, of which the second one has to be longer.
    fn rules(&self, path: &Path) -> Result<HealthRules, FileError> {
        let usual = HealthRules::default();
        let unhealthy_after = self.unhealthy_millis.map_or(usual.unhealthy_after, Nanos::from_millis);
        let dead_after = self.dead_millis.map_or(usual.dead_after, Nanos::from_millis);
        if unhealthy_after.0 > 0 && unhealthy_after < dead_after {
            return Ok(HealthRules { unhealthy_after, dead_after });
        }
        let given = format!("{} ms", dead_after.0 / 1_000_000);
        let wanted = "longer than health.unhealthy_millis, which is more than 0";
        Err(FileError::value(path, "health.dead_millis", given, wanted))
    }
}

impl TrashPart {
    /// Returns the rules of a node that watches these directories.
    fn rules(&self, path: &Path, watched: &[Watched]) -> Result<TrashRules, FileError> {
        let check = |key, given: Option<u64>, range: std::ops::RangeInclusive<u64>, wanted| match given {
            Some(given) if !range.contains(&given) => Err(FileError::value(path, key, given, wanted)),
            Some(_) | None => Ok(()),
        };
        let positive = "above 0; `keep_seconds = 0` switches the trash off";
        check("trash.keep_seconds", self.keep_seconds, 0..=KEEP_SECONDS_MAX, "at most ten years")?;
        check("trash.max_percent", self.max_percent.map(u64::from), 1..=90, "from 1 to 90")?;
        check("trash.free_percent", self.free_percent.map(u64::from), 0..=90, "from 0 to 90")?;
        check("trash.max_bytes", self.max_bytes, 1..=u64::MAX, positive)?;
        check("trash.max_files", self.max_files.map(|files| files as u64), 1..=u64::MAX, positive)?;
        let mut rules = TrashRules::default();
        rules.keep = self.keep_seconds.map_or(rules.keep, Duration::from_secs);
        rules.max_percent = self.max_percent.unwrap_or(rules.max_percent);
        rules.free_percent = self.free_percent.unwrap_or(rules.free_percent);
        rules.max_bytes = self.max_bytes.unwrap_or(rules.max_bytes);
        rules.max_files = self.max_files.unwrap_or(rules.max_files);
        rules.watched = watched.iter().map(|watched| ShardId(watched.shard)).collect();
        Ok(rules)
    }
}
