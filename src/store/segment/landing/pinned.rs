//! Lands a file that is durable in `pins/` already: that of a checkpoint, or an engine's file that an older version
//! has displaced.
//!
//! These are the steps of `land` from the intent on. The file keeps its content and its attributes, and needs no flush.

use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::inventory::record::{Change, Record};
use crate::store::segment::options::Ownership;
use crate::store::segment::want::Want;

use super::state::Lander;

impl Lander {
    /// Gives the durable pin of a version its final name, and records it. The file of a checkpoint is no pin yet, and
    /// has the name `taken` in `pins/`. The caller has locked the final name, which is free or belongs to `older`.
    pub(in crate::store::segment) async fn land_pinned(
        &self,
        want: &Want,
        taken: Option<&str>,
        identity: Identity,
        older: Option<&Record>,
    ) -> Result<(), DiskError> {
        let version = want.version();
        let pin = version.to_string();
        self.staging.unlink_staged(version).await?;
        let folder = self.base.directory.make_folder(want.path.folder()).await?;
        let linked = self.pins.folder.link(taken.unwrap_or(&pin), &self.staging.folder, &pin).await;
        linked.map_err(failed(Doing::Link, &pin))?;
        self.staging.note_staged(version);
        let id = want.id;
        let root = want.root;
        let len = want.len;
        let path = want.path.clone();
        let record = Record { id, root, len, path, identity, owner: Ownership::Ours };
        self.base.inventory.append(vec![Change::Intend(record.clone())]).await?;
        if let Some(older) = older.filter(|_| self.base.disk.options.keeps_replaced) {
            self.pins.pin_replaced(older.version(), &folder, &want.path).await;
            self.pins.pin_awaited(older.version(), &folder).await?;
        }
        self.give_name(version, &identity, &folder, &want.path).await?;
        self.base.directory.sync_folder(want.path.folder()).await?;
        self.base.inventory.append(vec![Change::Put(record)]).await
    }
}
