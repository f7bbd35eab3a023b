//! Lets a group sleep while it has nothing to do, so that it costs nothing.
//!
//! 1. A leader whose log has not changed for a while stops its heartbeats, and asks each member to sleep.
//! 2. A member agrees if it follows this leader and has the whole log. It then waits for no heartbeats.
//! 3. If a member that runs does not agree, the leader goes on with its heartbeats, which wake the others.
//!
//! Both sides then rely on the signs of life that their nodes exchange for all groups together (`raft::signs`). These
//! things wake a group:
//! - a proposal, a read that needs a confirmed leader, or any other call of a member;
//! - on a follower, the silence or the restart of the leader's node;
//! - on the leader, a member's node that returns or was started again, and the loss of the majority.
//!
//! A leader that wakes takes no change and answers no read before a quorum has answered it again. So a leader that was
//! replaced while it slept does no harm.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::join_all;

use crate::base::ids::{Nanos, NodeId};
use crate::raft::beats::Beats;
use crate::raft::call::Call;
use crate::raft::machine::Machine;
use crate::raft::rpc::{LogVerdict, write_verdict};
use crate::raft::signs::{NodeSigns, Session, Watched};
use crate::raft::types::LogPosition;
use crate::uring::{Core, Notify, Priority, deadline, sleep};

use super::handle::Group;
use super::members::MemberState;
use super::watch::GroupRole;

/// State of one group's sleep.
pub(in crate::raft) struct Sleep {
    /// Switches openraft's timers on or off.
    tick: Box<dyn Fn(bool)>,
    beats: Rc<Beats>,
    changed: Rc<Notify>,
    signs: RefCell<Option<Arc<NodeSigns>>>,
    state: RefCell<State>,
    is_awake: Cell<bool>,
    /// Whether a leader that has woken still waits for the answer of a quorum.
    is_unconfirmed: Cell<bool>,
    /// End of the log while nothing happens, and since when that is so.
    idle: Cell<Option<(LogPosition, Nanos)>>,
}

enum State {
    Awake,
    /// The leader has stopped its heartbeats and asks the members.
    FallsAsleep,
    /// Sessions of the nodes that matter. A leader has `None` for a node that does not run.
    Sleeps {
        leads: bool,
        nodes: Vec<(NodeId, Option<Session>)>,
        _watched: Option<Watched>,
    },
}

impl Sleep {
    pub(super) fn new(tick: Box<dyn Fn(bool)>, beats: Rc<Beats>, changed: Rc<Notify>) -> Rc<Self> {
        Rc::new(Self {
            tick,
            beats,
            changed,
            signs: RefCell::default(),
            state: RefCell::new(State::Awake),
            is_awake: Cell::new(true),
            is_unconfirmed: Cell::new(false),
            idle: Cell::default(),
        })
    }

    /// Returns the time at which the group last woke.
    pub(super) fn woken(&self) -> Option<Nanos> {
        self.beats.woken()
    }

    /// Wakes the group. Does nothing if it is awake.
    pub(in crate::raft) fn wake(&self) {
        if self.is_awake.replace(true) {
            return;
        }
        let before = self.state.replace(State::Awake);
        drop(before);
        self.idle.set(None);
        self.beats.wake(Core::current().now());
        self.is_unconfirmed.set(true);
        (self.tick)(true);
        self.changed.notify();
    }

    /// Wakes the group for a candidate, and refuses the first call of one that has missed a sign of the leader. The
    /// leader then calls it.
    pub(in crate::raft) fn check_candidate(&self, is_transfer: bool) -> Result<(), String> {
        let is_led = {
            let signs = self.signs.borrow();
            match (&*self.state.borrow(), signs.as_ref()) {
                (State::Sleeps { leads: false, nodes, .. }, Some(signs)) => {
                    let now = Core::current().now();
                    let short = Nanos(2 * signs.interval().0);
                    nodes.iter().all(|(node, known)| signs.running(*node, now, short) == *known)
                }
                (State::Awake, _) => false,
                (State::FallsAsleep | State::Sleeps { .. }, _) => true,
            }
        };
        self.wake();
        match is_led && !is_transfer {
            true => Err("the group was asleep and has a leader".to_owned()),
            false => Ok(()),
        }
    }

    /// Lets a follower sleep until the leader's node is silent or was started again. Returns this node's session.
    pub(in crate::raft) fn follow(&self, leader: NodeId, session: Session) -> Result<Session, String> {
        let signs = self.signs.borrow();
        let signs = signs.as_ref().ok_or("this node's groups do not sleep")?;
        let own = signs.session().ok_or("this node's groups do not sleep yet")?;
        if signs.running(leader, Core::current().now(), signs.silence()) != Some(session) {
            return Err("this node has no sign of the leader's".to_owned());
        }
        self.is_awake.set(false);
        let nodes = vec![(leader, Some(session))];
        let before = self.state.replace(State::Sleeps { leads: false, nodes, _watched: None });
        drop(before);
        (self.tick)(false);
        Ok(own)
    }

    fn is_asleep(&self) -> bool {
        !self.is_awake.get() && matches!(*self.state.borrow(), State::Sleeps { .. })
    }
}

impl<M: Machine> Group<M> {
    /// Returns whether the group sleeps on this node. It has a leader then, and all members that run have its whole
    /// log.
    #[must_use]
    pub fn is_asleep(&self) -> bool {
        self.sleep().is_asleep()
    }

    /// Lets the group sleep when it is idle, and wakes it when a node is missing. Every core calls this for each of its
    /// groups at the interval of the signs. `may_fall_asleep` is true now and then.
    pub fn look_after_sleep(&self, signs: &Arc<NodeSigns>, may_fall_asleep: bool) {
        let sleep = self.sleep();
        if sleep.signs.borrow().is_none() {
            sleep.signs.replace(Some(Arc::clone(signs)));
        }
        if sleep.is_awake.get() {
            if may_fall_asleep && self.is_idle(signs.idle()) && self.is_answered() {
                drop(Core::current().spawn(Priority::Urgent, self.clone().fall_asleep(Arc::clone(signs))));
            }
        } else if self.has_to_wake(signs) {
            sleep.wake();
        }
    }

    /// Returns whether nothing has happened in the group for this time, and this node leads it.
    fn is_idle(&self, length: Nanos) -> bool {
        let sleep = self.sleep();
        let now = Core::current().now();
        let last = self.log_end();
        let marks = self.watermarks();
        let is_quiet = marks.role == GroupRole::Leader
            && marks.applied == last.index
            && self.has_no_proposal()
            && !self.is_changing()
            && self.lost_logs().is_empty();
        match sleep.idle.get().filter(|(at, _)| is_quiet && *at == last) {
            Some((_, since)) => now.since(since) >= length,
            None => {
                sleep.idle.set(is_quiet.then_some((last, now)));
                false
            }
        }
    }

    /// Returns whether a quorum has answered this leader within its lease. Signs of life do not tell that: a voter
    /// with a new disk gives them too.
    fn is_answered(&self) -> bool {
        let is_fresh = |at| Core::current().now().since(at) < self.config().election_max;
        self.voters().len() < 2 || self.sleep().beats.confirmed().is_some_and(is_fresh)
    }

    fn has_to_wake(&self, signs: &NodeSigns) -> bool {
        let state = self.sleep().state.borrow();
        let State::Sleeps { leads, nodes, .. } = &*state else { return false };
        let now = Core::current().now();
        let running = |node: NodeId| signs.running(node, now, signs.silence());
        // A leader had its quorum when it fell asleep.
        if nodes.iter().all(|(node, known)| running(*node) == *known) {
            return false;
        }
        if !leads {
            return true;
        }
        let mut here = BTreeSet::from([self.node()]);
        for (node, known) in nodes {
            match running(*node) {
                Some(session) if Some(session) != *known => return true,
                Some(_) => drop(here.insert(*node)),
                None => {}
            }
        }
        !self.is_quorum(&here)
    }

    fn is_quorum(&self, nodes: &BTreeSet<NodeId>) -> bool {
        self.voter_sets().iter().all(|voters| voters.intersection(nodes).count() * 2 > voters.len())
    }

    /// Sends the group to sleep, unless a member has a reason against it.
    async fn fall_asleep(self, signs: Arc<NodeSigns>) {
        let sleep = Rc::clone(self.sleep());
        // The next look begins a new time of idleness.
        sleep.idle.set(None);
        let last = self.log_end();
        let own = signs.session();
        let others: Vec<MemberState> =
            self.members().into_iter().filter(|member| member.node != self.node()).collect();
        let watched = signs.watch(others.iter().map(|member| member.node).collect());
        let Some(running) = self.running(&signs, &others).await else { return };
        let here = running.iter().map(|member| member.node).chain([self.node()]).collect();
        let is_same = |awake: bool| {
            let marks = self.watermarks();
            let is_quiet = self.has_no_proposal() && self.log_end() == last;
            marks.role == GroupRole::Leader && is_quiet && sleep.is_awake.get() == awake
        };
        let Some(session) = own.filter(|_| self.is_quorum(&here) && is_same(true)) else { return };
        sleep.is_awake.set(false);
        let before = sleep.state.replace(State::FallsAsleep);
        drop(before);
        (sleep.tick)(false);
        // A heartbeat that is under way would wake its member.
        self::sleep(signs.interval()).await;
        let verdict = LogVerdict { vote: self.vote(), position: last, challenge: session };
        let asked = running.iter().map(|to| {
            self.call_member(to.node, &to.member, Call::Sleep, write_verdict(&verdict), signs.interval())
        });
        let answers = if is_same(false) { join_all(asked).await } else { Vec::new() };
        let mut nodes: Vec<(NodeId, Option<Session>)> =
            others.iter().map(|member| (member.node, None)).collect();
        let mut agreed = 0;
        for (member, answer) in running.iter().zip(answers) {
            let session = answer.ok().and_then(|answer| Session::try_from(answer).ok());
            agreed += usize::from(session.is_some());
            nodes.iter_mut().filter(|(node, _)| *node == member.node).for_each(|(_, known)| *known = session);
        }
        if agreed == running.len() && is_same(false) {
            let before = sleep.state.replace(State::Sleeps { leads: true, nodes, _watched: Some(watched) });
            drop(before);
            tracing::debug!(group = %self.id(), "the group sleeps");
        } else {
            // Does nothing if a call has woken the group meanwhile.
            sleep.wake();
        }
    }

    /// Returns the members whose nodes give signs of life. Returns `None` if one answers heartbeats and gives no sign.
    async fn running(&self, signs: &NodeSigns, others: &[MemberState]) -> Option<Vec<MemberState>> {
        let is_running = |member: &&MemberState| {
            signs.running(member.node, Core::current().now(), signs.silence()).is_some()
        };
        let end = Core::current().now().plus(signs.silence());
        while others.iter().any(|member| !is_running(&member)) && Core::current().now() < end {
            sleep(signs.interval()).await;
        }
        let answered = self.answered()?;
        let answers = |node: NodeId| {
            let last = answered.get(&node).copied().flatten();
            last.is_some_and(|last| Core::current().now().since(last) < signs.silence())
        };
        let mut silent = others.iter().filter(|member| !is_running(member));
        let has_contradiction = silent.any(|member| answers(member.node));
        (!has_contradiction).then(|| others.iter().filter(is_running).cloned().collect())
    }

    /// Wakes the group. A leader waits until a quorum has answered it again, for at most a leader's lease.
    pub(super) async fn awake(&self) {
        let sleep = self.sleep();
        sleep.wake();
        let Some(woken) = sleep.beats.woken().filter(|_| sleep.is_unconfirmed.get()) else { return };
        let is_confirmed = || {
            let leads_others = self.watermarks().role == GroupRole::Leader && self.voters().len() > 1;
            (!leads_others || sleep.beats.confirmed().is_some_and(|at| at >= woken)).then_some(())
        };
        let end = woken.plus(self.config().election_max);
        if deadline(end, self.changed().until(is_confirmed)).await.is_ok()
            && sleep.beats.woken() == Some(woken)
        {
            sleep.is_unconfirmed.set(false);
        }
    }

    /// Whether a change has to wait for `awake`.
    pub(super) fn is_drowsy(&self) -> bool {
        let sleep = self.sleep();
        !sleep.is_awake.get() || sleep.is_unconfirmed.get()
    }
}
