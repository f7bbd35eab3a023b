//! Drafts: files that were digested and are kept until their segments have ids.
//!
//! A draft has a second name in `pins/` if a link can be made. The store lists that folder once (`listing`), and keeps
//! track of these names from then on.

use std::collections::BTreeSet;

use crate::base::digest::{ChunkList, VerifiedChunks};
use crate::base::ids::Digest;
use crate::base::limits::{DRAFTS_OF_FILE_MAX, INLINE_FILE_BYTES_MAX};
use crate::base::log_target;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk::look::{absent, identity_of, look_at};
use crate::store::segment::disk_error::{DiskError, Doing};
use crate::store::segment::inventory::record::Record;
use crate::store::segment::path::{RelativePath, is_put_file};
use crate::store::segment::private_names::{
    SegmentVersion, draft_name, is_draft, is_draft_of, is_taken, may_be_draft_for,
};
use crate::store::segment::want::Want;
use crate::uring::{Dir, Errno, File, OpenOptions};

use super::state::Pins;

/// File that was digested and is kept until its segment has an id.
#[derive(Clone)]
pub(in crate::store::segment) struct UnregisteredFile {
    pub(in crate::store::segment) identity: Identity,
    pub(in crate::store::segment) chunks: VerifiedChunks,
    pub(in crate::store::segment) file: File,
    /// Second name in `pins/`. Without one, only the open file keeps the content.
    pub(in crate::store::segment) name: Option<String>,
    /// Whether the content and the second name are known to be durable.
    pub(in crate::store::segment) is_synced: bool,
}

/// Drafts of one path and content.
#[derive(Default)]
pub(super) struct DraftsOfFile {
    /// Drafts that a caller still answers for, one for each digest.
    claimed: Vec<UnregisteredFile>,
    /// Draft that no caller answers for, but that a pin may need. One is enough, because more of them would be alike.
    parked: Option<UnregisteredFile>,
}

impl UnregisteredFile {
    /// Returns whether the draft is a small file that has not been linked yet. Its first link may be its pin.
    pub(in crate::store::segment) fn is_unlinked(&self) -> bool {
        self.name.is_none() && !self.is_synced
    }

    /// Returns whether the draft is a checkpoint's file. Such a file belongs to Ringway and gets the segment's name.
    pub(in crate::store::segment) fn is_taken(&self) -> bool {
        self.name.as_deref().is_some_and(is_taken)
    }
}

impl DraftsOfFile {
    fn has_unlinked(&self, file: &Identity) -> bool {
        self.claimed.iter().chain(&self.parked).any(|draft| draft.is_unlinked() && draft.identity == *file)
    }

    fn names(&self) -> impl Iterator<Item = &String> {
        self.claimed.iter().chain(&self.parked).filter_map(|draft| draft.name.as_ref())
    }
}

impl Pins {
    /// Drops the draft of a file that was not registered after all. If the file was digested twice, one draft remains.
    pub async fn drop_draft(&self, path: &RelativePath, root: Digest) {
        if let Some(draft) = self.take_draft(path, root) {
            self.unlink_draft(draft.name.as_deref()).await;
        }
    }

    /// Keeps the draft of a file for a later pin. The file may still be registered, or is registered and not pinned
    /// yet. One draft of a path and content is enough. Otherwise every attempt to register the file would add one.
    pub async fn park_draft(&self, path: &RelativePath, root: Digest) {
        let one_more = {
            let mut drafts = self.unregistered.borrow_mut();
            let Some(of_file) = drafts.get_mut(&(path.clone(), root)) else { return };
            of_file.claimed.pop().and_then(|draft| of_file.parked.replace(draft))
        };
        self.unlink_draft(one_more.and_then(|draft| draft.name).as_deref()).await;
    }

    /// Drops the parked drafts of the hidden paths for which `is_over` holds.
    pub async fn drop_put_drafts(&self, is_over: impl Fn(&str) -> bool) {
        let is_due = |(key, drafts): (&(RelativePath, Digest), &DraftsOfFile)| {
            (drafts.parked.is_some() && is_put_file(key.0.as_str()) && is_over(key.0.as_str()))
                .then(|| key.clone())
        };
        let due = Vec::from_iter(self.unregistered.borrow().iter().filter_map(is_due));
        for (path, root) in due {
            self.drop_draft(&path, root).await;
        }
    }

    /// Drops all drafts that no caller has claimed: files that an earlier process has digested and not registered. This
    /// may only be called after `list_pins`, and when no file waits to be registered any more. Returns the number of
    /// dropped drafts.
    pub async fn sweep_drafts(&self) -> usize {
        let unclaimed = self.unclaimed();
        for name in &unclaimed {
            self.unlink_draft(Some(name)).await;
        }
        unclaimed.len()
    }

    /// Removes a draft's second name. A pin is left alone.
    pub(in crate::store::segment) async fn unlink_draft(&self, name: Option<&str>) {
        let Some(name) = name.filter(|name| is_draft(name)) else { return };
        match self.folder.remove(name).await {
            Ok(()) => drop(self.draft_names.borrow_mut().remove(name)),
            Err(errno) => tracing::warn!(
                target: log_target::SEGMENT, %errno, name, "a draft pin is left behind"
            ),
        }
    }

    /// Returns the names of drafts that an earlier process has left.
    fn unclaimed(&self) -> Vec<String> {
        let mine: BTreeSet<String> =
            self.unregistered.borrow().values().flat_map(DraftsOfFile::names).cloned().collect();
        self.draft_names.borrow().keys().filter(|name| !mine.contains(*name)).cloned().collect()
    }

    /// Notes the name of a draft. Returns false if another draft has that name.
    pub(in crate::store::segment) fn note_draft(&self, name: &str, path: Option<&RelativePath>) -> bool {
        let mut names = self.draft_names.borrow_mut();
        let is_free = !names.contains_key(name);
        if is_free {
            names.insert(name.to_owned(), path.cloned());
        }
        is_free
    }

    /// Keeps a draft for the caller that has digested it.
    pub(in crate::store::segment) fn claim_draft(&self, path: &RelativePath, draft: UnregisteredFile) {
        let mut drafts = self.unregistered.borrow_mut();
        let claimed = &mut drafts.entry((path.clone(), draft.chunks.root())).or_default().claimed;
        claimed.reserve_exact(1);
        claimed.push(draft);
    }

    /// Takes one draft of a file with this content out of the store.
    pub(in crate::store::segment) fn take_draft(
        &self,
        path: &RelativePath,
        root: Digest,
    ) -> Option<UnregisteredFile> {
        let key = (path.clone(), root);
        self.take_draft_by(&key, |drafts| drafts.claimed.pop().or_else(|| drafts.parked.take()))
    }

    /// Takes the draft of a path and content for which no caller answers.
    pub(in crate::store::segment) fn take_parked(
        &self,
        key: &(RelativePath, Digest),
    ) -> Option<UnregisteredFile> {
        self.take_draft_by(key, |drafts| drafts.parked.take())
    }

    /// Takes a draft of a path and content that has no second name yet.
    pub(in crate::store::segment) fn take_unlinked(
        &self,
        key: &(RelativePath, Digest),
    ) -> Option<UnregisteredFile> {
        self.take_draft_by(key, |drafts| {
            let claimed = drafts.claimed.iter().position(UnregisteredFile::is_unlinked);
            claimed
                .map(|at| drafts.claimed.remove(at))
                .or_else(|| drafts.parked.take_if(|draft| draft.is_unlinked()))
        })
    }

    /// Takes a draft with `take`. If no draft of this path and content is left, their entry is removed.
    fn take_draft_by(
        &self,
        key: &(RelativePath, Digest),
        take: impl FnOnce(&mut DraftsOfFile) -> Option<UnregisteredFile>,
    ) -> Option<UnregisteredFile> {
        let mut drafts = self.unregistered.borrow_mut();
        let of_file = drafts.get_mut(key)?;
        let draft = take(of_file);
        if of_file.claimed.is_empty() && of_file.parked.is_none() {
            drafts.remove(key);
        }
        draft
    }

    /// Finds a segment's content among the drafts of an earlier process. The engine may have deleted or replaced the
    /// file since.
    pub(in crate::store::segment) async fn find_draft(
        &self,
        want: &Want,
    ) -> Result<Option<UnregisteredFile>, DiskError> {
        self.list_pins().await?;
        // Another path may have equal content, and needs its own draft.
        let may_be_its = |(name, path): (&String, &Option<RelativePath>)| {
            (may_be_draft_for(name, &want.path) && path.as_ref().is_none_or(|path| *path == want.path))
                .then(|| name.clone())
        };
        let names = self.draft_names.borrow().iter().filter_map(may_be_its).collect();
        self.find_among(names, want).await
    }

    /// Finds a segment's content among the files that an earlier process had taken for a checkpoint.
    pub(in crate::store::segment) async fn find_taken(
        &self,
        want: &Want,
    ) -> Result<Option<UnregisteredFile>, DiskError> {
        self.list_pins().await?;
        let names = self.unclaimed().into_iter().filter(|name| is_taken(name)).collect();
        self.find_among(names, want).await
    }

    /// Finds a segment's content among the drafts for which no caller answers, whatever their paths were.
    pub(in crate::store::segment) async fn find_unclaimed(
        &self,
        want: &Want,
    ) -> Result<Option<UnregisteredFile>, DiskError> {
        self.find_among(self.unclaimed(), want).await
    }

    async fn find_among(
        &self,
        names: Vec<String>,
        want: &Want,
    ) -> Result<Option<UnregisteredFile>, DiskError> {
        let mut unread = None;
        for name in names {
            match self.open_draft(name, want).await {
                Ok(None) => {}
                // A task that waited for this file would wait for ever.
                Err(error) if error.errno.is_unreadable() => {
                    tracing::warn!(
                        target: log_target::SEGMENT,
                        %error,
                        "cannot read the kept link of an unregistered file"
                    )
                }
                Err(error) => unread = Some(error),
                found => return found,
            }
        }
        // A file that cannot be read just now may be the wanted one.
        unread.map_or(Ok(None), Err)
    }

    /// Opens a file in `pins/`, if it has a segment's content.
    async fn open_draft(&self, name: String, want: &Want) -> Result<Option<UnregisteredFile>, DiskError> {
        let options = OpenOptions::default();
        let opened = match self.base.disk.open_direct(&self.folder, &name, want.len, options).await {
            Ok(opened) => opened,
            Err(Errno::INVALID) => return Ok(None), // not a regular file
            Err(errno) => return absent(errno, Doing::Open, &name),
        };
        let identity = identity_of(&opened.0, &name).await?;
        if identity.bytes != want.len {
            return Ok(None);
        }
        let tree = self.base.digests.tree(&opened, &name, want.len).await?;
        let chunks = ChunkList::from(tree).verify(want.root).ok();
        // The process that has digested a small file may have ended before the file was durable.
        let draft = |chunks| UnregisteredFile {
            identity,
            chunks,
            file: opened.0,
            name: Some(name),
            is_synced: want.len > INLINE_FILE_BYTES_MAX,
        };
        Ok(chunks.map(draft))
    }

    /// Returns whether the engine has proposed this file for registration. Such a file is kept as a draft, or pinned
    /// and not recorded yet.
    pub(in crate::store::segment) async fn is_proposed(&self, found: &Identity) -> Result<bool, DiskError> {
        self.list_pins().await?;
        if self.unregistered.borrow().values().any(|drafts| drafts.has_unlinked(found)) {
            return Ok(true);
        }
        let names: Vec<String> = {
            let drafts = self.draft_names.borrow();
            let table = self.base.inventory.table();
            let drafts = drafts.keys().filter(|name| is_draft_of(name, found)).cloned();
            let unrecorded = table.loose_pins().filter(|version| table.known(version.id).is_none());
            drafts.chain(unrecorded.map(SegmentVersion::to_string)).collect()
        };
        for name in names {
            if look_at(&self.folder, &name, &name).await?.as_ref() == Some(found) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether this process is registering the file of a record again, under the same path.
    pub(in crate::store::segment) fn is_registered_again(&self, record: &Record) -> bool {
        let drafts = self.draft_names.borrow();
        drafts
            .iter()
            .any(|(name, path)| path.as_ref() == Some(&record.path) && is_draft_of(name, &record.identity))
    }

    /// Returns the pin of a segment that an earlier process has created and not recorded. The pin is the only copy if
    /// the engine has put other content under the name since.
    pub(in crate::store::segment) async fn find_pin(
        &self,
        want: &Want,
    ) -> Result<Option<UnregisteredFile>, DiskError> {
        let version = want.version();
        if !self.may_be_pinned(&version) {
            return Ok(None);
        }
        Box::pin(self.open_draft(version.to_string(), want)).await
    }

    /// Gives a file a second name in `pins/`, if it can have one. Fails if the file is gone, or memory is short.
    pub(in crate::store::segment) async fn link_draft(
        &self,
        folder: &Dir,
        path: &RelativePath,
        identity: &Identity,
    ) -> Result<Option<String>, Errno> {
        let pins = &self.folder;
        let mut linked = None;
        for number in 0..DRAFTS_OF_FILE_MAX {
            let name = draft_name(identity, number, path);
            let is_free = self.note_draft(&name, Some(path));
            if !is_free {
                continue; // the name belongs to another digest of the same file
            }
            match folder.link(path.name(), pins, &name).await {
                Ok(()) => linked = Some(name),
                Err(Errno::EXISTS) => {
                    // An earlier process has left this draft, maybe for another path.
                    self.draft_names.borrow_mut().entry(name).and_modify(|path| *path = None);
                    continue;
                }
                Err(errno) => {
                    self.draft_names.borrow_mut().remove(&name);
                    if errno == Errno::NOT_FOUND || errno.is_shortage() {
                        return Err(errno);
                    }
                    if self.is_index_full(errno).await {
                        self.note_index_full();
                    } else {
                        self.base.disk.note_links_refused();
                    }
                }
            }
            break;
        }
        Ok(linked)
    }

    /// Forgets the name of a draft that is gone, or was never made.
    pub(in crate::store::segment) fn forget_draft_name(&self, name: &str) {
        self.draft_names.borrow_mut().remove(name);
    }

    /// Parks a draft whose pin has failed, in place of the one that was parked before.
    pub(in crate::store::segment) fn park_again(&self, key: (RelativePath, Digest), draft: UnregisteredFile) {
        self.unregistered.borrow_mut().entry(key).or_default().parked = Some(draft);
    }
}
