//! Layout of a cluster's root. The first start creates the secret, the ports and one configuration file per node. Later
//! starts read them.

use std::fs::DirBuilder;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;

use ringway::ids::ClusterId;

use super::args::Up;
use super::children::wait_for_ports;
use super::live::Live;
use super::root::write_durably;
use crate::cli::access::secret::{self, read_random};
use crate::cli::cluster::placement;
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::log;
use crate::daemon::{self, NodeFile};

/// Name of a node's configuration file in the node's root.
pub(crate) const CONFIG: &str = "node.toml";
/// Range in which free ports are searched. It is below the ports that the system uses for outgoing connections. Such a
/// connection could otherwise take a port while its node is not running.
const PORTS: std::ops::Range<u16> = 20_000..32_000;
const NODES: u16 = 3;
const SHARDS: u32 = 2;
/// Number of buffers in each node's slab. It is small, because several nodes share this machine's memory.
const SLAB_BUFFERS: u16 = 16;

/// Cluster of a root.
pub(super) struct Plan {
    /// Absolute path of the root.
    pub(super) root: PathBuf,
    /// File with the cluster's secret.
    pub(super) secret_file: PathBuf,
    /// Nodes of the cluster, from 1.
    pub(super) nodes: Vec<LocalNode>,
    /// Number of shards.
    pub(super) shards: u32,
    /// Number of copies in the configuration, or 0.
    copies: u32,
    /// Whether this start created the cluster.
    pub(super) is_new: bool,
    /// Whether node 1 replicates shard 0 as cuts.
    pub(super) is_live: bool,
}

/// Files and addresses of one node.
pub(super) struct LocalNode {
    /// Number of the node.
    pub(super) node: u64,
    /// Root of the node.
    pub(super) dir: PathBuf,
    /// Configuration file of the node.
    pub(super) config: PathBuf,
    /// Address that peers connect to.
    pub(super) listen: SocketAddr,
    /// Address of the admin endpoint.
    pub(super) admin: SocketAddr,
    /// Address of the endpoint for S3.
    pub(super) s3: Option<SocketAddr>,
}

impl Plan {
    /// Reads the cluster of a root, or creates one if there is none.
    pub(super) fn prepare(
        args: &Up,
        live: Option<&Live>,
        root: &Path,
        stop: &AtomicBool,
    ) -> Result<Self, Failure> {
        let secret_file = root.join("secret");
        if !secret_file.exists() {
            secret::new(&secret_file)?;
        }
        secret::read(&secret_file)?;
        let is_new = !root.join("node-1").join(CONFIG).exists();
        if is_new {
            live.map_or(Ok(()), Live::check_unused)?;
            make(args, live, root, stop)?;
        }
        let mut plan = Self { is_new, ..read(root, secret_file.clone(), live)? };
        if args.s3 && super::s3::configure(args, &plan, stop)? {
            plan = Self { is_new, ..read(root, secret_file, live)? };
        }
        if plan.is_live && args.import.is_some() {
            let why = "the cluster there watches a directory, and takes no import; choose another --root";
            return Err(Failure::new(Exit::Config, why).at(root.display()));
        }
        let wanted = |name: &str, given: Option<u64>, found: u64| match given {
            Some(given) if given != found => {
                let why = format!("{}: the cluster there has {found} {name}, not {given}", root.display());
                Err(Failure::new(Exit::Config, why))
            }
            _ => Ok(()),
        };
        wanted("nodes", args.nodes.map(u64::from), plan.nodes.len() as u64)?;
        wanted("shards", args.shards.map(u64::from), u64::from(plan.shards))?;
        let first = plan.nodes[0].listen.port();
        if args.port != 0 && args.port != first {
            // The first release accepted the option and ignored it.
            let root = root.display();
            log::say(&format!(
                "ringway: --port is not used: the cluster in {root} has the ports from {first}"
            ));
        }
        if args.copies.is_some_and(|copies| u32::from(copies) != plan.copies) {
            tracing::warn!("--copies has no effect on an existing cluster; use `ringway cluster replicas`");
        }
        placement::warn_of_few_nodes(args.copies.map(u32::from), plan.nodes.len());
        Ok(plan)
    }

    /// Directory of a shard's segments on node 1.
    pub(super) fn segments(&self, shard: u32) -> PathBuf {
        self.nodes[0].segments(shard)
    }
}

impl LocalNode {
    /// Directory of a shard's segments in the node's root.
    pub(super) fn segments(&self, shard: u32) -> PathBuf {
        self.dir.join(ringway::ids::ShardId(shard).group().folder()).join("segments")
    }
}

fn node_dir(root: &Path, node: u64) -> PathBuf {
    root.join(format!("node-{node}"))
}

fn read(root: &Path, secret_file: PathBuf, live: Option<&Live>) -> Result<Plan, Failure> {
    let load = |node: u64| -> Result<_, Failure> {
        let dir = node_dir(root, node);
        let config = dir.join(CONFIG);
        let loaded = daemon::load(&config).map_err(|error| Failure::new(Exit::Config, error))?;
        let none = || Failure::new(Exit::Config, format!("{}: there is no admin address", config.display()));
        let admin = loaded.admin.ok_or_else(none)?;
        let local = LocalNode {
            node,
            dir,
            config,
            listen: loaded.node.listen,
            admin,
            s3: loaded.s3.as_ref().map(|s3| s3.listen),
        };
        Ok((local, loaded))
    };
    let (first, loaded) = load(1)?;
    live.map_or(Ok(()), |live| live.check_same(&loaded, root))?;
    let (count, shards) = (loaded.node.members.len(), loaded.node.shards);
    let is_live = loaded.cuts.iter().any(|(shard, _)| *shard == 0);
    let mut nodes = vec![first];
    for node in 2..=count as u64 {
        nodes.push(load(node)?.0);
    }
    Ok(Plan {
        root: root.to_owned(),
        secret_file,
        nodes,
        shards,
        copies: loaded.copies,
        is_new: false,
        is_live,
    })
}

/// Writes the files of the nodes. The file of node 1 is written last and marks the cluster as complete. Without it, the
/// next start writes all files again.
fn make(args: &Up, live: Option<&Live>, root: &Path, stop: &AtomicBool) -> Result<(), Failure> {
    let (nodes, shards) = (
        args.nodes.unwrap_or(NODES),
        args.shards.unwrap_or(if live.is_some() && !args.s3 { 1 } else { SHARDS }),
    );
    let mut id = [0; ClusterId::BYTES];
    read_random(&mut id)?;
    let ports = ports(args.port, usize::from(nodes) * 2, stop)?;
    let (listen, admin) = ports.split_at(usize::from(nodes));
    let members = (1..).zip(listen).map(|(node, address): (u64, _)| (node.to_string(), address.to_string()));
    for node in (1..=nodes).rev() {
        let dir = node_dir(root, u64::from(node));
        let made = DirBuilder::new().recursive(true).mode(0o700).create(&dir);
        made.map_err(|error| Failure::from(error).at(dir.display()))?;
        let mut file = NodeFile {
            cluster: ClusterId(id).to_string(),
            node: u64::from(node),
            root: PathBuf::from("."),
            listen: listen[usize::from(node) - 1].to_string(),
            admin: Some(admin[usize::from(node) - 1]),
            secret_file: PathBuf::from("../secret"),
            shards,
            copies: args.copies,
            members: members.clone().collect(),
            cores: daemon::Cores { slab_buffers: Some(SLAB_BUFFERS), ..daemon::Cores::default() },
            ..NodeFile::default()
        };
        if let Some(live) = live.filter(|_| node == 1) {
            live.configure(&mut file);
        }
        let text = toml::to_string(&file).map_err(Failure::failed)?;
        write_durably(&dir.join(CONFIG), text.as_bytes())?;
    }
    Ok(())
}

/// Returns loopback addresses for the nodes. The ports start at `first`, unless that is 0. Otherwise free ports are
/// searched from a random position.
pub(super) fn ports(first: u16, count: usize, stop: &AtomicBool) -> Result<Vec<SocketAddr>, Failure> {
    let address = |port| SocketAddr::from(([127, 0, 0, 1], port));
    if first != 0 {
        let last = usize::from(first) + count - 1;
        if last > usize::from(u16::MAX) {
            return Err(Failure::new(
                Exit::Usage,
                format!("--port {first}: {count} ports are needed from there"),
            ));
        }
        let all: Vec<_> = (first..).take(count).map(address).collect();
        // Nothing was written yet, so that the next start may choose other ports.
        wait_for_ports(all.iter().copied(), stop)
            .map_err(|why| Failure::failed(format!("{why}; choose another --port, or leave it out")))?;
        return Ok(all);
    }
    let mut random = [0; 2];
    read_random(&mut random)?;
    let start = u16::from_le_bytes(random) % (PORTS.end - PORTS.start);
    let candidates = PORTS.skip(usize::from(start)).chain(PORTS).take(PORTS.len()).map(address);
    // All ports stay bound until the last one is found, so that none is found twice.
    let bound: Vec<_> = candidates.filter_map(|at| TcpListener::bind(at).ok()).take(count).collect();
    let found = bound.iter().map(TcpListener::local_addr).collect::<std::io::Result<Vec<_>>>()?;
    if found.len() < count {
        return Err(Failure::failed(format!("{} of {count} ports of 127.0.0.1 are free", found.len())));
    }
    Ok(found)
}
