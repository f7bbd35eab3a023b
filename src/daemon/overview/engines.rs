//! Engine of each shard with cuts: where it runs, since when, and where standbys wait.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::findings::numbers;
use super::grid::{Known, ShardRow};
use crate::daemon::cuts::runs::{EngineFigures, Run, RunState};

/// Engine of a shard.
#[derive(Serialize, Deserialize, Clone)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct EngineRow {
    /// Number of the shard.
    pub shard: u32,
    /// `running`; `failing` again and again; `failed`; `stopped` by its node; `lost` with its node; `finished`; or
    /// `none` if `ringway run` has started none.
    state: String,
    /// Node of the last run.
    node: Option<u64>,
    /// Time since the state began.
    seconds: Option<u64>,
    /// Nodes on which `ringway run` waits.
    pub standbys: Vec<u64>,
    /// Line that says all this to a person.
    pub text: String,
}

/// Returns the engines in the order of their shards.
pub(super) fn engines(known: &Known<'_>, shards: &[ShardRow]) -> Vec<EngineRow> {
    let mut told = BTreeMap::<u32, Vec<(u64, &EngineFigures)>>::new();
    for (node, figures) in known.figures {
        figures.engines.iter().for_each(|engine| told.entry(engine.shard).or_default().push((*node, engine)));
    }
    let row = |(shard, told): (u32, Vec<(u64, &EngineFigures)>)| {
        let last = told.iter().filter_map(|(_, engine)| engine.last.as_ref()).max_by_key(|run| run.order());
        let standbys = Vec::from_iter(told.iter().filter(|(_, engine)| engine.waits).map(|(node, _)| *node));
        let clock =
            |run: &Run| known.figures.get(&run.node).and_then(|figures| figures.clock).unwrap_or(known.now);
        let seconds = last.map(|run| clock(run).saturating_sub(run.since));
        let (state, what) = match (last.zip(seconds), shards.get(shard as usize).and_then(|row| row.writer)) {
            (Some((run, seconds)), _) => described(run, known.answers(run.node), &age(seconds)),
            (None, Some(writer)) => {
                ("none", format!("`ringway run` has started none; node {writer} makes the cuts"))
            }
            (None, None) => ("none", "`ringway run` has started none".to_owned()),
        };
        let text = match standbys[..] {
            [] => format!("{what}; no standby waits"),
            [node] => format!("{what}; a standby waits on node {node}"),
            _ => format!("{what}; standbys wait on nodes {}", numbers(standbys.iter().copied())),
        };
        EngineRow { shard, state: state.to_owned(), node: last.map(|run| run.node), seconds, standbys, text }
    };
    told.into_iter().map(row).collect()
}

/// Returns whether a node that answers runs the engine of a shard, and that does not fail again and again.
pub(super) fn runs_well(known: &Known<'_>, shard: Option<u32>) -> bool {
    let mut engines = known.figures.values().flat_map(|figures| &figures.engines);
    engines.any(|one| {
        Some(one.shard) == shard && one.runs && one.last.as_ref().is_some_and(|run| !run.is_failing)
    })
}

/// Returns the state of a run, as a word and for people.
fn described(run: &Run, answers: bool, age: &str) -> (&'static str, String) {
    let node = run.node;
    match run.state {
        RunState::Running if !answers => {
            ("lost", format!("began {age} ago on node {node}, which does not answer"))
        }
        RunState::Running | RunState::Failed if run.is_failing => {
            ("failing", format!("fails again and again on node {node}"))
        }
        RunState::Running => ("running", format!("runs on node {node} for {age}")),
        RunState::Failed => ("failed", format!("failed on node {node} {age} ago")),
        RunState::Interrupted => ("stopped", format!("was stopped on node {node} {age} ago")),
        RunState::Finished => ("finished", format!("ended on node {node} {age} ago")),
    }
}

/// Returns a time in the largest unit that fits.
pub fn age(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds}s"),
        120..7200 => format!("{}m", seconds / 60),
        7200..172_800 => format!("{}h", seconds / 3600),
        _ => format!("{}d", seconds / 86_400),
    }
}
