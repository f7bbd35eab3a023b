//! Erases the past of a bucket or of one key, and asks every member whether its files are rid of it.
//!
//! All members are asked, because a node that has given the shard up may still have files of it.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use serde::{Deserialize, Serialize};

use super::change::refusal_of;
use super::members::{self, Question, WITHIN, ask, ask_each};
use crate::base::ids::{LogIndex, ShardId};
use crate::daemon::http::{Refusal, invalid, not_found, unavailable};
use crate::flows::migrate::check_new_formats;
use crate::handles::buckets::LocalBuckets;
use crate::handles::engine::Engine;
use crate::node::erasure::{count_trashed, erase_here};
use crate::s3::path_of;
use crate::shard::types::erasure::{ErasureScope, NodeErasure, ScopePast};
use crate::shard::types::error::LocateError;
use crate::uring::{Core, Priority};

/// Request to erase the past of a bucket, or of one key.
#[derive(Serialize, Deserialize, Clone)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ForgetBody {
    /// Name of the bucket, which may be deleted.
    pub bucket: String,
    /// Key whose earlier versions go. Without it, those of all keys go.
    #[serde(default)]
    pub key: Option<String>,
    /// Whether the answer only tells what would go.
    #[serde(default)]
    pub dry_run: bool,
    /// Value `index` of an earlier answer. The request then only asks the members again, and erases their trashes.
    #[serde(default)]
    pub index: Option<u64>,
}

/// Versions that an erasure removes, and the members that may still have them.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Forgotten {
    /// Name of the bucket.
    pub bucket: String,
    /// Shard of the bucket.
    pub shard: u32,
    /// Number of versions that this request erases: the kept ones, and those in the trash that has most.
    pub versions: u64,
    /// Size of these versions.
    pub bytes: u64,
    /// Whether the key has a present version, which stays.
    pub has_present: bool,
    /// Log index of the erasure. `None` after a dry run.
    pub index: Option<u64>,
    /// Members that have no file with the versions any more.
    pub confirmed: Vec<u64>,
    /// Other members. After a dry run, those that have not answered.
    pub unconfirmed: Vec<Unconfirmed>,
}

/// Member that has not confirmed an erasure.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Unconfirmed {
    /// Id of the member.
    pub node: u64,
    /// Reason.
    pub why: String,
    /// Whether the member answers and is at work, so that a later request may get its confirmation.
    pub is_working: bool,
}

/// Erases a past through any node, or counts it.
pub fn forget(engine: &Engine, body: ForgetBody) -> Result<Forgotten, Refusal> {
    let ForgetBody { bucket, key, dry_run, index } = body;
    if dry_run && index.is_some() {
        return Err(invalid("give dry_run or index, and not both"));
    }
    check_new_formats(engine).map_err(|error| refusal_of(&error))?;
    let shard = members::shard_of(engine, &bucket, false)?;
    let path = key.map(|key| path_of(&bucket, &key)).transpose();
    let path = path.map_err(|error| invalid(error.message))?;
    let scope = ErasureScope { bucket: bucket.clone(), path };
    let past = match index {
        Some(index) => ScopePast::default().erased(LogIndex(index)),
        None => at_a_holder(engine, shard, &scope, dry_run)?
            .ok_or_else(|| not_found(format!("there is no bucket {bucket:?}; see `ringway bucket list`")))?,
    };
    let mut confirmed = Vec::new();
    let mut unconfirmed = Vec::new();
    let mut fullest = (0, 0);
    let question = Question::Erase { shard: shard.0, scope, index: past.erased_at };
    let mut answers = ask_each::<NodeErasure>(engine, &members::all(engine)?, &question);
    answers.sort_by_key(|(node, _)| *node);
    for (node, answer) in answers {
        let node = node.0;
        fullest = fullest.max(answer.as_ref().map_or((0, 0), |told| (told.trash_files, told.trash_bytes)));
        match answer.map(|told| told.remains) {
            Ok(None) => confirmed.extend((!dry_run).then_some(node)),
            Ok(Some(left)) => {
                unconfirmed.push(Unconfirmed { node, why: left.why, is_working: !left.is_lasting })
            }
            Err(refusal) => {
                unconfirmed.push(Unconfirmed { node, why: refusal.to_string(), is_working: false })
            }
        }
    }
    Ok(Forgotten {
        bucket,
        shard: shard.0,
        versions: past.versions + fullest.0,
        bytes: past.bytes + fullest.1,
        has_present: past.has_present,
        index: past.erased_at,
        confirmed,
        unconfirmed,
    })
}

/// Returns the buckets that have versions in a manifest or in this node's trash, and the shards with buckets of which
/// no holder answers.
pub(crate) fn with_past(engine: &Engine, only: Option<u32>) -> (Vec<String>, Vec<u32>) {
    let mut shards = engine.admin().cluster().wait().map(|cluster| cluster.bucket_shards).unwrap_or_default();
    shards.retain(|shard| only.is_none_or(|only| only == *shard));
    if shards.is_empty() || check_new_formats(engine).is_err() {
        return Default::default();
    }
    let nodes = members::all(engine).unwrap_or_else(|_| vec![engine.config().node]);
    let answers = ask_each::<Vec<String>>(engine, &nodes, &Question::WithPast { shard: only });
    let answers =
        BTreeMap::from_iter(answers.into_iter().filter_map(|(node, names)| Some((node, names.ok()?))));
    shards.retain(|shard| {
        let holders = members::holders(engine, ShardId(*shard)).unwrap_or_default();
        !holders.iter().any(|holder| answers.contains_key(holder))
    });
    let own = LocalBuckets(engine).figures().unwrap_or_default().into_iter();
    let trashed = own.filter(|one| only.is_none_or(|only| only == one.shard)).flat_map(|one| one.trashed);
    let trashed = trashed.filter(|bucket| bucket.files > 0).map(|bucket| bucket.name);
    (Vec::from_iter(BTreeSet::from_iter(answers.into_values().flatten().chain(trashed))), shards)
}

/// Counts or erases the kept versions in this node's manifest.
pub(super) fn in_manifest(
    engine: &Engine,
    shard: u32,
    scope: ErasureScope,
    dry_run: bool,
) -> Result<Option<ScopePast>, Refusal> {
    let past = members::handle(engine, shard)?.ask(async move |shard| match dry_run {
        true => shard.erasure.count(&scope, WITHIN).await,
        false => Box::pin(shard.erasure.forget(&scope, WITHIN)).await,
    });
    past.wait().map_err(|error| refusal_of(&error))
}

/// Does this node's own part of the erasure at an index. Without one, it counts the files in its trash.
pub(super) fn on_this_node(
    engine: &Engine,
    shard: u32,
    scope: ErasureScope,
    index: Option<u64>,
) -> Result<NodeErasure, Refusal> {
    let told = members::handle(engine, shard)?.on_core(move |node, id, replier| {
        let node = Rc::clone(node);
        drop(Core::current().spawn(Priority::Bulk, async move {
            replier.answer(Ok::<_, LocateError>(match index {
                Some(index) => erase_here(&node, id, &scope, LogIndex(index)).await,
                None => count_trashed(&node, id, &scope).await,
            }));
        }));
    });
    told.wait().map_err(unavailable)
}

/// Returns the first buckets of each open shard that have kept versions.
pub(super) fn with_past_here(engine: &Engine, only: Option<u32>) -> Vec<String> {
    const NAMED_MAX: usize = 100;
    let shards = engine.shards().filter(|shard| only.is_none_or(|only| only == shard.id().0));
    let asked = Vec::from_iter(shards.map(|shard| {
        shard.ask(async |shard| {
            let state = shard.replica.manifest();
            Ok::<_, LocateError>(Vec::from_iter(state.buckets_with_past().take(NAMED_MAX).map(str::to_owned)))
        })
    }));
    asked.into_iter().filter_map(|names| names.wait().ok()).flatten().collect()
}

/// Asks the holders in turn, until one has a leader.
fn at_a_holder(
    engine: &Engine,
    shard: ShardId,
    scope: &ErasureScope,
    dry_run: bool,
) -> Result<Option<ScopePast>, Refusal> {
    let question = Question::Forget { shard: shard.0, scope: scope.clone(), dry_run };
    let mut refusal = unavailable(format!("no node has shard {shard}"));
    for node in members::holders(engine, shard)? {
        match ask(engine, node, &question) {
            Err(refused) if refused.status == 503 => refusal = refused.context(format!("shard {shard}")),
            answer => return answer,
        }
    }
    Err(refusal)
}
