//! Keeps the bytes of growing files while the voters of the shard's group change.
//!
//! An append counts as durable once some of the voters have it. If these left one after the other, a later writer could
//! ask only voters that lack it. So the group's leader first makes the future voters the aim, and waits until every
//! listed file has moved there. For an unlisted file it waits until the future voters have enough copies. Only its
//! adoption makes those, so the change may wait until an operator accepts the loss.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use futures_util::future::join_all;

use super::state::{Tails, WaitingChange};
use super::survey::{ANSWER, Copies, Survey, ask};
use crate::base::broken::{self, Broken};
use crate::base::ids::{Nanos, NodeId};
use crate::base::limits::{PATH_BYTES_MAX, TAILS_MAX};
use crate::base::log_target;
use crate::base::problems::{Action, Problem, ProblemKind, advice};
use crate::base::wire::TailStep;
use crate::raft::VotersGuard;
use crate::shard::types::tail::TailError;
use crate::state::growing_rules::{Reach, Spread};
use crate::state::manifest::{GrowingFile, Voters};
use crate::uring::{Core, Priority, sleep, timeout};

/// Time after which a change that the leader no longer asks for is forgotten.
pub(super) const FORGOTTEN: Nanos = Nanos::from_secs(5);
/// Time for which one question of the leader waits for the files to move.
const MOVED_WITHIN: Nanos = Nanos::from_secs(1);
/// Time for which an accepted loss counts. A later change of the voters needs the operator's word again.
const ACCEPTED_FOR: Nanos = Nanos::from_secs(600);

/// Answers of the present and the future voters.
struct Asked<'a> {
    survey: Survey,
    present: BTreeSet<NodeId>,
    unknown: BTreeSet<NodeId>,
    future: &'a BTreeSet<NodeId>,
}

impl Tails {
    /// Accepts that changes of the voters lose the bytes of these growing files, for ten minutes or until a file is
    /// opened again. The other members are told too. Returns the paths that some member has.
    pub async fn accept_loss(&self, paths: &[String]) -> Vec<String> {
        if paths.is_empty() {
            return Vec::new();
        }
        let members: BTreeSet<NodeId> =
            self.replica.members().into_iter().chain([self.replica.node]).collect();
        let survey = self.survey(&members).await;
        let known = paths
            .iter()
            .filter(|path| survey.files.contains_key(*path))
            .map(|path| (path, survey.epoch_of(path)));
        let accepted: Vec<_> = known.filter(|(path, epoch)| self.note_accepted_loss(path, *epoch)).collect();
        let tell = async |node: NodeId| {
            let mut stream = self.tail_stream(node).await?;
            for (path, epoch) in &accepted {
                timeout(ANSWER, ask(&mut stream, TailStep::AcceptLoss, *epoch, path)).await.ok()??;
            }
            Some(())
        };
        let others = members.iter().filter(|node| **node != self.replica.node);
        join_all(others.map(|node| timeout(FORGOTTEN, tell(*node)))).await;
        accepted.iter().map(|(path, _)| (*path).clone()).collect()
    }

    /// Returns the growing files without a writer that a change of the voters to `future` would put at risk, except
    /// those whose loss is accepted. Returns `None` if no majority of the present voters answers.
    ///
    /// A listed file also counts while a future voter lacks bytes of a voter that goes, as a segment does. The leader
    /// completes it meanwhile. An engine's file does not, because its replicas may never be level. `running` are the
    /// nodes that have just answered another question. If one of them does not list its files, it is waited for.
    pub async fn at_risk(
        &self,
        future: &BTreeSet<NodeId>,
        running: &BTreeSet<NodeId>,
    ) -> Option<Vec<String>> {
        let asked = self.ask_voters(future).await?;
        let at_risk = asked.survey.files.iter().filter(|(path, copies)| {
            let survey = &asked.survey;
            let file = self.entry_at(path);
            let is_safe = match &file {
                Some(file) => !matches!(survey.furthest_of(file), Err(TailError::NoQuorum { .. })),
                None => asked.spread(copies).is_safe(),
            };
            let going = asked.present.difference(future).map(|node| survey.reach(path, *node)).max();
            let lacks =
                |node: &NodeId| going.is_some_and(|reach| reach.1 > 0 && survey.reach(path, *node) < reach);
            let is_unheard = !(&(&asked.present - future) & running).is_subset(&survey.members());
            let is_lacked = is_unheard || future.intersection(running).any(lacks);
            let is_behind = file.is_some() && !copies.has_engine && is_lacked;
            (is_behind || (!survey.has_writer(path, file.as_deref()) && !is_safe))
                && !self.is_loss_accepted(path, survey.epoch_of(path))
        });
        Some(at_risk.map(|(path, _)| path.clone()).collect())
    }

    /// Returns the growing files of which this node has durable bytes that none of the remaining nodes has, except
    /// those whose loss is accepted. A node that does not answer has nothing. While this node cannot read some
    /// records, returns their places.
    pub async fn only_here(&self, remaining: &BTreeSet<NodeId>) -> Vec<String> {
        let unread = self.unread();
        if self.is_empty() || !unread.is_empty() {
            return unread;
        }
        // This node is asked first, so that the others are not behind merely because a writer goes on.
        let here = self.survey(&BTreeSet::from([self.replica.node])).await;
        let others = remaining.iter().copied().filter(|node| *node != self.replica.node).collect();
        let there = self.survey(&others).await;
        let only_here = here.files.iter().filter(|(path, copies)| {
            let own = copies.reach[&self.replica.node];
            let furthest = there.files.get(*path).and_then(|copies| copies.reach.values().max());
            own.1 > 0
                && furthest.is_none_or(|reach| *reach < own)
                && !self.is_loss_accepted(path, own.0.epoch)
        });
        only_here.map(|(path, _)| path.clone()).collect()
    }

    /// Returns the growing files to which an engine on a node appends.
    pub(crate) async fn written_on(&self, node: NodeId) -> Vec<String> {
        if self.replica.manifest().all_growing().next().is_none() {
            return Vec::new();
        }
        let files = self.survey(&BTreeSet::from([node])).await.files;
        files.into_iter().filter(|(_, copies)| copies.has_engine).map(|(path, _)| path).collect()
    }

    /// Returns those of the learners that have to stay members, because growing files still count on their copies. A
    /// promotion that was called off leaves such files. They are moved back to the voters meanwhile.
    pub(crate) async fn needed_learners(self: &Rc<Self>, mut learners: BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let machine = self.replica.group().machine();
        learners.retain(|learner| {
            let state = machine.borrow();
            state
                .all_growing()
                .flat_map(|file| &file.voters)
                .chain(state.aim())
                .any(|(node, _)| node == learner)
        });
        let voters = self.replica.group().voters().into_keys().collect();
        let is_moot = learners.is_empty() || broken::is(Broken::TailLearnerDropped);
        if is_moot || self.has_tails_on(&voters).await { BTreeSet::new() } else { learners }
    }

    /// Returns whether this node has a copy at this path whose file has or had an entry in the manifest.
    #[must_use]
    pub fn has_listed_copy(&self, path: &str) -> bool {
        self.get(path).is_some_and(|tail| tail.id().is_some())
    }

    /// Returns the guard that the shard's group asks before it changes its voters.
    pub(crate) fn guard_of_voters(self: &Rc<Self>) -> VotersGuard {
        let this = Rc::downgrade(self);
        Box::new(move |future| {
            let this = this.clone();
            Box::pin(async move {
                match this.upgrade() {
                    Some(this) => this.has_tails_on(&future).await,
                    None => false,
                }
            })
        })
    }

    /// Notes that the bytes of a file may be lost, up to those of this epoch. Returns false if there is no room.
    pub(super) fn note_accepted_loss(&self, path: &str, epoch: u64) -> bool {
        let accepted = &mut self.changes.borrow_mut().accepted;
        let now = Core::current().now();
        if accepted.len() >= TAILS_MAX {
            accepted.retain(|known, (_, at)| known != path && now.since(*at) < ACCEPTED_FOR);
        }
        let has_room = accepted.len() < TAILS_MAX && path.len() <= PATH_BYTES_MAX;
        if has_room {
            accepted.insert(path.to_owned(), (epoch, now));
            self.get(path).iter().for_each(|tail| tail.gap.clear());
            self.wake();
        }
        has_room
    }

    /// Returns whether the future voters have enough copies of all growing files. The other files are problems.
    async fn has_tails_on(self: &Rc<Self>, future: &BTreeSet<NodeId>) -> bool {
        if broken::is(Broken::TailVotersUnasked) {
            return true;
        }
        let Some(asked) = self.ask_voters(future).await else { return false };
        let before = self.changes.borrow_mut().waiting.remove(future);
        let mut targets = BTreeMap::new();
        let mut problems = Vec::new();
        let mut lost = Vec::new();
        let is_unlisted = |(path, _): &(&String, &Copies)| self.entry_at(path).is_none();
        for (path, copies) in asked.survey.files.iter().filter(is_unlisted) {
            let spread = asked.spread(copies);
            let first = before.as_ref().and_then(|before| before.targets.get(path));
            let target = first.map_or(spread.furthest(), |first| spread.furthest().min(*first));
            targets.insert(path.clone(), target);
            match copies.is_written {
                true if spread.has_majority(target) => {}
                false if spread.is_safe() => {}
                false if self.is_loss_accepted(path, asked.survey.epoch_of(path)) => lost.push(path),
                true | false => problems.push(self.behind(path, copies.is_written)),
            }
        }
        if problems.is_empty() {
            let first = before.as_ref().map(|before| &before.targets);
            problems = self.move_listed(&asked, first, &mut targets).await;
        }
        if problems.is_empty() {
            for path in lost {
                tracing::warn!(
                    target: log_target::GROWING,
                    shard = %self.replica.id, path,
                    "the voters change with the accepted loss of a growing file"
                );
            }
            return true;
        }
        let looked = Core::current().now();
        self.replica.spawn(Priority::Bulk, Rc::clone(self).forget_change(future.clone(), looked));
        let reporter = before.map_or_else(|| self.replica.problems.reporter(), |before| before.problems);
        reporter.set(problems);
        let waiting = WaitingChange { targets, looked, problems: reporter };
        self.changes.borrow_mut().waiting.insert(future.clone(), waiting);
        false
    }

    /// Lets the listed files move to the future voters. Returns the problems of those that are not there yet. A node
    /// that gets a vote has the files first, as it has the segments. A lost file keeps no change waiting.
    async fn move_listed(
        &self,
        Asked { survey, present, future, .. }: &Asked<'_>,
        first: Option<&BTreeMap<String, Reach>>,
        targets: &mut BTreeMap<String, Reach>,
    ) -> Vec<Problem> {
        let files = || -> Vec<Rc<GrowingFile>> {
            let is_kept = |file: &&Rc<GrowingFile>| survey.furthest_of(file) != Err(TailError::Lost);
            self.replica.manifest().all_growing().filter(is_kept).cloned().collect()
        };
        let new = &(*future - present) & &survey.members();
        let mut behind = files();
        behind.retain(|file| {
            let path = &file.path;
            let furthest = survey.furthest(&file.path);
            let target =
                first.and_then(|first| first.get(path)).map_or(furthest, |first| furthest.min(*first));
            targets.insert(path.clone(), target);
            target.1 > 0 && new.iter().any(|node| survey.reach(path, *node) < target)
        });
        if behind.is_empty() && !files().is_empty() {
            let members =
                self.replica.group().members().into_iter().filter(|member| future.contains(&member.node));
            let aim: Voters = members.map(|member| (member.node, member.member.incarnation)).collect();
            self.keeping.aimed_at.set(Some(Core::current().now()));
            self.set_aim(aim.clone()).await;
            let elsewhere = || files().into_iter().filter(|file| file.voters != aim).collect::<Vec<_>>();
            let _either =
                timeout(MOVED_WITHIN, self.replica.changed.until(|| elsewhere().is_empty().then_some(())))
                    .await;
            behind = elsewhere();
        }
        self.wake();
        let message = "a change of the voters waits until the future ones have this growing file";
        let remedy = "check the connections, disks and rate limits of the file's writer and of the voters";
        let problem = |file: &Rc<GrowingFile>| {
            Problem::new(ProblemKind::GrowingFileBehind, message, remedy)
                .in_shard(self.replica.id)
                .at_path(file.path.as_str())
        };
        behind.iter().map(problem).collect()
    }

    /// Ends the problems of a change, unless this node asks for it again after this time.
    async fn forget_change(self: Rc<Self>, future: BTreeSet<NodeId>, looked: Nanos) {
        sleep(FORGOTTEN).await;
        let waiting = &mut self.changes.borrow_mut().waiting;
        if waiting.get(&future).is_some_and(|change| change.looked == looked) {
            waiting.remove(&future);
        }
    }

    /// Asks the present and the future voters. Returns `None` if no majority of the present ones can tell what it has.
    async fn ask_voters<'a>(&self, future: &'a BTreeSet<NodeId>) -> Option<Asked<'a>> {
        let voters = self.replica.group().voters();
        let present: BTreeSet<NodeId> = voters.keys().copied().collect();
        let survey = self.survey(&(&present | future)).await;
        let unknown = survey.unknown(&voters);
        (unknown.len() * 2 < present.len()).then_some(Asked { survey, present, unknown, future })
    }

    /// Returns whether an operator accepts the loss of a file whose latest copy has this epoch.
    pub(super) fn is_loss_accepted(&self, path: &str, latest: u64) -> bool {
        self.changes
            .borrow()
            .accepted
            .get(path)
            .is_some_and(|(epoch, at)| latest <= *epoch && Core::current().now().since(*at) < ACCEPTED_FOR)
    }

    fn behind(&self, path: &str, is_written: bool) -> Problem {
        let (message, remedy) = match is_written {
            true => (
                "a change of the voters waits until the writer has copied this growing file to them",
                "check the connections, disks and rate limits of the writer and the new voters".into(),
            ),
            false => (
                "a change of the voters waits, because this growing file has no writer that copies it to them",
                advice!(
                    "let an engine open the file, or give its bytes up on this node: {}",
                    Action::AcceptTailLoss.or_call()
                ),
            ),
        };
        Problem::advising(ProblemKind::GrowingFileBehind, message, remedy)
            .in_shard(self.replica.id)
            .at_path(path)
    }
}

impl Asked<'_> {
    fn spread<'a>(&'a self, copies: &'a Copies) -> Spread<'a> {
        Spread { copies: &copies.reach, present: &self.present, unknown: &self.unknown, future: self.future }
    }
}
