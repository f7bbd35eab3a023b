//! Removes the backups that the rules let go, and the stored files that only they need.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions};

use super::claims::other_claim;
use super::directory::{Catalog, DOCUMENTS, is_absent};
use super::document::{Backup, Document, Entry, time_of};
use super::error::BackupError;
use super::report::{BackupNote, BackupReport};
use super::rules::{Candidate, Keep, Part, PartState, Verdict, verdicts};
use super::writer::{Writer, flush_path};
use crate::flows::backup::claims;

/// Prunes after the backup that the report names, and adds the outcome to the report.
pub(super) fn prune(writer: &Writer, keep: Keep, report: &mut BackupReport) -> Result<(), BackupError> {
    let dir = &writer.backups.dir;
    let Catalog { backups, unreadable } = writer.backups.catalog()?;
    report.unreadable = unreadable;
    if !report.unreadable.is_empty() {
        return Ok(());
    }
    let outdated = outdated(&backups, keep, report);
    let staying = needed(&backups, &outdated.iter().map(|backup| backup.name.as_str()).collect());
    let mut unneeded: BTreeMap<&str, &Entry> = BTreeMap::new();
    for backup in outdated {
        assert_ne!(backup.name, report.backup, "the backup that was just made stays");
        let _lock = match lock_out_restores(writer, &backup.name)? {
            Ok(lock) => lock,
            Err(why) => {
                report.spared.push(BackupNote::new(&backup.name, why));
                continue;
            }
        };
        let only_here = backup.document.entries().filter(|entry| !staying.contains(entry.sha256.as_str()));
        writer.note(only_here.filter(|entry| unneeded.insert(&entry.sha256, entry).is_none()))?;
        let path = writer.backups.document_path(&backup.name);
        fs::remove_file(&path).map_err(BackupError::disk(&path))?;
        report.removed.push(backup.name.clone());
    }
    flush_path(&dir.join(DOCUMENTS))?;
    if other_claim(dir, claims::RESTORE, None)?.is_some() {
        // The restore may have begun before its document went. The ledger keeps the files for a later run.
        return Ok(());
    }
    let needed = needed(&backups, &report.removed.iter().map(String::as_str).collect());
    let mut leftovers: BTreeMap<&str, &Entry> =
        writer.leftovers.iter().map(|entry| (entry.sha256.as_str(), entry)).collect();
    leftovers.retain(|sha256, _| !needed.contains(sha256));
    // The files of a failed run may belong to the shards that this backup lacks.
    if report.missing.is_empty() && report.stale.is_empty() {
        unneeded.append(&mut leftovers);
    }
    for sha256 in unneeded.into_keys().filter(|sha256| !needed.contains(sha256)) {
        let Ok(path) = writer.backups.stored(sha256) else { continue };
        writer.backups.forget_damage(sha256);
        match fs::remove_file(&path) {
            Err(error) if !is_absent(&error) => return Err(BackupError::Disk { path, error }),
            Ok(()) | Err(_) => {}
        }
    }
    writer.clear_ledger()?;
    writer.note(leftovers.into_values())
}

/// Returns the stored files of all backups but the named ones.
fn needed<'a>(backups: &'a [Backup], without: &BTreeSet<&str>) -> BTreeSet<&'a str> {
    let others = backups.iter().filter(|backup| !without.contains(backup.name.as_str()));
    others.flat_map(|backup| backup.document.entries()).map(|entry| entry.sha256.as_str()).collect()
}

/// Returns the backups that may go, and adds the spared ones to the report.
fn outdated<'a>(backups: &'a [Backup], keep: Keep, report: &mut BackupReport) -> Vec<&'a Backup> {
    let made = backups.iter().position(|backup| backup.name == report.backup);
    let Some(made) = made.filter(|_| keep.count.is_some() || keep.days.is_some()) else { return Vec::new() };
    let present = &backups[made].document;
    // A backup without a number may be of any founding with its cluster id.
    let is_founded_again = backups.iter().any(|Backup { document, .. }| {
        document.cluster == present.cluster && document.shares_founding(present) == Some(false)
    });
    let mut own = Vec::new();
    for backup in &backups[..made] {
        if backup.is_renamed() {
            report.spared.push(BackupNote::new(&backup.name, "its document was renamed or copied"));
        } else if backup.document.shares_founding(present).unwrap_or(!is_founded_again) {
            own.push(backup);
        } else {
            report
                .spared
                .push(BackupNote::new(&backup.name, "it is of another cluster, or of another founding"));
        }
    }
    own.push(&backups[made]);
    let candidates: Vec<Candidate> = own.iter().copied().map(candidate).collect();
    let mut outdated = Vec::new();
    for (backup, verdict) in own.into_iter().zip(verdicts(&candidates, keep)) {
        let mut spare = |why| report.spared.push(BackupNote::new(&backup.name, why));
        match verdict {
            Verdict::Stays => {}
            Verdict::NewerIncomplete => spare("newer backups are incomplete"),
            Verdict::NewerEmpty => spare("it is the last backup with files of a shard"),
            Verdict::Goes => outdated.push(backup),
        }
    }
    outdated
}

fn candidate(Backup { name, document }: &Backup) -> Candidate {
    let Document { shards, missing, .. } = document;
    let mut lacking: BTreeMap<u32, usize> = BTreeMap::new();
    missing.iter().for_each(|gap| *lacking.entry(gap.shard).or_default() += 1);
    let parts = shards.iter().map(|part| {
        let lacks = lacking.get(&part.shard).copied().unwrap_or(0);
        let state = match (part.stale, lacks > 0) {
            (true, _) => PartState::Stale,
            (false, true) => PartState::Lacking,
            (false, false) => PartState::Whole,
        };
        Part { shard: part.shard, state, has_files: part.segments.iter().any(Entry::is_file), lacks }
    });
    Candidate {
        time: time_of(name).unwrap_or_default(),
        is_complete: document.is_complete(),
        parts: parts.collect(),
    }
}

/// Locks a document against restores. The inner error is the reason why the backup has to stay.
fn lock_out_restores(writer: &Writer, name: &str) -> Result<Result<Option<File>, String>, BackupError> {
    if let Some(claim) = other_claim(&writer.backups.dir, claims::RESTORE, None)? {
        return Ok(Err(format!("a restore runs; if it has ended, remove {}", claim.display())));
    }
    if writer.claim.is_some() {
        return Ok(Ok(None));
    }
    let path = writer.backups.document_path(name);
    // NFS gives an exclusive lock only to a writer.
    let file = OpenOptions::new().write(true).open(&path).or_else(|_| File::open(&path));
    let file = file.map_err(BackupError::disk(&path))?;
    Ok(match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(fs::TryLockError::WouldBlock) => Err("a restore reads it".to_owned()),
        Err(fs::TryLockError::Error(error)) => Err(format!("it cannot be locked against restores: {error}")),
    })
}
