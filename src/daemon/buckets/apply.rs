//! Feeds the changes of a bucket's restore to the writer, and counts their outcomes.

use super::change::refusal_of;
use super::contents::Contents;
use super::members::PIECE_BYTES;
use super::messages::{Phase, Stop};
use crate::flows::restore::{Outcome, Step, Writer};
use crate::s3::key_of;
use crate::shard::types::change::ChangeError;
use crate::uring::block_on;

/// Performs the first of these changes that fit one batch, and returns the others. The guard of the writer is the
/// record of the target.
pub(super) fn write_batch<'s>(
    writer: &mut Writer,
    contents: &Contents<'_>,
    steps: &'s [Step],
) -> Result<&'s [Step], Stop> {
    let (batch, rest) = steps.split_at(Writer::batch_len(steps));
    load(writer, contents, batch)?;
    contents.proceed()?;
    let flushed = block_on(writer.flush());
    let mut refused_copies = Vec::new();
    for (position, outcome) in writer.take_outcomes() {
        let step = &batch[position];
        match outcome {
            Outcome::Done => count(contents, step),
            Outcome::Changed => {
                fail(
                    contents,
                    step,
                    "a client has changed it since the plan; it stays as that client has left it",
                );
            }
            Outcome::Refused(error) if step.is_copy => refused_copies.push((step, error)),
            Outcome::Refused(error) => fail(contents, step, error.to_string()),
        }
    }
    if let Err(ChangeError::ConditionFailed { .. }) = flushed {
        let why = format!("the bucket {} was deleted during the restore", contents.job.order.target());
        return Err(Stop(Phase::Failed, why));
    }
    flushed.map_err(stop_for)?;
    let repeated = with_other_sources(contents, refused_copies)?;
    let mut again = &repeated[..];
    while !again.is_empty() {
        again = write_batch(writer, contents, again)?;
    }
    Ok(rest)
}

pub(super) fn stop_for(error: ChangeError) -> Stop {
    if matches!(error, ChangeError::DiskFull { .. }) {
        Stop(Phase::Full, error.to_string())
    } else {
        refusal_of(&error).into()
    }
}

/// Returns the refused copies whose sources have left their paths since the plan, and names the others.
fn with_other_sources(contents: &Contents<'_>, copies: Vec<(&Step, ChangeError)>) -> Result<Vec<Step>, Stop> {
    let Some(sources) = contents.sources.filter(|_| !copies.is_empty()) else { return Ok(Vec::new()) };
    sources.renew()?;
    sources.refresh()?;
    let mut repeated = Vec::new();
    for (step, error) in copies {
        let has_gone = matches!(error, ChangeError::ConditionFailed { .. } | ChangeError::NotFound { .. });
        match step.wanted.as_ref().and_then(|version| sources.kept_as(version.id)) {
            _ if !has_gone => fail(contents, step, error.to_string()),
            Some(kept) => repeated.push(Step { wanted: Some(kept), ..step.clone() }),
            // The version may be on its way to a trash.
            None if sources.places.is_some() => repeated.push(Step { is_copy: false, ..step.clone() }),
            None => fail(contents, step, "its version was forgotten since the plan"),
        }
    }
    Ok(repeated)
}

/// Adds changes with their contents to the writer, and names those whose content cannot be had.
fn load(writer: &mut Writer, contents: &Contents<'_>, steps: &[Step]) -> Result<(), Stop> {
    let is_small = |bytes: u64| (1..=PIECE_BYTES).contains(&bytes);
    let small =
        Vec::from_iter(steps.iter().filter_map(Step::content).filter(|version| is_small(version.bytes)));
    let mut small = contents.read_small(writer.shard(), &small)?.into_iter();
    for (position, step) in steps.iter().enumerate() {
        let payload = match step.content() {
            None => Ok(None),
            Some(version) if is_small(version.bytes) => small.next().expect("it was read").map(Some),
            Some(version) => contents.read(writer.shard(), version)?.map(Some),
        };
        match payload {
            Ok(payload) => writer.add(position, step.clone(), payload),
            Err(why) => fail(contents, step, why),
        }
    }
    Ok(())
}

fn count(contents: &Contents<'_>, step: &Step) {
    contents.job.note(|progress| {
        progress.done += 1;
        progress.done_bytes += step.wanted.as_ref().map_or(0, |version| version.bytes);
        progress.moving_bytes = 0;
    });
}

fn fail(contents: &Contents<'_>, step: &Step, why: impl Into<String>) {
    let job = contents.job;
    job.note(|progress| {
        progress.moving_bytes = 0;
        progress.fail(key_of(job.order.target(), &step.path), why);
    });
}
