//! Queue of the segments whose scrub was requested.

use std::collections::VecDeque;

use crate::base::ids::SegmentId;
use crate::store::segment::Store;

/// Requested scrubs, in the order of the requests.
#[derive(Default)]
pub(crate) struct Requests(VecDeque<Request>);

enum Request {
    One(SegmentId),
    /// All segments that are held when their turn comes, up to `last`.
    All {
        done: Option<SegmentId>,
        last: SegmentId,
        /// Number of segments that were counted as requested and not taken yet.
        left: u64,
    },
}

/// Next segment to read, with the one before it if both are part of a series.
pub(crate) type Next = (SegmentId, Option<SegmentId>);

impl Requests {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the number of requests.
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether a segment was requested by its id.
    pub(super) fn has(&self, id: SegmentId) -> bool {
        self.0.iter().any(|request| matches!(request, Request::One(one) if *one == id))
    }

    pub(super) fn add(&mut self, id: SegmentId) {
        self.0.push_back(Request::One(id));
    }

    /// Requests all segments that the store has. Returns their number.
    pub(super) fn add_all(&mut self, store: &Store) -> u64 {
        let Some((last, left)) = store.inventory.last_and_count() else { return 0 };
        self.0.push_back(Request::All { done: None, last, left });
        left
    }

    /// Takes the next segment. Also returns the number of requested segments that this answers. It is more than one if
    /// segments were deleted since the request.
    pub(super) fn next(&mut self, store: &Store) -> Option<(Option<Next>, u64)> {
        match self.0.front_mut()? {
            Request::One(id) => {
                let id = *id;
                self.0.pop_front();
                Some((Some((id, None)), 1))
            }
            Request::All { done, last, left } => {
                let Some(id) = store.inventory.next_held(*done).filter(|id| id <= last) else {
                    let left = *left;
                    self.0.pop_front();
                    return Some((None, left));
                };
                let before = done.replace(id);
                // The last one is answered by the end of the series.
                let answers = u64::from(*left > 1);
                *left -= answers;
                Some((Some((id, before)), answers))
            }
        }
    }
}
