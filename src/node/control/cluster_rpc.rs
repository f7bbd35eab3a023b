//! Requests between nodes about the cluster:
//! - A proposal asks the leader of the cluster group to commit a command.
//! - An empty proposal asks any node for its node directory.
//! - A proposal of `HAND_OVER_BYTES` asks the leader of any group to hand over leadership. No command is that short.
//! - A proposal of `RAISE_BYTES` asks the leader of the cluster group to raise the cluster's level.
//!
//! Requests are rare, so each has a stream of its own.

use crate::base::ids::{GroupId, LogIndex, Nanos, NodeId};
use crate::base::limits::PROPOSE_TIMEOUT;
use crate::base::wire::{Body, Class, Propose, ProposeReply, Purpose, field_at};
use crate::net::transport::{Peer, Stream, Transport};
use crate::node::state::control::Control;
use crate::node::state::level_keeper::{log_bytes, raise};
use crate::node::state::request::from_now;
use crate::raft::{CommandBytes, Group, GroupRole};
use crate::shard::replica::{Addresses, Attempt};
use crate::shard::types::duties::DutyError;
use crate::shard::types::error::TransferLeaderError;
use crate::shard::types::reply::Reply;
use crate::state::cluster::{ClusterState, Command, CommandV2, NodeDirectory, Outcome};
use crate::uring::{Core, deadline, sleep};

/// Pause between attempts to reach a leader.
const RETRY: Nanos = Nanos::from_millis(50);
/// Time-out of one answer.
const ANSWER_TIMEOUT: Nanos = Nanos::from_secs(2);
/// Pause before another node is asked for its directory.
const QUERY_PAUSE: Nanos = Nanos::from_millis(500);

/// Size of a group id and a node id.
const HAND_OVER_BYTES: usize = 12;
// An encoded command ends with its archived value, so it is always longer.
const _: () = assert!(size_of::<rkyv::Archived<Command>>() > RAISE_BYTES);
/// Size of a level, of four zeros, and of the index of the latest change of the nodes.
const RAISE_BYTES: usize = 16;

/// Callback that hands leadership of a group on this node to another node.
pub(crate) type HandOver = Box<dyn Fn(GroupId, NodeId) -> Reply<(), TransferLeaderError>>;

/// Answers a peer's requests until its stream ends.
pub(crate) async fn serve(group: Group<ClusterState>, hand_over: HandOver, stream: Stream) {
    let (sender, mut receiver) = stream.split();
    while let Ok(message) = receiver.receive().await {
        let Ok(Body::Propose(asked)) = message.decode() else { return };
        let attempt = if asked.bytes.is_empty() {
            let directory = NodeDirectory::of(&group.machine().borrow());
            Attempt::Applied(directory.changed, directory.encode().to_vec())
        } else if let Some((group, to)) = handed_over(asked.bytes) {
            let done = hand_over(group, to).await;
            Attempt::Applied(LogIndex(0), encode_handed(&done))
        } else if let Some(command) = read_raise(asked.bytes) {
            raise(&group, command).await
        } else {
            Attempt::of(group.propose(CommandBytes::copy_of(asked.bytes), PROPOSE_TIMEOUT).await)
        };
        let (status, bytes) = attempt.encode();
        if sender.send(ProposeReply { id: asked.id, status, bytes: &bytes }).await.is_err() {
            return;
        }
    }
}

fn has_stopped(group: &Group<ClusterState>) -> bool {
    group.watermarks().role == GroupRole::Stopped
}

/// Reason for which a command has no outcome.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NoOutcome {
    /// No leader has accepted the command, so it was not committed.
    NoLeader {
        /// Id of the leader last known.
        last: Option<NodeId>,
    },
    /// The command was sent, and may have been committed.
    Unknown,
    /// The group has stopped on this node.
    Stopped,
}

impl From<NoOutcome> for DutyError {
    fn from(none: NoOutcome) -> Self {
        match none {
            NoOutcome::NoLeader { last } => Self::NoLeader { last },
            NoOutcome::Unknown => Self::OutcomeUnknown,
            NoOutcome::Stopped => Self::Stopped,
        }
    }
}

/// Makes the leader commit a command, and returns its outcome. The command may be committed twice, and has to allow
/// that.
pub(crate) async fn propose(
    control: &Control,
    command: &Command,
    until: Nanos,
) -> Result<Outcome, NoOutcome> {
    let bytes = command.encode();
    propose_bytes(control, &bytes.clone().into(), &bytes, until).await
}

/// Does the same as `propose` with a raise of the level.
pub(super) async fn propose_v2(
    control: &Control,
    command: CommandV2,
    until: Nanos,
) -> Result<Outcome, NoOutcome> {
    propose_bytes(control, &log_bytes(command), &write_raise(command), until).await
}

fn write_raise(command: CommandV2) -> Vec<u8> {
    let CommandV2::RaiseLevel { level, seen } = command;
    [&level.to_le_bytes()[..], &[0; 4], &seen.0.to_le_bytes()].concat()
}

fn read_raise(bytes: &[u8]) -> Option<CommandV2> {
    let bytes = <&[u8; RAISE_BYTES]>::try_from(bytes).ok()?;
    let level = u32::from_le_bytes(field_at(bytes, 0));
    let seen = u64::from_le_bytes(field_at(bytes, 8));
    Some(CommandV2::RaiseLevel { level, seen: LogIndex(seen) })
}

/// Makes the leader commit a command: `own` if this node leads, otherwise `request` is sent to the leader.
async fn propose_bytes(
    control: &Control,
    own: &CommandBytes,
    request: &[u8],
    until: Nanos,
) -> Result<Outcome, NoOutcome> {
    let mut was_sent = false;
    let mut last = None;
    loop {
        let leader = control.group.watermarks().leader;
        last = leader.or(last);
        let attempt = match leader {
            None => Attempt::NotTaken(None),
            Some(leader) if leader == control.parts.config.node => {
                Attempt::of(control.group.propose(own.clone(), PROPOSE_TIMEOUT).await)
            }
            Some(leader) => ask(control, leader, request, until).await,
        };
        match attempt {
            Attempt::Applied(_, outcome) => match Outcome::decode(&outcome) {
                Ok(outcome) => return Ok(outcome),
                Err(error) => {
                    tracing::error!(%error, "the leader's answer cannot be read");
                    return Err(NoOutcome::Unknown);
                }
            },
            Attempt::Stopped if has_stopped(&control.group) => return Err(NoOutcome::Stopped),
            Attempt::Unknown => was_sent = true,
            Attempt::Stopped | Attempt::NotTaken(_) | Attempt::Foreign => {}
        }
        if Core::current().now() >= until {
            return Err(if was_sent { NoOutcome::Unknown } else { NoOutcome::NoLeader { last } });
        }
        sleep(RETRY).await;
    }
}

/// Sends a request to another node and returns its answer. The time-out is `ANSWER_TIMEOUT`: a leader that has fallen
/// silent has a successor by then.
async fn ask(control: &Control, of: NodeId, bytes: &[u8], until: Nanos) -> Attempt {
    let until = until.min(from_now(ANSWER_TIMEOUT));
    ask_until(&control.transport, &control.addresses, of, bytes, until).await
}

async fn ask_until(
    transport: &Transport,
    addresses: &Addresses,
    of: NodeId,
    bytes: &[u8],
    until: Nanos,
) -> Attempt {
    let Some(address) = addresses.borrow().get(&of).copied() else { return Attempt::NotTaken(None) };
    let peer = Peer { node: Some(of), address };
    let open = transport.open_stream(peer, GroupId::CLUSTER, Class::Control, Purpose::Manifest);
    let Ok(Ok(mut stream)) = deadline(until, open).await else { return Attempt::NotTaken(None) };
    if stream.send(Propose { id: 1, bytes }).await.is_err() {
        return Attempt::NotTaken(None);
    }
    let Ok(Ok(message)) = deadline(until, stream.receive()).await else { return Attempt::Unknown };
    match message.decode() {
        Ok(Body::ProposeReply(reply)) => Attempt::read(&reply),
        _ => Attempt::Unknown,
    }
}

/// Asks the leader of a group to hand leadership to another node.
pub(crate) async fn hand_over(
    transport: &Transport,
    addresses: &Addresses,
    leader: NodeId,
    group: GroupId,
    to: NodeId,
) -> Result<(), TransferLeaderError> {
    let mut bytes = group.0.to_le_bytes().to_vec();
    bytes.extend(to.0.to_le_bytes());
    let until = Core::current().now().plus(PROPOSE_TIMEOUT).plus(ANSWER_TIMEOUT);
    match ask_until(transport, addresses, leader, &bytes, until).await {
        Attempt::Applied(_, answer) => decode_handed(&answer, to),
        Attempt::Unknown => Err(TransferLeaderError::TimedOut),
        Attempt::NotTaken(_) | Attempt::Stopped | Attempt::Foreign => {
            Err(TransferLeaderError::NotLeader { leader: Some(leader) })
        }
    }
}

fn handed_over(bytes: &[u8]) -> Option<(GroupId, NodeId)> {
    let bytes = <&[u8; HAND_OVER_BYTES]>::try_from(bytes).ok()?;
    let group = u32::from_le_bytes(field_at(bytes, 0));
    let to = u64::from_le_bytes(field_at(bytes, 4));
    Some((GroupId(group), NodeId(to)))
}

const DONE: u8 = 0;
const NO_SUCH_GROUP: u8 = 1;
const NOT_LEADER: u8 = 2;
const NOT_A_VOTER: u8 = 3;
const TIMED_OUT: u8 = 4;
const STOPPED: u8 = 5;
const BUSY: u8 = 6;

fn encode_handed(done: &Result<(), TransferLeaderError>) -> Vec<u8> {
    let (code, leader) = match done {
        Ok(()) => (DONE, None),
        Err(TransferLeaderError::NoSuchGroup | TransferLeaderError::Elsewhere(_)) => (NO_SUCH_GROUP, None),
        Err(TransferLeaderError::NotLeader { leader }) => (NOT_LEADER, *leader),
        Err(TransferLeaderError::NotAVoter { .. }) => (NOT_A_VOTER, None),
        Err(TransferLeaderError::TimedOut) => (TIMED_OUT, None),
        Err(TransferLeaderError::Stopped) => (STOPPED, None),
        Err(TransferLeaderError::Busy) => (BUSY, None),
    };
    let mut out = vec![code];
    out.extend(leader.map_or(0, |node| node.0).to_le_bytes());
    out
}

fn decode_handed(bytes: &[u8], to: NodeId) -> Result<(), TransferLeaderError> {
    let Ok(bytes) = <&[u8; 9]>::try_from(bytes) else { return Err(TransferLeaderError::TimedOut) };
    let leader = Some(NodeId(u64::from_le_bytes(field_at(bytes, 1)))).filter(|node| node.0 != 0);
    Err(match bytes[0] {
        DONE => return Ok(()),
        NO_SUCH_GROUP => TransferLeaderError::NoSuchGroup,
        NOT_LEADER => TransferLeaderError::NotLeader { leader },
        NOT_A_VOTER => TransferLeaderError::NotAVoter { node: to },
        STOPPED => TransferLeaderError::Stopped,
        BUSY => TransferLeaderError::Busy,
        // A newer build may send other codes. Their meaning is unknown, as after a time-out.
        _ => TransferLeaderError::TimedOut,
    })
}

/// Asks another node for its node directory whenever a peer was refused. The peer may have joined while this node was
/// away. It may even be the leader, from which alone this node would hear of it.
pub(crate) async fn ask_forever(control: &Control) {
    let own = control.parts.config.node;
    let mut turn = 0;
    while !has_stopped(&control.group) {
        control.admission.turned_away().await;
        let others: Vec<NodeId> =
            control.addresses.borrow().keys().copied().filter(|other| *other != own).collect();
        if let Some(other) = others.get(turn % others.len().max(1)).copied() {
            turn += 1;
            if let Some(directory) = directory_of(control, other).await {
                control.directory.note(directory);
            }
        }
        sleep(QUERY_PAUSE).await;
    }
}

async fn directory_of(control: &Control, other: NodeId) -> Option<NodeDirectory> {
    let until = Core::current().now().plus(ANSWER_TIMEOUT);
    let Attempt::Applied(LogIndex(_), bytes) = ask(control, other, &[], until).await else { return None };
    NodeDirectory::decode(&bytes).inspect_err(|error| tracing::warn!(%error, %other, "no roll of nodes")).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_outcome_of_a_hand_over_reads_back() {
        let to = NodeId(3);
        let all = [
            Ok(()),
            Err(TransferLeaderError::NoSuchGroup),
            Err(TransferLeaderError::NotLeader { leader: Some(NodeId(2)) }),
            Err(TransferLeaderError::NotLeader { leader: None }),
            Err(TransferLeaderError::NotAVoter { node: to }),
            Err(TransferLeaderError::TimedOut),
            Err(TransferLeaderError::Stopped),
            Err(TransferLeaderError::Busy),
        ];
        for done in all {
            assert_eq!(decode_handed(&encode_handed(&done), to), done);
        }
        for strange in [&[][..], &[0; 8], &[9, 0, 0, 0, 0, 0, 0, 0, 0]] {
            assert_eq!(decode_handed(strange, to), Err(TransferLeaderError::TimedOut));
        }
        assert_eq!((handed_over(&[1; 11]), handed_over(&[1; 13])), (None, None));
    }

    #[test]
    fn a_request_to_raise_the_level_reads_back() {
        let command = CommandV2::RaiseLevel { level: 3, seen: LogIndex(77) };
        assert_eq!(read_raise(&write_raise(command)), Some(command));
        assert_eq!((read_raise(&[1; 15]), read_raise(&[1; 17])), (None, None));
    }
}
