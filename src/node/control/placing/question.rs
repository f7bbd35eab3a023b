//! Questions about the moves and the leaders of the shards, which members ask each other.
//!
//! The leader of the cluster group polls all members for the state of their replicas (`oversee`), and asks for the
//! transfer of a shard's Raft leadership (`leaders`). The other members fetch the leader's findings.
//!
//! The archived types never change: an archived value is found from its end, by the size of its type.

use rkyv::{Archive, Deserialize, Serialize};

use super::leaders::{Offer, offer_lead};
use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::base::problems::ProblemKind;
use crate::base::wire::{decode_value, encode_value};
use crate::node::control::question::Question;
use crate::node::state::control::Control;
use crate::node::state::core_node::CoreNode;
use crate::node::state::request::{Request, ask, ask_control, read_core};
use crate::raft::Member;
use crate::shard::Shard;
use crate::shard::types::reply::{NoAnswer, Reply};
use crate::state::cluster::{Conditions, Disk, Spaces, Stall};
use crate::uring::{Core, MailSender, Priority, timeout};

/// Space that a file takes beside its bytes: the rest of its last block, its name and its records.
const FILE_BYTES: u64 = 4096;
/// Problems of a node that keep its new replica from becoming complete, each with the reason that the leader is told.
const STALLS: [(ProblemKind, Stall); 8] = [
    (ProblemKind::DiskFull, Stall::DiskFull),
    (ProblemKind::LogFull, Stall::DiskFull),
    (ProblemKind::ShardUnopened, Stall::Blocked),
    (ProblemKind::GroupStopped, Stall::Blocked),
    (ProblemKind::FileBlocked, Stall::Blocked),
    (ProblemKind::TooManyFiles, Stall::Blocked),
    (ProblemKind::FileUnavailable, Stall::FileUnavailable),
    (ProblemKind::FileLost, Stall::FileLost),
];

/// Question to a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(crate) enum PlacingQuestion {
    /// Asks the member for the state of its replicas.
    Shards,
    /// Asks the cluster's leader which nodes are silent or full, and which replicas make no progress.
    Conditions,
    /// Asks the leader of a shard's group to transfer its Raft leadership to the named node.
    Offer(ShardId, NodeId),
    /// Tells the member that an operator has made it the leader of a shard's group.
    Chosen(ShardId),
    /// Asks the member for its disk, and for the sizes of its shards.
    OwnSpace,
    /// Asks the cluster's leader for those of all members.
    Spaces,
}

/// Answer of a member.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(crate) enum PlacingAnswer {
    Shards(MemberShards),
    Conditions(Option<Conditions>),
    Offer(Offer),
    /// Answer to `Chosen`.
    Noted,
    Spaces(Spaces),
}

/// Shards of one member.
#[derive(Clone, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub(crate) struct MemberShards {
    /// Whether a disk of the member is full.
    pub(super) is_full: bool,
    /// Members with which this one has no connection.
    pub(crate) lost: Vec<NodeId>,
    /// State of each shard of the cluster, by its number.
    shards: Vec<MemberShard>,
}

/// State of a shard on one member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub(crate) struct MemberShard {
    pub(crate) is_open: bool,
    /// Whether the member is the leader of the shard's Raft group.
    pub(crate) leads: bool,
    /// Whether an operator has made the member the leader.
    pub(super) is_chosen: bool,
    /// Whether the member lacks files of the entries that it knows as committed.
    pub(super) fetches: bool,
    /// Number of bytes that the member has fetched since it opened the shard.
    pub(super) fetched: u64,
    /// Gravest problem that keeps the member's replica from becoming complete.
    pub(super) stall: Option<Stall>,
}

impl MemberShards {
    pub(super) fn of(&self, shard: ShardId) -> MemberShard {
        self.shards.get(shard.0 as usize).copied().unwrap_or_default()
    }
}

/// Asks a member, which may be this node. Returns `None` without an answer.
pub(super) async fn ask_member(
    control: &Control,
    member: (NodeId, &Member),
    question: PlacingQuestion,
    within: Nanos,
) -> Option<PlacingAnswer> {
    if member.0 == control.group.node() {
        return timeout(within, Box::pin(answer(control, question))).await.ok()?.ok();
    }
    let bytes = Question::Placing(encode_value(&question).to_vec()).encode();
    decode_value(&control.group.ask(member, bytes, within).await.ok()?).ok()
}

/// Passes the question of another member to the first core, and returns the bytes of the answer.
pub(crate) async fn answer_placing(first: &MailSender<Request>, bytes: &[u8]) -> Result<Vec<u8>, String> {
    let question: PlacingQuestion = decode_value(bytes).map_err(|error| error.to_string())?;
    let answer = ask_control(first, async move |control| Box::pin(answer(control, question)).await);
    let answer = answer.await.map_err(|error| error.to_string())?;
    Ok(encode_value(&answer).to_vec())
}

/// Answers a question on the first core.
async fn answer(control: &Control, question: PlacingQuestion) -> Result<PlacingAnswer, NoAnswer> {
    let board = &control.placing;
    let config = &control.parts.config;
    Ok(match question {
        PlacingQuestion::Shards => PlacingAnswer::Shards(own_shards(control).await?),
        PlacingQuestion::Conditions => PlacingAnswer::Conditions(board.conditions()),
        PlacingQuestion::OwnSpace => PlacingAnswer::Spaces(Box::pin(own_space(control)).await?),
        PlacingQuestion::Spaces => PlacingAnswer::Spaces(board.conditions().unwrap_or_default().spaces),
        PlacingQuestion::Offer(shard, _) | PlacingQuestion::Chosen(shard) if shard.0 >= config.shards => {
            PlacingAnswer::Offer(Offer::Declined)
        }
        PlacingQuestion::Offer(shard, to) => {
            let core = control.parts.core_of(shard.group());
            let offer: Reply<Offer> = ask(core, |replier| {
                Request::call(move |node| {
                    let offering = offer_lead(node.shards.get(&shard), to, replier);
                    drop(Core::current().spawn(Priority::Urgent, offering));
                })
            });
            PlacingAnswer::Offer(offer.await?)
        }
        PlacingQuestion::Chosen(shard) => {
            board.choose(shard);
            PlacingAnswer::Noted
        }
    })
}

/// Returns the state of the shards that are open on one core.
fn open_shards(node: &CoreNode) -> Vec<(ShardId, MemberShard)> {
    let state = |shard: Shard| {
        let marks = shard.watermarks();
        let fetched = shard.stats().bytes_fetched.get();
        let leads = shard.group().live_leader() == Some(node.parts.config.node);
        let fetches = marks.installed < marks.committed;
        (shard.id(), MemberShard { is_open: true, leads, fetches, fetched, ..MemberShard::default() })
    };
    node.shards.values().map(state).collect()
}

/// Returns the state of this node's replicas, from all cores and from the node's problems.
async fn own_shards(control: &Control) -> Result<MemberShards, NoAnswer> {
    let mut shards = vec![MemberShard::default(); control.parts.config.shards as usize];
    for core in &control.parts.cores {
        for (id, open) in read_core(core, open_shards).await? {
            shards.get_mut(id.0 as usize).into_iter().for_each(|shard| *shard = open);
        }
    }
    for chosen in control.placing.chosen(|shard| shards[shard.0 as usize].leads) {
        shards[chosen.0 as usize].is_chosen = true;
    }
    let mut is_full = false;
    let mut lost = Vec::new();
    for problem in control.parts.problems.list() {
        lost.extend(problem.node.filter(|_| problem.kind == ProblemKind::MemberLost).map(NodeId));
        let Some((_, stall)) = STALLS.into_iter().find(|(kind, _)| *kind == problem.kind) else { continue };
        is_full |= stall == Stall::DiskFull;
        if let Some(shard) = problem.shard.and_then(|shard| shards.get_mut(shard as usize)) {
            shard.stall = Some(shard.stall.map_or(stall, |known| known.min(stall)));
        }
    }
    Ok(MemberShards { is_full, lost, shards })
}

/// Returns this node's disk, and the sizes of the shards that it has open.
async fn own_space(control: &Control) -> Result<Spaces, NoAnswer> {
    let config = &control.parts.config;
    let mut sizes = vec![0; config.shards as usize];
    for core in &control.parts.cores {
        for (id, size) in read_core(core, shard_sizes).await? {
            sizes[id.0 as usize] = size;
        }
    }
    let device = control.duties.root.stat().await.map_or(0, |stat| stat.device);
    let trash = move |node: &CoreNode| node.trash.as_ref().map_or(0, |trash| trash.index().bytes_on(device));
    let trashed = read_core(&control.parts.cores[0], trash).await?;
    let (total, available) =
        control.duties.root.space().await.map_or((0, 0), |space| (space.total, space.available));
    let yielding = trashed + control.parts.pasts.yielding_bytes_on(device);
    let used = total.saturating_sub(available).saturating_sub(yielding);
    let disk = Disk { total, used, apart: config.segments.keys().copied().collect() };
    Ok(Spaces { disks: vec![(config.node, disk)], sizes })
}

fn shard_sizes(node: &CoreNode) -> Vec<(ShardId, u64)> {
    let size = |shard: Shard| {
        let manifest = shard.replica.manifest();
        // The folder counts as a file, so an empty shard differs from one that is not open.
        let files = manifest.live_len() as u64 + 1;
        (shard.id(), shard.buckets.past_use(&manifest).firm_bytes.saturating_add(files * FILE_BYTES))
    };
    node.shards.values().map(size).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_read_back_and_no_changed_byte_makes_a_panic() {
        let shard = MemberShard { is_open: true, stall: Some(Stall::FileLost), ..MemberShard::default() };
        let stalls = vec![(ShardId(3), NodeId(2), Stall::Idle)];
        let answers = [
            PlacingAnswer::Shards(MemberShards {
                is_full: true,
                lost: vec![NodeId(2)],
                shards: vec![shard; 3],
            }),
            PlacingAnswer::Conditions(Some(Conditions {
                away: vec![NodeId(1)],
                stalls,
                ..Conditions::default()
            })),
            PlacingAnswer::Offer(Offer::Failed),
            PlacingAnswer::Spaces(Spaces { disks: vec![(NodeId(1), Disk::default())], sizes: vec![7] }),
        ];
        for answer in answers {
            let bytes = encode_value(&answer).to_vec();
            assert_eq!(decode_value(&bytes), Ok(answer));
            for bit in 0..bytes.len() * 8 {
                let mut changed = bytes.clone();
                changed[bit / 8] ^= 1 << (bit % 8);
                let _either = decode_value::<PlacingAnswer>(&changed);
            }
        }
        let sizes =
            [size_of::<rkyv::Archived<PlacingQuestion>>(), size_of::<rkyv::Archived<PlacingAnswer>>()];
        assert_eq!(sizes, [16, 48], "the sizes are part of the format");
    }
}
