//! Operators who restore the objects of a backup through any node, while clients write the same paths.
//!
//! The backup grows with each transfer. Its older objects come again, after clients have moved them or faults have
//! taken their files.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;

use ringway::admin::duties::EngineRequest;
use ringway::internal::restore::{ObjectOutcome, SavedObject, StopKind, Transfer, TransferStop};
use ringway::manifest::Change;
use ringway::{LogIndex, Nanos, NodeId, Reply, ShardId};

use crate::nodes::campaign::plan::Item;
use crate::nodes::campaign::run::Run;
use crate::nodes::checks::Found;
use crate::nodes::cluster::poll_call;
use crate::nodes::host::poll;
use crate::nodes::ledger::root_of;
use crate::nodes::millis;
use crate::nodes::tails::found;
use crate::nodes::transfers::{answer_member, send};
use crate::nodes::workload::content;

use super::model::{Body, Request, Step};
use super::writes::LABEL;

/// Beginning of the paths of a backup. The number of the content follows, and no client brings that content there.
const SAVED: &str = "objects/saved-";
/// Size of an object that the writer streams.
const STREAMED_BYTES: usize = (4 << 20) + 1;
/// Most transfers at a time.
const TRANSFERS_MAX: usize = 3;

#[derive(Default)]
pub struct Restores {
    backups: BTreeMap<ShardId, Vec<Body>>,
    running: Vec<Restore>,
    /// Wait of each node for a request that another member passes on.
    listeners: BTreeMap<NodeId, Reply<EngineRequest>>,
    /// Shards that have got an object since their last probe began.
    restored: BTreeSet<ShardId>,
}

/// Transfer that is under way.
struct Restore {
    node: NodeId,
    shard: ShardId,
    began: LogIndex,
    bodies: Vec<Body>,
    /// Position of the object whose stored content has a wrong bit, if there is such an object.
    damaged: usize,
    /// Longest pause between two steps of the transfer, in milliseconds.
    slowness: u64,
    next_step: Nanos,
    sending: Pin<Box<dyn Future<Output = (Transfer, Option<TransferStop>)>>>,
}

impl Restores {
    /// Returns the node and the shard of a transfer that is under way.
    pub fn pending(&self) -> Option<(NodeId, ShardId)> {
        self.running.first().map(|restore| (restore.node, restore.shard))
    }
}

impl Run {
    /// Begins a transfer just before an event, which then strikes at any of its steps.
    pub fn restore_before_event(&mut self, shard: ShardId) -> Result<(), Found> {
        if !self.plan.has(Item::Restores) || self.draw(3) == 0 {
            return Ok(());
        }
        self.begin_restore(self.any_node(), shard);
        self.work(millis(self.draw(30)))
    }

    pub(super) fn step_restores(&mut self) -> Result<(), Found> {
        if !self.plan.has(Item::Restores) {
            return Ok(());
        }
        self.serve_members();
        if self.is_due(400) && self.objects.restores.running.len() < TRANSFERS_MAX {
            self.begin_restore(self.any_node(), self.any_shard());
        }
        for mut restore in std::mem::take(&mut self.objects.restores.running) {
            if self.now() >= restore.next_step {
                restore.next_step = self.now().plus(millis(self.draw(restore.slowness)));
                if let Some((transfer, stop)) = poll_call(Pin::new(&mut restore.sending)) {
                    self.check_transfer(&restore, &transfer, stop).map_err(|what| {
                        found("restores", format!("node {}, shard {}: {what}", restore.node, restore.shard))
                    })?;
                    continue;
                }
            }
            self.objects.restores.running.push(restore);
        }
        Ok(())
    }

    /// Restores through any nodes until an object is back, as long as the shard has a majority.
    pub(super) fn probe_restores(&mut self, shard: ShardId) -> Result<(), Found> {
        if !self.plan.has(Item::Restores) {
            return Ok(());
        }
        self.objects.restores.restored.remove(&shard);
        self.soon(|run| {
            if run.objects.restores.restored.contains(&shard) || !run.is_writable(shard) {
                return Ok(None);
            }
            let node = run.any_node();
            if run.objects.restores.running.iter().all(|restore| restore.node != node) {
                run.begin_restore(node, shard);
            }
            Ok(Some(found("takes_writes", format!("shard {shard} takes no restore"))))
        })
    }

    /// Lets each node answer the requests that other members pass on. The last release refuses them.
    fn serve_members(&mut self) {
        for node in self.cluster.nodes() {
            let host = self.cluster.host(node);
            let listeners = &mut self.objects.restores.listeners;
            let listener = listeners.remove(&node);
            let Some(engine) = host.engine() else { continue };
            let mut listener = listener.unwrap_or_else(|| engine.admin().next_read());
            match poll(&mut listener) {
                None => drop(listeners.insert(node, listener)),
                Some(Ok(request)) if host.is_old => request.answer(Vec::new()),
                Some(Ok(request)) => self.keep(None, answer_member(engine.clone(), request)),
                Some(Err(_)) => {}
            }
        }
    }

    /// Begins a transfer of a new object and some older ones, if the node runs this build.
    fn begin_restore(&mut self, node: NodeId, shard: ShardId) {
        let host = self.cluster.host(node);
        let Some(engine) = host.engine().filter(|_| !host.is_old).cloned() else { return };
        let new = self.new_body(if self.draw(40) == 0 { STREAMED_BYTES } else { self.any_size() });
        // Faults damage only the files that this list has.
        self.cluster.ledger.sealed.entry((shard, path_of(new))).or_default();
        let backup = self.objects.restores.backups.entry(shard).or_default();
        backup.push(new);
        let count = backup.len() as u64;
        let mut bodies = backup.clone();
        bodies.retain(|body| body.number == new.number || self.draw(count) < 4);
        let damaged = self.draw(4 * bodies.len() as u64) as usize;
        let sent = bodies.clone();
        let sending = Box::pin(async move {
            let mut transfer = Transfer::new(shard.0, new.number.to_string());
            let objects = Vec::from_iter(sent.iter().copied().map(saved));
            let stored = |position: usize| stored_content(sent[position], position == damaged);
            let stop = send(&engine, &mut transfer, &objects, stored, |_| true).await;
            (transfer, stop.expect("the sender stays"))
        });
        let restore = Restore {
            node,
            shard,
            began: self.objects.history(shard).end,
            bodies,
            damaged,
            slowness: [1, 1, 100][self.draw(3) as usize],
            next_step: self.now(),
            sending,
        };
        self.objects.restores.running.push(restore);
        if self.draw(4) == 0 {
            let steps = vec![Step::Put(path_of(new), self.new_body(self.any_size()))];
            self.begin_write(self.any_writer(shard), shard, Request { condition: None, steps });
        }
    }

    /// Checks each outcome against the versions that its path has had during the transfer. Tells the history which
    /// changes the transfer may have made.
    fn check_transfer(
        &mut self,
        restore: &Restore,
        transfer: &Transfer,
        stop: Option<TransferStop>,
    ) -> Result<(), String> {
        let Restore { node, shard, began, .. } = *restore;
        self.tell(format_args!("node {node} restores into shard {shard}: {:?}, {stop:?}", transfer.results));
        if stop.as_ref().is_some_and(|stop| stop.kind == StopKind::Refused) {
            return Err(format!("the transfer is valid: {stop:?}"));
        }
        for (position, body) in restore.bodies.iter().copied().enumerate() {
            let path = path_of(body);
            let history = self.objects.history(shard);
            let versions = history.versions(began, &path);
            let own = Vec::from_iter(versions.iter().flatten().filter(|(_, root)| *root == body.root));
            let is_contested = versions.len() > 1 || versions.iter().flatten().count() > own.len();
            let is_damaged = position == restore.damaged && body.bytes > 0;
            let result = transfer.results.get(&position).map(|result| result.as_ref().expect("memory reads"));
            let outcome = result.map(|result| result.outcome);
            let (fits, answer) = match outcome {
                None => (stop.is_some(), "restores in doubt"),
                Some(ObjectOutcome::Restored) => (!own.is_empty() && !is_damaged, "restored"),
                Some(ObjectOutcome::Present) => (!own.is_empty(), "restores present"),
                Some(ObjectOutcome::Damaged) => (is_damaged, "restores damaged"),
                Some(ObjectOutcome::Occupied) => (is_contested, "restores occupied"),
                // A client has taken the path, and freed it again.
                Some(ObjectOutcome::Refused) => (versions.len() > 1, "restores refused"),
            };
            if !fits {
                return Err(format!("{body:?} gets {result:?}, and has had {versions:?} since {began}"));
            }
            let is_restored = outcome == Some(ObjectOutcome::Restored);
            if is_restored || (outcome.is_none() && !is_damaged) {
                let before = LogIndex(if is_restored { history.end.0 + 1 } else { u64::MAX });
                // A restore takes a free path, or replaces a lost version of its own content.
                for id in own.iter().map(|(id, _)| Some(*id)).chain([None]) {
                    let steps = vec![Step::Put(path.clone(), body)];
                    let request = Request { condition: Some((path.clone(), id)), steps };
                    history.doubt_between(began, before, request);
                }
            }
            self.objects.restores.restored.extend(is_restored.then_some(shard));
            self.objects.count(answer);
        }
        Ok(())
    }

    /// Returns a node, which may lack the shard or its lease.
    fn any_node(&self) -> NodeId {
        NodeId(1 + self.draw(self.cluster.shape.nodes))
    }
}

/// Checks that each restored object has the labels, the tier and the time of the backup.
pub fn check_restored(shard: ShardId, changes: &[Change]) -> Result<(), Found> {
    for change in changes {
        let (Change::Registered(entry) | Change::Updated { entry, .. }) = change else { continue };
        let number = entry.path().as_str().strip_prefix(SAVED).and_then(|number| number.parse().ok());
        // A client's empty content equals that of the backup.
        let Some(number) = number.filter(|_| entry.bytes > 0) else { continue };
        let bytes = entry.bytes as usize;
        let object = saved(Body { number, bytes, root: entry.root });
        let labels = object.labels.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let is_same =
            entry.labels().eq(labels) && entry.tier.0 == object.tier && entry.sealed_at.0 == object.put_at;
        if !is_same && entry.root == root_of(&content(number, bytes)) {
            return Err(found("restores", format!("shard {shard} has {entry:?} for {object:?}")));
        }
    }
    Ok(())
}

fn path_of(body: Body) -> String {
    format!("{SAVED}{}", body.number)
}

fn saved(body: Body) -> SavedObject {
    SavedObject {
        path: path_of(body),
        bytes: body.bytes as u64,
        root: body.root.to_string(),
        put_at: 1_000_000_000 + body.number,
        tier: (body.number % 2) as u8,
        labels: vec![(LABEL.to_owned(), body.number.to_string())],
    }
}

fn stored_content(body: Body, is_damaged: bool) -> Vec<u8> {
    let mut bytes = content(body.number, body.bytes).to_vec();
    if let Some(last) = bytes.last_mut() {
        *last ^= u8::from(is_damaged);
    }
    bytes
}
