//! Questions that members ask each other, and the answers.
//!
//! The archived types never change: an archived value is found from its end, by the size of its type. A new question is
//! a new variant, and an older build refuses it.

use rkyv::{Archive, Deserialize, Serialize};

use super::cluster_rpc::NoOutcome;
use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::base::limits::PROPOSE_TIMEOUT;
use crate::base::wire::{DecodeError, ProposeReply, ValueBytes, decode_value, encode_value};
use crate::node::state::control::Control;
use crate::node::state::duty_keeper::Verdict;
use crate::raft::{CallError, CommandBytes, CommandFormat, Group, GroupRole, Member};
use crate::shard::replica::Attempt;
use crate::shard::types::duties::{DutyError, GroupReport};
use crate::state::cluster::{
    Capability, ClusterState, CommandV5, CommandV6, CommandV11, LeaseChange, LeaseCommand, LeaseId, Outcome,
    Refusal, Unfit, Way,
};
use crate::uring::{Core, deadline, sleep};

/// Pause between attempts to reach a leader.
pub(super) const RETRY: Nanos = Nanos::from_millis(50);
/// Time-out of one answer of a leader, or of a member with which this node has no connection.
const ANSWER_TIMEOUT: Nanos = Nanos::from_secs(2);
/// Time-out of a member's answer about its trash.
const TRASH_TIMEOUT: Nanos = Nanos::from_secs(20);

/// Capabilities in the order of their numbers in `Question::Request`.
pub(super) const CAPABILITIES: [Capability; 4] =
    [Capability::Ingest, Capability::Query, Capability::Compact, Capability::Coordinate];

/// Question to a member.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(crate) enum Question {
    /// Asks the leader to commit a `CommandV5`.
    Propose(Vec<u8>),
    /// Asks the member about itself. The answer is a `MemberReport`.
    Report,
    /// Request for the member's engine. The member never passes it on.
    Request {
        /// Number of the work: the place of the capability in `CAPABILITIES`.
        work: u8,
        /// Request of the engine.
        bytes: Vec<u8>,
    },
    /// Asks the leader to commit a `CommandV6`.
    ProposeV6(Vec<u8>),
    /// Request to the program that runs the member, which only reads.
    Read(Vec<u8>),
    /// Asks the member for its problems.
    Problems,
    /// Asks a holder of a shard whether a node's copy may go.
    Copies(Vec<u8>),
    /// Question about the member's trash, which only reads.
    Trash(Vec<u8>),
    /// Asks the leader to commit a `CommandV11`.
    ProposeV11(Vec<u8>),
    /// Asks the member for its log of a shard.
    ShardLog(ShardId),
    /// Question about the moves and the leaders of the shards.
    Placing(Vec<u8>),
    /// Asks the member for its offers to write shards.
    Offers,
    /// Asks the member for the time of its clock. The answer has the nanoseconds since 1970, as a u64.
    Time,
}

/// Facts that a member tells of itself, and its judgement of the others if it leads the cluster group.
#[derive(Clone, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub(crate) struct MemberReport {
    pub(crate) version: String,
    /// Start of the process, in seconds since 1970.
    pub(crate) started_at: u64,
    pub(crate) disk_free: u64,
    pub(crate) disk_total: u64,
    pub(crate) client_address: String,
    /// Statistics of the engine, in the order of the fields of `EngineStats`.
    pub(crate) stats: [u64; 8],
    pub(crate) groups: Vec<GroupReport>,
    pub(crate) verdicts: Vec<Verdict>,
}

impl Question {
    pub(crate) fn encode(&self) -> Vec<u8> {
        encode_value(self).to_vec()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_value(bytes)
    }
}

impl MemberReport {
    pub(crate) fn encode(&self) -> Vec<u8> {
        encode_value(self).to_vec()
    }

    /// Sum of the indexes up to which the member has installed the shards.
    pub(super) fn installed(&self) -> u64 {
        self.groups.iter().filter(|group| group.group > 0).map(|group| group.installed).sum()
    }
}

/// Asks a member about itself.
pub(super) async fn report_of(
    group: &Group<ClusterState>,
    target: (NodeId, &Member),
    within: Nanos,
) -> Result<MemberReport, String> {
    let answer = group.ask(target, Question::Report.encode(), within).await;
    decode_value(&answer.map_err(|error| error.to_string())?).map_err(|error| error.to_string())
}

/// Lets a holder of a shard ask whether a node's copy may go. Returns the bytes of the verdict.
pub(crate) async fn ask_about_copy(
    group: &Group<ClusterState>,
    holder: (NodeId, &Member),
    question: &[u8],
    within: Nanos,
) -> Option<Vec<u8>> {
    group.ask_for_content(holder, Question::Copies(question.to_vec()).encode(), within).await.ok()
}

/// Asks a member for its log of a shard. Returns the bytes of the answer.
pub(crate) async fn ask_about_log(
    group: &Group<ClusterState>,
    member: (NodeId, &Member),
    shard: ShardId,
    within: Nanos,
) -> Option<Vec<u8>> {
    group.ask_for_content(member, Question::ShardLog(shard).encode(), within).await.ok()
}

/// Puts an encoded `TrashQuestion` to a member, and returns the answer.
pub(crate) async fn ask_about_trash(
    control: &Control,
    member: NodeId,
    question: Vec<u8>,
) -> Result<Vec<u8>, String> {
    let group = &control.group;
    let is_lost = control.heard.borrow().get(&member).is_some_and(|presence| !presence.is_heard);
    let within = if is_lost { ANSWER_TIMEOUT } else { TRASH_TIMEOUT };
    let known = group.agreed_members().remove(&member).ok_or("there is no such node")?;
    let answer = group.ask_for_content((member, &known), Question::Trash(question).encode(), within).await;
    answer.map_err(|error| error.to_string())
}

/// Commits a command of this format as the leader, once the cluster is lifted.
pub(crate) async fn commit_as(group: &Group<ClusterState>, format: CommandFormat, command: &[u8]) -> Attempt {
    if !group.machine().borrow().is_lifted() {
        return Attempt::NotTaken(None);
    }
    let command = CommandBytes::copy_of(command).in_format(format);
    Attempt::of(group.propose(command, PROPOSE_TIMEOUT).await)
}

/// Returns the command for changes of leases: of one lease of the cluster, or of any number of shards.
pub(super) fn lease_command(changes: Vec<LeaseChange>) -> (CommandFormat, ValueBytes) {
    let [LeaseChange { lease: LeaseId { kind: lease, shard: None }, to, seen, way }] = changes[..] else {
        return (CommandFormat::V11, CommandV11::Leases(LeaseCommand::Change(changes)).encode());
    };
    let command = match way {
        Way::Grant { by_silence } => CommandV5::Grant { lease, to, seen, by_silence },
        Way::HandOver { .. } => CommandV5::HandOver { lease, to: Some(to), seen },
    };
    (CommandFormat::V5, command.encode())
}

/// Makes the leader commit a `CommandV6`, as `propose_as` does.
pub(crate) async fn propose_v6(
    group: &Group<ClusterState>,
    command: &CommandV6,
    until: Nanos,
) -> Result<Outcome, NoOutcome> {
    propose_as(group, CommandFormat::V6, &command.encode(), until).await
}

/// Makes the leader commit a `CommandV11`, as `propose_as` does.
pub(crate) async fn propose_v11(
    group: &Group<ClusterState>,
    command: &CommandV11,
    until: Nanos,
) -> Result<Outcome, NoOutcome> {
    propose_as(group, CommandFormat::V11, &command.encode(), until).await
}

/// Makes the leader commit a command, and returns its outcome. The command may be committed twice, and allows that.
pub(super) async fn propose_as(
    group: &Group<ClusterState>,
    format: CommandFormat,
    command: &[u8],
    until: Nanos,
) -> Result<Outcome, NoOutcome> {
    let mut was_sent = false;
    let mut last = None;
    loop {
        let marks = group.watermarks();
        last = marks.leader.or(last);
        let attempt = match marks.leader {
            _ if marks.role == GroupRole::Stopped => return Err(NoOutcome::Stopped),
            None => Attempt::NotTaken(None),
            Some(leader) if leader == group.node() => commit_as(group, format, command).await,
            Some(leader) => ask_leader(group, leader, format, command).await,
        };
        match attempt {
            Attempt::Applied(_, outcome) => {
                return Outcome::decode(&outcome).map_err(|_| NoOutcome::Unknown);
            }
            Attempt::Unknown => was_sent = true,
            Attempt::Stopped | Attempt::NotTaken(_) | Attempt::Foreign => {}
        }
        if Core::current().now() >= until {
            return Err(if was_sent { NoOutcome::Unknown } else { NoOutcome::NoLeader { last } });
        }
        sleep(RETRY).await;
    }
}

/// Makes the leader commit the command that `make` returns. If the command is stale, the call waits until this node has
/// the newer state, and makes it again.
pub(super) async fn commit_current(
    group: &Group<ClusterState>,
    make: &dyn Fn() -> (CommandFormat, ValueBytes),
    until: Nanos,
) -> Result<(), DutyError> {
    loop {
        let (format, command) = make();
        match propose_as(group, format, &command, until).await? {
            Outcome::Applied | Outcome::Unchanged => return Ok(()),
            Outcome::Refused(Refusal::Stale { changed }) => {
                let applied = || (group.machine().borrow().applied() >= changed).then_some(());
                deadline(until, group.changed().until(applied))
                    .await
                    .map_err(|_| DutyError::OutcomeUnknown)?;
            }
            Outcome::Refused(Refusal::Unfit { node, reason: Unfit::Unknown }) => {
                return Err(DutyError::Unknown { node });
            }
            Outcome::Refused(why) => return Err(DutyError::Refused { why: why.to_string() }),
        }
    }
}

async fn ask_leader(
    group: &Group<ClusterState>,
    leader: NodeId,
    format: CommandFormat,
    command: &[u8],
) -> Attempt {
    let Some(member) = group.agreed_members().remove(&leader) else { return Attempt::NotTaken(None) };
    let question = match format {
        CommandFormat::V6 => Question::ProposeV6(command.to_vec()),
        CommandFormat::V11 => Question::ProposeV11(command.to_vec()),
        CommandFormat::V1
        | CommandFormat::V2
        | CommandFormat::V3
        | CommandFormat::V5
        | CommandFormat::V7
        | CommandFormat::V9
        | CommandFormat::V9Inline
        | CommandFormat::V10
        | CommandFormat::V13
        | CommandFormat::V13Inline
        | CommandFormat::V20
        | CommandFormat::V16
        | CommandFormat::V16Inline => Question::Propose(command.to_vec()),
    };
    let question = question.encode();
    match group.ask((leader, &member), question, ANSWER_TIMEOUT).await {
        Ok(answer) => match answer.split_first() {
            Some((status, bytes)) => Attempt::read(&ProposeReply { id: 0, status: *status, bytes }),
            None => Attempt::Unknown,
        },
        Err(CallError::Refused { .. }) => Attempt::NotTaken(None),
        Err(_) => Attempt::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn questions_and_reports_read_back_and_truncated_ones_are_refused() {
        let questions = [
            Question::Propose(vec![1, 2, 3]),
            Question::Report,
            Question::Request { work: 2, bytes: b"select".to_vec() },
            Question::ProposeV6(vec![4, 5]),
            Question::Read(b"/v1/view".to_vec()),
            Question::Trash(vec![6]),
        ];
        for question in questions {
            let bytes = question.encode();
            assert_eq!(Question::decode(&bytes), Ok(question));
            assert!(Question::decode(&bytes[1..]).is_err());
        }
        let groups = vec![
            GroupReport { group: 0, leads: true, committed: 9, installed: 9 },
            GroupReport { group: 1, leads: false, committed: 7, installed: 5 },
        ];
        let verdicts = vec![Verdict { node: 2, health: 1, since_millis: 5, silent_millis: 6 }];
        let report =
            MemberReport { version: "0.1.0".to_owned(), groups, verdicts, ..MemberReport::default() };
        assert_eq!((decode_value(&report.encode()), report.installed()), (Ok(report.clone()), 5));
        let sizes = [size_of::<rkyv::Archived<Question>>(), size_of::<rkyv::Archived<MemberReport>>()];
        assert_eq!(sizes, [12, 120], "the sizes are part of the format");
    }
}
