//! Arguments of `ringway run` and `ringway cuts`.

use std::ffi::OsString;

use clap::{Args, Subcommand};

use super::args_health::WatchedShard;
use crate::daemon::units::Unit;

/// `ringway run`.
#[derive(Args, Debug)]
#[command(mut_arg("timeout", |timeout| timeout.help("Seconds to wait for the last cut")))]
pub(crate) struct Run {
    #[command(flatten)]
    pub(crate) of: WatchedShard,
    /// Seconds between SIGTERM and SIGKILL when the engine has to stop.
    /// Also with a unit, as in 10m.
    #[arg(long, value_name = "SECONDS", default_value_t = 10)]
    #[arg(value_parser = Unit::Seconds.flag(0..=3600_u32))]
    pub(crate) stop_timeout: u32,
    /// Engine with its arguments. It has to stay in the foreground.
    #[arg(last = true, required = true)]
    pub(crate) command: Vec<OsString>,
}

/// `ringway cuts`.
#[derive(Subcommand, Debug)]
pub(crate) enum CutsCommand {
    /// Wait until a majority has everything that the engine has committed. Ask the engine's node.
    Wait(WatchedShard),
}
