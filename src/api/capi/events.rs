//! Events of a shard, in their order.

use std::ffi::{c_char, c_void};
use std::ptr;

use super::pointers::{borrowed, required, store, text};
use super::{Fault, RingwayEngine, RingwayResult, c_text, call};
use crate::base::ids::Nanos;
use crate::{EventCursor, EventKind, EventsError};

/// Event of a shard. Its texts are valid until the callback returns. Later versions add fields at the end.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct RingwayEvent {
    /// Position after this event. Store it, and pass it to `ringway_events` to go on here.
    pub cursor: *const c_char,
    /// Kind of the event, such as `registered`, `updated`, `deleted` or `installed`. Later versions may have more
    /// kinds.
    pub kind: *const c_char,
    /// Path of the segment; null if the event is not about a segment.
    pub path: *const c_char,
    /// Log index that the node had applied.
    pub index: u64,
    /// Reason of an event of the kind `deleted` or `unavailable`, and otherwise null. Since interface 2.
    pub reason: *const c_char,
}

/// Function that gets events, with the pointer that was passed to `ringway_events`.
pub type RingwayEventFunction =
    Option<unsafe extern "C" fn(event: *const RingwayEvent, context: *mut c_void)>;

fn name(kind: &EventKind) -> &'static str {
    match kind {
        EventKind::Registered => "registered",
        EventKind::Updated => "updated",
        EventKind::Deleted { .. } => "deleted",
        EventKind::Installed => "installed",
        EventKind::Damaged => "damaged",
        EventKind::Repaired => "repaired",
        EventKind::Unavailable { .. } => "unavailable",
        EventKind::RoleChanged { .. } => "role_changed",
        EventKind::RootWasEmpty => "root_was_empty",
    }
}

/// Stores the position after the last event of a shard in `*cursor`. Free it with `ringway_text_free`. A new reader
/// calls this first, then reads a view, and then asks for the events after the cursor.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_events_now(
    engine: *const RingwayEngine,
    shard: u32,
    cursor: *mut *mut c_char,
) -> RingwayResult {
    call(|| {
        required("cursor", cursor)?;
        let now = borrowed("engine", engine)?.shard(shard)?.events_now().or_elsewhere().wait()?;
        store(cursor, c_text(&now.to_string()).into_raw());
        Ok(())
    })
}

/// Calls `function` for each event after `cursor`, in order, on the calling thread. Waits up to `timeout_millis` for
/// the first one, and returns `RINGWAY_RESULT_END` if there is none. With 0, the call delivers the events that exist
/// already, and waits up to a second until the shard has written them. A reader that is too far behind gets
/// `RINGWAY_RESULT_REFUSED`, and has to read a view instead.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_events(
    engine: *const RingwayEngine,
    shard: u32,
    cursor: *const c_char,
    timeout_millis: u64,
    function: RingwayEventFunction,
    context: *mut c_void,
) -> RingwayResult {
    call(|| {
        let engine = borrowed("engine", engine)?;
        let shard = engine.shard(shard)?;
        let after: EventCursor = text("cursor", cursor)?.parse().map_err(Fault::invalid)?;
        let function = function.ok_or_else(|| Fault::invalid("function is null"))?;
        let events = shard.admin().events_within(after, Nanos::from_millis(timeout_millis)).wait();
        let events = events.map_err(|error| {
            let result = match &error {
                EventsError::Stopped => RingwayResult::Stopped,
                EventsError::Gap { .. } => RingwayResult::Refused,
                EventsError::Busy => RingwayResult::Retry,
                EventsError::Elsewhere(_) => RingwayResult::Elsewhere,
            };
            engine.or_stopped(Fault::new(result, error))
        })?;
        if events.is_empty() {
            return Err(Fault::new(RingwayResult::End, "there was no event"));
        }
        for event in events {
            let cursor = c_text(&event.cursor.to_string());
            let kind = c_text(name(&event.what));
            let path = event.segment.map(|segment| c_text(&segment.path));
            let reason =
                if let EventKind::Deleted { reason } | EventKind::Unavailable { why: reason } = &event.what {
                    Some(c_text(reason))
                } else {
                    None
                };
            let told = RingwayEvent {
                cursor: cursor.as_ptr(),
                kind: kind.as_ptr(),
                path: path.as_ref().map_or(ptr::null(), |path| path.as_ptr()),
                index: event.applied.0,
                reason: reason.as_ref().map_or(ptr::null(), |reason| reason.as_ptr()),
            };
            // SAFETY: by the rules of the interface, the function takes an event and the caller's own pointer.
            unsafe { function(&raw const told, context) };
        }
        Ok(())
    })
}
