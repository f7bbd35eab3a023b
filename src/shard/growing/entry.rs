//! Keeps a writer in step with the entry of its file: moves the file to the voters of the aim, and opens the file again
//! after an opening that has added no bytes.
//!
//! A later opening asks the voters that the entry has at that time. So the writer counts on the present voters until it
//! has applied its move, and on the future ones from before it proposes the move.

use std::rc::Rc;

use super::elect::{ANSWER, Candidacy};
use super::state::{Tails, disk};
use super::tail::Tail;
use super::writing::{FutureVoters, Placing, Writing};
use crate::base::ids::Nanos;
use crate::base::limits::{TAIL_BEAT, TAIL_REST};
use crate::base::log_target;
use crate::shard::types::tail::TailError;
use crate::state::growing_rules::Term;
use crate::state::manifest::{CommandV10, GrowingFile, Opener};
use crate::uring::{Core, sleep, timeout};

/// Time in which another engine's opening gets its promises, if it ever does.
const ELECTED_WITHIN: Nanos = Nanos::from_secs(3);

/// Knowledge of a writer about the openings after its own.
#[derive(Default)]
struct Rivals {
    /// Time since which the entry has another epoch.
    since: Option<Nanos>,
    /// Highest epoch for which a replica has refused this node.
    above: u64,
}

impl Tails {
    /// Follows the entry until the writer ends.
    pub(super) async fn follow_entry(self: Rc<Self>, tail: Rc<Tail>, writing: Rc<Writing>) {
        let mut rivals = Rivals::default();
        while !writing.is_over() {
            let nudged = writing.nudged.notified();
            let claim = writing.claim.get();
            let now = Core::current().now();
            let file = self.entry_at(tail.path.as_str());
            let is_outbid = writing.outbid.get() > claim.ballot.epoch;
            if let Some(file) = file.as_ref().filter(|_| self.has_last_opening(&tail, &writing)) {
                rivals = Rivals::default();
                if self.move_file(&tail, &writing, file).await {
                    continue;
                }
            } else if claim.is_completion {
                let epoch = file.map_or(0, |file| file.epoch).max(writing.outbid.get());
                tail.end(&writing, TailError::Superseded { epoch });
            } else {
                // A seal waits too: the next epoch would end a later engine that is about to win.
                let has_later = file.is_some_and(|file| file.engine_epoch > writing.engine_epoch);
                let is_early = now.since(*rivals.since.get_or_insert(now)) < ELECTED_WITHIN;
                if is_outbid || !has_later || !is_early {
                    match self.resume(&tail, &writing, &mut rivals).await {
                        Ok(()) => {}
                        Err(TailError::NoQuorum { .. } | TailError::Busy) => sleep(TAIL_REST).await,
                        Err(error) => tail.end(&writing, error),
                    }
                    continue;
                }
            }
            let _either = timeout(TAIL_BEAT, nudged).await;
        }
    }

    /// Returns whether the entry has the writer's epoch, and no replica is known to have promised a later one.
    pub(super) fn has_last_opening(&self, tail: &Tail, writing: &Writing) -> bool {
        let claim = writing.claim.get();
        let file = self.entry_at(tail.path.as_str());
        file.is_some_and(|file| file.id == claim.id && file.epoch == claim.ballot.epoch)
            && writing.outbid.get() <= claim.ballot.epoch
    }

    /// Takes a step towards the aim. Returns false if the file is there.
    async fn move_file(&self, tail: &Tail, writing: &Writing, file: &GrowingFile) -> bool {
        let aim = self.replica.manifest().aim().clone();
        let is_there = file.voters == aim && file.survives_on == writing.survives_on;
        let future = writing.placing.take().future.filter(|future| {
            future.proposed.map_or(future.voters == aim && !is_there, |seen| seen == file.changed_at)
        });
        let due = tail.state.borrow().copy.history.len();
        let future =
            future.or_else(|| (!is_there).then_some(FutureVoters { voters: aim, due, proposed: None }));
        let is_moving = future.is_some();
        writing.placing.replace(Placing {
            voters: file.voters.clone(),
            survives_on: file.survives_on,
            future,
        });
        self.count_voters(writing);
        tail.count_majority(writing);
        if is_moving {
            writing.wanted.set(writing.wanted.get().max(due));
        }
        tail.changed.notify();
        let propose = || {
            let mut placing = writing.placing.borrow_mut();
            let future = placing.future.as_mut()?;
            let has_all = writing.progress.borrow().may_move(&tail.state.borrow().copy.history, future.due);
            (has_all || future.proposed.is_some()).then_some(())?;
            let path = file.path.clone();
            let voters = future.voters.clone();
            let seen = file.changed_at;
            future.proposed = Some(seen);
            Some(CommandV10::Move { path, seen, voters, survives_on: writing.survives_on })
        };
        if is_moving && let Ok(command) = timeout(TAIL_REST, tail.changed.until(propose)).await {
            // The entry tells the outcome.
            let _outcome = self.propose_plain(&command, Core::current().now().plus(ANSWER)).await;
            let is_known = || self.entry_at(&file.path).is_none_or(|now| now.changed_at != file.changed_at);
            let _either = timeout(TAIL_REST, self.replica.changed.until(|| is_known().then_some(()))).await;
        }
        is_moving
    }

    /// Opens the file again for the engine that writes it. It so goes on after a completion, or after an opening
    /// that has not won. `NoQuorum` and `Busy` allow another attempt.
    async fn resume(
        self: &Rc<Self>,
        tail: &Rc<Tail>,
        writing: &Writing,
        rivals: &mut Rivals,
    ) -> Result<(), TailError> {
        let path = tail.path.as_str();
        let claim = writing.claim.get();
        let check_rival = |file: &GrowingFile| {
            let epoch = writing.outbid.get();
            // No other engine has opened the file since the one of this writer.
            let is_ours = file.engine_epoch == writing.engine_epoch;
            if epoch > claim.ballot.epoch && !is_ours {
                Err(TailError::Superseded { epoch })
            } else {
                Ok(is_ours)
            }
        };
        if let Some(file) = self.entry_at(path) {
            check_rival(&file)?;
        }
        self.be_current(Core::current().now()).await?;
        let file = self.entry_at(path).filter(|file| file.id == claim.id && !writing.is_over());
        let file = file.ok_or_else(|| self.why_ended(path))?;
        if !check_rival(&file)? {
            // This writer must not end a later one that has won.
            self.is_latest(tail, writing).await?;
            check_rival(&file)?;
        }
        let above = rivals.above.max(writing.outbid.get()).max(claim.ballot.epoch);
        let opened = if file.epoch == writing.next_epoch.get() && file.epoch > above {
            Some(file)
        } else {
            let opener = Opener::Resumed { seen: file.epoch, engine_epoch: writing.engine_epoch };
            let until = Core::current().now().plus(ANSWER);
            self.list_opening(&tail.path, opener, above, file.is_owned, until).await?
        };
        let file = opened.filter(|_| !writing.is_over()).ok_or(TailError::Busy)?;
        self.name_folder().await.map_err(|_| TailError::Busy)?;
        writing.next_epoch.set(file.epoch);
        let candidacy = Candidacy::of(&file, false);
        let best = self.elect(tail, &candidacy).await.map_err(|defeat| {
            rivals.above = rivals.above.max(defeat.promised);
            if defeat.promised > 0 { TailError::Busy } else { defeat.error }
        })?;
        let _turn = tail.turn().await;
        {
            let mut state = tail.state.borrow_mut();
            let epoch = best.history.last().0.epoch;
            let own = &state.copy.history;
            let best = &best.history;
            let has_others =
                own.common(best) < best.len() || best.last_of_engine().epoch > claim.ballot.epoch;
            if writing.is_over() || (epoch > claim.ballot.epoch && has_others) {
                return Err(TailError::Superseded { epoch });
            }
            state.copy.history.begin(Term { epoch: file.epoch, generation: 0 });
            state.set_partial(false);
        }
        tail.flush().await.map_err(disk)?;
        writing.claim.set(candidacy.claim);
        self.begin_term(tail, writing, candidacy.voters);
        tail.take_advance(writing);
        tracing::info!(
            target: log_target::GROWING,
            shard = %self.replica.id,
            path,
            epoch = file.epoch,
            "this node goes on writing a growing file"
        );
        Ok(())
    }
}
