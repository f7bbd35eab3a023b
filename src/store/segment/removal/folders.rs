//! Decides whether a removed segment takes its empty folders with it.

use crate::base::ids::SegmentId;
use crate::store::segment::inventory::record::Record;
use crate::store::segment::locks::Locked;
use crate::store::segment::path::{RelativePath, is_put_file};

use super::remove::Gone;
use super::state::Removal;

impl Removal {
    /// Gives up the name of a record whose file is gone, and removes its empty folders. The caller drops the stored
    /// record afterwards, so that the start after a kill finds the folders by it.
    pub(in crate::store::segment) async fn release_folders(
        &self,
        record: &Record,
        names: impl IntoIterator<Item = Locked<RelativePath>>,
        gone: Gone,
    ) {
        // A record and a lock each keep the folder.
        self.base.inventory.forget(record.id);
        drop(names);
        self.remove_folders(record.id, &record.path, gone).await;
    }

    /// Removes the empty folders above the path of a removed segment.
    pub(super) async fn remove_folders(&self, id: SegmentId, path: &RelativePath, gone: Gone) {
        let is_object = self.disowned.borrow().contains(&id);
        // A user or an engine that has removed the file itself has left the folder on purpose.
        let may_be_wanted = self.custody.is_used() || (!is_object && self.base.directory.may_have_engine());
        if (gone == Gone::File || !may_be_wanted) && !is_put_file(path.as_str()) {
            self.base.directory.remove_empty_folders(path, is_object).await;
        }
    }
}
