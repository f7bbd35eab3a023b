//! Gives a draft further names: that of a staging file, from which its object lands, or that of a pin.

use std::rc::Rc;

use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::path::is_cut_file;
use crate::store::segment::staging::error::{BeginError, LinkError};
use crate::store::segment::staging::handle::StagingHandle;
use crate::store::segment::staging::staging_file::Staging;
use crate::store::segment::want::Want;
use crate::uring::{Core, Errno, Priority};

use super::folder::Drafts;
use super::table::{Links, Whole};

impl Drafts {
    /// Stages a version as a link to a draft, which is neither read nor flushed again. Returns `None` if no draft can
    /// get that name.
    pub(in crate::store::segment) async fn stage_draft(
        self: &Rc<Self>,
        want: &Want,
    ) -> Result<Option<StagingHandle>, LinkError> {
        if !self.may_have_draft(want.root, want.len) {
            return Ok(None);
        }
        // The task ends even if the caller gives up. A removal waits for its claim, and finds the file.
        let linked =
            Core::current().spawn(Priority::Bulk, Rc::clone(self).link_into_staging(want.clone())).await;
        linked.ok_or_else(|| failed(Doing::Link, &want.path)(Errno::CANCELED))?
    }

    /// Gives a removed version a durable pin from a draft. Returns false if there is no draft for it. `may_share` tells
    /// that the draft of another version will do.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn pin_from_draft(&self, want: &Want, may_share: bool) -> Result<bool, DiskError> {
        self.pins.list_pins().await?;
        let Some((whole, _)) = self.find_streamed(want).await? else { return Ok(false) };
        let is_own = self.table.borrow_mut().change(whole.name, |row| match row.links {
            Links::Plain(first) | Links::Sole(first) => first == want.id,
            Links::None => {
                row.links = Links::Plain(want.id);
                true
            }
            Links::Unknown => {
                row.links = Links::Sole(want.id);
                true
            }
        });
        if is_own != Some(true) && !may_share {
            return Ok(false);
        }
        let pin = want.version().to_string();
        match async { self.dir()?.link(&whole.name.to_string(), &self.pins.folder, &pin).await }.await {
            Ok(()) | Err(Errno::EXISTS) => self.base.inventory.set_pin(want.version(), true),
            Err(errno) => return Err(self.failed_draft(Doing::Link, whole.name)(errno)),
        }
        self.pins.sync_pins().await?;
        Ok(true)
    }

    async fn link_into_staging(self: Rc<Self>, want: Want) -> Result<Option<StagingHandle>, LinkError> {
        // `copy_draft` reports an error, after the other files were tried.
        let Ok(Some((whole, file))) = self.find_streamed(&want).await else { return Ok(None) };
        let claim = self.staging.try_claim(want.id).ok_or(BeginError::Busy)?;
        let version = want.version();
        let mut is_taken = self.note_link(&whole, &want, false);
        if self.staging.has_staged(&version) {
            // An earlier attempt or process may have left a link there.
            self.staging.unlink_staged(version).await?;
        }
        if !is_taken && file.stat().await.is_ok_and(|stat| stat.links == 1) {
            is_taken = self.note_link(&whole, &want, true);
        }
        let name = whole.name.to_string();
        let link = async { self.dir()?.link(&name, &self.staging.folder, &version.to_string()).await };
        let is_linked = is_taken && link.await.is_ok();
        if !is_linked {
            return Ok(None);
        }
        self.staging.note_staged(version);
        let is_direct = file.is_direct();
        let mut staging =
            Staging::new(Rc::clone(&self.staging), want, whole.chunks.clone(), file, is_direct, claim);
        staging.is_flushed = true;
        staging.is_exact.set(true);
        staging.fill();
        Ok(Some(self.staging.publish(Rc::new(staging))))
    }

    /// Notes that a version gets the file of a draft, if it may. `is_alone` tells that the file has one name.
    fn note_link(&self, whole: &Whole, want: &Want, is_alone: bool) -> bool {
        // An engine may get any other file, and write to it.
        let is_plain =
            self.base.permissions.attributes_of(want.id).is_none() && !is_cut_file(want.path.as_str());
        let taken = self.table.borrow_mut().change(whole.name, |row| match row.links {
            _ if !whole.is_flushed => false,
            Links::Unknown if !is_alone => false,
            Links::None | Links::Unknown => {
                row.links = if is_plain { Links::Plain(want.id) } else { Links::Sole(want.id) };
                true
            }
            // Once the file has landed, its record tells whether it is sound.
            Links::Plain(first) => is_plain && self.base.inventory.table().known(first).is_none(),
            // The last attempt may have ended with a failed flush of the attributes.
            Links::Sole(_) => false,
        });
        taken == Some(true)
    }
}
