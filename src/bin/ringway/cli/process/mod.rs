//! Surroundings of every command: output, log, signals, limits and exit codes.

pub(super) mod confirm;
pub(super) mod exit;
pub(super) mod limit;
pub(super) mod log;
mod log_queue;
pub(super) mod moment;
pub(super) mod output;
pub(super) mod progress_bar;
pub(super) mod stop;
