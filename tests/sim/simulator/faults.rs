//! Fault plans. A rule selects an operation by its kind, path and count. The operation then fails, moves fewer bytes,
//! is slow, hangs, or ends the node.

use ringway::Nanos;
use ringway::uring::Errno;

use super::job::OpKind;

/// Effect of a fault on an operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// The operation fails. A failing sync loses the data that it should have written, as in the kernel. Any other
    /// failing operation has no effect.
    Fail(Errno),
    /// A transfer moves fewer bytes than requested.
    Short,
    /// The operation takes this much longer.
    Slow(Nanos),
    /// A write succeeds, but its data never reaches the medium, whatever is synced after it.
    Lose,
    /// A write succeeds, but its data is written some blocks away from its offset.
    Misdirect,
    /// The operation does not complete before `Sim::thaw`.
    Hang,
    /// The node crashes.
    Crash(Crash),
}

/// Kind and time of a crash.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Crash {
    /// Kind of crash.
    pub how: How,
    /// Whether the operation still takes effect. Its completion is not seen in either case.
    pub after: bool,
}

/// Kind of a node's crash.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum How {
    /// The process is killed (SIGKILL). Its writes stay, and its descriptors are closed.
    Kill,
    /// The power is cut. Unsynced data is kept, lost or torn.
    PowerCut,
}

/// Fault, and the operations that it applies to.
#[derive(Clone, Debug)]
pub struct Rule {
    fault: Fault,
    kinds: Vec<OpKind>,
    steps_only: bool,
    path: Option<String>,
    skip: u64,
    times: u64,
    hits: u64,
}

impl Rule {
    /// Returns a rule that applies to the first operation, once.
    #[must_use]
    pub fn new(fault: Fault) -> Self {
        Self { fault, kinds: Vec::new(), steps_only: false, path: None, skip: 0, times: 1, hits: 0 }
    }

    /// Restricts the rule to operations of this kind. Further calls add further kinds.
    #[must_use]
    pub fn on(mut self, kind: OpKind) -> Self {
        self.kinds.push(kind);
        self
    }

    /// Restricts the rule to operations that can change the durable state: the crash points of a sequence of steps.
    #[must_use]
    pub fn on_durable_steps(mut self) -> Self {
        self.steps_only = true;
        self
    }

    /// Restricts the rule to operations on a path that contains `part`.
    #[must_use]
    pub fn path(mut self, part: &str) -> Self {
        self.path = Some(part.to_owned());
        self
    }

    /// Skips this many matching operations first.
    #[must_use]
    pub fn skip(mut self, count: u64) -> Self {
        self.skip = count;
        self
    }

    /// Applies the fault this many times.
    #[must_use]
    pub fn times(mut self, count: u64) -> Self {
        self.times = count;
        self
    }

    /// Applies the fault no more.
    pub fn end(&mut self) {
        self.times = 0;
    }

    /// Returns how often the fault has been applied.
    #[must_use]
    pub fn hits(&self) -> u64 {
        self.hits
    }

    /// Returns whether the rule depends on paths.
    #[must_use]
    pub fn needs_path(&self) -> bool {
        self.path.is_some()
    }

    /// Returns whether the rule names this kind of operation.
    #[must_use]
    pub fn is_on(&self, kind: OpKind) -> bool {
        self.kinds.contains(&kind)
    }

    /// Returns the fault if the rule applies to this operation.
    pub fn strike(&mut self, kind: OpKind, path: &str) -> Option<Fault> {
        let matches = (self.kinds.is_empty() || self.kinds.contains(&kind))
            && (!self.steps_only || kind.is_durable_step())
            && self.path.as_ref().is_none_or(|part| path.contains(part.as_str()));
        if !matches || self.times == 0 {
            return None;
        }
        if self.skip > 0 {
            self.skip -= 1;
            return None;
        }
        self.times -= 1;
        self.hits += 1;
        Some(self.fault)
    }
}
