//! Messages to the service manager: the node is ready, its cores run, it stops. Without `NOTIFY_SOCKET` in the
//! environment, nobody is told.

use std::io;
use std::thread;

use ringway::engine::{Engine, NoAnswer};
use sd_notify::NotifyState;

fn tell(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!("the service manager was not told about the node's state: {error}");
    }
}

/// Tells that the node is open. With `WatchdogSec=` in its unit, the node then tells regularly that every core answers.
/// A core that hangs ends these messages, and systemd starts the node again.
pub(crate) fn started(engine: &Engine) -> io::Result<()> {
    tell(NotifyState::Ready);
    let Some(limit) = sd_notify::watchdog_enabled() else { return Ok(()) };
    let engine = engine.clone();
    let watch = move || {
        loop {
            match engine.status().wait() {
                Ok(_) => tell(NotifyState::Watchdog),
                Err(NoAnswer::Busy) => {}
                Err(NoAnswer::Stopped) => return,
            }
            thread::sleep(limit / 3);
        }
    };
    thread::Builder::new().name("ringway-watchdog".to_owned()).spawn(watch).map(drop)
}

/// Tells that the node stops.
pub(crate) fn stopping() {
    tell(NotifyState::Stopping);
}
