//! Time for which a bucket keeps its versions, and the versions that a shorter time drops.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ringway::admin::trash::{TrashSelection, TrashedFile};
use ringway::internal::buckets::BUCKET_RECORDS;

use crate::cli::client::endpoint::Endpoint;
use crate::cli::files::trash::trashed;
use crate::cli::process::exit::Failure;
use crate::cli::process::output::{bytes, count};
use crate::daemon::routes;

/// Seconds within which a version's end counts as caused by the command. An answer takes time, and clocks differ.
const SOON_SECONDS: u64 = 60;

/// Returns a time as a whole number of its largest unit.
pub(super) fn in_largest_unit(seconds: u64) -> (u64, &'static str) {
    let units = [(86_400, "day"), (3600, "hour"), (60, "minute")];
    let (length, unit) =
        units.into_iter().find(|(length, _)| seconds.is_multiple_of(*length)).unwrap_or((1, "second"));
    (seconds / length, unit)
}

/// Returns a time with its unit as a word. Other programs read `1m` as a month.
pub(super) fn in_words(seconds: u64) -> String {
    let (number, unit) = in_largest_unit(seconds);
    count(number, unit)
}

/// Says which versions go if a bucket gets this time, or that of the nodes for `None`. Returns `None` if none goes.
pub(super) fn loss_by_keeping(
    endpoint: &Endpoint,
    bucket: &str,
    keep: Option<u64>,
) -> Result<Option<String>, Failure> {
    let listed = endpoint.retry::<routes::Buckets>(&routes::NoBody)?;
    let Some(row) = listed.buckets.iter().find(|row| row.name == bucket) else {
        let unknown = format!("this may drop versions of bucket {bucket}, whose holders do not answer");
        return Ok((!listed.silent_shards.is_empty()).then_some(unknown));
    };
    let status = endpoint.get::<routes::Status>()?;
    let of_nodes = status.trash.keep_seconds;
    let seconds = keep.unwrap_or(of_nodes);
    let gives_promise_up = keep.is_none() && row.keep_seconds.is_some_and(|before| before > 0);
    // The time of another node may be longer than that of this one, so only the bucket's own time is compared.
    if keep == row.keep_seconds
        || (!gives_promise_up && row.keep_seconds.is_some_and(|before| before <= seconds))
    {
        return Ok(None);
    }
    let mut selection = TrashSelection::default();
    selection.paths.insert(bucket.to_owned());
    selection.paths.insert(format!("{BUCKET_RECORDS}{bucket}"));
    let trash = trashed(endpoint, row.shard, &selection)?;
    // This host's clock may be behind, and the versions age by the time of the nodes.
    let own = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now = own.max(Duration::from_nanos(status.agreed_time_nanos.unwrap_or(0))).as_secs();
    let (dropped, others): (Vec<_>, Vec<_>) = trash
        .files
        .iter()
        .filter(|file| file.pending || !file.nodes.is_empty())
        .partition(|file| seconds == 0 || file.removed_at.saturating_add(seconds) <= now + SOON_SECONDS);
    let time = if seconds == 0 { "no time".to_owned() } else { in_words(seconds) };
    let drops =
        |what| format!("this keeps the versions of bucket {bucket} for {time}, and drops {what} for good");
    let is_shorter = seconds < row.keep_seconds.unwrap_or(of_nodes);
    let silent = trash.unasked.first().filter(|_| is_shorter);
    let of_silent =
        silent.map(|silent| format!("the older ones on node {}, which does not answer,", silent.node));
    let exposed = amount(&others).filter(|_| gives_promise_up).map(|what| {
        format!("this ends the promise of bucket {bucket}, so {what} may give way to writes at any time")
    });
    let losses = Vec::from_iter(amount(&dropped).or(of_silent).map(drops).into_iter().chain(exposed));
    Ok((!losses.is_empty()).then(|| losses.join("; ")))
}

/// Returns the number and the size of some versions, unless there are none.
fn amount(files: &[&TrashedFile]) -> Option<String> {
    let size = bytes(files.iter().map(|file| file.bytes).sum());
    (!files.is_empty()).then(|| format!("{} of {size}", count(files.len() as u64, "version")))
}
