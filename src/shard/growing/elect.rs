//! Asks the replicas to refuse all earlier writers, and finds the copy with which a new writer goes on.

use std::collections::BTreeSet;
use std::rc::Rc;

use futures_util::stream::{FuturesUnordered, StreamExt};

use super::receive::encode_begin;
use super::state::{Tails, unopened};
use super::tail::Tail;
use super::writing::{Claim, Writing};
use crate::base::broken::{self, Broken};
use crate::base::ids::{Nanos, NodeId};
use crate::base::problems::{Action, Problem, ProblemKind, advice};
use crate::base::wire::{Body, Reader, TailAnswer, TailStep};
use crate::net::transport::Stream;
use crate::shard::types::tail::TailError;
use crate::state::growing_rules::{Ballot, Election, History, fewest_copies, listed_quorum, quorum};
use crate::state::manifest::{GrowingFile, Voters};
use crate::store::segment::RelativePath;
use crate::uring::{Core, deadline, timeout};

/// Time for which replicas beyond the quorum may answer. They may have bytes that were never made durable.
pub(super) const LINGER: Nanos = Nanos::from_millis(50);
/// Longest time for one answer of a replica.
pub(super) const ANSWER: Nanos = Nanos::from_secs(2);

/// Claim, with the promises that it needs.
pub(super) struct Candidacy {
    pub(super) claim: Claim,
    pub(super) voters: Voters,
    /// Number of the voters that have each acknowledged append at least.
    pub(super) copies: usize,
}

/// Copy with which a new writer goes on, and the stream to the node that has it.
pub(super) struct Best {
    pub(super) history: History,
    pub(super) stream: Option<Box<Stream>>,
    /// Other nodes that have given their promises.
    pub(super) answered: BTreeSet<NodeId>,
}

/// Reason why an election was not won.
pub(super) struct Defeat {
    /// Highest epoch for which a replica has refused the claim, or 0.
    pub(super) promised: u64,
    pub(super) error: TailError,
}

/// Answer of a replica that was asked for its promise.
enum Promise {
    Given {
        history: History,
        is_partial: bool,
        stream: Box<Stream>,
    },
    /// The replica has promised this epoch, or a later one.
    Refused(u64),
    None,
}

impl Candidacy {
    /// Returns the candidacy of the node that has just opened a file.
    pub(super) fn of(file: &GrowingFile, is_completion: bool) -> Self {
        let ballot = Ballot { epoch: file.epoch, node: file.writer };
        let claim = Claim { ballot, known: file.changed_at, id: file.id, is_completion };
        Self {
            claim,
            voters: file.voters.clone(),
            copies: fewest_copies(file.voters.len(), file.survives_on),
        }
    }
}

impl Tails {
    /// Collects promises, and returns the copy to go on with.
    pub(super) async fn elect(&self, tail: &Rc<Tail>, candidacy: &Candidacy) -> Result<Best, Defeat> {
        let Candidacy { claim, voters, copies } = candidacy;
        let is_unpromised = broken::is(Broken::TailUnpromised);
        let mut election = Election::new(if is_unpromised { 1 } else { quorum(voters.len(), *copies) });
        let note = |election: &mut Election, voter, history, is_partial: bool| match voters.contains(&voter) {
            _ if is_partial => election.offered_part(voter.0, history),
            true => election.promised(voter.0, history),
            // A voter that has lost its disk has also lost the bytes that its promise should speak for.
            false => election.offered(voter.0, history),
        };
        let (history, is_partial) = self.promise_own(tail, claim).await?;
        note(&mut election, (self.replica.node, self.replica.incarnation), history, is_partial);
        let mut others: BTreeSet<NodeId> = voters.iter().map(|(node, _)| *node).collect();
        others.extend(self.replica.members());
        others.retain(|node| *node != self.replica.node && !is_unpromised);
        let ask = async |node| (node, self.ask_promise(node, &tail.path, claim).await);
        let mut asked: FuturesUnordered<_> = others.into_iter().map(&ask).collect();
        let mut streams = Vec::new();
        let mut promised = 0;
        let mut until = Core::current().now().plus(ANSWER);
        loop {
            if election.is_won() {
                until = until.min(Core::current().now().plus(LINGER));
            }
            match deadline(until, asked.next()).await {
                Ok(Some((node, Promise::Given { history, is_partial, stream }))) => {
                    note(&mut election, (node, stream.peer().incarnation), history, is_partial);
                    streams.push((node, stream));
                }
                Ok(Some((_, Promise::Refused(epoch)))) => promised = promised.max(epoch),
                Ok(Some((_, Promise::None))) => {}
                Ok(None) | Err(_) => break,
            }
        }
        drop(asked);
        election.settle_for(listed_quorum(voters.len(), *copies));
        let (node, history) = election.best(self.replica.node).expect("this node has promised");
        if !election.is_won() {
            self.go_on_without_quorum(tail, candidacy, &election)
                .map_err(|error| Defeat { promised, error })?;
        }
        let answered = streams.iter().map(|(node, _)| *node).collect();
        let stream = streams.into_iter().find(|(of, _)| *of == node).map(|(_, stream)| stream);
        Ok(Best { history: history.clone(), stream, answered })
    }

    /// Returns whether a majority of the voters has promised no later writer. A refusal is noted in `writing`.
    pub(super) async fn is_latest(&self, tail: &Tail, writing: &Writing) -> Result<(), TailError> {
        let claim = writing.claim.get();
        let voters = writing.voters();
        let others = voters.iter().filter(|(node, _)| *node != self.replica.node);
        let ask = async |voter: &(NodeId, _)| (*voter, self.ask_promise(voter.0, &tail.path, &claim).await);
        let mut asked: FuturesUnordered<_> = others.map(&ask).collect();
        let mut found = usize::from(voters.contains(&(self.replica.node, self.replica.incarnation)));
        let needed = voters.len() / 2 + 1;
        while found < needed {
            match asked.next().await {
                Some((voter, Promise::Given { stream, .. })) => {
                    found += usize::from(stream.peer().incarnation == voter.1);
                }
                Some((_, Promise::Refused(epoch))) => writing.is_outbid_by(epoch),
                Some((_, Promise::None)) => {}
                None => return Err(no_quorum(found, needed)),
            }
        }
        Ok(())
    }

    /// Decides whether an election goes on although too few voters have a whole copy. It does if every voter has
    /// answered, because no wait brings more bytes. It also does if an operator accepts the loss.
    fn go_on_without_quorum(
        &self,
        tail: &Tail,
        candidacy: &Candidacy,
        election: &Election,
    ) -> Result<(), TailError> {
        let Candidacy { voters, copies, .. } = candidacy;
        let (_, best) = election.best(self.replica.node).expect("this node has promised");
        let found = election.promises();
        let has_all = voters.iter().all(|(node, _)| election.has_answer_of(*node));
        let is_accepted = self.is_loss_accepted(tail.path.as_str(), best.last().0.epoch);
        if !has_all && !is_accepted {
            return Err(no_quorum(found, quorum(voters.len(), *copies)));
        }
        // The engine of a sole voter may have truncated or deleted its file without a word.
        let is_truncated = voters.len() == 1 && tail.state.borrow().is_writer;
        if is_accepted || is_truncated {
            return Ok(());
        }
        if best.is_empty() {
            return Err(TailError::Lost);
        }
        let message = format!(
            "most voters have lost their copies of this growing file; it goes on after {} bytes, and may lack \
             later appends",
            best.len()
        );
        let remedy = advice!("check the engine's data, then run {}", Action::AcceptTailLoss);
        tail.gap.set([Problem::advising(ProblemKind::FileLost, message, remedy)
            .in_shard(self.replica.id)
            .at_path(tail.path.as_str())]);
        Ok(())
    }

    /// Gives this node's promise. Returns its copy, and whether that is partial.
    async fn promise_own(&self, tail: &Tail, claim: &Claim) -> Result<(History, bool), Defeat> {
        let defeat = |error| Defeat { promised: 0, error };
        let _turn = tail.turn().await;
        if tail.is_gone.get() {
            return Err(defeat(self.why_ended(tail.path.as_str())));
        }
        if let Some(epoch) = tail.keeps_engine_from(claim) {
            return Err(defeat(TailError::Superseded { epoch }));
        }
        let answer = self.promise(tail, claim.ballot).await.map_err(|errno| defeat(unopened(errno)))?;
        if answer.answer != TailAnswer::Done {
            return Err(Defeat {
                promised: answer.epoch,
                error: TailError::Superseded { epoch: answer.epoch },
            });
        }
        let state = tail.state.borrow();
        Ok((state.copy.history.clone(), state.is_partial()))
    }

    async fn ask_promise(&self, node: NodeId, path: &RelativePath, claim: &Claim) -> Promise {
        let ask = async {
            let mut stream = self.tail_stream(node).await?;
            let begin = encode_begin(path, &History::default());
            stream.send(claim.step(TailStep::Promise, 0, &begin)).await.ok()?;
            let message = stream.receive().await.ok()?;
            let Body::TailReply(reply) = message.decode().ok()? else { return None };
            match reply.answer {
                TailAnswer::Done => {
                    let mut reader = Reader::new(reply.bytes);
                    let history = History::read(&mut reader).ok()?;
                    Some(Promise::Given { history, is_partial: reader.left() > 0, stream: Box::new(stream) })
                }
                TailAnswer::Superseded => Some(Promise::Refused(reply.epoch)),
                TailAnswer::Refused => None,
            }
        };
        timeout(ANSWER, ask).await.ok().flatten().unwrap_or(Promise::None)
    }
}

/// Returns the error for too few answers.
pub(super) fn no_quorum(found: usize, needed: usize) -> TailError {
    let count = |count| u32::try_from(count).expect("few nodes");
    TailError::NoQuorum { found: count(found), needed: count(needed) }
}
