//! Begins landings. A [`Landing`] is a staging file together with the way to its final name.

use std::fmt;
use std::ops::Deref;
use std::rc::Rc;

use crate::base::digest::VerifiedChunks;
use crate::base::limits::INLINE_FILE_BYTES_MAX;
use crate::store::segment::path::is_part_file;
use crate::store::segment::staging::error::BeginError;
use crate::store::segment::staging::handle::StagingHandle;
use crate::store::segment::staging::whole::WholeSegment;
use crate::store::segment::want::Want;
use crate::uring::{Core, Priority, Reach, Room, join_in_groups};

use super::landed::{LandError, Landed};
use super::state::Lander;

/// Segment that is being staged. Each segment has at most one `Landing`, and only its owner may land it.
pub struct Landing {
    pub(super) handle: StagingHandle,
    lander: Rc<Lander>,
}

impl Landing {
    /// Lands the segment. The landing continues to its end even if the caller drops the future.
    ///
    /// # Errors
    /// Chunks are missing, a newer version has landed, or a disk operation fails. Staged data is kept unless an fsync
    /// failed.
    pub async fn land(self) -> Result<Landed, LandError> {
        let lander = Rc::clone(&self.lander);
        lander.land_all(vec![self]).await.pop().expect("one answer for one landing")
    }
}

impl Deref for Landing {
    type Target = StagingHandle;

    fn deref(&self) -> &StagingHandle {
        &self.handle
    }
}

impl fmt::Debug for Landing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Landing").field(&self.handle.0).finish()
    }
}

impl Lander {
    /// Begins to stage a segment, or continues with the data that is staged of this version.
    ///
    /// # Errors
    /// The segment is held (maybe only since the call began), is being landed, or was superseded. Other causes are a
    /// chunk list of another segment, too many landings at once, and a disk operation that fails.
    pub async fn begin(self: &Rc<Self>, want: Want, chunks: VerifiedChunks) -> Result<Landing, BeginError> {
        if (chunks.root(), chunks.len()) != (want.root, want.len) {
            return Err(BeginError::OtherSegment {
                expected: want.root,
                found: chunks.root(),
                expected_len: want.len,
                found_len: chunks.len(),
            });
        }
        if self.base.inventory.is_held(want.id, want.root) || self.end_landing(&want).await? {
            return Err(BeginError::Held);
        }
        let known = self.base.inventory.table().at_path(&want.path).map(|(record, _)| record.id);
        if let Some(by) = known.filter(|known| *known > want.id) {
            return Err(BeginError::Superseded { by });
        }
        let handle = self.staging.open_staging(want, chunks).await?;
        Ok(self.landing_of(handle))
    }

    /// Stages segments completely. Also returns the segments that are left to `Lander::begin`, which reports the
    /// errors. The call continues to its end with the claims, even if the caller drops the future.
    pub async fn stage_whole(
        self: &Rc<Self>,
        segments: Vec<WholeSegment>,
    ) -> (Vec<Landing>, Vec<WholeSegment>) {
        if self.base.disk.options.whole_files.is_none() {
            return (Vec::new(), segments);
        }
        Core::current().spawn(Priority::Bulk, Rc::clone(self).stage_all(segments)).await.unwrap_or_default()
    }

    async fn stage_all(self: Rc<Self>, segments: Vec<WholeSegment>) -> (Vec<Landing>, Vec<WholeSegment>) {
        let (fitting, mut rest): (Vec<_>, Vec<_>) =
            segments.into_iter().partition(|one| self.staging.is_small_and_new(one));
        let mut landings = Vec::with_capacity(fitting.len());
        if !fitting.is_empty() {
            let need =
                fitting.iter().map(|one| Room::of_file(one.want.len)).fold(Room::default(), Room::plus);
            // The files of the log may use the reserve, so the trash need not give way to them.
            let are_logged = fitting.iter().all(|one| one.want.len <= INLINE_FILE_BYTES_MAX);
            let reach = match are_logged {
                true => Reach::IntoReserve,
                // After a refusal, each file asks for its own room.
                false if fitting.iter().any(|one| is_part_file(one.want.path.as_str())) => {
                    Reach::BeforeReserve
                }
                false => Reach::ToReserve,
            };
            let Ok(_room) = self.space.grant(need, reach).await else {
                rest.extend(fitting);
                return (landings, rest);
            };
            let bytes = fitting.iter().map(|one| one.content.filled().len()).sum();
            let _permit = self.base.disk.options.scheduler.bulk(bytes).await;
            for staged in join_in_groups(fitting.into_iter().map(|one| self.staging.stage_one(one))).await {
                match staged {
                    Ok(handle) => landings.push(self.landing_of(handle)),
                    Err(one) => rest.push(*one),
                }
            }
        }
        (landings, rest)
    }

    /// Returns the landing of a staging file.
    pub(in crate::store::segment) fn landing_of(self: &Rc<Self>, handle: StagingHandle) -> Landing {
        Landing { handle, lander: Rc::clone(self) }
    }
}
