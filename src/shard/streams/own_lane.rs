//! Lane of a stream into the proposer's own drafts. The bytes are hashed already.

use std::rc::Rc;

use futures_util::stream;

use super::flow::Flow;
use super::message::{Answer, Step};
use super::script::{Cursor, Digested};
use super::sink::{Done, Job};
use super::tally::Phase;
use crate::ids::SegmentId;
use crate::replica::disk_failure;
use crate::types::change::ChangeError;

/// Follows the script of a stream until it ends. After a failure, the put goes on with the other holders.
pub(super) async fn run(flow: Rc<Flow>) {
    let flow = &*flow;
    let replica = &flow.streams.replica;
    let jobs = stream::unfold(Cursor::default(), move |mut cursor| async move {
        let step = flow.next_step(&mut cursor).await?;
        Some((job_of(flow, step, &mut cursor).await, cursor))
    });
    let ended = flow.own.sink.run(jobs, async |answer| flow.note_answer(replica.node, &answer)).await;
    let Err(error) = ended else { return };
    let is_full = matches!(error, ChangeError::DiskFull { .. });
    if is_full {
        replica.changed.notify();
    } else {
        tracing::warn!(%error, shard = %replica.id, "this node cannot store the content of a put");
    }
    flow.own.sink.give_up();
    flow.own.error.replace(Some(error));
    flow.end_lane(replica.node, if is_full { Phase::Full } else { Phase::Failed });
}

async fn job_of(flow: &Flow, step: Step, cursor: &mut Cursor) -> Result<Job, ChangeError> {
    let replica = &flow.streams.replica;
    let sink = &flow.own.sink;
    let adopted = flow.own.adopted.borrow().get(&cursor.content).cloned();
    Ok(match step {
        Step::Begin { expected_bytes } => sink.begin(match adopted {
            Some(draft) => draft,
            None => Rc::new(replica.store.create_draft(expected_bytes).await.map_err(disk_failure)?),
        }),
        Step::Join(parts) => Box::pin(join(flow, &parts)).await?,
        Step::Data { offset } => {
            let bytes = flow.script.borrow().piece_bytes(cursor);
            let piece = flow.take_piece(replica.node, cursor, bytes);
            match adopted {
                Some(_) => Job::Ready(Done::Written(bytes)),
                None => sink.write(offset, piece.expect("a piece stays until this node has written it")),
            }
        }
        Step::End(content) => {
            let chunks = flow.own.chunks.borrow_mut().pop_front().expect("each content leaves its list");
            if chunks.root() != content.root {
                return Err(ChangeError::Disk { why: "the joined parts differ from another node's".to_owned() });
            }
            sink.finish(chunks)
        }
        Step::Confirm(since) => Job::Ready(Done::Confirm(since)),
        Step::Release(index) => Job::Ready(Done::Release(index)),
    })
}

async fn join(flow: &Flow, parts: &[SegmentId]) -> Result<Job, ChangeError> {
    let node = flow.streams.replica.node;
    let progress = || flow.note_answer(node, &Answer::Written(0));
    let (draft, chunks) = flow.streams.joiner.join(parts, &progress).await?;
    flow.note_answer(node, &Answer::Joined(Digested { bytes: chunks.len(), root: chunks.root() }));
    flow.own.chunks.borrow_mut().push_back(chunks);
    Ok(flow.own.sink.begin(Rc::new(draft)))
}
