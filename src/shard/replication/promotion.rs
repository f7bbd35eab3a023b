//! Tells the leader whether a learner has all files that any voter has. A file that no voter has keeps every node's
//! installed watermark below it, so the watermark alone would never give the learner its vote.

use futures_util::future::join_all;

use super::state::Comparison;
use crate::broken::{self, Broken};
use crate::cluster::Has;
use crate::ids::{Incarnation, LogIndex, Nanos, NodeId};
use crate::raft::MemberState;
use crate::shard::context::Shard;
use crate::shard::copies::HoldingQuestion;
use crate::uring::{Core, Priority};

/// Shortest pause between two comparisons of one learner.
const PAUSE_MIN: Nanos = Nanos::from_millis(250);
/// Longest pause between them.
const PAUSE_MAX: Nanos = Nanos::from_secs(2);
/// Length of the pause, as a multiple of the comparison's time. Each comparison walks the manifest on every voter.
const PAUSE_FACTOR: u64 = 10;

impl Shard {
    /// Returns whether a learner has every file up to a log index that any voter has. The caller asks repeatedly: the
    /// nodes are compared in the background, and a later call gets the result.
    #[must_use]
    pub fn has_all_of_voters(&self, node: NodeId, life: Incarnation, index: LogIndex) -> bool {
        let Some(installed) = self.installed_by(node, life) else { return false };
        if installed >= index || broken::is(Broken::LostFileAwaited) {
            return installed >= index;
        }
        // This node is a voter. The learner needs at least the files before the first one that this node lacks.
        if self.first_denied().is_none_or(|first| first > index || installed.0 + 1 < first.0) {
            return false;
        }
        let (now, mut learners) = (Core::current().now(), self.0.replication.learners.borrow_mut());
        let members = self.0.members();
        learners
            .retain(|known, last| members.contains(known) && (*known != node || last.of == (life, index)));
        let last =
            learners.entry(node).or_insert(Comparison { of: (life, index), has_all: false, next: Some(now) });
        if last.next.take_if(|next| *next <= now).is_some() {
            let shard = self.clone();
            self.0.spawn(Priority::Bulk, async move {
                let has_all = Box::pin(shard.compare_with_voters(node, life, index)).await;
                let mut learners = shard.0.replication.learners.borrow_mut();
                if let Some(last) = learners.get_mut(&node).filter(|last| last.of == (life, index)) {
                    let end = Core::current().now();
                    let pause = Nanos(end.since(now).0 * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
                    (last.has_all, last.next) = (has_all, Some(end.plus(pause)));
                }
            });
        }
        last.has_all
    }

    /// Returns the index of the first segment that is stuck here, or that a source has denied. The vote does not wait
    /// until such a segment counts as lost.
    fn first_denied(&self) -> Option<LogIndex> {
        let stuck = self.0.replication.stuck.borrow().reasons.keys().next().copied();
        let denied = self.0.replication.driver.get().and_then(|driver| {
            driver.with_plan(|plan| {
                plan.troubles()
                    .filter(|trouble| !trouble.denied.is_empty())
                    .map(|trouble| trouble.want.id)
                    .min()
            })
        });
        stuck.into_iter().chain(denied).min().map(|id| id.index)
    }

    async fn compare_with_voters(&self, node: NodeId, life: Incarnation, index: LogIndex) -> bool {
        let is_learner = |one: &MemberState| (one.node, one.member.incarnation) == (node, life);
        let mut members = self.group().members();
        members.retain(|one| one.voter || is_learner(one));
        let question = HoldingQuestion { index: Some(index), ..HoldingQuestion::default() };
        let answers =
            join_all(members.iter().map(|one| self.holding_of(one.node, &one.member, &question))).await;
        let (mut learner, mut voters) = (None, Vec::new());
        for (one, answer) in members.iter().zip(answers) {
            let holding = answer.map(|answer| answer.holding);
            if is_learner(one) { learner = holding } else { voters.extend(holding) }
        }
        let Some(learner) = learner.filter(|_| voters.len() * 2 >= members.len()) else { return false };
        let mut has_all = true;
        let mut compare = |entry: &crate::manifest::Entry| {
            has_all &=
                learner.has(entry.id) == Has::Good || voters.iter().all(|one| one.has(entry.id) != Has::Good);
        };
        self.0.each_entry(index, &mut compare).await;
        has_all
    }
}
