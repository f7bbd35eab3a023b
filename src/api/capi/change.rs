//! Changes of a shard's manifest.

use std::ffi::c_char;

use parking_lot::Mutex;

use super::pointers::{borrowed, freed, handle, required, store, text};
use super::{Fault, RingwayEngine, RingwayResult, call};
use crate::base::ids::Nanos;
use crate::{Change, ChangeError, ChangeOptions, Durability};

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
pub struct RingwayBatch(Mutex<Vec<Change>>);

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

fn add(batch: *mut RingwayBatch, change: impl FnOnce() -> Result<Change, Fault>) -> RingwayResult {
    call(|| {
        borrowed("batch", batch)?.0.lock().push(change()?);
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
        let changes = borrowed("batch", batch)?.0.lock().clone();
        commit(borrowed("engine", engine)?, shard, changes, durability, timeout_millis, index)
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
        let changes = vec![Change::register(text("path", path)?)];
        commit(borrowed("engine", engine)?, shard, changes, durability, timeout_millis, index)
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
        let changes = vec![Change::delete(text("path", path)?, text("reason", reason)?)];
        let durability = RingwayDurability::Committed as i32;
        commit(borrowed("engine", engine)?, shard, changes, durability, timeout_millis, index)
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

fn commit(
    engine: &RingwayEngine,
    shard: u32,
    changes: Vec<Change>,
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
    let applied = engine.shard(shard)?.impatient().batch(changes, options).wait();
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
