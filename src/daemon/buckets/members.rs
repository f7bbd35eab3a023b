//! Questions about buckets between the programs of the members, and the choice of the node that is asked.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::change::{self, BucketChange};
use super::messages::RestoreStep;
use super::{forget, job, list};
use crate::base::buckets::place_of;
use crate::base::ids::{Nanos, NodeId, ShardId, UnixNanos};
use crate::daemon::clock::since_epoch;
use crate::daemon::http::{Answer, Refusal, conflict, invalid, not_found, parse, unavailable};
use crate::daemon::passing::{answer_of, passed_on};
use crate::flows::restore;
use crate::handles::buckets::LocalBuckets;
use crate::handles::engine::Engine;
use crate::handles::past::{absent_versions, hold_past, kept_versions, live_versions};
use crate::handles::repeat::repeat;
use crate::handles::shard::Shard;
use crate::s3;
use crate::shard::types::buckets::{VersionId, segment_id};
use crate::shard::types::erasure::ErasureScope;
use crate::shard::types::error::LocateError;
use crate::uring::block_on;

/// Target under which these questions travel. No admin endpoint has it.
pub(crate) const BETWEEN_MEMBERS: &str = "/members/buckets";
/// Time for a shard's leader to answer, and for a member that may wait for that.
pub(super) const WITHIN: Nanos = Nanos::from_secs(8);
const ANSWER_TIME: Nanos = Nanos::from_secs(28);
/// Time for an answer from memory.
const BRIEF_TIME: Nanos = Nanos::from_secs(5);
/// Size of the pieces in which contents are read.
pub(super) const PIECE_BYTES: u64 = 1 << 20;

/// Question to one member.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Question {
    /// Asks for a `FiguresPage` of the buckets after a name. The shards in `current` count only after a read barrier.
    Figures {
        after: String,
        #[serde(default)]
        current: Vec<u32>,
    },
    /// Asks a holder for a `LivePage`.
    Live { shard: u32, prefix: String, from: String },
    /// Asks a holder for a `KeptPage`. This question and the next two are only for a shard that has a horizon. No
    /// member of 0.1.19 gets them, because no shard has one before the level has risen.
    Kept { shard: u32, bucket: String, prefix: String, after: VersionId },
    /// Asks a holder which of some versions it lacks.
    Absent { shard: u32, ids: Vec<VersionId> },
    /// Lets a holder commit a hold on the state after an entry, or end it. The answer is false if it is refused.
    HoldPast { shard: u32, bucket: String, holder: String, index: Option<u64> },
    /// Asks a holder for a piece of a key or of a kept version. The answer is its bytes.
    Read { shard: u32, id: (u64, u32), offset: u64 },
    /// Asks for a `NotePage`.
    Notes { shard: u32, bucket: String, prefix: String, after: Option<String> },
    /// Lets the trash keep the versions of a bucket, for a restore into a target.
    Hold { shard: u32, bucket: String, target: String, since: u64, seconds: u64 },
    /// Asks for a `BucketRoom`, which may be null.
    Room { shard: u32, bucket: String },
    /// Lets the writer of a shard make or set a bucket.
    Change { shard: u32, change: BucketChange },
    /// Lets a holder erase kept versions, or count them. The answer is a `ScopePast`, or null for an unknown bucket.
    Forget { shard: u32, scope: ErasureScope, dry_run: bool },
    /// Lets a member do its own part of the erasure at an index, or count its trash. The answer is a `NodeErasure`.
    Erase { shard: u32, scope: ErasureScope, index: Option<u64> },
    /// Asks for the names of buckets with kept versions.
    WithPast { shard: Option<u32> },
    /// Takes a step of a restore.
    Restore(RestoreStep),
    /// Asks for the time of the member's clock, in seconds since 1970.
    Clock,
}

/// Function that waits for the answer of a member.
type Pending<'a> = Box<dyn FnOnce() -> Result<Vec<u8>, Refusal> + 'a>;

/// Answers a question of another member.
pub(crate) fn answer_member(engine: &Engine, body: &str) -> Result<Answer, Refusal> {
    answer(engine, &parse(body)?).map(Answer::content)
}

/// Returns the node that takes the changes of a shard now.
pub(crate) fn writer_of(engine: &Engine, shard: ShardId) -> Result<NodeId, Refusal> {
    block_on(restore::writer_of(engine, shard))
        .map_err(|why| unavailable(why).context(format!("shard {shard}")))
}

/// Returns the shard of a bucket. With `creates`, the first bucket of a cluster fixes the shards for all.
pub(super) fn shard_of(engine: &Engine, bucket: &str, creates: bool) -> Result<ShardId, Refusal> {
    s3::check_bucket(bucket).map_err(|error| invalid(format!("{bucket:?}: {}", error.message)))?;
    let mut shards = engine.admin().bucket_shards(WITHIN).wait().map_err(unavailable)?;
    if shards.is_empty() && creates {
        let lacking = || conflict("this node has no section `[s3]`; ask one that has, for the first bucket");
        let wanted = s3::figures::settings(engine).ok_or_else(lacking)?.shards;
        let wanted = wanted.map(|all| all.into_iter().map(ShardId).collect());
        shards = engine.admin().fix_bucket_shards(wanted, WITHIN).wait().map_err(unavailable)?;
    }
    match shards.len() {
        0 => Err(conflict(format!("the cluster has never had a bucket, so there is no {bucket:?}"))),
        count => Ok(shards[place_of(bucket, count)]),
    }
}

/// Returns the handle of a shard on this node.
pub(super) fn handle(engine: &Engine, shard: u32) -> Result<Shard, Refusal> {
    Ok(engine.shard(ShardId(shard)).map_err(not_found)?.within(WITHIN))
}

/// Returns the refusal for a read that has failed. These commands have no stale reads, which the error may advise.
pub(super) fn unread(shard: &Shard, error: &LocateError) -> Refusal {
    let id = shard.id();
    if matches!(error, LocateError::NoLeader) {
        return unavailable(format!("no leader of shard {id} has answered; start the nodes that are down"));
    }
    unavailable(error.clone()).context(format!("shard {id}"))
}

/// Returns all members, with this node first.
pub(super) fn all(engine: &Engine) -> Result<Vec<NodeId>, Refusal> {
    let own = engine.config().node;
    let members =
        engine.admin().members().wait().map_err(unavailable)?.into_iter().map(|member| NodeId(member.node));
    Ok([own].into_iter().chain(members.filter(|node| *node != own)).collect())
}

/// Returns the holders of a shard, with this node first if it has the shard open.
pub(super) fn holders(engine: &Engine, shard: ShardId) -> Result<Vec<NodeId>, Refusal> {
    let own = engine.config().node;
    let mut holders = Vec::from_iter(engine.admin().placement().wait().map_err(unavailable)?.nodes_of(shard));
    if holders.is_empty() {
        holders = all(engine)?;
    }
    holders.retain(|node| *node != own);
    Ok(is_open(engine, shard).then_some(own).into_iter().chain(holders).collect())
}

pub(super) fn ask<T: DeserializeOwned>(
    engine: &Engine,
    node: NodeId,
    question: &Question,
) -> Result<T, Refusal> {
    decode(node, &ask_for_bytes(engine, node, question)?)
}

pub(super) fn ask_for_bytes(engine: &Engine, node: NodeId, question: &Question) -> Result<Vec<u8>, Refusal> {
    send(engine, node, question)()
}

/// Asks several members at the same time.
pub(super) fn ask_each<T: DeserializeOwned>(
    engine: &Engine,
    nodes: &[NodeId],
    question: &Question,
) -> Vec<(NodeId, Result<T, Refusal>)> {
    let pending = Vec::from_iter(nodes.iter().map(|node| (*node, send(engine, *node, question))));
    pending.into_iter().map(|(node, wait)| (node, wait().and_then(|bytes| decode(node, &bytes)))).collect()
}

fn is_open(engine: &Engine, shard: ShardId) -> bool {
    engine.shard(shard).is_ok_and(|shard| shard.admin().check_open().wait().is_ok())
}

fn send<'a>(engine: &'a Engine, node: NodeId, question: &'a Question) -> Pending<'a> {
    if node == engine.config().node {
        return Box::new(move || answer(engine, question));
    }
    let time = match question {
        Question::Figures { .. }
        | Question::Absent { .. }
        | Question::Notes { .. }
        | Question::Hold { .. }
        | Question::Room { .. }
        | Question::Erase { .. }
        | Question::WithPast { .. }
        | Question::Clock => BRIEF_TIME,
        Question::Live { .. }
        | Question::Kept { .. }
        | Question::HoldPast { .. }
        | Question::Read { .. }
        | Question::Change { .. }
        | Question::Forget { .. }
        | Question::Restore(_) => ANSWER_TIME,
    };
    let body = serde_json::to_string(question).expect("plain values serialise");
    let reply = engine.admin().read_at(node, passed_on(BETWEEN_MEMBERS, body), time);
    Box::new(move || {
        let bytes = reply
            .wait()
            .map_err(|error| unavailable(error).context(format!("node {node} does not answer")))?;
        answer_of(bytes)
    })
}

fn decode<T: DeserializeOwned>(node: NodeId, bytes: &[u8]) -> Result<T, Refusal> {
    serde_json::from_slice(bytes)
        .map_err(|error| unavailable(format!("the answer of node {node} is not valid: {error}")))
}

fn answer(engine: &Engine, question: &Question) -> Result<Vec<u8>, Refusal> {
    let local = LocalBuckets(engine);
    match question {
        Question::Figures { after, current } => {
            encode(list::page_after(list::figures(engine, current)?, after))
        }
        Question::Live { shard, prefix, from } => {
            let shard = handle(engine, *shard)?;
            encode(
                live_versions(&shard, prefix.clone(), from.clone())
                    .map_err(|error| unread(&shard, &error))?,
            )
        }
        Question::Kept { shard, bucket, prefix, after } => {
            let shard = handle(engine, *shard)?;
            let page = kept_versions(&shard, bucket.clone(), prefix.clone(), *after);
            encode(page.map_err(|error| unread(&shard, &error))?)
        }
        Question::Absent { shard, ids } => {
            let shard = handle(engine, *shard)?;
            encode(absent_versions(&shard, ids.clone()).map_err(|error| unread(&shard, &error))?)
        }
        Question::HoldPast { shard, bucket, holder, index } => {
            encode(hold_past(&handle(engine, *shard)?, bucket, holder, *index).map_err(unavailable)?)
        }
        Question::Read { shard, id, offset } => {
            let shard = handle(engine, *shard)?.stale();
            let read =
                |_| async { shard.get(segment_id(*id)).await?.read(*offset..offset + PIECE_BYTES).await };
            block_on(repeat(&shard, read)).map_err(|error: LocateError| unavailable(error))
        }
        Question::Notes { shard, bucket, prefix, after } => {
            encode(local.notes(ShardId(*shard), bucket, prefix, after.as_deref()).map_err(unavailable)?)
        }
        Question::Hold { shard, bucket, target, since, seconds } => local
            .hold(ShardId(*shard), bucket, target, UnixNanos(*since), Nanos::from_secs(*seconds))
            .map_err(unavailable)
            .and_then(encode),
        Question::Room { shard, bucket } => encode(local.room(ShardId(*shard), bucket).map_err(unavailable)?),
        Question::Change { shard, change } => {
            encode(change::perform(engine, &handle(engine, *shard)?, change)?)
        }
        Question::Forget { shard, scope, dry_run } => {
            encode(forget::in_manifest(engine, *shard, scope.clone(), *dry_run)?)
        }
        Question::Erase { shard, scope, index } => {
            encode(forget::on_this_node(engine, *shard, scope.clone(), *index)?)
        }
        Question::WithPast { shard } => encode(forget::with_past_here(engine, *shard)),
        Question::Restore(step) => encode(job::step_here(engine, step)?),
        Question::Clock => encode(since_epoch().as_secs()),
    }
}

fn encode(value: impl Serialize) -> Result<Vec<u8>, Refusal> {
    serde_json::to_vec(&value).map_err(|error| unavailable(error.to_string()))
}
