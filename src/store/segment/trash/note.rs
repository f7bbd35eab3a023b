//! Notes of the trash, and their encoding. docs/internals/formats.md has the layout.

use std::fmt;

use crate::base::buckets::{Life, Stamp, bucket_of};
use crate::base::ids::{Digest, LogIndex, SegmentId, UnixNanos};
use crate::base::limits::{LABEL_BYTES_MAX, LABELS_MAX, PATH_BYTES_MAX};

use super::fields::{after_checksum, numbers, put_numbers, put_text, seal, take, text};
use crate::store::segment::private_names::SegmentVersion;

const MARK: [u8; 4] = *b"RWT1";
/// Mark of the note of a bucket's version, which exists from level 17 on.
const BUCKET_MARK: [u8; 4] = *b"RWT2";
/// Name of the last label of an object's note, whose value is the time of the put. Earlier builds take it for a label.
const PUT_LABEL: &str = "ringway.put";

/// Reason why a node has removed a file. A trash that lacks space drops the files in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(rename_all = "snake_case"))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum TrashCause {
    /// A newer version has taken the path, or a compaction has replaced the file.
    Replaced,
    /// The node has given up its copy of the shard.
    GivenUp,
    /// The path was deleted.
    Deleted,
}

/// Facts about a removed file that its name in the trash does not tell.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TrashNote {
    /// Id and root of the segment.
    pub version: SegmentVersion,
    /// Reason of the removal.
    pub cause: TrashCause,
    /// Time at which this node learnt of the removal.
    pub at: UnixNanos,
    /// Size in bytes.
    pub bytes: u64,
    /// Storage tier of the segment.
    pub tier: u8,
    /// Path of the segment. It is empty if it is not known.
    pub path: Box<str>,
    /// Names and values of the segment's labels.
    pub labels: Box<[(String, String)]>,
    /// Place of the version in the past of a bucket.
    pub past: Past,
}

/// Place of a removed version in the past of a bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Past {
    /// The version was in no bucket, or the log had no time yet.
    None,
    /// A snapshot has removed the version from a bucket, and does not tell when.
    Undated,
    /// The node has applied the entry that removed the version from a bucket.
    Dated(Life),
}

impl Past {
    /// Returns the time for which the version was in its bucket, if that is known.
    #[must_use]
    pub fn life(self) -> Option<Life> {
        if let Self::Dated(life) = self { Some(life) } else { None }
    }
}

impl TrashNote {
    /// Returns a note without a path, a tier and labels.
    #[must_use]
    pub fn unnamed(version: SegmentVersion, cause: TrashCause, at: UnixNanos, bytes: u64) -> Self {
        Self {
            version,
            cause,
            at,
            bytes,
            tier: 0,
            path: Box::default(),
            labels: Box::default(),
            past: Past::None,
        }
    }

    /// Returns the note of an object with this time. An object with the most labels stays a file to the trash.
    #[must_use]
    pub fn of_object(self, put_at: UnixNanos) -> Self {
        let last = (self.labels.len() < LABELS_MAX).then(|| (PUT_LABEL.to_owned(), put_at.0.to_string()));
        Self { labels: self.labels.into_iter().chain(last).collect(), ..self }
    }

    /// Returns the labels of the segment, and the time of its put if it was an object.
    #[must_use]
    pub fn labels_and_put(&self) -> (&[(String, String)], Option<u64>) {
        let last = self.labels.split_last().filter(|((name, _), _)| name == PUT_LABEL);
        last.and_then(|((_, at), own)| Some((own, Some(at.parse().ok()?)))).unwrap_or((&self.labels, None))
    }

    /// Returns the bucket whose rules decide how long the version stays.
    #[must_use]
    pub fn bucket(&self) -> Option<&str> {
        bucket_of(&self.path).filter(|_| self.past != Past::None)
    }

    /// Appends the note to `out` as a frame.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let start = out.len();
        let cause = match self.cause {
            TrashCause::Replaced => 1,
            TrashCause::GivenUp => 2,
            TrashCause::Deleted => 3,
        };
        out.extend_from_slice(if self.past == Past::None { &MARK } else { &BUCKET_MARK });
        out.extend_from_slice(&self.version.id.ordinal.to_le_bytes());
        for number in [self.version.id.index.0, self.at.0, self.bytes] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        out.extend_from_slice(&self.version.root.0);
        out.extend_from_slice(&[cause, self.tier, u8::try_from(self.labels.len()).expect("labels are few")]);
        let labels = self.labels.iter().flat_map(|(name, value)| [name.as_str(), value.as_str()]);
        std::iter::once(&*self.path).chain(labels).for_each(|text| put_text(out, text));
        match self.past {
            Past::None => {}
            Past::Undated => put_numbers(out, [0; 4]),
            Past::Dated(Life { era, began, ended }) => {
                put_numbers(out, [era, began, ended.index, ended.time])
            }
        }
        seal(out, start);
    }

    /// Decodes the frame at the beginning of `bytes`. Returns its note and the bytes after it.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (mark, mut rest) =
            bytes.split_first_chunk().filter(|(mark, _)| [MARK, BUCKET_MARK].contains(mark))?;
        let rest = &mut rest;
        let ordinal = u32::from_le_bytes(take(rest)?);
        let mut number = || take(rest).map(u64::from_le_bytes);
        let index = LogIndex(number()?);
        let at = UnixNanos(number()?);
        let size = number()?;
        let version = SegmentVersion { id: SegmentId { index, ordinal }, root: Digest(take(rest)?) };
        let [cause, tier, labels] = take(rest)?;
        let cause = match cause {
            1 => TrashCause::Replaced,
            2 => TrashCause::GivenUp,
            3 => TrashCause::Deleted,
            _ => return None,
        };
        if usize::from(labels) > LABELS_MAX {
            return None;
        }
        let path = text(rest, PATH_BYTES_MAX)?.into();
        let label = |_| Some((text(rest, LABEL_BYTES_MAX)?, text(rest, LABEL_BYTES_MAX)?));
        let labels = (0..labels).map(label).collect::<Option<_>>()?;
        let past = match if *mark == MARK { None } else { Some(numbers(rest)?) } {
            None => Past::None,
            Some([_, _, 0, _]) => Past::Undated,
            Some([era, began, index, time]) => Past::Dated(Life { era, began, ended: Stamp { index, time } }),
        };
        let note = Self { version, cause, at, bytes: size, tier, path, labels, past };
        Some((note, after_checksum(bytes, rest)?))
    }
}

impl fmt::Display for TrashCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Replaced => "replaced",
            Self::GivenUp => "given up",
            Self::Deleted => "deleted",
        })
    }
}
