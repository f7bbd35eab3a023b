//! Views of a shard: its segments at one moment, and their files.

use std::ffi::{CString, c_char, c_int};
use std::os::fd::IntoRawFd;
use std::ptr;
use std::vec;

use super::pointers::{borrowed, changed, freed, handle, required, store, text};
use super::{Fault, RingwayEngine, RingwayResult, c_text, call};
use crate::engine::{FindCursor, LocateError, SegmentFilter, SegmentInfo, View, ViewError};
use crate::ids::{LogIndex, Nanos};

/// Complete version of a shard, whose files stay while the view exists.
pub struct RingwayView {
    view: View,
    page: vec::IntoIter<SegmentInfo>,
    next: Option<FindCursor>,
    has_begun: bool,
    path: CString,
}

/// Segment of a view.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct RingwaySegment {
    /// Path in the shard's directory. The text is valid until the next call with the same view.
    pub path: *const c_char,
    /// Size in bytes.
    pub bytes: u64,
    /// Root of the digest tree, by which equal content is recognised.
    pub root: [u8; 32],
}

impl Default for RingwaySegment {
    fn default() -> Self {
        Self { path: ptr::null(), bytes: 0, root: [0; 32] }
    }
}

impl From<ViewError> for Fault {
    fn from(error: ViewError) -> Self {
        let result = match &error {
            ViewError::Stopped => RingwayResult::Stopped,
            ViewError::NotReadable { .. } | ViewError::NoLeader | ViewError::Busy => RingwayResult::Retry,
            ViewError::Ended => RingwayResult::Failed,
            ViewError::Elsewhere(_) => RingwayResult::Elsewhere,
        };
        Self::new(result, error)
    }
}

/// Stores the newest version of a shard of which this node has every file in `*view`. `index` is the log index of a
/// change that the version must have, or 0. The call waits for it up to `timeout_millis`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_view(
    engine: *const RingwayEngine,
    shard: u32,
    index: u64,
    timeout_millis: u64,
    view: *mut *mut RingwayView,
) -> RingwayResult {
    call(|| {
        required("view", view)?;
        let shard = borrowed("engine", engine)?.shard(shard)?;
        let found = shard.view_from(LogIndex(index), Nanos::from_millis(timeout_millis)).wait()?;
        let (page, path) = (Vec::new().into_iter(), CString::default());
        store(view, handle(RingwayView { view: found, page, next: None, has_begun: false, path }));
        Ok(())
    })
}

/// Stores the next segment of a view in `*segment`, in the order of paths. Returns `RINGWAY_RESULT_END` after the last
/// one, and then begins anew. Only that result ends a listing. After a failure, the next call continues at the same
/// segment.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_view_next(
    view: *mut RingwayView,
    segment: *mut RingwaySegment,
) -> RingwayResult {
    call(|| {
        let view = changed("view", view)?;
        loop {
            if let Some(found) = view.page.next() {
                view.path = c_text(&found.path);
                store(
                    segment,
                    RingwaySegment { path: view.path.as_ptr(), bytes: found.bytes, root: found.root.0 },
                );
                return Ok(());
            }
            if view.has_begun && view.next.is_none() {
                view.has_begun = false;
                return Err(Fault::new(RingwayResult::End, "the view has no more segments"));
            }
            let found = view.view.find(SegmentFilter::All, view.next.clone()).wait()?;
            (view.page, view.next, view.has_begun) = (found.segments.into_iter(), found.next, true);
        }
    })
}

/// Opens the verified file of a segment for reading, and stores its descriptor in `*descriptor`. The caller closes it.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_view_open(
    view: *const RingwayView,
    path: *const c_char,
    descriptor: *mut c_int,
) -> RingwayResult {
    call(|| {
        required("descriptor", descriptor)?;
        let view = borrowed("view", view)?;
        let segment = view.view.open(text("path", path)?).wait().map_err(|error| {
            let result = match &error {
                LocateError::NotFound => RingwayResult::NotFound,
                LocateError::Stopped => RingwayResult::Stopped,
                LocateError::File { .. } | LocateError::Absent { .. } => RingwayResult::Failed,
                LocateError::Elsewhere(_) => RingwayResult::Elsewhere,
                LocateError::NotHere { .. } | LocateError::Behind { .. } | LocateError::Busy => {
                    RingwayResult::Retry
                }
            };
            Fault::new(result, error)
        })?;
        store(descriptor, segment.file.into_raw_fd());
        Ok(())
    })
}

/// Frees a view. Its files may be removed from then on.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_view_free(view: *mut RingwayView) {
    call(|| {
        drop(freed(view));
        Ok(())
    });
}
