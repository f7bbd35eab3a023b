//! Answers the calls that get an object, and those that return a page of a listing.

use std::panic::RefUnwindSafe;
use std::rc::Rc;
use std::sync::Arc;

use parking_lot::Mutex;

use super::find::{RETRY_AFTER_MILLIS, info_of, unreadable};
use crate::base::ids::{LogIndex, Nanos, SegmentId};
use crate::base::limits::INLINE_FILE_BYTES_MAX;
use crate::shard::types::error::LocateError;
use crate::shard::types::lookup::{SegmentFilter, SegmentInfo, SegmentRef};
use crate::shard::{HeldVersion, ObjectVersion, Pin, Shard, Unread};
use crate::state::manifest::Entry;
use crate::store::segment::VersionPlace;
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
    /// Whole content of a small object, if it has come with the answer.
    pub(crate) content: Option<Vec<u8>>,
    /// Place of the file when the shard last looked, on a node with several cores.
    place: Option<Mutex<Option<Arc<VersionPlace>>>>,
    _pin: Pin,
}

// Public handles are unwind safe, and parking_lot's locks are not by themselves.
impl RefUnwindSafe for Got {}

/// Work that a get does in the same visit to the core.
#[derive(Default)]
pub(crate) struct Extras {
    /// Whether a small content comes with the answer.
    pub(crate) brings_content: bool,
    /// Whether other cores may read the object.
    pub(crate) has_helpers: bool,
}

impl Got {
    pub(crate) fn place(&self) -> Option<Arc<VersionPlace>> {
        self.place.as_ref()?.lock().clone()
    }

    /// Looks for the file again. It may have landed since, or have been repaired.
    pub(crate) fn renew_place(&self, shard: &Shard) {
        if let Some(place) = &self.place {
            *place.lock() = shard.readers.place_of(&self.version).map(Arc::new);
        }
    }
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

/// Page of a listing.
#[derive(Debug)]
pub(crate) struct Page {
    /// Log index of the version.
    pub(crate) index: LogIndex,
    /// Hold on that version, unless it is a view's.
    pub(crate) listing: Option<Arc<LogIndex>>,
    /// Segments of the page, which may be none.
    pub(crate) segments: Vec<SegmentInfo>,
    pub(crate) next: Option<PageRequest>,
}

/// Returns an object of the version with this log index, which `enter` has returned just now.
pub(crate) async fn get(
    shard: &Shard,
    scope: &Scope,
    index: LogIndex,
    which: &SegmentRef,
    extras: &Extras,
) -> Result<Got, LocateError> {
    let entry = match (scope, which) {
        (Scope::View(_), SegmentRef::Id(id)) => shard.readers.version_entry(index, *id),
        (Scope::View(_), SegmentRef::Path(path)) => shard.readers.version_path(index, path),
        (_, SegmentRef::Id(id)) => shard.replica.manifest().entry(id).cloned(),
        (_, SegmentRef::Path(path)) => shard.replica.manifest().by_path(path).cloned(),
    };
    let entry = entry.ok_or(LocateError::NotFound)?;
    let refused = || LocateError::File { why: format!("{:?} cannot exist on a disk", entry.path().as_str()) };
    let version = shard.readers.object_version(&entry).ok_or_else(refused)?;
    // A small object costs less than the way to another core.
    let is_small = entry.bytes <= INLINE_FILE_BYTES_MAX;
    let mut got = Got {
        info: info_of(shard, &entry),
        version,
        content: None,
        place: (extras.has_helpers && !is_small).then(Mutex::default),
        _pin: shard.replication.pin(entry.id),
    };
    got.renew_place(shard);
    if extras.brings_content && is_small {
        let mut content = Vec::new();
        // Without any time, the read waits for no peer. A later one does.
        let read = shard.readers.read_object(&got.version, 0..entry.bytes, &mut content, Nanos(0), &|| false);
        got.content = Box::pin(read).await.ok().map(|()| content);
    }
    Ok(got)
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
    let listing = request.listing.clone();
    let next = last.map(|last| PageRequest {
        from: successor(last.path().as_str()),
        after: Some(last.id),
        ..request
    });
    Ok(Page { index, listing, segments, next })
}

/// Returns the objects that these paths have in the version of a listing.
pub(crate) fn listed_at(
    shard: &Shard,
    listing: &Arc<LogIndex>,
    paths: &[String],
) -> Result<Vec<Option<SegmentInfo>>, LocateError> {
    let find = |path: &String| {
        let first = shard.readers.listed_from(listing, path, 1).ok_or(LocateError::Gone)?.pop();
        let found = first.filter(|entry| entry.path().as_str() == path && entry.id.index <= **listing);
        Ok(found.map(|entry| info_of(shard, &entry)))
    };
    paths.iter().map(find).collect()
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
    entry.is_interim()
        || crate::state::growing_rules::is_log_file(path)
        || crate::store::segment::is_cut_file(path)
}

/// Returns a function for `map_err`, which gives the caller's error for a version that was not read.
pub(crate) fn unread(version: &ObjectVersion) -> impl FnOnce(Unread) -> LocateError {
    move |why| match why {
        Unread::Gone => LocateError::Gone,
        Unread::Late => LocateError::NotHere { retry_after_millis: RETRY_AFTER_MILLIS },
        Unread::Disk(error) => unreadable(version.path(), &error),
        Unread::Stopped => LocateError::Stopped,
    }
}
