//! Listings: the objects of one version of the manifest as a stream, which asks the core page by page.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::{mem, vec};

use futures_util::stream::{self, Stream, TryStreamExt};

use super::shard::Shard;
use crate::base::ids::LogIndex;
use crate::base::limits::PAGE_ENTRIES_MAX;
use crate::node::calls::read::{Page, PageRequest, Scope, listed_at, page, successor};
use crate::node::state::request::Need;
use crate::shard::types::error::LocateError;
use crate::shard::types::lookup::{SegmentFilter, SegmentInfo};
use crate::shard::types::reply::Reply;

/// Entries of the first page, and of the page after a leap. Each further page has twice as many.
const PAGE_ENTRIES_FIRST: usize = 32;

/// Stream of the objects of one version of the manifest. The stream waits while the node is busy, and ends
/// after an error.
///
/// The version is chosen at the first poll. A listing keeps no files: a listed object may be deleted by the time of its
/// `get`. A [`View`](crate::View) keeps them.
#[derive(Debug)]
#[must_use = "a listing does nothing until it is polled"]
pub struct Listing {
    shard: Shard,
    /// Length of the prefix that all paths have.
    prefix_bytes: usize,
    /// Lowest path that the caller still wants.
    from: String,
    segments: vec::IntoIter<SegmentInfo>,
    next: NextPage,
    index: Option<LogIndex>,
    /// Hold on the version, from the first page to the end of the stream. A view has its own.
    listing: Option<Arc<LogIndex>>,
}

/// Item of a listing with a delimiter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Listed {
    /// Object whose path has no delimiter after the prefix.
    Object(SegmentInfo),
    /// Beginning of other paths, up to and with the first delimiter after the prefix.
    Prefix(String),
}

#[derive(Debug)]
enum NextPage {
    Due(PageRequest),
    Asked(Reply<Page, LocateError>),
    None,
}

impl Shard {
    /// Lists the objects whose paths begin with a prefix, sorted by the bytes of their paths. A filter for a label
    /// lists its objects in the order of their ids.
    ///
    /// The listing covers every change that any node acknowledged before the call. It leaves out growing files and
    /// Ringway's own: those of logs, of cuts, and of puts in progress.
    pub fn list(&self, prefix: impl Into<SegmentFilter>) -> Listing {
        self.list_in(self.scope(), prefix.into())
    }

    pub(super) fn list_in(&self, scope: Scope, filter: SegmentFilter) -> Listing {
        let (from, after, listing) = Default::default();
        let prefix_bytes = if let SegmentFilter::Prefix(prefix) = &filter { prefix.len() } else { 0 };
        let next =
            NextPage::Due(PageRequest { scope, filter, from, after, listing, count: PAGE_ENTRIES_FIRST });
        Listing {
            shard: self.clone(),
            prefix_bytes,
            from: String::new(),
            segments: vec::IntoIter::default(),
            next,
            index: None,
            listing: None,
        }
    }
}

impl Listing {
    /// Leaves out a path and all paths before it.
    pub fn after(mut self, path: impl AsRef<str>) -> Self {
        self.skip_to(successor(path.as_ref()));
        self
    }

    /// Leaves out the remaining paths that sort before this text, without a look at them. `skip_to("a0")` leaps over
    /// the folder `a/`, because `0` follows `/`. The listing keeps its version, and never goes back.
    pub fn skip_to(&mut self, path: impl AsRef<str>) {
        if path.as_ref() > self.from.as_str() {
            path.as_ref().clone_into(&mut self.from);
        }
    }

    /// Lists the paths that have the delimiter after the prefix as one item for each common beginning, as S3 does. With
    /// `"/"`, these are the folders. The paths in them are not looked at. An empty delimiter joins nothing.
    ///
    /// A later listing goes on at an item if it [skips to](Self::skip_to) that item's text. The listing has to be
    /// sorted by paths, as one by a prefix is.
    pub fn delimited<D: Into<String>>(
        self,
        delimiter: D,
    ) -> impl Stream<Item = Result<Listed, LocateError>> + Send + Unpin + use<D> {
        Box::pin(stream::try_unfold((self, delimiter.into()), |(mut listing, delimiter)| async move {
            let Some(info) = listing.try_next().await? else { return Ok(None) };
            let found = info.path[listing.prefix_bytes..].find(&delimiter).filter(|_| !delimiter.is_empty());
            let Some(at) = found else { return Ok(Some((Listed::Object(info), (listing, delimiter)))) };
            let prefix = info.path[..listing.prefix_bytes + at + delimiter.len()].to_owned();
            match beyond(&prefix) {
                Some(next) => listing.skip_to(next),
                None => (listing.segments, listing.next) = (vec::IntoIter::default(), NextPage::None),
            }
            Ok(Some((Listed::Prefix(prefix), (listing, delimiter))))
        }))
    }

    /// Returns all remaining objects at once, for a caller that uses no streams.
    pub fn all(self) -> Reply<Vec<SegmentInfo>, LocateError> {
        Reply::of(self.try_collect())
    }

    /// Returns the log index of the listing's version, once the stream has returned an object or its end.
    #[must_use]
    pub fn index(&self) -> Option<LogIndex> {
        self.index
    }

    /// Returns the objects that these paths have in the listing's own version. The call needs no read barrier.
    ///
    /// # Errors
    /// `Gone` before the stream's first object, after its end, and for the listing of a view.
    #[doc(hidden)]
    pub fn objects_at(&self, paths: Vec<String>) -> Reply<Vec<Option<SegmentInfo>>, LocateError> {
        let handle = self.shard.clone();
        let listing = self.listing.clone();
        Reply::of(async move {
            let listing = listing.ok_or(LocateError::Gone)?;
            handle.look_up(Need::Read, async move |shard| listed_at(shard, &listing, &paths)).await
        })
    }

    fn ask(&self, mut request: PageRequest) -> Reply<Page, LocateError> {
        if self.from > request.from {
            (request.from, request.count) = (self.from.clone(), PAGE_ENTRIES_FIRST);
        }
        self.shard.look_up(Need::Read, async move |shard| page(shard, request).await)
    }
}

/// Returns the lowest text that sorts after all texts with this beginning, if there is one.
fn beyond(prefix: &str) -> Option<String> {
    let (at, next) =
        prefix.char_indices().rev().find_map(|(at, last)| Some((at, (last..=char::MAX).nth(1)?)))?;
    Some(format!("{}{next}", &prefix[..at]))
}

impl Stream for Listing {
    type Item = Result<SegmentInfo, LocateError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        loop {
            if let Some(segment) = this.segments.find(|segment| segment.path >= this.from) {
                return Poll::Ready(Some(Ok(segment)));
            }
            if let NextPage::Asked(reply) = &mut this.next {
                let answer = ready!(Pin::new(reply).poll(context));
                this.next = NextPage::None;
                let Page { index, listing, segments, next } = answer?;
                this.listing = listing;
                this.index = Some(index);
                this.segments = segments.into_iter();
                if let Some(next) = next {
                    let count = PAGE_ENTRIES_MAX.min(2 * next.count);
                    this.next = NextPage::Due(PageRequest { count, ..next });
                }
            } else if let NextPage::Due(request) = mem::replace(&mut this.next, NextPage::None) {
                this.next = NextPage::Asked(this.ask(request));
            } else {
                this.listing = None;
                return Poll::Ready(None);
            }
        }
    }
}
