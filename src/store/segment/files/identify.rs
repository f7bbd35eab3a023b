//! Hashes a file whose metadata does not tell which version it is.

use crate::base::digest::Tree;
use crate::base::ids::SegmentId;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk::look::identity_of;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::inventory::record::Record;
use crate::store::segment::path::RelativePath;
use crate::store::segment::private_names::SegmentVersion;
use crate::store::segment::quarantine::state::Why;
use crate::store::segment::want::Want;
use crate::uring::File;

use super::state::Files;

/// Result of hashing a file.
pub(in crate::store::segment) enum Hashed {
    /// The file is the wanted segment.
    Wanted(Tree, Identity),
    /// The file has the content of its record: the version before the wanted one, or one that is not wanted.
    Recorded(Identity),
    /// The file has neither content, or cannot be read.
    Neither(Identity, Why),
    /// The file was removed meanwhile.
    Gone,
}

impl Files {
    /// Gives a file that was recognised by its content its attributes, and returns its identity if that was necessary.
    /// A file that may be an engine's stays as it is, and so does a file with further names.
    async fn restore_attributes(
        &self,
        file: &File,
        id: SegmentId,
        path: &RelativePath,
    ) -> Result<Option<Identity>, DiskError> {
        if self.base.permissions.is_for_owner(path) && file.stat().await.is_ok_and(|stat| stat.links == 1) {
            self.base.permissions.give_object(file, path).await?;
        }
        let Some(wanted) =
            self.base.permissions.attributes_of(id).filter(|_| !self.base.directory.may_have_engine())
        else {
            return Ok(None);
        };
        let stat = file.stat().await.map_err(failed(Doing::Stat, path))?;
        if stat.links > 1 || self.base.permissions.has_attributes(&stat, wanted) {
            return Ok(None);
        }
        let identity = self.base.permissions.set_attributes(file, wanted, path).await?;
        file.sync_with_attributes().await.map_err(failed(Doing::SyncData, path))?;
        Ok(Some(identity))
    }

    pub(in crate::store::segment) async fn hash_file(
        &self,
        want: Option<&Want>,
        record: Option<&Record>,
        path: &RelativePath,
    ) -> Result<Hashed, DiskError> {
        let version = match (record, want) {
            (Some(record), _) => record.version(),
            (None, Some(want)) => want.version(),
            (None, None) => unreachable!("a file is hashed for a want or a record"),
        };
        let Some(file) = self.open_either(version, path).await? else { return Ok(Hashed::Gone) };
        let before = identity_of(&file.0, path.as_str()).await?;
        // A file with the metadata of its record is in doubt because of its content on the disk.
        let file = match record.filter(|record| !file.1 && record.identity == before) {
            Some(record) => self.open_uncached(record).await?.unwrap_or(file),
            None => file,
        };
        let tree = match self.base.digests.tree(&file, path.as_str(), before.bytes).await {
            Ok(tree) => tree,
            Err(error) => return Ok(Hashed::Neither(before, Why::Unreadable(error))),
        };
        let after = identity_of(&file.0, path.as_str()).await?;
        if before != after {
            return Ok(Hashed::Neither(after, Why::Unknown(after)));
        }
        let is = |root, len| (tree.root, tree.len) == (root, len);
        let is_wanted = want.is_some_and(|want| is(want.root, want.len));
        let is_recorded = record.is_some_and(|record| is(record.root, record.len));
        if is_wanted || is_recorded {
            // The process that has put the file there may not have made it durable.
            file.0.sync_segment().await.map_err(failed(Doing::SyncData, path))?;
            let id = want.filter(|_| is_wanted).map_or(version.id, |want| want.id);
            let after = self.restore_attributes(&file.0, id, path).await?.unwrap_or(after);
            return Ok(if is_wanted { Hashed::Wanted(tree, after) } else { Hashed::Recorded(after) });
        }
        let expected = want.map_or(version.root, |want| want.root);
        Ok(Hashed::Neither(after, Why::Content { expected, found: tree.root }))
    }

    /// Opens a version's pin, or the file at its path.
    async fn open_either(
        &self,
        version: SegmentVersion,
        path: &RelativePath,
    ) -> Result<Option<(File, bool)>, DiskError> {
        let pins = self.pins.folder.clone();
        let pin = match self.pins.may_be_pinned(&version) {
            true => self.base.disk.open_best(&pins, &version.to_string(), u64::MAX, false).await?,
            false => None,
        };
        if pin.is_some() {
            return Ok(pin);
        }
        self.base.directory.open_named(path, u64::MAX, false).await
    }
}
