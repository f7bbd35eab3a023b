//! Answers the calls that get an object, and those that return a page of a listing.

use std::rc::Rc;
use std::sync::Arc;

use super::find::{RETRY_AFTER_MILLIS, info_of};
use crate::ids::{LogIndex, Nanos, SegmentId};
use crate::manifest::Entry;
use crate::shard::{HeldVersion, ObjectVersion, Pin, Shard, Unread};
use crate::types::error::LocateError;
use crate::types::lookup::{SegmentFilter, SegmentInfo, SegmentRef};
use crate::uring::Core;

/// Version of the manifest that a call reads.
#[derive(Clone, Debug)]
pub(crate) enum Scope {
    /// The manifest after a read barrier with this time-out.
    Current(Nanos),
    /// The manifest as this node has applied it.
    Stale,
    /// The version of a view.
    View(Arc<HeldVersion>),
}

/// Object that a reader has got.
#[derive(Debug)]
pub(crate) struct Got {
    pub(crate) info: SegmentInfo,
    pub(crate) version: ObjectVersion,
    _pin: Pin,
}

/// Request for a page of a listing.
#[derive(Clone, Debug)]
pub(crate) struct PageRequest {
    pub(crate) scope: Scope,
    pub(crate) filter: SegmentFilter,
    /// Lowest path of the page, in the order of paths.
    pub(crate) from: String,
    /// Last id before the page, in the order of ids.
    pub(crate) after: Option<SegmentId>,
    /// Version of the earlier pages, unless that is a view's.
    pub(crate) listing: Option<Arc<LogIndex>>,
    /// Number of entries to look at, up to `PAGE_ENTRIES_MAX`.
    pub(crate) count: usize,
}

/// Log index of the version, the segments of a page, which may be none, and the request for the next page.
pub(crate) type Page = (LogIndex, Vec<SegmentInfo>, Option<PageRequest>);

pub(crate) async fn get(shard: &Shard, scope: &Scope, which: &SegmentRef) -> Result<Got, LocateError> {
    let index = enter(shard, scope).await?;
    let machine = shard.group().machine();
    let entry = match (scope, which) {
        (Scope::View(_), SegmentRef::Id(id)) => shard.readers.version_entry(index, *id),
        (Scope::View(_), SegmentRef::Path(path)) => shard.readers.version_path(index, path),
        (_, SegmentRef::Id(id)) => machine.borrow().entry(id).cloned(),
        (_, SegmentRef::Path(path)) => machine.borrow().by_path(path).cloned(),
    };
    let entry = entry.ok_or(LocateError::NotFound)?;
    let refused = || LocateError::File { why: format!("{:?} cannot exist on a disk", entry.path().as_str()) };
    let version = shard.readers.object_version(&entry).ok_or_else(refused)?;
    Ok(Got { info: info_of(shard, &entry), version, _pin: shard.replication.pin(entry.id) })
}

pub(crate) async fn page(shard: &Shard, mut request: PageRequest) -> Result<Page, LocateError> {
    let index = match &request.listing {
        Some(index) => **index,
        None => enter(shard, &request.scope).await?,
    };
    if !matches!(request.scope, Scope::View(_)) {
        request.listing.get_or_insert_with(|| shard.readers.open_listing());
    }
    let entries = candidates(shard, &request, index).ok_or(LocateError::Gone)?;
    let is_shown = |entry: &&Rc<Entry>| {
        let has_label = match &request.filter {
            SegmentFilter::Label { name, value } => entry.labels().any(|of| of.0 == name && of.1 == value),
            SegmentFilter::All | SegmentFilter::Prefix(_) => true,
        };
        has_label && entry.id.index <= index && !is_own(entry)
    };
    let segments = entries.iter().filter(is_shown).map(|entry| info_of(shard, entry)).collect();
    let last = entries.last().filter(|_| entries.len() == request.count);
    let next = last.map(|last| PageRequest {
        from: successor(last.path().as_str()),
        after: Some(last.id),
        ..request
    });
    Ok((index, segments, next))
}

/// Returns the lowest text that sorts after a path.
pub(crate) fn successor(path: &str) -> String {
    format!("{path}\0")
}

/// Waits until the scope can be read, and returns the log index of its version.
pub(crate) async fn enter(shard: &Shard, scope: &Scope) -> Result<LogIndex, LocateError> {
    match scope {
        Scope::View(version) if version.has_ended() => return Err(LocateError::Gone),
        Scope::View(version) => return Ok(version.index()),
        Scope::Current(within) => {
            if shard.replica.become_current(Core::current().now().plus(*within)).await.is_none() {
                return Err(if shard.is_stopped() { LocateError::Stopped } else { LocateError::NoLeader });
            }
        }
        Scope::Stale => {}
    }
    Ok(shard.group().machine().borrow().applied())
}

/// Returns the entries that a page looks at. They are fewer than the request's count only at the end.
fn candidates(shard: &Shard, request: &PageRequest, index: LogIndex) -> Option<Vec<Rc<Entry>>> {
    let PageRequest { filter, from, after, listing, count, .. } = request;
    let prefix = if let SegmentFilter::Prefix(prefix) = filter { prefix.as_str() } else { "" };
    let from = prefix.max(from.as_str());
    let entries = match (filter, listing) {
        (SegmentFilter::Label { name, value }, Some(listing)) => {
            shard.readers.listed_with_label(listing, name, value, *after, *count)?
        }
        (SegmentFilter::Label { name, value }, None) => {
            shard.readers.version_labelled(index, name, value, *after).entries
        }
        (_, Some(listing)) => shard.readers.listed_from(listing, from, *count)?,
        (_, None) => {
            let later = shard.readers.version_paths(index, prefix, Some(from)).entries;
            shard.readers.version_path(index, from).into_iter().chain(later).collect()
        }
    };
    let inside = entries.into_iter().take_while(|entry| entry.path().as_str().starts_with(prefix));
    Some(inside.take(*count).collect())
}

/// Returns whether a segment is one of Ringway's own.
fn is_own(entry: &Entry) -> bool {
    let path = entry.path().as_str();
    entry.is_interim() || crate::tail::is_log_file(path) || crate::segment::is_cut_file(path)
}

/// Returns the caller's error for a version that was not read.
pub(crate) fn unread(why: Unread) -> LocateError {
    match why {
        Unread::Gone => LocateError::Gone,
        Unread::Late => LocateError::NotHere { retry_after_millis: RETRY_AFTER_MILLIS },
        Unread::Disk(error) => LocateError::File { why: error.to_string() },
        Unread::Stopped => LocateError::Stopped,
    }
}
