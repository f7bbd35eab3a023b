//! Reports a disk that hangs, and takes the node's leads and leases away from it.
//!
//! A leader commits by the logs of its followers, so Raft alone would let such a node lead for ever.

use std::rc::Rc;

use super::leader::give_leads_away;
use crate::base::ids::Nanos;
use crate::base::problems::{Problem, ProblemKind, ProblemReporter};
use crate::node::state::core_node::CoreNode;
use crate::uring::{Core, DiskWatch, Priority};

/// Interval between two attempts to hand the groups over. An attempt is shorter.
const HAND_OVER_INTERVAL: Nanos = Nanos::from_secs(10);

/// Watch on the disks of one core.
pub(super) struct HungDisk {
    watch: DiskWatch,
    reporter: ProblemReporter,
    hand_over_at: Nanos,
}

impl HungDisk {
    pub(super) fn new(node: &CoreNode) -> Self {
        Self { watch: DiskWatch::default(), reporter: node.parts.problems.reporter(), hand_over_at: Nanos(0) }
    }

    /// Looks at the disks. The observer calls this at the given interval.
    pub(super) fn look(&mut self, node: &Rc<CoreNode>, interval: Nanos) {
        let core = Core::current();
        self.reporter.set(self.watch.look(&core, interval).then(|| {
            let remedy =
                "check the disks and the kernel's log, or thaw the file system; the node then goes on";
            Problem::new(ProblemKind::DiskHangs, "a disk does not answer", remedy)
        }));
        // The disk may hang under another core.
        let hangs = node.parts.problems.has(ProblemKind::DiskHangs);
        if let Some(control) = &node.control {
            control.group.note_disk(hangs);
        }
        if hangs && core.now() >= self.hand_over_at {
            self.hand_over_at = core.now().plus(HAND_OVER_INTERVAL);
            let node = Rc::clone(node);
            drop(core.spawn(Priority::Urgent, async move { Box::pin(give_leads_away(&node)).await }));
        }
    }
}
