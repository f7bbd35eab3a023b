//! Objects: puts with a condition, streams for large ones, and verified reads of ranges.

use std::ffi::{c_char, c_void};
use std::sync::Arc;

use futures_util::TryStreamExt;
use parking_lot::Mutex;

use super::pointers::{borrowed, bytes, freed, handle, required, store, store_bytes, text};
use super::{Fault, RingwayEngine, RingwayResult, call};
use crate::api::internal::repeat;
use crate::base::ids::{LogIndex, Nanos, SegmentId};
use crate::{Batch, ChangeError, Condition, Object, PutStream, block_on};

/// Condition of a put. Since interface 3.
#[repr(C)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RingwayCondition {
    /// The path gets the content, whether it exists or not.
    None = 0,
    /// The path does not exist.
    Absent = 1,
    /// The path has the version with the expected id.
    Unchanged = 2,
}

/// Id of one version of an object. Each put gives a new one. The caller allocates this structure, so it never gets
/// more fields. Since interface 3.
#[repr(C)]
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RingwayObjectId {
    /// Log index of the put, for `ringway_view`.
    pub index: u64,
    /// Position of the put in its log entry.
    pub ordinal: u32,
}

/// One version of a path. No read returns the bytes of another version. Since interface 3.
pub struct RingwayObject(Object);

/// File that is written in order, and that all holders receive meanwhile. No reader sees it until a batch puts it.
/// Since interface 4.
pub struct RingwayStream(pub(super) Arc<Mutex<PutStream>>);

impl From<SegmentId> for RingwayObjectId {
    fn from(id: SegmentId) -> Self {
        Self { index: id.index.0, ordinal: id.ordinal }
    }
}

/// Gives a path the `length` bytes at `content`, and returns when a majority has them on disk. `condition` is a
/// `RingwayCondition`, and `expected` is read for `RINGWAY_CONDITION_UNCHANGED` only. `*id` gets the id of the new
/// version; null if it is not needed. Since interface 3.
///
/// The call makes up to three attempts, each of which waits `timeout_millis` without progress. The put happens at most
/// once. After `RINGWAY_RESULT_UNKNOWN` and `RINGWAY_RESULT_STOPPED` it may have happened, and after any other failure
/// it has not.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_put(
    engine: *const RingwayEngine,
    shard: u32,
    path: *const c_char,
    content: *const c_void,
    length: usize,
    condition: i32,
    expected: *const RingwayObjectId,
    timeout_millis: u64,
    id: *mut RingwayObjectId,
) -> RingwayResult {
    call(|| {
        let engine = borrowed("engine", engine)?;
        let path = text("path", path)?;
        let content = bytes("content", content, length)?;
        let condition = condition_of(path, condition, expected)?;
        let shard = engine.shard(shard)?.within(Nanos::from_millis(timeout_millis));
        let attempt = |token| {
            let batch = Batch::new().put(path, content).once(token);
            shard.commit(condition.iter().cloned().fold(batch, Batch::require))
        };
        let done = block_on(repeat(&shard, attempt)).map_err(|error| {
            match error == ChangeError::OutcomeUnknown {
                true => engine.or_stopped(Fault::new(RingwayResult::Unknown, error)),
                false => engine.or_stopped(error),
            }
        })?;
        done.segments.first().into_iter().for_each(|segment| store(id, (*segment).into()));
        Ok(())
    })
}

/// Stores a new, empty stream in `*stream`. `timeout_millis` limits each wait of a write in which no bytes move. Since
/// interface 4.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_stream_new(
    engine: *const RingwayEngine,
    shard: u32,
    timeout_millis: u64,
    stream: *mut *mut RingwayStream,
) -> RingwayResult {
    call(|| {
        required("stream", stream)?;
        let shard = borrowed("engine", engine)?.shard(shard)?.within(Nanos::from_millis(timeout_millis));
        store(stream, handle(RingwayStream(Arc::new(Mutex::new(PutStream::new(&shard))))));
        Ok(())
    })
}

/// Appends the `length` bytes at `content`. The stream has a buffer of 1 MiB, so tiny writes are cheap. Only the put
/// makes the bytes durable. Since interface 4.
///
/// The result is never `RINGWAY_RESULT_RETRY`. After a failed write, all further writes and puts are refused: free the
/// stream, and write the file again. A write after the first `ringway_apply` of the stream is refused too.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_stream_write(
    stream: *mut RingwayStream,
    content: *const c_void,
    length: usize,
) -> RingwayResult {
    call(|| {
        let mut stream = borrowed("stream", stream)?.0.lock();
        // A cancelled write ends the stream, so that no put takes the file without these bytes.
        let content = bytes("content", content, length).inspect_err(|_| drop(stream.append(&[])))?;
        block_on(stream.append(content)).map_err(|error| match error.is_retryable() {
            true => Fault::new(RingwayResult::Failed, error),
            false => error.into(),
        })
    })
}

/// Frees a stream. Once no batch has it either, all nodes drop the bytes that no put has used. Since interface 4.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_stream_free(stream: *mut RingwayStream) {
    call(|| {
        drop(freed(stream));
        Ok(())
    });
}

pub(super) fn condition_of(
    path: &str,
    number: i32,
    expected: *const RingwayObjectId,
) -> Result<Option<Condition>, Fault> {
    let all = [RingwayCondition::None, RingwayCondition::Absent, RingwayCondition::Unchanged];
    let known = all.into_iter().find(|known| *known as i32 == number);
    Ok(match known.ok_or_else(|| Fault::invalid("condition is unknown"))? {
        RingwayCondition::None => None,
        RingwayCondition::Absent => Some(Condition::not_registered(path)),
        RingwayCondition::Unchanged => {
            let RingwayObjectId { index, ordinal } = *borrowed("expected", expected)?;
            Some(Condition::segment(path, SegmentId { index: LogIndex(index), ordinal }))
        }
    })
}

/// Stores the current version of a path in `*object`, its id in `*id` and its size in `*length`. `id` and `length` may
/// be null. The answer covers every change that any node acknowledged before the call. `timeout_millis` also holds for
/// the object's reads. Since interface 3.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_get(
    engine: *const RingwayEngine,
    shard: u32,
    path: *const c_char,
    timeout_millis: u64,
    object: *mut *mut RingwayObject,
    id: *mut RingwayObjectId,
    length: *mut u64,
) -> RingwayResult {
    call(|| {
        required("object", object)?;
        let engine = borrowed("engine", engine)?;
        let path = text("path", path)?;
        let shard = engine.shard(shard)?.within(Nanos::from_millis(timeout_millis));
        let found =
            block_on(repeat(&shard, |_| shard.get(path))).map_err(|error| engine.or_stopped(error))?;
        store(id, found.info().id.into());
        store(length, found.info().bytes);
        store(object, handle(RingwayObject(found)));
        Ok(())
    })
}

/// Copies up to `length` verified bytes from `offset` on to `buffer`, and stores their number in `*count`. It is less
/// than `length` only at the object's end. After `RINGWAY_RESULT_FAILED`, get the path again: the version may have been
/// replaced before its first read. Since interface 3.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_object_read(
    object: *const RingwayObject,
    offset: u64,
    buffer: *mut c_void,
    length: usize,
    count: *mut usize,
) -> RingwayResult {
    call(|| {
        let object = &borrowed("object", object)?.0;
        if length > 0 {
            required("buffer", buffer)?;
        }
        let copy = async {
            let pieces = object.stream(offset..offset.saturating_add(length as u64)).await?;
            let add = async |copied: usize, piece: Vec<u8>| {
                store_bytes(buffer, copied, &piece);
                Ok(copied + piece.len())
            };
            pieces.try_fold(0, add).await
        };
        store(count, block_on(copy)?);
        Ok(())
    })
}

/// Frees an object. The file of a deleted or replaced version may be removed from then on. Since interface 3.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_object_free(object: *mut RingwayObject) {
    call(|| {
        drop(freed(object));
        Ok(())
    });
}
