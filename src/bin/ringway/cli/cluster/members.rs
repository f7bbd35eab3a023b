//! `ringway members`: lists, adds, changes and removes the members of the cluster.

use std::io::{self, Write};
use std::thread;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use ringway::status::{ClusterLevel, CopyReport, HeardStatus, MemberStatus, NodeStatus};
use serde::Serialize;

use super::removal::{loss_by_removal, remove_member, write_losses};
use crate::cli::client::args::{ReadArgs, WriteArgs};
use crate::cli::client::endpoint::{COMMIT_MILLIS, Endpoint, cluster_client, read_client};
use crate::cli::process::confirm::Consent;
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::limit;
use crate::cli::process::output::{Output, count, print};
use crate::daemon::units::Unit;
use crate::daemon::{Address, Empty, LevelBody, MemberBody, MemberRole, routes};

/// Interval between two checks of a committed change.
const LOOK: Duration = Duration::from_millis(100);

/// `ringway members`.
#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct Members {
    /// Change to make; without one, the members are listed.
    #[command(subcommand)]
    command: Option<MembersCommand>,
    #[command(flatten)]
    node: ReadArgs,
}

/// Changes of the members, asked of any of them.
#[derive(Subcommand, Debug)]
pub(crate) enum MembersCommand {
    /// Add a running node. Its configuration has the cluster's secret and id, and lists the members and itself.
    ///
    /// The node fetches every segment, and votes once it has them.
    Add {
        #[command(flatten)]
        change: MemberChange,
        /// Address where the other nodes reach it.
        #[arg(long)]
        address: Address,
        /// Role of the node.
        #[arg(long, value_enum, default_value_t)]
        role: MemberRole,
    },
    /// Change the role of a member.
    ///
    /// `ringway members promote` is short for `--role voter`.
    Role {
        #[command(flatten)]
        change: MemberChange,
        /// Role of the node.
        #[arg(long, value_enum)]
        role: MemberRole,
    },
    /// Make a non-voter a voter, once it has every segment.
    Promote(MemberChange),
    /// Remove a node, dead or alive. Its disk is left as it is.
    ///
    /// `ringway cluster leave` does the same for the node that is asked, and `ringway cluster remove-dead` for every
    /// dead member.
    Remove(MemberRemoval),
    /// Allow the formats of the newest version that every member supports.
    ///
    /// Older versions refuse the data roots of the members from then on. A cluster does this by itself once every
    /// member has run the newer version for a day.
    RaiseLevel(WriteArgs),
}

/// A change of a member.
#[derive(Args, Debug)]
pub(crate) struct MemberChange {
    #[command(flatten)]
    admin: WriteArgs,
    /// Number of the node.
    #[arg(long)]
    node: u64,
    /// Time limit of the whole command, such as 90 or 10m; with 0 the command returns when the change is committed.
    /// The default limits only the wait after the commit.
    #[arg(long, value_name = "SECONDS", default_value = "60")]
    #[arg(value_parser = Unit::Seconds.time_flag(Duration::ZERO..=Duration::MAX))]
    within: Duration,
}

/// `ringway members remove`.
#[derive(Args, Debug)]
pub(crate) struct MemberRemoval {
    #[command(flatten)]
    change: MemberChange,
    /// Do not wait for files that too few other nodes have, or for a majority of their holders, and list them.
    #[arg(long)]
    accept_loss: bool,
    /// Fail if the node is not a member.
    #[arg(long)]
    strict: bool,
    #[command(flatten)]
    consent: Consent,
}

/// Requested state of a member in every group.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Target {
    Voter,
    NonVoter,
    Gone,
}

pub(crate) fn run(args: Members, output: Output) -> Result<(), Failure> {
    match args.command {
        None => list(&args.node, output),
        Some(MembersCommand::Add { change, address, role }) => {
            let address = address.reach().map_err(|error| Failure::new(Exit::Usage, error))?;
            let body = |timeout_millis| MemberBody::Add { node: change.node, address, role, timeout_millis };
            perform_and_tell(&change, body, target(role), output)
        }
        Some(MembersCommand::Role { change, role }) => give(&change, role, output),
        Some(MembersCommand::Promote(change)) => give(&change, MemberRole::Voter, output),
        Some(MembersCommand::Remove(args)) => remove(&args, output),
        Some(MembersCommand::RaiseLevel(args)) => raise_level(&args, output),
    }
}

fn give(change: &MemberChange, role: MemberRole, output: Output) -> Result<(), Failure> {
    let body = |timeout_millis| MemberBody::Role { node: change.node, role, timeout_millis };
    perform_and_tell(change, body, target(role), output)
}

fn target(role: MemberRole) -> Target {
    match role {
        MemberRole::Voter => Target::Voter,
        MemberRole::NonVoter => Target::NonVoter,
    }
}

#[derive(Serialize)]
struct Removed {
    removed: bool,
    copies: Vec<CopyReport>,
}

fn remove(args: &MemberRemoval, output: Output) -> Result<(), Failure> {
    let MemberRemoval { change, accept_loss, strict, consent } = args;
    let node = change.node;
    let endpoint = cluster_client(&change.admin)?;
    let before = endpoint.get::<routes::Members>()?;
    let removed = before.members.iter().any(|member| member.node == node);
    if !removed && *strict {
        return Err(Failure::failed(format!("node {node} is not a member")));
    }
    consent.ask(|| Ok(loss_by_removal(&[node], *accept_loss).filter(|_| removed)))?;
    // The answering node may not know the member yet, so the removal is requested in any case.
    let copies = Vec::from_iter(remove_member(&endpoint, node, *accept_loss)?);
    if let Err(failure) = wait_for_groups(&endpoint, change, Target::Gone) {
        copies.iter().try_for_each(|report| write_losses(&mut io::stderr(), report))?;
        return Err(failure);
    }
    let done = Removed { removed, copies };
    print(output, &done, |out| {
        match removed {
            true => told_change(out, change, Target::Gone)?,
            false => writeln!(out, "node {node} was not a member")?,
        }
        done.copies.iter().try_for_each(|report| write_losses(out, report))
    })
}

/// Commits a change, waits until all groups have applied it, and prints the result.
fn perform_and_tell(
    change: &MemberChange,
    body: impl FnOnce(u64) -> MemberBody,
    target: Target,
    output: Output,
) -> Result<(), Failure> {
    let endpoint = cluster_client(&change.admin)?;
    endpoint.call::<routes::ChangeMembers>(&body(limit::millis(Duration::from_millis(COMMIT_MILLIS))))?;
    wait_for_groups(&endpoint, change, target)?;
    print(output, &Empty {}, |out| told_change(out, change, target))
}

/// Waits until all groups have applied a committed change.
fn wait_for_groups(endpoint: &Endpoint, change: &MemberChange, target: Target) -> Result<(), Failure> {
    let began = Instant::now();
    while !change.within.is_zero() {
        let (left, is_given_up) = match endpoint.status() {
            Ok(status) => (left_to_do(endpoint, &status, change.node, target), false),
            Err(error) => {
                let is_given_up = error.is_given_up();
                (Some(Failure::from(error).message), is_given_up)
            }
        };
        let Some(left) = left else { break };
        if is_given_up || limit::is_over() || began.elapsed() >= change.within {
            let why =
                format!("the change is committed and goes on by itself, but is not complete in time: {left}");
            return Err(Failure::new(Exit::Unreachable, why));
        }
        thread::sleep(LOOK);
    }
    Ok(())
}

fn told_change(out: &mut dyn Write, change: &MemberChange, target: Target) -> io::Result<()> {
    let what = match (target, change.within.is_zero()) {
        (_, true) => "the change is committed",
        (Target::Voter, _) => "is a voter in every group",
        (Target::NonVoter, _) => "is a non-voter in every group",
        (Target::Gone, _) => "was removed from the cluster",
    };
    writeln!(out, "node {}: {what}", change.node)
}

/// Returns the part of the change that the answering node does not see yet. Returns `None` when the change is complete.
fn left_to_do(endpoint: &Endpoint, status: &NodeStatus, node: u64, target: Target) -> Option<String> {
    // A removed node receives no more entries of the groups, so it cannot see the rest of the change.
    if matches!(target, Target::Gone) && status.node == node {
        return None;
    }
    // With a number of copies, a voter has a vote in some of the groups only.
    let placement = endpoint.get::<routes::Placement>().ok();
    if target == Target::Voter && placement.is_some_and(|placement| placement.copies.is_some()) {
        let has_joined = |member: &MemberStatus| member.node == node && member.role == "voter";
        let is_done = status.members.iter().any(has_joined);
        return (!is_done).then(|| format!("node {node} has not caught up with the cluster's group"));
    }
    left(status, node, target)
}

fn left(status: &NodeStatus, node: u64, target: Target) -> Option<String> {
    let member = status.members.iter().find(|member| member.node == node);
    let votes =
        |group: u32| member?.seats.iter().find(|replica| replica.group == group).map(|replica| replica.voter);
    let not_yet = status.groups.iter().map(|group| group.group).filter(|group| match target {
        Target::Voter => votes(*group) != Some(true),
        Target::NonVoter => votes(*group) != Some(false),
        Target::Gone => votes(*group).is_some(),
    });
    let groups: Vec<String> = not_yet.map(|group| group.to_string()).collect();
    let what = match target {
        Target::Voter => "has no vote in",
        Target::NonVoter => "is not, or still votes, in",
        Target::Gone => "is still in",
    };
    (!groups.is_empty()).then(|| format!("node {node} {what} group {}", groups.join(", ")))
}

fn list(args: &ReadArgs, output: Output) -> Result<(), Failure> {
    let all = read_client(args)?.get::<routes::Members>()?;
    print(output, &all, |out| {
        all.members.iter().try_for_each(|member| write_member(out, member, &all.heard))?;
        if all.level.level < all.level.supported {
            write_level(out, &all.level)?;
        }
        Ok(())
    })
}

fn raise_level(args: &WriteArgs, output: Output) -> Result<(), Failure> {
    let body = LevelBody { timeout_millis: COMMIT_MILLIS };
    let raised = cluster_client(args)?.call::<routes::RaiseLevel>(&body)?;
    print(output, &raised, |out| writeln!(out, "the cluster has level {}", raised.level))
}

/// Writes the level of the cluster, and the members that hold it back.
pub(crate) fn write_level(out: &mut dyn Write, level: &ClusterLevel) -> io::Result<()> {
    if level.level == level.supported && level.held_back_by.is_empty() {
        return Ok(());
    }
    writeln!(out, "cluster level {}, this version supports {}", level.level, level.supported)?;
    level.held_back_by.iter().try_for_each(|low| {
        writeln!(out, "  it cannot rise before node {} is ready for it: {}", low.node, low.why)
    })
}

fn write_member(out: &mut dyn Write, member: &MemberStatus, heard: &[HeardStatus]) -> io::Result<()> {
    let voting = member.seats.iter().filter(|replica| replica.voter).count();
    let replicas = member.seats.len();
    // The cluster and each shard have a Raft group.
    let role = match member.role.as_str() {
        "non_voter" => "non-voter".to_owned(),
        "promotable" => "joining; it votes once it has every segment".to_owned(),
        _ if voting == replicas => "voter".to_owned(),
        _ => format!("voter, but still catching up in {}", count((replicas - voting) as u64, "Raft group")),
    };
    let root = if member.incarnation.is_empty() { "" } else { "  data root " };
    let lost = heard.iter().find(|heard| heard.node == member.node && !heard.heard);
    let lost = lost.map(|lost| format!("  has not answered for {} s", lost.seconds)).unwrap_or_default();
    writeln!(out, "{}  {}  {role}{root}{}{lost}", member.node, member.address, member.incarnation)
}

#[cfg(test)]
mod tests {
    use ringway::status::{GroupStatus, SeatStatus};

    use super::*;

    fn status(replicas: &[(u32, bool)]) -> NodeStatus {
        let group = |group| GroupStatus {
            group,
            role: "leader".to_owned(),
            term: 1,
            leader: Some(1),
            voters: vec![1],
            committed: 1,
            applied: 1,
            foreign_calls: 0,
        };
        let replicas = replicas.iter().map(|(group, voter)| SeatStatus {
            group: *group,
            voter: *voter,
            installed: None,
            way: None,
        });
        let member = MemberStatus {
            node: 4,
            address: String::new(),
            incarnation: String::new(),
            role: String::new(),
            voter: false,
            seats: replicas.collect(),
        };
        NodeStatus {
            node: 1,
            ready: true,
            groups: vec![group(0), group(1)],
            members: vec![member],
            ..NodeStatus::default()
        }
    }

    #[test]
    fn a_change_is_waited_for_in_every_group() {
        let left = |replicas: &[(u32, bool)], target| left(&status(replicas), 4, target);
        assert!(left(&[(0, true)], Target::Voter).is_some_and(|left| left.ends_with("group 1")));
        assert!(left(&[(0, true), (1, false)], Target::Voter).is_some());
        assert_eq!(left(&[(0, true), (1, true)], Target::Voter), None);
        assert!(
            left(&[(0, true), (1, false)], Target::NonVoter).is_some_and(|left| left.ends_with("group 0"))
        );
        assert_eq!(left(&[(0, false), (1, false)], Target::NonVoter), None);
        assert!(left(&[(1, false)], Target::Gone).is_some_and(|left| left.ends_with("group 1")));
        assert_eq!(left(&[], Target::Gone), None);
    }
}
