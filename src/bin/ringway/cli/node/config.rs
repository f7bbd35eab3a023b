//! `ringway config`: writes the secret and the configurations of a new cluster, or checks one configuration.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{self, Path, PathBuf};

use clap::{Args, Subcommand};
use ringway::admin::new_cluster_id;
use ringway::internal::{CORES_MAX, Permit, check_links, create_flushed, project_of};
use ringway::status::Problem;
use serde::Serialize;

use crate::cli::access::s3_keys::{self, KEYS_FILE};
use crate::cli::access::{certs, secret};
use crate::cli::cluster::placement;
use crate::cli::process::exit::{Exit, Failure, at};
use crate::cli::process::log;
use crate::cli::process::output::{Output, count, print, shell_word};
use crate::daemon::access::credentials::{self, OwnTls, ReadAccess};
use crate::daemon::access::s3_certificate;
use crate::daemon::{self, Address};

/// `ringway config`.
#[derive(Subcommand, Debug)]
pub(crate) enum ConfigCommand {
    /// Write the secret of a new cluster, and the configuration of each of its nodes.
    Init(Init),
    /// Check a configuration file as `ringway node` would, and that an existing data root fits it.
    Check {
        /// Configuration file of the node (TOML).
        #[arg(long)]
        config: PathBuf,
    },
    /// Let the only first member of a new cluster found it, once.
    ///
    /// The node empties the permit when it founds, so it founds no second cluster after a lost disk. `config init`
    /// writes a permit too. Make none for a node whose cluster still exists on other nodes.
    ///
    /// The permit is the file CONFIG.permit. If that folder is read-only, it is the file `permit` in the data root.
    Permit {
        /// Configuration file of the node (TOML).
        #[arg(long)]
        config: PathBuf,
    },
}

/// Note for a store whose buckets all get one shard.
const ONE_SHARD: &str = "With one shard, all buckets share one disk's space for good, however many hosts join.\n\
                         To let the store grow, begin again with --shards 16.";

/// Line with the permission for plain links, between the nodes and in the section `[s3]`.
pub(super) const PLAIN: &str = "plain_beyond_loopback = true\n";

/// `ringway config init`.
#[derive(Args, Debug)]
pub(crate) struct Init {
    /// Directory for the files; created if missing.
    dir: PathBuf,
    /// Address of a node for the others, such as 10.0.0.1:7400. Once for each node, in the order of their numbers. The
    /// admin endpoint gets the next port that no node of the host uses.
    #[arg(long, value_name = "ADDRESS", required = true)]
    member: Vec<Address>,
    /// Number of shards, which cannot be changed later.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1024))]
    shards: u32,
    /// Number of cores of each node. Give the number of processors that a host has for Ringway.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=CORES_MAX as i64))]
    cores: u16,
    /// Number of nodes that hold each shard. Without it, every node holds every shard.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=1000))]
    copies: Option<u16>,
    /// Directory of each node's own files on its host. If several nodes share a host, their numbers are appended.
    #[arg(long, default_value = "/var/lib/ringway/node")]
    root: PathBuf,
    /// Let each node serve S3 at the port after its admin port, and write an access key.
    #[arg(long)]
    s3: bool,
    /// Write the permission for plain links in a trusted network, and no certificates. Others on the network can read
    /// the files. Without it, the nodes and S3 use TLS if a member is beyond loopback.
    #[arg(long)]
    plain: bool,
}

#[derive(Serialize)]
struct Made {
    cluster: String,
    files: Vec<String>,
}

pub(crate) fn init(args: &Init, output: Output) -> Result<(), Failure> {
    let mut taken = args.member.iter().map(host_and_port).collect();
    let admin_ports = next_ports(&args.member, &mut taken)?;
    let s3_ports = if args.s3 { next_ports(&args.member, &mut taken)? } else { Vec::new() };
    placement::warn_of_few_nodes(args.copies.map(u32::from), args.member.len());
    fs::DirBuilder::new().recursive(true).mode(0o700).create(&args.dir).map_err(at(&args.dir))?;
    let mut made = Made { cluster: new_cluster_id().to_string(), files: Vec::new() };
    let secret_file = args.dir.join("secret");
    secret::new(&secret_file)?;
    made.files.push(secret_file.display().to_string());
    let is_local = args.member.iter().all(|member| host_and_port(member).0 == "localhost");
    let has_tls = !is_local && !args.plain;
    if args.s3 {
        s3_keys::provide(&args.dir.join(KEYS_FILE))?;
        made.files.push(args.dir.join(KEYS_FILE).display().to_string());
    }
    if has_tls {
        let files =
            certs::for_new_cluster(&args.dir, args.member.iter().map(|member| host_and_port(member).0))?;
        made.files.extend(files.iter().map(|file| file.display().to_string()));
    }
    for (node, port) in (1..).zip(&admin_ports) {
        let path = args.dir.join(format!("node-{node}.toml"));
        let tls = format!(
            "tls = \"require\"\nauthority_file = \"authority.pem\"\ncertificate_file = \"node-{node}.pem\"\n"
        );
        let plain = if args.plain { PLAIN } else { "" };
        let text = text(args, &made.cluster, node, *port, if has_tls { &tls } else { plain })?;
        let s3 =
            s3_ports.get(node - 1).map(|port| s3_section(&args.member[node - 1], *port, is_local, has_tls));
        create_flushed(&path, (text + &s3.unwrap_or_default()).as_bytes(), 0o666).map_err(at(&path))?;
        made.files.push(path.display().to_string());
        if args.member.len() == 1 {
            let permit = Permit::of(&path, &args.root).write(&secret_file).map_err(at(&path))?;
            made.files.push(args.dir.join(permit.file_name().unwrap_or_default()).display().to_string());
        }
    }
    print(output, &made, |out| {
        made.files.iter().try_for_each(|file| writeln!(out, "created {file}"))?;
        (1..)
            .zip(&admin_ports)
            .try_for_each(|(node, port)| writeln!(out, "node {node}: admin on 127.0.0.1:{port}"))?;
        for ((node, member), port) in (1..).zip(&args.member).zip(&s3_ports) {
            let host = member.given().rsplit_once(':').unwrap_or_default().0;
            let host = if is_local { "127.0.0.1" } else { host };
            writeln!(out, "node {node}: S3 on {}://{host}:{port}", if has_tls { "https" } else { "http" })?;
        }
        if args.s3 && args.shards == 1 {
            writeln!(out, "{ONE_SHARD}")?;
        }
        if has_tls {
            let keys = if args.s3 { format!("{KEYS_FILE}, ") } else { String::new() };
            let clients = if args.s3 { " Clients need authority.pem." } else { "" };
            writeln!(
                out,
                "Each host also needs {keys}authority.pem and its node-N.pem.{clients}\n\
                 Keep authority.key off the hosts; it renews the certificates."
            )?;
        } else if args.s3 && !is_local {
            writeln!(out, "Each host also needs {KEYS_FILE}.")?;
        }
        if is_local {
            let dir = shell_word(&args.dir);
            return writeln!(
                out,
                "Start each node with `ringway node --config {dir}/node-N.toml --bootstrap-node 1`."
            );
        }
        writeln!(
            out,
            "Copy node-N.toml to host N as /etc/ringway/node.toml, and the secret beside it. Then start `ringway \
             node` on each host, the first time with --bootstrap on one of them."
        )?;
        if args.member.len() == 1 {
            writeln!(out, "Before that, run `ringway config permit --config /etc/ringway/node.toml` there.")?;
        }
        Ok(())
    })
}

/// Returns the host and the port of a member. All loopback addresses are one host.
fn host_and_port(member: &Address) -> (String, u16) {
    let (host, port) = member.given().rsplit_once(':').expect("an address has a port");
    let host = match host.trim_matches(['[', ']']).parse::<IpAddr>().map(|ip| ip.to_canonical()) {
        Ok(ip) if ip.is_loopback() => "localhost".to_owned(),
        Ok(ip) => ip.to_string(),
        Err(_) => host.to_lowercase(),
    };
    (host, port.parse().expect("an address has a port"))
}

/// Returns a further port for each member: the first one after its own that no node of its host uses.
fn next_ports(members: &[Address], taken: &mut BTreeSet<(String, u16)>) -> Result<Vec<u16>, Failure> {
    let choose = |(index, member): (usize, &Address)| {
        let wrong = |why| Failure::new(Exit::Usage, why).at(member.given());
        if members[..index].contains(member) {
            return Err(wrong("two members have this address"));
        }
        let (host, own) = host_and_port(member);
        let free = (own..=u16::MAX).find(|port| taken.insert((host.clone(), *port))).filter(|_| own > 0);
        free.ok_or_else(|| {
            wrong("a port from 1 to 65534 is needed, and a free one after it for each endpoint")
        })
    };
    members.iter().enumerate().map(choose).collect()
}

/// Returns whether several nodes have the same host, as on a machine for trials.
fn share_a_host(members: &[Address]) -> bool {
    members.iter().map(|member| host_and_port(member).0).collect::<BTreeSet<_>>().len() < members.len()
}

fn s3_section(member: &Address, port: u16, is_local: bool, has_tls: bool) -> String {
    let any = if member.given().starts_with('[') { "[::]" } else { "0.0.0.0" };
    let (host, tls) = match (is_local, has_tls) {
        (true, _) => ("127.0.0.1", ""),
        (false, true) => (any, "tls = true\n"),
        (false, false) => (any, PLAIN),
    };
    format!("\n[s3]\nlisten = \"{host}:{port}\"\nkeys_file = \"{KEYS_FILE}\"\n{tls}")
}

fn text(args: &Init, cluster: &str, node: usize, port: u16, tls: &str) -> Result<String, Failure> {
    let own = args.member[node - 1].given();
    let root = match share_a_host(&args.member) {
        true => format!("{}-{node}", args.root.display()),
        false => args.root.display().to_string(),
    };
    // A relative root is meant from here, and the configuration takes it from its own folder.
    let root = path::absolute(root)?.display().to_string();
    // A JSON text is also one in TOML.
    let quoted = |text: &str| serde_json::Value::from(text).to_string();
    let root = quoted(&root);
    let listen = quoted(own);
    let shards = args.shards;
    let copies = args.copies.map(|copies| format!("copies = {copies}\n")).unwrap_or_default();
    let cores = if args.cores > 1 { format!("\n[cores]\ncount = {}\n", args.cores) } else { String::new() };
    let members =
        (1..).zip(&args.member).map(|(node, address)| format!("{node} = {}\n", quoted(address.given())));
    Ok(format!(
        "cluster = \"{cluster}\"\nnode = {node}\nroot = {root}\nlisten = {listen}\nadmin = \"127.0.0.1:{port}\"\n\
         secret_file = \"secret\"\nshards = {shards}\n{copies}{tls}\n[members]\n{}{cores}",
        members.collect::<String>()
    ))
}

#[derive(Serialize)]
struct Checked {
    config: String,
    node: u64,
    members: usize,
    shards: u32,
    problems: Vec<Problem>,
}

/// Checks that the data root fits the configuration. Only the node's user may be able to read the root.
fn check_root(loaded: &daemon::Loaded) -> Result<(), Failure> {
    let root = loaded.node.root.display();
    match ringway::internal::check_root(&loaded.node) {
        Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => {
            log::say(&format!("warning: the data root {root} was not checked: {error}"));
            Ok(())
        }
        checked => checked.map_err(|error| Failure::new(Exit::Config, error).at(root)),
    }
}

/// Checks that files can be linked and renamed between a shard's directory and `.ringway` beside it. The start reports
/// a directory that cannot be opened.
fn check_directory(directory: &Path) -> Result<(), String> {
    let open =
        |path: &Path| File::open(path).and_then(|folder| Ok((folder.metadata()?.dev(), project_of(&folder))));
    let above = || open(directory.parent().unwrap_or(directory));
    let (Ok(own), Ok(private)) =
        (open(directory), open(&directory.with_file_name(".ringway")).or_else(|_| above()))
    else {
        return Ok(());
    };
    let cause = match own == private {
        true => return Ok(()),
        false if own.0 != private.0 => "it is a mount point or a btrfs subvolume",
        false => "it has another project quota than the folder above it",
    };
    Err(format!(
        "{cause}, so no file can move between it and `.ringway` beside it; name a folder inside of it"
    ))
}

/// Checks that a node could start with the configuration, and that peers would accept its certificate.
pub(crate) fn check(config: &Path, output: Output) -> Result<(), Failure> {
    let loaded = daemon::load(config)?;
    let read = credentials::read(&loaded)?;
    let links = check_links(&loaded.node, read.access()?);
    let links = links.map_err(|error| Failure::new(Exit::Config, error).at(config.display()))?;
    let ReadAccess { tls, s3, .. } = read;
    tls.iter().try_for_each(OwnTls::check)?;
    s3.iter()
        .try_for_each(|rules| credentials::check_s3(rules, None))
        .map_err(|why| why.context(config.display()))?;
    daemon::choose_host(None, &loaded)
        .map_err(|error| Failure::new(Exit::Config, error).at(config.display()))?;
    let levels = loaded.changeable.log.as_deref().unwrap_or_default();
    log::targets_of("log", levels).map_err(|why| Failure::new(Exit::Config, why).at(config.display()))?;
    check_root(&loaded)?;
    daemon::root_disk::check_node(config, &loaded.node).map_err(|why| Failure::new(Exit::Config, why))?;
    for directory in loaded.node.segments.values() {
        check_directory(directory).map_err(|why| Failure::new(Exit::Config, why).at(directory.display()))?;
    }
    let node = loaded.node.node.0;
    let members = loaded.node.members.len();
    let shards = loaded.node.shards;
    let problems = [
        links,
        loaded.changeable.tls_unused.clone(),
        tls.and_then(|tls| tls.problem()),
        s3.as_ref().and_then(s3_certificate::problem),
        daemon::local_s3_url(&loaded),
    ];
    let problems = problems.into_iter().flatten().collect();
    let checked = Checked { config: config.display().to_string(), node, members, shards, problems };
    print(output, &checked, |out| {
        let members = count(members as u64, "member");
        let shards = count(shards, "shard");
        writeln!(out, "{}: OK (node {node} of {members}, {shards})", checked.config)?;
        checked.problems.iter().try_for_each(|problem| writeln!(out, "problem: {problem}"))
    })
}
