//! Progress bar of a command on a terminal.

use std::io::IsTerminal;

use indicatif::{ProgressBar, ProgressStyle};
use rustix::termios::tcgetwinsize;

/// Number of columns that a bar with all figures needs.
const COLUMNS_WIDE: u16 = 70;

/// Returns a bar that counts bytes. The bar is hidden if `quiet` is set or standard error is not a terminal.
pub(crate) fn bar(quiet: bool) -> ProgressBar {
    if quiet || !std::io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let is_wide = tcgetwinsize(std::io::stderr()).is_ok_and(|size| size.ws_col >= COLUMNS_WIDE);
    let style = match is_wide {
        true => "{msg} {wide_bar} {bytes}/{total_bytes} {binary_bytes_per_sec} {eta}",
        false => "{percent}% {bytes}/{total_bytes} {eta}",
    };
    ProgressBar::new(0).with_style(ProgressStyle::with_template(style).expect("a fixed template"))
}
