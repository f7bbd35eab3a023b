//! Changes of a manifest, as the command line sends them.

use std::fs;

use serde::{Deserialize, Serialize};

use crate::base::error::{Error, ErrorKind};
use crate::base::ids::{Nanos, ShardId};
use crate::daemon::http::{Empty, Refusal, conflict, declined, invalid, not_found, unavailable};
use crate::daemon::watch;
use crate::flows::migrate::put_staged;
use crate::handles::engine::Engine;
use crate::handles::restore::RestoredFiles;
use crate::handles::shard::Shard;
use crate::shard::types::change::{Change, ChangeError, ChangeOptions, Committed, Durability, NewSegment};
use crate::shard::types::lookup::SegmentFilter;
use crate::store::segment::Attributes;
use crate::uring::block_on;

/// Batch of changes, as the command line sends it.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ChangeBody {
    /// Number of the shard.
    pub shard: u32,
    /// Kind of change for every path: `register`, `update` or `delete`.
    pub kind: String,
    /// Paths relative to the shard's directory.
    pub paths: Vec<String>,
    /// Reason of a deletion.
    #[serde(default)]
    pub reason: String,
    /// Required durability: `committed`, `quorum` or `all`. Unless it is `committed`, the answer is 503 while no
    /// majority has the files.
    #[serde(default = "quorum")]
    pub durability: String,
    /// Time to wait.
    pub timeout_millis: u64,
    /// Whether the time-out also ends a wait in which bytes move.
    #[serde(default)]
    pub impatient: bool,
    /// Refuses to delete anything if a path is not registered.
    #[serde(default)]
    pub strict: bool,
    /// Facts about the files to register: none, or one element for each path.
    #[serde(default)]
    pub facts: Vec<FileFacts>,
}

/// Facts about a file to register.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FileFacts {
    /// SHA-256 of the file, which the node checks.
    pub sha256: Option<String>,
    /// Storage tier.
    #[serde(default)]
    pub tier: u8,
    /// Labels, as names and values.
    #[serde(default)]
    pub labels: Vec<(String, String)>,
}

impl ChangeBody {
    /// Returns a batch that counts as done when it is committed. Its sender waits for the copies by itself, or sets
    /// another durability.
    pub fn new(shard: u32, kind: &str, paths: Vec<String>, timeout_millis: u64) -> Self {
        let kind = kind.to_owned();
        let durability = "committed".to_owned();
        Self {
            shard,
            kind,
            paths,
            reason: String::new(),
            durability,
            timeout_millis,
            impatient: false,
            strict: false,
            facts: Vec::new(),
        }
    }
}

impl FileFacts {
    fn file(self, path: &str) -> Result<NewSegment, Refusal> {
        let digest = self.sha256.as_deref().map(str::parse).transpose();
        let flat = digest.map_err(|_| invalid(format!("{path}: sha256 must be a digest")))?;
        Ok(NewSegment { flat, tier: self.tier, labels: self.labels, ..NewSegment::at(path) })
    }
}

/// Result of a batch.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ChangeReport {
    /// Log index of the batch.
    pub index: u64,
    /// Ids of the new segments.
    pub segments: Vec<String>,
    /// Number of nodes that are known to have the files.
    pub landed: u32,
    /// Number of the shard's replicas.
    pub replicas: u32,
    /// Whether the durability was reached in time. If not, a majority has the files.
    pub reached: bool,
    /// Paths to delete that were not registered.
    #[serde(default)]
    pub absent: Vec<String>,
}

impl ChangeReport {
    pub(super) fn new(committed: &Committed, absent: Vec<String>) -> Self {
        let Committed { index, landed, replicas, reached, .. } = *committed;
        let segments = committed.segments.iter().map(ToString::to_string).collect();
        Self { index: index.0, segments, landed, replicas, reached, absent }
    }
}

pub(super) fn change(engine: &Engine, args: &ChangeBody) -> Result<ChangeReport, Refusal> {
    // `find .` and shell completion write paths with this prefix.
    let paths: Vec<&str> = args.paths.iter().map(|path| path.trim_start_matches("./")).collect();
    if !args.facts.is_empty() && args.facts.len() != paths.len() {
        return Err(invalid("facts must have one element for each path"));
    }
    let facts = args.facts.iter().cloned().chain(std::iter::repeat_with(FileFacts::default));
    let make = |(path, facts): (&&str, FileFacts)| match args.kind.as_str() {
        "register" => facts.file(path).map(Change::Register),
        "update" => facts.file(path).map(Change::Update),
        "delete" => Ok(Change::delete(*path, &args.reason)),
        other => Err(invalid(format!("{other:?} is no kind of change"))),
    };
    let mut changes = paths.iter().zip(facts).map(make).collect::<Result<Vec<_>, _>>()?;
    let options = options(&args.durability, args.timeout_millis)?;
    let shard = shard_for(engine, args.shard, args.impatient)?;
    if watch::is_watched(engine, args.shard) {
        changes.iter_mut().for_each(|change| keep_attributes(&shard, change));
    } else if args.kind == "register" {
        watch::end_former_watch(engine, &shard).map_err(unavailable)?;
    }
    let refused = |error| refusal_in(&shard, error, &paths);
    let mut absent = Vec::new();
    if args.kind == "delete" {
        let names = paths.iter().map(|path| (*path).to_owned()).collect();
        let there = shard.are_registered(names, options.timeout).wait().map_err(refused)?;
        absent
            .extend(paths.iter().zip(there).filter(|(_, there)| !there).map(|(path, _)| (*path).to_owned()));
    }
    if args.strict && !absent.is_empty() {
        let why = format!("nothing was deleted, as these are not registered: {}", absent.join(", "));
        return Err(conflict(Error::new(ErrorKind::NotFound, why)));
    }
    let committed = shard.batch(changes, options).wait().map_err(refused)?;
    Ok(ChangeReport::new(&committed, absent))
}

/// Returns the durability of a request that names none.
pub(super) fn quorum() -> String {
    "quorum".to_owned()
}

/// Returns the options that a request names.
pub(super) fn options(durability: &str, timeout_millis: u64) -> Result<ChangeOptions, Refusal> {
    let durability = match durability {
        "committed" => Durability::Committed,
        "quorum" => Durability::LandedQuorum,
        "all" => Durability::Landed(u32::MAX),
        other => return Err(invalid(format!("{other:?} is no durability"))),
    };
    Ok(ChangeOptions { durability, timeout: Nanos::from_millis(timeout_millis) })
}

/// Returns the handle for a change of a shard.
pub(super) fn shard_for(engine: &Engine, shard: u32, is_impatient: bool) -> Result<Shard, Refusal> {
    let shard = engine.shard(ShardId(shard)).map_err(not_found)?;
    Ok(if is_impatient { shard.impatient() } else { shard })
}

/// Puts the objects of a restore, and waits until a majority has all of its files.
pub(super) fn restored(engine: &Engine, files: &RestoredFiles) -> Result<Empty, Refusal> {
    let shard = engine.shard(ShardId(files.shard)).map_err(conflict)?;
    let put = block_on(put_staged(&shard, &files.objects));
    let reached = put.and_then(|()| shard.wait_for_majority(files.registered.clone()).wait());
    reached.map(|()| Empty {}).map_err(|error| refusal(error, &[]))
}

/// Returns the refusal of a batch with these paths. One about a path says where the node has looked.
pub(super) fn refusal_in(shard: &Shard, error: ChangeError, paths: &[&str]) -> Refusal {
    let is_about_path = matches!(error, ChangeError::File { .. } | ChangeError::Path { .. });
    // `ChangeError::File` has its cause as a text only, so the kernel is asked again.
    let unreached = if let ChangeError::File { path, .. } = &error {
        fs::symlink_metadata(shard.directory().join(path)).err()
    } else {
        None
    };
    let refusal = refusal(error, paths);
    if !is_about_path {
        return refusal;
    }
    let why = format!("{refusal}; name files relative to {} on the node", shard.directory().display());
    let status = refusal.status;
    unreached.map_or(refusal, |cause| Refusal::new(status, cause)).reworded(why)
}

/// Returns the refusal of a batch with these paths.
fn refusal(error: ChangeError, paths: &[&str]) -> Refusal {
    let is_later =
        error.is_retryable() || matches!(error, ChangeError::Stopped | ChangeError::DiskFull { .. });
    let why = if let ChangeError::Refused { ordinal: Some(at), why } = &error
        && let Some(path) = paths.get(*at as usize)
    {
        format!("{path}: {why}; nothing was changed")
    } else {
        error.to_string()
    };
    declined(is_later, error).reworded(why)
}

/// Gives a registration the attributes that the watcher has registered for its path, so that it counts as a repetition.
fn keep_attributes(shard: &Shard, change: &mut Change) {
    if let Change::Register(new) = change
        && let Ok(found) = shard.find(SegmentFilter::prefix(&new.path), None).wait()
        && let Some(known) = found.segments.first().filter(|known| known.path == new.path)
        && let Some(Attributes { mode, modified }) = Attributes::among(&known.labels)
    {
        *new = new.clone().with_attributes(mode, modified);
    }
}
