//! Hidden segments of a cut: their names, and the content of a record (docs/internals/formats.md). Pure.

use std::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use super::control::CutSummary;
use super::rules::Patterns;
use crate::base::ids::NodeId;
use crate::base::wire::decode_value;
use crate::state::manifest::SafePath;
use crate::store::blocking::outline::Shape;
use crate::store::segment::{CUTS_FOLDER, is_inside_link};

/// Most bytes of a path in the name of a piece, which leaves room for the id.
const NAMED_BYTES_MAX: usize = 220;
/// Size after which a record ends. With its last entry it stays below the limit of an archive.
const RECORD_BYTES: usize = 1 << 20;

/// Id of a piece or a record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Archive, Serialize, Deserialize)]
pub(super) struct Id {
    /// Random number of a directory, for as long as no cut of another one lands in it.
    pub(super) writer: u64,
    pub(super) serial: u64,
}

/// Hidden segment with content of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(super) struct Piece {
    pub(super) id: Id,
    pub(super) bytes: u64,
    /// Number of merges that have led to this range of an appended file. `None` for a whole file.
    pub(super) merges: Option<u8>,
}

#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(super) enum Content {
    /// A file, which has no piece if it is empty. It is the beginning of each longer file with its lineage.
    File {
        lineage: Id,
        pieces: Vec<Piece>,
    },
    Folder,
    Link(String),
}

/// File, folder or link of a cut.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) content: Content,
    pub(super) mode: u32,
    /// Nanoseconds since 1970.
    pub(super) modified: i128,
    /// Whether the writer has lost the entry in a mass deletion. Only early releases wrote that (`migrate`).
    pub(super) is_held: bool,
}

/// Path with its new entry, or with `None` if it is gone.
pub(super) type Step = (String, Option<Entry>);

#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(super) enum Basis {
    /// The record begins with an empty directory.
    Empty(Patterns),
    /// The record goes on from another one.
    After(Id),
}

#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) basis: Basis,
    pub(super) steps: Vec<Step>,
}

/// Segment whose registration commits a cut. Its name says everything, so no node waits for its file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Head {
    pub(super) summary: CutSummary,
    /// Last record of the cut.
    pub(super) record: Id,
}

/// Reason why the manifest keeps a former cut. A segment with the name of its head, after another word, says so.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Keeping {
    /// The cut has lost a tenth of its bytes, and waits for further losses.
    Former,
    /// The cut has lost half.
    Kept,
    /// The cut has the deletions that an early release has held.
    Held,
}

impl Keeping {
    pub(super) const ALL: [Self; 3] = [Self::Former, Self::Kept, Self::Held];

    pub(super) fn prefix(self) -> String {
        format!("{CUTS_FOLDER}/{}-", ["former", "kept", "held"][self as usize])
    }

    /// Returns the path of the segment. The id is that of its maker.
    pub(super) fn path(self, head: Head, id: Id) -> String {
        format!("{}.{id}", head.path().replacen(&Head::prefix(), &self.prefix(), 1))
    }

    pub(super) fn parse(path: &str) -> Option<(Self, Head)> {
        Self::ALL.into_iter().find_map(|keeping| {
            let (head, _id) = path.strip_prefix(&keeping.prefix())?.split_once('.')?;
            Some((keeping, Head::parse(&format!("{}{head}", Head::prefix()))?))
        })
    }
}

impl Id {
    pub(super) fn record_path(self) -> String {
        format!("{CUTS_FOLDER}/record-{self}")
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{:016x}", self.writer, self.serial)
    }
}

impl Piece {
    /// Returns the path of the segment. It shows the file's path to an operator, and has none of its extensions. It
    /// ends with `~` if it has the whole file and the whole path.
    pub(super) fn path(&self, of: &str) -> String {
        let name = of.replace('%', "%25").replace('/', "%2F");
        let end = if self.merges.is_none() && name.len() <= NAMED_BYTES_MAX { '~' } else { '+' };
        format!("{CUTS_FOLDER}/{}.{}{end}", self.id, &name[..name.floor_char_boundary(NAMED_BYTES_MAX)])
    }
}

impl Entry {
    pub(super) fn pieces(&self) -> &[Piece] {
        match &self.content {
            Content::File { pieces, .. } => pieces,
            Content::Folder | Content::Link(_) => &[],
        }
    }

    pub(super) fn lineage(&self) -> Option<Id> {
        match &self.content {
            Content::File { lineage, .. } => Some(*lineage),
            Content::Folder | Content::Link(_) => None,
        }
    }

    pub(super) fn shape(&self) -> Option<Shape> {
        match &self.content {
            Content::File { .. } => None,
            Content::Folder => Some(Shape::Folder(self.mode & 0o777)),
            Content::Link(target) => Some(Shape::Link(target.clone())),
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.pieces().iter().fold(0, |sum, piece| sum.saturating_add(piece.bytes))
    }
}

impl Record {
    /// Returns a chain of at least one record with these steps.
    pub(super) fn chain(mut basis: Basis, steps: Vec<Step>, next: &mut dyn FnMut() -> Id) -> Vec<(Id, Self)> {
        let mut records = Vec::new();
        let mut rest = steps.into_iter().peekable();
        while records.is_empty() || rest.peek().is_some() {
            let id = next();
            let mut steps = Vec::new();
            let mut bytes = 0;
            while let Some((path, entry)) = rest.next_if(|_| bytes < RECORD_BYTES) {
                bytes += size_of::<Step>() + path.len();
                bytes += match entry.as_ref().map(|entry| &entry.content) {
                    Some(Content::File { pieces, .. }) => size_of_val(&pieces[..]),
                    Some(Content::Link(target)) => target.len(),
                    Some(Content::Folder) | None => 0,
                };
                steps.push((path, entry));
            }
            records.push((id, Self { basis: std::mem::replace(&mut basis, Basis::After(id)), steps }));
        }
        records
    }

    /// Decodes a record. Refuses one with a path or a link that leads out of the directory.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let record: Self = decode_value(bytes).map_err(|error| error.to_string())?;
        for (path, entry) in &record.steps {
            let parsed = SafePath::parse(path).map_err(|error| format!("{path:?}: {error}"))?;
            let leaves =
                matches!(entry, Some(Entry { content: Content::Link(to), .. }) if !is_inside_link(path, to));
            if leaves || parsed.components().next() == Some(CUTS_FOLDER) {
                return Err(format!("{path:?} leads out of the engine's files"));
            }
        }
        Ok(record)
    }
}

impl Head {
    pub(super) fn prefix() -> String {
        format!("{CUTS_FOLDER}/head-")
    }

    pub(super) fn parse(path: &str) -> Option<Self> {
        let mut parts = path.strip_prefix(&Self::prefix())?.splitn(5, '-');
        let mut next = |radix| u64::from_str_radix(parts.next()?, radix).ok();
        let number = next(10)?;
        let node = NodeId(next(10)?);
        let record = Id { writer: next(16)?, serial: next(16)? };
        let head = Self { summary: CutSummary { number, node, time: parts.next()?.parse().ok()? }, record };
        (head.path() == path).then_some(head)
    }

    pub(super) fn path(&self) -> String {
        let CutSummary { number, node, time } = self.summary;
        format!("{}{number:020}-{}-{}-{time}", Self::prefix(), node.0, self.record)
    }
}
