//! `ringway cluster` and `ringway compact`: the cluster in one table, its duties and leases, and compactions.

use std::io::{self, IsTerminal, Write};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::ValueEnum;
use ringway::engine::{ClusterMember, ClusterReport, CopyReport, JoinToken, LeaseStatus};
use serde::Serialize;

use super::args::{self, Output, Steered};
use super::args_cluster::{Cluster, ClusterCommand, Compact, HandOver, Lease, Plan, Removal, Token};
use super::ask::{Done, reading, steered, steered_within, token};
use super::confirm::confirm;
use super::copies::{remove_member, write_losses};
use super::exit::{Exit, Failure};
use super::output::{bytes, count, print};
use super::verdict::{self, write_verdict};
use super::{log, placement, secret};
use crate::daemon::overview::{NodeRow, Overview, numbers};
use crate::daemon::{ChangeReport, CompactBody, DutyBody};

/// Time for a change to be committed, and for a switchover.
const COMMIT_MILLIS: u64 = 30_000;
/// Time to wait for an answer, in addition to the time limit of the request.
const ANSWER_TIME: Duration = Duration::from_secs(5);
/// Interval between two looks with `--watch`.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// Level of the cluster from which on a shard can have a lease of its own.
const SHARD_LEASES_LEVEL: u32 = 11;
/// Clears the terminal and moves to its first line.
const CLEAR: &str = "\x1b[2J\x1b[H";

pub(crate) fn run(asked: Cluster, output: Output) -> Result<(), Failure> {
    let Cluster { command, endpoint, authority_file, secret_file, watch, check } = asked;
    match command {
        None => {
            let endpoint =
                args::Endpoint { endpoint: endpoint.expect("the grammar asks for it"), authority_file };
            let node = args::Reading { endpoint, secret_file };
            if check { verdict::check(&node, output) } else { show(&node, output, watch) }
        }
        Some(ClusterCommand::Plan(asked)) => plan(asked, output),
        Some(ClusterCommand::Lease(asked)) => lease(&asked, output),
        Some(ClusterCommand::HandOver(asked)) => hand_over(&asked, output),
        Some(ClusterCommand::Replicas(asked)) => placement::replicas(&asked, output),
        Some(ClusterCommand::Pin(asked)) => placement::pin(&asked, true, output),
        Some(ClusterCommand::Unpin(asked)) => placement::pin(&asked, false, output),
        Some(ClusterCommand::Shards(asked)) => placement::shards(&asked, output),
        Some(ClusterCommand::Recover(asked)) => super::recover_shard::run(&asked, output),
        Some(ClusterCommand::AcceptLoss(asked)) => super::follow::accept_loss(asked, output),
        Some(ClusterCommand::RemoveGrowing(asked)) => super::follow::remove_growing(asked, output),
        Some(ClusterCommand::Token(asked)) => new_token(&asked, output),
        Some(ClusterCommand::Leave(Removal { asked, accept_loss, yes })) => {
            let own = steered(&asked)?.status()?.node;
            confirm(&format!("Remove node {own} from the cluster?"), yes)?;
            remove(&asked, &[own], accept_loss, output)
        }
        Some(ClusterCommand::RemoveDead(Removal { asked, accept_loss, yes })) => {
            let report: ClusterReport = steered(&asked)?.get("/v1/cluster")?;
            let dead: Vec<u64> = report.in_state("dead").map(|member| member.node).collect();
            if !dead.is_empty() {
                confirm(&format!("Remove the dead nodes {dead:?} from the cluster?"), yes)?;
            }
            remove(&asked, &dead, accept_loss, output)
        }
    }
}

fn show(node: &args::Reading, output: Output, watch: bool) -> Result<(), Failure> {
    let clears = watch && output == Output::Text && io::stdout().is_terminal();
    loop {
        let endpoint = reading(node)?;
        let printed = match output {
            Output::Json => {
                endpoint.get("/v1/cluster").map(|report: ClusterReport| print(output, &report, |_| Ok(())))
            }
            Output::Text => verdict::overview(&endpoint).map(|overview| {
                print(output, &overview, |out| {
                    if clears {
                        out.write_all(CLEAR.as_bytes())?;
                    }
                    write_overview(out, &overview)
                })
            }),
        };
        match printed {
            // The node may be starting again.
            Err(error) if watch => log::say(&Failure::from(error).message),
            printed => printed??,
        }
        if !watch {
            return Ok(());
        }
        thread::sleep(WATCH_INTERVAL);
    }
}

/// Headings of the table.
const HEADINGS: [&str; 9] =
    ["node", "address", "state", "duty", "lease", "leads shards", "lag", "disk free", "version"];

fn write_overview(out: &mut dyn Write, overview: &Overview) -> io::Result<()> {
    let report = &overview.cluster;
    let leader = report.leader.map_or("none".to_owned(), |leader| leader.to_string());
    writeln!(out, "cluster {}, level {}, leader {leader}", report.cluster, report.level)?;
    let members =
        report.members.iter().zip(&overview.nodes).map(|(member, node)| row(overview, member, node));
    let rows: Vec<[String; 9]> = std::iter::once(HEADINGS.map(str::to_owned)).chain(members).collect();
    for row in &rows {
        let mut line = String::new();
        for (column, cell) in row.iter().enumerate() {
            let width = rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
            line.push_str(&format!("{cell:width$}  "));
        }
        writeln!(out, "{}", line.trim_end())?;
    }
    report.leases.iter().filter(|lease| lease.mode != "off").try_for_each(|lease| write_lease(out, lease))?;
    write_shard_leases(out, &report.shard_leases)?;
    write_verdict(out, overview)
}

fn row(overview: &Overview, member: &ClusterMember, node: &NodeRow) -> [String; 9] {
    let none = || "-".to_owned();
    let mut leases: Vec<&str> = Vec::new();
    leases.extend(Some(member.writer.as_str()).filter(|writer| !writer.is_empty()));
    leases.extend(member.is_compactor.then_some("compactor"));
    let leads = overview.shards.iter().filter(|shard| shard.leader == Some(member.node));
    let leads = numbers(leads.map(|shard| u64::from(shard.shard))).replace(", ", ",");
    // The time is that of the member's health, so it says nothing about a drain. A leader has none for itself.
    let state = match node.state.as_str() {
        "healthy" | "unhealthy" | "dead" | "unknown" if member.state_seconds > 0 => {
            format!("{} {}", node.state, age(member.state_seconds))
        }
        _ => node.state.clone(),
    };
    [
        member.node.to_string(),
        member.address.clone(),
        state,
        member.duty.clone(),
        if leases.is_empty() { none() } else { leases.join(",") },
        if leads.is_empty() { none() } else { leads },
        member.lag.map_or_else(none, |lag| lag.to_string()),
        member.disk_free.map_or_else(none, bytes),
        member.version.clone().unwrap_or_else(none),
    ]
}

/// Returns a time in the largest unit that fits.
fn age(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds}s"),
        120..7200 => format!("{}m", seconds / 60),
        7200..172_800 => format!("{}h", seconds / 3600),
        _ => format!("{}d", seconds / 86_400),
    }
}

fn write_lease(out: &mut dyn Write, lease: &LeaseStatus) -> io::Result<()> {
    let holder = lease.holder.map_or("no node".to_owned(), |holder| format!("node {holder}"));
    write!(out, "{} lease ({}): {holder}, epoch {}", lease.lease, lease.mode, lease.epoch)?;
    match lease.successor {
        Some(successor) => writeln!(out, ", to be handed over to node {successor}"),
        None => writeln!(out),
    }
}

/// Writes one line for all shards with the same holder, or with the same reason for having none.
fn write_shard_leases(out: &mut dyn Write, leases: &[LeaseStatus]) -> io::Result<()> {
    let mut lines: Vec<(&str, String, Vec<String>)> = Vec::new();
    for status in leases {
        let shard = status.shard.unwrap_or_default();
        let state = match (&status.vacancy, status.holder) {
            (None, Some(holder)) => format!("node {holder} ({})", status.mode),
            (why, _) => format!("none, because {}", why.as_deref().unwrap_or("no node holds the lease")),
        };
        match lines.iter_mut().find(|line| line.0 == status.lease && line.1 == state) {
            Some(line) => line.2.push(shard.to_string()),
            None => lines.push((&status.lease, state, vec![shard.to_string()])),
        }
    }
    lines.iter().try_for_each(|(lease, state, shards)| {
        let plural = if shards.len() == 1 { "" } else { "s" };
        writeln!(out, "{lease} of shard{plural} {}: {state}", shards.join(","))
    })
}

fn name(value: impl ValueEnum) -> String {
    value.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

fn post(asked: &Steered, body: &DutyBody) -> Result<Done, Failure> {
    let within = Duration::from_millis(COMMIT_MILLIS) + ANSWER_TIME;
    Ok(steered_within(asked, within)?.post("/v1/duties", &token(&asked.secret_file)?, body)?)
}

/// Refuses a change of one shard's lease below level 11. A node of an older build would change the cluster's lease.
fn check_level(asked: &Steered, shard: Option<u32>) -> Result<(), Failure> {
    if shard.is_none() || steered(asked)?.get::<ClusterReport>("/v1/cluster")?.level >= SHARD_LEASES_LEVEL {
        return Ok(());
    }
    Err(Failure::failed(format!(
        "leases of single shards need level {SHARD_LEASES_LEVEL}; upgrade all members, then raise the level"
    )))
}

fn plan(asked: Plan, output: Output) -> Result<(), Failure> {
    let Plan { asked, node, duty, priority, drained, zone } = asked;
    let duty = duty.map(name);
    let body = DutyBody::Plan { node, duty, priority, drained, zone, timeout_millis: COMMIT_MILLIS };
    print(output, &post(&asked, &body)?, |out| writeln!(out, "the plan for node {node} is committed"))
}

fn lease(asked: &Lease, output: Output) -> Result<(), Failure> {
    let (lease, mode) = (name(asked.lease), name(asked.mode));
    if asked.shard.is_some()
        && mode == "off"
        && asked.silence.or(asked.cool_down).or(asked.hand_over).is_some()
    {
        tracing::warn!("the times have no effect: with `--mode off`, the shard has those of the cluster");
    }
    let body = DutyBody::Lease {
        lease: lease.clone(),
        mode: mode.clone(),
        shard: asked.shard,
        silence_millis: asked.silence,
        cool_down_millis: asked.cool_down,
        hand_over_millis: asked.hand_over,
        timeout_millis: COMMIT_MILLIS,
    };
    check_level(&asked.asked, asked.shard)?;
    print(output, &post(&asked.asked, &body)?, |out| match asked.shard {
        Some(shard) if mode == "off" => {
            writeln!(out, "shard {shard} has the cluster's rule for the {lease} lease")
        }
        Some(shard) => writeln!(out, "the {lease} lease of shard {shard} is {mode}"),
        None => writeln!(out, "the {lease} lease is {mode}"),
    })
}

fn hand_over(asked: &HandOver, output: Output) -> Result<(), Failure> {
    let lease = name(asked.lease);
    let body = DutyBody::HandOver {
        lease: lease.clone(),
        shard: asked.shard,
        to: asked.to,
        timeout_millis: COMMIT_MILLIS,
    };
    check_level(&asked.asked, asked.shard)?;
    let of = asked.shard.map(|shard| format!(" of shard {shard}")).unwrap_or_default();
    let done = post(&asked.asked, &body)?;
    let holder = asked.to.or_else(|| {
        let report: ClusterReport = steered(&asked.asked).ok()?.get("/v1/cluster").ok()?;
        let mut all = report.leases.iter().chain(&report.shard_leases);
        all.find(|one| one.lease == lease && one.shard == asked.shard)?.holder
    });
    let holder = holder.map_or("another node".to_owned(), |node| format!("node {node}"));
    print(output, &done, |out| writeln!(out, "{holder} holds the {lease} lease{of}"))
}

#[derive(Serialize)]
struct Removed {
    removed: Vec<u64>,
    copies: Vec<CopyReport>,
}

fn remove(asked: &Steered, nodes: &[u64], accept_loss: bool, output: Output) -> Result<(), Failure> {
    let (mut done, mut failure) = (Removed { removed: Vec::new(), copies: Vec::new() }, None);
    for node in nodes {
        match remove_member(asked, *node, accept_loss) {
            Ok(report) => {
                done.removed.push(*node);
                done.copies.extend(report);
            }
            Err(error) if done.removed.is_empty() => return Err(error),
            // The files that were lost with the nodes before this one are still named.
            Err(error) => {
                failure = Some(error);
                break;
            }
        }
    }
    print(output, &done, |out| {
        if nodes.is_empty() {
            return writeln!(out, "no member is dead");
        }
        done.removed.iter().try_for_each(|node| writeln!(out, "node {node} was removed from the cluster"))?;
        done.copies.iter().try_for_each(|report| write_losses(out, report))
    })?;
    failure.map_or(Ok(()), Err)
}

#[derive(Serialize)]
struct MadeToken {
    token: String,
}

fn new_token(asked: &Token, output: Output) -> Result<(), Failure> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_err(Failure::failed)?;
    let token = JoinToken::new(&secret::read(&asked.secret_file)?, now.as_secs() + u64::from(asked.valid));
    let token = token.map_err(|error| Failure::new(Exit::Config, error))?.to_text();
    print(output, &MadeToken { token: token.clone() }, |out| writeln!(out, "{token}"))
}

/// Replaces segments by their compaction.
pub(crate) fn compact(asked: &Compact, output: Output) -> Result<(), Failure> {
    let body = CompactBody {
        shard: asked.shard.id,
        job: asked.job.clone(),
        outputs: asked.paths.clone(),
        sources: asked.source.clone(),
        timeout_millis: asked.within.millis(),
    };
    let within = Duration::from_millis(asked.within.millis()) + ANSWER_TIME;
    let endpoint = steered_within(&asked.node, within)?;
    let report: ChangeReport = endpoint.post("/v1/compact", &token(&asked.node.secret_file)?, &body)?;
    print(output, &report, |out| {
        let (new, old) = (asked.paths.len() as u64, asked.source.len() as u64);
        writeln!(out, "{} replaced by {}", count(old, "segment"), count(new, "segment"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_has_the_unit_that_people_would_choose() {
        let cases = [(0, "0s"), (119, "119s"), (120, "2m"), (7199, "119m"), (7200, "2h"), (172_800, "2d")];
        for (seconds, text) in cases {
            assert_eq!(age(seconds), text);
        }
    }
}
