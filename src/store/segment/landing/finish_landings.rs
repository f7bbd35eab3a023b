//! Completes landings that ended between the rename and the record. A start does so, and so does the next attempt.
//!
//! Before a staged file gets its final name, the inventory holds an intent: the record as it will be. A file under that
//! name that matches the intent was renamed there by this node, after its content was durable. So only the last steps
//! of landing are left to do. An intent without such a file has had no effect.

use std::collections::BTreeMap;
use std::rc::Rc;

use futures_util::stream::{self, StreamExt};

use crate::base::limits::SEGMENT_BYTES_DIRECT_MIN;
use crate::base::log_target;
use crate::store::segment::directory::folders::open_folders_max;
use crate::store::segment::directory::look::Folders;
use crate::store::segment::disk_error::DiskError;
use crate::store::segment::files::identify::Hashed;
use crate::store::segment::inventory::record::{Change, Record};
use crate::store::segment::path::RelativePath;
use crate::store::segment::want::Want;
use crate::uring::{Core, Priority};

use super::state::Lander;

impl Lander {
    /// Records a segment that an earlier attempt has landed durably but could not record, because the disk was full.
    /// Returns whether the segment is held by that, so that nothing of it needs to be fetched again. The call continues
    /// to its end even if the caller drops the future.
    ///
    /// # Errors
    /// The disk still refuses the record.
    pub async fn end_landing(self: &Rc<Self>, want: &Want) -> Result<bool, DiskError> {
        if !self.unrecorded.borrow().contains_key(&want.id) {
            return Ok(false);
        }
        // A removal waits for the claim, as it does for a landing.
        let Some(claim) = self.staging.try_claim(want.id) else { return Ok(false) };
        let lander = Rc::clone(self);
        let wanted = want.clone();
        let ended = Core::current().spawn(Priority::Bulk, async move {
            let _claim = claim;
            lander.record_landed(&wanted).await
        });
        ended.await.unwrap_or(Ok(()))?;
        Ok(self.base.inventory.is_held(want.id, want.root))
    }

    /// Records a landing that lacks only its record, if its file is still there and no newer version is recorded.
    async fn record_landed(&self, want: &Want) -> Result<(), DiskError> {
        let _name = self.base.directory.lock_name(want.path.clone()).await;
        let Some(record) = self.unrecorded.borrow().get(&want.id).cloned() else { return Ok(()) };
        let older = self.base.inventory.table().at_path(&want.path).map(|(older, _)| older.version());
        let is_newest = older.is_none_or(|older| older.id < want.id);
        let is_wanted = (record.root, &record.path) == (want.root, &want.path);
        let found = self.base.directory.look_at_path(&want.path, &Folders::default()).await?;
        if is_newest && is_wanted && found == Some(record.identity) {
            self.base.inventory.append(vec![Change::Put(record)]).await?;
            self.tidy_one(want.version(), true, older).await;
        }
        self.unrecorded.borrow_mut().remove(&want.id);
        Ok(())
    }

    /// Completes the landings that the previous process has left incomplete. If the disk refuses that, they stay as
    /// they are.
    pub(in crate::store::segment) async fn settle_intents(&self) -> Result<(), DiskError> {
        let intents: Vec<Record> = self.base.inventory.table().intents().cloned().collect();
        if intents.is_empty() {
            return Ok(());
        }
        let folders = Folders::default();
        let looks = stream::iter(intents.clone()).map(|intent| self.recognise_landed(intent, &folders));
        let found: Vec<_> = looks.buffered(open_folders_max()).collect().await;
        let mut landed: Vec<Record> = Vec::new();
        for record in found {
            landed.extend(record?);
        }
        if let Err(error) = self.end_landings(&intents, &landed).await {
            tracing::warn!(
                target: log_target::SEGMENT, %error, "interrupted installs could not be completed yet"
            );
        }
        Ok(())
    }

    /// Makes durable which of the intents' final names exist and which do not, before the intents are dropped.
    async fn end_landings(&self, intents: &[Record], landed: &[Record]) -> Result<(), DiskError> {
        let folders: BTreeMap<&str, &RelativePath> =
            intents.iter().map(|intent| (intent.path.folder(), &intent.path)).collect();
        for path in folders.into_values() {
            self.base.directory.keep_name(path).await?;
        }
        self.base.inventory.settle(landed).await
    }

    /// Returns the record of the file that an intent has brought under its name. Returns `None` if that file is not
    /// there.
    pub(in crate::store::segment) async fn recognise_landed(
        &self,
        intent: Record,
        folders: &Folders,
    ) -> Result<Option<Record>, DiskError> {
        let Some(found) = self.base.directory.look_at_path(&intent.path, folders).await? else {
            return Ok(None);
        };
        // The inode of a file that ended without a name may be another file's by now, even with the same time.
        // Only a pull makes such files. A node, which keeps replaced versions, gives each file a name.
        let is_pull = self.base.disk.options.whole_files.is_some() && !self.base.disk.options.keeps_replaced;
        let may_be_other = is_pull && intent.len < SEGMENT_BYTES_DIRECT_MIN;
        if found == intent.identity && !may_be_other {
            return Ok(Some(intent));
        }
        if (found.inode, found.bytes) != (intent.identity.inode, intent.identity.bytes) {
            return Ok(None);
        }
        // A power cut may have reverted the modification time, so the content decides.
        let path = intent.path.clone();
        Ok(match self.files.hash_file(None, Some(&intent), &path).await? {
            Hashed::Recorded(identity) => Some(Record { identity, ..intent }),
            Hashed::Wanted(..) | Hashed::Neither(..) | Hashed::Gone => None,
        })
    }
}
