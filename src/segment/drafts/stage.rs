//! Gives a draft further names: that of a staging file, from which its object lands, or that of a pin.

use std::rc::Rc;

use super::table::{Links, Whole};
use crate::segment::disk_error::{DiskError, Doing, failed};
use crate::segment::path::{RelativePath, is_cut_file};
use crate::segment::reuse::{LinkError, Source};
use crate::segment::staging::error::{BeginError, WriteError};
use crate::segment::staging::handle::Landing;
use crate::segment::staging::staging_file::Staging;
use crate::segment::store::{Inner, Store, Want};
use crate::uring::{Core, Errno, Priority};

impl Store {
    /// Stages a version as a link to a draft, which is neither read nor flushed again. Returns `None` if no draft can
    /// get that name.
    pub(in crate::segment) async fn stage_draft(&self, want: &Want) -> Result<Option<Landing>, LinkError> {
        if !self.may_have_draft(want.root, want.len) {
            return Ok(None);
        }
        // The task ends even if the caller gives up. A removal waits for its claim, and finds the file.
        let linked =
            Core::current().spawn(Priority::Bulk, Rc::clone(&self.0).stage_draft(want.clone())).await;
        linked.ok_or_else(|| failed(Doing::Link, &want.path)(Errno::CANCELED))?
    }

    /// Stages a version as a verified copy of a draft.
    pub(in crate::segment) async fn copy_draft(&self, want: &Want) -> Result<Option<Landing>, LinkError> {
        let Some((whole, file)) = self.0.find_streamed(want).await? else { return Ok(None) };
        let source = Source {
            root: self.0.streamed.dir().map_err(self.0.failed_draft(Doing::Open, whole.name))?,
            path: RelativePath::parse(&whole.name.to_string()).expect("the name is one short component"),
            identity: whole.identity,
            direct: file.is_direct(),
            file,
            has_attributes: false,
            may_link: false,
            is_put: true,
        };
        let staged = self.stage_source(want, whole.chunks.clone(), source).await;
        if matches!(staged, Err(LinkError::Write(WriteError::Content(_)))) {
            self.0.doubt_draft(&whole);
        }
        Ok(Some(staged?.0))
    }

    /// Gives a removed version a durable pin from a draft. Returns false if there is no draft for it. `may_share` tells
    /// that the draft of another version will do.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn pin_from_draft(&self, want: &Want, may_share: bool) -> Result<bool, DiskError> {
        let inner = &self.0;
        self.list_pins().await?;
        let Some((whole, _)) = inner.find_streamed(want).await? else { return Ok(false) };
        let is_own = inner.streamed.table.borrow_mut().change(whole.name, |row| match row.links {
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
        match async { inner.streamed.dir()?.link(&whole.name.to_string(), &inner.folders.pins, &pin).await }
            .await
        {
            Ok(()) | Err(Errno::EXISTS) => inner.inventory.set_pin(want.version(), true),
            Err(errno) => return Err(inner.failed_draft(Doing::Link, whole.name)(errno)),
        }
        inner.folders.pins_sync.sync().await.map_err(failed(Doing::SyncFolder, "pins"))?;
        Ok(true)
    }
}

impl Inner {
    async fn stage_draft(self: Rc<Self>, want: Want) -> Result<Option<Landing>, LinkError> {
        // `copy_draft` reports an error, after the other files were tried.
        let Ok(Some((whole, file))) = self.find_streamed(&want).await else { return Ok(None) };
        let claim = self.claims.try_lock(&want.id).ok_or(BeginError::Busy)?;
        let version = want.version();
        let mut is_taken = self.note_link(&whole, &want, false);
        if self.staged.borrow().contains(&version) {
            // An earlier attempt or process may have left a link there.
            self.unlink_staged(version).await?;
        }
        if !is_taken && file.stat().await.is_ok_and(|stat| stat.links == 1) {
            is_taken = self.note_link(&whole, &want, true);
        }
        let name = whole.name.to_string();
        let link =
            async { self.streamed.dir()?.link(&name, &self.folders.staging, &version.to_string()).await };
        if !is_taken || link.await.is_err() {
            return Ok(None);
        }
        self.staged.borrow_mut().insert(version);
        let is_direct = file.is_direct();
        let mut staging = Staging::new(Rc::clone(&self), want, whole.chunks.clone(), file, is_direct, claim);
        staging.is_flushed = true;
        staging.is_exact.set(true);
        staging.fill();
        let staging = Rc::new(staging);
        self.landings.borrow_mut().insert(version.id, Rc::downgrade(&staging));
        Ok(Some(Landing(staging)))
    }

    /// Notes that a version gets the file of a draft, if it may. `is_alone` tells that the file has one name.
    fn note_link(&self, whole: &Whole, want: &Want, is_alone: bool) -> bool {
        // An engine may get any other file, and write to it.
        let is_plain = self.attributes_of(want.id).is_none() && !is_cut_file(want.path.as_str());
        let taken = self.streamed.table.borrow_mut().change(whole.name, |row| match row.links {
            _ if !whole.is_flushed => false,
            Links::Unknown if !is_alone => false,
            Links::None | Links::Unknown => {
                row.links = if is_plain { Links::Plain(want.id) } else { Links::Sole(want.id) };
                true
            }
            // Once the file has landed, its record tells whether it is sound.
            Links::Plain(first) => is_plain && self.inventory.table().known(first).is_none(),
            // The last attempt may have ended with a failed flush of the attributes.
            Links::Sole(_) => false,
        });
        taken == Some(true)
    }
}
