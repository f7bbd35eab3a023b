//! Hidden segments of a cut: their names, and the content of a record (docs/internals/formats.md). Pure.

use std::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use crate::base::ids::NodeId;
use crate::base::wire::decode_value;
use crate::state::manifest::SafePath;
use crate::store::blocking::outline::Shape;
use crate::store::segment::{CUTS_FOLDER, is_inside_link};

/// Most bytes of a path in the name of a piece, which leaves room for the id.
const NAMED_BYTES_MAX: usize = 220;
/// Size after which a record ends. With its last entry it stays below the limit of an archive.
const RECORD_BYTES: usize = 1 << 20;

/// Patterns of a directory, in the syntax of `PathFilter`. They travel with the cuts, so a replica needs none.
#[derive(Clone, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub struct Patterns {
    /// Files that name others. They land in the order of these patterns, and then of their numbers. A pattern that
    /// ends with `/` is for folders that appear and go as a whole.
    pub markers: Vec<String>,
    /// Files that only grow. One that is no marker is a log, which lands before the markers.
    pub appended: Vec<String>,
    /// Files to replicate. Without a pattern, all files are.
    pub include: Vec<String>,
    /// Files and folders to leave alone. A pattern after [`Self::REWRITTEN`] matches no path, and has another meaning.
    pub exclude: Vec<String>,
}

/// Committed cut.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CutSummary {
    /// Number of the cut in its shard, from 1.
    pub number: u64,
    /// Node that has made the cut.
    pub node: NodeId,
    /// Time of the cut by that node's clock, in nanoseconds since 1970.
    pub time: i128,
}

/// Id of a piece or a record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Archive, Serialize, Deserialize)]
pub(crate) struct Id {
    /// Random number of a directory, for as long as no cut of another one lands in it.
    pub(crate) writer: u64,
    pub(crate) serial: u64,
}

/// Hidden segment with content of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(crate) struct Piece {
    pub(crate) id: Id,
    pub(crate) bytes: u64,
    /// Number of merges that have led to this range of an appended file. `None` for a whole file.
    pub(crate) merges: Option<u8>,
}

#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(crate) enum Content {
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
pub(crate) struct Entry {
    pub(crate) content: Content,
    pub(crate) mode: u32,
    /// Nanoseconds since 1970.
    pub(crate) modified: i128,
    /// Whether the writer has lost the entry in a mass deletion. Only early releases wrote that (`migrate`).
    pub(crate) is_held: bool,
}

/// Path with its new entry, or with `None` if it is gone.
pub(crate) type Step = (String, Option<Entry>);

#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(crate) enum Basis {
    /// The record begins with an empty directory.
    Empty(Patterns),
    /// The record goes on from another one.
    After(Id),
}

#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) basis: Basis,
    pub(crate) steps: Vec<Step>,
}

/// Segment whose registration commits a cut. Its name says everything, so no node waits for its file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Head {
    pub(crate) summary: CutSummary,
    /// Last record of the cut.
    pub(crate) record: Id,
}

/// Reason why the manifest keeps a former cut. A segment with the name of its head, after another word, says so.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Keeping {
    /// The cut has lost a tenth of its bytes, and waits for further losses.
    Former,
    /// The cut has lost half.
    Kept,
    /// The cut has the deletions that an early release has held.
    Held,
}

impl Patterns {
    /// Beginning of a pattern in `exclude` for files that readers rewrite. A replica gets a copy, which may differ.
    pub const REWRITTEN: &str = "//";
}

impl Keeping {
    pub(crate) const ALL: [Self; 3] = [Self::Former, Self::Kept, Self::Held];

    pub(crate) fn prefix(self) -> String {
        format!("{CUTS_FOLDER}/{}-", ["former", "kept", "held"][self as usize])
    }

    /// Returns the path of the segment. The id is that of its maker.
    pub(crate) fn path(self, head: Head, id: Id) -> String {
        format!("{}.{id}", head.path().replacen(&Head::prefix(), &self.prefix(), 1))
    }

    pub(crate) fn parse(path: &str) -> Option<(Self, Head)> {
        Self::ALL.into_iter().find_map(|keeping| {
            let (head, _id) = path.strip_prefix(&keeping.prefix())?.split_once('.')?;
            Some((keeping, Head::parse(&format!("{}{head}", Head::prefix()))?))
        })
    }
}

impl Id {
    pub(crate) fn record_path(self) -> String {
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
    pub(crate) fn path(&self, of: &str) -> String {
        let name = of.replace('%', "%25").replace('/', "%2F");
        let end = if self.merges.is_none() && name.len() <= NAMED_BYTES_MAX { '~' } else { '+' };
        format!("{CUTS_FOLDER}/{}.{}{end}", self.id, &name[..name.floor_char_boundary(NAMED_BYTES_MAX)])
    }
}

impl Entry {
    pub(crate) fn pieces(&self) -> &[Piece] {
        match &self.content {
            Content::File { pieces, .. } => pieces,
            Content::Folder | Content::Link(_) => &[],
        }
    }

    pub(crate) fn lineage(&self) -> Option<Id> {
        match &self.content {
            Content::File { lineage, .. } => Some(*lineage),
            Content::Folder | Content::Link(_) => None,
        }
    }

    pub(crate) fn shape(&self) -> Option<Shape> {
        match &self.content {
            Content::File { .. } => None,
            Content::Folder => Some(Shape::Folder(self.mode & 0o777)),
            Content::Link(target) => Some(Shape::Link(target.clone())),
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.pieces().iter().fold(0, |sum, piece| sum.saturating_add(piece.bytes))
    }
}

impl Record {
    /// Returns a chain of at least one record with these steps.
    pub(crate) fn chain(mut basis: Basis, steps: Vec<Step>, next: &mut dyn FnMut() -> Id) -> Vec<(Id, Self)> {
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
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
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
    pub(crate) fn prefix() -> String {
        format!("{CUTS_FOLDER}/head-")
    }

    pub(crate) fn parse(path: &str) -> Option<Self> {
        let mut parts = path.strip_prefix(&Self::prefix())?.splitn(5, '-');
        let mut next = |radix| u64::from_str_radix(parts.next()?, radix).ok();
        let number = next(10)?;
        let node = NodeId(next(10)?);
        let record = Id { writer: next(16)?, serial: next(16)? };
        let head = Self { summary: CutSummary { number, node, time: parts.next()?.parse().ok()? }, record };
        (head.path() == path).then_some(head)
    }

    pub(crate) fn path(&self) -> String {
        let CutSummary { number, node, time } = self.summary;
        format!("{}{number:020}-{}-{}-{time}", Self::prefix(), node.0, self.record)
    }
}
