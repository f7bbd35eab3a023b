//! Views: complete versions of a shard's manifest, whose files are all on this node. A partial view may lack files
//! that are lost or blocked, and names them.

use std::io::Read;
use std::sync::Arc;

use super::admin::ShardAdmin;
use super::listing::Listing;
use super::object::Object;
use super::open_verified::open_verified;
use super::shard::{Segment, Shard};
use crate::base::ids::{LogIndex, Nanos, SegmentId};
use crate::base::limits::FRAME_BODY_BYTES_MAX;
use crate::node::calls::find::Located;
use crate::node::calls::find::{Wanted, find_in, find_replaced, hold, hold_with_ends, locate_in};
use crate::node::calls::read::Scope;
use crate::node::state::request::{Need, from_now};
use crate::shard::HeldVersion;
use crate::shard::types::absence::AbsentFile;
use crate::shard::types::error::{LocateError, ViewError};
use crate::shard::types::lookup::{FindCursor, FoundSegments, SegmentFilter, SegmentRef};
use crate::shard::types::reply::Reply;
use crate::shard::types::tail::GrowingEnd;

/// Time in which a leader has to tell a backup what is committed. It covers an election.
const LEADER_TIME: Nanos = Nanos::from_secs(5);
/// Time in which the node gets the files that are on their way, for a backup.
const CATCH_UP_TIME: Nanos = Nanos::from_secs(20);
/// Size up to which `append_segments` lets a buffer grow. The answer of another node has to fit into one frame.
pub(crate) const APPENDED_BYTES_MAX: usize = FRAME_BODY_BYTES_MAX / 2;
/// Largest number of segments that `append_segments` has the shard's core locate at once.
pub(crate) const APPENDED_SEGMENTS_MAX: usize = 256;

/// Version of a shard's manifest of which this node has every file. The files stay for as long as the view exists, and
/// later changes do not appear in it. Only a view from [`ShardAdmin::partial_view_from`] or
/// [`ShardAdmin::current_partial_view`] may lack files.
///
/// A node keeps deleted files for an hour, and only while they have at most 1 GiB or less than the whole shard. Beyond
/// these limits, and on a full disk, the oldest views end first.
///
/// Open the files through the view. Under the same names, the shard's directory may have newer files, and more of them.
#[derive(Clone, Debug)]
pub struct View {
    shard: Shard,
    version: Arc<HeldVersion>,
    growing: Arc<[String]>,
}

impl Shard {
    /// Returns a view with every change that any node acknowledged before the call, as soon as this node has the files.
    /// A [`stale`](Self::stale) handle returns the newest version of which this node has every file.
    pub fn current_view(&self) -> Reply<View, ViewError> {
        self.hold(if self.is_stale { Wanted::Complete(LogIndex(0)) } else { Wanted::Current }, self.timeout)
    }

    /// Returns a view whose log index is at least `index`, such as that of a change that the reader has to see. Waits
    /// until this node has the files.
    pub fn view_from(&self, index: LogIndex, timeout: impl Into<Nanos>) -> Reply<View, ViewError> {
        self.hold(Wanted::Complete(index), timeout.into())
    }

    /// Returns the view that a backup reads, and the ends of its growing files. The call blocks.
    ///
    /// # Errors
    /// The node has no such view.
    #[doc(hidden)]
    pub fn view_for_backup(&self, stale: bool) -> Result<(View, Vec<GrowingEnd>), ViewError> {
        let hold = |within| {
            self.ask(async move |shard| Box::pin(hold_with_ends(shard, stale, from_now(within))).await).wait()
        };
        let (version, growing, ends) = match hold(LEADER_TIME) {
            Err(ViewError::NotReadable { .. }) if !stale => hold(CATCH_UP_TIME)?,
            held => held?,
        };
        Ok((View { shard: self.clone(), version, growing: growing.into() }, ends))
    }

    fn hold(&self, wanted: Wanted, timeout: Nanos) -> Reply<View, ViewError> {
        let handle = self.clone();
        self.look_up(Need::Read, async move |shard| {
            let version = hold(shard, wanted, from_now(timeout)).await?;
            Ok(View { shard: handle, growing: shard.growing_since(version.index()).into(), version })
        })
    }
}

impl ShardAdmin<'_> {
    /// Returns a view whose log index is at least `index`, and that may lack files. The call waits for the files that
    /// are on their way, but not for those that are lost, blocked or unavailable. [`View::absent`] names these.
    ///
    /// Use it for a reader that can do without single files and says so, such as a backup. A query over the other files
    /// may give a wrong result: an absent file may have had the latest value of a key, or its deletion.
    pub fn partial_view_from(self, index: LogIndex, timeout: impl Into<Nanos>) -> Reply<View, ViewError> {
        self.shard.hold(Wanted::Partial(index), timeout.into())
    }

    /// Returns a view like [`partial_view_from`](Self::partial_view_from), with every change that any node has
    /// acknowledged before the call. The shard needs a leader.
    pub fn current_partial_view(self, timeout: impl Into<Nanos>) -> Reply<View, ViewError> {
        self.shard.hold(Wanted::CurrentPartial, timeout.into())
    }
}

impl View {
    /// Returns the log index of the version. A later version has a higher one.
    #[must_use]
    pub fn index(&self) -> LogIndex {
        self.version.index()
    }

    /// Returns the files of the version that were not on this node when the view was made, in the order of their paths.
    /// Only a partial view has any. [`list`](Self::list) lists them too.
    #[must_use]
    pub fn absent(&self) -> &[AbsentFile] {
        self.version.absent()
    }

    /// Returns the reason why a file of the version is not on this node, if that is so.
    #[doc(hidden)]
    #[must_use]
    pub fn absent_reason(&self, path: &str) -> Option<String> {
        let at = self.absent().binary_search_by(|file| file.path.as_str().cmp(path)).ok()?;
        Some(self.absent()[at].why.to_string())
    }

    /// Returns the sorted paths of the growing files that the manifest had when the view was made. Their bytes are not
    /// in the view: read them with [`Shard::follow_tail`]. A file that was sealed after the view's version counts too.
    #[must_use]
    pub fn growing(&self) -> &[String] {
        &self.growing
    }

    /// Returns the object that has a path or an id in this version.
    ///
    /// # Errors
    /// `NotFound` if the version has no such object. `Gone` if the view has ended.
    pub fn get(&self, path: impl Into<SegmentRef>) -> Reply<Object, LocateError> {
        self.shard.get_in(Scope::View(Arc::clone(&self.version)), path.into())
    }

    /// Lists the objects of this version, as [`Shard::list`] does with the current ones.
    pub fn list(&self, prefix: impl Into<SegmentFilter>) -> Listing {
        self.shard.list_in(Scope::View(Arc::clone(&self.version)), prefix.into())
    }

    /// Returns a page of the segments that a filter selects. Pass the cursor of a page to get the next one. All pages
    /// belong to this version.
    #[doc(hidden)]
    pub fn find(&self, filter: SegmentFilter, after: Option<FindCursor>) -> Reply<FoundSegments, ViewError> {
        let version = Arc::clone(&self.version);
        self.shard.look_up(Need::Read, async move |shard| {
            find_replaced(shard).await;
            match version.has_ended() {
                true => Err(ViewError::Ended),
                false => Ok(find_in(shard, version.index(), &filter, after)),
            }
        })
    }

    /// Opens the file of a segment in this version, by its path or its id. The file is opened when the reply is
    /// awaited, so a dropped reply does nothing.
    ///
    /// # Errors
    /// The version does not have the segment, the view has ended, or the file is absent or cannot be opened.
    #[doc(hidden)]
    pub fn open(&self, which: impl Into<SegmentRef>) -> Reply<Segment, LocateError> {
        let shard = self.shard.clone();
        let version = Arc::clone(&self.version);
        let which = which.into();
        self.shard.open_located(move || {
            let version = Arc::clone(&version);
            let which = which.clone();
            shard.look_up(Need::Read, async move |shard| {
                find_replaced(shard).await;
                locate_in(shard, &version, &which)
            })
        })
    }
}

/// Appends the contents of a view's segments to a buffer, in order and not verified. The call blocks. It ends before
/// the first segment that exceeds a limit or cannot be read. [`View::open`] tells the reason for the latter.
pub fn append_segments(view: &View, ids: Vec<SegmentId>, into: &mut Vec<u8>) {
    let located = locate_fitting(view, ids, into.len());
    into.reserve_exact(located.iter().map(|one| one.bytes as usize).sum());
    for one in &located {
        let before = into.len();
        let read = open_verified(one).ok().and_then(|file| file.take(one.bytes).read_to_end(into).ok());
        if read != Some(one.bytes as usize) {
            return into.truncate(before);
        }
    }
}

/// Locates the first segments, as far as they fit after `used` bytes.
fn locate_fitting(view: &View, ids: Vec<SegmentId>, used: usize) -> Vec<Located> {
    if ids.is_empty() {
        return Vec::new();
    }
    let version = Arc::clone(&view.version);
    let mut room = APPENDED_BYTES_MAX.saturating_sub(used) as u64;
    let located = view.shard.look_up(Need::Read, async move |shard| {
        find_replaced(shard).await;
        let fitting = ids.into_iter().take(APPENDED_SEGMENTS_MAX).map_while(|id| {
            let located = locate_in(shard, &version, &SegmentRef::Id(id)).ok()?;
            room = room.checked_sub(located.bytes)?;
            Some(located)
        });
        Ok::<_, LocateError>(Vec::from_iter(fitting))
    });
    located.wait().unwrap_or_default()
}
