//! Table of `ringway cluster`, and the verdict below it. `--check` prints the verdict alone.

use std::io::{self, IsTerminal, Write};
use std::thread;
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use ringway::status::{ClusterMember, ClusterReport, LeaseStatus, Severity};
use serde::Serialize;

use crate::cli::client::args::ReadArgs;
use crate::cli::client::endpoint::read_client;
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::log;
use crate::cli::process::output::{Output, bytes, print};
use crate::daemon::overview::{Cause, Finding, Grade, NodeRow, Overview, Verdict, VerdictWord, age, numbers};
use crate::daemon::routes;

/// Interval between two looks with `--watch`.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// Clears the terminal and moves to its first line.
const CLEAR: &str = "\x1b[2J\x1b[H";

/// Headings of the table, each with its explanation if it needs one. A column without any value is left out.
const COLUMNS: [(&str, &str); 9] = [
    ("node", ""),
    ("address", ""),
    ("state", ""),
    ("duty", "work that the node's engine may do; standalone is all work"),
    ("lease", "the primary alone may write, and a standby may follow it"),
    ("leads shards", "shards whose changes the node puts in order"),
    ("lag", "committed changes that the node lacks"),
    ("disk free", ""),
    ("version", ""),
];
/// Cell without a value.
const NONE: &str = "-";

/// Part of the overview that needs no token.
#[derive(Serialize)]
struct WithoutToken {
    verdict: VerdictWord,
}

/// Returns the parser of `--check-at`.
pub(crate) fn severity() -> impl TypedValueParser<Value = Severity> {
    PossibleValuesParser::new(Severity::ALL.map(Severity::name)).map(|name| Severity::named(&name))
}

/// Returns the word before a problem.
pub(crate) fn label(severity: Severity) -> &'static str {
    match severity {
        Severity::Notice => "notice",
        Severity::Degraded => "problem",
        Severity::Critical => "critical problem",
    }
}

/// Prints the verdict. Fails if it has at least this severity, and without one unless the cluster is healthy.
pub(super) fn check(node: &ReadArgs, output: Output, least: Option<Severity>) -> Result<(), Failure> {
    let endpoint = read_client(node)?;
    let VerdictWord { state, severity } = match endpoint.get::<routes::Overview>() {
        Err(error) if error.is_unauthorized() && !endpoint.has_token() => {
            let verdict = endpoint.get::<routes::Verdict>()?;
            print(output, &WithoutToken { verdict }, |out| {
                writeln!(out, "{}: the details need --secret-file", headline(verdict))
            })?;
            verdict
        }
        answer => {
            let overview = answer?;
            print(output, &overview, |out| write_verdict(out, &overview))?;
            overview.verdict.word()
        }
    };
    let why = match severity {
        _ if least.map_or(state == Grade::Healthy, |least| severity < Some(least)) => return Ok(()),
        Some(Severity::Notice) => "the cluster has notices; `--check-at degraded` ignores them".to_owned(),
        Some(Severity::Degraded | Severity::Critical) | None => format!("the cluster is {state}"),
    };
    Err(Failure::new(Exit::NotReady, why))
}

/// Returns the word with which a verdict begins for people.
fn headline(verdict: VerdictWord) -> String {
    match (verdict.state, verdict.severity) {
        (Grade::Degraded, Some(Severity::Notice)) => "notices only".to_owned(),
        (Grade::Healthy | Grade::Degraded | Grade::Critical, _) => verdict.state.to_string(),
    }
}

/// Writes the verdict with its causes, notes and warnings.
fn write_verdict(out: &mut dyn Write, overview: &Overview) -> io::Result<()> {
    let Verdict { summary, causes, notes, .. } = &overview.verdict;
    writeln!(out, "{}: {summary}", headline(overview.verdict.word()))?;
    for Cause { cause, consequences } in causes {
        write_finding(out, cause.severity.map_or("problem", label), cause)?;
        consequences.iter().try_for_each(|one| write_finding(out, "  as a result", one))?;
    }
    for note in notes {
        write_finding(out, if note.severity.is_some() { "warning" } else { "note" }, note)?;
    }
    overview.cluster.warnings.iter().try_for_each(|warning| writeln!(out, "warning: {warning}"))
}

fn write_finding(out: &mut dyn Write, label: &str, finding: &Finding) -> io::Result<()> {
    let place = match finding.nodes.as_slice() {
        [] => String::new(),
        [node] => format!(" on node {node}"),
        nodes => format!(" on nodes {}", numbers(nodes.iter().copied())),
    };
    let between = if finding.remedy.is_empty() { "" } else { "; " };
    writeln!(out, "{label}{place}: {}{between}{}", finding.message, finding.remedy)
}

pub(super) fn table(node: &ReadArgs, output: Output, watch: bool) -> Result<(), Failure> {
    let clears = watch && output == Output::Text && io::stdout().is_terminal();
    loop {
        let endpoint = read_client(node)?;
        let printed = match output {
            Output::Json => {
                endpoint.get::<routes::Cluster>().map(|report| print(output, &report, |_| Ok(())))
            }
            Output::Text => endpoint.get::<routes::Overview>().map(|overview| {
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

fn write_overview(out: &mut dyn Write, overview: &Overview) -> io::Result<()> {
    let report = &overview.cluster;
    let leader = report.leader.map_or("no leader".to_owned(), |leader| format!("led by node {leader}"));
    writeln!(out, "cluster {}, {leader}", report.cluster)?;
    write_members(out, overview)?;
    write_level(out, report)?;
    report.leases.iter().filter(|lease| lease.mode != "off").try_for_each(|lease| write_lease(out, lease))?;
    write_shard_leases(out, &report.shard_leases)?;
    overview
        .engines
        .iter()
        .try_for_each(|one| writeln!(out, "engine of shard {}: {}", one.shard, one.text))?;
    write_verdict(out, overview)
}

fn write_members(out: &mut dyn Write, overview: &Overview) -> io::Result<()> {
    let members = overview.cluster.members.iter().zip(&overview.nodes);
    let headings = COLUMNS.map(|(heading, _)| heading.to_owned());
    let rows = Vec::from_iter(
        [headings].into_iter().chain(members.map(|(member, node)| row(overview, member, node))),
    );
    let has_value = |column: &usize| rows[1..].iter().any(|row| row[*column] != NONE);
    let columns = Vec::from_iter((0..COLUMNS.len()).filter(has_value));
    for row in rows.iter().filter(|_| !columns.is_empty()) {
        let mut line = String::new();
        for column in &columns {
            let width = rows.iter().map(|row| row[*column].chars().count()).max().unwrap_or(0);
            line.push_str(&format!("{:width$}  ", row[*column]));
        }
        writeln!(out, "{}", line.trim_end())?;
    }
    let mut explained =
        columns.iter().map(|column| COLUMNS[*column]).filter(|(_, meaning)| !meaning.is_empty());
    explained.try_for_each(|(heading, meaning)| writeln!(out, "  ({heading}: {meaning})"))
}

/// Writes the level of the cluster, if a member supports a higher one.
fn write_level(out: &mut dyn Write, report: &ClusterReport) -> io::Result<()> {
    let supported = report.members.iter().filter_map(|member| level_of(member.version.as_deref()?));
    match supported.max().filter(|highest| *highest > report.level) {
        None => Ok(()),
        Some(highest) => writeln!(
            out,
            "the cluster keeps to the data formats of level {}, which older versions read; the newest member supports \
             level {highest}",
            report.level
        ),
    }
}

fn row(overview: &Overview, member: &ClusterMember, node: &NodeRow) -> [String; 9] {
    let none = || NONE.to_owned();
    let has_duties = overview.cluster.members.iter().any(|member| member.duty != "standalone");
    let mut leases: Vec<&str> = Vec::new();
    leases.extend(Some(member.writer.as_str()).filter(|writer| !writer.is_empty()));
    leases.extend(member.is_compactor.then_some("compactor"));
    let leads = overview.shards.iter().filter(|shard| shard.leader == Some(member.node));
    let leads = numbers(leads.map(|shard| u64::from(shard.shard))).replace(", ", ",");
    // The time is that of the member's health, so it says nothing about a drain. A leader has none for itself.
    let state = match node.state.as_str() {
        "healthy" if node.is_full => "disk full".to_owned(),
        "healthy" | "unhealthy" | "dead" | "unknown" if member.state_seconds > 0 => {
            format!("{} {}", node.state, age(member.state_seconds))
        }
        _ => node.state.clone(),
    };
    [
        member.node.to_string(),
        member.address.clone(),
        state,
        if has_duties { member.duty.clone() } else { none() },
        if leases.is_empty() { none() } else { leases.join(",") },
        if leads.is_empty() { none() } else { leads },
        member.lag.map_or_else(none, |lag| lag.to_string()),
        member.disk_free.map_or_else(none, bytes),
        member.version.clone().unwrap_or_else(none),
    ]
}

/// Returns the highest level that a version supports.
fn level_of(version: &str) -> Option<u32> {
    version.strip_prefix("0.1.")?.parse().ok()
}

fn write_lease(out: &mut dyn Write, lease: &LeaseStatus) -> io::Result<()> {
    let holder = lease.holder.map_or("no node".to_owned(), |holder| format!("node {holder}"));
    write!(out, "{} lease ({}): {holder}, grant number {}", lease.lease, lease.mode, lease.epoch)?;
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
