//! Difference between the manifest and the inventory of a node: one walk over both, in order of segment ids.
//!
//! The walk is repeated whenever either side has changed. No state is kept between two walks, so no difference can be
//! lost.

use std::iter::Peekable;
use std::rc::Rc;

use super::entry::Entry;
use super::state::State;
use crate::base::ids::{Digest, SegmentId};

/// One difference between the manifest and the inventory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Difference<'a> {
    /// Segment to fetch: the inventory lacks it or has it with another root.
    Missing(&'a Rc<Entry>),
    /// Segment to drop: the manifest lacks it or has it with another root.
    Surplus {
        /// Id of the segment in the inventory.
        id: SegmentId,
        /// Root that the segment's file was verified against.
        root: Digest,
    },
}

/// Returns the differences after the id `after`, in order of segment ids. The iterator is lazy, so the caller takes as
/// many as it can handle. `inventory` yields this node's verified segments after `after`, with strictly ascending ids.
///
/// # Panics
/// The iterator panics if the ids of the inventory do not ascend.
pub fn difference<'a, I>(
    state: &'a State,
    after: Option<SegmentId>,
    inventory: I,
) -> impl Iterator<Item = Difference<'a>> + use<'a, I>
where
    I: IntoIterator<Item = (SegmentId, Digest)>,
{
    Walk {
        manifest: state.entries(after).peekable(),
        inventory: inventory.into_iter().peekable(),
        before: after,
        same_id: None,
    }
}

struct Walk<'a, M: Iterator<Item = &'a Rc<Entry>>, I: Iterator<Item = (SegmentId, Digest)>> {
    manifest: Peekable<M>,
    inventory: Peekable<I>,
    before: Option<SegmentId>,
    /// Manifest entry of an id whose root differs. The surplus half was returned, and this missing half comes next.
    same_id: Option<&'a Rc<Entry>>,
}

impl<'a, M: Iterator<Item = &'a Rc<Entry>>, I: Iterator<Item = (SegmentId, Digest)>> Walk<'a, M, I> {
    fn next_held(&mut self) -> Option<(SegmentId, Digest)> {
        let held = self.inventory.next()?;
        assert!(self.before.is_none_or(|before| before < held.0), "{} comes after {:?}", held.0, self.before);
        self.before = Some(held.0);
        Some(held)
    }
}

impl<'a, M: Iterator<Item = &'a Rc<Entry>>, I: Iterator<Item = (SegmentId, Digest)>> Iterator
    for Walk<'a, M, I>
{
    type Item = Difference<'a>;

    fn next(&mut self) -> Option<Difference<'a>> {
        if let Some(entry) = self.same_id.take() {
            return Some(Difference::Missing(entry));
        }
        loop {
            let wanted = self.manifest.peek().map(|entry| entry.id);
            let held = self.inventory.peek().map(|held| held.0);
            match (wanted, held) {
                (None, None) => return None,
                (Some(wanted), held) if held.is_none_or(|held| wanted < held) => {
                    return self.manifest.next().map(Difference::Missing);
                }
                (Some(wanted), Some(held)) if wanted == held => {
                    let entry = self.manifest.next()?;
                    let (id, root) = self.next_held()?;
                    if entry.root != root {
                        self.same_id = Some(entry);
                        return Some(Difference::Surplus { id, root });
                    }
                }
                (_, _) => return self.next_held().map(|(id, root)| Difference::Surplus { id, root }),
            }
        }
    }
}
