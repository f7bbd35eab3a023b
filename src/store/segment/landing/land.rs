//! Lands segments: staged content becomes a durable file under its final name.
//!
//! [`Step`] lists the steps in order. One function performs them, for one segment or for many at once. The crash test
//! cuts the power before and after each step. See kernel-notes/fsync-and-rename.md.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use futures_util::future::{join_all, join3};
use futures_util::stream::{self, StreamExt};

use crate::base::limits::STORE_OPERATIONS_MAX;
use crate::base::log_target;
use crate::store::segment::directory::folders::open_folders_max;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk::look::identity_of;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::hooks::{Edge, Sabotage};
use crate::store::segment::inventory::record::{Change, Record};
use crate::store::segment::inventory::table::RecordState;
use crate::store::segment::options::Ownership;
use crate::store::segment::permissions::Permissions;
use crate::store::segment::permissions::attributes::Attributes;
use crate::store::segment::permissions::folder_modes::FolderModes;
use crate::store::segment::permissions::modes::Access;
use crate::store::segment::private_names::SegmentVersion;
use crate::store::segment::staging::staging_file::Staging;
use crate::store::segment::step::Step;
use crate::uring::{Core, Dir, Priority, join_in_groups};

use super::begin::Landing;
use super::engine_file::EngineFile;
use super::landed::{LandError, Landed};
use super::state::Lander;

impl Lander {
    /// Lands many segments together: all fdatasyncs run at once, followed by one fsync for each folder and one write of
    /// all records. The results are in the order of the landings.
    pub async fn land_all(self: &Rc<Self>, landings: Vec<Landing>) -> Vec<Result<Landed, LandError>> {
        let count = landings.len();
        let lander = Rc::clone(self);
        let task = Core::current().spawn(Priority::Bulk, async move { lander.walk(landings).await });
        task.await.unwrap_or_else(|| vec![Err(LandError::ShutDown); count])
    }

    /// Performs all steps in their order.
    async fn walk(&self, landings: Vec<Landing>) -> Vec<Result<Landed, LandError>> {
        let names: BTreeSet<_> = landings.iter().map(|landing| landing.want().path.clone()).collect();
        let _names = self.base.directory.lock_names(names).await;
        let owner = self.base.disk.options.ownership;
        let mut flights: Vec<Flight> = landings
            .into_iter()
            .map(|landing| Flight::new(landing.handle.0, owner, &self.base.permissions))
            .collect();
        self.refuse_older(&mut flights);
        self.find_removed(&mut flights).await;
        for step in Step::ALL {
            self.base.disk.hooks.reach(step, Edge::Before).await;
            self.perform(step, &mut flights).await;
            self.base.disk.hooks.reach(step, Edge::After).await;
        }
        self.tidy(&flights).await;
        flights.into_iter().map(Flight::outcome).collect()
    }

    /// Performs one step for all landings that have not failed.
    async fn perform(&self, step: Step, flights: &mut [Flight]) {
        match step {
            Step::Staged => going(flights).for_each(|flight| flight.failed = flight.staged().err()),
            Step::Written => {
                for flight in going(flights) {
                    flight.failed = flight.written().await.err();
                }
            }
            Step::Truncated => {
                each(going(flights), async |flight| flight.truncate(&self.base.permissions).await).await
            }
            Step::DataSynced => self.sync_before_names(flights).await,
            Step::ListDurable => {
                let listed = going(flights).filter(|flight| flight.staging.chunks.chunk_count() > 1);
                each(listed, async |flight| Ok(flight.staging.write_list().await?)).await;
                self.sync_lists(flights).await;
            }
            Step::Renamed => {
                self.open_folders(&mut Vec::from_iter(going(flights))).await;
                let new = self.new_folders(flights);
                fail_in_folders(flights, self.base.directory.sync_folder_names(&new).await);
                each(going(flights), async |flight| self.rename(flight).await).await;
            }
            Step::DirSynced => self.sync_folders(flights).await,
            Step::Recorded => self.record_all(flights).await,
        }
    }

    /// Fails the landings that are out of date. A landing is out of date in these cases:
    /// - A newer version is recorded for its path, or lands there now.
    /// - The segment is held by now. Its file may then be the engine's.
    fn refuse_older(&self, flights: &mut [Flight]) {
        let mut newest = BTreeMap::new();
        let table = self.base.inventory.table();
        for flight in &*flights {
            let want = &flight.staging.want;
            let known = table.at_path(&want.path).map_or(want.id, |(record, _)| record.id.max(want.id));
            let newest = newest.entry(want.path.clone()).or_insert(known);
            *newest = known.max(*newest);
        }
        for flight in flights {
            let want = &flight.staging.want;
            let by = newest[&want.path];
            let known = table.at_path(&want.path);
            if by != want.id {
                flight.failed = Some(LandError::Superseded { by });
            } else if known.is_some_and(|(record, standing)| {
                record.version() == want.version() && standing == RecordState::Held
            }) {
                flight.failed = Some(LandError::Held);
            }
            flight.replaced = known.map(|(record, _)| record.version());
            flight.engine = self.engine_file(known.map(|(record, _)| record), want);
            if matches!(flight.engine, EngineFile::Repaired(_)) {
                flight.owner = Ownership::Engine;
            }
        }
    }

    /// Finds the landings whose files the engine has removed.
    async fn find_removed(&self, flights: &mut [Flight]) {
        let comes_again = |flight: &&mut Flight| flight.replaced == Some(flight.staging.want.version());
        let again = going(flights).filter(comes_again).map(|flight| flight.staging.want.id).collect();
        match self.custody.detect_removals(again).await {
            Ok(removed) => {
                for flight in going(flights).filter(|flight| removed.contains(&flight.staging.want.id)) {
                    flight.engine = EngineFile::Removed;
                    flight.owner = Ownership::Engine;
                }
            }
            Err(error) => fail_all(flights.iter_mut(), Err(error)),
        }
    }

    /// Makes the contents and the intents durable. The new folders of several landings share that flush. They are
    /// opened again for the renames, because another process may move one meanwhile.
    async fn sync_before_names(&self, flights: &mut [Flight]) {
        let mut new = if flights.len() > 1 { self.new_folders(flights) } else { BTreeSet::new() };
        if !new.is_empty() {
            let mut inside =
                Vec::from_iter(going(flights).filter(|flight| new.contains(flight.folder_name())));
            self.open_folders(&mut inside).await;
            for flight in inside {
                if flight.folder.take().is_none() {
                    new.remove(flight.folder_name());
                }
            }
        }
        let (intended, (), unsynced) = join3(
            self.base.inventory.append(self.intents(flights)),
            each(going(flights), async |flight| self.sync_data(flight).await),
            self.base.directory.sync_folder_names(&new),
        )
        .await;
        fail_all(flights.iter_mut(), intended);
        fail_in_folders(flights, unsynced);
    }

    /// Returns the final folders whose names are not known to be durable.
    fn new_folders(&self, flights: &mut [Flight]) -> BTreeSet<String> {
        let mut folders = Vec::from_iter(going(flights).map(|flight| flight.folder_name()));
        folders.dedup();
        folders
            .into_iter()
            .filter(|folder| self.base.directory.not_durable(folder).next().is_some())
            .map(str::to_owned)
            .collect()
    }

    async fn sync_data(&self, flight: &Flight) -> Result<(), LandError> {
        if self.base.disk.hooks.sabotaged(Sabotage::RenameWithoutDataSync) {
            return Ok(());
        }
        let path = &flight.staging.want.path;
        let synced = match flight.attributes {
            Some(_) => flight.staging.file.sync_with_attributes().await,
            None if flight.staging.is_flushed => Ok(()),
            None => flight.staging.file.sync_segment().await,
        };
        if let Err(errno) = synced {
            Box::pin(flight.staging.throw_away()).await;
            return Err(LandError::SyncFailed(failed(Doing::SyncData, path)(errno)));
        }
        Ok(())
    }

    /// Makes the names in `digests/` durable if any of these landings has written a list. A lost list has to be
    /// computed again from the whole segment. Until then the source looks to its peers as if it hung.
    async fn sync_lists(&self, flights: &mut [Flight]) {
        let has_list = |flight: &Flight| flight.failed.is_none() && flight.staging.chunks.chunk_count() > 1;
        if flights.iter().any(has_list) {
            let synced = self.base.digests.folder.sync().await.map_err(failed(Doing::SyncFolder, "digests"));
            fail_all(flights.iter_mut().filter(|flight| has_list(flight)), synced);
        }
    }

    /// Opens every final folder once, and creates it if it is absent.
    async fn open_folders(&self, flights: &mut [&mut Flight]) {
        let mut open: BTreeMap<String, Result<Dir, DiskError>> = BTreeMap::new();
        for flight in flights.iter().filter(|flight| flight.attributes.is_some() && !flight.is_removed()) {
            let path = &flight.staging.want.path;
            if !open.contains_key(path.folder()) {
                let make = async {
                    self.base.directory.make_open_folders(path, flight.folder_modes.as_ref()).await?;
                    self.base.directory.open_or_make_folder(path.folder()).await
                };
                open.insert(path.folder().to_owned(), Box::pin(make).await);
            }
        }
        let others = flights.iter().map(|flight| flight.folder_name());
        let others = BTreeSet::from_iter(others.filter(|name| !open.contains_key(*name)));
        let others = stream::iter(others)
            .map(async |name| (name.to_owned(), self.base.directory.open_or_make_folder(name).await));
        open.extend(others.buffer_unordered(open_folders_max()).collect::<Vec<_>>().await);
        let mut given = BTreeSet::new();
        for flight in flights.iter().filter(|flight| flight.is_for_owner) {
            let is_first_in_folder = given.insert(flight.folder_name());
            if !is_first_in_folder || open[flight.folder_name()].is_err() {
                continue;
            }
            // A folder that cannot be given away, such as another user's, must not cost a replica.
            if let Err(error) = Box::pin(self.base.directory.give_folders(&flight.staging.want.path)).await {
                self.base.permissions.withheld().note(error);
            }
        }
        for flight in flights {
            match &open[flight.folder_name()] {
                Ok(dir) => flight.folder = Some(dir.clone()),
                Err(error) => flight.failed = Some(error.clone().into()),
            }
        }
    }

    /// Gives the staged file its final name. If the engine owns the names, the file only gets a free one.
    async fn rename(&self, flight: &mut Flight) -> Result<(), LandError> {
        let want = &flight.staging.want;
        let folder = flight.folder.as_ref().expect("the folder was opened or the flight has failed");
        if flight.is_removed() {
            Box::pin(self.land_as_pin(&flight.record())).await?;
            self.custody.note_unnamed(want.id);
            return Ok(());
        }
        if let Some(before) = self.decide_left_to_engine(&flight.engine, &flight.record(), folder).await? {
            let ours = flight.record().identity;
            Box::pin(self.land_engine_file(&before, &flight.staging.file, ours, folder)).await?;
            flight.owner = Ownership::Engine;
            return Ok(());
        }
        match flight.owner {
            Ownership::Engine => {
                let staging = &self.staging.folder;
                let from = want.version().to_string();
                let linked = staging.link(&from, folder, want.path.name()).await;
                linked.map_err(failed(Doing::Link, &want.path))?;
            }
            Ownership::Ours => {
                if self.base.disk.options.keeps_replaced
                    && let Some(old) = flight.replaced.filter(|old| *old != want.version())
                {
                    Box::pin(self.pins.pin_replaced(old, folder, &want.path)).await;
                    if old.root != want.root {
                        Box::pin(self.pins.pin_awaited(old, folder)).await?;
                    }
                }
                let is_resumed = flight.staging.is_resumed.get();
                let set = self
                    .base
                    .permissions
                    .set_access(want, &flight.staging.file, is_resumed, flight.access, folder)
                    .await;
                set.map_err(failed(Doing::SetAttributes, &want.path))?;
                let is_named = flight.staging.is_unnamed && flight.staging.link_unnamed(folder).await?;
                if !is_named {
                    let ours = flight.record().identity;
                    self.give_name(want.version(), &ours, folder, &want.path).await?;
                }
            }
        }
        Ok(())
    }

    /// Returns the intents of these landings. After a crash between rename and record, an intent tells that the file is
    /// Ringway's. Files with an engine's name get no intent, because the name stays the engine's.
    fn intents(&self, flights: &[Flight]) -> Vec<Change> {
        if self.base.disk.hooks.sabotaged(Sabotage::RenameWithoutIntent) {
            return Vec::new();
        }
        let ours = |flight: &&Flight| flight.failed.is_none() && flight.owner == Ownership::Ours;
        flights.iter().filter(ours).map(|flight| Change::Intend(flight.record())).collect()
    }

    /// Syncs each final folder once, and the folders above it that are not known to be durable.
    async fn sync_folders(&self, flights: &mut [Flight]) {
        if self.base.disk.hooks.sabotaged(Sabotage::RenameWithoutDirSync) {
            return;
        }
        let durable = by_folder(flights).map(async |(folder, flights)| {
            // The descriptor is older than the renames, and no other flush takes its report of an error.
            let dir = flights[0].folder.clone().expect("the folder was opened or the flight has failed");
            let synced = match dir.sync_segments().await {
                Ok(()) => self.base.directory.sync_above(&folder).await,
                Err(errno) => Err(failed(Doing::SyncFolder, &folder)(errno)),
            };
            fail_all(flights.into_iter(), synced);
        });
        join_all(durable).await;
    }

    /// Writes the records of all landings with one durable write.
    async fn record_all(&self, flights: &mut [Flight]) {
        let going = flights.iter().filter(|flight| flight.failed.is_none());
        let records: Vec<Record> = going.map(Flight::record).collect();
        let recorded = self.base.inventory.append(records.iter().cloned().map(Change::Put).collect()).await;
        if recorded.is_err() {
            let records = records.into_iter().map(|record| (record.id, record));
            self.unrecorded.borrow_mut().extend(records);
        }
        fail_all(flights.iter_mut(), recorded);
    }

    /// Removes files that landing no longer needs.
    async fn tidy(&self, flights: &[Flight]) {
        let landed = flights.iter().filter(|flight| flight.failed.is_none());
        for flight in landed.clone() {
            self.engine_files.borrow_mut().remove(&flight.staging.want.id);
        }
        let one = async |flight: &Flight| {
            let version = flight.staging.want.version();
            self.tidy_one(version, flight.staging.has_map(), flight.replaced).await;
        };
        let has_rest = |flight: &&Flight| {
            flight.replaced.is_some()
                || flight.staging.has_map()
                || self.staging.has_staged(&flight.staging.want.version())
        };
        stream::iter(landed.filter(has_rest)).for_each_concurrent(STORE_OPERATIONS_MAX, one).await;
        for flight in flights.iter().filter(|flight| flight.failed == Some(LandError::Held)) {
            self.tidy_one(flight.staging.want.version(), flight.staging.has_map(), None).await;
        }
    }

    /// Removes the staged files of a landed version, and the private files of the version that it replaced. Files that
    /// cannot be removed now are removed at the next start.
    pub(super) async fn tidy_one(
        &self,
        version: SegmentVersion,
        has_map: bool,
        replaced: Option<SegmentVersion>,
    ) {
        let done = match self.staging.has_staged(&version) || has_map {
            true => Box::pin(self.staging.unlink_staged(version)).await,
            false => Ok(()),
        };
        let dropped = match replaced.filter(|old| *old != version) {
            Some(old) => Box::pin(self.pins.drop_replaced(old)).await,
            None => Ok(()),
        };
        if let Err(error) = done.and(dropped) {
            tracing::debug!(target: log_target::SEGMENT, %error, "left for the next start");
        }
    }
}

/// State of one landing on its way through the steps.
struct Flight {
    staging: Rc<Staging>,
    /// Owner of the name that the file gets.
    owner: Ownership,
    attributes: Option<Attributes>,
    folder_modes: Option<FolderModes>,
    /// Whether the file is an object for the configured owner.
    is_for_owner: bool,
    folder: Option<Dir>,
    /// Owner, group and permission bits of the staged file.
    access: Access,
    /// Identity of the file, which is known from the truncation on.
    identity: Option<Identity>,
    replaced: Option<SegmentVersion>,
    engine: EngineFile,
    failed: Option<LandError>,
}

/// Returns the landings that have not failed.
fn going(flights: &mut [Flight]) -> impl Iterator<Item = &mut Flight> {
    flights.iter_mut().filter(|flight| flight.failed.is_none())
}

/// Performs a step for landings at the same time, so that they share flushes and the wakes of a thread.
async fn each(
    flights: impl Iterator<Item = &mut Flight>,
    step: impl AsyncFn(&mut Flight) -> Result<(), LandError>,
) {
    // With a known number, each group is allocated once.
    let flights = Vec::from_iter(flights).into_iter();
    join_in_groups(flights.map(async |flight| flight.failed = step(flight).await.err())).await;
}

/// Returns the landings that have not failed, by their final folders.
fn by_folder(flights: &mut [Flight]) -> impl Iterator<Item = (String, Vec<&mut Flight>)> {
    let mut folders = BTreeMap::<String, Vec<_>>::new();
    for flight in going(flights) {
        let folder = flight.folder_name();
        match folders.get_mut(folder) {
            Some(others) => others.push(flight),
            None => drop(folders.insert(folder.to_owned(), vec![flight])),
        }
    }
    folders.into_iter()
}

/// Fails all landings that have not failed yet, if an operation that they share has failed.
fn fail_all<'a>(flights: impl Iterator<Item = &'a mut Flight>, done: Result<(), DiskError>) {
    if let Err(error) = done {
        for flight in flights.filter(|flight| flight.failed.is_none()) {
            flight.failed = Some(error.clone().into());
        }
    }
}

/// Fails the landings in each of these folders with its error.
fn fail_in_folders(flights: &mut [Flight], errors: Vec<(&str, DiskError)>) {
    for (folder, error) in errors {
        fail_all(flights.iter_mut().filter(|flight| flight.folder_name() == folder), Err(error));
    }
}

impl Flight {
    fn new(staging: Rc<Staging>, owner: Ownership, permissions: &Permissions) -> Self {
        Self {
            attributes: permissions.attributes_of(staging.want.id),
            folder_modes: permissions.folder_modes_of(staging.want.id),
            is_for_owner: permissions.is_for_owner(&staging.want.path),
            staging,
            owner,
            folder: None,
            access: Access::default(),
            identity: None,
            replaced: None,
            engine: EngineFile::None,
            failed: None,
        }
    }

    fn is_removed(&self) -> bool {
        matches!(self.engine, EngineFile::Removed)
    }

    /// Returns the final folder. A removed file must not bring its folder back, so the root stands in for that.
    fn folder_name(&self) -> &str {
        if self.is_removed() { "" } else { self.staging.want.path.folder() }
    }

    fn staged(&self) -> Result<(), LandError> {
        if self.staging.is_ruined.get() { Err(LandError::Ruined) } else { Ok(()) }
    }

    /// Waits for writes that their callers gave up. Fails if chunks are missing.
    async fn written(&self) -> Result<(), LandError> {
        self.staging.quiet().await;
        let state = self.staging.state.borrow();
        if state.written.is_full() {
            return Ok(());
        }
        Err(LandError::Incomplete { expected: self.staging.chunks.chunk_count(), found: state.written.len() })
    }

    /// Removes the padding, if there is any, and sets the attributes.
    async fn truncate(&mut self, permissions: &Permissions) -> Result<(), LandError> {
        let Staging { want, file, .. } = &*self.staging;
        let stat = file.stat().await.map_err(failed(Doing::Stat, &want.path))?;
        self.access = Access { owner: stat.owner, group: stat.group, mode: stat.mode };
        let mut found = Identity::from(stat);
        if found.bytes != want.len && !self.staging.is_exact.get() {
            file.truncate(want.len).await.map_err(failed(Doing::Truncate, &want.path))?;
            found = identity_of(file, want.path.as_str()).await?;
        }
        if found.bytes != want.len {
            return Err(LandError::Length { expected: want.len, found: found.bytes });
        }
        if let Some(attributes) = self.attributes {
            found = permissions.set_attributes(file, attributes, &want.path).await?;
        } else if self.is_for_owner {
            permissions.give_object(file, &want.path).await?;
        }
        self.identity = Some(found);
        Ok(())
    }

    /// Returns the record of the segment, as it is once the segment has landed.
    fn record(&self) -> Record {
        let want = &self.staging.want;
        let identity = self.identity.expect("a flight that was truncated has its identity");
        let id = want.id;
        let root = want.root;
        let len = want.len;
        let path = want.path.clone();
        Record { id, root, len, path, identity, owner: self.owner }
    }

    fn outcome(self) -> Result<Landed, LandError> {
        let want = &self.staging.want;
        match self.failed {
            Some(error) => Err(error),
            None => {
                let replaced = self.replaced.map(|old| old.id).filter(|old| *old != want.id);
                Ok(Landed { id: want.id, root: want.root, len: want.len, replaced })
            }
        }
    }
}
