//! Stages each small new segment by one job. Where it can, the file has no name before its final one. Such a file ends
//! with its process, so its content is fetched again after a crash. See kernel-notes/unnamed-files.md.

use std::rc::Rc;

use crate::base::digest::VerifiedChunks;
use crate::base::ids::Digest;
use crate::base::limits::{LANDINGS_MAX, SEGMENT_BYTES_DIRECT_MIN};
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::private_names::SegmentVersion;
use crate::store::segment::want::Want;
use crate::uring::{Buffer, Dir, FirstName};

use super::handle::StagingHandle;
use super::staging_file::Staging;
use super::state::StagingArea;

/// Segment of one chunk whose content is in memory.
#[derive(Debug)]
pub struct WholeSegment {
    /// Version of the segment.
    pub want: Want,
    /// Chunk list of the segment.
    pub chunks: VerifiedChunks,
    /// Digest that was computed from the content.
    pub digest: Digest,
    /// Content of the segment.
    pub content: Buffer,
}

impl StagingArea {
    /// Creates and writes the file of one segment. Returns the segment if that fails.
    pub(in crate::store::segment) async fn stage_one(
        self: &Rc<Self>,
        one: WholeSegment,
    ) -> Result<StagingHandle, Box<WholeSegment>> {
        let id = one.want.id;
        let claims = &self.claims;
        let Some(claim) = claims.try_lock(&id).filter(|_| claims.len() <= LANDINGS_MAX) else {
            return Err(Box::new(one));
        };
        let is_unnamed = self.base.disk.options.whole_files == Some(FirstName::Final)
            && !self.base.disk.are_links_refused();
        if !is_unnamed {
            self.staged.borrow_mut().insert(one.want.version());
        }
        let name = (!is_unnamed).then(|| one.want.version().to_string());
        let (created, content) = self
            .folder
            .create_whole(name.as_deref(), self.base.permissions.staged_mode(id), one.content)
            .await;
        let Ok(file) = created else { return Err(Box::new(WholeSegment { content, ..one })) };
        let mut staging = Staging::new(Rc::clone(self), one.want, one.chunks, file, false, claim);
        staging.is_unnamed = is_unnamed;
        staging.is_exact.set(true);
        staging.state.get_mut().written.insert(0);
        Ok(self.publish(Rc::new(staging)))
    }

    /// Returns whether a segment is small, has the right content, replaces nothing, and can be created in `staging/`.
    pub(in crate::store::segment) fn is_small_and_new(
        &self,
        WholeSegment { want, chunks, digest, content }: &WholeSegment,
    ) -> bool {
        want.len < SEGMENT_BYTES_DIRECT_MIN
            && (chunks.root(), chunks.len(), chunks.digest(0)) == (want.root, want.len, Some(*digest))
            && content.filled().len() as u64 == want.len
            && self.base.inventory.table().at_path(&want.path).is_none()
            && self.staged.borrow().range(SegmentVersion::all_of(want.id)).next().is_none()
            && !self.base.permissions.is_occupied(want.id)
            && self.base.permissions.inherits_in_staging(want)
    }
}

impl Staging {
    /// Gives an unnamed file its final name. Returns false if the file has its name in `staging/` instead, from which
    /// it can replace another file.
    pub(in crate::store::segment) async fn link_unnamed(&self, folder: &Dir) -> Result<bool, DiskError> {
        if self.file.link(folder, self.want.path.name()).await.is_ok() {
            return Ok(true);
        }
        let version = self.want.version();
        self.area.staged.borrow_mut().insert(version);
        let linked = self.file.link(&self.area.folder, &version.to_string()).await;
        if linked.is_err_and(|errno| !errno.is_disk_full() && !errno.is_shortage()) {
            self.area.base.disk.note_links_refused();
        }
        linked.map(|()| false).map_err(failed(Doing::Link, &self.want.path))
    }
}
