//! `ringway cuts`, and the cuts in the text of `ringway status`.

use std::io::{self, Write};
use std::time::Duration;

use clap::{Args, Subcommand};

use crate::cli::client::args::WatchedShard;
use crate::cli::client::endpoint::{ANSWER_TIME, write_client_within};
use crate::cli::process::exit::Failure;
use crate::cli::process::output::{Output, count, print};
use crate::daemon::cuts::requests::{ShardCuts, WaitBody, WaitReport};
use crate::daemon::routes;

/// `ringway cuts`.
#[derive(Subcommand, Debug)]
pub(crate) enum CutsCommand {
    /// Wait until a majority has everything that the engine has committed. Ask the engine's node.
    Wait(Wait),
}

/// `ringway cuts wait`.
#[derive(Args, Debug)]
pub(crate) struct Wait {
    #[command(flatten)]
    of: WatchedShard,
    /// Files that the cut has to have. A relative path begins at the engine's directory.
    #[arg(value_name = "PATH")]
    paths: Vec<String>,
}

/// Runs `ringway cuts wait`.
pub(crate) fn run(Wait { of, paths }: &Wait, output: Output) -> Result<(), Failure> {
    let shard = of.shard.id;
    let report = wait(of, paths)?;
    print(output, &report, |out| match report.cut {
        Some(cut) => writeln!(out, "shard {shard}: a majority has every commit, in cut {cut}"),
        None => writeln!(out, "shard {shard}: the engine has committed nothing"),
    })
}

/// Waits until a majority has everything that the engine has committed.
pub(crate) fn wait(of: &WatchedShard, paths: &[String]) -> Result<WaitReport, Failure> {
    let body = WaitBody { shard: of.shard.id, timeout_millis: of.within.millis(), paths: paths.to_vec() };
    let endpoint = write_client_within(&of.node, Duration::from_millis(body.timeout_millis) + ANSWER_TIME)?;
    Ok(endpoint.call::<routes::WaitForCut>(&body)?)
}

/// Writes the state of a shard's cuts, if it has any.
pub(crate) fn write_cuts(out: &mut dyn Write, all: &[ShardCuts], shard: u32) -> io::Result<()> {
    let Some(cuts) = all.iter().find(|cuts| cuts.shard == shard) else { return Ok(()) };
    let seconds = |millis| format!("{:.1} s", Duration::from_millis(millis).as_secs_f64());
    match (cuts.last, cuts.last_node, cuts.last_age_millis) {
        (Some(cut), Some(node), Some(age)) => {
            write!(out, "  last cut {cut}, by node {node}, {} ago", seconds(age))?
        }
        _ => write!(out, "  no cut yet")?,
    }
    match (cuts.is_writer, cuts.landed) {
        (true, _) => writeln!(out, "; this node makes the cuts")?,
        (false, Some(cut)) => writeln!(out, "; the directory has cut {cut}")?,
        (false, None) => writeln!(out, "; the directory has none")?,
    }
    if let (Some(kept @ 1..), Some(bytes)) = (cuts.kept_cuts, cuts.kept_bytes) {
        let kept = count(kept, "cut");
        let command = format!("ringway deletions list --shard {shard}");
        writeln!(
            out,
            "  note: {kept} kept after a large loss, with {bytes} bytes of deleted files; see `{command}`"
        )?;
    }
    if let (Some(files), Some(bytes), Some(largest)) =
        (cuts.excluded_files, cuts.excluded_bytes, &cuts.largest_excluded)
    {
        writeln!(
            out,
            "  the patterns exclude {} with {bytes} bytes; the largest is {largest:?}",
            count(files, "file")
        )?;
    }
    let uncut = |age| writeln!(out, "  the commits of the last {} are in no cut", seconds(age));
    cuts.uncut_age_millis.map_or(Ok(()), uncut)
}
