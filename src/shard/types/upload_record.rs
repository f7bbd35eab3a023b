//! Record of an upload in parts, and the batches that change an upload (docs/internals/formats.md).

use super::batch::Batch;
use super::condition::Condition;
use super::content::Content;
use crate::base::broken::{self, Broken};
use crate::base::ids::SegmentId;
use crate::base::limits::LABEL_BYTES_MAX;
use crate::state::manifest::{Entry, UploadPath};

/// Beginning of the names of the labels, whose values together are the fields.
const LABEL: &str = "upload-";

/// Upload in parts. It is open while the manifest has its record and its owner.
///
/// The texts have no control characters, and at most 7 KiB together.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UploadRecord {
    /// Hexadecimal digits that no other upload has had.
    pub name: String,
    /// Path of the segment with which the upload ends, such as the record of a bucket.
    pub owner_path: String,
    /// Id of that segment.
    pub owner: SegmentId,
    /// Text by which the uploads of an owner are sorted.
    pub key: String,
    /// Text that the caller needs for each part and in lists.
    pub note: String,
}

impl UploadRecord {
    /// Reads the entry of a record.
    pub(crate) fn of(entry: &Entry) -> Option<Self> {
        let text = String::from_iter((0..).map_while(|at| entry.label(&format!("{LABEL}{at}"))));
        Self::decode(entry.of_upload()?.name, &text)
    }

    /// Returns the batch that begins the upload. The description becomes the content of its record.
    pub fn begin(&self, description: Vec<u8>) -> Batch {
        let path = self.path(None);
        let batch = self.owned(Batch::new()).require(Condition::not_registered(&path)).put(path, description);
        (0..)
            .zip(pieces(&self.encode()))
            .fold(batch, |batch, (at, piece)| batch.label(format!("{LABEL}{at}"), piece))
    }

    /// Returns the batch that puts a part, if the upload is open. Labels may follow.
    pub fn put_part(&self, number: u16, content: impl Into<Content>) -> Batch {
        self.while_open(Batch::new()).put(self.path(Some(number)), content)
    }

    /// Lets a batch end the upload, and fail unless that is open. The leader deletes the parts afterwards.
    pub fn end_with(&self, batch: Batch) -> Batch {
        Self::delete(&self.name, self.while_open(batch))
    }

    /// Adds the operation of [`end_with`](Self::end_with) without its conditions, to ask for the token of such a batch.
    pub fn delete(name: &str, mut batch: Batch) -> Batch {
        batch.is_of_upload = true;
        batch.delete(UploadPath { name, part: None }.to_string())
    }

    /// Returns the path of a part, or of the record.
    #[must_use]
    pub fn path(&self, part: Option<u16>) -> String {
        UploadPath { name: &self.name, part }.to_string()
    }

    fn while_open(&self, batch: Batch) -> Batch {
        require(self.owned(batch), Condition::registered(self.path(None)))
    }

    fn owned(&self, mut batch: Batch) -> Batch {
        batch.is_of_upload = true;
        require(batch, Condition::segment(&self.owner_path, self.owner))
    }

    fn encode(&self) -> String {
        let Self { owner_path, owner, key, note, .. } = self;
        format!("{owner} {} {} {owner_path}{key}{note}", owner_path.len(), key.len())
    }

    fn decode(name: &str, text: &str) -> Option<Self> {
        let mut fields = text.splitn(4, ' ');
        let owner = fields.next()?.parse().ok()?;
        let path_bytes = fields.next()?.parse().ok()?;
        let key_bytes = fields.next()?.parse().ok()?;
        let (owner_path, rest) = fields.next()?.split_at_checked(path_bytes)?;
        let (key, note) = rest.split_at_checked(key_bytes)?;
        Some(Self {
            name: name.into(),
            owner_path: owner_path.into(),
            owner,
            key: key.into(),
            note: note.into(),
        })
    }
}

fn require(batch: Batch, condition: Condition) -> Batch {
    if broken::is(Broken::UploadUnrequired) { batch } else { batch.require(condition) }
}

/// Splits a text into the values of labels.
fn pieces(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let (piece, rest) = (1..=LABEL_BYTES_MAX).rev().find_map(|bytes| text.split_at_checked(bytes))?;
        text = rest;
        Some(piece)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::LogIndex;
    use crate::base::wire::chance::Chance;

    #[test]
    fn a_record_and_its_paths_are_read_as_they_were_written() {
        for seed in 1..200 {
            let mut chance = Chance(seed);
            let [owner_path, key, note] = [20, 400, 400].map(|most| {
                String::from_iter(
                    (0..chance.below(most)).map(|_| [' ', '7', '.', 'é', '𝄞'][chance.below(5) as usize]),
                )
            });
            let owner = SegmentId { index: LogIndex(seed), ordinal: 3 };
            let record = UploadRecord { name: format!("{seed:x}"), owner_path, owner, key, note };
            let text = record.encode();
            assert!(pieces(&text).all(|piece| piece.len() <= LABEL_BYTES_MAX));
            let read = UploadRecord::decode(&record.name, &String::from_iter(pieces(&text)));
            assert_eq!(read.as_ref(), Some(&record));
            let shorter =
                String::from_iter(text.chars().take(chance.below(text.chars().count() as u64) as usize));
            assert_ne!(UploadRecord::decode(&record.name, &shorter), read);
            let [part, other] = [12, 70_000].map(|most| u16::try_from(chance.below(most)).ok());
            assert_eq!(record.path(part).cmp(&record.path(other)), part.cmp(&other));
            assert_eq!(
                UploadPath::parse(&record.path(other)),
                Some(UploadPath { name: &record.name, part: other })
            );
            assert_eq!(UploadPath::parse(&(record.path(part) + "0")), None);
        }
    }
}
