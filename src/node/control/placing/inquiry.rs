//! Question about a copy that is asked again and again in the background, and the problems that its verdict causes.

use std::cell::Cell;
use std::rc::Rc;

use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::base::problems::{Action, Advice, Problem, ProblemKind, ProblemReporter, Problems, advice};
use crate::shard::{CopyVerdict, Obstacle};
use crate::uring::{Core, Priority};

/// Shortest pause between two questions.
const PAUSE: Nanos = Nanos::from_millis(200);
/// Longest such pause. Up to here it is as long as the last question took.
const PAUSE_MAX: Nanos = Nanos::from_secs(10);
/// Age above which a verdict is not used.
const STALE: Nanos = Nanos::from_secs(10);

/// Repeated question about one node's copy of one shard. Its problems end when it is dropped.
pub(crate) struct Inquiry {
    about: (ShardId, NodeId),
    phase: Phase,
    problems: ProblemReporter,
}

enum Phase {
    /// The next question is due at this time.
    Rests(Nanos),
    /// A question has begun at this time. The cell gets the verdict and its time.
    Asks(Nanos, Rc<Cell<Option<(CopyVerdict, Nanos)>>>),
}

impl Inquiry {
    pub(crate) fn new(problems: &Problems, shard: ShardId, node: NodeId) -> Self {
        Self { about: (shard, node), phase: Phase::Rests(Nanos(0)), problems: problems.reporter() }
    }

    /// Returns a new verdict, if one has come. Begins the next question if it is due.
    pub(crate) fn poll<F>(&mut self, ask: impl FnOnce() -> F) -> Option<CopyVerdict>
    where
        F: Future<Output = CopyVerdict> + 'static,
    {
        let now = Core::current().now();
        match &self.phase {
            Phase::Rests(until) if now < *until => None,
            Phase::Rests(_) => {
                let cell = Rc::new(Cell::new(None));
                let asking = Box::pin(ask());
                self.phase = Phase::Asks(now, Rc::clone(&cell));
                drop(Core::current().spawn(Priority::Urgent, async move {
                    let verdict = asking.await;
                    cell.set(Some((verdict, Core::current().now())));
                }));
                None
            }
            Phase::Asks(begun, cell) => {
                let (verdict, at) = cell.take()?;
                self.phase = Phase::Rests(at.plus(at.since(*begun).clamp(PAUSE, PAUSE_MAX)));
                self.report(&verdict);
                (now.since(at) < STALE).then_some(verdict)
            }
        }
    }

    /// Reports that the copy is kept for a reason that needs no question.
    pub(crate) fn keeps(&self, why: &str, remedy: &str) {
        self.problems.set([self.problem(why, remedy)]);
    }

    /// Reports that the copy is kept for readers that have these paths pinned.
    pub(crate) fn keeps_pinned(&self, paths: &[String]) {
        let remedy = "let the program drop its `PinnedSegment`, or restart the node";
        self.problems.set(
            paths.iter().map(|path| self.problem("a reader has pinned this file", remedy).at_path(path)),
        );
    }

    fn report(&self, verdict: &CopyVerdict) {
        let fetches = "the other holders fetch it; if that does not end, see their problems";
        let short = verdict.short.named.iter().map(|(path, good)| {
            self.problem(&format!("this file has too few good copies elsewhere: {good}"), fetches)
                .at_path(path)
        });
        let growing = verdict.growing.named.iter().map(|(path, _)| {
            let remedy = advice!("the leader copies them; or run {}", Action::AcceptTailLoss);
            self.problem("the other holders lack bytes of this growing file", remedy).at_path(path)
        });
        let obstacle = verdict.obstacle.iter().map(|obstacle| {
            let remedy = match obstacle {
                Obstacle::Verifying(_) => "wait; the limit on the rate of scrubs applies",
                Obstacle::NoLeader | Obstacle::NoMajority(_) | Obstacle::Silent | Obstacle::Busy => {
                    "start the shard's holders; the node asks again by itself"
                }
            };
            self.problem(&obstacle.to_string(), remedy)
        });
        let unnamed = verdict.short.unnamed() + verdict.growing.unnamed();
        let rest = (unnamed > 0).then(|| Problem { count: unnamed, ..self.problem("more files", fetches) });
        self.problems.set(obstacle.chain(growing).chain(short).chain(rest));
    }

    fn problem(&self, why: &str, remedy: impl Into<Advice>) -> Problem {
        let (shard, node) = self.about;
        Problem::advising(ProblemKind::CopyKept, format!("the node keeps its copy: {why}"), remedy)
            .in_shard(shard)
            .of_node(node)
    }
}
