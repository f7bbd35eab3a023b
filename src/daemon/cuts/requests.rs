//! State of the cuts for the admin endpoint, and its requests to the keepers.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Directory, all, run_keeper};
use crate::base::ids::ShardId;
use crate::base::job::JobSignal;
use crate::daemon::clock::since_epoch;
use crate::daemon::http::{Refusal, conflict, not_found, unavailable};
use crate::daemon::watch::{DeletionsAction, DeletionsBody, DeletionsReport, KeptReport};
use crate::flows::cuts::{About, CutAnswer, CutControl, CutRequest, CutStatus, CutSummary, KeptCut, Shown};
use crate::handles::engine::Engine;
use crate::shard::types::reply::{NoAnswer, Reply};
use crate::shard::types::status::NodeStatus;

/// Longest wait for a writer's scan. A writer does not scan while its cut waits for a majority.
const SCAN_TIMEOUT: Duration = Duration::from_secs(5);

/// Cuts of a shard, as this node knows them.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ShardCuts {
    /// Number of the shard.
    pub shard: u32,
    /// Whether this node makes the cuts.
    pub is_writer: bool,
    /// Number of the last cut that this node knows.
    pub last: Option<u64>,
    /// Node that has made that cut.
    pub last_node: Option<u64>,
    /// Age of that cut, by the clocks of both nodes.
    pub last_age_millis: Option<u64>,
    /// Number of the cut that the directory has, or from which its engine has gone on.
    pub landed: Option<u64>,
    /// Age of the oldest commit that is in no cut.
    pub uncut_age_millis: Option<u64>,
    /// Number of cuts that are kept after a large loss. Only the writer knows it, and the next four values.
    #[serde(default)]
    pub kept_cuts: Option<u64>,
    /// Size of the files that only these cuts have.
    #[serde(default)]
    pub kept_bytes: Option<u64>,
    /// Number of files that the patterns exclude.
    #[serde(default)]
    pub excluded_files: Option<u64>,
    /// Size of these files.
    #[serde(default)]
    pub excluded_bytes: Option<u64>,
    /// Path of the largest one.
    #[serde(default)]
    pub largest_excluded: Option<String>,
    /// Whether `ringway run` has an engine on this node.
    pub engine_runs: bool,
    /// Whether a `ringway run` waits on this node.
    pub(crate) runner_waits: bool,
}

/// Request to wait until a majority has the engine's commits.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct WaitBody {
    /// Number of the shard.
    pub shard: u32,
    /// Time for the cut to reach a majority.
    pub timeout_millis: u64,
    /// Files that the cut has to have. A path is absolute, or begins at the directory.
    #[serde(default)]
    pub paths: Vec<String>,
}

/// Answer to `WaitBody`.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct WaitReport {
    /// Number of the cut that has the commits. `None` if the engine has never committed.
    pub cut: Option<u64>,
    /// Confirmed paths, from the directory.
    pub paths: Vec<String>,
}

/// Returns the state of the shards that have a cut, or a section on this node.
pub fn status(engine: &Engine) -> Vec<ShardCuts> {
    let engines = run_keeper::figures(engine);
    let of = |(shard, directory): (u32, Directory)| {
        let engine = engines.iter().find(|engine| engine.shard == shard);
        let status = directory.control.status();
        let kept = status.is_writer.then_some(&status.kept);
        let excluded =
            directory.excluded.as_ref().and_then(|counter| counter.last()).filter(|_| status.is_writer);
        (directory.has_section || status.last.is_some()).then(|| ShardCuts {
            shard,
            is_writer: status.is_writer,
            last: status.last.map(|cut| cut.number),
            last_node: status.last.map(|cut| cut.node.0),
            last_age_millis: status.last.map(|cut| age(cut.time)),
            landed: status.landed.map(|cut| cut.number),
            uncut_age_millis: status.uncut_since.map(age),
            kept_cuts: kept.map(|kept| kept.len() as u64),
            kept_bytes: kept.map(|kept| kept.iter().fold(0, |sum, one| one.bytes.saturating_add(sum))),
            excluded_files: excluded.as_ref().map(|one| one.files),
            excluded_bytes: excluded.as_ref().map(|one| one.bytes),
            largest_excluded: excluded.and_then(|one| one.largest),
            engine_runs: engine.is_some_and(|engine| engine.runs),
            runner_waits: engine.is_some_and(|engine| engine.waits),
        })
    };
    all(engine).into_iter().filter_map(of).collect()
}

/// Returns the milliseconds since a time. Another node's clock may be ahead.
fn age(time: i128) -> u64 {
    let now = since_epoch().as_nanos().cast_signed();
    u64::try_from(now.saturating_sub(time) / 1_000_000).unwrap_or(0)
}

/// Returns the shards whose directory has a section, and has not had the last cut.
pub(crate) fn lacking_last_cut(engine: &Engine) -> Vec<u32> {
    let is_behind =
        |directory: &Directory| directory.has_section && !directory.control.status().has_caught_up;
    all(engine).iter().filter(|(_, directory)| is_behind(directory)).map(|(shard, _)| *shard).collect()
}

/// Returns a status that is not ready while a directory with a section has not had the last cut.
pub(crate) fn with_readiness(engine: &Engine, mut status: NodeStatus) -> NodeStatus {
    let lacking = lacking_last_cut(engine);
    for shard in status.shards.iter_mut().filter(|shard| lacking.contains(&shard.shard)) {
        status
            .not_ready
            .push(format!("the directory of shard {} does not have the last cut yet", shard.shard));
        (shard.ready, status.ready) = (false, false);
    }
    status
}

/// Waits until a majority has everything that the directory has now.
pub fn wait(engine: &Engine, args: &WaitBody) -> Result<WaitReport, Refusal> {
    let control = with_section(engine, args.shard)?.control;
    let directory = engine.config().segments_dir(ShardId(args.shard));
    let paths = args.paths.iter().map(|path| inside(&directory, path)).collect::<Result<Vec<_>, _>>()?;
    let reply = control.ask_about(CutRequest::Wait, About { paths: paths.clone(), ..About::default() });
    let cut = answer_within(reply, Duration::from_millis(args.timeout_millis))?;
    Ok(WaitReport { cut: cut.map(|cut| cut.number), paths })
}

/// Returns the path that a cut has for a file of the directory. Links above the file are followed.
fn inside(directory: &Path, given: &str) -> Result<String, Refusal> {
    let whole = directory.join(given);
    let real = |folder: &Path| {
        folder.canonicalize().map_err(|error| conflict(error).context(format!("{given:?} is in no cut")))
    };
    let outside =
        || conflict(format!("{given:?} is no file below {}, so no cut has it", directory.display()));
    let (Some(folder), Some(Component::Normal(name))) = (whole.parent(), whole.components().next_back())
    else {
        return Err(outside());
    };
    let path: PathBuf = real(folder)?.join(name);
    path.strip_prefix(real(directory)?)
        .ok()
        .and_then(Path::to_str)
        .filter(|path| !path.is_empty())
        .map(str::to_owned)
        .ok_or_else(outside)
}

/// Answers a request about held deletions and kept cuts. Returns `None` if the shard has no section with markers.
pub fn deletions(engine: &Engine, args: &DeletionsBody) -> Option<Result<DeletionsReport, Refusal>> {
    Some(decide(&with_section(engine, args.shard).ok()?, args))
}

fn decide(Directory { control, .. }: &Directory, args: &DeletionsBody) -> Result<DeletionsReport, Refusal> {
    let send = |request, shown| {
        let about = About { paths: Vec::new(), cut: args.cut, shown };
        answer_within(control.ask_about(request, about), Duration::from_millis(args.timeout_millis))
    };
    let (before, is_read) = match listed(control, args) {
        Ok(status) => (status, true),
        // The decision is about the directory then, and leaves the kept cuts alone.
        Err(why) if args.cut.is_none() && control.status().gives_no_cut => {
            tracing::warn!(shard = args.shard, %why, "the list of deletions lacks the kept cuts");
            (CutStatus { kept: Vec::new(), ..control.status() }, true)
        }
        Err(refusal) if args.action == DeletionsAction::List => return Err(refusal),
        Err(_) => (CutStatus { kept: Vec::new(), ..control.status() }, false),
    };
    let (list_id, shown) = shown(&before, args.cut, is_read);
    let mut kept = before.kept;
    let mut returned = None;
    match args.action {
        DeletionsAction::List => kept.retain(|one| args.cut.is_none_or(|cut| cut == one.cut.number)),
        DeletionsAction::Confirm => {
            args.check_list(&list_id)?;
            send(CutRequest::Confirm, args.list_id.as_ref().map(|_| shown))?;
            let left = control.status().kept;
            kept.retain(|one| left.iter().all(|other| other.cut != one.cut));
        }
        DeletionsAction::Discard => {
            let back = send(CutRequest::Discard, None)?;
            kept.retain(|one| Some(one.cut) == back);
            returned = Some(control.status().returned);
        }
    }
    // A decision without a number is about the directory if that gives no cut, and leaves the kept cuts alone.
    let of_kept =
        kept.iter().filter(|_| !before.gives_no_cut || args.cut.is_some()).flat_map(|one| one.files.keys());
    let paths = match &returned {
        Some(returned) => BTreeSet::from_iter(returned.iter()),
        None => BTreeSet::from_iter(before.held.keys().filter(|_| args.cut.is_none()).chain(of_kept)),
    };
    let report = |one: &KeptCut| KeptReport {
        cut: one.cut.number,
        age_millis: age(one.cut.time),
        head: one.head.clone(),
        is_held: one.is_held,
        files: one.files.len() as u64,
        bytes: one.bytes,
        paths: one.files.keys().take(DeletionsReport::PATHS_MAX).cloned().collect(),
    };
    Ok(DeletionsReport {
        cuts: kept.iter().map(report).collect(),
        gives_no_cut: before.gives_no_cut && args.cut.is_none(),
        list_id: (args.action != DeletionsAction::Discard).then_some(list_id),
        ..DeletionsReport::of(paths.into_iter().cloned().collect())
    })
}

/// Returns what a confirmation would delete, after the id of that list. Kept cuts that cannot be read have an empty id.
fn shown(status: &CutStatus, cut: Option<u64>, is_read: bool) -> (String, Shown) {
    if !is_read {
        return (String::new(), Shown { gives_no_cut: false, held: Arc::default(), kept: None });
    }
    let gives_no_cut = status.gives_no_cut && cut.is_none();
    let held = if cut.is_none() { Arc::clone(&status.held) } else { Arc::default() };
    let is_meant = |one: &&KeptCut| !gives_no_cut && cut.is_none_or(|cut| cut == one.cut.number);
    let kept = Vec::from_iter(status.kept.iter().filter(is_meant).cloned());
    let of_kept = Vec::from_iter(kept.iter().map(|one| (&one.head, &one.files)));
    (DeletionsReport::id_of(&(gives_no_cut, &held, of_kept)), Shown { gives_no_cut, held, kept: Some(kept) })
}

/// Returns the status with the kept cuts, and with the losses of a scan that has begun after the call.
fn listed(control: &CutControl, args: &DeletionsBody) -> Result<CutStatus, Refusal> {
    let status = control.status();
    let time = Duration::from_millis(args.timeout_millis);
    let list = |time| answer_within(control.ask(CutRequest::List), time).map(|_| control.status());
    if !status.has_all_kept {
        // A node that cannot land the last cut lists only its lost pieces, and still takes the other requests.
        return if status.landed == status.last && (status.is_writer || status.held.is_empty()) {
            list(time)
        } else {
            Ok(CutStatus { kept: Vec::new(), ..status })
        };
    } else if args.action == DeletionsAction::Discard {
        // The cut of a list would delete the files that are to return.
        return Ok(status);
    }
    Ok(list(SCAN_TIMEOUT.min(time / 2)).unwrap_or_else(|why| {
        tracing::warn!(shard = args.shard, %why, "the list of deletions is that of the writer's last scan");
        status
    }))
}

/// Returns the directory of a shard whose cuts this node may make.
pub(super) fn with_section(engine: &Engine, shard: u32) -> Result<Directory, Refusal> {
    let found = all(engine).remove(&shard).filter(|directory| directory.has_section);
    found.ok_or_else(|| {
        not_found(format!("the node has no section [register.{shard}] with `engine` or `markers`"))
    })
}

/// Waits for the answer of a keeper.
fn answer_within(reply: Reply<CutAnswer>, time: Duration) -> Result<Option<CutSummary>, Refusal> {
    cut_of(JobSignal::default().wait_within(reply, time))
}

/// Returns the answer of a keeper, if it has come.
pub(super) fn poll_now(reply: &mut Reply<CutAnswer>) -> Poll<Result<Option<CutSummary>, Refusal>> {
    Pin::new(reply).poll(&mut Context::from_waker(Waker::noop())).map(|answer| cut_of(Some(answer)))
}

/// Returns the cut in the answer of a keeper. `None` is an answer that has not come in time.
pub(super) fn cut_of(answer: Option<Result<CutAnswer, NoAnswer>>) -> Result<Option<CutSummary>, Refusal> {
    let late = || unavailable("no cut has reached a majority in time; `ringway status` says why");
    answer.ok_or_else(late)?.map_err(unavailable)?.map_err(conflict)
}
