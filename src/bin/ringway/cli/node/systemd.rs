//! Messages to the service manager: the node is ready, its cores run, it stops. Without `NOTIFY_SOCKET` in the
//! environment, no message is sent.
//!
//! A process may close its node and open it again. systemd sees one start and one stop all the same.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{io, thread};

use parking_lot::{Mutex, MutexGuard};
use ringway::Engine;
use sd_notify::NotifyState;

/// Tells why the node is not open. `systemctl status` shows the line.
pub(super) fn waiting(why: &str) {
    tell(NotifyState::Status(why));
}

/// Tells that the node is open. With `WatchdogSec=` in its unit, the node then tells regularly that every core answers.
/// A core that hangs ends these messages, and systemd starts the node again.
pub(super) fn opened(engine: &Engine) -> io::Result<()> {
    static HAS_STARTED: AtomicBool = AtomicBool::new(false);
    *open_node() = Some(engine.clone());
    tell(NotifyState::Status(""));
    if HAS_STARTED.swap(true, Ordering::Relaxed) {
        return Ok(());
    }
    tell(NotifyState::Ready);
    let Some(limit) = sd_notify::watchdog_enabled() else { return Ok(()) };
    let watch = move || {
        loop {
            let engine = open_node().clone();
            if engine.is_none_or(|engine| engine.status().wait().is_ok()) {
                tell(NotifyState::Watchdog);
            }
            thread::sleep(limit / 3);
        }
    };
    thread::Builder::new().name("ringway-watchdog".to_owned()).spawn(watch).map(drop)
}

/// Feeds the watchdog until the node is open again, which may take as long as a start.
pub(super) fn closed() {
    *open_node() = None;
}

/// Tells that the process ends. No message takes this back: systemd kills the process after `TimeoutStopSec=`.
pub(super) fn stopping() {
    tell(NotifyState::Stopping);
}

/// Tells that the stop makes progress for this time. The rest of the stop gets the default of `TimeoutStopSec=`.
pub(super) fn goes_on(time: Duration) {
    let micros = (time + Duration::from_secs(90)).as_micros();
    tell(NotifyState::ExtendTimeoutUsec(u32::try_from(micros).unwrap_or(u32::MAX)));
}

fn open_node() -> MutexGuard<'static, Option<Engine>> {
    static NODE: Mutex<Option<Engine>> = Mutex::new(None);
    NODE.lock()
}

fn tell(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!("the service manager was not told about the node's state: {error}");
    }
}
