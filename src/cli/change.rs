//! `ringway register` and `ringway delete`.

use std::time::Duration;

use super::args::{Delete, Level, Output, Register, Steered};
use super::ask::{ASK_TIMEOUT, AllSegments, PAGE, steered, steered_within, token};
use super::confirm::confirm;
use super::exit::Failure;
use super::output::{count, print};
use crate::daemon::{ChangeBody, ChangeReport, SegmentRow};

pub(crate) fn register(asked: &Register, output: Output) -> Result<(), Failure> {
    let durability = match asked.durability {
        Level::Committed => "committed",
        Level::Quorum => "quorum",
        Level::All => "all",
    };
    let body = ChangeBody {
        shard: asked.shard.id,
        kind: if asked.update { "update" } else { "register" }.to_owned(),
        paths: asked.paths.clone(),
        reason: String::new(),
        durability: durability.to_owned(),
        timeout_millis: asked.within.millis(),
        strict: false,
        facts: Vec::new(),
    };
    let report = change(&asked.node, &body)?;
    print(output, &report, |out| {
        let ChangeReport { index, landed, replicas, .. } = report;
        let files = count(asked.paths.len() as u64, "file");
        let rest = if landed < replicas { "; the others fetch them" } else { "" };
        writeln!(out, "registered {files} (log entry {index}); copied to {landed} of {replicas} nodes{rest}")
    })?;
    match report.reached {
        true => Ok(()),
        false => Err(Failure::failed(
            "registered, but fewer nodes than asked have the files by now; copying goes on",
        )),
    }
}

pub(crate) fn delete(asked: &Delete, output: Output) -> Result<(), Failure> {
    if asked.dry_run {
        return would_delete(asked, output);
    }
    let what = count(asked.paths.len() as u64, "path");
    confirm(
        &format!("Delete {what} of shard {} from the manifest and the replicas?", asked.shard.id),
        asked.yes,
    )?;
    let body = ChangeBody {
        shard: asked.shard.id,
        kind: "delete".to_owned(),
        paths: asked.paths.clone(),
        reason: asked.reason.clone(),
        durability: "committed".to_owned(),
        timeout_millis: asked.within.millis(),
        strict: asked.strict,
        facts: Vec::new(),
    };
    let report = change(&asked.node, &body)?;
    print(output, &report, |out| {
        let deleted = count((asked.paths.len() - report.absent.len()) as u64, "path");
        writeln!(out, "deleted {deleted} (log entry {})", report.index)?;
        report.absent.iter().try_for_each(|path| writeln!(out, "not registered: {path}"))
    })
}

/// Lists the segments that a deletion would remove.
fn would_delete(asked: &Delete, output: Output) -> Result<(), Failure> {
    let (endpoint, mut found) = (steered(&asked.node)?, AllSegments { segments: Vec::new() });
    let mut after = None;
    loop {
        let page = endpoint.segments(asked.shard.id, after.as_deref(), PAGE)?;
        let is_asked = |row: &SegmentRow| {
            asked.paths.iter().any(|path| path.trim_start_matches("./") == row.segment.path)
        };
        found.segments.extend(page.segments.into_iter().filter(is_asked));
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    print(output, &found, |out| {
        found.segments.iter().try_for_each(|row| writeln!(out, "would delete {}", row.segment.path))?;
        let absent = asked.paths.len().saturating_sub(found.segments.len());
        if absent > 0 { writeln!(out, "not registered: {}", count(absent as u64, "path")) } else { Ok(()) }
    })
}

fn change(node: &Steered, body: &ChangeBody) -> Result<ChangeReport, Failure> {
    let timeout = ASK_TIMEOUT + Duration::from_millis(body.timeout_millis);
    Ok(steered_within(node, timeout)?.change(&token(&node.secret_file)?, body)?)
}
