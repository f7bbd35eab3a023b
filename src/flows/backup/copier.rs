//! Copies the segments of held versions into a directory of backups.
//!
//! Small files come in groups, which share their requests and the lanes of the digest kernel. A large file comes alone,
//! chunk by chunk. So does a small file that its group has not brought, and only that attempt names a reason.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::create::Held;
use super::document::Entry;
use super::error::BackupError;
use super::report::GapKind;
use super::source::SourceFile;
use super::writer::{COPIERS, Writer};
use crate::base::digest::{TreeAndFlat, flat_digests, root_digests};
use crate::base::ids::Digest;
use crate::base::limits::CHUNK_BYTES;
use crate::handles::view::{APPENDED_BYTES_MAX, APPENDED_SEGMENTS_MAX};
use crate::store::blocking::digests::kernel;
use crate::store::blocking::direct::DirectFile;

/// Number of attempts at a file whose content arrives damaged.
const ATTEMPTS: u32 = 3;
/// Number of lanes of the widest digest kernel. The flat digest of a file takes one, so a group may have 16 MiB.
const LANES: usize = 16;

/// Result of copying a file: its entry, or the reason why the backup lacks it.
type Copied = Result<Entry, (GapKind, String)>;

/// Copier of the files of one shard, on one thread.
pub(super) struct Copier<'a> {
    pub(super) writer: &'a Writer,
    /// Number of the thread.
    pub(super) number: usize,
    pub(super) held: &'a Held<'a>,
}

impl Copier<'_> {
    /// Copies files with different contents. Returns the result for each root.
    pub(super) fn copy_group(&self, files: &[&SourceFile]) -> Result<BTreeMap<Digest, Copied>, BackupError> {
        let mut copied = self.copy_small(files)?;
        for file in Vec::from_iter(files.iter().filter(|file| !copied.contains_key(&file.root))) {
            copied.insert(file.root, self.copy_alone(file)?);
        }
        Ok(copied)
    }

    /// Copies the small files together, as far as they come and are sound.
    fn copy_small(&self, files: &[&SourceFile]) -> Result<BTreeMap<Digest, Copied>, BackupError> {
        let is_small =
            |file: &&SourceFile| file.absent.is_none() && (1..=CHUNK_BYTES as u64).contains(&file.bytes);
        let small = Vec::from_iter(files.iter().copied().filter(is_small));
        let mut answers = Vec::new();
        let mut count = 0;
        while count < small.len() && self.held.ended.get().is_none() {
            let asked = &small[count..];
            let answer =
                self.held.handle.small_files(asked).or_else(|error| error.limited().map(|_| Vec::new()))?;
            match whole_files(asked, &answer).count() {
                0 => break,
                more => count += more,
            }
            answers.push((asked, answer));
        }
        let contents = Vec::from_iter(answers.iter().flat_map(|(asked, answer)| whole_files(asked, answer)));
        let digests = root_digests(kernel(), &contents).into_iter().zip(flat_digests(kernel(), &contents));
        let mut roots = Vec::new();
        let mut sound = Vec::new();
        for ((file, content), (root, sha256)) in small.iter().zip(contents).zip(digests) {
            if root == file.root {
                roots.push(root);
                sound.push((entry(file, sha256.to_string()), content));
            }
        }
        self.writer.store_all(self.number, &sound)?;
        Ok(roots.into_iter().zip(sound).map(|(root, (entry, _))| (root, Ok(entry))).collect())
    }

    /// Copies a file chunk by chunk.
    fn copy_alone(&self, file: &SourceFile) -> Result<Copied, BackupError> {
        let Self { writer, number, held } = *self;
        if let Some(why) = file.absent.as_ref().or(held.ended.get()) {
            return Ok(Err((GapKind::Unavailable, why.clone())));
        }
        for _ in 0..ATTEMPTS {
            let staging = writer.create(number)?;
            let mut new = DirectFile::new(&staging.file, file.bytes);
            let mut hasher = TreeAndFlat::new(kernel());
            for chunk in 0..u32::try_from(file.bytes.div_ceil(CHUNK_BYTES as u64)).unwrap_or(u32::MAX) {
                let bytes = match held.handle.chunk(file, chunk) {
                    Ok(bytes) => bytes,
                    Err(error) => {
                        let why = error.limited()?;
                        if let Err(error) = held.handle.keep_alive() {
                            let _first_reason = held.ended.set(error.limited()?);
                        }
                        return Ok(Err((GapKind::Unavailable, why)));
                    }
                };
                hasher.update(&bytes);
                new.append(&bytes).map_err(BackupError::disk(staging.path()))?;
            }
            let (tree, sha256) = hasher.finish();
            if tree.root == file.root {
                let entry = entry(file, sha256.to_string());
                new.finish().map_err(BackupError::disk(staging.path()))?;
                return writer.store(staging, &entry).map(|()| Ok(entry));
            }
        }
        Ok(Err((GapKind::Damaged, "it arrives damaged; scrub the shard on the node".to_owned())))
    }
}

/// Divides files into groups of one shard and of similar sizes. A file of several chunks is alone. The groups are small
/// enough that each copier gets one.
pub(super) fn groups<'a>(
    mut files: Vec<(&'a Held<'a>, &'a SourceFile)>,
) -> Vec<(&'a Held<'a>, Vec<&'a SourceFile>)> {
    files.sort_by_key(|(held, file)| (held.shard, Reverse(file.bytes), file.id));
    let most = files.len().div_ceil(COPIERS).min(APPENDED_SEGMENTS_MAX);
    let mut groups = Vec::new();
    let mut rest = &files[..];
    while let Some(&(held, largest)) = rest.first() {
        let count = match usize::try_from(largest.bytes) {
            Ok(bytes @ ..=CHUNK_BYTES) => (APPENDED_BYTES_MAX / bytes.max(1) / LANES).max(1) * LANES,
            Ok(_) | Err(_) => 1,
        };
        let same_shard = rest.iter().take(count.min(most)).take_while(|(other, _)| other.shard == held.shard);
        let group = Vec::from_iter(same_shard.map(|(_, file)| *file));
        rest = &rest[group.len()..];
        groups.push((held, group));
    }
    groups
}

/// Returns the entry of a file in a document.
pub(super) fn entry(file: &SourceFile, sha256: String) -> Entry {
    let SourceFile { path, bytes, root, tier, labels, put_at, .. } = file.clone();
    Entry { path, bytes, sha256, root: root.to_string(), tier, labels, growing: false, put_at, made: None }
}

/// Returns the contents of the first files, as far as an answer has them as a whole.
fn whole_files<'a>(files: &'a [&'a SourceFile], mut answer: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
    files.iter().map_while(move |file| answer.split_off(..usize::try_from(file.bytes).ok()?))
}
