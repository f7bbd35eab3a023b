//! Receiving side of a transfer: plans the objects against the manifest, and feeds their contents to the writer.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::take;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::content::Incoming;
use super::messages::{
    ObjectOutcome, ObjectResult, ObjectsAnswer, ObjectsRequest, SavedObject, StopKind, TransferStop,
};
use super::send::OBJECTS_MAX;
use super::writer::{FirstPut, Outcome, Step, Writer};
use crate::base::ids::{Nanos, ShardId, UnixNanos};
use crate::handles::engine::Engine;
use crate::handles::shard::Shard;
use crate::node::state::request::Request;
use crate::shard::types::buckets::BucketVersion;
use crate::shard::types::change::ChangeError;
use crate::shard::types::lookup::SegmentInfo;
use crate::uring::{Core, Priority, sleep};

/// Time-out of each wait of a commit in which no bytes move.
const COMMIT_TIMEOUT: Nanos = Nanos::from_secs(20);
/// Most transfers of a node. A further one ends the oldest. Each has one batch in memory.
const TRANSFERS_MAX: usize = 8;
/// Interval of the check for a sender that has gone. A transfer ends after a whole interval without a request.
const IDLE_INTERVAL: Nanos = Nanos::from_secs(30);

/// Reasons why a path does not get its file or its object.
pub(crate) const OTHER_CONTENT: &str =
    "the shard has other content under this path; delete that first, or restore elsewhere";
pub(crate) const GROWING: &str = "the shard has a growing file under this path; restore elsewhere";
const LOST_FILE: &str = "the shard lists it as a registered file, and lacks its content; restore on a holder";

/// Transfers of one node, the oldest first.
#[derive(Default)]
struct Transfers(Mutex<VecDeque<Slot>>);

struct Slot {
    name: String,
    /// State of the transfer. `None` while a request works on it.
    receiver: Option<Receiver>,
    /// Whether no request has come since the last check.
    is_idle: bool,
}

struct Receiver {
    writer: Writer,
    /// Number of the next request.
    number: u64,
    /// Steps whose contents have not begun, by the positions of their objects.
    wanted: BTreeMap<usize, Step>,
    /// Step whose content is arriving.
    open: Option<(usize, Step, Incoming)>,
    results: Vec<ObjectResult>,
}

/// Answers a request of a transfer into this node's copy of a shard.
pub(super) async fn receive(engine: &Engine, request: &ObjectsRequest) -> ObjectsAnswer {
    let node = engine.config().node.0;
    let transfers = engine.local::<Transfers>();
    let mut receiver = match transfers.receiver_for(engine, request) {
        Ok(receiver) => receiver,
        Err(stop) => return ObjectsAnswer { node, results: Vec::new(), stop: Some(stop) },
    };
    let stop = receiver.take(request).await.err();
    let results = receiver.take_results();
    let has_ended = stop.is_some() || request.is_last || (request.number == 0 && receiver.wanted.is_empty());
    transfers.put_back(&request.transfer, (!has_ended).then_some(receiver));
    ObjectsAnswer { node, results, stop }
}

impl Transfers {
    /// Takes the state of a request's transfer out of its slot. A first request gets a new slot.
    fn receiver_for(
        self: &Arc<Self>,
        engine: &Engine,
        request: &ObjectsRequest,
    ) -> Result<Receiver, TransferStop> {
        let mut slots = self.0.lock();
        if request.number > 0 {
            let slot = slots.iter_mut().find(|slot| slot.name == request.transfer);
            let receiver = slot.and_then(|slot| slot.receiver.take_if(|next| next.number == request.number));
            let why = || format!("node {} has ended the transfer, as by a restart", engine.config().node);
            return receiver.ok_or_else(|| TransferStop::new(StopKind::Unavailable, why()));
        }
        let shard = engine.shard(ShardId(request.shard));
        let shard = shard.map_err(|error| TransferStop::new(StopKind::Refused, error))?;
        let transfers = Arc::downgrade(self);
        let name = request.transfer.clone();
        let spawn =
            Request::call(|_| drop(Core::current().spawn(Priority::Bulk, end_when_idle(transfers, name))));
        engine.first_core().try_send(spawn).map_err(|_| ChangeError::TooMany)?;
        slots.retain(|slot| slot.name != request.transfer);
        if slots.len() == TRANSFERS_MAX {
            slots.pop_front();
        }
        slots.push_back(Slot { name: request.transfer.clone(), receiver: None, is_idle: false });
        Ok(Receiver {
            writer: Writer::new(shard.within(COMMIT_TIMEOUT), None),
            number: 0,
            wanted: BTreeMap::new(),
            open: None,
            results: Vec::new(),
        })
    }

    /// Stores the state of a transfer for its next request. Without one, the transfer ends.
    fn put_back(&self, name: &str, receiver: Option<Receiver>) {
        let mut slots = self.0.lock();
        let Some(at) = slots.iter().position(|slot| slot.name == name) else { return };
        match receiver {
            Some(receiver) => {
                slots[at] = Slot { name: name.to_owned(), receiver: Some(receiver), is_idle: false }
            }
            None => drop(slots.remove(at)),
        }
    }

    /// Ends a transfer that has had no request since the last call. Returns whether the transfer still exists.
    fn expire(&self, name: &str) -> bool {
        let mut slots = self.0.lock();
        slots.retain(|slot| slot.name != name || !slot.is_idle || slot.receiver.is_none());
        slots.iter_mut().find(|slot| slot.name == name).map(|slot| slot.is_idle = true).is_some()
    }
}

impl Receiver {
    async fn take(&mut self, request: &ObjectsRequest) -> Result<(), TransferStop> {
        let invalid =
            |why: &str| TransferStop::new(StopKind::Refused, format!("the request is not valid: {why}"));
        self.number += 1;
        if request.objects.len() > OBJECTS_MAX {
            return Err(invalid("it has too many objects"));
        } else if request.number == 0 {
            self.plan(&request.objects).await?;
        }
        let mut content = &request.content[..];
        for piece in &request.pieces {
            let bytes =
                content.split_off(..piece.bytes).ok_or_else(|| invalid("it lacks the bytes of a piece"))?;
            let (step, mut incoming) = match self.open.take().filter(|(object, ..)| *object == piece.object) {
                Some((_, step, incoming)) => (step, incoming),
                None => {
                    let step = self.wanted.remove(&piece.object);
                    let step = step.ok_or_else(|| invalid("no object waits for one of its pieces"))?;
                    self.writer.reserve(&step).await?;
                    let version = step.content().expect("each step of a transfer is a put");
                    let incoming = Incoming::begin(self.writer.shard(), version).await?;
                    (step, incoming)
                }
            };
            incoming.write(request.content.slice_ref(bytes)).await?;
            if incoming.missing_bytes() > 0 {
                self.open = Some((piece.object, step, incoming));
            } else if let Some(payload) = incoming.finish() {
                self.writer.add(piece.object, step, Some(payload));
            } else {
                self.note(piece.object, ObjectOutcome::Damaged, "it has other content");
            }
        }
        if request.is_last {
            self.writer.flush().await?;
        }
        Ok(())
    }

    /// Gives each object a step, or else its result.
    async fn plan(&mut self, objects: &[SavedObject]) -> Result<(), ChangeError> {
        let shard = self.writer.shard().clone();
        let listed =
            shard.current_versions(objects.iter().map(|object| object.path.clone()).collect()).await?;
        let growing =
            BTreeSet::from_iter(shard.admin().tails().await?.tails.into_iter().map(|tail| tail.path));
        let is_lost = lacks_majority(&shard, objects, &listed).await?;
        for (position, (object, now)) in objects.iter().zip(listed).enumerate() {
            let SavedObject { path, bytes, root, put_at, tier, labels } = object.clone();
            let version = BucketVersion { path, id: (0, 0), root, bytes, labels };
            match now {
                Some(now) if now.root.to_string() != object.root => {
                    self.note(position, ObjectOutcome::Occupied, OTHER_CONTENT);
                }
                _ if growing.contains(&object.path) => self.note(position, ObjectOutcome::Occupied, GROWING),
                Some(now) if now.here || !is_lost => self.note(position, ObjectOutcome::Present, ""),
                Some(now) if now.put_at().is_none() => self.note(position, ObjectOutcome::Refused, LOST_FILE),
                // The labels and the time of a lost object may be newer than those of the backup.
                Some(now) => {
                    let first_put = FirstPut { at: now.sealed_at, tier: now.tier };
                    let version = BucketVersion { labels: now.labels, ..version };
                    self.wanted.insert(position, Step::put_again(version, first_put, Some(now.id)));
                }
                None => {
                    let first_put = FirstPut { at: UnixNanos(put_at), tier };
                    self.wanted.insert(position, Step::put_again(version, first_put, None));
                }
            }
        }
        Ok(())
    }

    fn note(&mut self, object: usize, outcome: ObjectOutcome, why: impl ToString) {
        self.results.push(ObjectResult { object, outcome, why: why.to_string() });
    }

    fn take_results(&mut self) -> Vec<ObjectResult> {
        for (object, outcome) in self.writer.take_outcomes() {
            match outcome {
                Outcome::Done => self.note(object, ObjectOutcome::Restored, ""),
                Outcome::Changed => self.note(object, ObjectOutcome::Occupied, OTHER_CONTENT),
                Outcome::Refused(ChangeError::Refused { why, .. }) => {
                    self.note(object, ObjectOutcome::Refused, why)
                }
                Outcome::Refused(error) => self.note(object, ObjectOutcome::Refused, error),
            }
        }
        take(&mut self.results)
    }
}

/// Returns whether no majority has all of the listed objects that this node lacks. The node may only be lagging.
async fn lacks_majority(
    shard: &Shard,
    objects: &[SavedObject],
    listed: &[Option<SegmentInfo>],
) -> Result<bool, ChangeError> {
    let absent = objects.iter().zip(listed).filter_map(|(object, now)| {
        now.as_ref().filter(|now| !now.here && now.root.to_string() == object.root).map(|now| now.id)
    });
    let absent = Vec::from_iter(absent);
    Ok(!absent.is_empty() && !shard.has_majority(absent).await?)
}

/// Ends a transfer whose sender has gone. That frees its memory, and its stream on the holders.
async fn end_when_idle(transfers: Weak<Transfers>, name: String) {
    sleep(IDLE_INTERVAL).await;
    while transfers.upgrade().is_some_and(|transfers| transfers.expire(&name)) {
        sleep(IDLE_INTERVAL).await;
    }
}
