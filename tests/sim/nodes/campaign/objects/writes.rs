//! Clients that commit batches. One with a token, or with numbered attempts, repeats them until it knows the outcome.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;

use ringway::internal::Joined;
use ringway::limits::{CHUNK_BYTES, INLINE_FILE_BYTES_MAX};
use ringway::{Batch, ChangeError, Committed, Condition, Digest, LogIndex, Nanos, NodeId, Reply, ShardId};

use crate::nodes::campaign::plan::Item;
use crate::nodes::campaign::run::Run;
use crate::nodes::checks::{Found, OBJECTS};
use crate::nodes::cluster::poll_call;
use crate::nodes::host::poll;
use crate::nodes::ledger::root_of;
use crate::nodes::tails::found;
use crate::nodes::workload::content;
use crate::nodes::{millis, secs};

use super::entries::VotersAt;
use super::feeds::{Fed, Feeding};
use super::history::History;
use super::model::{Body, Refusal, Request, Step};
use super::reads::Read;
use super::restores::Restores;

/// Label with the number of a content.
pub const LABEL: &str = "content";
/// Beginning of the paths of the files that clients write themselves.
pub const REGISTERED: &str = "objects/own-";
/// Names for which the clients compete.
const NAMES: [&str; 8] = ["a", "b", "c", "d", "e/a", "e/b", "e/c", "f/g/a"];
/// Most writes, and most reads, at a time.
pub(super) const CALLS_MAX: usize = 6;

#[derive(Default)]
pub struct Objects {
    /// Holder of the writer lease at each entry. The entry of an object does not name its writer.
    pub holders: Rc<RefCell<BTreeMap<(ShardId, LogIndex), NodeId>>>,
    pub(super) histories: BTreeMap<ShardId, History>,
    /// Contents that clients have written, with the time of the first attempt.
    pub(super) bodies: BTreeMap<Digest, (Body, Nanos)>,
    /// Last time at which a shard had so many voters.
    pub(super) voters: BTreeMap<(ShardId, usize), Nanos>,
    pub(super) applied_voters: BTreeMap<ShardId, VotersAt>,
    pub(super) writes: Vec<Write>,
    pub(super) reads: Vec<Read>,
    pub restores: Restores,
    /// Number of answers of each kind.
    pub(super) answers: BTreeMap<&'static str, u64>,
}

pub(super) struct Write {
    pub(super) node: NodeId,
    shard: ShardId,
    request: Request,
    /// Item for which the client writes.
    pub(super) item: Item,
    pub(super) repetition: Repetition,
    feeding: Option<Feeding>,
    fed: Fed,
    /// Longest pause between two steps of the feeding, in milliseconds.
    slowness: u64,
    /// Number of attempts so far.
    attempts: u32,
    began: LogIndex,
    /// Whether an attempt may have been applied.
    is_in_doubt: bool,
    next_attempt: Nanos,
    gives_up_at: Nanos,
    reply: Option<Reply<Committed, ChangeError>>,
}

/// Means by which a client repeats a batch whose outcome is unknown.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Repetition {
    Never,
    Token(String),
    /// The client gives a silent attempt up, and makes the next one of this call at any node.
    Numbered(String),
}

impl Objects {
    pub fn is_writing(&self, item: Item) -> bool {
        self.writes.iter().any(|write| write.item == item)
    }

    /// Describes a call that is under way.
    pub fn pending(&self) -> Option<String> {
        let write = self.writes.first().map(|write| (write.node, write.shard));
        let read = self.reads.first().map(|read| (read.node, read.shard));
        let (node, shard) = write.or(read).or(self.restores.pending())?;
        Some(format!("a client on node {node} waits for objects of shard {shard}"))
    }

    pub(super) fn history(&mut self, shard: ShardId) -> &mut History {
        self.histories.entry(shard).or_default()
    }

    pub(super) fn count(&mut self, answer: &'static str) {
        *self.answers.entry(answer).or_default() += 1;
    }
}

impl Write {
    fn batch(&self) -> Batch {
        let mut fed = self.fed.content.as_ref().map(Joined::content);
        let batch = self.request.steps.iter().cloned().fold(Batch::new(), |batch, step| match step {
            Step::Put(path, Body { number, bytes, .. }) => {
                let content = fed.take().unwrap_or_else(|| content(number, bytes).to_vec().into());
                batch.put(path, content).label(LABEL, number.to_string())
            }
            Step::Register(path, body) => batch.register(path).label(LABEL, body.number.to_string()),
            Step::Delete(path) => batch.delete(path),
            Step::Rename(from, to) => batch.rename(from, to),
            Step::Copy(from, to) => batch.copy(from, to),
        });
        let batch = match self.request.condition.clone() {
            Some((path, Some(id))) => batch.require(Condition::segment(path, id)),
            Some((path, None)) => batch.require(Condition::not_registered(path)),
            None => batch,
        };
        let batch = self.fed.upload.iter().fold(batch, |batch, upload| upload.end_with(batch));
        match &self.repetition {
            Repetition::Never => batch,
            Repetition::Token(token) => batch.once(token.as_str()),
            Repetition::Numbered(call) => batch.attempt_of(call, self.attempts),
        }
    }

    fn is_numbered(&self) -> bool {
        matches!(self.repetition, Repetition::Numbered(_))
    }
}

impl Run {
    pub fn step_objects(&mut self) -> Result<(), Found> {
        if !self.plan.has(Item::Objects) {
            return Ok(());
        }
        for shard in self.cluster.shards() {
            self.count_voters(shard);
            self.check_floor(shard)?;
            let (group, history) = (shard.group(), self.objects.history(shard));
            let new = (group, LogIndex(history.end.0 + 1))..=(group, LogIndex(u64::MAX));
            self.cluster
                .checks
                .borrow()
                .log
                .range(new)
                .for_each(|((_, index), facts)| history.apply(*index, facts));
        }
        let shard = self.any_shard();
        if self.draw(4) == 0 {
            self.check_flushed(self.any_member(shard), shard)?;
        }
        if self.is_due(60) && self.objects.writes.len() < CALLS_MAX {
            self.begin_writes(shard);
        }
        if self.is_due(40) && self.objects.reads.len() < CALLS_MAX {
            self.begin_read(self.any_member(shard), shard);
        }
        for mut write in std::mem::take(&mut self.objects.writes) {
            let goes_on = self.step_write(&mut write);
            let wrong =
                |what| found("linearizable", format!("node {}, shard {}: {what}", write.node, write.shard));
            if goes_on.map_err(wrong)? {
                self.objects.writes.push(write);
            }
        }
        self.step_restores()?;
        self.step_reads()
    }

    /// Begins a batch, or several puts at once.
    fn begin_writes(&mut self, shard: ShardId) {
        let (path, history) = (self.any_name(), &self.objects.histories[&shard]);
        let condition = Some((path.clone(), history.at(history.end).get(&path).map(|(id, _)| *id)));
        let condition = condition.filter(|_| self.draw(2) == 0);
        let is_race = self.draw(6) == 0;
        for _ in 0..if is_race { 3 } else { 1 } {
            // Now and then a client writes without the lease.
            let node = if self.draw(8) == 0 { self.any_member(shard) } else { self.any_writer(shard) };
            if self.cluster.shard(node, shard).is_none() {
                continue;
            }
            let mut request = Request { condition: condition.clone(), steps: Vec::new() };
            if is_race {
                // Small puts of different names may share an entry.
                let path = if condition.is_some() { path.clone() } else { self.any_name() };
                request.steps.push(Step::Put(path, self.new_body(self.any_size())));
            } else {
                self.add_step(&mut request, node, shard, path.clone());
            }
            while self.draw(4) == 0 {
                self.add_step(&mut request, node, shard, self.any_name());
            }
            self.begin_write(node, shard, request);
        }
    }

    /// Adds a step that changes a path, unless the batch has that path already.
    fn add_step(&mut self, request: &mut Request, node: NodeId, shard: ShardId, to: String) {
        let from = self.any_object(shard);
        let has_source = from != to && !request.names(&from);
        let step = match self.draw(12) {
            _ if request.names(&to) => return,
            // The next content takes the name from which the renamed file has to land.
            0 if has_source && !from.starts_with(REGISTERED) => {
                request.steps.push(Step::Rename(from.clone(), to));
                Step::Put(from, self.new_body(self.any_size()))
            }
            0..3 if has_source => Step::Rename(from, to),
            3 | 4 if has_source => Step::Copy(from, to),
            5 if has_source => Step::Delete(from),
            6 => {
                let body = self.new_body(self.any_size());
                let path = format!("{REGISTERED}{}", body.number);
                self.cluster.seal_bytes(node, shard, path.clone(), &content(body.number, body.bytes), false);
                Step::Register(path, body)
            }
            _ => Step::Put(to, self.new_body(self.any_size())),
        };
        request.steps.push(step);
    }

    pub(super) fn begin_write(&mut self, node: NodeId, shard: ShardId, request: Request) {
        let mut write = self.new_write(node, shard, request);
        let item = [Item::Objects, Item::Streams, Item::Uploads][self.draw(3) as usize];
        if let Some(Step::Put(_, body)) = write.request.steps.first()
            && item != Item::Objects
            && self.plan.has(item)
        {
            write.feeding = self.feed(item, node, shard, *body);
            write.item = item;
            write.slowness = [1, 1, 100, 1500][self.draw(4) as usize];
        }
        self.objects.writes.push(write);
    }

    pub(super) fn new_write(&mut self, node: NodeId, shard: ShardId, request: Request) -> Write {
        for path in request.targets() {
            // Faults damage only the files that this list has.
            self.cluster.ledger.sealed.entry((shard, path.clone())).or_default();
        }
        self.cluster.ledger.next += 1;
        Write {
            node,
            shard,
            request,
            item: Item::Objects,
            repetition: match self.draw(2) {
                0 => Repetition::Token(format!("batch-{}", self.cluster.ledger.next)),
                _ => Repetition::Never,
            },
            feeding: None,
            fed: Fed::default(),
            slowness: 1,
            attempts: 0,
            began: self.objects.history(shard).end,
            is_in_doubt: false,
            next_attempt: self.now(),
            gives_up_at: self.now().plus(secs(8)),
            reply: None,
        }
    }

    /// Makes an attempt, if the node runs.
    pub(super) fn send_write(&self, write: &mut Write, time: Nanos) {
        if let Some((_, handle)) = self.handle(write.node, write.shard) {
            write.attempts += 1;
            write.next_attempt = self.now().plus(secs(1));
            write.reply = Some(handle.within(time).commit(write.batch()));
        }
    }

    /// Takes the next step of a write. Returns whether the write goes on.
    fn step_write(&mut self, write: &mut Write) -> Result<bool, String> {
        if let Some(answer) = write.reply.as_mut().and_then(poll) {
            return self.check_answer(write, answer);
        }
        if self.now() < write.next_attempt || (write.reply.is_some() && !write.is_numbered()) {
            return Ok(true);
        }
        if let Some(abandoned) = write.reply.take() {
            write.is_in_doubt = true;
            self.keep(None, abandoned);
        }
        let vanishes = write.slowness > 1 && self.draw(16) == 0;
        if self.now() > write.gives_up_at || vanishes {
            return Ok(self.end_write(write, write.began, "given up"));
        }
        if let Some(mut feeding) = write.feeding.take() {
            write.next_attempt = self.now().plus(millis(self.draw(write.slowness)));
            match poll_call(Pin::new(&mut feeding)) {
                None => write.feeding = Some(feeding),
                Some(Ok(fed)) => write.fed = fed,
                // The batch then brings its content itself.
                Some(Err(error)) => {
                    self.tell(format_args!("node {} fails in {:?}: {error}", write.node, write.item))
                }
            }
            return Ok(true);
        }
        if write.is_numbered() {
            write.node = self.any_writer(write.shard);
        }
        if !write.is_numbered() || self.has_floor(write.node, write.shard) {
            // The shortest time ends amid the steps of a large put.
            self.send_write(write, millis([4, 1000, 1000, 1000, 3000, 6000][self.draw(6) as usize]));
        }
        Ok(true)
    }

    fn check_answer(
        &mut self,
        write: &mut Write,
        answer: Result<Committed, ChangeError>,
    ) -> Result<bool, String> {
        let Write { node, shard, began, .. } = *write;
        let Write { request, repetition, item, .. } = &*write;
        self.tell(format_args!(
            "node {node}, shard {shard}, {item:?}: {request:?} as {repetition:?}: {answer:?}"
        ));
        let refusal = match answer {
            Ok(done) => {
                let holder = self.objects.holders.borrow().get(&(shard, done.index)).copied();
                if let Some(holder) = holder.filter(|holder| ![NodeId(0), node].contains(holder)) {
                    return Err(format!("{request:?} is applied while node {holder} has the writer lease"));
                }
                self.objects.count(match write.fed {
                    Fed { content: None, .. } => "committed",
                    Fed { upload: None, .. } => "committed streams",
                    Fed { .. } => "committed uploads",
                });
                for _ in (1..write.attempts).filter(|_| write.is_numbered() && write.is_in_doubt) {
                    self.objects.history(shard).doubt_between(began, done.index, request.clone());
                }
                self.copies.named.extend(done.segments.iter().map(|id| (shard, *id)));
                return self.objects.history(shard).acknowledge(began, request, &done).map(|()| false);
            }
            Err(ChangeError::ConditionFailed { condition, .. })
                if write.fed.upload.is_some() && condition >= request.condition.is_some().into() =>
            {
                return Ok(self.end_write(write, began, "uploads ended"));
            }
            Err(ChangeError::ConditionFailed { .. }) => Refusal::Condition,
            Err(ChangeError::NotFound { path }) => Refusal::NotFound(path),
            Err(error @ (ChangeError::Path { .. } | ChangeError::Refused { .. })) => {
                return Err(format!("{request:?} is valid: {error}"));
            }
            Err(error) => {
                // Every other error says that nothing has happened.
                write.is_in_doubt |= matches!(error, ChangeError::OutcomeUnknown | ChangeError::Stopped);
                (write.reply, write.next_attempt) = (None, self.now().plus(millis(100)));
                // A stream ends with its process.
                write.fed.content.take_if(|_| error == ChangeError::Stopped);
                let is_safe = write.repetition != Repetition::Never || !write.is_in_doubt;
                let repeats = is_safe && (error.is_retryable() || error == ChangeError::Stopped);
                return Ok(repeats || self.end_write(write, began, "failed"));
            }
        };
        let history = self.objects.history(shard);
        let place = history.place(began, |names| request.is_refused(names, &refusal));
        let place = place.ok_or_else(|| format!("no state since {began} gives {request:?} {refusal:?}"))?;
        Ok(self.end_write(write, place, "refused"))
    }

    /// Ends a write without a commit, and returns false. An attempt without an answer may take effect after an index.
    fn end_write(&mut self, write: &Write, after: LogIndex, answer: &'static str) -> bool {
        self.objects.count(if write.is_in_doubt { "in doubt" } else { answer });
        let effects = if write.is_numbered() { write.attempts } else { 1 };
        for _ in (0..effects).filter(|_| write.is_in_doubt) {
            self.objects.history(write.shard).doubt(after, write.request.clone());
        }
        false
    }

    pub(super) fn new_body(&mut self, bytes: usize) -> Body {
        self.cluster.ledger.next += 1;
        let number = self.cluster.ledger.next;
        let body = Body { number, bytes, root: root_of(&content(number, bytes)) };
        self.objects.bodies.insert(body.root, (body, self.cluster.sim.now()));
        body
    }

    pub(super) fn any_size(&self) -> usize {
        (match self.draw(60) {
            0 => (1 + self.draw(2)) * CHUNK_BYTES as u64 + self.draw(3),
            1..5 => 0,
            5..17 => INLINE_FILE_BYTES_MAX - 1 + self.draw(3),
            17..38 => INLINE_FILE_BYTES_MAX + self.draw(60_000),
            _ => 8 + self.draw(6000),
        }) as usize
    }

    pub(super) fn any_name(&self) -> String {
        format!("{OBJECTS}{}", NAMES[self.draw(NAMES.len() as u64) as usize])
    }

    /// Returns a path that mostly exists. The newest object has often not landed everywhere, so it is preferred.
    pub(super) fn any_object(&self, shard: ShardId) -> String {
        let history = &self.objects.histories[&shard];
        let mut names = history.at(history.end).iter();
        let place = self.draw(names.len() as u64 + 1) as usize;
        let chosen = if self.draw(3) == 0 { names.max_by_key(|(_, (id, _))| *id) } else { names.nth(place) };
        chosen.map_or_else(|| self.any_name(), |(path, _)| path.clone())
    }
}
