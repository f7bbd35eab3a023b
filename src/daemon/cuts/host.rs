//! Surroundings of a keeper on this host, and the loop that polls it.

use std::cell::RefCell;
use std::fs::{self, File, TryLockError};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::{Duration, Instant};

use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};

use crate::base::ids::Nanos;
use crate::base::job::JobSignal;
use crate::daemon::clock::since_epoch;
use crate::daemon::watch::Notifications;
use crate::flows::cuts::{At, Changes, CutControl, Host, LocalDisk, Section, Source, keep};
use crate::flows::directory::path_filter::PathFilter;
use crate::handles::engine::Engine;

/// Interval of the walks that find the changes without a notification, such as writes through a mapping.
const WALK_INTERVAL: Duration = Duration::from_secs(1800);
/// Interval between two polls of a keeper whose directory sends no notifications. Each poll then reads all of it.
const BLIND_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Eventfd that ends the poll(2) in which a keeper waits for its directory.
pub(super) struct Wakeup(OwnedFd);

impl Wakeup {
    pub(super) fn new() -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?)))
    }
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        let _is_raised_already = rustix::io::write(&self.0, &1_u64.to_ne_bytes());
    }
}

/// State that the host shares with the loop.
#[derive(Default)]
struct Waits {
    notifications: Notifications,
    /// Time of the next poll, and whether a change of the directory brings it forward.
    next: Option<(Instant, bool)>,
}

struct LocalHost {
    disk: LocalDisk,
    waits: Rc<RefCell<Waits>>,
    engine_lock: PathBuf,
    started: Instant,
    booted: Option<i128>,
    walked: Instant,
    has_warned: bool,
}

/// Returns the time of the host's start in nanoseconds since 1970.
fn boot_time() -> Option<i128> {
    let uptime = fs::read_to_string("/proc/uptime").ok()?;
    let seconds = uptime.split_whitespace().next()?.parse().ok()?;
    let time = since_epoch().checked_sub(Duration::try_from_secs_f64(seconds).ok()?)?;
    Some(time.as_nanos().cast_signed())
}

/// Runs a keeper until the signal stops it.
pub(super) fn run(
    engine: Engine,
    control: CutControl,
    section: Option<Section>,
    disk: LocalDisk,
    engine_lock: PathBuf,
    wakeup: &Arc<Wakeup>,
    signal: &JobSignal,
) {
    let waits = Rc::new(RefCell::new(Waits::default()));
    let started = Instant::now();
    let host = LocalHost {
        disk,
        waits: Rc::clone(&waits),
        engine_lock,
        started,
        booted: boot_time(),
        walked: started,
        has_warned: false,
    };
    let mut keeper = Box::pin(keep(engine, control, section, host));
    let waker = Waker::from(Arc::clone(wakeup));
    while !signal.is_stopped() && keeper.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
        let mut waits = waits.borrow_mut();
        let (time, on_change) = waits.next.take().unzip();
        let mut left = time.map(|time| time.saturating_duration_since(Instant::now()));
        let mut awaited = vec![PollFd::new(&wakeup.0, PollFlags::IN)];
        if on_change == Some(true) {
            left = left.max(waits.notifications.gap().map(|_| BLIND_POLL_INTERVAL));
            awaited.extend(waits.notifications.queue().map(|queue| PollFd::new(queue, PollFlags::IN)));
        }
        let _interrupted = poll(&mut awaited, left.and_then(|left| Timespec::try_from(left).ok()).as_ref());
        let _not_raised = rustix::io::read(&wakeup.0, &mut [0; 8]);
    }
}

impl Source for LocalHost {
    type Disk = LocalDisk;

    fn disk(&mut self) -> &mut LocalDisk {
        &mut self.disk
    }

    fn watch(&mut self, folder: &str) {
        let notifications = &mut self.waits.borrow_mut().notifications;
        if folder.is_empty() {
            self.walked = Instant::now();
            notifications.begin_walk();
        }
        // The listing reports a folder that cannot be opened.
        if let Ok(opened) = self.disk.open_folder(At::Directory(folder)) {
            notifications.watch(folder, &opened);
        }
        if let Some(why) = notifications.gap().filter(|_| !self.has_warned) {
            tracing::warn!(why, "the whole directory is read every second, and three times for each cut");
            self.has_warned = true;
        }
    }

    fn take_changes(&mut self, filter: &PathFilter) -> Changes {
        let notifications = &mut self.waits.borrow_mut().notifications;
        notifications.end_walk();
        notifications.receive(filter);
        let mut changes = notifications.take_changes();
        changes.is_unknown |= self.walked.elapsed() > WALK_INTERVAL;
        changes
    }
}

impl Host for LocalHost {
    fn has_changes(&mut self, filter: &PathFilter) -> bool {
        let notifications = &mut self.waits.borrow_mut().notifications;
        notifications.receive(filter);
        notifications.is_changed()
    }

    fn is_open(&self, path: &str) -> bool {
        self.waits.borrow().notifications.is_open(path)
    }

    fn has_engine(&mut self) -> bool {
        match File::open(&self.engine_lock) {
            Ok(lock) => matches!(lock.try_lock(), Err(TryLockError::WouldBlock)),
            Err(error) => error.kind() != io::ErrorKind::NotFound,
        }
    }

    fn now(&self) -> Nanos {
        self.started.elapsed().into()
    }

    fn wall(&self) -> i128 {
        since_epoch().as_nanos().cast_signed()
    }

    fn booted(&self) -> Option<i128> {
        self.booted
    }

    fn random(&mut self) -> u64 {
        RandomState::new().hash_one(self.started)
    }

    fn wake_at(&mut self, time: Nanos, on_change: bool) {
        self.waits.borrow_mut().next = Some((self.started + Duration::from_nanos(time.0), on_change));
    }
}
