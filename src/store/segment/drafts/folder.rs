//! Keeps the folder `drafts/`: creates it for the first draft, lists it at a start, and removes drafts from it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use futures_util::future::LocalBoxFuture;
use futures_util::stream::{self, StreamExt};

use crate::base::ids::{Digest, Nanos};
use crate::base::limits::STORE_OPERATIONS_MAX;
use crate::base::log_target;
use crate::store::segment::base::Base;
use crate::store::segment::disk::folder_sync::FolderSync;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::locks::Locks;
use crate::store::segment::path::PRIVATE_FOLDER;
use crate::store::segment::pins::Pins;
use crate::store::segment::private_files::PrivateFiles;
use crate::store::segment::quarantine::Quarantine;
use crate::store::segment::quarantine::state::Why;
use crate::store::segment::space::Space;
use crate::store::segment::staging::StagingArea;
use crate::uring::{Core, Dir, Errno, FileKind, Notify};

use super::rule::Applied;
use super::table::{Arrival, DraftName, Due, Links, Needs, Phase, Table};

/// Name of the folder in the private folder.
pub(crate) const DRAFTS_FOLDER: &str = "drafts";
/// Pause before the disk is asked again for a draft that it has refused to read or to remove.
const REST: Nanos = Nanos::from_secs(2);

type OnFinished = Box<dyn Fn(Digest)>;
type HasUploads = Box<dyn Fn(Nanos) -> LocalBoxFuture<'static, bool>>;

/// Drafts of streamed puts.
pub struct Drafts {
    pub(super) base: Rc<Base>,
    pub(super) space: Rc<Space>,
    quarantine: Rc<Quarantine>,
    pub(super) pins: Rc<Pins>,
    pub(super) private_files: Rc<PrivateFiles>,
    pub(super) staging: Rc<StagingArea>,
    pub(super) table: RefCell<Table>,
    pub(super) open: RefCell<Option<(Dir, FolderSync)>>,
    creating: Locks<()>,
    /// Value of which each draft with an open file holds a clone.
    pub(super) open_files: Rc<()>,
    /// Locks that let one task at a time hash the drafts of a length.
    pub(super) hashing: Locks<u64>,
    /// Time and error of the last attempt, for each draft that cannot be read or removed.
    refused: RefCell<BTreeMap<DraftName, (Nanos, DiskError)>>,
    /// Adopted files whose flush has failed, by their inodes. A second flush would report no error.
    pub(super) unflushed: RefCell<BTreeMap<u64, Identity>>,
    pub(super) on_finished: RefCell<Option<OnFinished>>,
    pub(super) has_uploads: RefCell<Option<HasUploads>>,
    /// Notified when a draft is finished, and when a stream ends.
    pub(super) changed: Notify,
}

impl Drafts {
    pub(in crate::store::segment) fn new(
        base: &Rc<Base>,
        space: &Rc<Space>,
        quarantine: &Rc<Quarantine>,
        pins: &Rc<Pins>,
        private_files: &Rc<PrivateFiles>,
        staging: &Rc<StagingArea>,
    ) -> Self {
        Self {
            base: Rc::clone(base),
            space: Rc::clone(space),
            quarantine: Rc::clone(quarantine),
            pins: Rc::clone(pins),
            private_files: Rc::clone(private_files),
            staging: Rc::clone(staging),
            table: RefCell::default(),
            open: RefCell::default(),
            creating: Locks::default(),
            open_files: Rc::default(),
            hashing: Locks::default(),
            refused: RefCell::default(),
            unflushed: RefCell::default(),
            on_finished: RefCell::default(),
            has_uploads: RefCell::default(),
            changed: Notify::default(),
        }
    }

    /// Returns the folder of a draft that exists.
    pub(in crate::store::segment) fn dir(&self) -> Result<Dir, Errno> {
        self.open.borrow().as_ref().map(|(dir, _)| dir.clone()).ok_or(Errno::NOT_FOUND)
    }

    /// Runs an operation on a draft, unless the last one has failed a moment ago. Its error is returned then.
    pub(super) async fn attempt(
        &self,
        name: DraftName,
        work: impl Future<Output = Result<(), DiskError>>,
    ) -> Result<(), DiskError> {
        let last = self.refused.borrow().get(&name).cloned();
        if let Some((_, error)) = last.filter(|(at, _)| Core::current().now().since(*at) < REST) {
            return Err(error);
        }
        let done = work.await;
        let mut refused = self.refused.borrow_mut();
        match &done {
            Err(error) if self.table.borrow().row(name).is_some() => {
                if refused.insert(name, (Core::current().now(), error.clone())).is_none() {
                    tracing::warn!(
                        target: log_target::SEGMENT,
                        %error,
                        "the disk refuses the draft of a put; the node tries again"
                    );
                }
            }
            Ok(()) | Err(_) => drop(refused.remove(&name)),
        }
        done
    }

    /// Sets the function that learns the root of each draft that a stream has finished.
    pub(crate) fn offer_drafts_to(&self, offer: impl Fn(Digest) + 'static) {
        self.on_finished.replace(Some(Box::new(offer)));
    }

    /// Sets the function that returns whether a stream that began at a time may bring a part of an upload.
    pub(crate) fn find_uploads_by(&self, has_uploads: HasUploads) {
        self.has_uploads.replace(Some(has_uploads));
    }

    /// Decides at once which drafts may go. The future removes them, and hashes those whose roots decide.
    pub(crate) fn remove_drafts(self: &Rc<Self>, needs: &Needs<'_>) -> impl Future<Output = ()> + use<> {
        let Due { removals, hashes } = self.table.borrow_mut().take_due(needs);
        let drafts = Rc::clone(self);
        async move {
            let remove = async |name| drop(drafts.remove_draft(name).await);
            stream::iter(removals).for_each_concurrent(STORE_OPERATIONS_MAX, remove).await;
            for bytes in hashes {
                let _told_by_draft_error = Box::pin(drafts.hash_drafts(bytes, None)).await;
            }
        }
    }

    /// Removes every draft, because the node gives its copy of the shard up.
    pub(crate) async fn remove_all_drafts(&self) -> Result<(), DiskError> {
        let names = Vec::from_iter(self.table.borrow().names());
        for name in names {
            self.remove_draft(name).await?;
        }
        Ok(())
    }

    /// Returns the number of drafts.
    #[must_use]
    pub fn draft_count(&self) -> usize {
        self.table.borrow().names().len()
    }

    /// Returns the notification of finished drafts and ended streams.
    pub(crate) fn drafts_changed(&self) -> &Notify {
        &self.changed
    }

    /// Returns whether a draft has outlived its stream.
    pub(crate) fn has_ended_drafts(&self) -> bool {
        self.table.borrow().ended().next().is_some()
    }

    /// Returns a function that tells whether the drafts are gone that have outlived their streams by now.
    pub(crate) fn watch_ended_drafts(&self) -> impl Fn() -> bool {
        let table = self.table.borrow();
        let ended =
            Vec::from_iter(table.names().filter(|name| table.row(*name).is_some_and(|row| !row.has_stream)));
        move || ended.iter().all(|name| self.table.borrow().row(*name).is_none())
    }

    /// Returns whether only a sweep can free some draft.
    pub(crate) fn has_orphans(&self, applied: Applied) -> bool {
        self.table.borrow().ended().any(|row| row.promise.needs_sweep(applied))
    }

    /// Returns the streams whose drafts are not finished.
    pub(crate) fn arrivals(&self) -> Vec<Arrival> {
        self.table.borrow().arrivals().collect()
    }

    /// Returns the error of a draft that cannot be read or removed.
    pub(crate) fn draft_error(&self) -> Option<DiskError> {
        self.refused.borrow().values().next().map(|(_, error)| error.clone())
    }

    /// Notes the drafts of earlier processes. Returns the names that Ringway did not choose.
    pub(in crate::store::segment) async fn list_drafts(&self) -> Result<Vec<Vec<u8>>, DiskError> {
        let Some(dir) = open_drafts(&self.base.disk.private).await? else { return Ok(Vec::new()) };
        let mut strangers = Vec::new();
        for found in dir.list().await.map_err(failed(Doing::List, DRAFTS_FOLDER))? {
            let Some(name) = DraftName::parse(&found.bytes) else {
                strangers.push(found.bytes);
                continue;
            };
            let stat =
                dir.stat_name(&name.to_string()).await.map_err(self.failed_draft(Doing::Stat, name))?;
            if stat.kind == FileKind::Regular {
                let links = if stat.links == 1 { Links::None } else { Links::Unknown };
                self.table.borrow_mut().inherit(name, stat.bytes, links);
            } else {
                strangers.push(found.bytes);
            }
        }
        self.open.replace(Some((dir.clone(), FolderSync::new(dir))));
        Ok(strangers)
    }

    /// Returns the folder, whose own name is durable.
    pub(super) async fn make_drafts_folder(&self) -> Result<(Dir, FolderSync), Errno> {
        let _one = self.creating.lock(()).await;
        if let Some(open) = self.open.borrow().clone() {
            return Ok(open);
        }
        let dir = self.base.disk.private.make_dir(DRAFTS_FOLDER).await?;
        self.base.disk.private.sync().await?;
        Ok(self.open.borrow_mut().insert((dir.clone(), FolderSync::new(dir))).clone())
    }

    /// Removes a draft. After an error it stays void, and `remove_drafts` tries again.
    pub(super) async fn remove_draft(&self, name: DraftName) -> Result<(), DiskError> {
        let links = self.table.borrow_mut().change(name, |row| {
            row.phase = Phase::Void;
            row.links
        });
        let Some(links) = links else { return Ok(()) };
        let remove = async {
            let Ok(dir) = self.dir() else { return Ok(()) };
            let has_served = matches!(links, Links::Plain(_) | Links::Sole(_));
            if name.is_recovered && !has_served {
                Box::pin(self.quarantine_draft(&dir, name)).await?;
            }
            dir.remove(&name.to_string()).await.map_err(self.failed_draft(Doing::Unlink, name))
        };
        self.attempt(name, remove).await?;
        self.table.borrow_mut().remove(name);
        Ok(())
    }

    /// Returns a function for `map_err` that names a draft by its absolute path.
    pub(in crate::store::segment) fn failed_draft(
        &self,
        doing: Doing,
        name: DraftName,
    ) -> impl FnOnce(Errno) -> DiskError {
        move |errno| failed(doing, self.draft_path(name))(errno)
    }

    pub(super) fn draft_path(&self, name: DraftName) -> String {
        format!("{}/{PRIVATE_FOLDER}/{DRAFTS_FOLDER}/{name}", self.base.disk.options.private)
    }

    /// Moves a draft to the quarantine, unless its file has another name.
    async fn quarantine_draft(&self, dir: &Dir, name: DraftName) -> Result<(), DiskError> {
        let found = match dir.stat_name(&name.to_string()).await {
            Ok(stat) if stat.links == 1 && stat.bytes > 0 => Identity::from(stat),
            Ok(_) | Err(Errno::NOT_FOUND) => return Ok(()),
            Err(errno) => return Err(self.failed_draft(Doing::Stat, name)(errno)),
        };
        let whence = "the content of a put that the recovered shard does not list";
        self.quarantine.set_aside_from(dir, &name.to_string(), whence, &found, &Why::Unknown(found)).await
    }
}

/// Opens the folder of drafts in a private folder, if it exists.
pub(super) async fn open_drafts(private: &Dir) -> Result<Option<Dir>, DiskError> {
    match private.open_dir(DRAFTS_FOLDER).await {
        Err(Errno::NOT_FOUND) => Ok(None),
        opened => opened.map(Some).map_err(failed(Doing::Open, DRAFTS_FOLDER)),
    }
}
