//! Other cores of a node or of a pull, as seen by the core that asks them for help. Each is reserved for one segment at
//! a time.

use std::cell::Cell;
use std::fmt;
use std::pin::pin;
use std::rc::Rc;

use futures_util::future::select;

use crate::base::ids::Nanos;
use crate::base::limits::LEND_CORES_MAX;
use crate::uring::{Core, Notify, sleep_until};

use super::helper::HelpRequest;

/// Other cores, and the callback that asks one of them for help.
pub struct Helpers {
    ask: Box<dyn Fn(u32, Box<HelpRequest>)>,
    others: Vec<Other>,
    changed: Notify,
}

#[derive(Default)]
struct Other {
    is_hired: Cell<bool>,
    /// Time until which the core is not asked, because it has declined or failed.
    rests_until: Cell<Nanos>,
}

/// Core that is reserved for one segment. Dropping this value frees the core for another segment.
pub(super) struct ReservedCore {
    helpers: Rc<Helpers>,
    place: usize,
}

impl Helpers {
    /// Creates the state of `count` other cores, at most `LEND_CORES_MAX`. `ask` passes a loan to one of them, or drops
    /// it.
    #[must_use]
    pub fn new(count: u16, ask: impl Fn(u32, Box<HelpRequest>) + 'static) -> Self {
        let others = (0..count.min(LEND_CORES_MAX)).map(|_| Other::default()).collect();
        Self { ask: Box::new(ask), others, changed: Notify::default() }
    }

    /// Reserves up to `most` of the cores that are free now.
    pub(super) fn hire(self: &Rc<Self>, most: usize) -> Vec<ReservedCore> {
        let now = Core::current().now();
        let is_free = |place: &usize| {
            !self.others[*place].is_hired.get() && self.others[*place].rests_until.get() <= now
        };
        let hire = |place: usize| {
            self.others[place].is_hired.set(true);
            ReservedCore { helpers: Rc::clone(self), place }
        };
        (0..self.others.len()).filter(is_free).take(most).map(hire).collect()
    }

    /// Reserves the next core that is free.
    pub(super) async fn next(self: &Rc<Self>) -> ReservedCore {
        loop {
            let changed = self.changed.notified();
            if let Some(hired) = self.hire(1).pop() {
                return hired;
            }
            let idle = self.others.iter().filter(|other| !other.is_hired.get());
            match idle.map(|other| other.rests_until.get()).min() {
                Some(until) => drop(select(changed, pin!(sleep_until(until))).await),
                None => changed.await,
            }
        }
    }
}

impl ReservedCore {
    /// Asks the core to help.
    pub(super) fn lend(&self, loan: HelpRequest) {
        (self.helpers.ask)(u32::try_from(self.place).expect("no more than LEND_CORES_MAX"), Box::new(loan));
    }

    /// Keeps the core from being reserved again for `pause`.
    pub(super) fn rest(&self, pause: Nanos) {
        self.helpers.others[self.place].rests_until.set(Core::current().now().plus(pause));
    }
}

impl Drop for ReservedCore {
    fn drop(&mut self) {
        self.helpers.others[self.place].is_hired.set(false);
        self.helpers.changed.notify();
    }
}

impl fmt::Debug for Helpers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hired = self.others.iter().filter(|other| other.is_hired.get()).count();
        write!(f, "Helpers({hired} of {} cores hired)", self.others.len())
    }
}

impl fmt::Debug for ReservedCore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Hired({} of {:?})", self.place, self.helpers)
    }
}
