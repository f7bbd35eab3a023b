//! Files that the holders receive while they are written.

use std::ffi::c_void;
use std::sync::Arc;

use parking_lot::Mutex;

use super::pointers::{borrowed, bytes, freed, handle, required, store};
use super::{Fault, RingwayEngine, RingwayResult, call};
use crate::base::ids::Nanos;
use crate::{PutStream, block_on};

/// File that is written in order, and that all holders receive meanwhile. No reader sees it until a batch puts it.
/// Since interface 4.
pub struct RingwayStream(pub(super) Arc<Mutex<PutStream>>);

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
        let content = bytes("content", content, length)?;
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
