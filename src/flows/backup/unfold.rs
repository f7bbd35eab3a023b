//! Unfolds the hidden segments of a backup into what an engine has had: the files of a cut, folders and links.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read};
use std::{mem, slice};

use super::directory::{Backups, other_content};
use super::document::{Document, Entry, ShardPart};
use super::report::{BackupGap, GapKind};
use crate::base::digest::{TreeAndFlat, TreeHasher};
use crate::flows::cut_format::saved::{StoredContent, StoredCut, is_piece};
use crate::store::blocking::digests::{each_chunk_of, kernel, open_regular, tree_digest_of};
use crate::store::blocking::direct::DirectFile;
use crate::store::blocking::outline::{Outline, Shape};
use crate::store::segment::{ATTRIBUTES_LABEL, is_cut_file};

/// Content of an entry that is not one stored file.
#[derive(Clone, Debug)]
pub(super) enum Made {
    /// The content is that of these files, one after the other. The entry has no digests yet.
    Pieces(Vec<Entry>),
    Shape(Shape),
}

/// Content of an entry. A stored file is opened only when it is read: the restored file may be there already.
pub(super) struct Stored<'a> {
    backups: &'a Backups,
    rest: slice::Iter<'a, Entry>,
    /// Whether the content is read only once. The pieces of a file are read for its digests first.
    is_read_once: bool,
    open: Option<DirectFile<File>>,
}

impl Entry {
    pub(super) fn shape(&self) -> Option<&Shape> {
        if let Some(Made::Shape(shape)) = self.made.as_deref() { Some(shape) } else { None }
    }

    /// Returns whether the entry has content of an engine. Folders, links and Ringway's notes on them do not count.
    pub(super) fn is_file(&self) -> bool {
        self.shape().is_none() && (!is_cut_file(&self.path) || is_piece(&self.path))
    }

    fn pieces(&self) -> &[Self] {
        if let Some(Made::Pieces(pieces)) = self.made.as_deref() { pieces } else { slice::from_ref(self) }
    }
}

impl Backups {
    /// Replaces the hidden segments of a document. If they cannot be read, they stay, and the document has a gap.
    pub(super) fn unfold(&self, document: &mut Document) {
        for part in &mut document.shards {
            let mut gaps = Vec::new();
            match self.unfolded(part, &mut gaps) {
                Ok(None) => {}
                Ok(Some(mut entries)) => {
                    let paths: BTreeSet<&str> = entries.iter().map(|entry| entry.path.as_str()).collect();
                    part.segments
                        .retain(|entry| !is_cut_file(&entry.path) && !paths.contains(entry.path.as_str()));
                    entries.extend(mem::take(&mut part.segments));
                    entries.sort_by(|one, other| one.path.cmp(&other.path));
                    part.segments = entries;
                }
                Err(why) => gaps.push(BackupGap::new(part.shard, None, GapKind::Damaged, why)),
            }
            document.missing.extend(gaps);
        }
    }

    /// Returns the last cut among these files, if they have one.
    pub(super) fn cut_among(&self, files: &BTreeMap<&str, &Entry>) -> Result<Option<StoredCut>, String> {
        let read = |path: &str| self.read_hidden(files.get(path).ok_or("the backup lacks it")?);
        StoredCut::read(files.keys().copied(), &read).map_err(|why| format!("its cut cannot be read: {why}"))
    }

    pub(super) fn content<'a>(&'a self, entry: &'a Entry) -> Stored<'a> {
        Stored { backups: self, rest: entry.pieces().iter(), is_read_once: entry.made.is_none(), open: None }
    }

    /// Returns an entry with its digests. Those of a file of pieces are computed, and each piece is verified for that.
    pub(super) fn digested(&self, entry: &Entry) -> Result<Entry, String> {
        if entry.made.is_none() {
            return Ok(entry.clone());
        }
        let mut whole = TreeAndFlat::new(kernel());
        for piece in entry.pieces() {
            let mut own = TreeHasher::new(kernel());
            let read = each_chunk_of(
                &mut Stored { is_read_once: false, ..self.content(piece) },
                piece.bytes,
                |bytes| {
                    whole.update(bytes);
                    own.update(bytes);
                },
            );
            read.map_err(|error| self.note_damage(piece, &error))?;
            if own.finish().root.to_string() != piece.root {
                return Err(self.note_damage(piece, &other_content()));
            }
        }
        let (tree, flat) = whole.finish();
        Ok(Entry { root: tree.root.to_string(), sha256: flat.to_string(), ..entry.clone() })
    }

    /// Returns the entries of a shard's cut, or else of its outlines. `None` if it has neither.
    fn unfolded(&self, part: &ShardPart, gaps: &mut Vec<BackupGap>) -> Result<Option<Vec<Entry>>, String> {
        let hidden = part.segments.iter().filter(|entry| is_cut_file(&entry.path));
        let hidden: BTreeMap<&str, &Entry> = hidden.map(|entry| (entry.path.as_str(), entry)).collect();
        let made = |made| Entry { made: Some(Box::new(made)), ..Entry::default() };
        let mut entries = Vec::new();
        let Some(cut) = self.cut_among(&hidden)? else {
            for entry in hidden.values().filter(|entry| entry.path.starts_with(Outline::PREFIX)) {
                let lost = |why: String| format!("its links and empty folders cannot be read: {why}");
                let bytes = self.read_hidden(entry).map_err(lost)?;
                let outline = entry.root.parse().ok().and_then(|root| Outline::decode(&bytes, root));
                let shapes = outline.ok_or_else(|| lost("the outline is not valid".to_owned()))?.0;
                entries.extend(
                    shapes.into_iter().map(|(path, shape)| Entry { path, ..made(Made::Shape(shape)) }),
                );
            }
            if entries.is_empty() {
                return Ok(None);
            }
            // An outline follows the files, so a file under the same path is newer.
            let files: BTreeSet<&str> = part.segments.iter().map(|entry| entry.path.as_str()).collect();
            entries.retain(|entry| !files.contains(entry.path.as_str()));
            return Ok(Some(entries));
        };
        for (path, content, attributes) in cut.entries() {
            let entry = match content {
                StoredContent::Shape(shape) => made(Made::Shape(shape)),
                StoredContent::Pieces(paths) => {
                    let pieces = paths.iter().map(|path| hidden.get(path.as_str()).copied().cloned());
                    let Some(mut pieces) = pieces.collect::<Option<Vec<_>>>() else {
                        gaps.push(BackupGap::new(
                            part.shard,
                            Some(path),
                            GapKind::Unavailable,
                            "the backup lacks a piece of it",
                        ));
                        continue;
                    };
                    let bytes = pieces.iter().fold(0, |sum, piece| piece.bytes.saturating_add(sum));
                    if pieces.len() == 1 {
                        pieces.remove(0)
                    } else {
                        Entry { bytes, ..made(Made::Pieces(pieces)) }
                    }
                }
            };
            let labels = vec![(ATTRIBUTES_LABEL.to_owned(), attributes.to_string())];
            entries.push(Entry { path: path.to_owned(), labels, ..entry });
        }
        Ok(Some(entries))
    }

    /// Returns the verified content of a record or an outline.
    fn read_hidden(&self, entry: &Entry) -> Result<Vec<u8>, String> {
        let mut bytes = Vec::new();
        let read = self.content(entry).take(Outline::BYTES_MAX).read_to_end(&mut bytes);
        match read.and_then(|_| tree_digest_of(&bytes[..])) {
            Ok((root, _)) if root.to_string() == entry.root => Ok(bytes),
            Ok(_) => Err(self.note_damage(entry, &other_content())),
            Err(error) => Err(self.note_damage(entry, &error)),
        }
    }
}

impl Read for Stored<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.open.as_mut().map_or(Ok(0), |file| file.read(buffer))?;
            if count > 0 || buffer.is_empty() {
                return Ok(count);
            }
            let Some(next) = self.rest.next() else { return Ok(0) };
            let file = open_regular(&self.backups.stored(&next.sha256)?)?;
            self.open = Some(DirectFile::new(file, if self.is_read_once { next.bytes } else { 0 }));
        }
    }
}
