//! Lets the leader tell the log for how long the shard has run, and which versions go.

use std::rc::Rc;

use super::state::Buckets;
use super::surplus::{Surplus, surplus, yielding};
use crate::base::ids::{LogIndex, Nanos};
use crate::base::limits::PROPOSE_TIMEOUT;
use crate::base::problems::{Action, Problem, ProblemKind, advice};
use crate::state::manifest::{Ages, State, TICK_GAP_MAX};
use crate::uring::{Core, timeout};

/// Longest time between two ticks, and that while there are versions. A stop may lose so much of their ages.
const IDLE_INTERVAL: Nanos = Nanos::from_secs(3600);
const INTERVAL: Nanos = Nanos::from_secs(300);
/// Shortest pause between two looks for a surplus.
const PAUSE: Nanos = Nanos::from_millis(50);
/// Lead of the clock over the running time from which a start has lost some of that.
const LOST_MIN: Nanos = Nanos::from_secs(2);
/// Age below which the loss of a version is a problem, and the time for which that is shown.
const YOUNG: Nanos = Nanos::from_secs(3600);
const SHOWN: Nanos = Nanos::from_secs(600);
/// Time for which a refused put makes its bucket a problem.
const REFUSAL_SHOWN: Nanos = Nanos::from_secs(60);
/// Most buckets with a problem of their own.
const NAMED_MAX: usize = 16;

const _: () = assert!(IDLE_INTERVAL.0 < TICK_GAP_MAX.0);

/// Tick that is due.
struct Tick {
    after: LogIndex,
    ran: Nanos,
    surplus: Surplus,
}

impl Buckets {
    pub(super) async fn tick_forever(self: Rc<Self>) {
        let replica = &self.replica;
        let mut shortened = None::<(Nanos, Rc<str>)>;
        while !replica.stops_within(PAUSE).await {
            let budgeted = self.budgeted.notified();
            let leads = replica.group().leader() == Some(replica.node) && replica.has_new_formats();
            let tick = leads.then(|| self.due_tick(&replica.manifest())).flatten();
            let mut has_more = false;
            if let Some(Tick { after, ran, surplus }) = tick {
                let ran_then = replica.manifest().last_tick().1.plus(ran);
                let entries = replica.manifest().len();
                let until = Core::current().now().plus(PROPOSE_TIMEOUT);
                if self.proposals.tick(after, ran, surplus.forget, until).await.is_ok() {
                    let young = surplus.youngest.filter(|(removed, _)| ran_then.since(*removed) < YOUNG);
                    shortened = young.map(|(_, bucket)| (Core::current().now(), bucket)).or(shortened);
                    has_more = replica.manifest().len() < entries;
                }
            }
            shortened.take_if(|(at, _)| Core::current().now().since(*at) >= SHOWN);
            let mut problems = self.firm_problems(&replica.manifest(), leads);
            problems.extend(shortened.as_ref().map(|(_, bucket)| shortened_problem(bucket)));
            self.problems.set(problems.into_iter().map(|problem| problem.in_shard(replica.id)));
            if !has_more {
                // Each review ends this wait.
                let _either = timeout(INTERVAL, budgeted).await;
            }
        }
    }

    fn due_tick(&self, state: &State) -> Option<Tick> {
        let (last, ran_before) = state.last_tick();
        let is_switched = state.switched().is_some();
        let ran = if is_switched { Core::current().now().since(self.ticked.get().1) } else { Nanos(0) };
        let ran_then = ran_before.plus(ran.min(TICK_GAP_MAX));
        let now = self.replica.agreed_time();
        let table = self.table.borrow();
        self.yielding.set(yielding(state, &table));
        let surplus =
            surplus(state, &table, self.agreed_budget(), now.map(|now| Ages { now, ran: ran_then }));
        // A new version takes its running time from the clock's lead over the last tick, and stays that much longer.
        let lacks_time = now.is_some_and(|now| {
            self.may_lack_time.take() && Nanos(now.0.saturating_sub(last.time)) > ran.plus(LOST_MIN)
        });
        let is_due = !is_switched
            || lacks_time
            || !surplus.forget.is_empty()
            || ran >= if table.pasts.is_empty() { IDLE_INTERVAL } else { INTERVAL }
            || state.first_hold_ends().is_some_and(|ends| ends <= ran_then);
        is_due.then_some(Tick { after: LogIndex(last.index), ran, surplus })
    }

    /// Returns the problems of the buckets whose past may not give way, the worst first. A follower tells only of its
    /// own refusals.
    fn firm_problems(&self, state: &State, leads: bool) -> Vec<Problem> {
        let table = self.table.borrow();
        let refusals = self.refusals.borrow();
        let problem = |bucket: &Rc<str>| {
            let refusal =
                refusals.get(bucket).filter(|(_, at)| Core::current().now().since(*at) < REFUSAL_SHOWN);
            let is_judged = (leads || refusal.is_some()) && table.sizes.contains_key(&**bucket);
            let past = is_judged.then(|| self.firm_past(state, bucket))??;
            past.problem(bucket, refusal.map(|(limit, _)| *limit))
        };
        let mut problems = Vec::from_iter(table.pasts.keys().filter_map(problem));
        problems.sort_by_key(|problem| std::cmp::Reverse(problem.severity));
        problems.truncate(NAMED_MAX);
        problems
    }
}

fn shortened_problem(bucket: &str) -> Problem {
    let what = format!(
        "the bucket {bucket} has lost versions of the last hour, because its nodes have no room for them"
    );
    let remedy = advice!(
        "add space, raise the limits under [trash], or promise the bucket a time with {}",
        Action::SetKeep(bucket)
    );
    Problem::advising(ProblemKind::PastShortened, what, remedy)
}
