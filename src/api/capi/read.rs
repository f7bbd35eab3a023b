//! Views of a shard: its segments at one moment, and their files.

use std::ffi::{CString, c_char, c_int};
use std::os::fd::IntoRawFd;
use std::{ptr, vec};

use parking_lot::Mutex;

use super::pointers::{borrowed, freed, handle, required, store, text};
use super::{Fault, RingwayEngine, RingwayResult, c_text, call};
use crate::api::internal::FindCursor;
use crate::base::ids::{LogIndex, Nanos};
use crate::{LocateError, SegmentFilter, SegmentInfo, View, ViewError};

/// Complete version of a shard, whose files stay while the view exists.
pub struct RingwayView {
    view: View,
    listing: Mutex<Listing>,
}

/// Position in the segments of a view, and the memory of the segment that the caller has got last.
#[derive(Default)]
struct Listing {
    page: vec::IntoIter<SegmentInfo>,
    next: Option<FindCursor>,
    has_begun: bool,
    path: CString,
    info: Option<RingwaySegmentInfo>,
}

// SAFETY: the only pointer is that of `info` to the heap memory of `path`, which belongs to the same value.
unsafe impl Send for Listing {}

impl Listing {
    fn advance(&mut self, view: &View) -> Result<&RingwaySegmentInfo, Fault> {
        loop {
            if let Some(found) = self.page.next() {
                self.path = c_text(&found.path);
                return Ok(self.info.insert(RingwaySegmentInfo {
                    segment: RingwaySegment {
                        path: self.path.as_ptr(),
                        bytes: found.bytes,
                        root: found.root.0,
                    },
                    origin: found.origin.0,
                    version: found.version.into(),
                }));
            }
            if self.has_begun && self.next.is_none() {
                self.has_begun = false;
                return Err(Fault::new(RingwayResult::End, "the view has no more segments"));
            }
            let found = view.find(SegmentFilter::All, self.next.clone()).wait()?;
            (self.page, self.next, self.has_begun) = (found.segments.into_iter(), found.next, true);
        }
    }
}

/// Segment of a view. The caller allocates this structure, so it never gets more fields.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct RingwaySegment {
    /// Path in the shard's directory. The text is valid until any thread asks the view for its next segment.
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

/// Segment of a view with further facts. The library allocates it, and later versions add fields at the end.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct RingwaySegmentInfo {
    /// Path, size and digest.
    pub segment: RingwaySegment,
    /// Node that registered the segment.
    pub origin: u64,
    /// Number of contents that the path has had, this one included.
    pub version: u64,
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

impl From<LocateError> for Fault {
    fn from(error: LocateError) -> Self {
        let result = match &error {
            LocateError::NotFound => RingwayResult::NotFound,
            LocateError::Stopped => RingwayResult::Stopped,
            LocateError::File { .. } | LocateError::Absent { .. } | LocateError::Gone => {
                RingwayResult::Failed
            }
            LocateError::Elsewhere(_) => RingwayResult::Elsewhere,
            LocateError::NotHere { .. }
            | LocateError::Behind { .. }
            | LocateError::NoLeader
            | LocateError::Busy => RingwayResult::Retry,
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
        let engine = borrowed("engine", engine)?;
        let shard = engine.shard(shard)?;
        let found = shard.view_from(LogIndex(index), Nanos::from_millis(timeout_millis)).wait();
        let found = found.map_err(|error| engine.or_stopped(error))?;
        store(view, handle(RingwayView { view: found, listing: Mutex::default() }));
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
        let view = borrowed("view", view)?;
        store(segment, view.listing.lock().advance(&view.view)?.segment);
        Ok(())
    })
}

/// Continues the same listing as `ringway_view_next`, and stores the address of the segment's facts in `*info`. They
/// belong to the view, and are valid until any thread asks it for its next segment. Since interface 2.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_view_next_info(
    view: *mut RingwayView,
    info: *mut *const RingwaySegmentInfo,
) -> RingwayResult {
    call(|| {
        required("info", info)?;
        let view = borrowed("view", view)?;
        store(info, ptr::from_ref(view.listing.lock().advance(&view.view)?));
        Ok(())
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
        let segment = view.view.open(text("path", path)?).wait()?;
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
