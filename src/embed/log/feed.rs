//! Gives the appends of a log's queue to its present file, on the shard's core.
//!
//! Only the queue refuses appends, and it does so within the call. A mailbox or a file that refused one later would
//! leave a hole, because the caller's next append is on its way by then.

use std::future::poll_fn;
use std::task::Poll;

use super::writer::{Append, Shared};
use crate::base::ids::Nanos;
use crate::shard::types::log::{LogError, LogPosition};
use crate::shard::types::tail::TailError;
use crate::shard::{self};
use crate::uring::{Core, Notify, timeout};

/// Interval at which appends that cannot go on are tried again, and compared with their time-out.
pub(super) const TICK: Nanos = Nanos::from_millis(20);
/// Interval at which a writer without space looks for it.
const SPACE_TICK: Nanos = Nanos::from_millis(100);

/// Feeds the present file until the future is dropped. `rotated` tells that the next file takes appends.
pub(super) async fn feed_forever(shard: &shard::Shard, shared: &Shared, rotated: &Notify) -> ! {
    loop {
        let has_appends = poll_fn(|context| {
            let queue = &mut shared.lock().queue;
            if !queue.appends.is_empty() {
                return Poll::Ready(());
            }
            queue.waker = Some(context.waker().clone());
            Poll::Pending
        });
        let lacks_space = shared.lock().lacks_space;
        match lacks_space {
            true => _ = timeout(SPACE_TICK, has_appends).await,
            false => has_appends.await,
        }
        let lacks_space = shard.replication.look_at_space().await;
        shared.lock().lacks_space = lacks_space;
        if !feed(shard, shared) {
            expire(shared, lacks_space);
            let _either = timeout(TICK, rotated.notified()).await;
        }
    }
}

/// Gives the present file as many appends as it takes now. Returns whether the queue is empty.
pub(super) fn feed(shard: &shard::Shard, shared: &Shared) -> bool {
    let mut guard = shared.lock();
    let state = &mut *guard;
    let (Ok(tail), false) = (&state.tail, state.is_held) else { return state.queue.appends.is_empty() };
    let path = tail.path();
    let epoch = tail.epoch();
    let file = state.number;
    let mut given = 0;
    let fits = |append: &mut Append| shard.tails.has_room(path, epoch, append.bytes.len());
    while let Some(Append { bytes, call, .. }) = state.queue.appends.pop_front_if(fits) {
        given += bytes.len();
        let acknowledge = move |end: Result<u64, TailError>| {
            if let Some(call) = call {
                call.answer(end.map(|end| LogPosition::new(file, end)).map_err(LogError::from));
            }
        };
        shard.tails.append(path, epoch, bytes, shared.options.call_timeout, Box::new(acknowledge));
    }
    state.queue.bytes -= given;
    state.bytes += given as u64;
    if state.bytes >= shared.options.file_bytes {
        state.wake = None;
    }
    state.queue.appends.is_empty()
}

/// Answers the waiting appends whose time is over, or all of them on a full disk. They keep their places.
fn expire(shared: &Shared, lacks_space: bool) {
    let now = Core::current().now();
    for append in &mut shared.lock().queue.appends {
        let is_late = now.since(*append.since.get_or_insert(now)) >= shared.options.call_timeout;
        if let Some(call) = append.call.take_if(|_| is_late || lacks_space) {
            call.answer(Err(LogError::TimedOut));
        }
    }
}
