//! Whether the disks of this node take new data of a shard.

use std::rc::Rc;

use super::context::Replica;
use crate::base::problems::{Problem, ProblemKind};
use crate::shard::types::change::ChangeError;
use crate::store::segment::DiskError;
use crate::uring::Reserve;

/// Reserves of the file systems that have the shard's files and its log. They may be the same one.
pub(crate) struct Reserves {
    pub(crate) files: Rc<Reserve>,
    pub(crate) log: Reserve,
}

/// Disks that take no new data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FullDisks {
    /// A disk of this node.
    Own,
    /// Disks of so many other voters that the rest are no majority.
    Others,
}

impl Replica {
    pub(crate) fn is_reserve_reached(&self) -> bool {
        self.reserves.files.is_reached() || self.reserves.log.is_reached()
    }

    pub(crate) async fn look_at_reserves(&self) {
        let before = self.is_reserve_reached();
        self.reserves.files.look_if_due().await;
        self.reserves.log.look_if_due().await;
        if self.is_reserve_reached() != before {
            self.changed.notify();
        }
    }

    /// Returns the problem of a reserve that is reached.
    pub(crate) fn reserve_problem(&self) -> Option<Problem> {
        self.is_reserve_reached().then(|| {
            let message = "the disk is full up to its reserve, so this node stores no new data";
            let remedy =
                "delete files, or add space; reads and deletions go on, and writes resume by themselves";
            Problem::new(ProblemKind::DiskFull, message, remedy).in_shard(self.id)
        })
    }
}

impl From<FullDisks> for ChangeError {
    fn from(disks: FullDisks) -> Self {
        let why = match disks {
            FullDisks::Own => "the disk of this node is full",
            FullDisks::Others => "the disks of the other nodes are full, so that no majority has room",
        };
        Self::DiskFull { why: why.to_owned() }
    }
}

/// Returns the error of a put whose content this node's disk has refused.
pub(crate) fn disk_failure(error: DiskError) -> ChangeError {
    match error.is_disk_full() {
        true => ChangeError::from(FullDisks::Own),
        false => ChangeError::Disk { why: error.to_string() },
    }
}
