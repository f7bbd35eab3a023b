//! Runtime for openraft on a core's executor: tasks, time, random numbers and single-threaded channels.
//!
//! openraft calls its runtime through functions without `self`. They act on the core that is currently running, so one
//! thread can drive or simulate many nodes. This module reads time and random numbers only from that core's ring.

mod channel;
mod clock;
mod mutex;
mod tasks;
mod watch;

pub(super) use clock::nanos;
pub(super) use tasks::CoreRuntime;
