//! Tells the leader whether a learner has all files that any voter has. A file that no voter has keeps every node's
//! installed watermark below it, so the watermark alone would never give the learner its vote.

use std::rc::Rc;

use futures_util::future::join_all;

use super::holdings::HoldingQuestion;
use super::state::{Comparison, Copies};
use crate::base::broken::{self, Broken};
use crate::base::ids::{Incarnation, LogIndex, Nanos, NodeId};
use crate::raft::MemberState;
use crate::state::cluster::Has;
use crate::uring::{Core, Priority};

/// Shortest pause between two comparisons of one learner.
const PAUSE_MIN: Nanos = Nanos::from_millis(250);
/// Longest pause between them.
const PAUSE_MAX: Nanos = Nanos::from_secs(2);
/// Length of the pause, as a multiple of the comparison's time. Each comparison walks the manifest on every voter.
const PAUSE_FACTOR: u64 = 10;

impl Copies {
    /// Returns whether a learner has every file up to a log index that any voter has. The caller asks repeatedly: the
    /// nodes are compared in the background, and a later call gets the result.
    #[must_use]
    pub fn has_all_of_voters(self: &Rc<Self>, node: NodeId, life: Incarnation, index: LogIndex) -> bool {
        let Some(installed) = self.replication.installed_by(node, life) else { return false };
        if installed >= index || broken::is(Broken::LostFileAwaited) {
            return installed >= index;
        }
        // This node is a voter. The learner needs at least the files before the first one that this node lacks.
        if self.replication.first_denied().is_none_or(|first| first > index || installed.0 + 1 < first.0) {
            return false;
        }
        let now = Core::current().now();
        let mut learners = self.learners.borrow_mut();
        let members = self.replica.members();
        learners
            .retain(|known, last| members.contains(known) && (*known != node || last.of == (life, index)));
        let last =
            learners.entry(node).or_insert(Comparison { of: (life, index), has_all: false, next: Some(now) });
        if last.next.take_if(|next| *next <= now).is_some() {
            let this = Rc::clone(self);
            self.replica.spawn(Priority::Bulk, async move {
                let has_all = Box::pin(this.compare_with_voters(node, life, index)).await;
                let mut learners = this.learners.borrow_mut();
                if let Some(last) = learners.get_mut(&node).filter(|last| last.of == (life, index)) {
                    let end = Core::current().now();
                    let pause = Nanos(end.since(now).0 * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
                    (last.has_all, last.next) = (has_all, Some(end.plus(pause)));
                }
            });
        }
        last.has_all
    }

    async fn compare_with_voters(&self, node: NodeId, life: Incarnation, index: LogIndex) -> bool {
        let is_learner = |one: &MemberState| (one.node, one.member.incarnation) == (node, life);
        let mut members = self.replica.group().members();
        members.retain(|one| one.voter || is_learner(one));
        let question = HoldingQuestion { index: Some(index), ..HoldingQuestion::default() };
        let answers =
            join_all(members.iter().map(|one| self.holding_of(one.node, &one.member, &question))).await;
        let mut learner = None;
        let mut voters = Vec::new();
        for (one, answer) in members.iter().zip(answers) {
            let holding = answer.map(|answer| answer.holding);
            if is_learner(one) { learner = holding } else { voters.extend(holding) }
        }
        let Some(learner) = learner.filter(|_| voters.len() * 2 >= members.len()) else { return false };
        let mut has_all = true;
        let mut compare = |entry: &crate::state::manifest::Entry| {
            has_all &=
                learner.has(entry.id) == Has::Good || voters.iter().all(|one| one.has(entry.id) != Has::Good);
        };
        self.replica.each_entry(index, &mut compare).await;
        has_all
    }
}
