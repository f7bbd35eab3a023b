//! Hooks for tests: a stop before and after every step of landing, and deliberate faults that the checkers must notice.
//! Without the feature `sim` they compile to nothing.

#[cfg(feature = "sim")]
use std::cell::{Cell, RefCell};
#[cfg(feature = "sim")]
use std::rc::Rc;

use super::step::Step;

/// Side of a step at which the watcher is called.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Edge {
    /// Nothing of the step has been done.
    Before,
    /// All of the step has been done.
    After,
}

/// Fault that is put into the store on purpose, to prove that the checkers of the crash test can fail.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Sabotage {
    /// No fault.
    #[default]
    None,
    /// A checkpoint makes its bitmap durable without the data.
    BitBeforeData,
    /// Landing leaves out the fdatasync of the content.
    RenameWithoutDataSync,
    /// Landing leaves out the fsync of the folders.
    RenameWithoutDirSync,
    /// Landing leaves out the intent before the rename.
    RenameWithoutIntent,
    /// Recovery believes a record whose file has changed.
    TrustChangedFile,
}

/// Answer of a watcher at a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// The step continues.
    Go,
    /// The step never continues, because the power is about to be cut.
    Stop,
}

/// Hooks of one store.
#[derive(Default)]
pub(super) struct Hooks {
    #[cfg(feature = "sim")]
    watch: RefCell<Option<Watcher>>,
    #[cfg(feature = "sim")]
    sabotage: Cell<Sabotage>,
}

#[cfg(feature = "sim")]
type Watcher = Rc<dyn Fn(Step, Edge) -> Verdict>;

impl Hooks {
    /// Tells the watcher that a step is about to be done, or was done. The call never returns if the watcher stops the
    /// step.
    #[cfg(feature = "sim")]
    pub(super) async fn reach(&self, step: Step, edge: Edge) {
        let watch = self.watch.borrow().clone();
        if watch.is_some_and(|watch| watch(step, edge) == Verdict::Stop) {
            std::future::pending::<()>().await;
        }
    }

    /// Does nothing without the feature `sim`.
    #[cfg(not(feature = "sim"))]
    pub(super) async fn reach(&self, _step: Step, _edge: Edge) {}

    /// Returns whether this fault was injected.
    #[cfg(feature = "sim")]
    pub(super) fn sabotaged(&self, sabotage: Sabotage) -> bool {
        self.sabotage.get() == sabotage
    }

    /// Returns false, because no fault can be injected without the feature `sim`.
    #[cfg(not(feature = "sim"))]
    pub(super) const fn sabotaged(&self, _sabotage: Sabotage) -> bool {
        false
    }

    #[cfg(feature = "sim")]
    pub(super) fn watch(&self, watch: impl Fn(Step, Edge) -> Verdict + 'static) {
        *self.watch.borrow_mut() = Some(Rc::new(watch));
    }

    #[cfg(feature = "sim")]
    pub(super) fn sabotage(&self, sabotage: Sabotage) {
        self.sabotage.set(sabotage);
    }
}
