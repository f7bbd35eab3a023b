//! `ringway join`: makes a new node from a join token, runs it, and adds it to the cluster.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{self, Path};
use std::thread;
use std::time::{Duration, Instant};

use ringway::engine::{Invitation, JoinToken};

use super::args::{self, Output};
use super::args_cluster::Join;
use super::ask::{Done, asked_within, token};
use super::exit::{Exit, Failure};
use super::node;
use super::output::shell_word;
use crate::daemon::{Address, InviteBody, InviteReport, MemberBody, MemberRole};

/// Time to wait for the answer of a seed.
const ANSWER_TIME: Duration = Duration::from_secs(5);
/// Time for which the cluster is asked to add the node.
const JOINS_WITHIN: Duration = Duration::from_secs(600);
/// Pause between two attempts.
const RETRY: Duration = Duration::from_millis(500);
/// Time for the commit of the new member.
const COMMIT_MILLIS: u64 = 5000;

/// Runs the node. Its configuration is made first if there is none.
pub(crate) fn run(asked: &Join, output: Output) -> Result<(), Failure> {
    let config = asked.root.join("node.toml");
    if !config.exists() {
        let text = fs::read_to_string(&asked.token_file)
            .map_err(|error| Failure::from(error).at(asked.token_file.display()))?;
        let token = JoinToken::parse(&text).map_err(|error| Failure::new(Exit::Config, error))?;
        let seeds = seeds(asked);
        write_config(asked, &config, &invited(&seeds, &token)?, seeds.iter().any(guards_reads))?;
    }
    let number = crate::daemon::load(&config).map_err(|error| Failure::new(Exit::Config, error))?;
    let (number, secret) = (number.node.node.0, token(&asked.root.join("secret"))?);
    let (seeds, address) = (seeds(asked), asked.address.unwrap_or(asked.listen));
    let add = move || match added(&seeds, &secret, number, address) {
        Ok(()) => tracing::info!(number, "the cluster has this node as a member"),
        Err(why) => tracing::error!(number, why, "the cluster has not added this node"),
    };
    thread::Builder::new().name("ringway-join".to_owned()).spawn(add)?;
    node::run(
        &args::Node { config, host: None, bootstrap: false, bootstrap_node: None, stop_with_stdin: false },
        output,
    )
}

/// Returns the admin endpoints of the seeds.
fn seeds(asked: &Join) -> Vec<args::Endpoint> {
    let seed = |endpoint: &Address| args::Endpoint {
        endpoint: endpoint.clone(),
        authority_file: asked.authority_file.clone(),
    };
    asked.seed.iter().map(seed).collect()
}

/// Returns the invitation of the first seed that gives one.
fn invited(seeds: &[args::Endpoint], token: &JoinToken) -> Result<Invitation, Failure> {
    let mut last = Failure::new(Exit::Usage, "no seed was given");
    for seed in seeds {
        let request = token.request();
        let body = InviteBody { request: request.to_text() };
        let answer = asked_within(seed, ANSWER_TIME).and_then(|seed| {
            let asked = seed.post::<InviteReport>("/v1/invite", "", &body);
            request.read(&asked?.invitation).map_err(|error| Failure::new(Exit::Auth, error))
        });
        match answer {
            Ok(invitation) => return Ok(invitation),
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// Returns whether a seed asks for a token before it answers a request that only reads.
fn guards_reads(seed: &args::Endpoint) -> bool {
    let answer = asked_within(seed, ANSWER_TIME).map(|seed| seed.text("/v1/status"));
    answer.is_ok_and(|answer| answer.is_err_and(|trouble| trouble.is_unauthorized()))
}

fn write_config(
    asked: &Join,
    config: &Path,
    invitation: &Invitation,
    guards_reads: bool,
) -> Result<(), Failure> {
    let at = |path: &Path| {
        let path = path.display().to_string();
        move |error: std::io::Error| Failure::from(error).at(path)
    };
    fs::create_dir_all(&asked.root).map_err(at(&asked.root))?;
    let write = |path: &Path, text: &str| {
        let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()
    };
    let secret = asked.root.join("secret");
    write(&secret, &format!("{}\n", invitation.secret)).map_err(at(&secret))?;
    let number = asked.node.unwrap_or(invitation.node.0);
    let address = asked.address.unwrap_or(asked.listen);
    let members = invitation.members.iter().filter(|(node, _)| node.0 != number);
    let members: String = members.map(|(node, address)| format!("{node} = \"{address}\"\n")).collect();
    let guard = if guards_reads { "admin_read_token = true\n" } else { "" };
    let admin = asked.admin.map(|admin| format!("admin = \"{admin}\"\n{guard}")).unwrap_or_default();
    let tls = asked.certs.as_deref().map(|dir| tls(dir, number)).transpose()?.unwrap_or_default();
    let (cluster, listen, shards) = (&invitation.cluster, asked.listen, invitation.shards);
    let text = format!(
        "{tls}cluster = \"{cluster}\"\nnode = {number}\nroot = \".\"\nlisten = \"{listen}\"\n{admin}\
         secret_file = \"secret\"\nshards = {shards}\n\n[members]\n{members}{number} = \"{address}\"\n"
    );
    write(config, &text).map_err(at(config))
}

/// Returns the lines of the configuration with which the node requires TLS.
fn tls(dir: &Path, number: u64) -> Result<String, Failure> {
    let dir = path::absolute(dir)?;
    let (authority, certificate) = (dir.join("authority.pem"), dir.join(format!("node-{number}.pem")));
    if !certificate.is_file() {
        let why = format!("it is missing; make it with `ringway certs {} --node {number}`", shell_word(&dir));
        return Err(Failure::new(Exit::Config, why).at(certificate.display()));
    }
    // A JSON text is also one in TOML.
    let quoted = |path: &Path| serde_json::Value::from(path.display().to_string()).to_string();
    let (authority, certificate) = (quoted(&authority), quoted(&certificate));
    Ok(format!("tls = \"require\"\nauthority_file = {authority}\ncertificate_file = {certificate}\n"))
}

/// Asks the seeds until one has added the node.
fn added(seeds: &[args::Endpoint], token: &str, node: u64, address: SocketAddr) -> Result<(), String> {
    let until = Instant::now() + JOINS_WITHIN;
    loop {
        let mut why = String::new();
        for seed in seeds {
            let endpoint = match asked_within(seed, ANSWER_TIME + Duration::from_millis(COMMIT_MILLIS)) {
                Ok(endpoint) => endpoint,
                Err(error) => {
                    why = error.message;
                    continue;
                }
            };
            let body =
                MemberBody::Add { node, address, role: MemberRole::Voter, timeout_millis: COMMIT_MILLIS };
            match endpoint.post::<Done>("/v1/members", token, &body) {
                Ok(Done {}) => return Ok(()),
                Err(error) => why = Failure::from(error).message,
            }
        }
        if Instant::now() >= until {
            return Err(why);
        }
        thread::sleep(RETRY);
    }
}
