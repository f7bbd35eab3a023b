//! Counting semaphore for tasks of one core. A semaphore may be a share of a larger one and then counts against both.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::rc::Rc;

use super::task_channels::Notify;

/// Semaphore with a fixed number of permits. Clones refer to the same semaphore.
#[derive(Clone, Debug)]
pub struct Semaphore(Rc<Inner>);

#[derive(Debug)]
struct Inner {
    most: usize,
    /// Number of permits that a share has even when all permits of the whole are taken.
    least: usize,
    taken: Cell<usize>,
    whole: Option<Semaphore>,
    /// Notification of freed permits. A whole and all its shares have the same one.
    freed: Rc<Notify>,
}

/// Permit of a semaphore. Dropping it frees the permit.
#[derive(Debug)]
pub struct Permit(Semaphore);

impl Semaphore {
    /// Creates a semaphore with `most` permits.
    #[must_use]
    pub fn new(most: usize) -> Self {
        let taken = Cell::new(0);
        let freed = Rc::default();
        Self(Rc::new(Inner { most, least: 0, taken, whole: None, freed }))
    }

    /// Creates a share of up to `most` of these permits. The first `least` of them are available even when all permits
    /// of the whole are taken, and then exceed its number.
    #[must_use]
    pub fn share(&self, most: usize, least: usize) -> Self {
        let taken = Cell::new(0);
        let freed = Rc::clone(&self.0.freed);
        Self(Rc::new(Inner { most, least, taken, whole: Some(self.clone()), freed }))
    }

    /// Whether a permit is free.
    #[must_use]
    pub fn has_room(&self) -> bool {
        let Inner { most, least, taken, whole, .. } = &*self.0;
        taken.get() < *least || taken.get() < *most && whole.as_ref().is_none_or(Self::has_room)
    }

    /// Waits until a permit is free, without taking the permit.
    pub async fn room(&self) {
        self.until(|| self.has_room().then_some(())).await;
    }

    /// Waits until `ready` returns a value. `ready` is called at once, then whenever a permit is freed and after
    /// `notify`.
    pub async fn until<T>(&self, ready: impl FnMut() -> Option<T>) -> T {
        self.0.freed.until(ready).await
    }

    /// Makes all waiting tasks check again.
    pub fn notify(&self) {
        self.0.freed.notify();
    }

    /// Takes a permit, even if none is free. A caller that has to keep the limit waits for `room` or checks `has_room`
    /// first.
    #[must_use]
    pub fn take(&self) -> Permit {
        self.count(|taken| taken + 1);
        Permit(self.clone())
    }

    /// Takes a permit if one is free.
    #[must_use]
    pub fn try_take(&self) -> Option<Permit> {
        self.has_room().then(|| self.take())
    }

    /// Returns the number of free permits of a semaphore that is no share.
    #[must_use]
    pub fn free(&self) -> usize {
        self.0.most.saturating_sub(self.taken())
    }

    /// Returns the number of permits taken.
    #[must_use]
    pub fn taken(&self) -> usize {
        self.0.taken.get()
    }

    /// Changes the number of permits taken, here and in every semaphore that this one is a share of.
    fn count(&self, change: impl Fn(usize) -> usize) {
        let mut next = Some(self);
        while let Some(places) = next {
            places.0.taken.set(change(places.0.taken.get()));
            next = places.0.whole.as_ref();
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.count(|taken| taken - 1);
        self.0.0.freed.notify();
    }
}

/// Semaphore that is shared by name. No name has more than `each` permits. A name without any permit always gets one,
/// however many the others have.
#[derive(Debug)]
pub struct QuotaPool<K> {
    all: Semaphore,
    each: usize,
    known: RefCell<BTreeMap<K, Semaphore>>,
}

impl<K: Ord> QuotaPool<K> {
    /// Creates shares of `most` permits in total, with up to `each` for one name. The guaranteed first permits of names
    /// may exceed `most`.
    #[must_use]
    pub fn new(most: usize, each: usize) -> Self {
        Self { all: Semaphore::new(most), each, known: RefCell::default() }
    }

    /// Returns the share of a name. The caller keeps it for as long as it takes permits: a share without any reference
    /// is forgotten.
    pub fn of(&self, name: K) -> Semaphore {
        let mut known = self.known.borrow_mut();
        known.retain(|_, share| Rc::strong_count(&share.0) > 1);
        known.entry(name).or_insert_with(|| self.all.share(self.each, 1)).clone()
    }

    /// Returns the number of permits taken by all names.
    #[must_use]
    pub fn taken(&self) -> usize {
        self.all.taken()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::uring::task::Priority;
    use crate::uring::test_ring::core;

    fn all(places: &Semaphore) -> Vec<Permit> {
        std::iter::from_fn(|| places.has_room().then(|| places.take())).collect()
    }

    #[test]
    fn no_holder_exceeds_its_quota_and_each_gets_its_first_permit() {
        let shares = QuotaPool::new(8, 5);
        let first = shares.of("first");
        let second = shares.of("second");
        let line = first.share(2, 0);
        let on_the_line = all(&line);
        assert_eq!(on_the_line.len(), 2, "the line's own bound");
        let of_first = all(&first.share(9, 0));
        assert_eq!(on_the_line.len() + of_first.len(), 5, "the bound of one name");
        let of_second = all(&second);
        assert_eq!(of_second.len(), 3, "the bound of all");
        let third = shares.of("third");
        let of_third = all(&third);
        assert_eq!((of_third.len(), shares.taken()), (1, 9), "one on top, for who has none");
        assert!(!third.has_room(), "who has one has no claim");
        drop(on_the_line);
        assert!(line.has_room() && third.has_room(), "7 of 8: {shares:?}");
    }

    #[test]
    fn a_waiter_is_woken_when_a_permit_is_free_for_it_in_any_quota() {
        let (core, ..) = core();
        let shares = QuotaPool::new(2, 2);
        let one = shares.of("one");
        let two = shares.of("two");
        let mut of_one = all(&one);
        let _on_top = two.take();
        let waiting = two.clone();
        let waits = core.spawn(Priority::Bulk, async move { waiting.room().await });
        for is_free in [false, true] {
            core.turn();
            assert!(!waits.is_ended(), "{shares:?}");
            of_one.pop();
            core.turn();
            assert_eq!(waits.is_ended(), is_free, "{shares:?}");
        }
    }

    #[test]
    fn an_unused_quota_is_forgotten_and_a_permit_keeps_it_alive() {
        let shares = QuotaPool::new(8, 1);
        let place = shares.of(1).take();
        assert!(!shares.of(1).has_room(), "the place is known by its name");
        drop(place);
        drop(shares.of(2));
        assert_eq!((shares.known.borrow().len(), shares.taken()), (1, 0));
    }
}
