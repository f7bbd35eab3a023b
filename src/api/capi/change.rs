//! Changes of a shard's manifest.

use std::ffi::c_char;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use super::object::condition_of;
use super::pointers::{borrowed, freed, handle, required, store, text};
use super::{Fault, RingwayEngine, RingwayObjectId, RingwayResult, RingwayStream, call};
use crate::api::internal::repeat;
use crate::base::ids::Nanos;
use crate::{
    Batch, Change, ChangeError, ChangeOptions, Committed, Condition, Durability, PutStream, Shard, block_on,
};

/// Copies of a file's content that a registration waits for.
#[repr(C)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RingwayDurability {
    /// A majority has the entry in its log. The content may still be on this node only.
    Committed = 0,
    /// A majority also stores the content.
    Quorum = 1,
    /// Every node stores the content.
    All = 2,
}

/// Changes that happen together or not at all.
pub struct RingwayBatch(Mutex<Steps>);

#[derive(Clone, Default)]
struct Steps {
    steps: Vec<Step>,
    conditions: Vec<Condition>,
    /// Token of all attempts to commit these steps, if they have a put.
    token: Arc<OnceLock<String>>,
}

#[derive(Clone)]
enum Step {
    Change(Change),
    Put { path: String, stream: Arc<Mutex<PutStream>> },
}

/// Stores a new batch without changes in `*batch`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_batch_new(batch: *mut *mut RingwayBatch) -> RingwayResult {
    call(|| {
        required("batch", batch)?;
        store(batch, handle(RingwayBatch(Mutex::default())));
        Ok(())
    })
}

/// Adds the registration of a sealed file. `path` is relative to the shard's directory.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_batch_register(
    batch: *mut RingwayBatch,
    path: *const c_char,
) -> RingwayResult {
    add(batch, || Ok(Change::register(text("path", path)?)))
}

/// Adds the new content of a path that is registered.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_batch_update(
    batch: *mut RingwayBatch,
    path: *const c_char,
) -> RingwayResult {
    add(batch, || Ok(Change::update(text("path", path)?)))
}

/// Adds the deletion of a path. `reason` is told in events.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_batch_delete(
    batch: *mut RingwayBatch,
    path: *const c_char,
    reason: *const c_char,
) -> RingwayResult {
    add(batch, || Ok(Change::delete(text("path", path)?, text("reason", reason)?)))
}

/// Adds a put, which gives a path the content of a stream of the same node and shard. `condition` and `expected` are
/// those of `ringway_put`. The batch keeps the stream, so the caller may free it. Since interface 4.
///
/// Such a batch may have further puts and deletions, but no registration or update. `ringway_apply` makes up to three
/// attempts, and waits for a majority at least. The batch happens at most once, however often it is applied. If the
/// durability is not reached in time, the result is `RINGWAY_RESULT_RETRY`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_batch_put(
    batch: *mut RingwayBatch,
    path: *const c_char,
    stream: *const RingwayStream,
    condition: i32,
    expected: *const RingwayObjectId,
) -> RingwayResult {
    call(|| {
        let path = text("path", path)?;
        let condition = condition_of(path, condition, expected)?;
        let put = Step::Put { path: path.to_owned(), stream: Arc::clone(&borrowed("stream", stream)?.0) };
        borrowed("batch", batch)?.0.lock().add(put, condition);
        Ok(())
    })
}

fn add(batch: *mut RingwayBatch, change: impl FnOnce() -> Result<Change, Fault>) -> RingwayResult {
    call(|| {
        borrowed("batch", batch)?.0.lock().add(Step::Change(change()?), None);
        Ok(())
    })
}

/// Frees a batch.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_batch_free(batch: *mut RingwayBatch) {
    call(|| {
        drop(freed(batch));
        Ok(())
    });
}

/// Commits a batch. `durability` is a `RingwayDurability`. `*index` gets the log index of the change, for
/// `ringway_view`; null if it is not needed. After `RINGWAY_RESULT_RETRY`, the same batch can be applied again. The
/// batch is not freed.
///
/// If the time ends after the commit and before the durability is reached, the call sets `*index` and returns
/// `RINGWAY_RESULT_NOT_REACHED`. The content may then be on this node only. Do not apply the batch again. To wait
/// once more for a file, call `ringway_register` with its path.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_apply(
    engine: *const RingwayEngine,
    shard: u32,
    batch: *const RingwayBatch,
    durability: i32,
    timeout_millis: u64,
    index: *mut u64,
) -> RingwayResult {
    call(|| {
        let steps = borrowed("batch", batch)?.0.lock().clone();
        commit(borrowed("engine", engine)?, shard, &steps, durability, timeout_millis, index)
    })
}

/// Registers one sealed file, as a batch with one registration does.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_register(
    engine: *const RingwayEngine,
    shard: u32,
    path: *const c_char,
    durability: i32,
    timeout_millis: u64,
    index: *mut u64,
) -> RingwayResult {
    call(|| {
        let steps = Steps::of(Change::register(text("path", path)?));
        commit(borrowed("engine", engine)?, shard, &steps, durability, timeout_millis, index)
    })
}

/// Deletes one path, as a batch with one deletion does.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_delete(
    engine: *const RingwayEngine,
    shard: u32,
    path: *const c_char,
    reason: *const c_char,
    timeout_millis: u64,
    index: *mut u64,
) -> RingwayResult {
    call(|| {
        let steps = Steps::of(Change::delete(text("path", path)?, text("reason", reason)?));
        let durability = RingwayDurability::Committed as i32;
        commit(borrowed("engine", engine)?, shard, &steps, durability, timeout_millis, index)
    })
}

impl From<ChangeError> for Fault {
    fn from(error: ChangeError) -> Self {
        let result = if error == ChangeError::Stopped {
            RingwayResult::Stopped
        } else if matches!(error, ChangeError::Elsewhere(_)) {
            RingwayResult::Elsewhere
        } else if matches!(error, ChangeError::ConditionFailed { .. }) {
            RingwayResult::ConditionFailed
        } else if error.is_retryable() {
            RingwayResult::Retry
        } else {
            RingwayResult::Refused
        };
        Self::new(result, error)
    }
}

impl Steps {
    fn of(change: Change) -> Self {
        Self { steps: vec![Step::Change(change)], ..Self::default() }
    }

    fn add(&mut self, step: Step, condition: Option<Condition>) {
        self.steps.push(step);
        self.conditions.extend(condition);
        self.token = Arc::default();
    }

    /// Commits steps that are puts and deletions.
    fn put(&self, shard: &Shard, durability: Durability) -> Result<Committed, ChangeError> {
        let attempt = |token| {
            let batch = self.steps.iter().fold(Batch::new(), |batch, step| match step {
                Step::Put { path, stream } => batch.put(path, &*stream.lock()),
                Step::Change(Change::Delete { path, reason }) => batch.delete(path).reason(reason),
                Step::Change(Change::Register(_) | Change::Update(_)) => {
                    unreachable!("the caller has refused such a batch")
                }
            });
            let batch = self.conditions.iter().cloned().fold(batch, Batch::require);
            let batch = batch.once(self.token.get_or_init(|| token));
            // Every put has a majority at its commit.
            let wants_all = matches!(durability, Durability::Landed(_));
            shard.commit(if wants_all { batch.durability(durability) } else { batch })
        };
        block_on(repeat(shard, attempt))
    }

    /// Returns the steps, unless one of them is a put.
    fn changes(&self) -> Option<Vec<Change>> {
        let change = |step: &Step| match step {
            Step::Change(change) => Some(change.clone()),
            Step::Put { .. } => None,
        };
        self.steps.iter().map(change).collect()
    }

    fn has_registration(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::Change(Change::Register(_) | Change::Update(_))))
    }
}

fn commit(
    engine: &RingwayEngine,
    shard: u32,
    steps: &Steps,
    durability: i32,
    timeout_millis: u64,
    index: *mut u64,
) -> Result<(), Fault> {
    let all = [RingwayDurability::Committed, RingwayDurability::Quorum, RingwayDurability::All];
    let known = all.into_iter().find(|known| *known as i32 == durability);
    let durability = match known.ok_or_else(|| Fault::invalid("durability is unknown"))? {
        RingwayDurability::Committed => Durability::Committed,
        RingwayDurability::Quorum => Durability::LandedQuorum,
        RingwayDurability::All => Durability::Landed(u32::MAX),
    };
    let options = ChangeOptions { durability, timeout: Nanos::from_millis(timeout_millis) };
    let shard = engine.shard(shard)?;
    let applied = match steps.changes() {
        Some(changes) => shard.impatient().batch(changes, options).wait(),
        None if steps.has_registration() => {
            return Err(Fault::invalid("a batch with a put takes no registration and no update"));
        }
        None => steps.put(&shard.within(options.timeout), durability),
    };
    let done = applied.or_else(ChangeError::into_committed).map_err(|error| engine.or_stopped(error))?;
    store(index, done.index.0);
    if done.reached {
        return Ok(());
    }
    let landed = done.landed;
    let replicas = done.replicas;
    let why = format!("the change is committed, but only {landed} of {replicas} nodes store its content yet");
    Err(Fault::new(RingwayResult::NotReached, why))
}
