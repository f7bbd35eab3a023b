//! Listings of one version of the manifest. Unlike a view, a listing waits for no file and keeps none. It keeps only
//! the entries that the manifest removes while the listing is open.

use std::ops::Bound::{Excluded, Included, Unbounded};
use std::rc::Rc;
use std::sync::Arc;

use super::state::{OpenListing, Readers};
use crate::base::ids::{LogIndex, SegmentId};
use crate::state::manifest::{Entry, State};

impl Readers {
    /// Begins a listing of the present manifest. The listing is open for as long as the returned log index exists.
    #[must_use]
    pub fn open_listing(&self) -> Arc<LogIndex> {
        let applied = self.replica.manifest().applied();
        let mut listings = self.listings.borrow_mut();
        if let Some(same) = listings.last().and_then(|last| last.index.upgrade()).filter(|at| **at == applied)
        {
            return same;
        }
        listings.retain(|listing| listing.index.strong_count() > 0);
        let index = Arc::new(applied);
        listings.push(OpenListing {
            index: Arc::downgrade(&index),
            by_path: Default::default(),
            by_id: Default::default(),
        });
        index
    }

    /// Returns the first `count` entries from a path on, or `None` if the listing is not one of this open shard.
    /// Entries that are newer than the listing are included, so that `count` limits the work.
    #[must_use]
    pub fn listed_from(&self, index: &Arc<LogIndex>, from: &str, count: usize) -> Option<Vec<Rc<Entry>>> {
        self.with_listing(index, |state, listing| {
            let listed = state.by_path(from).into_iter().chain(state.after_path(Some(from)));
            let removed =
                listing.by_path.range::<str, _>((Included(from), Unbounded)).map(|(_, entry)| entry);
            let mut found = Vec::from_iter(removed.take(count).chain(listed.take(count)));
            // The sort is stable. So the end of a page never drops the listing's own version of a path.
            found.sort_by(|one, other| one.path().as_str().cmp(other.path().as_str()));
            found.into_iter().take(count).cloned().collect()
        })
    }

    /// Returns the first `count` entries after an id, like [`listed_from`](Self::listed_from). They include all entries
    /// with the label, and may include others.
    #[must_use]
    pub fn listed_with_label(
        &self,
        index: &Arc<LogIndex>,
        name: &str,
        value: &str,
        after: Option<SegmentId>,
        count: usize,
    ) -> Option<Vec<Rc<Entry>>> {
        self.with_listing(index, |state, listing| {
            let listed = state.labelled(name, value, after).take_while(|entry| entry.id.index <= **index);
            let removed = listing.by_id.range((after.map_or(Unbounded, Excluded), Unbounded));
            let mut found =
                Vec::from_iter(removed.map(|(_, entry)| entry).take(count).chain(listed.take(count)));
            found.sort_by_key(|entry| entry.id);
            found.into_iter().take(count).cloned().collect()
        })
    }

    fn with_listing<T>(
        &self,
        index: &Arc<LogIndex>,
        read: impl FnOnce(&State, &OpenListing) -> T,
    ) -> Option<T> {
        let machine = self.replica.group().machine();
        let listings = self.listings.borrow();
        let listing = listings.iter().find(|listing| listing.index.as_ptr() == Arc::as_ptr(index))?;
        Some(read(&machine.borrow(), listing))
    }

    /// Keeps a removed entry for the listings whose versions have it.
    pub(super) fn keep_for_listings(&self, entry: &Rc<Entry>) {
        self.listings.borrow_mut().retain_mut(|listing| {
            let Some(index) = listing.index.upgrade() else { return false };
            if entry.id.index <= *index {
                listing.by_path.insert(entry.shared_path(), Rc::clone(entry));
                listing.by_id.insert(entry.id, Rc::clone(entry));
            }
            true
        });
    }

    /// Keeps the entries that a snapshot removes.
    pub(super) fn keep_replaced_for_listings(&self, previous: &State, state: &State) {
        if self.listings.borrow().iter().any(|listing| listing.index.strong_count() > 0) {
            let removed = previous
                .entries(None)
                .filter(|entry| !entry.id.is_kept() && state.entry(&entry.id).is_none());
            removed.for_each(|entry| self.keep_for_listings(entry));
        }
    }
}
