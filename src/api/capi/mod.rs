//! C interface of the engine. `include/ringway.h` is made from this module, and its comments are the manual of the
//! functions.
//!
//! Every function may be called from any thread. Callbacks run on the thread of the call that gets them, before it
//! returns. A panic never leaves this module: the call returns `RINGWAY_RESULT_PANICKED`.
//!
//! The interface only grows: by functions, by values of enums, and by fields at the end of the structures that the
//! library allocates. A release with any of these raises [`RINGWAY_INTERFACE`].
//!
//! # Safety
//! A pointer that a caller passes is null, or points to a value that the comment of the function allows. A text ends
//! with a zero byte. A handle is valid from the call that made it to the one that frees it.

// The safety rules are the same for all functions, and stand above.
#![expect(clippy::missing_safety_doc, reason = "the rules of the module hold for every function")]

mod change;
mod events;
mod object;
mod open;
mod pointers;
mod read;
mod tls;
mod version;

use std::any::Any;
use std::cell::RefCell;
use std::ffi::{CString, c_char};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

pub use change::*;
pub use events::*;
pub use object::*;
pub use open::*;
pub use read::*;
pub use tls::*;
pub use version::*;

/// Result of a call.
#[repr(C)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RingwayResult {
    /// The call has done what it is for.
    Ok = 0,
    /// There is nothing more: no further segment, or no event within the time.
    End = 1,
    /// An argument is not valid.
    Invalid = 2,
    /// The request was refused, and would be refused again.
    Refused = 3,
    /// The request failed for a passing reason. It is safe to repeat it.
    Retry = 4,
    /// There is no such segment.
    NotFound = 5,
    /// The node has stopped.
    Stopped = 6,
    /// The call failed for another reason.
    Failed = 7,
    /// Ringway has a fault. The call may have done a part of its work.
    Panicked = 8,
    /// The shard is not open on this node. The reason says why, and names its holders.
    Elsewhere = 9,
    /// The change is committed, but fewer nodes than requested store its content yet. The nodes go on copying it.
    NotReached = 10,
    /// The condition of a put does not hold, and nothing was changed. Since interface 3.
    ConditionFailed = 11,
    /// The put may or may not have happened. A get tells. Since interface 3.
    Unknown = 12,
}

/// Reason why a call has failed.
struct Fault {
    result: RingwayResult,
    why: String,
}

impl Fault {
    fn new(result: RingwayResult, why: impl fmt::Display) -> Self {
        Self { result, why: why.to_string() }
    }

    fn invalid(why: impl fmt::Display) -> Self {
        Self::new(RingwayResult::Invalid, why)
    }
}

thread_local! {
    static LAST_ERROR: RefCell<CString> = RefCell::default();
}

/// Returns a text without zero bytes for C.
fn c_text(text: &str) -> CString {
    CString::new(text.replace('\0', "\u{fffd}")).unwrap_or_default()
}

/// Runs the work of a call, and keeps the reason of a failure for `ringway_last_error`.
fn call(work: impl FnOnce() -> Result<(), Fault>) -> RingwayResult {
    let fault = match catch_unwind(AssertUnwindSafe(work)) {
        Ok(Ok(())) => return RingwayResult::Ok,
        Ok(Err(fault)) => fault,
        Err(panic) => Fault::new(RingwayResult::Panicked, text_of(panic.as_ref())),
    };
    // exit(3) destroys the thread's variables before it runs the program's handlers, which may still make calls.
    let _thread_ends = LAST_ERROR.try_with(|last| last.replace(c_text(&fault.why)));
    fault.result
}

fn text_of(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic").to_owned()
}

/// Returns the reason of the last result on this thread that was not `RINGWAY_RESULT_OK`. The text is valid until the
/// next such result there.
#[unsafe(no_mangle)]
pub extern "C" fn ringway_last_error() -> *const c_char {
    LAST_ERROR
        .try_with(|last| last.borrow().as_ptr())
        .unwrap_or(c"the thread ends, and keeps no reason".as_ptr())
}
