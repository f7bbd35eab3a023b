//! Moves files to `quarantine/`, and writes the reason beside each one.

use std::fmt::Display;
use std::rc::Rc;

use crate::base::ids::Digest;
use crate::base::limits::QUARANTINE_NAMES_MAX;
use crate::base::log_target;
use crate::store::segment::base::Base;
use crate::store::segment::disk::bytes::write_file;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::path::RelativePath;
use crate::uring::{Dir, Errno};

/// Reason why a file is moved to quarantine. The reason is written beside the file, for people.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Why {
    /// The content has another root than the segment.
    #[error("the content has root {found}, the segment {expected}")]
    Content {
        /// Root of the segment.
        expected: Digest,
        /// Root of the file.
        found: Digest,
    },
    /// The file cannot be read.
    #[error("{0}")]
    Unreadable(DiskError),
    /// The file has the name of a segment, but no record knows it.
    #[error("no record knows this file: {0}")]
    Unknown(Identity),
    /// A power cut has damaged the file before it was durable.
    #[error("a power cut has damaged this file: {0}")]
    Torn(Identity),
}

/// Files that are damaged or unknown.
pub struct Quarantine {
    pub(super) base: Rc<Base>,
    /// The folder `quarantine/`.
    pub(super) folder: Dir,
}

impl Quarantine {
    pub(in crate::store::segment) fn new(base: &Rc<Base>, folder: Dir) -> Self {
        Self { base: Rc::clone(base), folder }
    }

    /// Moves a file into `quarantine/` under a name made from its identity, and writes the reason beside it. The caller
    /// holds the name's lock, and syncs the folder that the file has left.
    pub(in crate::store::segment) async fn set_aside(
        &self,
        folder: &Dir,
        path: &RelativePath,
        found: &Identity,
        why: &Why,
    ) -> Result<(), DiskError> {
        self.set_aside_from(folder, path.name(), path.as_str(), found, why).await
    }

    /// Moves a file into `quarantine/` that has another name by now. `whence` is the path that it had before.
    pub(in crate::store::segment) async fn set_aside_from(
        &self,
        folder: &Dir,
        at: &str,
        whence: &str,
        found: &Identity,
        why: &dyn Display,
    ) -> Result<(), DiskError> {
        let label = format!("{:x}-{:x}-{:x}", found.inode, found.modified.0, found.bytes);
        let quarantine = &self.folder;
        tracing::warn!(
            target: log_target::SEGMENT, whence, %why, label, "moved a file to .ringway/quarantine"
        );
        let name = self.name_aside(folder, at, &label).await.map_err(failed(Doing::Rename, whence))?;
        let text = format!("{whence}\n{why}\n");
        if let Err(error) = write_file(quarantine, &format!("{name}.why"), text.as_bytes()).await {
            // The log has the reason, and the file is safe.
            tracing::warn!(
                target: log_target::SEGMENT,
                %error,
                name,
                "why a file is in quarantine could not be written beside it"
            );
        }
        quarantine.sync().await.map_err(failed(Doing::SyncFolder, "quarantine"))
    }

    /// Gives a file a free name in `quarantine/`, and returns that name. A plain rename would replace a file that was
    /// moved there before. If both names were links to the same file, a plain rename would do nothing and report
    /// success.
    async fn name_aside(&self, folder: &Dir, from: &str, label: &str) -> Result<String, Errno> {
        for number in 0..QUARANTINE_NAMES_MAX {
            let name = if number == 0 { label.to_owned() } else { format!("{label}-{number}") };
            match self.base.disk.rename_to_free(folder, from, &self.folder, &name).await {
                Ok(()) => return Ok(name),
                Err(Errno::EXISTS) => {}
                Err(errno) => return Err(errno),
            }
        }
        Err(Errno::EXISTS)
    }
}
