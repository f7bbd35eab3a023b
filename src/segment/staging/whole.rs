//! Stages each small new segment by one job. Where it can, the file has no name before its final one. Such a file ends
//! with its process, so its content is fetched again after a crash. See kernel-notes/unnamed-files.md.

use std::rc::Rc;

use crate::digest::VerifiedChunks;
use crate::ids::Digest;
use crate::limits::{INLINE_FILE_BYTES_MAX, LANDINGS_MAX, SEGMENT_BYTES_DIRECT_MIN};
use crate::uring::{Buffer, Core, Dir, FirstName, Priority, Reach, Room, join_in_groups};

use crate::segment::disk_error::{DiskError, Doing, failed};
use crate::segment::private_names::SegmentVersion;
use crate::segment::staging::handle::Landing;
use crate::segment::staging::staging_file::Staging;
use crate::segment::store::{Inner, Store, Want};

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

impl Store {
    /// Stages segments completely. Also returns the segments that are left to [`Store::begin`], which reports the
    /// errors. The call continues to its end with the claims, even if the caller drops the future.
    pub async fn stage_whole(&self, segments: Vec<WholeSegment>) -> (Vec<Landing>, Vec<WholeSegment>) {
        if self.0.options.whole_files.is_none() {
            return (Vec::new(), segments);
        }
        Core::current().spawn(Priority::Bulk, self.clone().stage_all(segments)).await.unwrap_or_default()
    }

    async fn stage_all(self, segments: Vec<WholeSegment>) -> (Vec<Landing>, Vec<WholeSegment>) {
        let (fitting, mut rest): (Vec<_>, Vec<_>) =
            segments.into_iter().partition(|one| self.0.is_small_and_new(one));
        let mut landings = Vec::with_capacity(fitting.len());
        if !fitting.is_empty() {
            let need =
                fitting.iter().map(|one| Room::of_file(one.want.len)).fold(Room::default(), Room::plus);
            // The files of the log may use the reserve, so the trash need not give way to them.
            let are_logged = fitting.iter().all(|one| one.want.len <= INLINE_FILE_BYTES_MAX);
            let reach = if are_logged { Reach::IntoReserve } else { Reach::ToReserve };
            let Ok(_room) = self.grant(need, reach).await else {
                rest.extend(fitting);
                return (landings, rest);
            };
            let bytes = fitting.iter().map(|one| one.content.filled().len()).sum();
            let _permit = self.0.options.scheduler.bulk(bytes).await;
            for staged in join_in_groups(fitting.into_iter().map(|one| self.stage_one(one))).await {
                match staged {
                    Ok(landing) => landings.push(landing),
                    Err(one) => rest.push(*one),
                }
            }
        }
        (landings, rest)
    }

    async fn stage_one(&self, one: WholeSegment) -> Result<Landing, Box<WholeSegment>> {
        let (id, claims) = (one.want.id, &self.0.claims);
        let Some(claim) = claims.try_lock(&id).filter(|_| claims.len() <= LANDINGS_MAX) else {
            return Err(Box::new(one));
        };
        let is_unnamed = self.0.options.whole_files == Some(FirstName::Final) && !self.0.links_refused.get();
        let name = (!is_unnamed).then(|| {
            self.0.staged.borrow_mut().insert(one.want.version());
            one.want.version().to_string()
        });
        let (created, content) =
            self.0.folders.staging.create_whole(name.as_deref(), self.0.staged_mode(id), one.content).await;
        let Ok(file) = created else { return Err(Box::new(WholeSegment { content, ..one })) };
        let mut staging = Staging::new(Rc::clone(&self.0), one.want, one.chunks, file, false, claim);
        staging.is_unnamed = is_unnamed;
        staging.is_exact.set(true);
        staging.state.get_mut().written.insert(0);
        let staging = Rc::new(staging);
        self.0.landings.borrow_mut().insert(id, Rc::downgrade(&staging));
        Ok(Landing(staging))
    }
}

impl Inner {
    /// Returns whether a segment is small, has the right content, replaces nothing, and can be created in `staging/`.
    fn is_small_and_new(&self, WholeSegment { want, chunks, digest, content }: &WholeSegment) -> bool {
        want.len < SEGMENT_BYTES_DIRECT_MIN
            && (chunks.root(), chunks.len(), chunks.digest(0)) == (want.root, want.len, Some(*digest))
            && content.filled().len() as u64 == want.len
            && self.inventory.table().at_path(&want.path).is_none()
            && self.staged.borrow().range(SegmentVersion::all_of(want.id)).next().is_none()
            && !self.occupied.borrow().contains(&want.id)
            && self.inherits_in_staging(want)
    }
}

impl Staging {
    /// Gives an unnamed file its final name. Returns false if the file has its name in `staging/` instead, from which
    /// it can replace another file.
    pub(in crate::segment) async fn link_unnamed(&self, folder: &Dir) -> Result<bool, DiskError> {
        if self.file.link(folder, self.want.path.name()).await.is_ok() {
            return Ok(true);
        }
        let version = self.want.version();
        self.store.staged.borrow_mut().insert(version);
        let linked = self.file.link(&self.store.folders.staging, &version.to_string()).await;
        if linked.is_err_and(|errno| !errno.is_disk_full()) {
            self.store.links_refused.set(true);
        }
        linked.map(|()| false).map_err(failed(Doing::Link, &self.want.path))
    }
}
