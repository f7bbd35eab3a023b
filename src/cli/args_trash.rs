//! Arguments of `ringway trash`.

use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use clap::{Args, Subcommand};
use ringway::ids::SegmentId;
use time::{Date, Month, Time, UtcDateTime};

use super::args::Steered;
use crate::daemon::units;

/// `ringway trash`.
#[derive(Args, Debug)]
pub(crate) struct Trash {
    /// Command to run.
    #[command(subcommand)]
    pub(crate) command: TrashCommand,
}

/// Commands about the trash.
#[derive(Subcommand, Debug)]
pub(crate) enum TrashCommand {
    /// List the files in the trashes of all nodes.
    List(Selected),
    /// Bring deleted files back into their shard, or copy them to a directory.
    ///
    /// The content comes from any node that has it, and is verified. Files that are missing in a watched directory come
    /// back too, if the command asks the node that watches it. The command goes on after a file that fails, and can be
    /// repeated.
    Restore(RestoreTrash),
    /// Remove the files in the trash of one node for good.
    Empty(EmptyTrash),
}

/// Files of the trash.
#[derive(Args, Debug)]
pub(crate) struct Selected {
    #[command(flatten)]
    pub(crate) node: Steered,
    /// Shard of the files. Without it, all shards; with paths or a segment, shard 0.
    #[arg(long)]
    pub(crate) shard: Option<u32>,
    /// Only files removed since then: an age such as 90s, 15m, 2h or 1d, or a time such as 2026-12-24T18:00:00Z.
    #[arg(long, value_name = "TIME", value_parser = since)]
    pub(crate) since: Option<u64>,
    /// Only the version with this id, as `list` shows it.
    #[arg(long, value_name = "ID")]
    pub(crate) segment: Option<SegmentId>,
    /// Only these files or folders, relative to the shard's directory.
    pub(crate) paths: Vec<String>,
}

/// `ringway trash restore`.
#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("files").args(["since", "segment", "paths"]).required(true).multiple(true))]
pub(crate) struct RestoreTrash {
    #[command(flatten)]
    pub(crate) files: Selected,
    /// Copy the files to this directory on this host, with a folder for each shard, and leave the shards as they are.
    #[arg(long, value_name = "DIR")]
    pub(crate) to: Option<PathBuf>,
    /// Replace newer files that have the same paths. Without it, the command names them and leaves them.
    #[arg(long)]
    pub(crate) overwrite: bool,
}

/// `ringway trash empty`.
#[derive(Args, Debug)]
pub(crate) struct EmptyTrash {
    #[command(flatten)]
    pub(crate) node: Steered,
    /// Shard whose files go; all shards without it.
    #[arg(long)]
    pub(crate) shard: Option<u32>,
    /// Do not ask.
    #[arg(long)]
    pub(crate) yes: bool,
}

/// Parses an age or a time in UTC. Returns seconds since 1970.
fn since(text: &str) -> Result<u64, &'static str> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let since = age(text).map(|age| now.saturating_sub(age)).or_else(|| utc(text));
    since.ok_or("give an age such as 90s, 15m, 2h or 1d, or a time in UTC such as 2026-12-24T18:00:00Z")
}

fn age(text: &str) -> Option<u64> {
    units::duration(text).map(|age| age.as_secs())
}

fn utc(text: &str) -> Option<u64> {
    let (date, time) = text.strip_suffix('Z')?.split_once('T')?;
    let (year, date) = date.split_once('-')?;
    let numbers = date.split('-').chain(time.split(':')).map(|part| part.parse().ok());
    let [month, day, hour, minute, second] = numbers.collect::<Option<Vec<u8>>>()?.try_into().ok()?;
    let date = Date::from_calendar_date(year.parse().ok()?, Month::try_from(month).ok()?, day).ok()?;
    UtcDateTime::new(date, Time::from_hms(hour, minute, second).ok()?).unix_timestamp().try_into().ok()
}

/// Returns a time as `--since` takes it.
pub(super) fn utc_text(seconds: u64) -> String {
    let at = i64::try_from(seconds).ok().and_then(|seconds| UtcDateTime::from_unix_timestamp(seconds).ok());
    let at = at.unwrap_or(UtcDateTime::MAX);
    let (month, (hour, minute, second)) = (u8::from(at.month()), at.as_hms());
    format!("{:04}-{month:02}-{:02}T{hour:02}:{minute:02}:{second:02}Z", at.year(), at.day())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_time_reads_back_and_one_without_a_unit_or_zone_is_refused() {
        assert_eq!(utc_text(1_798_135_200), "2026-12-24T18:00:00Z");
        for seconds in (0..1000).map(|step| step * 7_654_321) {
            assert_eq!(utc(&utc_text(seconds)), Some(seconds));
        }
        assert_eq!(["90s", "15m", "2h", "1d"].map(age), [90, 900, 7200, 86_400].map(Some));
        for text in
            ["", "5", "h", "-1h", "10M", "999999999999999999d", "2026-12-24T18:00:00", "2026-02-30T00:00:00Z"]
        {
            assert!(since(text).is_err(), "{text}");
        }
    }
}
