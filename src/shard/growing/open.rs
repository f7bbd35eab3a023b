//! Makes this node the writer of a growing file: wins an election, fetches the furthest copy, and begins the epoch.

use std::rc::Rc;

use super::advanced::{MayWrite, OpenedTail};
use super::elect::{ANSWER, Best, Candidacy, Defeat};
use super::state::{Folder, Tails, parse_path, unopened};
use super::tail::Tail;
use super::writing::{Claim, Writing};
use crate::base::ids::Nanos;
use crate::base::log_target;
use crate::base::wire::{Body, Tail as Step, TailAnswer, TailStep};
use crate::net::transport::Stream;
use crate::shard::types::tail::{TailError, TailOptions};
use crate::state::growing_rules::{Ballot, History, Term};
use crate::state::manifest::{GrowingFile, Opener};
use crate::store::segment::{RelativePath, copy_range, growing};
use crate::uring::{Buffer, Core, Priority, sleep, timeout};

/// Pause before the replicas are asked again.
const RETRY: Nanos = Nanos::from_millis(20);

/// State of an engine's opening, from one attempt to the next.
struct Attempts<'a> {
    path: RelativePath,
    options: TailOptions,
    may_write: MayWrite,
    is_wanted: &'a dyn Fn() -> bool,
    until: Nanos,
    /// Highest epoch for which a replica has refused an attempt.
    above: u64,
    /// Epoch that the log has given to this opening.
    epoch: Option<u64>,
    /// Error of the last attempt.
    error: TailError,
}

/// Marks a copy as written while its node tries to become the writer.
pub(super) struct Standing(Rc<Tail>);

impl Standing {
    pub(super) fn for_copy(tail: &Rc<Tail>) -> Self {
        tail.candidates.set(tail.candidates.get() + 1);
        Self(Rc::clone(tail))
    }
}

impl Drop for Standing {
    fn drop(&mut self) {
        self.0.candidates.set(self.0.candidates.get() - 1);
    }
}

impl Tails {
    /// Makes this node the writer of a growing file. Every earlier writer is refused from then on. The call
    /// gives up once `is_wanted` is false, so that it supersedes no later opening of the same engine.
    ///
    /// # Errors
    /// This node may not write, the path is registered, too few replicas have answered, or the copies differ.
    pub async fn open(
        self: &Rc<Self>,
        path: &str,
        options: TailOptions,
        may_write: MayWrite,
        is_wanted: &dyn Fn() -> bool,
    ) -> Result<OpenedTail, TailError> {
        let path = parse_path(path)?;
        if options.survives_on == Some(0) {
            return Err(TailError::Invalid { why: "`survives_on` is 0, and must be at least 1".to_owned() });
        }
        let until = Core::current().now().plus(options.timeout);
        self.replica.pass_gate(until).await.map_err(|error| self.tail_error(error))?;
        while let Err(refusal) = may_write() {
            if Core::current().now() >= until {
                return Err(refusal);
            }
            sleep(RETRY).await;
        }
        let error = TailError::Busy;
        let mut attempts =
            Attempts { path, options, may_write, is_wanted, until, above: 0, epoch: None, error };
        let mut standing = None;
        loop {
            if let Some(writing) = self.attempt_opening(&mut attempts, &mut standing).await? {
                let epoch = writing.engine_epoch;
                let advanced = writing.advanced.clone();
                return Ok(OpenedTail { epoch, place: writing.start, advanced });
            }
            let [jitter] = Core::current().random::<1>();
            sleep(Nanos(RETRY.0 + u64::from(jitter) * 100_000)).await;
            if Core::current().now() >= until {
                return Err(attempts.error);
            }
        }
    }

    /// Makes one attempt. Returns `None` if another one may succeed.
    async fn attempt_opening(
        self: &Rc<Self>,
        attempts: &mut Attempts<'_>,
        standing: &mut Option<Standing>,
    ) -> Result<Option<Rc<Writing>>, TailError> {
        self.be_current(attempts.until).await?;
        let path = attempts.path.clone();
        if self.get(path.as_str()).is_some_and(|tail| tail.doubt.borrow().is_some()) {
            self.settle_doubts().await;
        }
        if self.replica.manifest().by_path(path.as_str()).is_some() {
            return Err(TailError::Registered);
        }
        if !(attempts.is_wanted)() {
            return Err(TailError::Stopped);
        }
        let Some((tail, candidacy)) = self.stand(attempts).await? else { return Ok(None) };
        // The reply may have been dropped while the log took the opening.
        if !(attempts.is_wanted)() {
            return Err(TailError::Stopped);
        }
        *standing = Some(Standing::for_copy(&tail));
        let is_taken_back = |file: Rc<GrowingFile>| Some(file.engine_epoch) < attempts.epoch;
        match self.elect(&tail, &candidacy).await {
            // The earlier writer has stopped waiting for this opening. Its new epoch would end the new writer.
            Ok(_) if self.entry_at(path.as_str()).is_some_and(is_taken_back) => Ok(None),
            Ok(best) => {
                let may_write = attempts.may_write.clone();
                let survives_on = attempts.options.survives_on;
                self.take_over(&tail, &candidacy, best, may_write, survives_on, attempts.is_wanted).await
            }
            Err(Defeat { error: TailError::Lost, .. }) => Err(TailError::Lost),
            Err(Defeat { promised, error }) => {
                (attempts.above, attempts.error) = (attempts.above.max(promised), error);
                Ok(None)
            }
        }
    }

    /// Gets an epoch from the log, unless the one of the last attempt is still the latest.
    async fn stand(
        self: &Rc<Self>,
        attempts: &mut Attempts<'_>,
    ) -> Result<Option<(Rc<Tail>, Candidacy)>, TailError> {
        let Attempts { path, options, until, above, epoch, error, .. } = attempts;
        let last = self.entry_at(path.as_str());
        // Half-way through a change, the voters that a new entry would get are too few.
        if self.folder_state.get() == Folder::Lost || (last.is_none() && self.replica.group().is_changing()) {
            return Ok(None);
        }
        // An earlier attempt may have replaced the epoch that the condition names.
        let is_own = |file: &Rc<GrowingFile>| Some(file.engine_epoch) == *epoch;
        let next_to =
            options.next_to.map(|other| last.clone().filter(is_own).map_or(other, |file| file.engine_epoch));
        let file = match last.filter(|file| Some(file.epoch) == *epoch && file.epoch > *above) {
            Some(file) => Some(file),
            None => {
                self.list_opening(path, Opener::Engine { next_to }, *above, options.is_owned, *until).await?
            }
        };
        let Some(file) = file else {
            *error =
                TailError::Superseded { epoch: self.entry_at(path.as_str()).map_or(0, |file| file.epoch) };
            return if options.next_to.is_some() { Err(error.clone()) } else { Ok(None) };
        };
        *epoch = Some(file.epoch);
        // The opener of a file without an entry is the only one that knows how earlier appends were counted.
        let survives_on = file.survives_on.into_iter().chain(options.survives_on).min();
        let candidacy = Candidacy::of(&GrowingFile { survives_on, ..GrowingFile::clone(&file) }, false);
        Ok(self.listed_copy(&file).await?.map(|tail| (tail, candidacy)))
    }

    /// Completes and compares this node's copy, gives it the engine's name unless there is no engine, and begins the
    /// epoch. Returns `None` if another writer was faster, or a replica has fallen silent.
    pub(super) async fn take_over(
        self: &Rc<Self>,
        tail: &Rc<Tail>,
        Candidacy { claim, voters, .. }: &Candidacy,
        mut best: Best,
        may_write: MayWrite,
        survives_on: Option<u32>,
        is_awaited: &dyn Fn() -> bool,
    ) -> Result<Option<Rc<Writing>>, TailError> {
        let _turn = tail.turn().await;
        let ballot = claim.ballot;
        // A node that has lost its record may have drawn the epoch of its earlier opening again.
        let is_used = best.history.last().0.epoch >= ballot.epoch;
        if tail.state.borrow().copy.promised != ballot || tail.is_gone.get() || is_used {
            return Ok(None);
        }
        // A deleted segment keeps its name for a while. Its bytes are no part of the new file.
        if !claim.is_completion {
            let store = &self.replica.store;
            let is_removed = |id: &_| self.replica.manifest().has_removed(id);
            Box::pin(store.removal.clear_unfinished(&tail.path, is_removed)).await.map_err(unopened)?;
            if let Some(id) = store.inventory.id_at(&tail.path).filter(is_removed) {
                store.removal.take_name(id, self.applied_to()).await.map_err(unopened)?;
            }
        }
        let own = tail.common(&best.history);
        if !self.fetch_best(tail, claim, &mut best).await? {
            return Ok(None);
        }
        // An awaited opening would stand again, and end the later one's comparison in turn. Neither would get through.
        let is_outbid = || self.entry_at(tail.path.as_str()).is_some_and(|file| file.epoch > ballot.epoch);
        match Box::pin(self.compare_opened(tail, &best, own, || !is_awaited() && is_outbid())).await {
            Err(TailError::NoQuorum { .. }) => return Ok(None),
            compared => compared?,
        }
        let is_registered = self.replica.manifest().by_path(tail.path.as_str()).is_some();
        if is_registered || tail.is_gone.get() || tail.id() != Some(claim.id) {
            return Ok(None);
        }
        // No attempt begins anew from here on: the next one would look for the private copy.
        if !tail.state.borrow().is_writer && !claim.is_completion && !tail.is_owned() {
            self.replica
                .store
                .lander
                .give_growing(&tail.folder, &tail.data(), &tail.path)
                .await
                .map_err(unopened)?;
            tail.state.borrow_mut().is_writer = true;
        }
        let mut history = best.history;
        let first = Term { epoch: ballot.epoch, generation: 0 };
        history.begin(if claim.is_completion { Term::completion(ballot.epoch) } else { first });
        {
            let mut state = tail.state.borrow_mut();
            state.truncated_to(history.len());
            state.set_partial(false);
            (state.copy.history, state.hasher, state.coming) = (history, None, None);
            state.rewrites += 1;
        }
        tail.flush().await.map_err(unopened)?;
        let writing = Writing::new(*claim, tail.place(), may_write, survives_on);
        self.begin_term(tail, &writing, voters.clone());
        let before = tail.writing.replace(Some(Rc::clone(&writing)));
        before.into_iter().for_each(|before| before.end(TailError::Superseded { epoch: ballot.epoch }));
        tail.changed.notify();
        let replicating = Rc::clone(self).write_tail(Rc::clone(tail), Rc::clone(&writing));
        self.replica.spawn_to_end(Priority::Urgent, replicating);
        let shard = self.replica.id;
        let path = &tail.path;
        let epoch = ballot.epoch;
        let len = writing.start.offset;
        let work = if claim.is_completion { "completes the copies of" } else { "writes" };
        tracing::info!(
            target: log_target::GROWING, %shard, %path, epoch, len, "this node {work} a growing file"
        );
        Ok(Some(writing))
    }

    /// Fetches the bytes that this node's copy lacks. Returns false if the other node does not answer.
    async fn fetch_best(&self, tail: &Tail, claim: &Claim, best: &mut Best) -> Result<bool, TailError> {
        let own = tail.state.borrow().copy.history.clone();
        let mut at = own.common(&best.history);
        let stays = tail.serves_as(&best.history);
        let is_fresh = own.is_empty() && best.history.is_empty() && !claim.is_completion;
        let is_private = tail.is_owned() || (claim.is_completion && !stays);
        if (best.stream.is_some() && !stays && !is_fresh) || is_private {
            // Another writer's bytes go to a private copy. After an interruption, no engine finds a part of them.
            self.have_copy(tail, at).await.map_err(unopened)?;
            tail.give_up_after(best.history.prefix(at)).await.map_err(unopened)?;
        }
        let file = tail.state.borrow().file.clone();
        let file = match file {
            Some(file) => file,
            None => {
                // This node has had no copy. An engine may have written the file before it opened the tail.
                let file =
                    growing::open_growing(&self.replica.store, &tail.path, true).await.map_err(unopened)?;
                tail.state.borrow_mut().is_writer = true;
                file
            }
        };
        if let Some(stream) = &mut best.stream {
            while at < best.history.len() {
                let Some(bytes) = read_piece(stream, claim.ballot, at).await else { return Ok(false) };
                let written = file.write_at(Buffer::from_bytes(&bytes), 0..bytes.len(), at).await.0;
                written.map_err(unopened)?;
                at += bytes.len() as u64;
            }
        }
        if !tail.state.borrow().is_writer {
            file.truncate(best.history.len()).await.map_err(unopened)?;
        } else if own != History::default() && tail.writing.borrow().is_none() {
            // An earlier process may have failed to flush the engine's last bytes. The page cache then has them as
            // clean pages, which no flush writes. The engine reads them at its next opening, and counts on them.
            let unflushed = best.history.len()..file.stat().await.map_err(unopened)?.bytes;
            if !unflushed.is_empty() {
                copy_range(&file, &file, unflushed).await.map_err(unopened)?;
            }
        }
        file.sync_data().await.map_err(unopened)?;
        tail.state.borrow_mut().file = Some(file);
        Ok(true)
    }
}

async fn read_piece(stream: &mut Stream, ballot: Ballot, at: u64) -> Option<Vec<u8>> {
    let read = Step {
        step: TailStep::Read,
        sync: false,
        epoch: ballot.epoch,
        at,
        mark: 0,
        end: 0,
        age: 0,
        bytes: b"",
    };
    stream.send(read).await.ok()?;
    let message = timeout(ANSWER, stream.receive()).await.ok()?.ok()?;
    let Body::TailReply(reply) = message.decode().ok()? else { return None };
    (reply.answer == TailAnswer::Done && !reply.bytes.is_empty()).then(|| reply.bytes.to_vec())
}
