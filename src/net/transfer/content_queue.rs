//! Queue of look-ups: segments of a plan whose content is searched on this node before any other node is asked. This
//! module is deterministic and does no I/O.
//!
//! One of several segments with the same content goes ahead. The others wait until it has landed and then share its
//! content all at once, or until it has failed. Small segments are not looked up: many of them land together, and a
//! link for each costs more.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::config::Work;
use crate::base::ids::{Digest, SegmentId};
use crate::base::limits::{LINK_BYTES_MIN, LOOKS_MAX};

use super::plan::Want;

type Content = (Digest, u64);

/// Segments of a plan that wait for their look-up, and those whose look-up is in progress.
#[derive(Debug, Default)]
pub(super) struct LookupQueue {
    waiting: BTreeSet<(Work, SegmentId)>,
    under_way: BTreeSet<SegmentId>,
    /// Segment that goes ahead with some content, from its look-up until it has landed or failed.
    ahead: BTreeMap<Content, SegmentId>,
}

impl LookupQueue {
    /// Adds a segment. Returns false if a look-up is not worth it.
    pub(super) fn add(&mut self, want: &Want) -> bool {
        want.bytes >= LINK_BYTES_MIN && self.waiting.insert((want.work, want.id))
    }

    /// Returns the next segments to look up, as many as may be in progress. `of` returns the planned segment for an id.
    /// `stands` tells whether this shard holds a segment's content.
    pub(super) fn take<'a>(
        &mut self,
        of: impl Fn(SegmentId) -> &'a Want,
        stands: impl Fn(&Want) -> bool,
    ) -> Vec<&'a Want> {
        let mut taken = Vec::new();
        for (_, id) in &self.waiting {
            if self.under_way.len() >= LOOKS_MAX {
                break;
            }
            let want = of(*id);
            if stands(want) || *self.ahead.entry(content(want)).or_insert(*id) == *id {
                self.under_way.insert(*id);
                taken.push(want);
            }
        }
        self.waiting.retain(|(_, id)| !self.under_way.contains(id));
        taken
    }

    /// Ends a look-up that found nothing on this node. The segment has to be fetched. Returns false if no look-up was
    /// in progress.
    pub(super) fn found_nothing(&mut self, id: SegmentId) -> bool {
        self.under_way.remove(&id)
    }

    /// Lets other segments with the same content go ahead.
    pub(super) fn give_way(&mut self, want: &Want) {
        if self.ahead.get(&content(want)) == Some(&want.id) {
            self.ahead.remove(&content(want));
        }
    }

    /// Removes a segment that has landed, or is not wanted any more.
    pub(super) fn end(&mut self, want: &Want) {
        self.waiting.remove(&(want.work, want.id));
        self.under_way.remove(&want.id);
        self.give_way(want);
    }

    /// Returns the number of look-ups that wait or are in progress.
    pub(super) fn len(&self) -> usize {
        self.waiting.len() + self.under_way.len()
    }
}

fn content(want: &Want) -> Content {
    (want.root, want.bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::{LogIndex, NodeId};

    fn want(index: u64, content: u8, work: Work) -> Want {
        let id = SegmentId { index: LogIndex(index), ordinal: 0 };
        Want {
            id,
            path: "a".into(),
            bytes: LINK_BYTES_MIN,
            root: Digest([content; 32]),
            origin: NodeId(1),
            work,
        }
    }

    fn taken(looks: &mut LookupQueue, wants: &[Want]) -> Vec<u64> {
        let of = |id| wants.iter().find(|want| want.id == id).expect("it was added");
        looks.take(of, |_| false).into_iter().map(|want| want.id.index.0).collect()
    }

    #[test]
    fn segments_with_equal_content_wait_until_the_first_has_landed_or_failed() {
        let wants: Vec<Want> =
            [7, 7, 7, 8].into_iter().zip(1..).map(|(byte, at)| want(at, byte, Work::CatchUp)).collect();
        let mut looks = LookupQueue::default();
        assert!(wants.iter().all(|want| looks.add(want)));
        assert_eq!(taken(&mut looks, &wants), [1, 4]);
        assert!(looks.found_nothing(wants[0].id) && !looks.found_nothing(wants[0].id));
        assert_eq!(taken(&mut looks, &wants), [0; 0], "it is being fetched");
        looks.end(&wants[0]);
        assert_eq!(taken(&mut looks, &wants), [2]);
        assert!(looks.found_nothing(wants[1].id));
        looks.give_way(&wants[1]);
        assert_eq!(taken(&mut looks, &wants), [3], "it need not wait for one that nobody has");
        looks.end(&wants[1]);
        assert_eq!(looks.ahead.get(&content(&wants[2])), Some(&wants[2].id), "the third still goes ahead");
        wants.iter().for_each(|want| looks.end(want));
        assert_eq!((looks.len(), looks.ahead.len()), (0, 0));
    }

    #[test]
    fn live_segments_are_looked_up_first_and_concurrent_lookups_are_bounded() {
        let behind = |at: u64| Want { root: Digest([(at % 251) as u8; 32]), ..want(at, 0, Work::CatchUp) };
        let mut wants: Vec<Want> =
            (1..=LOOKS_MAX as u64 + 9).map(|at| Want { bytes: LINK_BYTES_MIN + at, ..behind(at) }).collect();
        wants.push(want(9999, 1, Work::Live));
        let mut looks = LookupQueue::default();
        assert!(wants.iter().all(|want| looks.add(want)));
        let first = taken(&mut looks, &wants);
        assert_eq!((first.len(), first.first()), (LOOKS_MAX, Some(&9999)));
        assert_eq!(taken(&mut looks, &wants), [0; 0]);
        assert!(looks.found_nothing(wants[0].id));
        assert_eq!(taken(&mut looks, &wants), [LOOKS_MAX as u64], "one more");
    }

    #[test]
    fn a_small_segment_is_not_looked_for() {
        let mut looks = LookupQueue::default();
        for bytes in [0, LINK_BYTES_MIN - 1] {
            assert!(!looks.add(&Want { bytes, ..want(1, 1, Work::Live) }));
        }
        assert_eq!(looks.len(), 0);
    }

    #[test]
    fn segments_whose_content_is_held_are_looked_up_at_once() {
        let wants: Vec<Want> = (1..=5).map(|at| want(at, 7, Work::CatchUp)).collect();
        let mut looks = LookupQueue::default();
        assert!(wants.iter().all(|want| looks.add(want)));
        assert_eq!(taken(&mut looks, &wants), [1]);
        looks.end(&wants[0]);
        let of = |id| wants.iter().find(|want| want.id == id).expect("it was added");
        assert_eq!(looks.take(of, |_| true).len(), 4);
        wants.iter().for_each(|want| looks.end(want));
        assert_eq!((looks.len(), looks.ahead.len()), (0, 0));
    }
}
