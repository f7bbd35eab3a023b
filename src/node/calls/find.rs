//! Answers look-ups in the manifest of a shard, and in the versions that views hold.

use std::fmt::Display;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

use crate::base::ids::{LogIndex, Nanos, SegmentId};
use crate::base::limits::PAGE_ENTRIES_MAX;
use crate::shard::types::change::ChangeError;
use crate::shard::types::error::{LocateError, ViewError};
use crate::shard::types::lookup::{After, FindCursor, FoundSegments, SegmentFilter, SegmentInfo, SegmentRef};
use crate::shard::types::status::{SegmentPage, SegmentStatus};
use crate::shard::types::sync::SyncError;
use crate::shard::types::tail::{GrowingEnd, TailError};
use crate::shard::{HeldVersion, Shard, VersionPage};
use crate::state::manifest::Entry;
use crate::store::blocking::segment_chunks::SegmentChunks;
use crate::store::segment::{Identity, VersionFile};
use crate::uring::Core;

/// Time after which a caller should ask again for a segment that is not here yet.
pub(crate) const RETRY_AFTER_MILLIS: u64 = 500;

/// Location of a segment's verified file.
#[derive(Debug)]
pub(crate) struct Located {
    pub(crate) id: SegmentId,
    pub(crate) path: String,
    pub(crate) bytes: u64,
    /// Paths at which the file may exist, the best one first.
    pub(crate) places: Vec<PathBuf>,
    /// Identity of the file when it was verified. `None` if only Ringway writes to the file's folder.
    pub(crate) identity: Option<Identity>,
}

impl Located {
    /// Returns the location of a version's open file.
    pub(crate) fn of_version(info: &SegmentInfo, file: &VersionFile) -> Self {
        let places = file.places.iter().map(Into::into).collect();
        Self {
            id: info.id,
            path: info.path.clone(),
            bytes: info.bytes,
            places,
            identity: Some(file.identity),
        }
    }
}

/// Version that a new view is to have.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Wanted {
    /// A complete version from this log index on.
    Complete(LogIndex),
    /// A complete version from the leader's commit index on.
    Current,
    /// A version from this log index on, which may lack stuck files.
    Partial(LogIndex),
    /// A version from the leader's commit index on, which may lack stuck files.
    CurrentPartial,
}

/// Version for a backup, the paths of its growing files, and their ends.
pub(crate) type VersionWithEnds = (Arc<HeldVersion>, Vec<String>, Vec<GrowingEnd>);

/// Returns a page of the segments that a filter selects.
pub(crate) fn find(shard: &Shard, filter: &SegmentFilter, after: Option<FindCursor>) -> FoundSegments {
    // Every entry of the manifest belongs to the version of its last applied log entry.
    let index = shard.group().machine().borrow().applied();
    find_in(shard, index, filter, after)
}

pub(crate) fn find_in(
    shard: &Shard,
    index: LogIndex,
    filter: &SegmentFilter,
    after: Option<FindCursor>,
) -> FoundSegments {
    let (after_path, after_id) = match after.map(|cursor| cursor.0) {
        Some(After::Path(path)) => (Some(path), None),
        Some(After::Id(id)) => (None, Some(id)),
        None => (None, None),
    };
    let (VersionPage { entries, has_more }, after): (_, fn(&Entry) -> After) = match filter {
        SegmentFilter::Label { name, value } => {
            (shard.readers.version_labelled(index, name, value, after_id), |entry| After::Id(entry.id))
        }
        SegmentFilter::All | SegmentFilter::Prefix(_) => {
            let prefix = if let SegmentFilter::Prefix(prefix) = filter { prefix.as_str() } else { "" };
            let page = shard.readers.version_paths(index, prefix, after_path.as_deref());
            (page, |entry| After::Path(entry.path().as_str().to_owned()))
        }
    };
    debug_assert!(entries.len() <= PAGE_ENTRIES_MAX);
    let next = entries.last().filter(|_| has_more).map(|last| FindCursor(after(last)));
    FoundSegments { index, segments: entries.iter().map(|entry| info_of(shard, entry)).collect(), next }
}

pub(crate) fn info_of(shard: &Shard, entry: &Entry) -> SegmentInfo {
    SegmentInfo {
        id: entry.id,
        path: entry.path().as_str().to_owned(),
        bytes: entry.bytes,
        root: entry.root,
        sha256: entry.flat(),
        tier: entry.tier.0,
        labels: entry.labels().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        version: entry.version,
        origin: entry.origin,
        sealed_at: entry.sealed_at,
        here: shard.health.is_here(entry) || shard.store().pins.place_of_kept(entry.id, entry.root).is_some(),
        verified_at: shard.health.verified_at(entry.id),
    }
}

pub(crate) async fn hold_with_ends(
    shard: &Shard,
    is_stale: bool,
    until: Nanos,
) -> Result<VersionWithEnds, ViewError> {
    let growing = shard.tails.growing_now(is_stale, until).await;
    let growing = growing.map_err(|error| {
        if error == TailError::Stopped { ViewError::Stopped } else { ViewError::NoLeader }
    })?;
    let version = hold(shard, Wanted::Partial(growing.index()), until).await?;
    let is_in_version = |path: &str| shard.readers.version_path(version.index(), path).is_some();
    let (paths, ends) = shard.tails.growing_ends(growing, is_in_version).await;
    Ok((version, paths, ends))
}

pub(crate) async fn hold(shard: &Shard, wanted: Wanted, until: Nanos) -> Result<Arc<HeldVersion>, ViewError> {
    let held = match wanted {
        Wanted::Complete(index) => shard.readers.hold_version(index, until).await,
        Wanted::Current => match shard.replica.become_current(until).await {
            Some(index) => shard.readers.hold_version(index, until).await,
            None if shard.is_stopped() => return Err(ViewError::Stopped),
            None => return Err(ViewError::NoLeader),
        },
        Wanted::Partial(index) => shard.readers.hold_partial_version(index, until).await,
        Wanted::CurrentPartial => match shard.replica.committed_index(until).await {
            Ok(index) => shard.readers.hold_partial_version(index, until).await,
            Err(SyncError::Stopped) => return Err(ViewError::Stopped),
            Err(_) => return Err(ViewError::NoLeader),
        },
    };
    held.map_err(|readable| ViewError::NotReadable { readable })
}

/// Waits for the list of pins if files of a view may have been replaced. Only their pins keep such files.
pub(crate) async fn find_replaced(shard: &Shard) {
    if shard.store().pins.knows_pins() || shard.leaving() == 0 {
        return;
    }
    // Without the list, a replaced file counts as not here yet.
    let _logged_by_the_shard = shard.store().pins.list_pins().await;
}

pub(crate) fn locate_in(
    shard: &Shard,
    version: &Arc<HeldVersion>,
    which: &SegmentRef,
) -> Result<Located, LocateError> {
    if version.has_ended() {
        return Err(LocateError::File { why: ViewError::Ended.to_string() });
    }
    let entry = match which {
        SegmentRef::Id(id) => shard.readers.version_entry(version.index(), *id),
        SegmentRef::Path(path) => shard.readers.version_path(version.index(), path),
    };
    let entry = entry.ok_or(LocateError::NotFound)?;
    located(shard, &entry).map_err(|not_here| match version.absent_file(&entry) {
        Some(file) => LocateError::Absent { path: file.path.clone(), why: file.why },
        None => not_here,
    })
}

/// Returns the location of a segment's file in the present manifest.
pub(crate) fn locate(shard: &Shard, which: &SegmentRef) -> Result<Located, LocateError> {
    let entry = listed(shard, which).ok_or(LocateError::NotFound)?;
    located(shard, &entry)
}

/// Returns the location as `locate` does. An object that only waits for other landings lands first.
pub(crate) async fn land_and_locate(shard: &Shard, which: &SegmentRef) -> Result<Located, LocateError> {
    if let Some(entry) = listed(shard, which) {
        shard.replication.land_gathered(&entry).await;
    }
    locate(shard, which)
}

fn listed(shard: &Shard, which: &SegmentRef) -> Option<Rc<Entry>> {
    let state = shard.replica.manifest();
    match which {
        SegmentRef::Id(id) => state.entry(id).cloned(),
        SegmentRef::Path(path) => state.by_path(path).cloned(),
    }
}

fn located(shard: &Shard, entry: &Entry) -> Result<Located, LocateError> {
    let (places, identity) = match shard.store().files.places_of(entry.id, entry.root) {
        Some((places, identity)) => (places, Some(identity)),
        // Only Ringway writes to the folder of such a file.
        None => match shard.store().pins.place_of_kept(entry.id, entry.root) {
            Some(place) => (vec![place], None),
            None => return Err(LocateError::NotHere { retry_after_millis: RETRY_AFTER_MILLIS }),
        },
    };
    Ok(Located {
        id: entry.id,
        path: entry.path().as_str().to_owned(),
        bytes: entry.bytes,
        places: places.into_iter().map(Into::into).collect(),
        identity,
    })
}

/// Returns the digests of a segment's chunks.
pub(crate) async fn chunks(shard: &Shard, which: &SegmentRef) -> Result<SegmentChunks, LocateError> {
    let Located { id, path, .. } = land_and_locate(shard, which).await?;
    let list = shard.store().files.chunk_list(id).await;
    let list = list.map_err(|error| unreadable(&path, &error))?;
    Ok(SegmentChunks::new(id, list))
}

/// Returns the error for a file that cannot be read or opened.
pub(crate) fn unreadable(path: &str, cause: &dyn Display) -> LocateError {
    LocateError::File { why: format!("cannot read {path}: {cause}") }
}

pub(crate) async fn are_registered(
    shard: &Shard,
    paths: &[String],
    within: Nanos,
) -> Result<Vec<bool>, ChangeError> {
    match shard.replica.committed_index(Core::current().now().plus(within)).await {
        Ok(_) => {}
        Err(SyncError::Stopped) => return Err(ChangeError::Stopped),
        Err(_) => return Err(ChangeError::NoLeader { last: shard.group().leader() }),
    }
    let machine = shard.group().machine();
    let state = machine.borrow();
    Ok(paths.iter().map(|path| state.by_path(path).is_some()).collect())
}

pub(crate) fn segments(shard: &Shard, after: Option<&str>, limit: usize) -> SegmentPage {
    let machine = shard.group().machine();
    let state = machine.borrow();
    let mut entries = state.after_path(after).filter(|entry| !entry.is_interim());
    let page = Vec::from_iter(entries.by_ref().take(limit.clamp(1, PAGE_ENTRIES_MAX)));
    let next = entries.next().and(page.last()).map(|last| last.path().as_str().to_owned());
    let segments = page.iter().map(|entry| SegmentStatus {
        segment: entry.id.to_string(),
        path: entry.path().as_str().to_owned(),
        bytes: entry.bytes,
        root: entry.root.to_string(),
        sha256: entry.flat().map(|flat| flat.to_string()),
        origin: entry.origin.0,
        version: entry.version,
        here: shard.health.is_here(entry),
        labels: entry.labels().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
    });
    SegmentPage { segments: segments.collect(), next }
}
