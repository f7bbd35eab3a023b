//! Prepares a root for a start. The first start creates the secret, the ports and one configuration file per node.
//! Later starts compare them with the arguments.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;

use ringway::ClusterId;
use ringway::internal::Permit;

use super::args::Up;
use super::live::Live;
use super::plan::{CONFIG, Plan, node_dir};
use super::ports::ports;
use super::root::write_durably;
use super::s3;
use crate::cli::access::secret::{self, read_random};
use crate::cli::cluster::placement;
use crate::cli::process::exit::{Exit, Failure, at};
use crate::cli::process::log;
use crate::daemon::{self, Loaded, NodeFile};

const NODES: u16 = 3;
const SHARDS: u32 = 2;
/// Number of buffers in each node's slab. It is small, because several nodes share this machine's memory.
const SLAB_BUFFERS: u16 = 16;

/// Reads the cluster of a root, or creates one if there is none.
pub(super) fn prepare(
    args: &Up,
    live: Option<&Live>,
    root: &Path,
    stop: &AtomicBool,
) -> Result<Plan, Failure> {
    let secret_file = root.join("secret");
    if !secret_file.exists() {
        secret::new(&secret_file)?;
    }
    secret::read(&secret_file)?;
    let is_new = !node_dir(root, 1).join(CONFIG).exists();
    if is_new {
        live.map_or(Ok(()), Live::check_unused)?;
        make(args, live, root, stop)?;
    }
    let check = |first: &Loaded| live.map_or(Ok(()), |live| live.check_same(first, root));
    let mut plan = Plan { is_new, ..Plan::read(root, secret_file.clone(), check)? };
    if args.s3 && s3::configure(args, &plan, stop)? {
        plan = Plan { is_new, ..Plan::read(root, secret_file, check)? };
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
        log::say(&format!("ringway: --port is not used: the cluster in {root} has the ports from {first}"));
    }
    if args.copies.is_some_and(|copies| u32::from(copies) != plan.copies) {
        tracing::warn!("--copies has no effect on an existing cluster; use `ringway cluster replicas`");
    }
    placement::warn_of_few_nodes(args.copies.map(u32::from), plan.nodes.len());
    Ok(plan)
}

/// Writes the files of the nodes. The file of node 1 is written last and marks the cluster as complete. Without it, the
/// next start writes all files again.
fn make(args: &Up, live: Option<&Live>, root: &Path, stop: &AtomicBool) -> Result<(), Failure> {
    let nodes = args.nodes.unwrap_or(NODES);
    let shards = args.shards.unwrap_or(if live.is_some() && !args.s3 { 1 } else { SHARDS });
    let mut id = [0; ClusterId::BYTES];
    read_random(&mut id)?;
    let ports = ports(args.port, usize::from(nodes) * 2, stop)?;
    let (listen, admin) = ports.split_at(usize::from(nodes));
    let members = (1..).zip(listen).map(|(node, address): (u64, _)| (node.to_string(), address.to_string()));
    for node in (1..=nodes).rev() {
        let dir = node_dir(root, u64::from(node));
        let made = DirBuilder::new().recursive(true).mode(0o700).create(&dir);
        made.map_err(at(&dir))?;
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
        if nodes == 1 {
            Permit::of(&dir.join(CONFIG), &dir).write(&root.join("secret")).map_err(at(&dir))?;
        }
        let text = toml::to_string(&file).map_err(Failure::failed)?;
        write_durably(&dir.join(CONFIG), text.as_bytes())?;
    }
    Ok(())
}
