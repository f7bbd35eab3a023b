//! `ringway status`: the state of one running node.

use std::io::{self, Write};
use std::path::PathBuf;

use clap::Args;
use ringway::status::{
    ConnectionStatus, CountStatus, MemberStatus, NodeStatus, Problem, Sent, Severity, ShardHealth,
    ShardStatus,
};
use serde::Serialize;

use crate::cli::access::secret::read_token;
use crate::cli::client::args::ReadArgs;
use crate::cli::client::endpoint::{Endpoint, read_client};
use crate::cli::cluster::members::write_level;
use crate::cli::cluster::show::{label, severity};
use crate::cli::files::cuts::write_cuts;
use crate::cli::files::follow::write_growing;
use crate::cli::files::trash::write_trash;
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::output::{Output, bytes, count, print};
use crate::daemon::clock::since_epoch;
use crate::daemon::{self, Loaded, StatusReport, routes};

/// `ringway status`.
#[derive(Args, Debug)]
#[command(mut_arg("endpoint", |endpoint| endpoint.required(false).required_unless_present("config")))]
pub(crate) struct Status {
    /// Configuration of a node on this host. Its admin address and its secret replace the other options.
    #[arg(long)]
    config: Option<PathBuf>,
    #[command(flatten)]
    node: ReadArgs,
    /// Exit with 8 if the node is not ready.
    #[arg(long)]
    check: bool,
    /// Exit with 8 if the node has a problem of at least this severity. A node that is not ready counts as degraded.
    #[arg(long, value_name = "SEVERITY", value_parser = severity())]
    check_at: Option<Severity>,
}

/// Part of the status that needs no token.
#[derive(Serialize)]
struct Readiness {
    ready: bool,
}

/// Prints the status of a node, with the details of its cores and connections if `all` is set.
pub(crate) fn run(args: &Status, output: Output, all: bool) -> Result<(), Failure> {
    let loaded = args.config.as_deref().map(daemon::load).transpose()?;
    let node = loaded.as_ref().map_or_else(|| read_client(&args.node), Endpoint::of_node)?;
    let answer = match &loaded {
        Some(loaded) => status_of(&node, loaded),
        None => node.get::<routes::Status>().map_err(Failure::from),
    };
    let needs_word_only = args.check && args.check_at.is_none() && !node.has_token();
    let report: StatusReport = match answer {
        Err(failure) if needs_word_only && matches!(failure.exit, Exit::Auth | Exit::Config) => {
            return check_without_token(&node, output);
        }
        answer => answer?,
    };
    print(output, &report, |out| write_status(out, &report, all))?;
    let counts = |severity: Severity| args.check_at.is_some_and(|least| severity >= least);
    if !report.status.ready && (args.check || counts(Severity::Degraded)) {
        return Err(Failure::new(Exit::NotReady, "the node is not ready"));
    }
    match report.problems.iter().map(|problem| problem.severity).max().filter(|worst| counts(*worst)) {
        Some(worst) => Err(Failure::new(Exit::NotReady, format!("the node has a {}", label(worst)))),
        None => Ok(()),
    }
}

/// Asks the node with this configuration. Before its reload, the node may know only the previous secret.
fn status_of(node: &Endpoint, loaded: &Loaded) -> Result<StatusReport, Failure> {
    let request = |token: String| node.clone().with_token(&token).get::<routes::Status>();
    match (request(read_token(&loaded.secret_file)?), &loaded.previous_secret_file) {
        (Err(error), Some(previous)) if error.is_unauthorized() => Ok(request(read_token(previous)?)?),
        (answer, _) => Ok(answer?),
    }
}

/// Prints whether the node is ready, and fails if it is not.
fn check_without_token(node: &Endpoint, output: Output) -> Result<(), Failure> {
    let ready = node.is_ready()?;
    print(output, &Readiness { ready }, |out| {
        writeln!(out, "{}", if ready { "ready" } else { "not ready" })
    })?;
    let why = "the node is not ready; with the secret or a token, the command tells why";
    if ready { Ok(()) } else { Err(Failure::new(Exit::NotReady, why)) }
}

fn write_status(out: &mut dyn Write, report: &StatusReport, all: bool) -> io::Result<()> {
    let StatusReport { status, level, heard, health, warnings, problems, access, .. } = report;
    writeln!(out, "node {} at {} of cluster {}", status.node, status.address, status.cluster)?;
    if all {
        write_level(out, level)?;
    }
    writeln!(out, "{}", if status.ready { "ready" } else { "not ready" })?;
    status.not_ready.iter().try_for_each(|line| writeln!(out, "  {line}"))?;
    let is_problem = |line: &&String| problems.iter().any(|problem| line.contains(&problem.message));
    warnings.iter().filter(|line| !is_problem(line)).try_for_each(|line| writeln!(out, "warning: {line}"))?;
    for severity in Severity::ALL.into_iter().rev() {
        let problems =
            Vec::from_iter(problems.iter().filter(|problem| problem.severity == severity).cloned());
        Problem::lines(&problems).iter().try_for_each(|line| writeln!(out, "{}: {line}", label(severity)))?;
    }
    write_trash(out, &report.trash)?;
    for plain in &access.plain {
        let way = if plain.dialled { "to" } else { "from" };
        let node = plain.node.unwrap_or_default();
        writeln!(out, "connection without TLS: {way} node {node}, {}", plain.address)?;
    }
    for lost in heard.iter().filter(|heard| !heard.heard) {
        writeln!(out, "node {} has not answered for {} s", lost.node, lost.seconds)?;
    }
    for core in &status.cores {
        if all {
            let used = core.buffers.saturating_sub(core.buffers_free);
            let count = core.buffers;
            writeln!(
                out,
                "core {}: {} on Linux {}, host {}, digest {}, {used} of {count} buffers in use, {} registered",
                core.core, core.backend, core.kernel, core.host, core.digest, core.buffers_registered
            )?;
            writeln!(out, "  sent {}", sent(&core.sent))?;
        }
        for finding in core.findings.iter().filter(|finding| !finding.in_use) {
            writeln!(out, "core {}: {} is not in use: {}", core.core, finding.name, finding.note)?;
        }
    }
    for group in status.groups.iter().filter(|group| all || group.leader.is_none()) {
        let leader = group.leader.map_or_else(|| "none".to_owned(), |node| node.to_string());
        let of =
            group.group.checked_sub(1).map_or("the cluster".to_owned(), |shard| format!("shard {shard}"));
        writeln!(
            out,
            "Raft group {}, of {of}: {} in term {}, leader {leader}, changes committed {}, applied {}",
            group.group, group.role, group.term, group.committed, group.applied
        )?;
    }
    for shard in &status.shards {
        write_shard(out, status, shard, all)?;
        if let Some(health) = health.iter().find(|health| health.shard == shard.shard) {
            write_health(out, health, all)?;
        }
        write_cuts(out, &report.cuts, shard.shard)?;
        write_growing(out, &report.growing, shard.shard)?;
    }
    let connections = status.connections.iter().filter(|_| all);
    connections.into_iter().try_for_each(|connection| write_connection(out, connection))
}

/// Returns the number of members that have installed all committed entries of a shard, as far as this node knows.
fn complete(status: &NodeStatus, shard: &ShardStatus) -> usize {
    let installed = |member: &MemberStatus| {
        let replica = member.seats.iter().find(|replica| replica.group == shard.shard + 1);
        if member.node == status.node {
            Some(shard.installed)
        } else {
            replica.and_then(|replica| replica.installed)
        }
    };
    status.members.iter().filter(|member| installed(member) >= Some(shard.committed)).count()
}

fn write_shard(out: &mut dyn Write, status: &NodeStatus, shard: &ShardStatus, all: bool) -> io::Result<()> {
    let leader =
        status.groups.iter().find(|group| group.group == shard.shard + 1).and_then(|group| group.leader);
    let leader = leader.map_or_else(|| "no leader".to_owned(), |node| format!("node {node} leads"));
    let segments = count(shard.segments, "file");
    let size = bytes(shard.bytes);
    let has_replica =
        |member: &&MemberStatus| member.seats.iter().any(|replica| replica.group == shard.shard + 1);
    let replicas = Some(status.members.iter().filter(has_replica).count()).filter(|count| *count > 0);
    let complete = complete(status, shard);
    let members = replicas.unwrap_or(status.members.len());
    write!(
        out,
        "shard {}: {segments} of {size}, {leader}, complete on {complete} of {members} nodes",
        shard.shard
    )?;
    for (number, what) in
        [(shard.missing, "missing"), (shard.damaged, "damaged"), (shard.fetching, "being fetched")]
    {
        if number > 0 {
            write!(out, ", {number} {what} here")?;
        }
    }
    writeln!(out)?;
    if all {
        writeln!(out, "  this node has the files up to change {} of {}", shard.installed, shard.committed)?;
    }
    if !shard.direct {
        let why = if shard.direct_asked { "the file system refuses O_DIRECT" } else { "as configured" };
        writeln!(out, "  content goes through the page cache: {why}")?;
    }
    if !shard.links {
        writeln!(out, "  engines' files cannot be linked and are held open")?;
    }
    if let Some(why) = &shard.paused {
        writeln!(out, "  paused: {why}")?;
    }
    if let Some(seconds) = shard.unavailable.iter().map(|lost| lost.seconds).max() {
        let list = format!("`ringway segments --shard {}`", shard.shard);
        writeln!(
            out,
            "  no node has served some files for {seconds} s; {list} shows their paths as missing"
        )?;
    }
    for lost in shard.unavailable.iter().filter(|_| all) {
        writeln!(
            out,
            "  unavailable for {} s: the file with the id {} ({})",
            lost.seconds, lost.segment, lost.reason
        )?;
    }
    if all { write_transfers(out, shard) } else { Ok(()) }
}

/// Writes what an operator has to know about the files of a shard on this node.
fn write_health(out: &mut dyn Write, health: &ShardHealth, all: bool) -> io::Result<()> {
    if health.uploads > 0 {
        writeln!(
            out,
            "  {} with parts of {}",
            count(health.uploads, "open upload"),
            bytes(health.upload_bytes)
        )?;
    }
    for path in &health.changed_files {
        writeln!(out, "  changed since its registration: {path}")?;
    }
    for node in &health.parted {
        writeln!(out, "  node {node} has another list of files than this node")?;
    }
    if !all {
        return Ok(());
    }
    if health.damaged_segments > 0 {
        let found = count(health.damaged_segments, "damaged file");
        let repaired = health.repaired_segments;
        writeln!(out, "  {found} found since the start, {repaired} repaired")?;
    }
    match health.oldest_verification {
        Some(at) => {
            let now = since_epoch().as_secs();
            writeln!(out, "  every file was verified within {} days", now.saturating_sub(at) / 86_400 + 1)
        }
        None => Ok(()),
    }
}

/// Writes the transfers of a shard. Figures that are zero are left out.
fn write_transfers(out: &mut dyn Write, shard: &ShardStatus) -> io::Result<()> {
    let lag = &shard.lag;
    let of = &shard.transfers;
    if lag.entries > 0 || lag.bytes > 0 {
        let entries = lag.entries;
        let seconds = lag.millis / 1000;
        writeln!(out, "  behind by {entries} changes and {}, for {seconds} s", bytes(lag.bytes))?;
    }
    if of.landed > 0 {
        writeln!(out, "  {} copied to this node", count(of.landed, "file"))?;
    }
    for CountStatus { what, count } in of.failed.iter().filter(|failed| failed.count > 0) {
        writeln!(out, "  fetches that were tried again, {what}: {count}")?;
    }
    for peer in of.peers.iter().filter(|peer| peer.bytes_fetched > 0 || peer.bytes_served > 0) {
        let came = bytes(peer.bytes_fetched);
        let left = bytes(peer.bytes_served);
        writeln!(out, "  {came} from node {}, {left} to it", peer.node)?;
    }
    Ok(())
}

fn write_connection(out: &mut dyn Write, connection: &ConnectionStatus) -> io::Result<()> {
    let ConnectionStatus { core, address, class, send_path, send_path_why, .. } = connection;
    let node = connection.node.map_or_else(String::new, |node| format!("node {node}, "));
    let way = if connection.dialled { "to" } else { "from" };
    let congestion = connection.congestion.as_deref().unwrap_or("congestion control unknown");
    let why = if send_path_why.is_empty() { String::new() } else { format!(" ({send_path_why})") };
    writeln!(
        out,
        "connection {way} {node}{address}: {class} on core {core}, {}, {congestion}, buffers by {send_path}{why}",
        count(connection.streams, "stream")
    )?;
    writeln!(out, "  sent {}", sent(&connection.sent))
}

/// Returns the payload sent, by the method of sending.
fn sent(sent: &Sent) -> String {
    let ways = [
        (sent.bytes_by_reference, "by reference"),
        (sent.bytes_zero_copy, "by zero-copy"),
        (sent.bytes_copied, "copied"),
        (sent.bytes_copied_by_kernel, "copied by the kernel although zero-copy was asked for"),
    ];
    let told: Vec<String> = ways
        .iter()
        .filter(|(sent, _)| *sent > 0)
        .map(|(sent, way)| format!("{} {way}", bytes(*sent)))
        .collect();
    if told.is_empty() { "nothing yet".to_owned() } else { told.join(", ") }
}
