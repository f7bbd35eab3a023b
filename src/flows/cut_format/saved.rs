//! Cuts as other parts of the node see them, without a keeper: backups, the trash, and the watcher of plain files.

use std::collections::BTreeSet;

use super::format::{Basis, Head, Record};
use super::tree::Tree;
use crate::handles::shard::Shard;
use crate::shard::types::lookup::SegmentFilter;
use crate::shard::types::reply::NoAnswer;
use crate::store::blocking::outline::Shape;
use crate::store::segment::{Attributes, CUTS_FOLDER};

/// Cut that was read from its segments.
pub struct StoredCut(Tree);

/// Content of an entry of a cut.
pub enum StoredContent {
    /// Paths of the segments that make up a file.
    Pieces(Vec<String>),
    /// A folder or a link.
    Shape(Shape),
}

impl StoredCut {
    /// Reads the last cut among the segments with these paths. Returns `None` if there is no head.
    ///
    /// # Errors
    /// A record cannot be read.
    pub fn read<'a>(
        paths: impl Iterator<Item = &'a str>,
        read: &dyn Fn(&str) -> Result<Vec<u8>, String>,
    ) -> Result<Option<Self>, String> {
        let Some(head) = paths.filter_map(Head::parse).max_by_key(|head| head.summary.number) else {
            return Ok(None);
        };
        let mut records = Vec::new();
        let mut next = Some(head.record);
        let mut seen = BTreeSet::new();
        while let Some(id) = next {
            if !seen.insert(id) {
                return Err("the records form a circle".to_owned());
            }
            let path = id.record_path();
            let record = read(&path)
                .and_then(|bytes| Record::decode(&bytes))
                .map_err(|why| format!("{path}: {why}"))?;
            next = if let Basis::After(before) = record.basis { Some(before) } else { None };
            records.push((id, record));
        }
        records.reverse();
        let mut tree = Tree::default();
        tree.advance(head, records);
        Ok(Some(Self(tree)))
    }

    /// Returns the paths of all segments of the cut.
    #[must_use]
    pub fn segments(&self) -> BTreeSet<String> {
        self.0.segments()
    }

    /// Returns the engine's files, folders and links.
    pub fn entries(&self) -> impl Iterator<Item = (&str, StoredContent, Attributes)> {
        self.0.entries.iter().map(|(path, entry)| {
            let mode = entry.mode & 0o777;
            let pieces = || StoredContent::Pieces(entry.pieces().iter().map(|one| one.path(path)).collect());
            let content = entry.shape().map_or_else(pieces, StoredContent::Shape);
            (path.as_str(), content, Attributes { mode, modified: entry.modified })
        })
    }
}

/// Returns whether this node's manifest of a shard has a cut. The call blocks.
///
/// # Errors
/// The shard does not answer.
pub fn has_cuts(shard: &Shard) -> Result<bool, NoAnswer> {
    Ok(shard
        .find(SegmentFilter::prefix(Head::prefix()), None)
        .wait()?
        .segments
        .iter()
        .any(|one| is_head(&one.path)))
}

pub(crate) fn is_head(path: &str) -> bool {
    Head::parse(path).is_some()
}

/// Returns whether a hidden segment has bytes of an engine's file. A head, a record and an outline have none.
#[cfg(feature = "backup")]
pub(crate) fn is_piece(path: &str) -> bool {
    path.ends_with(['~', '+'])
}

/// Returns the engine's path of a piece that has a whole file, and the whole path in its name.
pub(crate) fn real_path(piece: &str) -> Option<String> {
    let (_id, name) =
        piece.strip_prefix(CUTS_FOLDER)?.strip_prefix('/')?.strip_suffix('~')?.split_once('.')?;
    Some(name.replace("%2F", "/").replace("%25", "%"))
}
