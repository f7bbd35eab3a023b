//! Finds a sound file for the damaged names of some content, or the further names that have the same damage.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::share::{Shared, Source, digested, stage_source};
use crate::base::broken::{self, Broken};
use crate::base::digest::VerifiedChunks;
use crate::base::ids::SegmentId;
use crate::store::segment::files::reader::ReadError;
use crate::store::segment::inventory::record::Record;
use crate::store::segment::inventory::table::RecordState;
use crate::store::segment::landing::begin::Landing;
use crate::store::segment::options::Ownership;
use crate::store::segment::staging::error::LinkError;
use crate::store::segment::store::Store;
use crate::store::segment::want::Want;

/// Result of the check of another held file with the root of a damaged one.
pub(crate) enum OtherFile {
    Sound(Box<SoundFile>),
    /// The file is damaged too, and its names are no longer held. `is_same_file` tells that it has a damaged name.
    Damaged {
        names: Vec<SegmentId>,
        is_same_file: bool,
    },
    /// There is no such file, or it cannot be read now.
    None,
}

/// Open file whose content was verified just now.
pub(crate) struct SoundFile {
    source: Source,
    chunks: VerifiedChunks,
}

impl SoundFile {
    /// Stages a segment completely from the file.
    pub(crate) async fn stage(&self, store: &Store, want: &Want) -> Result<(Landing, Shared), LinkError> {
        stage_source(store, want, self.chunks.clone(), self.source.clone()).await
    }
}

/// Ends the holding of a damaged segment whose file may have further names. Returns false for an engine's file.
pub(crate) fn give_up_shareable(store: &Store, id: SegmentId) -> bool {
    let is_ours =
        store.inventory.table().known(id).is_some_and(|(record, _)| record.owner == Ownership::Ours);
    if is_ours {
        store.inventory.set_standing(id, RecordState::Suspect);
    }
    is_ours
}

/// Reads one held file with the root of these damaged segments, past the page cache.
pub(crate) async fn check_other_file(store: &Store, want: &Want, damaged: &[SegmentId]) -> OtherFile {
    for (is_same_file, record) in candidates(store, want, damaged) {
        match verify(store, want, &record).await {
            Ok(sound) => return OtherFile::Sound(Box::new(sound)),
            // This name is gone or has changed, which begins its own repair.
            Err(ReadError::Changed { .. }) => {}
            Err(ReadError::Disk(error)) if !error.errno.is_unreadable() => break,
            Err(_) => return OtherFile::Damaged { names: give_up_names(store, &record), is_same_file },
        }
    }
    OtherFile::None
}

/// Returns the held records with a root. Other names of the damaged files come first, so that all of them are found.
/// Then the newest file follows, which is the mended one if there is any.
fn candidates(store: &Store, want: &Want, damaged: &[SegmentId]) -> Vec<(bool, Record)> {
    let table = store.inventory.table();
    let inodes =
        BTreeSet::from_iter(damaged.iter().filter_map(|id| Some(table.known(*id)?.0.identity.inode)));
    let held = table.with_root(want.root).filter(|record| record.len == want.len);
    let mut all =
        Vec::from_iter(held.map(|record| (inodes.contains(&record.identity.inode), record.clone())));
    all.sort_by_key(|(is_same_file, record)| Reverse((*is_same_file, record.identity.modified, record.id)));
    all
}

async fn verify(store: &Store, want: &Want, record: &Record) -> Result<SoundFile, ReadError> {
    let (file, direct) = store.files.open_checked(record, false).await?;
    let source = Source {
        root: store.directory.segments(),
        path: record.path.clone(),
        identity: record.identity,
        file,
        direct,
        has_attributes: store.permissions.attributes_of(record.id).is_some(),
        may_link: true,
        is_put: false,
    };
    let source = source.uncached().await?;
    if broken::is(Broken::MendedUnverified)
        && let Some(chunks) = store.digests.read_list(record.version()).await
    {
        return Ok(SoundFile { source, chunks });
    }
    let chunks = digested(store, want, &source).await?;
    Ok(SoundFile { source, chunks })
}

/// Ends the holding of all names of a record's file, and returns them.
fn give_up_names(store: &Store, of: &Record) -> Vec<SegmentId> {
    let table = store.inventory.table();
    let names = table.with_root(of.root).filter(|record| record.identity == of.identity);
    let names = Vec::from_iter(names.map(|record| record.id));
    drop(table);
    names.iter().for_each(|id| store.inventory.set_standing(*id, RecordState::Suspect));
    names
}
