//! Tells a core without the store where the file of a held version is.

use std::sync::Arc;

use crate::base::digest::Kernel;
use crate::base::ids::{Digest, SegmentId};
use crate::store::segment::digests::stored::StoredDigests;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::options::Ownership;
use crate::store::segment::path::PRIVATE_FOLDER;
use crate::store::segment::private_names::SegmentVersion;
use crate::store::segment::want::Want;
use crate::uring::{Dir, File, OpenOptions};

use super::state::Files;
use super::version::VersionFile;

/// Name that a version's file had, and its identity. Another file may have the name by now.
#[derive(Debug)]
pub(crate) struct VersionPlace {
    pub(crate) want: Want,
    pub(crate) kernel: Kernel,
    /// Absolute path of a folder, and the file's path beneath it.
    folder: String,
    name: String,
    identity: Identity,
    digests_folder: Arc<str>,
}

impl Files {
    /// Returns the absolute paths where the file of a held version may be, and its identity when it was verified. A
    /// file with another identity is another file. For an engine's file, the pin comes first.
    #[must_use]
    pub fn places_of(&self, id: SegmentId, root: Digest) -> Option<(Vec<String>, Identity)> {
        let record = self.base.inventory.record(id).filter(|record| record.root == root)?;
        let named = format!("{}/{}", self.base.disk.options.segments_root, record.path);
        let pin = || {
            format!(
                "{}/{PRIVATE_FOLDER}/pins/{}",
                self.base.disk.options.private,
                SegmentVersion { id, root }
            )
        };
        let places = match record.owner {
            Ownership::Engine => {
                let held = self.pins.held_file(id).as_ref().map(File::descriptor_path);
                [pin(), named].into_iter().chain(held).collect()
            }
            // An engine may have put its next file under the name of a deleted segment that is kept for readers.
            Ownership::Ours if self.pins.may_be_pinned(&record.version()) => vec![pin(), named],
            Ownership::Ours => vec![named],
        };
        Some((places, record.identity))
    }

    /// Returns the place of a version that is held, unless only this store's descriptor leads to its file.
    pub(crate) fn version_place(&self, want: &Want) -> Option<VersionPlace> {
        let record = self.base.inventory.record(want.id).filter(|record| record.root == want.root)?;
        if self.pins.is_held_open(want.id) {
            return None;
        }
        let options = &self.base.disk.options;
        let is_pinned = record.owner == Ownership::Engine && self.pins.may_be_pinned(&want.version());
        let (folder, name) = match is_pinned {
            true => (format!("{}/{PRIVATE_FOLDER}/pins", options.private), want.version().to_string()),
            false => (options.segments_root.clone(), record.path.as_str().to_owned()),
        };
        Some(VersionPlace {
            want: want.clone(),
            kernel: options.kernel,
            folder,
            name,
            identity: record.identity,
            digests_folder: self.base.digests.digests_folder().into(),
        })
    }
}

impl VersionPlace {
    /// Opens the file, if it is still there. Its store finds out what has happened otherwise.
    pub(crate) async fn open(&self) -> Option<VersionFile> {
        let folder = Dir::open_root(&self.folder).await.ok()?;
        let (file, stat) = folder.open_with_stat(&self.name, OpenOptions::default()).await.ok()?;
        let found = VersionFile::with_identity(file, &self.want.path, stat.into(), Vec::new());
        (found.identity == self.identity).then_some(found)
    }

    pub(crate) fn stored_digests(&self) -> StoredDigests {
        StoredDigests::at(Arc::clone(&self.digests_folder), self.want.version())
    }
}
