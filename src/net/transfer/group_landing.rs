//! Group commit of landings. All segments that are complete when the last batch has landed form the next batch. So many
//! small segments share their fsyncs.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::base::ids::SegmentId;
use crate::base::limits::{CHUNK_LEAVES, LANDING_BATCH_MAX};
use crate::base::log_target;
use crate::store::segment::{LandError, Landed, Landing, Store};
use crate::uring::{Core, OneshotSender, Priority, QueueReceiver, QueueSender, oneshot, queue};

use super::failure::{Failure, Fetched};

struct Complete {
    landings: Vec<Landing>,
    answer: OneshotSender<Vec<Result<Landed, LandError>>>,
}

/// Queue of complete segments, which land in batches.
pub struct LandingBatcher {
    queue: QueueSender<Complete>,
    /// Last error of each segment that the disk has refused.
    pub(super) refusals: RefCell<BTreeMap<SegmentId, String>>,
}

impl LandingBatcher {
    /// Starts the task that lands segments into `store`. The task ends when the lander is dropped and its queue is
    /// empty.
    #[must_use]
    pub fn start(store: Rc<Store>) -> Self {
        let (sender, receiver) = queue(LANDING_BATCH_MAX);
        drop(Core::current().spawn(Priority::Bulk, run(store, receiver)));
        Self { queue: sender, refusals: RefCell::default() }
    }

    /// Lands complete segments, together with those of other callers. The results have the order of `landings`. An
    /// error is this disk's fault.
    pub async fn land(&self, landings: Vec<Landing>) -> Vec<Result<Fetched, Failure>> {
        let ids: Vec<SegmentId> = landings.iter().map(|landing| landing.want().id).collect();
        let (answer, waiting) = oneshot();
        if self.queue.send(Complete { landings, answer }).await.is_err() {
            return vec![Err(Failure::Disk); ids.len()];
        }
        let Some(landed) = waiting.await else { return vec![Err(Failure::Disk); ids.len()] };
        let outcome = |(id, landed)| match landed {
            Ok(_) => Ok(Fetched::Landed),
            Err(LandError::Held) => Ok(Fetched::Held),
            Err(error) => Err(self.failure(id, &error)),
        };
        ids.into_iter().zip(landed).map(outcome).collect()
    }

    fn failure(&self, segment: SegmentId, error: &LandError) -> Failure {
        if matches!(error, LandError::DiskFull(_)) {
            return Failure::DiskFull;
        }
        let is_first = self.refusals.borrow_mut().insert(segment, error.to_string()).is_none();
        // Two quick puts of one key are no fault.
        if is_first && !matches!(error, LandError::Superseded { .. }) {
            tracing::warn!(
                target: log_target::TRANSFER, %error, %segment, "a fetched segment could not be installed"
            );
        }
        Failure::Disk
    }
}

async fn run(store: Rc<Store>, mut receiver: QueueReceiver<Complete>) {
    while let Some(first) = receiver.receive().await {
        let mut answers = vec![(first.landings.len(), first.answer)];
        let mut landings = first.landings;
        while landings.len() + CHUNK_LEAVES <= LANDING_BATCH_MAX {
            let Some(next) = receiver.try_receive() else { break };
            answers.push((next.landings.len(), next.answer));
            landings.extend(next.landings);
        }
        let store = Rc::clone(&store);
        let is_full = landings.len() + CHUNK_LEAVES > LANDING_BATCH_MAX;
        let land = async move {
            let mut outcomes = store.lander.land_all(landings).await.into_iter();
            for (count, answer) in answers {
                // A caller that gave up derives the difference again, and finds the segment landed.
                let _given_up = answer.give(outcomes.by_ref().take(count).collect());
            }
        };
        // The flush of the next batch runs while a full one is renamed.
        if is_full {
            drop(Core::current().spawn(Priority::Bulk, land));
        } else {
            land.await;
        }
    }
}
