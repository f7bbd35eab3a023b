//! Planned stops and crash loops of the engine, as a node and `ringway run` go through them.

use ringway::admin::duties::DutyError;
use ringway::internal::cuts::{CutAnswer, CutControl, CutRequest};
use ringway::{Engine, Nanos, Reply};

use crate::nodes::host::poll;
use crate::nodes::{millis, secs};
use crate::simulator::Rng;

/// Time of a crash loop. The leader takes the lease from a node without a runner after ten seconds.
const LOOP_TIME: Nanos = secs(12);

/// Stage of a node whose engine does not simply work.
pub(super) enum Stop {
    /// The engine fails again and again until this time.
    Failing(Nanos),
    /// The engine is asked to end.
    Ending,
    /// The node waits for the last cut.
    Waiting(Reply<CutAnswer>),
    /// The node hands the lease to a standby.
    GivingWay(Reply<(), DutyError>),
}

/// Schedule of the stops. Its numbers are its own, so that the other seeds keep their runs.
pub(super) struct Stops {
    rng: Option<Rng>,
    next: Option<Nanos>,
    /// Number of planned stops that had their last cut.
    pub(super) completed: usize,
}

impl Stop {
    pub(super) fn is_planned(&self) -> bool {
        !matches!(self, Self::Failing(_))
    }
}

impl Stops {
    pub(super) fn new(seed: u64) -> Self {
        Self { rng: (seed % 3 == 1).then(|| Rng::new(seed ^ 0x570b)), next: None, completed: 0 }
    }

    /// Returns the next stage of a node. Without a time, the engines are left in peace.
    pub(super) fn step(
        &mut self,
        stop: Option<Stop>,
        engine: &Engine,
        control: &CutControl,
        has_engine: bool,
        now: Option<Nanos>,
    ) -> Option<Stop> {
        let next = now.and_then(|now| match stop {
            None => has_engine.then(|| self.begin(now)).flatten(),
            Some(Stop::Failing(until)) => (now < until).then_some(Stop::Failing(until)),
            Some(Stop::Ending) if has_engine => Some(Stop::Ending),
            Some(Stop::Ending) => Some(Stop::Waiting(control.ask(CutRequest::Wait))),
            Some(Stop::Waiting(mut reply)) => match poll(&mut reply) {
                None => Some(Stop::Waiting(reply)),
                Some(Ok(Ok(_))) => {
                    self.completed += 1;
                    Some(Stop::GivingWay(control.give_way(engine, secs(5))))
                }
                Some(_) => None,
            },
            Some(Stop::GivingWay(mut reply)) => poll(&mut reply).is_none().then_some(Stop::GivingWay(reply)),
        });
        // A node that stops withdraws its offer for good. This one goes on afterwards.
        control.set_failing(next.is_some());
        next
    }

    fn begin(&mut self, now: Nanos) -> Option<Stop> {
        let rng = self.rng.as_mut()?;
        let due = *self.next.get_or_insert_with(|| now.plus(millis(rng.below(4000))));
        self.next.take_if(|_| now >= due)?;
        Some(if rng.below(4) == 0 { Stop::Failing(now.plus(LOOP_TIME)) } else { Stop::Ending })
    }
}
