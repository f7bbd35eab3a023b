//! `ringway join`: makes a new node from a join token, runs it, and adds it to the cluster.
//!
//! A seed suggests the next free number, and the cluster's log decides which node gets it. A node that loses the number
//! to another one discards the state that it has made under that number, and asks again.

use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::DirBuilderExt;
use std::path::{self, Path, PathBuf};
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle};
use std::time::Duration;
use std::{fs, io};

use clap::Args;
use ringway::Engine;
use ringway::admin::members::{Invitation, JoinToken};
use ringway::internal::text;
use ringway::internal::{attachment_of, sync_folder};

use super::applicant::{Applicant, soon};
use super::config::PLAIN;
use super::join_s3::{self, Newcomer};
use super::lifecycle::{self, Node};
use super::start;
use crate::cli::access::secret::{read_private, write_private};
use crate::cli::client::address::AdminAddress;
use crate::cli::client::args::EndpointArgs;
use crate::cli::client::endpoint::client_within;
use crate::cli::process::exit::{Exit, Failure, at};
use crate::cli::process::output::{Output, shell_word};
use crate::cli::process::stop::stop_signal;
use crate::daemon::access::credentials;
use crate::daemon::{InviteBody, Loaded, root_disk, routes};

/// Time to wait for the answer of a seed.
const ANSWER_TIME: Duration = Duration::from_secs(5);
/// Empty file in a root that has nothing but what this command made, under a number that it may still lose.
const UNDECIDED: &str = "joining";
const SECRET: &str = "secret";
const PREVIOUS_SECRET: &str = "previous-secret";

/// `ringway join`.
#[derive(Args, Debug)]
pub(crate) struct Join {
    /// Admin address or URL of a member of the cluster. Can be repeated, or be a list with commas.
    #[arg(long, required = true, value_delimiter = ',')]
    seed: Vec<AdminAddress>,
    /// File with the authority of the members' certificates, for admin addresses with TLS.
    #[arg(long)]
    authority_file: Option<PathBuf>,
    /// File with a token of `ringway cluster token`. Only its owner may read it, and only the first start needs it.
    #[arg(long)]
    token_file: PathBuf,
    /// Directory of the new node's files. Its configuration is written there.
    #[arg(long)]
    root: PathBuf,
    /// Address to listen on. If the seed serves S3, this node does so too, at this port plus two.
    #[arg(long)]
    listen: SocketAddr,
    /// Address where the other nodes reach this one, if it is not the one to listen on.
    #[arg(long)]
    address: Option<SocketAddr>,
    /// Address of the node's own admin endpoint.
    #[arg(long)]
    admin: Option<SocketAddr>,
    /// Number of the new node. Without it, the node gets the number of the member with its address, or else the next
    /// free one.
    #[arg(long)]
    node: Option<u64>,
    /// Directory with `authority.pem` and the node's certificate, as `ringway certs` makes it. The node then requires
    /// TLS for its connections.
    #[arg(long, value_name = "DIR")]
    certs: Option<PathBuf>,
    /// Write the permission for plain links beyond loopback, for a cluster without TLS in a trusted network.
    #[arg(long, conflicts_with = "certs")]
    plain: bool,
}

/// Answer of a seed.
struct Invited {
    invitation: Invitation,
    /// Previous secret, during a change of the secret.
    previous: Option<String>,
    /// Keys and settings of the seed's endpoint for S3.
    s3: Option<String>,
}

/// Runs the node. Its configuration is made first if there is none.
pub(crate) fn run(args: &Join, output: Output) -> Result<(), Failure> {
    let config = args.root.join("node.toml");
    let undecided = args.root.join(UNDECIDED);
    let stop = stop_signal()?;
    loop {
        let is_new = !config.exists();
        if is_new {
            let notes = root_disk::note_paths(&config, None);
            root_disk::check(&args.root, &notes).map_err(|why| Failure::new(Exit::Config, why))?;
            configure(args, &config)?;
        }
        let loaded = start::load(&config, &stop);
        // The next attempt would take this file in place of its corrected flags.
        if is_new && loaded.is_err() {
            fs::remove_file(&config).map_err(at(&config))?;
        }
        let Some(loaded) = loaded? else { return Ok(()) };
        warn_of_unused(args, &loaded, &config);
        let mut applicant = Some(Applicant {
            seeds: seeds(args),
            admin_tokens: credentials::read(&loaded)?.admin.tokens,
            number: loaded.node.node.0,
            address: args.address.unwrap_or(args.listen),
            configured: loaded.node.members.get(&loaded.node.node).copied(),
            undecided: Some(undecided.clone()).filter(|mark| mark.exists()),
        });
        let mut adding: Option<JoinHandle<bool>> = None;
        // The seed dials the node, so the node asks only when it listens.
        let mut has_lost = |engine: &Engine| -> Result<bool, Failure> {
            if let Some(applicant) = applicant.take() {
                let engine = engine.clone();
                let thread = thread::Builder::new().name("ringway-join".to_owned());
                adding = Some(thread.spawn(move || applicant.loses_number(engine))?);
            }
            Ok(adding.take_if(|adding| adding.is_finished()).is_some_and(|done| done.join().unwrap_or(false)))
        };
        let config = config.clone();
        let node =
            Node { config, host: None, bootstrap: false, bootstrap_node: None, stop_with_stdin: false };
        if !lifecycle::run_until(&node, output, &stop, &mut has_lost)? {
            return Ok(());
        }
        // A start without a configuration finishes the job, if this process is killed.
        write_private(&undecided, "")?;
        fs::remove_file(&node.config).and_then(|()| sync_folder(&args.root)).map_err(at(&node.config))?;
    }
}

/// Warns of the flags that differ from the configuration of an earlier start.
fn warn_of_unused(args: &Join, loaded: &Loaded, config: &Path) {
    let flags = [
        ("--listen", args.listen != loaded.node.listen),
        ("--admin", args.admin.is_some() && args.admin != loaded.admin),
        ("--node", args.node.is_some_and(|node| node != loaded.node.node.0)),
        ("--certs", args.certs.is_some() && loaded.changeable.tls.is_none()),
        ("--plain", args.plain && !loaded.changeable.plain_beyond_loopback),
    ];
    for (flag, _) in flags.iter().filter(|(_, differs)| *differs) {
        tracing::warn!(
            "{flag} has no effect on the configuration after the first start; edit {}",
            config.display()
        );
    }
}

/// Asks for an invitation, and writes the node's secrets and configuration.
fn configure(args: &Join, config: &Path) -> Result<(), Failure> {
    check_links(args, args.address.into_iter().chain([args.listen]))?;
    let seeds = seeds(args);
    let undecided = args.root.join(UNDECIDED);
    let is_again = undecided.exists();
    let given = read_private("token", &args.token_file).map_err(Failure::from).and_then(|bytes| {
        let wrong =
            |why: &dyn std::fmt::Display| Failure::new(Exit::Config, why).at(args.token_file.display());
        let token = text::decode(&bytes).strict().map_err(|flaw| wrong(&flaw))?;
        JoinToken::parse(&token).map_err(|error| wrong(&error))
    });
    // A node that asks again has the secret, and its token may have expired meanwhile.
    let own = |name| JoinToken::new(&text::decode(&fs::read(args.root.join(name)).ok()?).lossy, soon()).ok();
    let mut tokens: Vec<_> =
        [SECRET, PREVIOUS_SECRET].into_iter().filter(|_| is_again).filter_map(own).collect();
    match given {
        Ok(token) => tokens.push(token),
        Err(failure) if tokens.is_empty() => return Err(failure),
        Err(_) => {}
    }
    let Invited { invitation, previous, s3 } = invited(&seeds, &tokens)?;
    check_links(args, invitation.members.values().copied())?;
    let former = former_number(args, &invitation)?;
    fs::DirBuilder::new().recursive(true).mode(0o700).create(&args.root).map_err(at(&args.root))?;
    write_private(&args.root.join(SECRET), &format!("{}\n", invitation.secret))?;
    if let Some(previous) = &previous {
        write_private(&args.root.join(PREVIOUS_SECRET), &format!("{previous}\n"))?;
    }
    let state = node_state(&args.root).map_err(at(&args.root))?;
    if is_again {
        for path in &state {
            if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }.map_err(at(path))?;
            path.parent().map_or(Ok(()), sync_folder).map_err(at(path))?;
        }
    } else if state.is_empty() && args.node.or(former).is_none() {
        write_private(&undecided, "")?;
    }
    let number = args.node.or(former).unwrap_or(invitation.node.0);
    let guards_reads = seeds.iter().any(guards_reads);
    let text = config_text(args, &invitation, number, previous.is_some(), guards_reads)?;
    let newcomer =
        Newcomer { root: &args.root, listen: args.listen, admin: args.admin, has_tls: args.certs.is_some() };
    let section = match s3 {
        Some(offer) => newcomer.take(&offer)?,
        None if seeds.iter().any(serves_s3) => join_s3::without("has sent no access keys"),
        None => String::new(),
    };
    write_private(config, &(text + &section))
}

/// Refuses an address beyond loopback unless the flags say how its links are protected. Nothing is written before, so
/// that the next attempt takes its corrected flags.
fn check_links(args: &Join, mut addresses: impl Iterator<Item = SocketAddr>) -> Result<(), Failure> {
    let open = addresses.find(|address| !address.ip().to_canonical().is_loopback());
    let Some(address) = open.filter(|_| args.certs.is_none() && !args.plain) else { return Ok(()) };
    let why = format!(
        "{address} is beyond loopback, and files would cross the network unencrypted; give --certs, or --plain if the \
         cluster has plain links in a trusted network"
    );
    Err(Failure::new(Exit::Usage, why))
}

/// Returns the number of the member with this node's address. The node is that member, which may have lost its disk.
fn former_number(args: &Join, invitation: &Invitation) -> Result<Option<u64>, Failure> {
    let address = args.address.unwrap_or(args.listen);
    let former = invitation.members.iter().find(|(_, known)| **known == address).map(|(node, _)| node.0);
    match former.zip(args.node) {
        Some((former, given)) if former != given => {
            let why = format!(
                "node {former} has the address {address}; leave --node out to return as that node, or first run \
                 `ringway members remove --node {former}`"
            );
            Err(Failure::new(Exit::Usage, why))
        }
        Some(_) => Ok(former),
        None => {
            let Some(former) = former else { return Ok(None) };
            if TcpStream::connect_timeout(&address, Duration::from_secs(1)).is_ok() {
                let why = format!(
                    "node {former} has the address {address}, and a program listens there; give this node another \
                     address, or `--node {former}` if it is that node"
                );
                return Err(Failure::new(Exit::Usage, why));
            }
            let root = args.root.display();
            tracing::warn!(%root, "node {former} has the address {address}; this root becomes that node");
            Ok(Some(former))
        }
    }
}

/// Returns the files and folders that a node has made in a root under its number. Segments, quarantine and trash are
/// not among them.
fn node_state(root: &Path) -> io::Result<Vec<PathBuf>> {
    let mut state = Vec::new();
    for entry in fs::read_dir(root)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with("shard-") {
            let own = ["raft", "session", "readable", "queue"].map(|name| entry.path().join(name));
            state.extend(own.into_iter().filter(|path| path.exists()));
        } else if ["identity", "birth", "cluster"].contains(&name.as_str()) || name.starts_with("log-mark.") {
            state.push(entry.path());
        }
    }
    Ok(state)
}

/// Returns the admin endpoints of the seeds.
fn seeds(args: &Join) -> Vec<EndpointArgs> {
    let seed = |endpoint: &AdminAddress| EndpointArgs {
        endpoint: vec![endpoint.clone()],
        authority_file: args.authority_file.clone(),
    };
    args.seed.iter().map(seed).collect()
}

/// Returns the invitation of the first seed that gives one.
fn invited(seeds: &[EndpointArgs], tokens: &[JoinToken]) -> Result<Invited, Failure> {
    let mut last = Failure::new(Exit::Usage, "no seed was given");
    for (seed, token) in seeds.iter().flat_map(|seed| tokens.iter().map(move |token| (seed, token))) {
        let request = token.request();
        let body = InviteBody { request: request.to_text() };
        let answer = client_within(seed, ANSWER_TIME).and_then(|seed| {
            let sealed = seed.call::<routes::Invite>(&body)?.invitation;
            let (invitation, previous) =
                request.read_with_previous(&sealed).map_err(|error| Failure::new(Exit::Auth, error))?;
            Ok(Invited { invitation, previous, s3: attachment_of(&request, &sealed) })
        });
        match answer {
            Ok(invitation) => return Ok(invitation),
            Err(_) if stop_signal()?.load(Ordering::Relaxed) => {
                return Err(Failure::new(Exit::Interrupted, "interrupted before a seed answered"));
            }
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// Returns whether a seed asks for a token before it tells its metrics.
fn guards_reads(seed: &EndpointArgs) -> bool {
    let answer = client_within(seed, ANSWER_TIME).map(|seed| seed.get::<routes::Metrics>());
    answer.is_ok_and(|answer| answer.is_err_and(|error| error.is_unauthorized()))
}

fn serves_s3(seed: &EndpointArgs) -> bool {
    let answer = client_within(seed, ANSWER_TIME).map(|seed| seed.document::<routes::Status>());
    answer.is_ok_and(|answer| answer.is_ok_and(|status| status["s3"].is_object()))
}

fn config_text(
    args: &Join,
    invitation: &Invitation,
    number: u64,
    has_previous: bool,
    guards_reads: bool,
) -> Result<String, Failure> {
    let address = args.address.unwrap_or(args.listen);
    let members = invitation.members.iter().filter(|(node, _)| node.0 != number);
    let members: String = members.map(|(node, address)| format!("{node} = \"{address}\"\n")).collect();
    let guard = if guards_reads { "admin_read_token = true\n" } else { "" };
    let admin = args.admin.map(|admin| format!("admin = \"{admin}\"\n{guard}")).unwrap_or_default();
    let tls = args.certs.as_deref().map(|dir| tls(dir, number)).transpose()?.unwrap_or_default();
    let plain = if args.plain { PLAIN } else { "" };
    let previous =
        if has_previous { format!("previous_secret_file = \"{PREVIOUS_SECRET}\"\n") } else { String::new() };
    let cluster = &invitation.cluster;
    let listen = args.listen;
    let shards = invitation.shards;
    Ok(format!(
        "{tls}{plain}cluster = \"{cluster}\"\nnode = {number}\nroot = \".\"\nlisten = \"{listen}\"\n{admin}\
         secret_file = \"{SECRET}\"\n{previous}shards = {shards}\n\n[members]\n{members}{number} = \"{address}\"\n"
    ))
}

/// Returns the lines of the configuration with which the node requires TLS.
fn tls(dir: &Path, number: u64) -> Result<String, Failure> {
    let dir = path::absolute(dir)?;
    let authority = dir.join("authority.pem");
    let certificate = dir.join(format!("node-{number}.pem"));
    if !certificate.is_file() {
        let why = format!("it is missing; make it with `ringway certs {} --node {number}`", shell_word(&dir));
        return Err(Failure::new(Exit::Config, why).at(certificate.display()));
    }
    // A JSON text is also one in TOML.
    let quoted = |path: &Path| serde_json::Value::from(path.display().to_string()).to_string();
    let authority = quoted(&authority);
    let certificate = quoted(&certificate);
    Ok(format!("tls = \"require\"\nauthority_file = {authority}\ncertificate_file = {certificate}\n"))
}
