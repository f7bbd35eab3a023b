//! Lands the small files of a log that a recovery is about to set aside. The log may have their only copies.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::inline::{files_in, root_of};
use super::state::Replication;
use crate::base::broken::{self, Broken};
use crate::base::digest::Kernel;
use crate::base::ids::{Digest, LogIndex, NodeId, SegmentId, ShardId};
use crate::base::limits::{INLINE_CHANGES_MAX, INLINE_FILE_BYTES_MAX};
use crate::net::transfer::{Failure, Fetcher};
use crate::net::transport::Transport;
use crate::raft::{CommandBytes, LogPosition, commands_after};
use crate::shard::replica::segment_want;
use crate::state::manifest::State;
use crate::store::segment::{Store, Want, folders_above};
use crate::uring::{Buffer, Dir};

/// Lands the files that a manifest lists and the store lacks, from the entries after `after` of a stopped log.
///
/// # Errors
/// The log cannot be read, or a file cannot be written.
pub(crate) async fn land_logged_files(
    shard: ShardId,
    node: NodeId,
    store: &Rc<Store>,
    transport: &Transport,
    log: &Dir,
    after: LogPosition,
    state: &State,
) -> Result<(), String> {
    let mut objects: BTreeMap<Digest, Vec<Want>> = BTreeMap::new();
    let missing = || state.entries(None).filter(|entry| !store.is_held(entry.id, entry.root));
    for entry in missing().filter(|entry| entry.is_object()) {
        objects.entry(entry.root).or_default().extend(segment_want(entry));
    }
    // No landing may replace the only file with the content of an object.
    let awaited = BTreeSet::from_iter(objects.keys().copied());
    store.pins.find_awaited_by(move |root| awaited.contains(&root));
    let objects = RefCell::new(objects);
    let mut wanted: BTreeMap<LogIndex, Vec<Want>> = BTreeMap::new();
    for entry in missing().filter(|entry| (1..=INLINE_FILE_BYTES_MAX).contains(&entry.bytes)) {
        if !entry.is_object() && !broken::is(Broken::LoggedFilesDropped) {
            wanted.entry(entry.id.index).or_default().extend(segment_want(entry));
        }
    }
    let read = |index, command: &CommandBytes| {
        let has_files = command.format().has_files();
        let mut contents = files_in(command);
        // The content of a copy or a rename is in the entry of its source.
        let mut found = Vec::new();
        for file in contents.values().take_while(|_| !objects.borrow().is_empty()) {
            let wants = objects.borrow_mut().remove(&root_of(store.kernel(), &file.content));
            found.extend(wants.into_iter().flatten().map(|want| (want, file.content.clone())));
        }
        let file = |want: &Want| Some((want.clone(), contents.remove(&want.id.ordinal)?.content));
        found.extend(wanted.get(&index).into_iter().flatten().filter_map(file));
        Some(found).filter(|found| has_files && !found.is_empty())
    };
    let (found, _) = commands_after(log, shard.group(), after, &read).await.map_err(|why| why.to_string())?;
    let files: Vec<(Want, Vec<u8>)> = found.into_iter().flat_map(|(_, files)| files).collect();
    clear_the_way(store, state, &files).await?;
    let fetcher = Fetcher::new(transport.clone(), Rc::clone(store), shard.group(), Rc::default());
    for some in files.chunks(INLINE_CHANGES_MAX) {
        let own =
            some.iter().filter(|(want, _)| state.entry(&want.id).is_some_and(|entry| entry.origin == node));
        own.for_each(|(want, _)| store.lander.expect_engine_file(want.id));
        let contents = some.iter().map(|(want, content)| (want.clone(), Buffer::from_bytes(content)));
        for (id, done) in fetcher.land_contents(contents.collect()).await {
            // Another root's log may have another entry at the same index.
            if let (Err(failure), Some(entry)) = (done, state.entry(&id))
                && failure != Failure::Corrupt
            {
                return Err(format!(
                    "cannot write the file {:?} from the log: {}",
                    entry.path().as_str(),
                    failure.word()
                ));
            }
        }
    }
    for want in objects.take().into_values().flatten() {
        if let Err(failure) = Box::pin(fetcher.land_from_content(&want, async { true })).await {
            tracing::warn!(path = %want.path, why = failure.word(), "an object stays under its former name");
        }
    }
    store.pins.write_records().await;
    Ok(())
}

/// Returns the roots of the small files in a stopped log, by the segments that their entries have registered.
pub(crate) async fn logged_contents(
    kernel: Kernel,
    shard: ShardId,
    log: &Dir,
) -> Result<BTreeMap<SegmentId, Digest>, String> {
    let read = |index, command: &CommandBytes| {
        let files = command.format().has_files().then(|| files_in(command))?.into_values();
        let roots =
            files.map(|file| (SegmentId { index, ordinal: file.ordinal }, root_of(kernel, &file.content)));
        Some(Vec::from_iter(roots))
    };
    let found = commands_after(log, shard.group(), LogPosition::START, &read).await;
    Ok(found.map_err(|why| why.to_string())?.0.into_iter().flat_map(|(_, roots)| roots).collect())
}

/// Removes the deleted segments that have the name of a folder of one of these files, or lie in a folder of its name.
async fn clear_the_way(store: &Store, state: &State, files: &[(Want, Vec<u8>)]) -> Result<(), String> {
    for (want, _) in files {
        store.removal.clear_way(want).await.map_err(|error| error.to_string())?;
    }
    let names: BTreeSet<&str> = files.iter().map(|(want, _)| want.path.as_str()).collect();
    let above: BTreeSet<&str> = names.iter().flat_map(|name| folders_above(name)).collect();
    let deleted =
        store.inventory.held_after(None).filter(|held| !names.is_empty() && state.entry(&held.id).is_none());
    for record in deleted.filter_map(|held| store.record(held.id)).collect::<Vec<_>>() {
        let path = record.path.as_str();
        if above.contains(path) || folders_above(path).any(|folder| names.contains(folder)) {
            store.removal.remove(record.id).await.map_err(|error| error.to_string())?;
        }
    }
    Ok(())
}

impl Replication {
    /// Returns the number of live files that this node has neither on its disk nor in its log, and the first paths.
    pub(crate) fn files_beyond_log(&self, paths: usize) -> (u64, Vec<String>) {
        let state = self.replica.manifest();
        let installed = self.installed();
        let lacking = || {
            installed
                .missing()
                .filter_map(|(id, _)| state.entry(&id))
                .filter(|one| if one.is_object() { !self.may_have_source(one) } else { !self.is_inline(one) })
        };
        (
            lacking().count() as u64,
            lacking().take(paths).map(|entry| entry.path().as_str().to_owned()).collect(),
        )
    }
}
