//! Lane of a stream into the proposer's own drafts. The bytes are hashed already.

use std::future::pending;
use std::pin::pin;
use std::rc::Rc;

use futures_util::future::{Either, select};
use futures_util::stream;

use super::flow::{BEHIND_TIME_MAX, Flow};
use super::message::{Answer, Step};
use super::script::{Cursor, Digested};
use super::sink::{Done, Job};
use super::stream_draft::StreamDraft;
use super::tally::Phase;
use crate::base::ids::{Nanos, SegmentId};
use crate::shard::types::change::ChangeError;
use crate::uring::sleep;

/// Unwritten bytes of all streams of a shard, from which on an answered put no longer waits for this node's disk.
const UNWRITTEN_BYTES_MAX: u64 = 128 << 20;
/// Looks at the own lane in the time for which it may be behind.
const BEHIND_LOOKS: u64 = 8;

/// Follows the script of a stream until it ends. After a failure, the put goes on with the other holders.
pub(super) async fn run(flow: Rc<Flow>) {
    let flow = &*flow;
    let node = flow.home.terms().node;
    let jobs = stream::unfold(Cursor::default(), move |mut cursor| async move {
        let step = flow.next_step(&mut cursor).await?;
        Some((job_of(flow, step, &mut cursor).await, cursor))
    });
    let run = pin!(flow.own.sink.run(jobs, async |answer| flow.note_answer(node, &answer)));
    let phase = match select(run, select(pin!(until_behind(flow)), pin!(until_needless(flow)))).await {
        Either::Left((Ok(()), _)) => return,
        Either::Left((Err(error), _)) => note_failure(flow, error),
        Either::Right(_) => Phase::Failed,
    };
    flow.own.sink.give_up();
    flow.end_lane(node, phase);
}

/// Returns once this disk has been the only one at work for some time. A disk that is a little slower than the others
/// keeps its draft, because a fetch would write the bytes again.
async fn until_behind(flow: &Flow) {
    let mut looks_in_a_row = 0;
    while looks_in_a_row < BEHIND_LOOKS {
        sleep(Nanos(BEHIND_TIME_MAX.0 / BEHIND_LOOKS)).await;
        looks_in_a_row = if is_last_at_work(flow) { looks_in_a_row + 1 } else { 0 };
    }
}

/// Returns whether this lane has pieces left, and the put either waits for it alone or has ended.
fn is_last_at_work(flow: &Flow) -> bool {
    let bytes = flow.script.borrow().bytes();
    let has_ended = flow.script.borrow().ending.is_some();
    let is_awaited = flow.tally.borrow().written_by_majority() == bytes && !flow.has_room();
    written(flow) < bytes && (has_ended || is_awaited)
}

/// Returns if the put has ended without this lane, and the rest of its work is useless or takes scarce memory.
async fn until_needless(flow: &Flow) {
    flow.until_ended().await;
    let is_burden = written(flow) < flow.script.borrow().bytes()
        && flow.home.site().memory.get().needed >= flow.home.site().share(UNWRITTEN_BYTES_MAX);
    if !is_burden && !flow.joins_in_vain(flow.home.terms().node) {
        pending::<()>().await;
    }
}

fn written(flow: &Flow) -> u64 {
    flow.tally.borrow().lane(flow.home.terms().node).written
}

fn note_failure(flow: &Flow, error: ChangeError) -> Phase {
    let is_full = matches!(error, ChangeError::DiskFull { .. });
    if is_full {
        flow.home.tell(|shard| shard.replica.changed.notify());
    } else if error != ChangeError::Stopped {
        tracing::warn!(%error, shard = %flow.home.terms().shard, "this node cannot store the content of a put");
    }
    flow.own.error.replace(Some(error));
    if is_full { Phase::Full } else { Phase::Failed }
}

async fn job_of(flow: &Flow, step: Step, cursor: &mut Cursor) -> Result<Job, ChangeError> {
    let sink = &flow.own.sink;
    let adopted = flow.own.adopted.borrow().get(&cursor.content).cloned();
    Ok(match step {
        Step::Ask(bytes) => {
            flow.home.check_room(bytes.saturating_sub(flow.own.stored_bytes.get())).await?;
            Job::Ready(Done::Fits)
        }
        Step::Begin { expected_bytes } => sink.begin(match adopted {
            Some(draft) => draft,
            None => Rc::new(flow.home.create_draft(expected_bytes).await?),
        }),
        Step::Join(parts) => Box::pin(join(flow, &parts)).await?,
        Step::Data { offset } => {
            let bytes = flow.script.borrow().piece_bytes(cursor);
            let piece = flow.take_piece(flow.home.terms().node, cursor, bytes);
            match adopted {
                Some(_) => Job::Ready(Done::Written(bytes)),
                None => sink.write(offset, piece.expect("a piece stays until this node has written it")),
            }
        }
        Step::End(content) => {
            let chunks = flow.own.chunks.borrow_mut().pop_front().expect("each content leaves its list");
            if chunks.root() != content.root {
                return Err(ChangeError::Disk {
                    why: "the joined parts differ from another node's".to_owned(),
                });
            }
            sink.finish(chunks)
        }
        Step::Confirm(since) => Job::Ready(Done::Confirm(since)),
        Step::Release(index) => Job::Ready(Done::Release(index)),
    })
}

async fn join(flow: &Flow, parts: &[SegmentId]) -> Result<Job, ChangeError> {
    let node = flow.home.terms().node;
    let progress = || flow.note_answer(node, &Answer::Written(0));
    let (draft, chunks) = flow.home.here()?.joiner.join(parts, &progress).await?;
    flow.note_answer(node, &Answer::Joined(Digested { bytes: chunks.len(), root: chunks.root() }));
    flow.own.chunks.borrow_mut().push_back(chunks);
    Ok(flow.own.sink.begin(Rc::new(StreamDraft::Here(draft))))
}
